"""The local API of a daemon and its operations."""
