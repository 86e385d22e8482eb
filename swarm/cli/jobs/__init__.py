"""Commands that follow, inspect and manage jobs."""
