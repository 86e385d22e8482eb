"""The capacity of this node while it runs: sensors are read, and the mesh is told what changed.

Every `READ_INTERVAL_S` at most, and so seldom that reading takes no more than `READ_SHARE_MAX` of a core,
however slow the sensors are. What comes of it is smoothed and rounded here; which change is worth telling,
and when, is gossip's to say (`swarm.gossip.fact_changes`), so that nothing here can flood a mesh.
"""

from __future__ import annotations

import math
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Final, Protocol, final

import trio

from swarm.core.errors import ConfigError
from swarm.core.resources import RESOURCES_FREE, fact_words
from swarm.daemon.sensors.commands import CommandSensors
from swarm.daemon.sensors.fitness import Fitness
from swarm.daemon.sensors.power import MAINS_TAG, is_on_mains
from swarm.daemon.sensors.readings import FileSensors, Readings, read_load, read_psutil
from swarm.exec.ipc.store_quota import is_disk_full
from swarm.home.logs import Log
from swarm.node.capacity import (
    BATTERY,
    CHARGING,
    DISK_FULL,
    IDLE,
    LOAD,
    MEMORY_FREE,
    NETWORK,
    REASON,
    SLOTS_FREE,
    TEMPERATURE,
    THROTTLED,
    UNDERVOLTAGE,
)

READ_INTERVAL_S: Final = 5.0
"""Who pulls a charger wants to see something happen within 10 s, gossip's part included."""
READ_INTERVAL_MAX_S: Final = 60.0
READ_INTERVAL_WAITING_MAX_S: Final = 15.0
"""While a reading may let tasks run again, or show that the network has begun to cost money."""
READ_SHARE_MAX: Final = 0.001
SMOOTHING_S: Final = 60.0
"""Temperatures follow within about this time: a processor jumps by 20 degrees within a second and back."""
ALARM_HOLD_S: Final = 600.0
"""Undervoltage and throttling come and go with the load, and people look for them afterwards."""
_MIB: Final = 2**20


class Listener(Protocol):
    """Who decides by what is read: `swarm.daemon.policy.owner.Owner`."""

    def is_urgent(self) -> bool:
        """Return whether a reading may stop what runs now."""
        ...

    def is_waiting(self) -> bool:
        """Return whether a reading may let tasks run again, or stop transfers."""
        ...

    def read_use(self) -> None:
        """Read what only the listener wants to know; blocks."""
        ...

    def heed(self, readings: Readings) -> None:
        """Decide by new readings."""
        ...


class Sensors(Protocol):
    """What can be read; blocks."""

    def read(self) -> Readings:
        """Return what there is now."""
        ...


@final
class SystemSensors:
    """The sensors of this machine: files on Linux, elsewhere psutil where it is installed.

    Args:
        store: the folder whose disk is watched, None for none.
    """

    def __init__(self, store: Path | None = None) -> None:
        self._store: Final = store
        self._files: Final = FileSensors()
        self._has_files: Final = sys.platform in ("linux", "android")

    def read(self) -> Readings:
        """Return what there is now."""
        found = self._files.read() if self._has_files else Readings(load=read_load()).or_else(read_psutil())
        return replace(found, is_disk_full=None if self._store is None else is_disk_full(self._store))


@final
class Capacity:
    """Turns readings into facts of a node.

    Args:
        memory_max: bytes of memory that programs of this machine can have; more is never free.
        base_fitness: points of this machine for the council that never change
            (`swarm.daemon.sensors.host.fitness`).
    """

    def __init__(self, memory_max: int, base_fitness: int = 0) -> None:
        self._memory_max: Final = memory_max
        self._fitness: Final = Fitness(base_fitness)
        self._temperature: float | None = None
        self._read_at = -math.inf
        self._was_idle = True
        self._alarm_until: Final = {UNDERVOLTAGE: -math.inf, THROTTLED: -math.inf}

    def facts(
        self,
        readings: Readings,
        slots_free: object,
        reason: object,
        now: float,
    ) -> dict[str, object]:
        """Return all facts of capacity and of fitness, None for what is unknown.

        A node that ran something at the last reading is not idle yet: between two tasks nothing is told.

        Args:
            readings: what the sensors said.
            slots_free, reason: as `Node.capacity` has them.
            now: monotonic seconds, never less than before.
        """
        is_idle = reason == IDLE
        told = "" if is_idle and not self._was_idle else reason
        self._was_idle = is_idle
        free = readings.memory_free
        if free is not None:
            free = min(free, self._memory_max) // _MIB * _MIB
        processor = self._smoothed(readings.temperature, now)
        temperature = readings.battery_temperature if processor is None else processor
        return {
            SLOTS_FREE: slots_free,
            LOAD: None if readings.load is None else round(readings.load, 1),
            MEMORY_FREE: free,
            BATTERY: readings.battery,
            CHARGING: readings.charging,
            TEMPERATURE: None if temperature is None else round(temperature),
            NETWORK: readings.network,
            REASON: told,
            DISK_FULL: readings.is_disk_full or None,
            UNDERVOLTAGE: self._held(UNDERVOLTAGE, readings.has_undervoltage, now),
            THROTTLED: self._held(THROTTLED, readings.is_throttled, now),
            **self._fitness.facts(readings, processor, now),
        }

    def _held(self, alarm: str, is_raised: bool | None, now: float) -> bool | None:
        if is_raised:
            self._alarm_until[alarm] = now + ALARM_HOLD_S
        return now < self._alarm_until[alarm] or None

    def _smoothed(self, reading: float | None, now: float) -> float | None:
        before = self._temperature
        if reading is not None and before is not None:
            reading = before + (reading - before) * min(1.0, (now - self._read_at) / SMOOTHING_S)
        self._temperature, self._read_at = reading, now
        return reading


