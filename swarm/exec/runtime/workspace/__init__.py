"""Running tasks in a workspace (`swarm.workspace`)."""
