"""For adapters that record the work of a submitted script, so that its next attempt need not repeat it."""

from __future__ import annotations

from swarm.client.management.journal import Journal
from swarm.client.reuse.node_check import changed_files
from swarm.exec.runtime.reuse.script_environment import (
    ANY_MODULE,
    given_variables,
    is_written_by_script,
    module_version,
)
from swarm.workspace.observations import UNREADABLE, Seen, digest_at, lists_as, version_at
from swarm.workspace.paths import TREE_PREFIX, Relocation

__all__ = [
    "ANY_MODULE",
    "TREE_PREFIX",
    "UNREADABLE",
    "Journal",
    "Relocation",
    "Seen",
    "changed_files",
    "digest_at",
    "given_variables",
    "is_written_by_script",
    "lists_as",
    "module_version",
    "version_at",
]
