"""What a node answers to ``GET /watch/<subject>``. It is imported when somebody first asks."""

from __future__ import annotations

import os
import time
from collections import deque
from typing import Final

import trio

from swarm.daemon.assembly import Assembly
from swarm.daemon.sensors.counters import busiest_processes, read_counters
from swarm.daemon.sensors.readings import read_load
from swarm.home.log_reading import events_in
from swarm.node.capacity import REASON, SLOTS_FREE
from swarm.version import __version__

PROCESS_WINDOW_S: Final = 0.5
EVENT_COUNT_MAX: Final = 300
SHARED_EVENTS: Final = ("member_", "leader_changed", "quarantine", "daemon_ready", "daemon_stopped")
"""How the names of the events begin that are about the mesh. The rest of the log is for the node's owner."""
_EVENT_FIELDS: Final = ("time", "event", "member", "name", "before", "leader", "counter", "reason", "node_")


async def answer_watcher(node: Assembly, subject: str) -> object:
    """Return JSON values for the subjects ``sample``, ``processes`` and ``events``, and None for others."""
    if subject == "sample":
        return _sample(node)
    if subject == "processes" and node.settings.cores:  # no more than a task could read there
        return await trio.to_thread.run_sync(busiest_processes, PROCESS_WINDOW_S)
    if subject == "events":
        events = await trio.to_thread.run_sync(
            lambda: deque(events_in(node.home.log, SHARED_EVENTS), EVENT_COUNT_MAX)
        )
        return [{key: event[key] for key in _EVENT_FIELDS if key in event} for event in events]
    return None


def _sample(node: Assembly) -> dict[str, object]:
    """Return the present state. /proc never blocks; slow sensors give the node's last reading."""
    capacity, readings, system = node.node.capacity(), node.keeper.readings(), os.uname()
    return {
        **read_counters(),
        "clock_s": time.monotonic(),
        "time": round(time.time(), 3),
        "node_uptime_s": round(node.uptime_s()),
        "host": system.nodename,
        "kernel": f"{system.sysname} {system.release}",
        "version": __version__,
        "load": read_load(),
        "temperature": readings.temperature or readings.battery_temperature,
        "battery": readings.battery,
        "charging": readings.charging,
        SLOTS_FREE: capacity[SLOTS_FREE],
        REASON: capacity[REASON],
    }
