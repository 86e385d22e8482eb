"""The leader's answers to queries about a job: its history, its tasks and their inputs."""
