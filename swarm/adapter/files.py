"""Giving tasks the user's folder: a `Workspace` or, where none can be used, a `Selection` of files."""

from __future__ import annotations

import json
import os
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from swarm.adapter.returned_files import save_files, written_files
from swarm.client.specs.held_writes import HeldWrites, holding_writes
from swarm.trees.changes import Snapshot
from swarm.trees.descriptors import mapped_among, reading
from swarm.trees.hard_links import try_link
from swarm.trees.layout import FOLDERS_VARIABLE
from swarm.trees.privacy import is_home
from swarm.trees.selection import Selection, mentions_of
from swarm.trees.walk import walk
from swarm.workspace.capture import is_unlisted
from swarm.workspace.errors import CHANGED, Outdated, Refused
from swarm.workspace.findings import Finding
from swarm.workspace.folders.added import folders_among
from swarm.workspace.folders.advice import is_users, path_to_send
from swarm.workspace.project import Workspace

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

__all__ = [
    "CHANGED",
    "Finding",
    "HeldWrites",
    "Outdated",
    "Refused",
    "Selection",
    "Snapshot",
    "Workspace",
    "can_use_workspace",
    "folders_among",
    "holding_writes",
    "inherited_folders",
    "is_home",
    "is_unlisted",
    "is_users",
    "mapped_among",
    "mentions_of",
    "path_to_send",
    "reading",
    "save_files",
    "try_link",
    "walk",
    "with_version",
    "workspace_environment",
    "written_files",
]


def can_use_workspace(mesh: Mesh) -> bool:  # noqa: ARG001 - the argument is released
    """Return whether tasks can see the current folder, as they can unless it is a home folder."""
    return not is_home(Path.cwd())


def inherited_folders() -> list[str]:
    """In a submitted script: return the folders of its workspace, if that has several."""
    return list(filter(os.path.exists, json.loads(os.environ.get(FOLDERS_VARIABLE, "[]"))))


def with_version(workspace: Workspace, version: Any = None) -> AbstractContextManager[None]:
    """Return a block whose tasks see what a past `workspace.refresh()` returned, or else the present."""
    from swarm.client.specs.environments import seeing

    return seeing(workspace, workspace.refresh() if version is None else version)


def workspace_environment(mesh: Mesh, workspace: object) -> dict[str, Any] | None:
    """Return the environment for calls with the option `workspace` of `swarm.connect`; raises ConfigError.

    It is None if they have no workspace, and empty if they have that of the mesh.
    """
    if workspace is False:
        return {} if mesh.has_explicit_workspace else None
    return mesh.environment_for(workspace) or {}
