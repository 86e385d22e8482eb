"""What schedules and services share: each is a detached process that runs a command as its child.

The command is no job of its own, because a process cannot sign what it submits.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any, Final, NamedTuple

from swarm.client.mesh import Mesh
from swarm.client.processes.errors import NameTaken
from swarm.client.processes.process import Process
from swarm.client.submitter import Submitter
from swarm.core.errors import ConfigError
from swarm.deploy.receiving import is_isolated
from swarm.exec.isolation.killing import kill_children
from swarm.exec.isolation.usage import children_of
from swarm.exec.runtime.progress_reporting import progress
from swarm.exec.runtime.this_task import guest_home, this_task
from swarm.fleet.full_folders import bounded_growth
from swarm.fleet.sent_files import install
from swarm.folders import LastingFolder
from swarm.home.directory import Home
from swarm.trees.changes import SELECTION_VARIABLE
from swarm.wire.levels import LEVEL_0_3, LEVEL_0_4, LEVEL_TAG
from swarm.wire.processes import LIVING

NEW_ENOUGH: Final = f"{LEVEL_TAG}{LEVEL_0_3}"
"""The tag that keeps a process off nodes that lack this package."""
TAKES_FILES: Final = f"{LEVEL_TAG}{LEVEL_0_4}"


class Command(NamedTuple):
    """A program with its arguments, further variables, and the folder that it runs in."""

    argv: list[str]
    variables: dict[str, str]
    folder: LastingFolder

    def run(self, more: dict[str, str], timeout_s: float | None = None) -> str:
        """Run it to its end, kill what it left running, and return how it ended, as "exited with 0"."""
        siblings = children_of(os.getpid())
        try:
            folder = os.fspath(self.folder)
            if os.environ.get(SELECTION_VARIABLE):
                install(Path.cwd(), Path(folder), say)
                os.environ[SELECTION_VARIABLE] = ""  # once for each start of this process
            variables = {**os.environ, "PWD": folder, **self.variables, **more}
            with bounded_growth(Path(folder), this_task().job):
                done = subprocess.run(
                    self.argv,
                    cwd=folder,
                    env=variables,
                    stdin=subprocess.DEVNULL,
                    timeout=timeout_s,
                    check=False,
                )
        except subprocess.TimeoutExpired:
            return f"was killed after {timeout_s:g} s"
        except OSError as error:
            return f"could not start {error.filename or self.argv[0]!r}: {error.strerror}"
        finally:
            kill_children(siblings)
        from swarm.exec.runtime.programs import verdict  # needs POSIX, and clients import this module

        return verdict("", done.returncode).strip()


def say(text: str) -> None:
    """Write a line into the log of this process."""
    sys.stderr.write(f"swarm: {text}\n")
    sys.stderr.flush()


def interruption() -> str:
    """Return what may have killed a command together with this process; the mesh does not tell which."""
    limit = "--memory" if this_task().memory_bytes else "a limit of the node"
    return f"was interrupted: it exceeded {limit}, or its node stopped or paused"


def show(text: str) -> None:
    """Set what :func:`status_of` returns for this process."""
    progress(0.0, text)


def status_of(mesh: Mesh, row: dict[str, Any]) -> str:
    """Return what a running process last showed, or why it does not run."""
    tasks = mesh.call("job", {"job": row["pid"]})["tasks_detail"]
    if row["state"] != "running":
        reason = row["reason"] or next((str(task["why"]) for task in tasks), "")
        return ": ".join([text for text in (row["state"], reason.removeprefix("waiting: ")) if text])
    return next((str(task["doing"]) for task in tasks if task.get("doing")), "running")


def node_home() -> Home:
    """Return the home through which this task reaches the local API of its node."""
    guests = guest_home()
    assert guests is not None, "only tasks call this"
    return Home(guests if is_isolated() else Path(guests).parent)


def restarting(mesh: Mesh, namespace: str, name: str, options: dict[str, Any]) -> Submitter:
    """Return what spawns a process that always restarts; by default it reserves nothing."""
    tags = [*options.get("tags", ()), NEW_ENOUGH]
    chosen = {"cpus": 0, **options, "tags": tags, "name": name, "namespace": namespace, "max_restarts": -1}
    return mesh.options(**chosen)


def start(submitter: Submitter, cure: str, *call: Any) -> Process:
    """Spawn a detached process.

    Raises:
        ConfigError: its name is taken; `cure` says what to do.
        NoCapacity: no node could run it.
    """
    try:
        return submitter.options(detached=True).spawn(*call)
    except NameTaken:
        raise ConfigError(cure) from None


def living(mesh: Mesh, namespace: str) -> list[dict[str, Any]]:
    """Return the rows of the living processes of a namespace, sorted by name."""
    rows = [row for row in mesh.processes() if row["namespace"] == namespace and row["state"] in LIVING]
    return sorted(rows, key=lambda row: str(row["name"]))


def stop(mesh: Mesh, namespace: str, names: tuple[str, ...], listing: str) -> None:
    """End the processes of some names; after a partition, a name may have two.

    Raises:
        ConfigError: one is unknown, and none was ended; `listing` is the command that lists them.
    """
    rows = living(mesh, namespace)
    for name in set(names) - {row["name"] for row in rows}:
        raise ConfigError(f"nothing is named {name!r}; see `{listing}`")
    for row in rows:
        if row["name"] in names:
            mesh.call("cancel", {"job": row["pid"]})
