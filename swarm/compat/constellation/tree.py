"""The processes of one run of a program, and this process's place among them.

A run has a job that owns all its processes. So a child outlives its parent, and whoever cancels that job, or
loses its connection for good, ends them all.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import swarm
from swarm.compat.constellation.resources import Resources
from swarm.processes import Process, parent_pid

META_KEY: Final = "deployment"


class Tree(NamedTuple):
    """One run of a program.

    Attributes:
        job: the id of the job that owns its processes.
        argv: the program's `sys.argv`, which all its processes have.
        folder: on an embedded mesh, where they run, and then resources are not counted; "" on a real mesh.
        environment: what they need besides the nodes' Python; see `swarm.connect`.
    """

    job: str
    argv: tuple[str, ...]
    folder: str = ""
    environment: dict[str, Any] | None = None

    def start(
        self,
        mesh: swarm.Mesh,
        resources: Resources | None,
        name: str,
        work: Callable[[], object],
        may_wait: bool = True,
    ) -> Process:
        """Start a process and wait until a node has room for it; without `resources` it reserves nothing.

        Raises:
            NoCapacity: no node could ever run it, or without `may_wait` none has room now.
        """
        counted = {"cpus": 0} if resources is None or self.folder else resources.options()
        options = mesh.options(
            **counted, environment=self.environment, owner=self.job, meta={META_KEY: self.job}
        )
        inherited = self._replace(environment=self.environment and {"inherit": True})
        process = (options.spawn if may_wait else options.try_spawn)(_Main(name), inherited, resources, work)
        process.wait_started()
        return process


class Member(NamedTuple):
    """This process: its run, and what it has asked for. `resources` is None until the program has said."""

    tree: Tree
    resources: Resources | None


own: Final[list[Member]] = []
"""Empty before this process has joined a run."""


class _Main:
    """The function of a process, under the name that `swarm actors` shows."""

    def __init__(self, name: str) -> None:
        self.__name__ = name

    def __call__(self, tree: Tree, resources: Resources | None, work: Callable[[], object]) -> object:
        own[:] = [Member(tree, resources)]
        sys.argv = list(tree.argv)
        if tree.folder:
            os.chdir(tree.folder)
        return work()


def run_child(function: Callable[[Any], object]) -> object:
    """Call a spawned function with the pid of its parent."""
    return function(parent_pid())
