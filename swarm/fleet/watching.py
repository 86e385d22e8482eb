"""What a client finds out about services and schedules: where they run, and how they began and ended."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from swarm.client.errors import Refused
from swarm.client.node_rows import is_present
from swarm.core.errors import ConfigError
from swarm.fleet.commands import STOPPED, living
from swarm.wire.executor_frames import GRACE_S
from swarm.wire.processes import COPIES_SUFFIX, FIND, LIVING, RUNNING

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

Row: TypeAlias = dict[str, Any]

POLL_S: Final = 0.1
START_S: Final = 30.0
"""How long a client waits to hear how a start went."""
STOP_S: Final = GRACE_S + 5.0


def runners(mesh: Mesh, namespace: str, pid: str = "") -> list[Row]:
    """Return the processes that run the commands of a namespace, or of one service or schedule.

    A copy has the name of its owner, and names its node also while it does not run.
    """
    owners = {row["pid"]: row for row in living(mesh, namespace) if pid in ("", row["pid"])}
    rows = [row for row in owners.values() if not row["meta"].get("each")]
    for row in living(mesh, namespace + COPIES_SUFFIX):
        if owner := owners.get(row["meta"]["owner"]):
            meta = row["meta"] | {key: text for key, text in owner["meta"].items() if key == "snapshot"}
            rows.append(
                {**row, "meta": meta, "name": owner["name"], "node": row["node"] or row["meta"]["node"]}
            )
    return sorted(rows, key=lambda row: (row["name"], row["node"] or ""))


def status_of(mesh: Mesh, row: Row, nodes: dict[str, Row]) -> str:
    """Return what a running process last showed, or why it does not run; `nodes` are the members by id."""
    if (own := row["meta"].get("node_id")) and not is_present(nodes.get(own, {})):
        return "waiting for its node to return"
    tasks = mesh.call("job", {"job": row["pid"]})["tasks_detail"]
    if row["state"] != RUNNING:
        reason = row["reason"] or next((str(task["why"]) for task in tasks), "")
        return ": ".join([text for text in (row["state"], reason.removeprefix("waiting: ")) if text])
    return next((str(task["doing"]) for task in tasks if task.get("doing")), "running")


def first_reports(mesh: Mesh, row: Row, awaited: tuple[str, ...]) -> tuple[str, dict[str, str]]:
    """Wait until a new process has reported one of some events; return its node, and its reports by event.

    They are missing if it has to wait, or takes longer than `START_S`.
    """
    give_up = time.monotonic() + START_S
    while True:
        now, told = mesh.call(FIND, {"pid": row["pid"]}), dict(_reports(mesh, row["pid"]))
        has_place = now["state"] in LIVING and now["has_room"] and not now["reason"]
        is_coming = now["state"] == RUNNING or has_place
        if told.keys() & awaited or not is_coming or time.monotonic() > give_up:
            return str(now.get("node") or row["node"]), told
        time.sleep(POLL_S)


def stop(mesh: Mesh, namespace: str, names: tuple[str, ...], listing: str) -> list[tuple[Row, str | None]]:
    """End the processes of some names, and wait for their commands.

    Returns:
        Those that ran, each with how its command ended; "" if none was running, None if its node is silent.

    Raises:
        ConfigError: one is unknown, and none was ended; `listing` is the command that lists them.
    """
    owners = [row for row in living(mesh, namespace) if row["name"] in names]
    for name in set(names) - {row["name"] for row in owners}:
        raise ConfigError(f"nothing is named {name!r}; see `{listing}`")
    rows = [row for row in runners(mesh, namespace) if row["name"] in names]
    awaited = [row for row in rows if _has_begun(mesh, row["pid"])]
    for pid in dict.fromkeys([row["pid"] for row in [*owners, *rows]]):
        mesh.call("cancel", {"job": pid})
    give_up = time.monotonic() + STOP_S
    return [(row, _ending(mesh, row["pid"], give_up)) for row in awaited]


def _ending(mesh: Mesh, pid: str, give_up: float) -> str | None:
    while time.monotonic() < give_up:
        try:
            told = dict(_reports(mesh, pid))
        except Refused:  # the mesh keeps nothing of ended jobs
            return ""
        if STOPPED in told:
            return told[STOPPED]
        time.sleep(POLL_S)
    return None


def _has_begun(mesh: Mesh, pid: str) -> bool:
    """Return whether a process runs, and will report its stop."""
    now = mesh.call(FIND, {"pid": pid})
    if now["state"] != RUNNING:
        return False
    task = _task(mesh, pid)
    return bool(task.get("notes") or task.get("doing"))


def _task(mesh: Mesh, pid: str) -> Row:
    for row in mesh.call("job", {"job": pid})["tasks_detail"]:
        return dict(mesh.call("job", {"job": pid, "task": row["task"]})["tasks_detail"][0])
    return {}


def _reports(mesh: Mesh, pid: str) -> list[tuple[str, str]]:
    return [line.partition(": ")[::2] for line in str(_task(mesh, pid).get("notes", "")).splitlines()]
