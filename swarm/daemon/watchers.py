"""What a node answers to ``GET /watch/<subject>``. It is imported when somebody first asks."""

from __future__ import annotations

import contextlib
import functools
import math
import os
import time
from collections import deque
from pathlib import Path
from typing import Any, Final

import trio

from swarm.core.ids import short
from swarm.daemon.assembly import Assembly
from swarm.daemon.sensors.counters import busiest_processes, read_counters
from swarm.daemon.sensors.readings import read_load
from swarm.exec.ipc.store_quota import store_size
from swarm.exec.pool.executors import ExecutorPool
from swarm.exec.worker.states import RunState
from swarm.home.log_reading import events_in
from swarm.node.capacity import REASON, SLOTS_FREE
from swarm.version import __version__
from swarm.wire.messages import KIND_PROCESS, KIND_PYTHON

PROCESS_WINDOW_S: Final = 0.5
STORE_PERIOD_S: Final = 10.0
"""Samples measure the store no more often: it takes a look at every file."""
TASKS_MAX: Final = 200
STACK_TIMEOUT_S: Final = 10.0
STACK_PAUSE_S: Final = 0.2
EVENT_COUNT_MAX: Final = 2000
SHARED_EVENTS: Final = (
    "member_",
    "leader_changed",
    "quarantine",
    "daemon_ready",
    "daemon_stopped",
    "node_changed",
)
"""How the names of the events begin that are about the mesh. The rest of the log is for the node's owner."""
_EVENT_FIELDS: Final = (
    "time",
    "event",
    "member",
    "name",
    "before",
    "accuser",
    "leader",
    "counter",
    "reason",
    "node_",
    "incarnation_",
    "change",
    "by",
)


async def answer_watcher(node: Assembly, pool: ExecutorPool, subject: str) -> object:
    """Return JSON values for ``sample``, ``tasks``, ``stack/JOB/TASK``, ``processes`` and ``events``."""
    if subject == "sample":
        period = int(time.monotonic() / STORE_PERIOD_S)
        stored = await trio.to_thread.run_sync(_store_size_in, node.home.store, period)
        return {**_sample(node), "stored_bytes": stored}
    if subject == "tasks":
        stored = await trio.to_thread.run_sync(store_size, node.home.store)
        return {"stored_bytes": stored, "tasks": _tasks(node, pool)}
    if subject.startswith("stack/"):
        return await _stack(node, pool, subject.removeprefix("stack/"))
    if subject == "processes" and node.settings.cores:  # no more than a task could read there
        rows = await trio.to_thread.run_sync(busiest_processes, PROCESS_WINDOW_S)
        return rows and [{**row, "name": "swarm node"} if row["pid"] == os.getpid() else row for row in rows]
    if subject == "events":
        return await trio.to_thread.run_sync(shared_events, node.home.log)
    return None


def shared_events(log: Path) -> list[dict[str, Any]]:
    """Return the latest events about the mesh, which any client may see; blocks."""
    events = deque(events_in(log, SHARED_EVENTS), EVENT_COUNT_MAX)
    return [_shared(event) for event in events]


def _shared(event: dict[str, Any]) -> dict[str, Any]:
    is_pause = event.get("change") in ("pause", "resume")  # other arguments are the owner's settings
    fields = (*_EVENT_FIELDS, "arguments") if is_pause else _EVENT_FIELDS
    return {key: event[key] for key in fields if key in event}


@functools.lru_cache(1)
def _store_size_in(store: Path, _period: int) -> int:
    return store_size(store)


def _tasks(node: Assembly, pool: ExecutorPool) -> list[dict[str, object]]:
    """Return the attempts on this node, running ones first."""
    links, holding = pool.running(), node.node.exec.holding
    frozen_s = holding.run_times(math.inf) if holding.is_frozen else {}
    rows: list[dict[str, object]] = []
    for run in sorted(node.node.exec.attempts.all(), key=lambda run: run.handle not in links)[:TASKS_MAX]:
        order, link = run.assignment, links.get(run.handle)
        took_s = None if link is None else round(max(0.0, time.time() - link.running()[3]), 3)
        state = "running" if link else "fetching" if run.state is RunState.WAITING else "queued"
        if run.key() in frozen_s:
            state = "frozen"
            took_s = frozen_s[run.key()]
        row = {"job": short(order.job), "task": order.task, "name": order.name[:200]}
        rows.append({**row, "state": state, "running_s": took_s})
    return rows


async def _stack(node: Assembly, pool: ExecutorPool, which: str) -> dict[str, str]:
    """Return the ``stack`` of the task JOB/TASK as `faulthandler` writes it, or the ``problem``."""
    links = pool.running()
    for run in node.node.exec.attempts.all():
        order, handle = run.assignment, run.handle
        if handle not in links or which != f"{short(order.job)}/{order.task}":
            continue
        if order.kind not in (KIND_PYTHON, KIND_PROCESS):
            return {"problem": "it is a program or a script; only Python functions and actors show a stack"}
        link, text = links[handle], ""
        with contextlib.suppress(OSError), trio.move_on_after(STACK_TIMEOUT_S):
            start = link.page.ask_for_stack(link.pid)
            while handle in pool.running():
                await trio.sleep(STACK_PAUSE_S)
                before, text = text, link.page.stack(start)
                if text == before and text.endswith("\n"):
                    return {"stack": text}
        if handle in pool.running():
            return {"problem": "it does not answer; its node may be paused or very busy, so try again"}
    return {"problem": "it is not running at this moment"}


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
        "mode": node.owner.computing()["mode"],
        "transfers_mode": node.owner.transfers_mode(),
    }
