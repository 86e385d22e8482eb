"""Limits, priorities and sandboxes of tasks."""
