"""Judges what tasks report about the state of the script: its variables and its random generators."""
