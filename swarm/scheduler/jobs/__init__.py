"""The leader's view of a job: its task graph and task states."""
