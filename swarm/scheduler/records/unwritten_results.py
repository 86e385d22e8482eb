"""The small results of a session's short tasks, which stay off the disk for a while, as large ones do.

A loop makes megabytes of them in a second, and its client reads each at once. Every keeper has them in
memory. They are written after `WAIT_S` at the latest, or when the node stops. Those that a checkpoint
replaces first are never written, and of an ended session only their stubs are (`swarm.wire.lent_calls`). If
all keepers crash meanwhile, these tasks run again where they are needed.
"""

from __future__ import annotations

from typing import Final, final

from swarm.scheduler.records.fact_table import ChunkRow, chunk_of
from swarm.wire.checkpoint import Scope
from swarm.wire.facts import Completion
from swarm.wire.lent_calls import stub_of
from swarm.wire.processes import META_KEY

WAIT_S: Final = 20.0
SHORT_S: Final = 0.2
"""The result of a longer task is written at once."""


@final
class UnwrittenResults:
    """Those of one job on one keeper.

    Attributes:
        is_session: whether its results are for its client alone.
    """

    def __init__(self) -> None:
        self.is_session = False
        self._is_open = False
        self._completions: dict[bytes, Completion] = {}  # by the keys of their chunks

    def read_meta(self, meta: dict[str, object]) -> None:
        """Take the meta of the job's first part. The result of a process outlives its session."""
        self.is_session = meta.get("session") is True and META_KEY not in meta

    def open(self) -> bool:
        """Begin to hold results back; return whether that is new, so that `take_rows` is due in `WAIT_S`."""
        is_new = self.is_session and not self._is_open
        self._is_open = self.is_session
        return is_new

    def holds_back(self, key: bytes, completion: Completion) -> bool:
        """Return whether a new completion is not to be written now. Each such one is a chunk by itself."""
        if not self._is_open or completion.duration_s >= SHORT_S or stub_of(completion) is completion:
            return False
        self._completions[key] = completion
        return True

    def trim(self, scope: Scope) -> None:
        """Forget those that a checkpoint replaces."""
        self._completions = {key: held for key, held in self._completions.items() if scope.may_run(held.task)}

    def take_rows(self, has_ended: bool) -> list[ChunkRow]:
        """Return what is to be written, and hold back no more."""
        held = self._completions
        self._completions = {}
        self._is_open = False
        return [(key, chunk_of([stub_of(found) if has_ended else found])) for key, found in held.items()]
