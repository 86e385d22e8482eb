"""Placement policies, the ideal model in which they run, and experiments with them."""
