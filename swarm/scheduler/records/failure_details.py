"""What is kept of the failures of one job: all of the first ones, and a line of those that come later.

A hundred thousand tasks that fail alike would otherwise fill the memory and the disks of the leader and all
keepers with tracebacks, and end the connection of every client that asks how the job stands.
"""

from __future__ import annotations

from typing import Final, final

from swarm.wire.facts import Failure

DETAILS_BYTES_MAX: Final = 32 * 1024 * 1024
"""Tracebacks, pickled errors and messages of one job."""
LINE_SIZE_MAX: Final = 200
"""What stays of each message beyond that."""
LEFT_OUT: Final = "(left out: those of earlier failures of this job have reached the size limit)\n"


@final
class FailureDetails:
    """How much the failures of one job have told so far."""

    def __init__(self) -> None:
        self._bytes = 0

    def fitted(self, failure: Failure) -> Failure:
        """Return a failure as it is to be kept."""
        if self._bytes < DETAILS_BYTES_MAX:
            self._bytes += failure.size_bytes()
            self._bytes += len(failure.records)
            return failure
        message = failure.message[:LINE_SIZE_MAX]
        return Failure(failure.kind, failure.type_name, message, LEFT_OUT, b"", failure.status)
