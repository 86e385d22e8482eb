"""Commands that change chosen nodes: `swarm cp` and `swarm key install`."""
