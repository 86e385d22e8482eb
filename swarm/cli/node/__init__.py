"""Commands that start, stop and admit nodes."""
