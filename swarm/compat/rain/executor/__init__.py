"""What runs on a governor: each Rain task is one call of `swarm.compat.rain.executor.runner.run_task`."""
