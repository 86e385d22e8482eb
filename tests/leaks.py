"""What nodes have left behind when a test is over: objects that nobody needs, and scratch files.

Fixtures that start nodes ask here before they kill them. Not a leak, because it is kept on purpose:

* every object of a job that has not ended;
* of one that has: its results (`swarm results`), its archive, the inputs of its failed tasks (`swarm debug`),
  and what its client brought on the nodes that the leader counts on for it. They go with the job, after a
  week, those of a session after a minute;
* blocks of files;
* the beginning of a transfer that broke, for a quarter of an hour (`swarm.net.transfer.partial_downloads`);
* in the scratch folder of an executor that lives: its temporary files, environment and own executors,
  the one file which says that its last command had an effect, and the byte that it shares with its tracer.

That these go in their time is shown by `test_nothing_is_left_when_a_session_has_closed`. Not judged are nodes
that were killed (their next start clears up), the scratch folder of one that runs a task, and stores in a
mesh that has no leader to ask. A node that has nothing costs no question and no waiting.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, Protocol, TypeVar

from swarm.core.errors import SwarmError
from swarm.core.ids import ObjectName, parse_object_path, short
from swarm.exec.ipc.result_cache import CACHE_FOLDER
from swarm.exec.ipc.wheels import WHEEL_FILES
from swarm.exec.ipc.withdrawal import CLAIM
from swarm.exec.isolation.sandbox import TEMPORARY
from swarm.home.api_client import call_local
from swarm.home.directory import Home, running_pid
from swarm.net.transfer.partial_downloads import DRAFT_PREFIX
from swarm.scheduler.jobs.state.end import VERDICTS
from swarm.scheduler.records.archived_jobs import ARCHIVE_TASK
from swarm.wire.files import BLOCKS_PREFIX
from tests.mesh_processes import read_log, wait_for

ANSWER_S = 2.0
CLEARING_S = 10.0
"""Orders to release are on their way, and folders are removed by threads."""
_OF_EXECUTORS = (TEMPORARY, "environment", "working_dir", "workspace", "ancestors", "activity", ".libraries")


class Place(Protocol):
    """A host, or a network of them."""

    def homes(self) -> list[Home]:
        """Return the homes of the nodes that were started there."""

    def close(self) -> None:
        """Kill them and remove their homes."""


P = TypeVar("P", bound=Place)


@contextlib.contextmanager
def without_leaks(place: P) -> Iterator[P]:
    """Give a place; in the end fail if its nodes have left something behind, and close it."""
    with contextlib.closing(place):
        yield place
        assert_no_leaks(place.homes())


def assert_no_leaks(homes: Iterable[Home]) -> None:
    """Fail unless nothing is left in these homes, now or in a moment."""
    for home in homes:
        try:
            wait_for(lambda: not leaks_in(home), CLEARING_S)  # noqa: B023 - waited for here
        except AssertionError:
            leaks = leaks_in(home)
            raise AssertionError(f"left behind in {home.root}: {leaks}{_makers_of(leaks, home)}") from None


def _makers_of(leaks: list[str], home: Home) -> str:
    """Return a line about the task of each object among some leaks."""
    lines = ""
    for leak in leaks[:5]:
        with contextlib.suppress(ValueError, SwarmError):
            job, task, _ = parse_object_path(Path(leak).name)
            row = _ask(home, "job", job=short(job))
            tasks = [detail for detail in row["tasks_detail"] if detail["task"] == task]
            lines += f"\n{leak}: job {row['name']!r} is {row['state']}; {tasks}"
    return lines


def leaks_in(home: Home) -> list[str]:
    """Return the files and folders that a node should not have now, by their paths in its home."""
    folders, files = _listed(home.scratch), _listed(home.store)
    if not folders and not files:
        return []
    found: list[Path] = []
    if running_pid(home) is None:
        found = folders if _was_stopped(home) else []
    else:
        with contextlib.suppress(SwarmError):  # it stands still, or nobody leads
            status = _ask(home, "status")
            if folders and status["is_idle"]:
                found += _scratch_leaks(home, folders)
            if files and status["leader"]:
                found += _store_leaks(home, files, status)
    return [str(path.relative_to(home.root)) for path in found]


def _ask(home: Home, op: str, **args: object) -> Any:
    return call_local(home, op, args, ANSWER_S)


def _listed(folder: Path) -> list[Path]:
    try:
        return sorted(folder.iterdir())
    except OSError:
        return []


def _was_stopped(home: Home) -> bool:
    lines = read_log(home.log) if os.access(home.log, os.R_OK) else []
    return bool(lines) and lines[-1].get("event") == "daemon_stopped"


def _scratch_leaks(home: Home, folders: list[Path]) -> list[Path]:
    """Return what is in the scratch folder of a node that runs no task, and is no living executor's."""
    counts = _ask(home, "statistics")["node"].get("exec")
    if counts is not None and len(folders) > counts["executors_now"]:
        return folders
    found: list[Path] = []
    for path in [path for folder in folders for path in _listed(folder) if path.name != CLAIM]:
        if path.name == "work":
            found += _listed(path)
        elif path.name.partition("-")[0] not in _OF_EXECUTORS and not path.name.startswith("own-"):
            found.append(path)
    return found


def _store_leaks(home: Home, files: list[Path], status: dict[str, Any]) -> list[Path]:
    states = {row["job"]: row["state"] for row in _ask(home, "jobs")}
    is_whole = status["members"]["alive"] == sum(status["members"].values())
    found: list[Path] = []
    of_job = functools.cache(lambda op, job: _ask(home, op, job=job))
    for path in [
        path
        for path in files
        if not path.name.startswith((DRAFT_PREFIX, CACHE_FOLDER, WHEEL_FILES, short(BLOCKS_PREFIX)[:14]))
    ]:
        try:
            name = parse_object_path(path.name)
        except ValueError:  # half an output, or half an upload
            found += [path] if all([state in VERDICTS for state in states.values()]) else []
            continue
        state = states.get(short(name[0]))
        if state is None:
            found += [path] if is_whole else []  # else its record may be with those who are away
        elif state in VERDICTS and not _is_kept(home, name, status["node"], of_job):
            found.append(path)
    return found


def _is_kept(home: Home, name: ObjectName, node: str, of_job: Callable[[str, str], Any]) -> bool:
    """Return whether an object of an ended job is one of its results, or was brought and is to stay here."""
    job, task, output = short(name[0]), name[1], name[2]
    if task == ARCHIVE_TASK:
        return True
    if (task, output) in [(row["task"], row["output"]) for row in of_job("results", job)["results"]]:
        return True
    tasks = of_job("job", job)["tasks_detail"]
    for failed in [row["task"] for row in tasks if row["state"] == "failed"]:
        if [task, output] in [row[:2] for row in _ask(home, "again", job=job, task=failed)["inputs"]]:
            return True
    if task in [row["task"] for row in tasks if "checkpointed" not in row]:
        return False  # a task made it; what was brought is not listed there, unless a checkpoint brought it
    try:
        holders = _ask(home, "locate", job=job, task=task, output=output)["holders"]
    except SwarmError:  # nobody is to hold it
        return False
    return node in [short(holder) for holder in holders]
