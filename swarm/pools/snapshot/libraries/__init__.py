"""Gives workers the state that a program has left in its installed libraries."""
