"""One job in the ideal model, on hosts that may come and go.

As on the mesh, a policy starts afresh whenever the workers change. Each such phase is an `IdealRun`, which
inherits the `Progress` of the one before. While the job cannot be finished on the hosts that are left, the
old phase goes on as far as it can.
"""

from __future__ import annotations

from typing import Final, final

from sims.lab.scheduling.ideal import IdealRun, Progress
from sims.lab.scheduling.policies import make_policy
from sims.lab.scheduling.policy import Policy
from sims.recording.rows import TaskRun
from sims.staging.platform import Platform
from sims.workload.graph import TaskGraph


@final
class IdealJob:
    """A job from `origin_s` on. Times are those of the scenario, and hosts have its numbers.

    Attributes:
        runs: the attempts of phases that were closed.
        counts: their downloads, bytes moved and decisions.
    """

    def __init__(
        self, platform: Platform, placement: str, graph: TaskGraph, number: int, seed: int, origin_s: float
    ) -> None:
        self._platform: Final = platform
        self._placement: Final = placement
        self._graph: Final = graph
        self._number: Final = number
        self._seed: Final = f"{seed}:{number}"
        self._origin_s: Final = origin_s
        self._policy: Policy | None = None
        self._run: IdealRun | None = None
        self._hosts: list[int] = []
        self._attempts: Final = [0] * len(graph)
        self.runs: Final[list[TaskRun]] = []
        self.counts: Final = {"downloads": 0, "moved_bytes": 0, "decisions": 0}

    def run_until(self, time_s: float) -> bool:
        """Let everything happen up to a time; return whether the job is done. Raises PolicyError."""
        if self._run is None:
            return False
        is_whole = set(self._hosts) >= set(self._platform.starting)
        return self._run.run_until(time_s - self._origin_s, may_wait=not is_whole)

    def fail(self, host: int, now: float) -> None:
        """Let a host lose its tasks and objects; the policy is not told."""
        if self._run is not None and host in self._hosts:
            self._run.fail(self._hosts.index(host), now - self._origin_s)

    def replan(self, hosts: list[int], unnoticed: list[int], now: float) -> None:
        """Begin a new phase on the hosts that seem to be up, if the job can be finished there."""
        graph, workers = self._graph, [self._platform.workers[host] for host in hosts]
        failed = {hosts.index(host) for host in unnoticed}
        progress, seed = Progress(now - self._origin_s, failed=failed), self._seed
        if self._run is not None:
            numbers = {old: hosts.index(host) for old, host in enumerate(self._hosts) if host in hosts}
            progress, seed = self._run.progress(numbers, failed, progress.now), f"{seed}:{now}"
        for number, worker in enumerate(workers):
            if worker.name == graph.inputs_at:
                progress.place_inputs(graph, number)
        progress.undo_lost(graph)
        needed_cpus = [cpus for task, cpus in enumerate(graph.cpus) if task not in progress.ended]
        if max([worker.cpus for worker in workers], default=-1.0) < max(needed_cpus, default=0.0):
            return
        if graph.inputs_at and 0 not in progress.ended:
            return
        self._close(now)
        if self._policy is None or not getattr(self._policy, "keeps_state", False):
            self._policy = make_policy(self._placement)
        self._hosts = hosts
        self._run = IdealRun(self._platform.problem(graph, hosts), self._policy, seed, self._placement)
        self._run.begin(progress)

    def end(self, now: float) -> None:
        """Stop what still runs, and complete `runs` and `counts`."""
        if self._run is not None:
            self._run.cut_off(now - self._origin_s)
        self._close(now)

    def _close(self, now: float) -> None:
        if self._run is None:
            return
        for task, worker, begin_s, end_s, how in self._run.attempts:
            self._attempts[task] += 1
            name, host = self._graph.task_names[task], self._hosts[worker]
            times_s = (self._origin_s + begin_s, self._origin_s + end_s)
            self.runs.append(TaskRun(self._number, task, self._attempts[task], name, host, 0, *times_s, how))
        for name, count in self._run.counts(now - self._origin_s).items():
            self.counts[name] += count
