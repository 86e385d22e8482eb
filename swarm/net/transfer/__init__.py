"""Object transfer between nodes and clients."""
