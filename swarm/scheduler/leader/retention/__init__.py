"""Keeping the results and logs of ended jobs for days, on disk: logs, archives and their replicas."""
