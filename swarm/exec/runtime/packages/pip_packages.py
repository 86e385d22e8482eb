"""Installing requirements with the node's own pip, where the client has made no lock.

The client then has no package index. An archive of wheels takes the lock's place. A hidden task of the job
may make it: :func:`collect_wheels`.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import re
import sys
import sysconfig
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Final

from swarm.exec.ipc.downloads import why_none
from swarm.exec.ipc.environment import COLLECTOR_RETRIES, NOT_COLLECTED, PLATFORMS_VARIABLE
from swarm.exec.runtime.current import current
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.failures import AttemptFailed, node_failure
from swarm.exec.runtime.packages.env_cache import PACKAGES, EnvironmentFailed
from swarm.exec.runtime.this_task import this_task
from swarm.formats.secrets import masked
from swarm.packages.pip import PipFailed, run_pip
from swarm.serialization.folders.archives import packed_files, unpack_files
from swarm.wire.facts import Failure, digest_of
from swarm.wire.messages import ERROR_TASK

_NAMED_URL: Final = re.compile(r"([\w.-]+)\s*(\[[^\]]*\])?\s*@\s*\S+(.*)")
_WHEEL_URL: Final = re.compile(r"https?://\S+/([^/\s#]+\.whl)(?:#\S*)?(.*)")
_REMOTE_LINKS: Final = re.compile(r"(?:-f|--find-links)[=\s]*https?://")


def installed_by_pip(requirements: Sequence[str], wheels: TaskInput) -> Path:
    """Return a folder whose subfolder `PACKAGES` has the requirements; raises as :func:`install`."""
    about = [*requirements, sys.version, sysconfig.get_platform(), PACKAGES]

    def make(folder: Path) -> None:
        (folder / PACKAGES).mkdir()
        install(requirements, wheels.open(), folder / PACKAGES)

    return current.made_folders.folder(digest_of("\n".join(about).encode() + wheels.digest).hex(), make)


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
        offline = _without_urls(requirements, found)
        try:
            _pip([*words, "--no-index"], offline, found)
        except EnvironmentFailed:  # wheels for another Python or machine
            try:
                if lacking := _wheels_lacking(offline, found):
                    _pip([*words, "--no-index", "--no-deps"], lacking, found)
            except EnvironmentFailed:
                _check_downloads(requirements)
                _pip([*words, "--upgrade"], requirements, found)


def _without_urls(requirements: Sequence[str], wheels: Path) -> list[str]:
    """Return requirements for which pip asks no server: it follows URLs even with ``--no-index``."""
    present = {_normalized(path.name.partition("-")[0]) for path in wheels.glob("*.whl")}
    lines: list[str] = []
    for line in requirements:
        named = _NAMED_URL.fullmatch(line)
        bare = _WHEEL_URL.fullmatch(line)
        if named and _normalized(named[1]) in present:
            lines.append(named[1] + (named[2] or "") + named[3])
        elif bare and (wheels / bare[1]).is_file():
            lines.append(f"./{bare[1]}{bare[2]}")
        elif not _REMOTE_LINKS.match(line):
            lines.append(line)
    return lines


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "_", name).lower()


def _wheels_lacking(requirements: Sequence[str], wheels: Path) -> list[str]:
    """Return the URLs of the wheels that meet the requirements together with the node's own packages.

    ``pip install --target`` ignores those, so a phone would compile the numpy that Termux has installed.

    Raises:
        EnvironmentFailed: both together do not meet them.
    """
    report = wheels.with_name("report.json")
    words = ["install", "--dry-run", "--report", str(report), "--no-index", "--find-links", str(wheels)]
    _pip(words, requirements, wheels)
    return [item["download_info"]["url"] for item in json.loads(report.read_bytes())["install"]]


def collect_wheels(requirements: Sequence[str]) -> bytes:
    """Return an archive of the wheels of packages and of all that they need: the hidden task of a job.

    Packages of the client are in the working directory. A node that has collected the same before does not
    ask the package index again. When no node can collect them, the archive has only those of the client:
    then each node tries for itself, and says itself why it cannot.

    Raises:
        AttemptFailed: this node has no index, may download nothing, or its disk is full; another one is
            tried.
    """
    from swarm.packages.resolver import download_wheels  # few executors need it

    platforms = os.environ.get(PLATFORMS_VARIABLE, "").split()
    given = Path.cwd()

    def collect(folder: Path) -> None:
        _check_downloads(requirements)
        with _translated(requirements, NOT_COLLECTED):
            download_wheels(requirements, platforms, given, [], folder)

    name = digest_of("\n".join(["wheels", sys.version, *platforms, *requirements]).encode()).hex()
    local = {path.name: path for path in given.iterdir() if PLATFORMS_VARIABLE in os.environ}
    task, tried = this_task(), current.made_folders.root / f"{name}.tried"
    mark = f"{task.job}.{task.number}"
    try:
        # The leader comes back to a node only when it has tried all others.
        if task.attempt == 1 or not tried.exists() or tried.read_text() != mark:
            wheels = {path.name: path for path in current.made_folders.folder(name, collect).iterdir()}
            named = {key: path for key, path in local.items() if any([key in line for line in requirements])}
            return packed_files({**wheels, **named}.items())
    except EnvironmentFailed as error:
        if PLATFORMS_VARIABLE in os.environ and task.attempt <= COLLECTOR_RETRIES:  # older clients allow one
            tried.write_text(mark)
            raise build_failure(error) from None
    return packed_files(local.items())


def build_failure(error: EnvironmentFailed) -> AttemptFailed:
    """Return the failure for which the leader tries another node."""
    return AttemptFailed(Failure(ERROR_TASK, "EnvironmentFailed", str(error)))


def _listed(requirements: Sequence[str]) -> str:
    return ", ".join([masked(line) for line in requirements if not line.startswith("#")])


def _check_downloads(requirements: Sequence[str]) -> None:
    """Raise AttemptFailed, for which another node is tried, when this one may download nothing."""
    reason = why_none(current.made_folders.root)
    if reason:
        wanted = _listed(requirements)
        message = f"{wanted} would have to be downloaded, and the owner of this node forbids it now: {reason}"
        raise AttemptFailed(node_failure(message))


def _pip(words: list[str], requirements: Sequence[str], folder: Path) -> None:
    with _translated(requirements):
        run_pip(words, requirements, folder)


@contextlib.contextmanager
def _translated(
    requirements: Sequence[str], prefix: str = "the requirements cannot be installed on this node: "
) -> Iterator[None]:
    """Turn a failure of pip into one of the node if its disk is full, else into EnvironmentFailed."""
    try:
        yield
    except PipFailed as error:
        if os.strerror(errno.ENOSPC) in error.output + str(error):
            message = f"the disk of this node has no room for {_listed(requirements)}"
            raise AttemptFailed(node_failure(message)) from None
        raise EnvironmentFailed(f"{prefix}{error}") from None
