"""Descriptions of work that is not submitted yet: calls, programs and their options."""
