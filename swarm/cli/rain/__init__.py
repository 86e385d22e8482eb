"""The ``rain`` command: servers and governors, each a swarm node."""
