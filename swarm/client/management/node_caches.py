"""What the nodes cache of jobs' files (`swarm.daemon.storage.job_files`)."""

from __future__ import annotations

import os
import stat
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from swarm.client.inference.nodes import Nodes
from swarm.core.errors import StorageError
from swarm.core.ids import NODE_ID_SIZE, parse_short
from swarm.exec.ipc.node_requests import ERROR, ONLY_STDOUT, PACKING, WITH_FILES
from swarm.exec.ipc.wheels import wheel_name
from swarm.serialization.folders.snapshots import SnapshotReader, files_of_zip
from swarm.wire.snapshots import MAGIC, Head

_NOTICE_S: Final = 3.0
_ORDER_S: Final = 15.0
"""How long a stop or a request may take to reach a task."""
_SNAPSHOT_S: Final = 900.0


class Cached(NamedTuple):
    """An object in a cache: its hexadecimal digest, its bytes, and the row of its node."""

    digest: str
    size: int
    node: dict[str, Any]


@final
class NodeCaches:
    """Asks all present nodes; its methods raise SwarmError if none can be reached."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes

    def held(self) -> set[str]:
        """Return the names of the cached objects that tasks can still get when this computer sleeps."""
        rows = self._ask("held")
        is_near = self._nodes._addresses[0][0] in ("127.0.0.1", "::1", "localhost")
        apart = [row for row in rows if not (row["is_entry"] and is_near)]
        return {name for row in apart or rows for name in row.get("files", ())}

    def room_for_copies(self) -> int | None:
        """Return how many bytes can surely have a second copy, wherever they are made; None if unknown."""
        rooms = [row.get("files") for row in self._ask("room")]
        free = sorted([max(int(one[0]), 0) for one in rooms if one])
        return sum(free[:-1]) if len(rooms) == len(free) > 1 else None

    def remove(self, job: str) -> None:
        """Delete what only this job has used, given its short id."""
        self._ask(f"remove.{job}")

    def wait_stopped(self, job: str, is_all: bool, say: Callable[[str], object] = len) -> None:
        """Wait until the stopped scripts and commands of a job have stored their files.

        With `is_all`, those that still run are about to be stopped. `say` takes a line about a long wait.
        """
        notice = f"waiting for job {job} to stop; `swarm results {job} --save DIR` also saves its files later"
        for waited_s in _polling(say, notice):
            states = [one for one, _ in self._answers(f"running.{job}.0")]
            if not (any(states) or (states and is_all and waited_s < _ORDER_S)):
                return

    def failed(self, job: str) -> dict[int, Cached]:
        """Return the heads or packed directories that failed and stopped tasks have left, by task."""
        return self._latest(f"failed.{job}")

    def printed(self, job: str) -> dict[int, Cached]:
        """Return the standard output of stopped tasks since their signals, by task."""
        return self._latest(f"printed.{job}.0")

    def replaced_by_checkpoint(self, job: str) -> list[str]:
        """Return the files that resuming from :meth:`last_checkpoint` replaces or deletes, as in results."""
        for left in self._latest(f"resumable.{job}.0").values():
            if (data := self.read(left)).startswith(MAGIC):
                files = self.open_snapshot(data, left.node).files
            else:
                files = [one for one, _ in files_of_zip(data)]
            return [one.name for one in files if not (one.is_tail or stat.S_ISDIR(one.mode))]
        return []

    def last_checkpoint(self, job: str) -> bytes:
        """Return the last checkpoint of a script that has failed or was stopped, b"" if no node has one."""
        self.wait_stopped(job, is_all=True)
        return next(map(self.read, self._latest(f"resumable.{job}.0").values()), b"")

    def fetch_snapshot(
        self, job: str, task: int, say: Callable[[str], object], with_files: bool = True
    ) -> bytes:
        """Have a task take a snapshot and return its head; b"" if it is no running script or command."""
        question = f"snapshot.{job}.{task}.{os.urandom(8).hex()}.{WITH_FILES if with_files else ONLY_STDOUT}"
        for waited_s in _polling(say, f"waiting for the node of job {job} to pack its files"):
            answer, row = max(self._answers(question), key=lambda pair: pair[0], default=(ERROR, {}))
            if answer == ERROR or (not with_files and not answer and waited_s > _NOTICE_S):
                break
            if not answer and waited_s > _ORDER_S:
                say(f"job {job} cannot show its files while it waits or is paused; `swarm jobs` says why")
                break
            if answer.startswith(ERROR) or waited_s > _SNAPSHOT_S:
                why = answer[1:] or "the task stands still"
                raise StorageError(f"node {row['name']} cannot pack the files of job {job}: {why}")
            if answer not in ("", PACKING):
                digest, _, size = answer.partition(".")
                try:
                    return self.read(Cached(digest, int(size), row))
                finally:
                    self._ask(f"remove.{job}.{digest}")
        return b""

    def read(self, cached: Cached) -> bytes:
        """Return the bytes of an object."""
        with tempfile.TemporaryDirectory(prefix="swarm-") as scratch:
            return self.fetch(cached, Path(scratch)).read_bytes()

    def open_snapshot(self, head: bytes, node: dict[str, Any]) -> SnapshotReader:
        """Open a snapshot that is in the cache of a node."""
        return SnapshotReader(Head(head), lambda one: self.read(Cached(one.digest.hex(), one.size, node)))

    def fetch(self, cached: Cached, folder: Path) -> Path:
        """Bring an object into a folder, and return its file."""
        digest, row = bytes.fromhex(cached.digest), cached.node
        addresses = self._nodes._addresses[: row["is_entry"]] + [
            (host, port) for host, port in row["addresses"]
        ]
        source = (parse_short(row["id"], NODE_ID_SIZE), addresses)
        return self._nodes._run(
            lambda client: client.fetch_object(wheel_name(digest), digest, cached.size, [source], folder)
        )

    def _latest(self, question: str) -> dict[int, Cached]:
        left = sorted(self._answers(question), key=lambda pair: pair[0])
        return {task: Cached(digest, size, row) for (task, _, digest, size), row in left}

    def _answers(self, question: str) -> list[tuple[Any, dict[str, Any]]]:
        return [(one, row) for row in self._ask(question) for one in row.get("files", ())]

    def _ask(self, question: str) -> list[dict[str, Any]]:
        return self._nodes._rows(f"all.files.{question}", 15.0)


def _polling(say: Callable[[str], object], notice: str) -> Iterator[float]:
    """Yield the seconds waited, ever more slowly, and say a notice once they are many."""
    began = time.monotonic()
    while True:
        yield time.monotonic() - began
        waited_s = time.monotonic() - began
        if notice and waited_s > _NOTICE_S:
            say(notice)
            notice = ""
        time.sleep(min(0.1 + waited_s / 10, 2.0))
