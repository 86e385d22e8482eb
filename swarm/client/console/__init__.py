"""What a client prints beside the program's own output: notices, and the output of tasks."""
