"""The voters of a strict mesh: their configuration, its changes, and the lease that they grant."""
