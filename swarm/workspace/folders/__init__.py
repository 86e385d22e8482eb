"""The folders that a workspace has besides the project."""
