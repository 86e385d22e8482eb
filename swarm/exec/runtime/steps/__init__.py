"""Running the steps of a graph in its workspace."""
