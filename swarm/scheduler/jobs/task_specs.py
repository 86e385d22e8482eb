"""The specs of packed tasks, which are read again from their parts."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import INDEX_MAX
from swarm.wire.fan_outs import FanOuts
from swarm.wire.job_part import PartRows, TaskSpec

ITEMS_PART: Final = INDEX_MAX
"""Stands for the part of the tasks that follow from fan-outs."""
SMALL_PART_TASKS: Final = 32
"""The reader of a part with fewer tasks outweighs them, and is soon made again. Any other reader stays."""
SMALL_READERS_MAX: Final = 256


@final
class Specs:
    """Reads specs in any order; for the arguments, see `TaskTable`."""

    def __init__(self, parts: dict[int, tuple[int, int, bytes]], fan_outs: FanOuts) -> None:
        self._parts: Final = parts
        self._fan_outs: Final = fan_outs
        self._readers: Final[dict[int, PartRows]] = {}
        self._small_readers: Final[dict[int, PartRows]] = {}

    def spec_of(self, index: int, part: int) -> TaskSpec:
        """Return the spec of a task, given the number of its part."""
        if part == ITEMS_PART:
            return self._fan_outs.spec(index)
        reader = self._readers.get(part) or self._small_readers.get(part) or self._new_reader(part)
        return reader.spec(index)

    def _new_reader(self, part: int) -> PartRows:
        first, stop, blob = self._parts[part]
        reader = PartRows(blob)
        if stop - first >= SMALL_PART_TASKS:
            self._readers[part] = reader
            return reader
        if len(self._small_readers) >= SMALL_READERS_MAX:
            self._small_readers.clear()
        self._small_readers[part] = reader
        return reader
