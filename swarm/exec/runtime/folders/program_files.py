"""The files that a program or script has changed in its tree, as one directory output."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import final

from swarm.exec.runtime.calls.outside_writes import OutsideWrites
from swarm.exec.runtime.data.files import keep_place
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.exec.runtime.folders.task_folder import ChangedFiles
from swarm.trees.changes import Written
from swarm.trees.descriptors import contains
from swarm.trees.originals import Original, pack_originals
from swarm.wire.facts import Output
from swarm.wire.messages import ENCODING_RAW


@final
class TreeFiles:
    """Made before a task with some arguments starts. Its files are gathered in `scratch`.

    Attributes:
        doubts: returns those for the result's archive, once the task has ended.
        has_stayed_inside: likewise, whether its trace shows no effect outside its folders.
    """

    def __init__(
        self, tree: ChangedFiles, scratch: Path, arguments: Sequence[str], keeps_times: bool
    ) -> None:
        self._since = time.time() if keeps_times else None
        self.doubts: Callable[[], dict[str, str]] = dict
        self.has_stayed_inside: Callable[[], bool] = bool
        self._tree, self._scratch = tree, scratch
        self._originals: dict[str, Original] | None = None
        self._outside = OutsideWrites(scratch, arguments, tree.root)
        tree.named = self._outside.places

    def check_output(self, stdout: Path) -> None:
        """Note whether the standard output of a task without a workspace names its temporary folder."""
        if self._tree.mark and contains(stdout, self._tree.mark):
            self._tree.unrelocated.append("/dev/stdout")

    def written(self, tails: Path) -> dict[str, Written | None]:
        """Return what the running task has changed so far; see `swarm.workspace.writes.written_so_far`."""
        return self._tree.written(tails)

    def gather(self, stream: Callable[[int, bytes], None]) -> dict[str, Original]:
        """Move what the task has changed into `scratch`, once, and return the versions that it had."""
        if self._originals is None:
            warnings = self._outside.collect(self.has_stayed_inside())
            self._originals = self._tree.gather(self._scratch, warnings.append)
            for warning in warnings:
                stream(2, f"swarm: {warning}\n".encode(errors="replace"))
        return self._originals

    def keep(
        self, index: int, label: str, writer: OutputWriter, stream: Callable[[int, bytes], None]
    ) -> Output:
        """Return what the task has changed as output `index`, empty for nothing; raises AttemptFailed."""
        originals = self.gather(stream)
        if not (originals or self._tree.unrelocated or any(self._scratch.iterdir())):
            return writer.keep(index, ENCODING_RAW, b"")
        comment = pack_originals(originals, self.doubts(), self._tree.unrelocated)
        return keep_place(self._scratch, index, label, ".", writer, comment, self._since)
