"""The tasks of a map are the items of one fan-out, so `swarm.workspace.steps.edges` finds their conflicts."""

from __future__ import annotations

import contextlib
import functools
import os
import posixpath
import stat
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from swarm.cli.shared import complain
from swarm.client.errors import Refused
from swarm.client.management.queries import ASK_TIMEOUT_S, task_rows
from swarm.client.management.results import CREATED, Listing, Result
from swarm.client.specs.allowed_misses import allows_missing
from swarm.core.ids import short
from swarm.trees.layout import steps_to

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.workspace.steps.records import StepRecord
    from swarm.workspace.steps.task_record import TaskRecord


class _Run(NamedTuple):
    """A task's archive and its record, with the names behind the links that it has used and written."""

    files: Result
    record: TaskRecord
    used: dict[str, str]
    written: set[str]


def report_conflicts(opened: Mesh, results: Listing, folder: Path | None, has_failed: bool) -> list[str]:
    """Name a file that one task of a map has used and another has changed, and return it in a list.

    Args:
        opened, results: the mesh, and the results of a job with those of the jobs that it retries.
        folder: the tree into which they were saved, if any.
        has_failed: whether a task has, which may have been for want of such a file.
    """
    if not any(result.role == CREATED and result.size for task in results for result in task):
        return []
    from swarm.workspace.steps.edges import missing_edges
    from swarm.workspace.steps.task_record import ANY_FILE

    runs = list(_runs(opened, results))
    if runs and has_failed:
        runs += _failed_runs(opened, results.jobs()[0][0], runs[0].files)
    replaced = {name for run in runs for name in run.record.replaced}
    runs = [_having_read(run, replaced) if run.record.read == ANY_FILE else run for run in runs]
    # A file that a task looks for, writes and does not read again is no scratch file.
    begun = {
        name
        for _, record, _, _ in runs
        for name in _missed_by(record).intersection(record.created).difference(record.read_back)
    }
    edges = missing_edges(_step_records(opened, runs, folder), begun)
    for edge in edges:
        cure = "or use a second map"
        if edge.use.startswith("lists"):
            cure += "; --allow-missing accepts listings as they are"
        complain(f"missing edge: {edge}, {cure}")
    return [edge.file for edge in edges]


def _runs(opened: Mesh, results: Listing) -> Iterator[_Run]:
    """Yield the tasks that have a record, if they share a workspace."""
    from swarm.client.management.task_records import finished_tasks
    from swarm.exec.ipc.environment import described

    archives = defaultdict[bytes, dict[int, Result]](dict)
    for result in (result for task in results for result in task if result.role == CREATED):
        archives[result.job][result.task] = result
    for job, files in archives.items():
        resolve = _resolver(next(iter(files.values())).origins)
        for count, (index, finished) in enumerate(finished_tasks(opened, job)):
            if not count and not (finished.environment and described(finished.environment).workspace):
                return
            if (record := finished.record) is not None and index in files:
                yield _run_of(files[index], record, resolve)


def _failed_runs(opened: Mesh, job: bytes, other: Result) -> Iterator[_Run]:
    """Yield the failed tasks of a job, given any archive of its results. They have returned no files."""
    from swarm.wire.facts import completion_untrusted
    from swarm.workspace.steps.task_record import task_record_untrusted

    names = {row["task"]: row["name"] for row in task_rows(opened, short(job)) if row["state"] == "failed"}
    resolve = _resolver(other.origins)
    for task, row in opened.call("outcomes", {"job": job, "tasks": list(names)}, ASK_TIMEOUT_S)["outcomes"]:
        if (failure := completion_untrusted(row).failure) and failure.records:
            files = replace(other, order=task, name=names[task], size=0)
            yield _run_of(files, task_record_untrusted(failure.records), resolve)


def _run_of(files: Result, record: TaskRecord, resolve: Callable[[str], str]) -> _Run:
    used = {real: name for name in record.versions for real in (resolve(name), name)}
    return _Run(
        files, record, used, {*record.written, *map(resolve, record.written)} if files.size else set()
    )


def _having_read(run: _Run, names: set[str]) -> _Run:
    """Return a run as if it had read those of some files that it has not written itself."""
    others = names - run.written
    versions = dict.fromkeys(others, (stat.S_IFREG, 0)) | run.record.versions
    return run._replace(
        record=run.record._replace(versions=versions), used=run.used | {name: name for name in others}
    )


def _missed_by(record: TaskRecord) -> set[str]:
    absent = [name for name, version in record.versions.items() if not version]
    return {name for name in absent if posixpath.basename(name) in record.sought}


def _resolver(origins: tuple[str, ...]) -> Callable[[str], str]:
    """Return what gives the name behind the links of another one, in the job's folder."""
    from swarm.workspace.steps.task_record import behind_links

    root = Path(*origins[:1])
    is_link = functools.lru_cache(1024)(lambda name: os.path.islink(f"{root}/{name}"))  # noqa: PTH114 - never raises
    return lambda name: behind_links(root, [name])[0] if any(map(is_link, steps_to(name))) else name


def _step_records(opened: Mesh, runs: list[_Run], folder: Path | None) -> list[StepRecord]:
    """Return the records that can take part in a conflict. Only their archives are fetched."""
    from swarm.workspace.steps.layers import REMOVED
    from swarm.workspace.steps.records import StepRecord

    if allows_missing():
        runs = [run._replace(record=run.record._replace(wildcards={})) for run in runs]
    users = Counter(name for run in runs for name in run.used)
    listers = Counter(name for run in runs for name in run.record.wildcards)
    above = {step for name in users for step in steps_to(name)[:-1]}
    changes = {}
    for run in runs:
        shared = [
            name
            for name in run.written
            if users[name] > (name in run.used)
            or listers[parent := posixpath.dirname(name) or "."] > (parent in run.record.wildcards)
            or (name in above and name in run.record.replaced)
        ]
        if shared:
            changes[run.files.order] = _changes_of(opened, run, shared, folder)
    # All tasks have listed the same names, so only those that are removed have to be known.
    listed = defaultdict[str, dict[str, bool]](dict)
    for name in [name for some in changes.values() for name in some if some[name][0] == REMOVED]:
        listed[posixpath.dirname(name) or "."][posixpath.basename(name)] = False
    records = []
    for files, record, used, written in runs if changes else ():
        missed = _missed_by(record)
        seen = {real: record.seen_at(name)._replace(is_missed=name in missed) for real, name in used.items()}
        records.append(
            StepRecord(
                (0, files.order + 1),
                (),
                "map",
                files.name,
                seen=seen,
                listed={name: listed[name] for name in record.wildcards},
                wildcards=record.wildcards,
                made=(*written, *record.written),
                changes=changes.get(files.order, {}),
            )
        )
    return records


def _changes_of(
    opened: Mesh, run: _Run, shared: list[str], folder: Path | None
) -> dict[str, tuple[int, bytes, bool]]:
    """Return the `StepRecord.changes` of a task, at least those at some names."""
    from swarm.client.management.left_files import left_files
    from swarm.workspace.steps.layers import FILE, FOLDER, REMOVED

    if folder and all([name in run.record.created and (folder / name).is_dir() for name in shared]):
        return dict.fromkeys(shared, (FOLDER, b"", True))  # as after `mkdir -p out` in each task
    with contextlib.suppress(Refused):  # a lost result is reported as such
        return {
            name: (left.kind, left.digest, left.kind == REMOVED or name in run.record.created)
            for name, left in left_files(opened, [run.files]).items()
            if (left.kind, left.digest) != (FILE, left.given)
        }
    return {}
