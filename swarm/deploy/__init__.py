"""Changing chosen nodes from a client: copying files to them, installing SSH keys."""
