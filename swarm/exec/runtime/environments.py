"""What an executor has besides the node's Python: packages, modules, a working directory, variables.

An *environment* is described by `TaskOptions.environment`, equal bytes for equal ones, and an executor serves
one for as long as it lives. What must be there for it comes as the last inputs of each task: an archive of
the working directory, one of each module, and a lock that names the wheels
(`swarm.exec.runtime.packages.task_packages`).

Packages and modules are in folders that all executors of the node share
(`swarm.exec.runtime.packages.env_cache`). The working directory is a copy of the executor's own, which its
tasks may change.
"""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from swarm.exec.ipc.environment import (
    INHERITED_VARIABLE,
    Description,
    described,
    note_entered,
)
from swarm.exec.ipc.time_zones import enter_zone
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime import programs
from swarm.exec.runtime.client_requests import ticket
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.packages.env_cache import EnvironmentFailed, MadeFolders
from swarm.exec.runtime.packages.pip_packages import build_failure, collect_wheels
from swarm.exec.runtime.packages.task_packages import TaskPackages
from swarm.exec.runtime.preload import unload_shadowed
from swarm.exec.runtime.this_task import frames
from swarm.serialization import serialize
from swarm.serialization.folders.archives import unpack_files

__all__ = ["ExecutorEnvironment", "collect_wheels"]  # clients of all releases name the latter here


class ExecutorEnvironment:
    """The environment of this executor, entered with its first task.

    Args:
        home: the executor's scratch folder.
        store: the objects of the node; what its executors share is beside that folder.
        fetch: has the node copy wheels into it; see `NodeWheels`.

    Attributes:
        folder: the working directory that was asked for, None for none.
        project: that folder and those of `py_modules`.
        packages: its virtual environment.
    """

    def __init__(self, home: Path, store: Path, fetch: Callable[[list[object]], str]) -> None:
        self.folder: Path | None = None
        self.project: Final[list[Path]] = []
        self._home = home
        self._made = MadeFolders(store.parent / ENVIRONMENTS)
        self._entered = b""
        self.packages: Final = TaskPackages(self._made, store, fetch)
        self._input_count, self._asks_client = 0, False
        self._kept: list[object] | None = None

    def enter(self, packed: bytes, inputs: list[TaskInput]) -> list[TaskInput]:
        """Prepare for a task, and return its inputs without those of its environment.

        Raises:
            AttemptFailed: the environment cannot be made here.
        """
        if packed != self._entered:
            assert not self._entered, "an executor serves one environment"
            description = described(packed)
            count, self._asks_client = description.input_count(), description.asks_client
            self._take_ticket(inputs)
            try:
                self._enter(description, inputs[len(inputs) - count :])
            except EnvironmentFailed as error:
                raise build_failure(error) from None
            self._entered, self._input_count = packed, count
        own_count = len(inputs) - self._input_count
        archives = inputs[own_count:]  # of this job: those of an earlier one go with it
        self._take_ticket(inputs)
        if (kept := [ticket[0], *[one.data or one.file for one in archives]]) != self._kept:
            self._keep_for_scripts(packed, archives)
            self._kept = [*kept]
        return inputs[:own_count]

    def _take_ticket(self, inputs: list[TaskInput]) -> None:
        if self._asks_client:
            job, _, given = inputs[-1].read().partition(b" ")
            ticket[0] = given if frames[0][8].startswith(job.decode()) else b""  # else it is a retry

    def _keep_for_scripts(self, packed: bytes, archives: list[TaskInput]) -> None:
        folder = self._home / "environment"
        folder.mkdir(exist_ok=True)
        (folder / "description").write_bytes(packed)
        (folder / "ticket").write_bytes(ticket[0])
        for number, archive in enumerate(archives):
            place = folder / str(number)
            place.unlink(missing_ok=True)
            if archive.path is None:
                place.write_bytes(archive.read())
            else:
                place.symlink_to(archive.path)
        programs.tell_scripts(INHERITED_VARIABLE, str(folder))
        note_entered(str(folder))

    def _enter(self, description: Description, archives: list[TaskInput]) -> None:
        remaining = iter(archives)
        importable: list[Path] = []
        if description.working_dir:
            working = self._home / "working_dir"
            with next(remaining).open() as archive:
                unpack_files(archive, working)
            importable.append(working)
        for digest in description.modules:
            with next(remaining).open() as archive:
                importable.append(self._made.folder(digest.hex(), partial(unpack_files, archive)))
        self.project[:] = importable
        self.packages.install(description, next(remaining) if description.requirements else None)
        os.environ.update(description.variables)  # after pip has run, and before the paths get their folders
        enter_zone()
        self.packages.activate()
        if importable:
            _put_first("PYTHONPATH", importable)
            sys.path[:0] = [str(path) for path in importable]
            importlib.invalidate_caches()
            unload_shadowed(importable)
            for path in importable:
                serialize.take_as_installed(path)
        if description.working_dir:
            self.folder = importable[0]
            programs.work_beside(self.folder)


def _put_first(variable: str, folders: list[Path]) -> None:
    known = os.environ.get(variable, "")
    os.environ[variable] = os.pathsep.join([*map(str, folders), *([known] if known else [])])
