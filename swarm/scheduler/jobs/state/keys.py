"""The keys by which later jobs and attempts recognize the tasks of a job."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import DIGEST_SIZE
from swarm.wire.fan_outs import FanOuts
from swarm.wire.job_part import KEYS, KEYS_MAX, JobPart


@final
class JobKeys:
    """The keys of the first tasks of a job, without gaps.

    Attributes:
        data: those that came with its parts, end to end.
        digests: of the tasks of a session without keys, as far as `reruns.submitted` has computed them.
    """

    def __init__(self, fan_outs: FanOuts) -> None:
        self.data: Final = bytearray()
        self.digests: Final[list[bytes]] = []
        self._fan_outs: Final = fan_outs

    def add(self, part: JobPart) -> None:
        """Take the keys of a part, if all tasks before it have theirs."""
        keys = part.meta.get(KEYS)
        first = part.first_task
        if isinstance(keys, bytes) and len(self.data) == first * DIGEST_SIZE and first < KEYS_MAX:
            self.data.extend(keys)

    def of(self, index: int) -> bytes:
        """Return the key of a task, b"" if it has none."""
        start = self._fan_outs.template_of(index) * DIGEST_SIZE
        key = bytes(self.data[start : start + DIGEST_SIZE])
        return self._fan_outs.key_of(index, key) if key and self._fan_outs.is_item(index) else key
