"""``/jobs``: the state, output and results of each job."""

from __future__ import annotations

import errno
import shutil
import threading
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from swarm.cli.ninep.entries import Entry, Folder, GeneratedFile, OpenFile, refusal, status_file
from swarm.client.management.control import change_job
from swarm.client.management.handle import JobHandle
from swarm.client.management.queries import asker
from swarm.client.management.result_files import ResultFolder
from swarm.client.management.results import Result, list_results
from swarm.exec.worker import output_buffer
from swarm.scheduler.records import job_log
from swarm.wire.live import STDOUT_CUT

if TYPE_CHECKING:
    from swarm import Mesh

SAVED_TASKS_MAX: Final = 16
_CUT_NOTICES: Final = (output_buffer.CUT, STDOUT_CUT, job_log.CUT, job_log.GONE)
_OPERATIONS: Final = {"cancel": "cancel", "kill": "cancel", "suspend": "suspend", "continue": "continue"}


class Jobs:
    """The folders of jobs. Results are fetched task by task, when a client enters a task's folder.

    Args:
        mesh: an open mesh.
        cache: an empty directory for the results of the tasks that were entered last.
    """

    def __init__(self, mesh: Mesh, cache: Path) -> None:
        self._mesh = mesh
        self._cache = cache
        self._saved: list[Path] = []
        self._lock = threading.Lock()

    def folders(self) -> list[Entry]:
        """Return a folder for each job."""
        return [Folder(row["job"], partial(self._files, row["job"])) for row in self._mesh.jobs()]

    def _files(self, job: str) -> list[Entry]:
        return [
            status_file(partial(self._row, job)),
            GeneratedFile("stdout", partial(self._stdout, job)),
            GeneratedFile("ctl", lambda: " ".join(_OPERATIONS).encode() + b"\n", partial(self._control, job)),
            Folder("results", partial(self._tasks, job)),
        ]

    def _row(self, job: str) -> object:
        for row in self._mesh.jobs():
            if row["job"] == job:
                return row
        raise refusal(errno.ENOENT)

    def _stdout(self, job: str) -> bytes:
        listing = list_results(self._mesh, job, with_printed=True, say=lambda _line: None)[1]
        if listing.printed is not None and not listing.why_cut:
            return b"".join(listing.printed.fetched(self._mesh).content())
        entries = JobHandle(self._mesh, job).logs()
        notices = [entry.data for entry in entries if entry.stream == "stderr"]
        if listing.why_cut or any([notice.endswith(_CUT_NOTICES) for notice in notices]):
            raise refusal(
                errno.EIO, f"the log of job {job} is incomplete; `swarm logs {job}` shows what it has"
            )
        return b"".join([entry.data for entry in entries if entry.stream == "stdout"])

    def _control(self, job: str, word: str) -> None:
        if word not in _OPERATIONS:
            raise refusal(errno.EINVAL, f"job {job} cannot {word!r}; write one of {', '.join(_OPERATIONS)}")
        change_job(asker(self._mesh), _OPERATIONS[word], job)

    def _tasks(self, job: str) -> list[Entry]:
        folder, entries = ResultFolder(self._cache / job), list[Entry]()
        for results in list_results(self._mesh, job)[1]:
            place = folder.folder_of(results[0].order, results[0].name)
            entries.append(Folder(place.name, partial(self._fetch, folder, results)))
        return entries

    def _fetch(self, folder: ResultFolder, results: list[Result]) -> list[Entry]:
        place = folder.folder_of(results[0].order, results[0].name)
        with self._lock:
            if place not in self._saved:
                folder.save([result.fetched(self._mesh, is_lazy=True) for result in results])
                place.mkdir(parents=True, exist_ok=True)
                self._saved.append(place)
                if len(self._saved) > SAVED_TASKS_MAX:
                    shutil.rmtree(self._saved.pop(0), ignore_errors=True)
            return _LocalEntry(place).children()


class _LocalEntry(Entry):
    def __init__(self, path: Path) -> None:
        found = path.stat()
        super().__init__(path.name, path.is_dir(), 0o500 if path.is_dir() else 0o400, found.st_size)
        self._path = path

    def children(self) -> list[Entry]:
        return [_LocalEntry(path) for path in sorted(self._path.iterdir()) if not path.is_symlink()]

    def open(self, writes: bool, truncates: bool) -> OpenFile:
        return super().open(writes, truncates) if writes else OpenFile(self._path.open("rb"))
