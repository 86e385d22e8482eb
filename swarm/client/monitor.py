"""The live view of a mesh, for the dashboard and `swarm top`.

Each node is asked directly for a sample of its counters, so watching costs a node the same in a mesh of any
size, and nothing once the watcher has gone. A node that cannot be reached shows what gossip tells of it.
"""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, TypeAlias, final

import trio

from swarm.client.mesh import Mesh
from swarm.client.node_rows import IDLE, is_present, why_unavailable
from swarm.core.errors import ConnectFailed, ConnectionLost, SwarmError
from swarm.core.ids import short
from swarm.home.gaps import gap_text

Row: TypeAlias = dict[str, Any]

WAIT_S: Final = 0.5
"""How long a look waits for answers; later ones show in the next look."""
ROWS_PER_S: Final = 200
"""Long lists of jobs are asked for less often, so that they cost the leader no more than short ones."""
ANSWER_TIMEOUT_S: Final = 15.0
RETRY_S: Final = 10.0
"""A node that gave no sample is left alone for so long."""
STALE_S: Final = 4.0
"""A question that has had no answer for so long makes the last one stale."""
FIRST_WAIT_S: Final = STALE_S + 0.1
"""After a pause the last answers are old, so each is either replaced or known to be stale."""
ANSWER_SIZE_MAX: Final = 1024 * 1024

_NUMBERS: Final = (
    *("uptime_s", "node_uptime_s", "time", "memory_total", "memory_used", "swap_total", "swap_used"),
    *("load", "temperature", "battery", "slots_free", "stored_bytes"),
)
_TEXTS: Final = ("host", "kernel", "version", "reason", "mode", "transfers_mode")
_RATES: Final = ("cpu", "cores", "received_bytes_s", "sent_bytes_s")


@dataclass(frozen=True)
class MeshView:
    """A mesh at one moment.

    Attributes:
        attached: the name of the node that answers for the mesh, "" when none does.
        leader: the name of the leader, "" when there is none.
        nodes: rows of ``swarm nodes --json``, sorted by name. They also have ``cpu`` and a list ``cores``
            (each 0 to 1), ``memory_total``, ``memory_used``, ``swap_total``, ``swap_used`` (bytes),
            ``received_bytes_s``, ``sent_bytes_s``, ``uptime_s``, ``node_uptime_s``, ``time``, ``host``,
            ``kernel``, ``version``, ``stored_bytes``, ``mode`` (as of `swarm pause`), ``is_sampled``,
            ``takes_tasks`` and ``why_idle`` (""
            while it works). Unknown is None.
        jobs: rows of ``swarm jobs --json``.
        problem: why this view may be out of date, "" when it is not.
        incomplete: why jobs may be missing from it, "" when none is.
    """

    attached: str
    leader: str
    nodes: list[Row]
    jobs: list[Row]
    problem: str
    incomplete: str = ""


@final
class Monitor:
    """Watches a mesh. Call :meth:`look` about once a second; it works in the background only after that."""

    def __init__(self, mesh: Mesh) -> None:
        self._mesh = mesh
        self._open: dict[str, trio.Event] = {}
        self._unanswered_since: dict[str, float] = {}
        self._answers: dict[str, list[Row]] = {}
        self._gaps: dict[str, str] = {}
        self._errors: dict[str, SwarmError] = {}
        self._samples: dict[str, Row] = {}
        self._retry_at: dict[str, float] = {}
        self._looked_at = -math.inf

    def look(self) -> MeshView:
        """Return the mesh as it is now, within `WAIT_S` (`FIRST_WAIT_S` at first, and after a pause).

        Rates, such as ``cpu``, are averages since the previous look, so the first look has none.

        Raises:
            ConnectionLost: the session has ended.
        """
        return self._mesh.run_trio(self._look)

    def ask_node(self, node: str, subject: str) -> Any:
        """Return what a node, given by its id, tells of a subject of `swarm.daemon.watchers`.

        Raises:
            TransportError: it cannot be reached.
            TimeoutError: it does not answer.
        """
        return self._mesh.run_trio(partial(self._ask_node, node, subject), ANSWER_TIMEOUT_S)

    async def _look(self) -> MeshView:
        peers = [short(peer.node) for peer in self._mesh.engine.session.peers]
        self._samples = {node: self._samples[node] for node in peers if node in self._samples}
        self._retry_at = {node: at for node, at in self._retry_at.items() if at > time.monotonic() + WAIT_S}
        started = [self._start(op, partial(self._call, op)) for op in ("nodes", "jobs")]
        started += [self._start(node, partial(self._sample, node)) for node in peers]
        with trio.move_on_after(WAIT_S if time.monotonic() - self._looked_at < STALE_S else FIRST_WAIT_S):
            for ended in [event for event in started if event is not None]:
                await ended.wait()
        self._looked_at = time.monotonic()
        if isinstance(self._errors.get("nodes"), ConnectionLost):
            raise self._errors["nodes"]
        return self._view()

    def _start(self, key: str, ask: Callable[[], Awaitable[None]]) -> trio.Event | None:
        """Ask in the background, unless that question is still open: a slow node delays nobody else."""
        if key in self._open or key in self._retry_at:
            return None

        async def run() -> None:
            try:
                with trio.move_on_after(ANSWER_TIMEOUT_S):
                    await ask()
                    del self._unanswered_since[key]
            finally:
                self._open.pop(key).set()

        self._open[key] = trio.Event()
        self._unanswered_since.setdefault(key, time.monotonic())
        trio.lowlevel.spawn_system_task(run)
        return self._open[key]

    async def _call(self, op: str) -> None:
        gaps: dict[str, object] = {}
        try:
            self._answers[op] = await self._mesh.engine.call(
                op, {"absent": True} if op == "nodes" else {}, gaps
            )
        except SwarmError as error:
            self._errors[op] = error
        else:
            self._errors.pop(op, None)
            self._gaps[op] = gap_text(gaps)
            self._retry_at[op] = time.monotonic() + len(self._answers[op]) / ROWS_PER_S

    async def _sample(self, node: str) -> None:
        answer = None
        try:
            with contextlib.suppress(SwarmError, OSError):
                answer = await self._ask_node(node, "sample")
        finally:
            if isinstance(answer, dict):
                self._samples[node] = with_rates(answer, self._samples.get(node, {}))
            else:
                self._samples.pop(node, None)
                self._retry_at[node] = time.monotonic() + RETRY_S

    async def _ask_node(self, node: str, subject: str) -> Any:
        engine = self._mesh.engine
        for peer in engine.session.peers:
            if short(peer.node) == node:
                return await engine.get_json(peer, f"/watch/{subject}", ANSWER_SIZE_MAX)
        raise ConnectFailed(f"node {node} is not in the mesh at present")

    def _is_stale(self, key: str) -> bool:
        return time.monotonic() - self._unanswered_since.get(key, math.inf) > STALE_S

    def _view(self) -> MeshView:
        rows, jobs = self._answers.get("nodes", []), self._answers.get("jobs", [])
        leader = next((str(row["name"]) for row in rows if row["leader"] and is_present(row)), "")
        nodes = []
        for row in sorted(rows, key=lambda row: (str(row["name"]), row["id"])):
            is_fresh = is_present(row) and not self._is_stale(row["id"])
            node = with_sample(row, self._samples.get(row["id"], {}) if is_fresh else {})
            nodes.append(
                {
                    **node,
                    "why_idle": why_idle(node, jobs, bool(leader)),
                    "takes_tasks": not why_unavailable(node),
                }
            )
        attached = self._mesh.engine.session.node_name
        if not self._mesh.engine.session.node or self._is_stale("nodes"):
            attached, leader, problem = "", "", "no node answers; looking for another"
        elif not leader:
            problem = "the mesh has no leader at present"
        elif self._is_stale("jobs"):
            problem = f"the leader, {leader}, does not answer"
        else:
            problem = str(self._errors.get("jobs", ""))
        return MeshView(attached, leader, nodes, jobs, problem, self._gaps.get("jobs", ""))


