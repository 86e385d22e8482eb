"""Settings of a node, from options, the environment and ``swarm.toml``."""
