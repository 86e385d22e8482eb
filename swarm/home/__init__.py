"""A node's home directory, and starting or calling its daemon from another process."""
