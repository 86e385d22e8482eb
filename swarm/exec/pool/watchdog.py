"""The watchdog of a node: looks at the process trees of running tasks, and stops those that take too much.

It lives in the node, where no task can hold it up, and looks from a worker thread: four times a second while
tasks run, ten times while one of them asked for memory, disk or a part of a core, never while none runs, and
less often when looking takes long (at most a twentieth of a core). Counting files has a twentieth of its own:
a task with very many does not hide what any takes of memory. What it judges by is plain data, so the rules
are tested without processes.

Each task has its own bounds. Three more hold for all together: the memory that the owner gives to the mesh,
the share of the machine's memory that his rules leave to tasks at present, and a rest of memory and disk that
the machine itself needs. There the task goes first that has most above what it asked for; one within what it
asked for never goes for the sake of others. Memory that earlier tasks left in executors, idle ones too,
counts for these three and is no task's fault: such an executor goes, and its task is tried again.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, Protocol

import trio

from swarm.exec.ipc.outbox import UNCOUNTED
from swarm.exec.ipc.store_quota import disk_after_eviction, headroom
from swarm.exec.isolation import usage
from swarm.exec.isolation.limits import MIB, NONE, Limits, disk_offence, memory_offence, size_text
from swarm.exec.pool.cpu_throttle import CoreShare, is_fraction
from swarm.exec.pool.folder_writers import FolderWriters
from swarm.wire.messages import ERROR_NODE, ERROR_TASK

INTERVAL_S: Final = 0.25
INTERVAL_OWN_S: Final = 0.1
"""Between two looks while a task runs that asked for memory, disk or a part of a core."""
INTERVAL_FROZEN_S: Final = 5.0
"""While tasks stand still: they take nothing more, but the machine may need what they have."""
RECOUNT_S: Final = 5.0
"""While the free space hardly changes, files are counted only so often: others may be deleting as much."""
_SHARE_MAX: Final = 20
"""So many times as long as a look takes is the pause after it, at least."""

MEMORY_REST_SHARE: Final = 0.03
MEMORY_REST_MAX: Final = 512 * MIB
OFFENCE_MIN: Final = 64 * MIB
"""Nobody goes for the sake of others who has less than this above what he asked for."""
LEFT_MIN: Final = 32 * MIB
"""No executor goes for less memory than this that tasks have left: a fresh one has some, too."""
TOO_SMALL: Final = -1
"""The fault of a task that has outgrown this node's memory, and may fit another's."""


class Asked(NamedTuple):
    """What a task asked for: bytes of memory, cores, bytes of disk; 0 for nothing."""

    memory_bytes: int
    cpus: float
    disk_bytes: int
    is_process: bool = False

    def is_own(self) -> bool:
        """Return whether the task has bounds of its own that need frequent looks."""
        return bool(self.memory_bytes or self.disk_bytes) or is_fraction(self.cpus)


NOTHING_ASKED: Final = Asked(0, 1.0, 0)


class Watched(Protocol):
    """An executor as the watchdog sees it."""

    executor: int
    pid: int
    home: Path

    def is_busy(self) -> bool:
        """Return whether it has a task, begun or not."""

    def running(self) -> tuple[int, Asked, int, float]:
        """Return the task that has begun.

        Its handle, 0 for none; what it asked for; bytes of memory that the executor had before it; when it
        began, in seconds since 1970.
        """


class Use(NamedTuple):
    """What one task uses now.

    Attributes:
        executor, handle: which task it is; handle 0 for an idle executor.
        asked: what it asked for.
        memory_bytes: of all its processes, without what the executor had before.
        processes: how many they are.
        left_processes: how many more there are that earlier tasks left, if all are too many.
        disk_bytes: of its files in the scratch folder.
        left_bytes: memory that the executor had before, and still has.
    """

    executor: int
    handle: int
    asked: Asked
    memory_bytes: int
    processes: int
    disk_bytes: int
    left_processes: int = 0
    left_bytes: int = 0

    @property
    def unasked_bytes(self) -> int:
        """Its memory beyond what it has asked for, which is negative if it has less."""
        return self.memory_bytes - self.asked.memory_bytes


class Rest(NamedTuple):
    """What the machine has left, and how much of it must stay; -1 where it is not known."""

    memory_bytes: int
    memory_bytes_min: int
    disk_bytes: int
    disk_bytes_min: int


def judge(uses: list[Use], limits: Limits, rest: Rest) -> dict[int, str]:
    """Return the executors whose tasks have to stop, each with the reason as people read it."""
    found: dict[int, str] = {}
    for use in uses:
        reason = _own_offence(use, limits)
        if reason:
            found[use.executor] = reason
    if found or not uses:
        return found  # what they had is free in a moment: then look again
    by_memory = max(uses, key=lambda use: use.unasked_bytes)
    if by_memory.unasked_bytes >= OFFENCE_MIN:
        total = _total_bytes(uses)
        about = f"and this task had {size_text(by_memory.memory_bytes)} of it{_asked_text(by_memory)}"
        if limits.memory_bytes and total > limits.memory_bytes:
            shown = size_text(limits.memory_bytes)
            return {by_memory.executor: f"tasks used more than the {shown} that this node gives, {about}"}
        if 0 <= rest.memory_bytes < rest.memory_bytes_min:
            return {by_memory.executor: f"the memory of this node was nearly used up, {about}"}
    return {}


def judge_left(uses: list[Use], most_bytes: int, is_short: bool) -> dict[int, str]:
    """Return which executor has to go for the memory that earlier tasks left in it, an idle one first.

    Args:
        uses: of all executors.
        most_bytes: what they may have together, 0 for no bound.
        is_short: whether the memory of the machine is nearly used up.
    """
    heirs = [use for use in uses if _unasked_left_bytes(use) >= LEFT_MIN]
    if not heirs or 0 < most_bytes < sum([use.memory_bytes for use in uses]):
        return {}  # it would not help
    first = max(heirs, key=lambda use: (not use.handle, _unasked_left_bytes(use)))
    about = f"earlier tasks had left {size_text(first.left_bytes)} of memory in this task's executor"
    if 0 < most_bytes < _total_bytes(uses):
        return {first.executor: f"{about}, and this node gives {size_text(most_bytes)} to all together"}
    worst = max([OFFENCE_MIN, *[use.unasked_bytes for use in uses]])
    if is_short and (not first.handle or _unasked_left_bytes(first) >= worst):
        return {first.executor: f"{about}, and the memory of this node was nearly used up"}
    return {}


def _unasked_left_bytes(use: Use) -> int:
    """Return what was left and has no room in what the task asked for, as a model that it uses has."""
    return use.left_bytes - max(0, -use.unasked_bytes)


def _total_bytes(uses: list[Use]) -> int:
    """Return the memory of all, without idle executors that are as good as fresh: no task goes for those."""
    return sum(
        [use.memory_bytes + use.left_bytes for use in uses if use.handle or use.left_bytes >= LEFT_MIN]
    )


def judge_blameless(uses: list[Use], limits: Limits, rest: Rest) -> dict[int, str]:
    """Return who has to stop without having broken a limit: such tasks are tried again.

    Who wrote most need not have filled the disk: files outside the scratch folders are not counted.
    """
    for use in uses:
        if use.processes + use.left_processes > limits.processes:
            reason = f"earlier tasks had left {use.left_processes} processes in this task's executor"
            return {use.executor: f"{reason}, and this node's limit is {limits.processes}"}
    if not uses:
        return {}
    by_disk = max(uses, key=lambda use: use.disk_bytes - use.asked.disk_bytes)
    is_full = 0 <= rest.disk_bytes < max(rest.disk_bytes_min, limits.free_bytes_min)
    if is_full and by_disk.disk_bytes - by_disk.asked.disk_bytes >= OFFENCE_MIN:
        about = f"and this task had written {size_text(by_disk.disk_bytes)}"
        return {by_disk.executor: f"the disk of this node was nearly full, {about}"}
    return {}


def judge_share(uses: list[Use], most_bytes: int) -> dict[int, str]:
    """Return who has to stop because tasks fill more memory than the owner's rules allow at present.

    Args:
        uses: of all tasks that run.
        most_bytes: what they may have together, 0 for no bound.
    """
    if not uses or not 0 < most_bytes < _total_bytes(uses):
        return {}
    first = max(uses, key=lambda use: use.unasked_bytes)
    if first.unasked_bytes <= 0:
        return {}
    shown, had = size_text(most_bytes), size_text(first.memory_bytes)
    about = f"and this task had {had} of it{_asked_text(first)}"
    reason = f"tasks used more than the {shown} that the rules of this node's owner allow, {about}"
    return {first.executor: reason}


def _own_offence(use: Use, limits: Limits) -> str:
    asked = use.asked
    if 0 < asked.memory_bytes < use.memory_bytes:
        return memory_offence(asked.memory_bytes, use.memory_bytes)
    disk_bytes = asked.disk_bytes or limits.disk_bytes
    if 0 < disk_bytes < use.disk_bytes:
        return disk_offence(disk_bytes, use.disk_bytes)
    if use.processes > limits.processes:
        return f"the task had more than {limits.processes} processes, the limit of this node"
    return ""


def _asked_text(use: Use) -> str:
    if use.asked.memory_bytes:
        return f" and had asked for {size_text(use.asked.memory_bytes)}"
    return " and had asked for none: say what it needs with memory= or --memory"


class _Target(NamedTuple):
    """What a look needs to know of one executor."""

    executor: int
    pid: int
    home: Path
    handle: int
    asked: Asked
    before_bytes: int
    since: float


def _with_memory(use: Use, target: _Target, memory_bytes: int) -> Use:
    """Return a use with the memory of all its processes, divided into the task's and what was there."""
    if target.before_bytes == UNCOUNTED:
        return use
    left_bytes = min(memory_bytes, target.before_bytes) if target.handle else memory_bytes
    return use._replace(memory_bytes=memory_bytes - left_bytes, left_bytes=left_bytes)


