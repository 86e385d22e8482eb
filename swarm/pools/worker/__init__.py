"""The side of a pool that runs on a node."""
