"""Placement: which node runs which task."""
