"""Puts the files of a script or command into the node's cache: on request while it runs, and if it fails."""

from __future__ import annotations

import contextlib
import os
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import final

from swarm.exec.ipc.cached_files import FAILED, PRINTED, mark_used
from swarm.exec.ipc.node_requests import ERROR, PACKING, answer_snapshot_request, take_snapshot_request
from swarm.exec.ipc.store_quota import check_room
from swarm.exec.ipc.wheels import wheel_file
from swarm.exec.isolation.usage import process_tree
from swarm.exec.runtime.created_files import CreatedFiles
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.this_task import this_task
from swarm.exec.runtime.unfinished import stopping
from swarm.exec.runtime.workspace.open_files import open_in
from swarm.exec.runtime.workspace.program_files import TreeFiles
from swarm.trees.changes import Written, version_of
from swarm.trees.originals import digest_and_size
from swarm.wire.facts import Output, digest_of
from swarm.wire.messages import ENCODING_RAW


@final
class TaskFiles:
    """What the task in progress writes.

    Args:
        created: knows what that is.
        home, store: of the executor and its node.

    Attributes:
        around_stop: returns the block in which the task gets its signal.
        printed: the end of its standard output since then, which the node no longer logs.
    """

    def __init__(self, created: CreatedFiles | TreeFiles, home: Path, store: Path) -> None:
        self._created, self._home, self._store = created, home, store
        self.around_stop: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext
        self._packer: threading.Thread | None = None
        self.printed = b""
        self._run, self._serial = "", 0
        self._seen: dict[str, tuple[object, int]] = {}
        """The version of each file, and the serial number of the first snapshot that had it."""

    @contextlib.contextmanager
    def kept_if_stopped(self, or_failed: bool) -> Iterator[None]:
        """Run the task in this block, and leave its files for its client if it does not succeed."""
        with stopping.deferring():
            try:
                yield
            except AttemptFailed:
                if or_failed or stopping.is_requested[0]:
                    with contextlib.suppress(AttemptFailed, OSError, ValueError):  # the first failure matters
                        writer = OutputWriter(self._store, f".failed-{os.getpid()}")
                        self.leave(
                            self._created.keep(0, "", writer, lambda *_: None), writer.path_of(0), FAILED
                        )
                self.leave_bytes(self.printed, PRINTED)
                raise

    def keep(
        self, index: int, label: str, writer: OutputWriter, stream: Callable[[int, bytes], None]
    ) -> Output:
        """Do `CreatedFiles.keep` for a task that has succeeded, but may be stopped before it can say so."""
        output = self._created.keep(index, label, writer, stream)
        if stopping.is_requested[0]:
            self.leave(output, writer.path_of(index), FAILED)
        return output

    def leave(self, output: Output, path: Path | None, kind: str) -> None:
        """Move an object, inline or at a path, to where the task's client looks for that kind."""
        if output.size:
            path, task = path or self._store / f".failed-{os.getpid()}.0", this_task()
            if output.data is not None:
                path.write_bytes(output.data)
            mark_used(self._store, task.job, f"{output.digest.hex()}.{task.number}.{task.attempt}", kind)
            path.replace(self._store / wheel_file(output.digest))

    def leave_bytes(self, data: bytes, kind: str) -> None:
        """Do :meth:`leave` for some bytes, if the disk takes them."""
        with contextlib.suppress(OSError):
            self.leave(Output(digest_of(data), len(data), ENCODING_RAW, data), None, kind)

    @contextlib.contextmanager
    def written(self) -> Iterator[dict[str, Written | None]]:
        """Give what the task has changed so far; raises AttemptFailed and OSError."""
        with tempfile.TemporaryDirectory(prefix=".tails-", dir=self._home) as tails:
            yield self._created.written(Path(tails))

    def serve(self) -> None:
        """Begin a snapshot if the node asks for one."""
        if not (self._packer and self._packer.is_alive()) and (request := take_snapshot_request(self._home)):
            with contextlib.suppress(RuntimeError):  # the task has used up the threads
                (packer := threading.Thread(target=self._answer, args=request, daemon=True)).start()
                self._packer = packer

    def finish_serving(self) -> None:
        """Wait for a snapshot that is being packed."""
        if self._packer is not None:
            self._packer.join()

    def _answer(self, token: str, cursor: str) -> None:
        answer_snapshot_request(self._home, token, PACKING)
        packed = self._store / f".snapshot-{os.getpid()}.0"
        try:
            digest, size = self._pack(cursor, packed)
            mark_used(self._store, this_task().job, digest.hex())
            packed.replace(self._store / wheel_file(digest))
            answer = f"{digest.hex()}.{size}"
        except (AttemptFailed, OSError) as error:
            packed.unlink(missing_ok=True)
            answer = f"{ERROR}{error.failure.message if isinstance(error, AttemptFailed) else error}"
        answer_snapshot_request(self._home, token, answer)

    def _pack(self, cursor: str, packed: Path) -> tuple[bytes, int]:
        """Write what has changed since a cursor, ``RUN-SERIAL``; return its digest and size."""
        from swarm.trees.snapshots import pack_snapshot  # few tasks are asked

        self._run, self._serial = self._run or os.urandom(8).hex(), self._serial + 1
        run, _, serial = cursor.partition("-")
        since = int(serial) if run == self._run and serial.isdecimal() else 0
        with self.written() as found, packed.open("w+b") as target:
            files = {name: one for name, one in found.items() if one is not None}
            held = open_in(process_tree(os.getpid())[1:], {})
            unclosed = {name for name, one in files.items() if (one.status.st_dev, one.status.st_ino) in held}
            before, self._seen = self._seen, {}
            for name, one in files.items():
                status = one.status
                version = status.st_size if one.is_tail else (version_of(status), status.st_ctime_ns)
                seen = ((version, name in unclosed), self._serial)
                self._seen[name] = before[name] if before.get(name, [None])[0] == seen[0] else seen
            changed = {name: one for name, one in files.items() if self._seen[name][1] > since}
            check_room(self._store, sum([one.status.st_size for one in changed.values()]))
            header = {"cursor": f"{self._run}-{self._serial}", "names": [*files], "open": sorted(unclosed)}
            for name in pack_snapshot(target, changed, header, compresses=False):
                del self._seen[name]
            target.seek(0)
            return digest_and_size(target)
