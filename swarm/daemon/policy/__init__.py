"""The owner's policy, applied to the running node."""
