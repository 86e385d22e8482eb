"""Python packages for other computers: what a node has, which wheels it needs, and where they come from."""
