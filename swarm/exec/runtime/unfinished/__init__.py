"""The files of a script or command that has not succeeded yet: stops, snapshots and checkpoints."""
