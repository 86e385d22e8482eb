"""Fetching the results of a job, and saving them, printing them or passing them to a command."""
