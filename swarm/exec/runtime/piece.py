"""The piece that an executor is running: which results may wait, and what its later tasks can read."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, final

from swarm.exec.runtime.attempt import Attempt


@final
class RunningPiece:
    """The arguments are the fields of a PIECE frame (`swarm.wire.executor_frames`), if one came."""

    def __init__(self, last_handle: int = 0, awaited: Sequence[int] = ()) -> None:
        self._last_handle = last_handle
        self._awaited = frozenset(awaited)
        self._made: dict[str, list[Any]] = {}  # the fields of a `TaskInput`, by the name of its file

    def holds_result(self, attempt: Attempt) -> bool:
        """Return whether the success of an attempt waits for the end of the piece."""
        return attempt.handle < self._last_handle and attempt.handle not in self._awaited

    def note_success(self, attempt: Attempt, outputs: list[Any]) -> None:
        """Keep the outputs of an attempt, as they travel, for the tasks behind it."""
        if attempt.handle >= self._last_handle:
            self._made.clear()
        # Otherwise those tasks lack its layer, or may need another run's result.
        elif len(outputs) == attempt.output_count and not attempt.has_evidence:
            for number, output in enumerate(outputs):
                name, data = f"{attempt.stem}.{number}", output[3]
                self._made[name] = [output[0], output[2], data, name if data is None else None]

    def fill_inputs(self, attempt: Attempt) -> bool:
        """Give an attempt the outputs of earlier tasks that it names; return False if one is missing."""
        if str in map(type, attempt.inputs):
            attempt.inputs = [self._made.get(one) if type(one) is str else one for one in attempt.inputs]
            return None not in attempt.inputs
        return True
