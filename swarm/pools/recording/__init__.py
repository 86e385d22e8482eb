"""Records the times and sizes of a program's calls, for `swarm sim predict`."""
