"""What a job printed, as the keepers of its record store it: the newest rows, packed into one value.

Rows are ``[task, attempt, stream, offset, data, node]`` and merge by union, so a leader that has heard less
than an earlier one overwrites nothing.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NO_NODE
from swarm.wire.codec import Body, unpack_untrusted
from swarm.wire.live import NO_TASK

ROWS_MAX: Final = 50_000
CUT: Final = b"swarm: only the newest of what this job printed is kept\n"
GONE: Final = b"swarm: what this job printed is not kept any more, that of later jobs took its place\n"
"""The data of a row of `NO_TASK`, which stands before the others when some are missing."""


def log_rows(packed: bytes) -> list[object]:
    """Return the rows of a packed log, none for b""; raises DecodeError."""
    rows = Body([unpack_untrusted(packed)]).take_list() if packed else []
    for row in rows:
        _key(row)
    return rows


def merge_logs(older: list[object], newer: list[object], bytes_max: int) -> list[object]:
    """Return the newest `bytes_max` bytes of the rows of both, each once; rows only in `older` come first."""
    if not older:
        return newer
    rows: list[object] = []
    seen: dict[tuple[int, int, int, int, bytes, bytes], bool] = {}
    size, is_cut = 0, False
    for row in reversed(older + newer):
        key = _key(row)
        if key[0] == NO_TASK:
            is_cut = is_cut or key[4] != GONE
        elif key not in seen:
            seen[key] = True
            size += len(key[4])
            if rows and (size > bytes_max or len(rows) >= ROWS_MAX):
                is_cut = True
                break
            rows.append(row)
    if is_cut or not rows:
        rows.append([NO_TASK, 0, 2, 0, CUT if rows else GONE, NO_NODE])
    rows.reverse()
    return rows


def _key(row: object) -> tuple[int, int, int, int, bytes, bytes]:
    body = Body([row]).take_body()
    task = body.take_any()
    task = NO_TASK if task == NO_TASK else Body([task]).take_int()
    return (task, body.take_int(), body.take_int(), body.take_int(), body.take_bytes(), body.take_bytes())
