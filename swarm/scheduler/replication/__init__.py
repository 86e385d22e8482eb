"""The leader's management of replicas of job records and results."""
