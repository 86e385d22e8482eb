"""What the clients of a cluster share with the ``rain`` command (`swarm.cli.rain`)."""
