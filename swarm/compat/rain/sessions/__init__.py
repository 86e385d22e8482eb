"""A Rain session as a job of the mesh."""
