"""The actor that stands for a running topology: it starts workers, places tasks and collects the log.

It is on no tuple's path. Workers belong to its job, not to its process, so they go on when its node is lost;
its next run finds them in the list of processes, and takes the plan from their reports.
"""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import os
import threading
import time
import traceback
from collections import Counter, deque
from typing import Any, Final

from swarm.adapter.nodes import why_unavailable
from swarm.compat.storm.topology import WORKERS, Counts, Plan, Report, Topology, numbered
from swarm.compat.storm.worker import run_worker
from swarm.errors import ChannelError, NoCapacity, Refused, UnknownActor
from swarm.processes import LIVING_STATES, Receiver, Sender, own_mesh, own_pid, restart_count

LOOK_S: Final = 0.1
SWEEP_S: Final = 10.0
SILENT_S: Final = 30.0
"""After which a worker is replaced although its node lives, as when the owner has paused it."""
AVOID_S: Final = 60.0
"""How long a node on which a worker has failed gets another only if no other node is left."""
LOG_BYTES: Final = 2 * 1024 * 1024


class _Worker:
    def __init__(self, pid: str, node: str, name: str) -> None:
        self.node, self.name = node, name
        self.sender, self.receiver = Sender(pid), Receiver(pid)
        self.report: Report | None = None
        self.heard_at, self.told = time.monotonic(), 0