class _Files:
    """What the files of one task took when they were last counted, and from when on that is due again."""

    def __init__(self, turnover_bytes: int) -> None:
        self.size_bytes = 0
        self.due = 0.0
        self.turnover_bytes, self.counted_at = turnover_bytes, time.perf_counter()


class _Run(NamedTuple):
    """One task while it is watched."""

    handle: int
    seen: float
    cores: CoreShare
    files: _Files


Stop = Callable[[int, int, str, float, int], None]
"""Takes executor, handle of its task (0: whichever it has, or none), reason, seconds for which the task was
seen, and whose fault it is."""
Hold = Callable[[int, int], None]
"""Takes an executor, and the handle of its task if that has to stand still until the next look, else 0."""


class Watchdog:
    """Watches the executors of one pool.

    Args:
        limits: of the node.
        scratch: folder of all scratch folders.
        executors: gives the executors that there are now.
        stop: is told whom to stop.
        hold: is told after each look who stands still, and who does not.
        writers: judges those who write into lasting folders.

    Attributes:
        templates: their process ids. Each counts as an idle executor, whose number is minus that id.
    """

    def __init__(
        self,
        limits: Limits,
        scratch: Path,
        executors: Callable[[], Iterable[Watched]],
        stop: Stop,
        hold: Hold,
        writers: FolderWriters | None = None,
    ) -> None:
        self._limits: Final = limits
        self._scratch: Final = scratch
        self._executors: Final = executors
        self._stop: Final = stop
        self._hold: Final = hold
        self._writers: Final = writers
        self._runs: dict[int, _Run] = {}
        self._wanted = trio.Event()
        self._memory_bytes_max = 0
        self._counting_s = 0.0
        self._free_bytes, self._turnover_bytes = 0, 0  # of the disk: at the last look, and all changes summed
        self.is_asleep = True
        self._thawed = trio.Event()
        self._thawed.set()
        self.look_count = 0
        self.templates: list[int] = []

    def wake(self) -> None:
        """A task was given to an executor; to be called when `is_asleep`."""
        self.is_asleep = False
        self._wanted.set()

    def bound_memory(self, most_bytes: int) -> None:
        """Let all tasks together fill no more memory than this from now on, 0 for no such bound."""
        self._memory_bytes_max = most_bytes
        self.wake()

    def _is_needed(self) -> bool:
        """Return whether there is a task, and anything that it could break."""
        if self._limits.sandbox == NONE and not self._memory_bytes_max:
            return False
        return any([place.is_busy() for place in self._executors()])

    def note_frozen(self, is_frozen: bool) -> None:
        """Take that all tasks stand still, so that it looks seldom, or that they go on."""
        if not is_frozen:
            self._thawed.set()
        elif self._thawed.is_set():
            self._thawed = trio.Event()

    async def run(self) -> None:
        """Watch until cancelled."""
        took_s = 0.0
        while True:
            while not self._is_needed():
                self._wanted = trio.Event()
                self.is_asleep = True
                await self._wanted.wait()
            targets = self._targets()
            has_own = any([target.asked.is_own() for target in targets])
            interval_s = INTERVAL_OWN_S if has_own else INTERVAL_S
            with trio.move_on_after(INTERVAL_FROZEN_S):
                await self._thawed.wait()
            await trio.sleep(max(interval_s, took_s * _SHARE_MAX) if self._thawed.is_set() else 0)
            targets = self._targets()
            if targets:
                start, self._counting_s = time.perf_counter(), 0.0
                await self._look_and_stop(targets)
                took_s = time.perf_counter() - start - self._counting_s

    async def _look_and_stop(self, targets: list[_Target]) -> None:
        verdicts, fault, is_left = await trio.to_thread.run_sync(self._look, targets, abandon_on_cancel=True)
        self.look_count += bool(self._runs)
        for target in targets:
            is_held = target.handle != 0 and self._runs[target.executor].cores.is_in_debt
            self._hold(target.executor, target.handle if is_held else 0)
            if target.executor in verdicts:
                seen_s = time.monotonic() - self._runs[target.executor].seen if target.handle else 0.0
                handle = 0 if is_left else target.handle  # tiny tasks are over before they can be stopped
                self._stop(target.executor, handle, verdicts[target.executor], seen_s, fault)

    def _targets(self) -> list[_Target]:
        """Return the tasks that run now, and the executors that have none."""
        now = time.monotonic()
        found = [_Target(-pid, pid, self._scratch, 0, NOTHING_ASKED, 0, 0.0) for pid in self.templates]
        runs: dict[int, _Run] = {}
        for place in self._executors():
            handle, asked, before_bytes, since = place.running()
            if place.pid and not place.is_busy():
                found.append(_Target(place.executor, place.pid, place.home, 0, NOTHING_ASKED, 0, 0.0))
            if not handle or not place.pid:
                continue
            run = self._runs.get(place.executor)
            if run is None or run.handle != handle:
                is_confined = run is not None and run.cores.is_confined
                cores = CoreShare(asked.cpus, place.executor, is_confined, asked.is_process)
                run = _Run(handle, now, cores, _Files(self._turnover_bytes))
            runs[place.executor] = run
            found.append(_Target(place.executor, place.pid, place.home, handle, asked, before_bytes, since))
        self._runs = runs
        return found

    # In a worker thread

    def _look(self, targets: list[_Target]) -> tuple[dict[int, str], int, bool]:
        trees = [usage.process_tree(target.pid, 2 * self._limits.processes) for target in targets]
        rest = rest_of(self._scratch)
        self._turnover_bytes += abs(rest.disk_bytes - self._free_bytes)
        self._free_bytes = rest.disk_bytes
        uses = [
            _with_memory(self._use_of(target, pids), target, usage.resident_bytes(pids))
            for target, pids in zip(targets, trees, strict=True)
        ]
        if self._limits.sandbox != NONE:
            for target, pids in zip(targets, trees, strict=True):
                if run := self._runs.get(target.executor):
                    run.cores.look(target.pid, pids)
            processes = {target.executor: pids for target, pids in zip(targets, trees, strict=True)}
            start = time.perf_counter()
            writer = {} if self._writers is None else self._writers.judge(processes)
            self._counting_s += time.perf_counter() - start
            if writer:
                return writer, ERROR_NODE, True
        found = self._judge(uses, rest)
        if not found[0]:
            return found
        exact = [
            _with_memory(use, target, usage.own_bytes(pids))
            for use, target, pids in zip(uses, targets, trees, strict=True)
        ]
        return self._judge(exact, rest)

    def _judge(self, uses: list[Use], rest: Rest) -> tuple[dict[int, str], int, bool]:
        """Return who has to stop and why, whose fault that is, and whether it is for what others left."""
        limits, is_on = self._limits, self._limits.sandbox != NONE
        has_offender = is_on and any([_own_offence(use, limits) for use in uses])
        if not has_offender:
            bounds = [size for size in (limits.memory_bytes if is_on else 0, self._memory_bytes_max) if size]
            is_short = is_on and 0 <= rest.memory_bytes < rest.memory_bytes_min
            for most_bytes in bounds or [0]:
                if found := judge_left(uses, most_bytes, is_short):
                    return found, ERROR_NODE, True
        found = judge(uses, limits, rest) if is_on else {}
        if found:
            return found, ERROR_TASK if has_offender else TOO_SMALL, False
        if is_on:
            found = judge_blameless(uses, limits, rest)
        return found or judge_share(uses, self._memory_bytes_max), ERROR_NODE, False

    def _use_of(self, target: _Target, pids: list[int]) -> Use:
        """Return all that a task uses but memory."""
        if not target.handle:
            return Use(target.executor, 0, target.asked, 0, 0, 0)
        count = len(pids)
        if count > self._limits.processes:
            count = 1 + len(usage.started_since(pids[1:], time.time() - target.since))
        return Use(
            target.executor,
            target.handle,
            target.asked,
            0,
            count,
            self._disk_bytes(target, pids),
            len(pids) - count,
        )

    def _disk_bytes(self, target: _Target, pids: list[int]) -> int:
        """Return what the files of a task take: as they did lately, where counting them takes long."""
        files, start = self._runs[target.executor].files, time.perf_counter()
        step_bytes = min(self._limits.disk_bytes or OFFENCE_MIN, OFFENCE_MIN) // 8
        is_calm = self._free_bytes > 0 and self._turnover_bytes - files.turnover_bytes < step_bytes
        if is_calm and not target.asked.disk_bytes and start < files.counted_at + RECOUNT_S:
            return files.size_bytes
        if start >= files.due:
            files.turnover_bytes, files.counted_at = self._turnover_bytes, start
            files.size_bytes = usage.folder_bytes(target.home, target.since)
            files.size_bytes += usage.nameless_bytes(target.home, pids, target.since)
            if files.size_bytes > (target.asked.disk_bytes or self._limits.disk_bytes) > 0:
                files.size_bytes -= usage.given_bytes(target.home, target.since)
            took_s = time.perf_counter() - start
            files.due = start + took_s * _SHARE_MAX * len(self._runs)
            self._counting_s += took_s
        return files.size_bytes


def rest_of(scratch: Path) -> Rest:
    """Return what is left of the machine's memory and of the disk with this folder."""
    memory_bytes, memory_bytes_min = usage.available_memory_bytes(), 0
    with suppress(OSError, ValueError):
        total = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        memory_bytes_min = min(int(total * MEMORY_REST_SHARE), MEMORY_REST_MAX)
    try:
        disk = disk_after_eviction(scratch, scratch.with_name("store"))
    except OSError:
        return Rest(memory_bytes, memory_bytes_min, -1, 0)
    return Rest(memory_bytes, memory_bytes_min, disk.free, headroom(disk.total))
