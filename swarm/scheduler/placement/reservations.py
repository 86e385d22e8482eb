"""Keeping a node free for tasks that need much of it at once.

On a busy mesh a task that asks for several cores, for much memory or for several units of a resource may
never find them free together: smaller tasks take each core as it comes free. For one that has waited for
`reserve_s` a node is set aside that is given nothing else until it has this one, as the first reservation of
EASY backfilling (Lifka 1995, section 4). While units are missing, perhaps for hours, only tasks that want the
same resources are kept away.

When what runs there will end nobody knows. What has run for long will run for long: so tasks are let in that
are expected to take a small share of the time for which the node has been kept already, as long as others
than such tasks keep it from being free. And after a while another node has its turn, each time for twice as
long; for some minutes the first one comes last.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import AttemptKey, NodeId
from swarm.scheduler.workers import Worker
from swarm.wire.job_part import TaskOptions

TURN_FIRST_S: Final = 10.0
"""How long a node is set aside before another one is; each further turn is twice as long."""
SLOW_S: Final = 600.0
"""How long a node that did not come free in its turn is chosen after all others."""
LET_IN_AFTER_S: Final = 5.0
"""Most tasks end sooner: until then a node is kept free of all others."""
LET_IN_SHARE: Final = 0.1
"""How long a task may take that is let in, as a share of the time for which the node was kept since then."""


@final
class _Kept:
    """A node that is set aside, since when, how long its turn is, and what it was given before."""

    def __init__(self, worker: Worker, now: float, turn_s: float) -> None:
        self.worker: Final = worker
        self.since_s: Final = now
        self.turn_s = turn_s
        self.until_s = now + turn_s
        self.before: Final[list[AttemptKey]] = list(worker.given)


@final
class Reservations:
    """Which kinds of tasks wait for much at once, since when, and the nodes set aside for them."""

    def __init__(self) -> None:
        self._since: dict[TaskOptions, float] = {}
        self._kept: dict[TaskOptions, _Kept] = {}
        self._slow: dict[NodeId, float] = {}

    def is_kept(self, options: TaskOptions) -> bool:
        """Return whether a node is set aside for such a task."""
        return options in self._kept

    def note_given(self, options: TaskOptions) -> None:
        """Take that such a task was given to a node: the next one waits as long again."""
        if self._since and options in self._since:  # hashing options is slow
            self._drop(options)

    def set_aside(self, workers: dict[NodeId, Worker], after_s: float, now: float) -> None:
        """Before a pass, choose a node for each kind of task that has waited for `after_s`."""
        for options, since in self._since.items():
            kept, turn_s = self._kept.get(options), TURN_FIRST_S
            if kept is not None:
                worker = kept.worker
                may_come = workers.get(worker.node) is worker and _comes_free(worker, options)
                if may_come and now < kept.until_s:
                    worker.lets_in_s = _share(kept, options, now)
                    continue
                worker.reserved = None
                del self._kept[options]
                if may_come:
                    self._slow = {node: until for node, until in self._slow.items() if until > now}
                    self._slow[worker.node] = now + SLOW_S
                    turn_s = 2 * kept.turn_s
            best = self._best(workers, options, now) if now - since >= after_s else None
            if best is None:
                continue
            if kept is None or best is not kept.worker:
                kept = _Kept(best, now, turn_s)
            kept.turn_s, kept.until_s = turn_s, now + turn_s
            best.reserved = options
            best.lets_in_s = _share(kept, options, now)
            self._kept[options] = kept

    def settle(self, wanted: list[TaskOptions], now: float) -> None:
        """After a pass, note the kinds of tasks that found no room and whose jobs may have a node kept."""
        for options in [options for options in self._since if options not in wanted]:
            self._drop(options)
        for options in wanted:
            self._since.setdefault(options, now)

    def _drop(self, options: TaskOptions) -> None:
        del self._since[options]
        kept = self._kept.pop(options, None)
        if kept is not None:
            kept.worker.reserved = None

    def _best(self, workers: dict[NodeId, Worker], options: TaskOptions, now: float) -> Worker | None:
        """Return the node to set aside: where the least has to end first, those that were slow last."""
        best: Worker | None = None
        for worker in workers.values():
            if worker.reserved is not None or not _comes_free(worker, options):
                continue
            if best is None or self._order(worker, options, now) < self._order(best, options, now):
                best = worker
        return best

    def _order(self, worker: Worker, options: TaskOptions, now: float) -> tuple[float, float, float]:
        slow_until = self._slow.get(worker.node, now)
        missing = max(worker.cpus + options.cpus - worker.cores, 0.0)
        return (max(slow_until, now), missing, worker.backlog_s)


def needs_much(options: TaskOptions) -> bool:
    """Return whether smaller tasks could keep such a task waiting for ever."""
    return options.cpus > 1 or options.memory_bytes > 0 or sum([count for _, count in options.resources]) > 1


def _share(kept: _Kept, options: TaskOptions, now: float) -> float:
    """Return how long a task may take that a node is given which is kept free for others, seconds."""
    for_s = now - kept.since_s - LET_IN_AFTER_S
    return LET_IN_SHARE * for_s if for_s > 0 and _is_awaited(kept, options) else 0.0


def _is_awaited(kept: _Kept, options: TaskOptions) -> bool:
    """Return whether a node would not be free yet without what it was given since it is kept."""
    worker = kept.worker
    cpus, memory_bytes = options.cpus, options.memory_bytes
    units = dict(options.resources)
    for attempt in kept.before:
        if attempt not in worker.given:
            continue
        wishes = worker.given[attempt].options
        cpus += 0.0 if attempt in worker.beside else wishes.cpus
        memory_bytes += wishes.memory_bytes
        for name, count in wishes.resources:
            units[name] = units.get(name, 0) + count
    lacks_units = any([units[name] > worker.resources.get(name, 0) for name, _ in options.resources])
    return cpus > worker.cores or lacks_units or 0 < worker.memory_bytes < memory_bytes


def _comes_free(worker: Worker, options: TaskOptions) -> bool:
    """Return whether a node has room for such a task once all has ended there that waits for no other task.

    What may wait for others would wait for ever: nothing else is given to a node that is set aside.
    """
    if worker.quarantine or not worker.could_run(options):
        return False
    if not options.memory_bytes and not options.resources:
        return True
    held = 0
    units = dict(options.resources)
    for attempt, given in worker.given.items():
        wishes = given.options
        if wishes.cpus == 0 or attempt in worker.beside:
            held += wishes.memory_bytes
        if attempt in worker.beside:
            for name, count in wishes.resources:
                units[name] = units.get(name, 0) + count
    for name, _ in options.resources:
        if units[name] > worker.resources.get(name, 0):
            return False
    return not options.memory_bytes or held + options.memory_bytes <= worker.memory_bytes
