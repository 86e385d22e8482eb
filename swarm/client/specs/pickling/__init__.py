"""Pickling a call: its function, its large and shared arguments, and the files that it reads."""
