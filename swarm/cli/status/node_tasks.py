"""What nodes run at this moment, and the Python stacks of those tasks. Everything here blocks."""

from __future__ import annotations

import contextlib
import re
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from swarm.client.mesh import Mesh
from swarm.client.monitor import ANSWER_TIMEOUT_S, Monitor, Row
from swarm.client.views.arguments import calls_of
from swarm.client.views.scripts import owners
from swarm.core.errors import SwarmError

ASKED_AT_ONCE: Final = 16
JOBS_TIMEOUT_S: Final = 2.0
_FRAME: Final = re.compile(r'  File "(.*)", line \S+ in .*')
_RUNTIME: Final = "/swarm/exec/runtime/"


def work_of(mesh: Mesh, nodes: list[Row]) -> list[Row]:
    """Return for each row of `swarm nodes` its ``node``, ``id``, ``stored_bytes``, ``tasks`` and ``problem``.

    A task has ``job``, ``task``, ``name``, ``number``, ``arguments``, ``state`` (running, frozen, fetching or
    queued) and ``running_s``. What is unknown is None; ``problem`` says why a node told nothing.
    """
    with ThreadPoolExecutor(ASKED_AT_ONCE) as threads:
        found = list(threads.map(lambda node: _work_on(mesh, node), nodes))
    by_job: dict[str, list[Row]] = {}
    for task in [task for node in found for task in node["tasks"]]:
        by_job.setdefault(task["job"], []).append(task)
    for job, tasks in by_job.items():
        calls = {}
        with contextlib.suppress(SwarmError, TimeoutError):  # nodes run tasks also while there is no leader
            calls = calls_of(
                lambda op, args: mesh.call(op, args, ANSWER_TIMEOUT_S), job, [task["task"] for task in tasks]
            )
        for task in tasks:
            task["number"], task["arguments"] = calls.get(task["task"], (None, None))
    return found


def scripts_of(mesh: Mesh) -> dict[str, str]:
    """Return, for each job that `swarm jobs` shows as part of a script, the id of that script."""
    try:
        return owners(mesh.call("jobs", {}, JOBS_TIMEOUT_S))
    except (SwarmError, TimeoutError):  # there is no leader
        return {}


def _work_on(mesh: Mesh, node: Row) -> Row:
    row = {"node": node["name"], "id": node["id"], "stored_bytes": None, "tasks": [], "problem": ""}
    try:
        return {**row, **_ask(mesh, node["id"], "tasks")}
    except SwarmError as error:
        return {**row, "problem": str(error)}


def stack_of(mesh: Mesh, node: str, job: str, task: int) -> str:
    """Return the stack of a task on the node with this id, the innermost call last, as in a traceback.

    Raises:
        SwarmError: the task does not run there or is no Python function, or the node does not answer.
    """
    answer = _ask(mesh, node, f"stack/{job}/{task}")
    if "problem" in answer:
        raise SwarmError(str(answer["problem"]))
    frames = list(_FRAME.finditer(str(answer["stack"])))[::-1]
    own = next((at for at, frame in enumerate(frames) if _RUNTIME in frame[1]), 0)
    while own < len(frames) and _RUNTIME in frames[own][1]:
        own += 1
    return "\n".join([frame[0] for frame in frames[own:] or frames[-3:]])


def _ask(mesh: Mesh, node: str, subject: str) -> dict[str, Any]:
    try:
        return dict(Monitor(mesh).ask_node(node, subject))
    except (SwarmError, TimeoutError, OSError) as error:
        raise SwarmError(f"the node cannot be reached from here ({error}); see `swarm doctor`") from None


def task_label(task: Row) -> str:
    """Return the name by which commands know a task."""
    return str(task["name"]) if task["number"] is None else f"{task['name']}#{task['number']}"
