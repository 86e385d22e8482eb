"""The gateway: serves the clients attached to a node, whichever node leads."""
