"""Compares a node's run of a call with a local worker's, before that kind of node is trusted."""

from __future__ import annotations

import contextlib
import copy
import difflib
import os
import time
from pathlib import Path
from typing import Any, Final, final

from swarm.adapter.files import reading
from swarm.pools.comparison import Difference, Parts, differences, parts_of, repeated

_FILE_BYTES: Final = 16 * 1024 * 1024
_LINES_MAX: Final = 200
_RUNS_MAX: Final = 3


@final
class Check:
    """One call on both sides, in the workspace at `root`.

    A node repeats a call that differs. Its warm worker does so first, which is enough to excuse times and
    random numbers. What is left must also come from a new process.

    Attributes:
        found: the differences that every run has shown.
    """

    def __init__(self, root: Path) -> None:
        self.found: list[Difference] = []
        self._root, self._run_count, self._ended_at = root, 0, 0.0
        self._local: object = None
        self._first: Parts | None = None

    def keep_local(self, values: list[Any]) -> None:
        """Keep the local values before the program can change them."""
        self._local, self._ended_at = values, time.time()
        with contextlib.suppress(Exception):
            self._local = copy.deepcopy(values)

    def needs_new_process(self) -> bool:
        """Return whether the next run is the last."""
        return self._run_count == _RUNS_MAX - 1

    def add_run(self, values: list[Any], staged: dict[str, tuple[Path, bool]]) -> bool:
        """Compare a run of the node, given its files and which are appends; True if that settles it."""
        remote, local = dict[str, bytes](), dict[str, bytes]()
        for name, (path, is_append) in staged.items():
            remote[name] = _end_of(path)
            with contextlib.suppress(OSError):
                if is_append:
                    local[name] = _closest_lines(remote[name], _end_of(self._root / name))
                elif (self._root / name).stat().st_mtime > self._ended_at:  # written again since
                    local[name] = remote[name]
                else:
                    local[name] = _end_of(self._root / name)
        parts = parts_of(_single(values), remote)
        if self._first is None:
            self._first, self.found = parts, differences(parts_of(_single(self._local), local), parts)
        else:
            self.found = repeated(self.found, self._first, parts)
        self._run_count += 1
        return not self.found or self._run_count == _RUNS_MAX


def _single(values: Any) -> Any:
    return values[0] if len(values) == 1 else values


def _end_of(path: Path) -> bytes:
    with reading(path) as file:
        file.seek(max(file.seek(0, os.SEEK_END) - _FILE_BYTES, 0))
        return file.read()


def _closest_lines(appended: bytes, content: bytes) -> bytes:
    """Return the lines of a file, to which other calls append too, that correspond to a node's."""
    if appended in content:
        return appended
    lines, known = appended.splitlines(True), content.splitlines(True)
    present, recent = set(known), known[-_LINES_MAX - len(lines) :]
    for at in [at for at, line in enumerate(lines) if line not in present][:5]:
        closest = difflib.get_close_matches(
            lines[at][:200], by_start := {one[:200]: one for one in recent}, 1, 0
        )
        lines[at] = by_start[closest[0]] if closest else b"\n"
    return b"".join(lines)
