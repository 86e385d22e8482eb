"""A job on the client: building its parts and settling its futures."""
