"""Packages that are installed beside `swarm` under their own names (pyproject.toml)."""
