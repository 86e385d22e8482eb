"""Reads what is recorded of a job or of a run of `swarm python`, for `swarm sim predict`.

The simulator loads no client, so it runs this package as a program and reads its JSON.
"""
