"""What an executor has besides the node's Python: packages, modules, a working directory, variables.

An *environment* is described by `TaskOptions.environment`, equal bytes for equal ones, and an executor serves
one for as long as it lives. What must be there for it comes as the last inputs of each task: an archive of
the working directory, one of each module, and the wheels. So the object store carries them from node to node
like everything else, and a node without a way to the package index needs none: wheels are fetched once, by a
hidden task of the job, :func:`collect_wheels`. Where those do not suit, because the node has another Python
or machine, pip may ask the index for what is missing.

Packages and modules are in folders that all executors of the node share (`swarm.exec.runtime.env_cache`). The
working directory is a copy of the executor's own, which its tasks may change.
"""

from __future__ import annotations

import errno
import importlib
import json
import os
import site
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import IO, Final

from swarm.core.errors import SwarmError
from swarm.exec.ipc.downloads import why_none
from swarm.exec.ipc.environment import INHERITED_VARIABLE, Description, described, note_entered
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime import programs
from swarm.exec.runtime.env_cache import MadeFolders
from swarm.exec.runtime.failures import AttemptFailed, node_failure
from swarm.exec.runtime.preload import unload_shadowed
from swarm.exec.runtime.task_data import TaskInput
from swarm.serialization import serialize
from swarm.serialization.archives import packed_files, unpack_files
from swarm.wire.facts import Failure, digest_of
from swarm.wire.messages import ERROR_TASK

WORDS_MAX: Final = 1500
"""Characters of pip's last words that an error shows."""

_folders: Final[list[MadeFolders]] = []


class EnvironmentFailed(SwarmError):
    """An environment cannot be made on this node."""


class ExecutorEnvironment:
    """The environment of this executor, entered with its first task.

    Args:
        home: the executor's scratch folder.
        node: the folder of the node, for what its executors share.

    Attributes:
        folder: the working directory that was asked for, None for none.
        project: that folder and those of `py_modules`.
    """

    def __init__(self, home: Path, node: Path) -> None:
        self.folder: Path | None = None
        self.project: Final[list[Path]] = []
        self._home = home
        self._made = MadeFolders(node / ENVIRONMENTS)
        self._entered = b""
        self._input_count = 0
        self._kept: list[Path | None] | None = None
        _folders[:] = [self._made]

    def enter(self, packed: bytes, inputs: list[TaskInput]) -> list[TaskInput]:
        """Prepare for a task, and return its inputs without those of its environment.

        Raises:
            AttemptFailed: the environment cannot be made here.
        """
        if packed != self._entered:
            assert not self._entered, "an executor serves one environment"
            description = described(packed)
            count = description.input_count()
            try:
                self._enter(description, inputs[len(inputs) - count :])
            except EnvironmentFailed as error:
                raise AttemptFailed(Failure(ERROR_TASK, "EnvironmentFailed", str(error), "", b"")) from None
            self._entered, self._input_count = packed, count
        own_count = len(inputs) - self._input_count
        archives = inputs[own_count:]  # of this job: those of an earlier one go with it
        if [archive.path for archive in archives] != self._kept:
            self._keep_for_scripts(packed, archives)
        return inputs[:own_count]

    def _keep_for_scripts(self, packed: bytes, archives: list[TaskInput]) -> None:
        folder = self._home / "environment"
        folder.mkdir(exist_ok=True)
        (folder / "description").write_bytes(packed)
        for number, archive in enumerate(archives):
            place = folder / str(number)
            place.unlink(missing_ok=True)
            if archive.path is None:
                place.write_bytes(archive.read())
            else:
                place.symlink_to(archive.path)
        programs.tell_scripts(INHERITED_VARIABLE, str(folder))
        note_entered(str(folder))
        self._kept = [archive.path for archive in archives]

    def _enter(self, description: Description, archives: list[TaskInput]) -> None:
        remaining = iter(archives)
        importable: list[Path] = []
        if description.working_dir:
            working = self._home / "working_dir"
            unpack_files(next(remaining).open(), working)
            importable.append(working)
        for digest in description.modules:
            archive = next(remaining).open()
            importable.append(self._made.folder(digest.hex(), partial(unpack_files, archive)))
        self.project[:] = importable
        if description.requirements:
            wheels = next(remaining)
            importable.append(self._installed(description.requirements, wheels))
        os.environ.update(description.variables)  # after pip has run, and before the paths get their folders
        if hasattr(time, "tzset"):  # Pythons for Android may lack it
            time.tzset()
        if importable:
            _put_first("PYTHONPATH", importable)
            sys.path[:0] = [str(path) for path in importable]
            importlib.invalidate_caches()
            unload_shadowed(importable)
            for path in importable:
                serialize.take_as_installed(path)
        if description.requirements:
            site.addsitedir(str(importable[-1]))  # some packages work by their .pth files only
            _put_first("PATH", [importable[-1] / "bin"])
        if description.working_dir:
            self.folder = importable[0]
            programs.work_beside(self.folder)

    def _installed(self, requirements: list[str], wheels: TaskInput) -> Path:
        about = [*requirements, sys.version, sysconfig.get_platform()]
        name = digest_of("\n".join(about).encode() + wheels.digest).hex()
        return self._made.folder(name, lambda path: install(requirements, wheels.open(), path))


