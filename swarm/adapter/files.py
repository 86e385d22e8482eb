"""Sending the files that a program mentions, and bringing back those that its tasks write."""

from __future__ import annotations

from swarm.trees.changes import Snapshot
from swarm.trees.returned import save_files, written_files
from swarm.trees.selection import Selection, mentions_of
from swarm.trees.walk import walk
from swarm.workspace.project import Workspace

__all__ = ["Selection", "Snapshot", "Workspace", "mentions_of", "save_files", "walk", "written_files"]
