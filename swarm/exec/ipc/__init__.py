"""The channels between a node and its executors."""
