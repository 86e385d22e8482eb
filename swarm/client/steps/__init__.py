"""Graphs in the workspace: building their tasks, and saving their files."""
