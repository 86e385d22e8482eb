"""Channels between processes: the pure book-keeping of their ends, and the switch of a node."""
