"""What a running task tells besides its text: how far it is, the items of a generator, and notes.

All take the way of printed output, as rows ``[task, attempt, stream, offset, data, node]`` under stream
numbers of their own. They are news, not facts: some may be lost, and the result has every item.

* ``STREAM_PROGRESS``: the fraction done as decimal digits, a space, and a text, in UTF-8;
* ``STREAM_ITEMS``: pieces of items behind each other, each with the number of the item, its size, where the
  piece begins (u32 little-endian each), the encoding (u8), and the bytes: `PIECE_SIZE_MAX`, or what is left;
* ``STREAM_NOTES``: a line about the run, in UTF-8 with its end. One that begins with `WARNING` is
  swarm's own, and also reaches clients that asked for no output;
* ``STREAM_SCRIPT``: the pickle of a log record or a `Report`, for the program that has submitted the task.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.errors import DecodeError

STREAM_PROGRESS: Final = 3
STREAM_ITEMS: Final = 4
STREAM_NOTES: Final = 5
STREAM_JOB_PROGRESS: Final = 6
"""Not of a task, but of the leader; see `swarm.wire.progress`."""
STREAM_SCRIPT: Final = 7
STREAMS_MAX: Final = 7
TEXT_STREAM_MAX: Final = 2
"""Streams 1 and 2 are standard output and standard error."""
NO_TASK: Final = -1
"""Stands for the task in a row that no task printed: the mesh says that it does not keep all output."""

WAITS_FOR: Final = "waits for the submitting computer: "
"""Begins the progress of a task that needs a file or package from there."""
WARNING: Final = "swarm: warning: "
"""Begins a note that the submitter is shown; once for all that are equal up to their first semicolon."""
MISSED: Final = "swarm: warning: a task found no files at "
"""Begins a note of `swarm.exec.ipc.missed_files`. It is stored with the log, for a later client."""
STDOUT_CUT: Final = b"swarm: the log leaves out some standard output here; `swarm results` has all of it\n"
"""A row of standard error, from a task whose standard output is in its snapshots."""

PIECE_SIZE_MAX: Final = 60_000
ITEM_SIZE_MAX: Final = 8 * 1024 * 1024
"""A larger item comes with the result only."""
NOTES_SIZE_MAX: Final = 64_000
"""Bytes of notes of one run; what a task notes beyond is dropped."""
PROGRESS_TEXT_MAX: Final = 200
PROGRESS_SIZE_MAX: Final = 8 + 4 * PROGRESS_TEXT_MAX
"""Bytes of a row of progress."""

_HEADER: Final = 13


def rows_for_all(rows: list[object]) -> list[object]:
    """Return the rows that also reach a client which has asked for no output."""
    found: list[object] = []
    for row in rows:
        if isinstance(row, list) and len(row) > 4 and row[2] == STREAM_NOTES:
            data = row[4]
            if isinstance(data, bytes) and data.startswith(WARNING.encode()):
                found.append(row)
        elif isinstance(row, list) and len(row) > 4 and row[2] in (STREAM_JOB_PROGRESS, STREAM_SCRIPT):
            found.append(row)
    return found


def is_miss(row: object) -> bool:
    """Return whether a row is a note about missed files."""
    if not isinstance(row, list) or row[2] != STREAM_NOTES:
        return False
    data = row[4]
    return isinstance(data, bytes) and data.startswith(MISSED.encode())


def pack_progress(fraction: float, text: str) -> bytes:
    """Return the data of a row of `STREAM_PROGRESS`; what is out of 0..1 or too long is cut."""
    bounded = fraction if 0 <= fraction <= 1 else float(fraction > 1)  # no number at all is 0
    line = " ".join(text.split())[:PROGRESS_TEXT_MAX]
    return f"{bounded:.4f} {line}".encode("utf-8", "replace")


def progress_untrusted(data: bytes) -> tuple[float, str]:
    """Return (fraction, text) of a row of `STREAM_PROGRESS`.

    Raises:
        DecodeError: it is none.
    """
    number, _, text = data[:PROGRESS_SIZE_MAX].decode("utf-8", "replace").partition(" ")
    digits = number.replace(".", "", 1)
    if not (digits.isascii() and digits.isdecimal()) or float(number) > 1:
        raise DecodeError(f"progress begins with a number from 0 to 1, not {number[:20]!r}")
    return (float(number), text)


def pack_item(number: int, encoding: int, data: bytes) -> list[bytes]:
    """Return the pieces of `STREAM_ITEMS` that tell one item; none for one that is too large."""
    if len(data) > ITEM_SIZE_MAX:
        return []
    head = number.to_bytes(4, "little") + len(data).to_bytes(4, "little")
    mark = encoding.to_bytes(1, "little")
    pieces: list[bytes] = []
    for start in range(0, max(len(data), 1), PIECE_SIZE_MAX):
        pieces.append(head + start.to_bytes(4, "little") + mark + data[start : start + PIECE_SIZE_MAX])
    return pieces


@final
class ItemReader:
    """Puts the items of one generator together, each once and in order, whichever attempts tell them.

    An item of which a piece was lost is waited for: another attempt may tell it, and the result has it.
    """

    def __init__(self) -> None:
        self.count = 0  # of items returned so far
        self._pieces: dict[int, bytearray] = {}

    def take(self, attempt: int, data: bytes) -> list[tuple[bytes, int]]:
        """Return (bytes, encoding) of the next items, as far as the pieces in a row complete them."""
        items: list[tuple[bytes, int]] = []
        at = 0
        while at + _HEADER <= len(data):
            number, size = (
                int.from_bytes(data[at : at + 4], "little"),
                int.from_bytes(data[at + 4 : at + 8], "little"),
            )
            start, encoding = int.from_bytes(data[at + 8 : at + 12], "little"), data[at + 12]
            end = at + _HEADER + min(PIECE_SIZE_MAX, size - start)
            if size > ITEM_SIZE_MAX or start > size or end > len(data):
                break
            if number == self.count and self._add(attempt, start, data[at + _HEADER : end]) == size:
                items.append((bytes(self._pieces[attempt]), encoding))
                self._pieces = {}
                self.count += 1
            at = end
        return items

    def _add(self, attempt: int, start: int, piece: bytes) -> int:
        """Add a piece to the next item as an attempt tells it; return the bytes there, -1 if some lack."""
        if start == 0:
            self._pieces[attempt] = bytearray()
        pieces = self._pieces.get(attempt)
        if pieces is None or len(pieces) != start:
            return -1
        pieces.extend(piece)
        return len(pieces)