def _put_first(variable: str, folders: list[Path]) -> None:
    known = os.environ.get(variable, "")
    os.environ[variable] = os.pathsep.join([*map(str, folders), *([known] if known else [])])


# Packages


def install(requirements: Sequence[str], wheels: IO[bytes], folder: Path) -> None:
    """Install packages into a folder: from wheels, else with the node's own packages, else from the index.

    Args:
        requirements: lines as in a requirements file of pip.
        wheels: their archive, perhaps an empty one.
        folder: an empty one.

    Raises:
        EnvironmentFailed: pip could not; the message has its last words.
        AttemptFailed: the owner lets this node download nothing, or its disk is full.
    """
    with tempfile.TemporaryDirectory(prefix="swarm-pip-") as scratch:
        found = Path(scratch, "wheels")
        unpack_files(wheels, found)
        words = ["install", "--target", str(folder), "--find-links", str(found)]
        try:
            _pip([*words, "--no-index"], requirements, Path(scratch))
        except EnvironmentFailed:  # wheels for another Python or machine
            try:
                if lacking := _wheels_lacking(requirements, found, Path(scratch)):
                    _pip([*words, "--no-index", "--no-deps"], lacking, Path(scratch))
            except EnvironmentFailed:
                _check_downloads(requirements)
                _pip([*words, "--upgrade"], requirements, Path(scratch))


def _wheels_lacking(requirements: Sequence[str], wheels: Path, scratch: Path) -> list[str]:
    """Return the URLs of the wheels that meet the requirements together with the node's own packages.

    ``pip install --target`` ignores those, so a phone would compile the numpy that Termux has installed.

    Raises:
        EnvironmentFailed: both together do not meet them.
    """
    report = scratch / "report.json"
    words = ["install", "--dry-run", "--report", str(report), "--no-index", "--find-links", str(wheels)]
    _pip(words, requirements, scratch)
    return [item["download_info"]["url"] for item in json.loads(report.read_bytes())["install"]]


def collect_wheels(requirements: Sequence[str]) -> bytes:
    """Return an archive of the wheels of packages and of all that they need: the hidden task of a job.

    A node that has collected the same before does not ask the package index again. One that cannot collect
    them gives an empty archive: then each node tries for itself, and says itself why it cannot.

    Raises:
        AttemptFailed: the owner lets this node download nothing, or its disk is full; another one collects
            them.
    """

    def collect(folder: Path) -> None:
        _check_downloads(requirements)
        with tempfile.TemporaryDirectory(prefix="swarm-pip-") as scratch:
            _pip(["wheel", "--wheel-dir", str(folder)], requirements, Path(scratch))

    name = digest_of("\n".join(["wheels", sys.version, *requirements]).encode()).hex()
    assert _folders, "it runs in executors only"
    try:
        return packed_files([(path.name, path) for path in _folders[0].folder(name, collect).iterdir()])
    except EnvironmentFailed:
        return packed_files([])


def _check_downloads(requirements: Sequence[str]) -> None:
    """Raise AttemptFailed, for which another node is tried, when this one may download nothing."""
    reason = why_none(_folders[0].root)
    if reason:
        wanted = ", ".join(requirements)
        message = f"{wanted} would have to be downloaded, and the owner of this node forbids it now: {reason}"
        raise AttemptFailed(node_failure(message))


def _pip(words: list[str], requirements: Sequence[str], scratch: Path) -> None:
    listed = scratch / "requirements.txt"
    listed.write_text("".join([f"{line}\n" for line in requirements]), encoding="utf-8")
    command = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--no-input", *words]
    done = subprocess.run(
        [*command, "--quiet", "--requirement", str(listed)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        check=False,
    )
    if done.returncode == 0:
        return
    said = done.stdout.decode(errors="replace").strip()
    if os.strerror(errno.ENOSPC) in said:
        raise AttemptFailed(node_failure(f"the disk of this node has no room for {', '.join(requirements)}"))
    if "No module named pip" in said:
        said = f"{sys.executable} has no pip; add it with `{sys.executable} -m ensurepip`"
    raise EnvironmentFailed(f"the requirements cannot be installed on this node: {said[-WORDS_MAX:]}")
