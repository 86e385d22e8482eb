"""Prints the standard output of a script or command: every byte of the attempt that counts, once.

Rows of the log are prompt, but some are left out, and a partition mixes those of two attempts. So only the
rows of one attempt are printed, as long as they leave no gap. Anything else is settled by a snapshot of the
running attempt, and in the end by the result.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
import sys
import tempfile
import time
import weakref
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.cli.jobs.following.terminal import Terminal
from swarm.cli.shared import complain
from swarm.cli.text import common_length
from swarm.client.management.queries import PAST_ALL_TASKS, asker, task_rows
from swarm.client.management.result_files import ResultFolder, writing_into
from swarm.client.management.results import Result, list_results, open_snapshot
from swarm.core.errors import SwarmError
from swarm.core.ids import short
from swarm.wire.live import STDOUT_CUT

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

_PAUSE_S: Final = 2.0
"""Between two snapshots: each is written to the disks of two nodes."""
_MEMORY_BYTES: Final = 16 << 20
_LINE_BYTES_MAX: Final = 1 << 16


def keeps_stdout(opened: Mesh, job: object) -> bool:
    """Return whether the standard output of a job is in its snapshots; raises SwarmError."""
    return "keeps_stdout" in asker(opened)("results", {"job": job, "first": PAST_ALL_TASKS})


@final
class ScriptOutput:
    """See the module's text; used by one thread.

    Args:
        opened, job, terminal: the mesh, the job, and where to print.
        is_new: the job is followed from its start, so the log has dropped nothing yet.
        attempts: how many it has had. Of several, the log does not say which one runs.
    """

    def __init__(
        self, opened: Mesh, job: bytes, terminal: Terminal, is_new: bool = True, attempts: int = 0
    ) -> None:
        self._opened, self._job, self._terminal = opened, job, terminal
        self._printed = tempfile.SpooledTemporaryFile(_MEMORY_BYTES)  # noqa: SIM115 - it goes with this
        weakref.finalize(self, self._printed.close)
        self._attempt, self._is_behind = None if attempts <= 1 else 0, not is_new
        self._size = self._void_bytes = 0  # the latter were printed, and then contradicted
        self._ask_at, self._began_at = 0.0, _end_of_stdout()
        self._is_whole: bool | None = None

    def take(self, attempt: int, offset: int, data: bytes) -> None:
        """Take a row of the log."""
        self._attempt = attempt if self._attempt is None else self._attempt
        if self._is_whole is not None or attempt != self._attempt or offset > self._size:
            self._is_behind = True
        elif data.startswith(self._read(offset, len(data))):
            self._print(data[self._size - offset :])
        else:
            self._attempt, self._is_behind = 0, True

    def take_notice(self, data: bytes) -> bool:
        """Return whether a row of standard error only says that the log leaves out standard output."""
        self._is_behind |= data == STDOUT_CUT
        return data == STDOUT_CUT

    def catch_up(self) -> None:
        """Ask the running attempt for what the rows have left out; cheap to call often."""
        if not self._is_behind or self._is_whole is not None or time.monotonic() < self._ask_at:
            return
        with contextlib.suppress(SwarmError, TimeoutError):  # the next call asks again
            task = task_rows(self._opened, short(self._job))[-1]["task"]
            if head := self._opened.caches.fetch_snapshot(short(self._job), task, len, with_files=False):
                snapshot = open_snapshot(self._opened, self._job, head)
                start = self._size if snapshot.note["attempt"] == self._attempt else 0
                self._merge(snapshot.read(snapshot.stdout, start), start)
                self._attempt, self._is_behind = snapshot.note["attempt"], False
        self._ask_at = time.monotonic() + _PAUSE_S

    def finish(self, folder: Path | None) -> bool:
        """Print the rest, once the job has ended; return False unless it has printed just the whole output.

        If other bytes were printed, the accepted output is saved in a folder, or in the current one.

        Raises:
            SwarmError: no node answers, or that cannot be written.
        """
        from swarm.client.errors import Refused

        if self._is_whole is None:
            listing = list_results(self._opened, self._job, with_printed=True, say=lambda _line: None)[1]
            self._is_whole = not listing.why_cut
            try:
                if self._is_whole or not self._size or (listing.printed and listing.printed.pieces):
                    self._accept(listing.printed, Path(folder or ""))
                if listing.why_cut:
                    complain(listing.why_cut)
            except BrokenPipeError:  # `| head` has seen enough, but the files are still wanted
                pass
            except Refused as error:
                self._is_whole = False
                complain(f"standard output is missing after {self._size} bytes: {error}")
            self._terminal.finish()
        return self._is_whole

    def _accept(self, result: Result | None, folder: Path) -> None:
        self._cut(self._merge(result.content() if result else (), 0))
        if result and result.edits:
            self._save_attempts(result.edits, folder / f"swarm-{short(self._job)}" / "attempts")
        if not self._void_bytes:
            return
        name, written_bytes = f"swarm-{short(self._job)}-stdout", self._size + self._void_bytes
        ResultFolder(folder).save_files([(name, self._pieces())])
        # A file that nobody else has written to can be made right.
        if is_mended := self._began_at >= 0 and _end_of_stdout() == self._began_at + written_bytes:
            sys.stdout.buffer.truncate(sys.stdout.buffer.seek(self._began_at))
            for piece in self._pieces():
                self._terminal.write(1, piece)
        elif self._terminal.is_piped():  # its reader cannot see the notice between the two versions
            self._is_whole = False
        fate = "was rewritten without" if is_mended else "also has"
        complain(
            f"standard output {fate} {self._void_bytes} bytes of an attempt that did not count; "
            f"the accepted output is in {folder / name}"
        )

    def _save_attempts(self, edits: Sequence[tuple[int, str, str]], folder: Path) -> None:
        """Save what each attempt has printed, by undoing the joints from the last to the first."""
        with writing_into(folder, "--save"), (folder / "1.stdout").open("w+b") as joined:
            joined.writelines(self._pieces())
            for number, (offset, dropped_end, dropped_header) in reversed(list(enumerate(edits, 2))):
                with (folder / f"{number}.stdout").open("wb") as own:
                    own.write(dropped_header.encode("latin-1"))
                    joined.seek(offset)
                    shutil.copyfileobj(joined, own)
                joined.truncate(joined.seek(offset))
                joined.write(dropped_end.encode("latin-1"))
        complain(f"standard output is joined from {len(edits) + 1} attempts; {folder} has each one unedited")

    def _merge(self, pieces: Iterable[bytes], offset: int) -> int:
        """Print what is new or different of the true output from an offset on; return where it ends."""
        for data in pieces:
            if not data.startswith(known := self._read(offset, len(data))):
                at = offset + common_length(known, data)
                line = self._read(max(at - _LINE_BYTES_MAX, 0), min(at, _LINE_BYTES_MAX)).rpartition(b"\n")[2]
                if self._read(self._size - 1, 1) != b"\n":
                    self._print(b"\n")
                self._cut(at - len(line))
                notice = f"swarm: another attempt differs after byte {self._size}; its output follows\n"
                self._terminal.write(2, notice.encode())
                self._print(line)
            self._print(data[self._size - offset :])
            offset += len(data)
        return offset

    def _read(self, offset: int, size: int) -> bytes:
        self._printed.seek(offset)
        return self._printed.read(min(size, self._size - offset))

    def _pieces(self) -> Iterable[bytes]:
        return (self._read(at, _MEMORY_BYTES) for at in range(0, self._size, _MEMORY_BYTES))

    def _print(self, data: bytes) -> None:
        self._terminal.write(1, data)
        self._printed.seek(self._size)
        self._size += self._printed.write(data)

    def _cut(self, size: int) -> None:
        self._size, self._void_bytes = size, self._void_bytes + self._size - size


def _end_of_stdout() -> int:
    """Return the size of the regular file that standard output is, -1 if it is something else."""
    with contextlib.suppress(OSError, ValueError):
        if stat.S_ISREG((status := os.fstat(sys.stdout.fileno())).st_mode):
            return status.st_size
    return -1
