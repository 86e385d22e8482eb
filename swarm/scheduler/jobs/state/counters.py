"""How many tasks of a job are in each state."""

from __future__ import annotations

from typing import final

from swarm.scheduler.jobs.task_states import CANCELLED, DONE, FAILED, Task
from swarm.wire.codec import Body


@final
class Counters:
    """The counts of a job, which `Job` updates with each change of a task (J5). No state counts groups.

    Attributes:
        tasks, work: how many tasks it has had, and how many of those are not data.
        members: of all groups that it has had.
        ready, done, failed, cancelled: the tasks of its table in these states.
        data: those of `done` that are data.
        running, cpus_running: the tasks with an attempt under way, and the cores that they ask for.
        attempts, duplicates: attempts given out, and successes of tasks that were DONE already.
        unsure: tasks that were seen to give different results.
    """

    def __init__(self) -> None:
        self.tasks = 0
        self.work = 0
        self.members = 0
        self.ready = 0
        self.done = 0
        self.failed = 0
        self.cancelled = 0
        self.data = 0
        self.running = 0
        self.cpus_running = 0.0
        self.attempts = 0
        self.duplicates = 0
        self.unsure = 0

    def size(self) -> int:
        """Return the work that it was to add the parts, in tasks; each member of a group counts as one."""
        return self.tasks + self.members

    def begin_recount(self, forgotten_attempts: int) -> None:
        """Clear the counts of states, after a checkpoint; :meth:`recount` gets each task that is left."""
        self.ready = 0
        self.done = 0
        self.failed = 0
        self.cancelled = 0
        self.data = 0
        self.attempts = forgotten_attempts

    def recount(self, task: Task) -> None:
        """Count a task that is neither READY nor a group."""
        self.attempts += task.attempts
        if task.state == DONE:
            self.done += 1
            self.data += 1 if task.is_data else 0
        elif task.state == FAILED:
            self.failed += 1
        elif task.state == CANCELLED:
            self.cancelled += 1

    def to_stored(self) -> list[int]:
        """Return the counts for the head of an archive."""
        return [self.done, self.failed, self.cancelled, self.attempts, self.duplicates, self.unsure]

    def restore(self, stored: Body) -> None:
        """Take what :meth:`to_stored` has returned.

        Raises:
            DecodeError: they are malformed.
        """
        self.done = stored.take_int()
        self.failed = stored.take_int()
        self.cancelled = stored.take_int()
        self.attempts = stored.take_int()
        self.duplicates = stored.take_int()
        self.unsure = stored.take_int()