class Master:
    """See the module's text."""

    def __init__(self, topology: Topology, is_active: bool) -> None:
        self._topology, self._pid, self._mesh = topology, str(own_pid()), own_mesh()
        tasks = numbered({name: one.parallelism for name, one in topology.components.items()})
        self._plan = Plan(tasks=tasks, workers_max=topology.conf.get(WORKERS) or 0, is_active=is_active)
        self._workers: dict[str, _Worker] = {}
        self._past: list[tuple[str, Counts]] = []
        self._avoided: dict[str, float] = {}
        self._lines: deque[str] = deque()
        self._line_count = self._log_bytes = 0
        self._failure, self._sweep_at = "", 0.0
        self._lock = threading.Lock()
        self._has_plan = threading.Event()
        threading.Thread(target=self._run, daemon=True).start()

    def status(self) -> dict[str, Any]:
        """Return the state of the topology, and the figures of its components."""
        with self._lock:
            plan, workers = self._plan, self._workers
            reports = [worker.report for worker in workers.values()]
            current = [one for one in reports if one and one.plan.version == plan.version]
            counts = [*self._past, *[pair for one in reports if one for pair in one.counts.items()]]
            state = "starting" if not plan.is_ready else "active" if plan.is_active else "inactive"
            failure = next((one.failure for one in current if one.failure), "")
            rows = []
            for name, component in self._topology.components.items():
                total, tasks = _total([one for key, one in counts if key == name]), plan.tasks_of(name)
                nodes = {workers[pid].name for task in tasks if (pid := plan.places.get(task)) in workers}
                row = {"name": name, "kind": component.kind, "tasks": len(tasks), "nodes": sorted(nodes)}
                row |= dataclasses.asdict(total)
                rows.append(row | {"latency_s": total.latency_s / total.acked if total.acked else None})
            return {
                "name": self._topology.name,
                "state": state,
                "workers": len(workers),
                "components": rows,
                "failure": failure if plan.has_started else self._failure,
                "has_started": plan.has_started,
                "is_settled": plan.is_ready and len(current) == len(reports),
                "is_busy": any(one.is_busy for one in current),
                "is_active": plan.is_active,
            }

    def log(self, position: tuple[int, int]) -> tuple[tuple[int, int], list[str]]:
        """Return a new position, and the lines behind an earlier one or (0, 0)."""
        with self._lock:
            count = self._line_count - position[1] * (position[0] == restart_count())
            lines = list(itertools.islice(reversed(self._lines), count))[::-1]
            if count > len(lines):
                lines.insert(0, f"({count - len(lines)} earlier lines are no longer kept)")
            return (restart_count(), self._line_count), lines

    def set_active(self, is_active: bool) -> None:
        """Let the spouts emit, or stop them."""
        self._has_plan.wait()
        with self._lock:
            self._change(is_active=is_active)

    def rebalance(self, workers_max: int | None, parallelism: dict[str, int]) -> None:
        """Spread the tasks evenly over the nodes that there are now, with new numbers of some."""
        self._has_plan.wait()
        with self._lock:
            tasks = numbered({**Counter(self._plan.tasks.values()), **parallelism})
            self._change(tasks=tasks, workers_max=workers_max or self._plan.workers_max, is_ready=False)
            self._change(places={}, epoch=self._plan.epoch + 1)

    def _run(self) -> None:
        try:
            while True:
                with contextlib.suppress(Refused, TimeoutError):  # the mesh has no leader at present
                    self._step()
                time.sleep(LOOK_S)
        except BaseException:  # noqa: BLE001 - the next run goes on
            traceback.print_exc()
            time.sleep(1.0)
            os._exit(1)

    def _step(self) -> None:
        if time.monotonic() >= self._sweep_at:
            self._sweep()
        with self._lock:
            for pid, worker in list(self._workers.items()):
                self._hear(pid, worker)
            if not self._has_plan.is_set() and not all(one.report for one in self._workers.values()):
                return
            self._has_plan.set()
            plan = self._plan
        if not all(plan.places.get(task) in self._workers for task in plan.tasks):
            self._place(plan)
            return
        with self._lock:
            reports = [worker.report for worker in self._workers.values()]
            is_ready = all(one and one.is_ready and one.plan.epoch == self._plan.epoch for one in reports)
            if is_ready and not self._plan.is_ready:
                self._change(is_ready=True, has_started=True)
            for worker in self._workers.values():
                with contextlib.suppress(ChannelError):
                    if self._plan.places and worker.told < self._plan.version:
                        worker.told = self._plan.version * worker.sender.try_send(self._plan)

    def _sweep(self) -> None:
        """At first adopt the workers that there are; later kill those that were given up."""
        for row in self._mesh.processes():
            meta, pid = row["meta"] or {}, row["pid"]
            if meta.get("master") != self._pid or pid in self._workers:
                continue
            if not self._sweep_at and row["state"] in LIVING_STATES:
                with self._lock:
                    self._workers[pid] = _Worker(pid, meta["node"], meta["node_name"])
            elif row["state"] in (*LIVING_STATES, "lost"):
                with contextlib.suppress(UnknownActor):
                    self._mesh.kill(pid)
        self._sweep_at = time.monotonic() + SWEEP_S

    def _hear(self, pid: str, worker: _Worker) -> None:
        reason = ""
        try:
            while worker.receiver.ready():
                report = worker.report = worker.receiver.recv()
                worker.heard_at = time.monotonic()
                if report.plan.version > self._plan.version:
                    self._plan = report.plan
                if report.failure:
                    self._failure = f"on {worker.name}, {report.failure}"
                for line in report.lines:
                    self._log(f"{line[:8]} {worker.name}{line[8:]}")
        except ChannelError as error:
            reason = str(error)
        if (worker.report or not self._has_plan.is_set()) and time.monotonic() > worker.heard_at + SILENT_S:
            reason = reason or f"it has not answered for {SILENT_S:.0f} s"
        if reason:
            self._note(f"lost the worker on {worker.name}: {reason}; its tasks restart")
            if worker.report is None and worker.node in self._avoided:
                self._failure = f"no worker starts on {worker.name}: {reason}"
            self._avoided[worker.node] = time.monotonic() + AVOID_S
            self._retire(pid)

    def _retire(self, pid: str) -> None:
        worker = self._workers.pop(pid)
        counts = [*self._past, *(worker.report.counts.items() if worker.report else ())]
        names = self._topology.components
        self._past = [(name, _total([one for key, one in counts if key == name])) for name in names]
        self._sweep_at = min(self._sweep_at, time.monotonic())

    def _place(self, plan: Plan) -> None:
        """Give each task without a worker to the one with the fewest; start workers on unused nodes."""
        wanted = min(plan.workers_max or len(plan.tasks), len(plan.tasks))
        homeless = [task for task in plan.tasks if plan.places.get(task) not in self._workers]
        wanted = min(wanted, len(self._workers) + len(homeless))
        used = {worker.node for worker in self._workers.values()}
        nodes = [node for node in self._mesh.nodes() if _is_usable(node) and node["id"] not in used]
        fresh = [node for node in nodes if self._avoided.get(node["id"], 0.0) < time.monotonic()]
        for node in sorted(fresh if fresh or used else nodes, key=lambda one: (-one["slots"], one["name"])):
            if len(self._workers) < wanted:
                self._start_worker(node)
        with self._lock:
            if not self._workers:
                self._failure = self._failure or "no node can run it; see `swarm nodes`"
            if not self._workers or self._plan.tasks is not plan.tasks:
                return
            places = {task: pid for task, pid in plan.places.items() if pid in self._workers}
            loads = {pid: list(places.values()).count(pid) for pid in list(self._workers)[:wanted]}
            for task in homeless:
                places[task] = min(loads, key=loads.__getitem__)
                loads[places[task]] += 1
            for pid in self._workers.keys() - places.values():
                self._retire(pid)
            self._change(places=places, epoch=self._plan.epoch + 1, is_ready=False)

    def _start_worker(self, node: dict[str, Any]) -> None:
        meta = {"master": self._pid, "node": node["id"], "node_name": node["name"]}
        options = {"cpus": 0, "tags": [f"id={node['id']}"], "environment": {"inherit": True}}
        try:
            submitter = self._mesh.options(owner=self._pid, meta=meta, **options)
            pid = str(submitter.spawn(run_worker, self._topology, self._pid).pid)
        except NoCapacity:
            self._avoided[node["id"]] = time.monotonic() + AVOID_S
        else:
            with self._lock:
                self._workers[pid] = _Worker(pid, node["id"], node["name"])

    def _change(self, **changes: Any) -> None:
        self._plan = dataclasses.replace(self._plan, version=self._plan.version + 1, **changes)

    def _note(self, text: str) -> None:
        self._log(f"{time.strftime('%H:%M:%S')} master WARN {text}")

    def _log(self, line: str) -> None:
        self._lines.append(line)
        self._line_count += 1
        self._log_bytes += len(line)
        while self._log_bytes > LOG_BYTES:
            self._log_bytes -= len(self._lines.popleft())


def _is_usable(node: dict[str, Any]) -> bool:
    is_working = node["state"] == "alive" and not why_unavailable(node)
    return is_working and not str(node["platform"]).startswith("win")


def _total(counts: list[Counts]) -> Counts:
    return Counts(*map(sum, zip(*map(dataclasses.astuple, counts), strict=True)))
