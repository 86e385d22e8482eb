"""Folders on their way to the nodes and back: walking, selecting, detecting changes and writing."""
