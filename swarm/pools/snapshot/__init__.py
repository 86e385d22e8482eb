"""The state that a pool's real workers start with, pickled for the nodes."""
