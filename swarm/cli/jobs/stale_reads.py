"""Names the files that one task of a map has read and another has changed.

Each task sees the folder as it was when the map began. A loop would have shown it the changes of the tasks
before it, so missing one of those, or a new file, is an error. So is a file that several tasks each read and
change, as they would a database. Other overlaps get a warning.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from swarm.cli.shared import complain
from swarm.client.management.results import CREATED, Listing, Result

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.exec.runtime.reuse.task_record import TaskRecord


class _Read(NamedTuple):
    """A task's read of a file. That of the last task matters."""

    order: int
    task: str
    version: tuple[int, ...]
    digest: bytes


def report_stale_reads(
    opened: Mesh, results: Listing, folder: Path | None, contested: Container[Path] = ()
) -> list[str]:
    """Name those files, and return the ones of which a task has missed an earlier task's change.

    Args:
        opened, results: the mesh, and the results of a job with those of the jobs that it retries.
        folder: the tree into which they were saved, if any. A file that is unchanged there is fine.
        contested: the files there of which tasks have returned different versions.
    """
    from swarm.trees.walk import listed

    writers, reads = dict[str, tuple[int, str]](), dict[str, _Read]()
    creators: dict[str, tuple[int, str]] = {}
    for files, record in _records(opened, results):
        written, task = set(record.written), (files.order, files.name)
        if files.size:
            for name in written.difference(record.created):
                writers[name] = min(writers.get(name, task), task)
        for name in record.created:
            creators[name] = min(creators.get(name, task), task)
        missed = {name for name, version in record.versions.items() if not version}
        # Tasks that look for a file and then make different ones would each have added to the last.
        rebuilt = {name for name in missed & written if folder is not None and folder / name in contested}
        updated = {*record.read} & {*record.replaced}
        for name in (missed.union(record.read) - written) | updated | rebuilt:
            read = _Read(*task, record.versions.get(name, ()), record.digests.get(name, b""))
            reads[name] = max(reads.get(name, read), read)
    for name in reads.keys() & creators.keys():
        if reads[name].order > creators[name][0]:
            if folder is not None and (folder / name).is_file():
                writers.setdefault(name, creators[name])
    shared = [name for name in sorted(reads.keys() & writers.keys()) if reads[name].order != writers[name][0]]
    shared = [name for name in shared if folder is None or not _is_unchanged(folder / name, reads[name])]
    stale = [name for name in shared if reads[name].order > writers[name][0]]
    if names := stale or shared:
        first, *others = names
        more = f" (likewise {listed(others, 3)})" if others else ""
        complain(
            f"{'' if stale else 'warning: '}task {reads[first].task!r} read {first!r} without the changes of "
            f"task {writers[first][1]!r}{more}; run tasks that need the results of others in a second map"
        )
    return stale


def _records(opened: Mesh, results: Listing) -> Iterator[tuple[Result, TaskRecord]]:
    """Yield the files and the record of each task, if they share a workspace and one has changed it."""
    from swarm.client.management.task_records import finished_tasks
    from swarm.exec.ipc.environment import described

    if not any(result.role == CREATED and result.size for task in results for result in task):
        return
    for job in dict.fromkeys(task[0].job for task in results):
        files: dict[int, Result] = {}
        for index, finished in finished_tasks(opened, job):
            if not files and not (finished.environment and described(finished.environment).workspace):
                return
            files = files or {
                result.task: result
                for task in results
                for result in task
                if result.role == CREATED and result.job == job
            }
            if finished.record is not None and index in files:
                yield files[index], finished.record


def _is_unchanged(path: Path, read: _Read) -> bool:
    from swarm.workspace.observations import digest_at, version_at

    version = version_at(path)
    if read.digest and version[1:2] == read.version[1:2]:
        return digest_at(path) == read.digest
    return version == read.version
