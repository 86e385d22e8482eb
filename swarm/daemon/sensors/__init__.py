"""Readings of the host: load, memory, battery, temperature and speed."""
