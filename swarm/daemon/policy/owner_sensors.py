"""What an owner's rules ask about besides the sensors of the machine: who uses it, and for what.

Only what a rule wants is read. What cannot be read, as most of it on Android, is None: the rule is ignored.
Reading blocks: call it in a thread.
"""

from __future__ import annotations

import contextlib
import os
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, final

from swarm.daemon.policy.core import IN_USE_S
from swarm.daemon.policy.presence import Presence
from swarm.daemon.policy.rules import Rules
from swarm.daemon.sensors import readings
from swarm.daemon.sensors.host import is_there
from swarm.exec.ipc.variables import PRIORITY_VARIABLE
from swarm.exec.isolation.usage import (
    at_normal_priority,
    process_names,
    process_tree,
    system_ticks,
    user_ticks,
)

PATIENCE_S: Final = 30.0
"""Between two readings while they could stop nothing: some start processes, or look at all there are."""
OTHERS_SPAN_S: Final = 3.0
"""Load is measured over no less than this: else `swarm policy`, which asks for it, would look like a program
that needs the machine."""


@dataclass(frozen=True, kw_only=True)
class Use:
    """How the machine is used now; the names and units are those of `swarm.daemon.policy.core.Situation`."""

    untouched_s: float | None = None
    others: float | None = None
    programs: tuple[str, ...] | None = None


@final
class UseSensors:
    """Tells how this machine is used.

    Args:
        tasks_root: gives the process below which all tasks run, 0 for none.
        presence: tells when somebody touched the machine.
        clock: monotonic seconds.
    """

    def __init__(
        self,
        tasks_root: Callable[[], int],
        presence: Presence | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._tasks_root: Final = tasks_root
        self._presence: Final = presence or Presence()
        self._clock: Final = clock
        self._last: tuple[float, Rules, Use] | None = None
        self._times: tuple[int, int] | None = None
        self._others: float | None = None
        self._others_at = 0.0
        self._own_ticks = 0
        self._own_said = 0

    def read(self, rules: Rules, is_urgent: bool = True) -> Use:
        """Return what these rules want to know.

        Args:
            rules: those of the owner.
            is_urgent: whether tasks run that the answer may stop; else what was read lately may do.
        """
        now, last = self._clock(), self._last
        if last is not None and not is_urgent and last[1] == rules and now - last[0] < PATIENCE_S:
            return last[2]
        use = self._read(rules)
        self._last = now, rules, use
        return use

    def _read(self, rules: Rules) -> Use:
        is_presence_wanted = (
            rules.untouched_s
            or rules.unused_max_s
            or rules.cpu_in_use < rules.cpu
            or rules.memory_in_use < rules.memory
        )
        names = rules.program_names()
        untouched_s = None
        if is_presence_wanted:
            untouched_s = self._presence.untouched_s(max(rules.untouched_s, IN_USE_S))
        return Use(
            untouched_s=untouched_s,
            others=self._read_others() if rules.others_max else None,
            programs=self._running(names) if names else None,
        )

    def _running(self, names: Iterable[str]) -> tuple[str, ...] | None:
        """Return those of the programs that run, tasks aside; None where those of others cannot be seen."""
        if not is_there(readings.PROCESS_FOLDER / "1" / "comm"):
            return _running_by_psutil(names)
        own = set(process_tree(self._tasks_root(), proc=readings.PROCESS_FOLDER))
        found = {name.lower() for name in process_names(own, readings.PROCESS_FOLDER)}
        return tuple([name for name in names if name[:15] in found])

    def _read_others(self) -> float | None:
        """Return what :meth:`_measure_others` does, or did within the last `OTHERS_SPAN_S`."""
        now = self._clock()
        if self._others is not None and now - self._others_at < OTHERS_SPAN_S:
            return self._others
        self._others, self._others_at = self._measure_others(), now
        return self._others

    def _measure_others(self) -> float | None:
        """Return the share of all cores that ordinary programs had since the last call, in percent.

        What programs at low priority compute, as tasks do, the kernel counts by itself. What it does on their
        behalf, for files and networks above all, it counts with everybody's: the tasks' part is taken out.
        """
        try:
            with (readings.PROCESS_FOLDER / "stat").open(encoding="ascii", errors="replace") as file:
                words = file.readline().split()
            user, nice, system, idle, waiting, irq, soft, stolen = [int(word) for word in words[1:9]]
        except (OSError, ValueError):
            return None
        total = user + nice + system + idle + waiting + irq + soft + stolen
        used = user + system + irq + soft - self._own_system_ticks()
        before, self._times = self._times, (used, total)
        if before is None or total <= before[1]:
            return None
        return 100.0 * max(0.0, used - before[0]) / (total - before[1])

    def _own_system_ticks(self) -> int:
        """Return for how long the kernel has been seen to work for tasks, and those of ordinary priority.

        What the kernel says of them falls when the process above them is another one; that is no work.
        """
        pids = process_tree(self._tasks_root(), proc=readings.PROCESS_FOLDER)
        ticks = system_ticks(pids, readings.PROCESS_FOLDER)
        if os.environ.get(PRIORITY_VARIABLE) != "normal":  # the fork server's children are of both kinds
            pids = at_normal_priority(pids[1:], readings.PROCESS_FOLDER)
        ticks += user_ticks(pids, readings.PROCESS_FOLDER)
        self._own_ticks += max(0, ticks - self._own_said)
        self._own_said = ticks
        return self._own_ticks


def _running_by_psutil(names: Iterable[str]) -> tuple[str, ...] | None:
    if sys.platform == "darwin":
        with contextlib.suppress(ImportError):
            import psutil

            found = {str(process.info["name"]).lower() for process in psutil.process_iter(["name"])}
            return tuple([name for name in names if name in found])
    return None
