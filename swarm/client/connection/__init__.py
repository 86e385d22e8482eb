"""The client's session with a node, and its reconnection."""
