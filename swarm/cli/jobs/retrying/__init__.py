"""What `swarm retry` needs of this computer: the command line of a job, and its folder as it is now."""
