"""The life of a job at the leader: its parts arrive, its attempts end, and it ends and expires."""
