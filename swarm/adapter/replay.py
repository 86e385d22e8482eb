"""For adapters that record the work of a submitted script, so that its next attempt need not repeat it."""

from __future__ import annotations

from swarm.client.management.journal import Journal
from swarm.client.reuse.node_check import changed_files
from swarm.exec.runtime.reuse.script_environment import ANY_MODULE, given_variables, module_version
from swarm.trees.originals import digest_and_size
from swarm.workspace.observations import version_at
from swarm.workspace.paths import TREE_PREFIX, Relocation

__all__ = [
    "ANY_MODULE",
    "TREE_PREFIX",
    "Journal",
    "Relocation",
    "changed_files",
    "digest_and_size",
    "given_variables",
    "module_version",
    "version_at",
]
