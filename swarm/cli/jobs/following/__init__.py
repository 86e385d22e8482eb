"""Following a running job at the terminal: its progress, and the output of its tasks."""
