"""Runs the tasks of a graph in the script's own process: all of them, or those that need its state."""
