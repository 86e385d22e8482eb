"""What the leader tells about a job as it runs: its state, output, results and time left."""
