"""Leaving a job in the mesh, and coming back to it."""
