"""What the tasks of a map print outside their results, shown once although a task may run several times."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from swarm.cli.jobs.following.repeated_errors import TASK_FOLDER
from swarm.cli.text import common_length

if TYPE_CHECKING:
    from swarm.cli.jobs.following.terminal import OutputTaker
    from swarm.client.jobs.job import ClientJob

ERRORS_BYTES_MAX: Final = 16 * 1024
TASKS_MAX: Final = 1024
"""So much standard error is remembered, of so many tasks."""


@final
class MapOutput:
    """Keeps the standard output of failed attempts, and drops standard error that repeats an earlier attempt.

    Args:
        job: the map.
        show: takes the rest.
    """

    def __init__(self, job: ClientJob, show: OutputTaker) -> None:
        self._job, self._show = job, show
        self._stdout: dict[int, dict[int, bytearray]] = {}
        self._errors: dict[int, dict[int, bytearray]] = {}

    def take(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Take new output."""
        if task >= 0 and stream == 1:
            self._stdout.setdefault(task, {}).setdefault(attempt, bytearray()).extend(data)
        elif data := self._new_part(task, attempt, data) if task >= 0 and stream == 2 else data:
            self._show(task, attempt, stream, data)

    def take_stdout(self, task: int) -> bytes:
        """Forget the standard output of a task that has ended; return it if the task has failed."""
        return bytes(self._stdout.pop(task, {}).get(self._job.failed_attempt(task), b""))

    def finish(self) -> None:
        """Show the remaining standard output of failed tasks, in their order."""
        for task in sorted(self._stdout):
            self._show(task, 0, 1, self.take_stdout(task))

    def _new_part(self, task: int, attempt: int, data: bytes) -> bytes:
        attempts = self._errors.setdefault(task, {})
        if len(self._errors) > TASKS_MAX:
            del self._errors[next(iter(self._errors))]
        own = attempts.setdefault(attempt, bytearray())
        if len(own) >= ERRORS_BYTES_MAX:
            return data
        is_shown = not _repeats(own, attempts)[0]
        own.extend(data)
        if is_shown:
            return data
        is_repeated, line_count = _repeats(own, attempts)
        return b"" if is_repeated else bytes(own.split(b"\n", line_count)[-1])


def _repeats(own: bytearray, attempts: dict[int, bytearray]) -> tuple[bool, int]:
    """Return whether another attempt has begun with all of a text, and with how many of its lines."""
    if len(attempts) < 2:
        return False, 0
    text = TASK_FOLDER.sub(b"", own)
    pairs = [[text, TASK_FOLDER.sub(b"", other)] for other in attempts.values() if other is not own]
    same = max([common_length(*pair) for pair in pairs])
    return same == len(text), text.count(b"\n", 0, same)
