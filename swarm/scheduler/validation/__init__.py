"""Redundant runs: comparing the results of several nodes, and what that says about the nodes."""