@final
class CapacityKeeper:
    """Reads the sensors of this machine and tells the node.

    Args:
        sensors: are read in a worker thread.
        commands: are asked by themselves; what they know counts where the sensors are silent.
        capacity: makes facts of readings; it has made those that the node was started with.
        told: those facts.
        view: gives what the node itself knows, as `Node.capacity`.
        tell: takes changed facts of the node.
        log: hears when facts cannot be told.
        listener: decides by every reading, and again between two when reading is slow.
        interval_s: seconds between two readings, at least.
        tags: all that the node has, to be told with `MAINS_TAG` while that is true; None for never.
    """

    def __init__(
        self,
        *,
        sensors: Sensors,
        commands: CommandSensors,
        capacity: Capacity,
        told: dict[str, object],
        view: Callable[[], dict[str, object]],
        tell: Callable[[dict[str, object]], None],
        log: Log,
        listener: Listener,
        interval_s: float = READ_INTERVAL_S,
        tags: list[str] | None = None,
    ) -> None:
        self._tags: Final = tags
        self._sensors: Final = sensors
        self._commands: Final = commands
        self._capacity: Final = capacity
        self._told = told
        self._view: Final = view
        self._tell: Final = tell
        self._log: Final = log
        self._listener: Final = listener
        self._known = Readings()
        self._interval_s: Final = interval_s
        self._is_refused = False
        self._counts = {"reads": 0, "changes": 0}

    def statistics(self) -> dict[str, object]:
        """Return counts since the start."""
        return dict(self._counts)

    def readings(self) -> Readings:
        """Return what the sensors said last."""
        return self._known

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Read and tell until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._commands.run, self._listener.is_urgent)
            await self._read_once()  # before tasks come
            task_status.started()
            rest_s = rested_s = 0.0
            while True:
                await trio.sleep(self._interval_s)
                rested_s += self._interval_s
                if self._listener.is_waiting():
                    rest_s = min(rest_s, READ_INTERVAL_WAITING_MAX_S)
                if rested_s >= rest_s or self._listener.is_urgent():
                    rest_s, rested_s = await self._read_once(), 0.0
                else:
                    self._listener.heed(self._known)

    async def _read_once(self) -> float:
        """Read, tell, and return how long to pause for what the reading took."""
        readings, took_s = await trio.to_thread.run_sync(self._read)
        self._counts["reads"] += 1
        own = self._view()
        self._known = known = readings.or_else(self._commands.readings)
        self._listener.heed(known)
        facts = self._capacity.facts(
            known,
            own.get(SLOTS_FREE),
            own.get(REASON),
            trio.current_time(),
        )
        free = own.get(RESOURCES_FREE)
        facts[RESOURCES_FREE] = (isinstance(free, dict) and fact_words(list(free.items()))) or None
        if self._tags is not None:
            facts["tags"] = [MAINS_TAG, *self._tags] if is_on_mains(known) else self._tags
        changes = {name: value for name, value in facts.items() if value != self._told.get(name)}
        if changes:
            self._counts["changes"] += 1
            self.tell(changes)
        self._told = facts
        return min(took_s / READ_SHARE_MAX, READ_INTERVAL_MAX_S)

    def _read(self) -> tuple[Readings, float]:
        before = time.thread_time()
        readings = self._sensors.read()
        self._listener.read_use()
        return readings, time.thread_time() - before

    def tell(self, changes: dict[str, object]) -> None:
        """Tell changed facts; where there is no room for them, the log says so once."""
        try:
            self._tell(changes)
        except ConfigError as error:
            if not self._is_refused:
                self._log.event("capacity_not_told", {"error": str(error)})
            self._is_refused = True
