"""Finding the packages that work needs, and bringing them to the nodes."""
