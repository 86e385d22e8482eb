"""Shortens the start: nodes prepare while this computer does, and a run reuses what the last has learned."""