def _number(value: object) -> float | None:
    is_number = isinstance(value, (int, float)) and not isinstance(value, bool) and math.isfinite(value)
    return value if is_number else None  # type: ignore[return-value]


def with_rates(sample: Row, before: Row) -> Row:
    """Return a node's sample with ``rates`` since its previous one; a counter that went back gives none."""
    rates: Row = {}
    with contextlib.suppress(KeyError, TypeError, ValueError, ArithmeticError):
        pairs = zip(sample["cores"], before["cores"], strict=True)
        cores = [_share(now[0] - then[0], now[1] - then[1]) for now, then in pairs]
        rates["cores"], rates["cpu"] = cores, round(sum(cores) / len(cores), 3)
    for name in ("received", "sent"):
        with contextlib.suppress(KeyError, TypeError, ValueError, ArithmeticError):
            rate = round((sample[name] - before[name]) / (sample["clock_s"] - before["clock_s"]))
            rates[f"{name}_bytes_s"] = rate if rate >= 0 else None
    return {**sample, "rates": rates}


def _share(part: float, whole: float) -> float:
    return round(min(1.0, max(0.0, part / whole)), 2) if whole > 0 else 0.0


def with_sample(row: Row, sample: Row) -> Row:
    """Return a row of `swarm nodes` with the fields of a sample, which is newer than gossip."""
    told: Row = {name: _number(sample.get(name)) for name in _NUMBERS}
    told |= {name: sample[name] if isinstance(sample.get(name), str) else None for name in _TEXTS}
    told["charging"] = sample["charging"] if isinstance(sample.get("charging"), bool) else None
    node = {**dict.fromkeys([*told, *_RATES]), **row, **sample.get("rates", {}), "is_sampled": bool(sample)}
    node |= {name: value for name, value in told.items() if value is not None}
    total, free = _number(row.get("memory")), _number(row.get("memory_free"))
    if node["memory_total"] is None and total and free is not None:
        node["memory_total"], node["memory_used"] = total, max(0, total - free)
    return node


def why_idle(node: Row, jobs: list[Row], has_leader: bool) -> str:
    """Return the one reason why a node runs nothing, the node's own before the mesh's; "" while it works."""
    if node["state"] != "alive":
        return {"suspect": "does not answer", "dead": "lost", "left": "left the mesh"}.get(node["state"], "")
    if node["reason"] != IDLE:
        return str(node["reason"] or "")
    if not node["slots"]:
        return "offers no slots"
    if not has_leader:
        return "waiting for a leader"
    waiting = [
        job
        for job in jobs
        if job["state"] in ("running", "suspended")
        and "chunks" not in job  # the items that are left wait in its program
        and job["tasks"]["total"] > sum([job["tasks"][state] for state in ("done", "failed", "running")])
    ]
    running = [job for job in waiting if job["state"] == "running"]
    if not running:
        return "the jobs with waiting tasks are suspended" if waiting else "no tasks are waiting"
    if all([job["reason"] for job in running]):
        return f"job {running[0]['name']!r}: {running[0]['reason']}"
    return "waiting tasks need inputs or another node"
