"""A client's model of one job: progress, tasks grouped by name, runs by slot, and the graph.

It is filled page by page from the leader (`swarm.scheduler.leader.answers.timeline`), which sends each task
and each run once, and one byte for each task at every refresh.
"""

from __future__ import annotations

import bisect
import functools
import math
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, Final, NamedTuple, final

from swarm.scheduler.jobs.history import RUN, RUN_DONE, RUN_FETCHED, RUN_LOST, RUNS_MAX
from swarm.scheduler.jobs.stages import OTHERS, STAGES_MAX, stage_name
from swarm.scheduler.jobs.task_states import STATE_NAMES
from swarm.wire.job_part import NOT_REUSED

COLORS: Final = 10
GROUPS_MAX: Final = STAGES_MAX
EARLIER: Final = "(earlier tasks)"
"""The group of a session's tasks that an earlier leader forgot, names and all."""


@dataclass
class Group:
    """The tasks that have one name, apart from numbers and hashes at its end and anything after a slash.

    Attributes:
        total: all tasks; the next five count them by state.
        runs, run_s: how many successful runs are known, and their seconds together.
        color: from 0 to `COLORS` - 1.
    """

    name: str
    color: int
    total: int = 0
    waiting: int = 0
    running: int = 0
    done: int = 0
    failed: int = 0
    cancelled: int = 0
    runs: int = 0
    run_s: float = 0.0

    @property
    def mean_s(self) -> float | None:
        """Seconds that one of them took, None before the first has ended."""
        return self.run_s / self.runs if self.runs else None

    def add(self, other: Group) -> None:
        """Count the tasks of another group too."""
        for name in ("total", "waiting", "running", "done", "failed", "cancelled", "runs", "run_s"):
            setattr(self, name, getattr(self, name) + getattr(other, name))


class TaskRow(NamedTuple):
    """A task; `group` is a position in `JobModel.all_groups`, and `producers` may name mere data."""

    name: str
    number: int
    group: int
    producers: list[int]


class Run(NamedTuple):
    """An attempt; `outcome` is a RUN_ constant of `swarm.scheduler.jobs.history`."""

    end: float
    duration_s: float
    task: int
    attempt: int
    name: str
    group: int
    outcome: int

    @property
    def start(self) -> float:
        """When it began."""
        return self.end - self.duration_s


RUN_OPEN: Final = -1
"""The outcome of a run that goes on."""


@final
class NodeRuns:
    """What one node ran.

    Attributes:
        lag: add it to the times in `slots`, `transfers` and `notable` for the leader's clock.
        slots: the runs of each executor, by their end.
        transfers: downloads of inputs, as runs of the tasks that waited for them.
        fetched: downloads before their tasks were given out, by their end on the leader's clock.
        notable: (slot, run) of the runs that failed or were not the first attempt.
        lost, running: runs that were lost with the node, and that go on; by the leader's clock.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.lag = 0.0
        self.slots: dict[int, list[Run]] = {}
        self.transfers: list[Run] = []
        self.fetched: list[Run] = []
        self.notable: list[tuple[int, Run]] = []
        self.lost: list[Run] = []
        self.running: list[Run] = []

    def unfinished_by_slot(self) -> dict[int, list[Run]]:
        """Return for each slot its lost and running runs; the leader knows neither slot nor start.

        Each takes the slot that became free last before it was given out, or else the first to be free.
        """
        batches: dict[float, list[Run]] = {}
        for run in self.lost + self.running:
            batches.setdefault(run.end, []).append(run)
        rows: dict[int, list[Run]] = {slot: [] for slot in sorted(self.slots)}
        for end, batch in batches.items():
            while len(rows) < len(batch):
                rows[max(rows, default=0) + 1] = []
            free: dict[int, float] = {}
            for slot in rows:
                runs = self.slots.get(slot, [])
                before = bisect.bisect(runs, end - self.lag, key=attrgetter("end"))
                free[slot] = runs[before - 1].end + self.lag if before else -math.inf
            for run in sorted(batch, key=attrgetter("duration_s"), reverse=True):
                given = end - run.duration_s
                slot = min([(max(0.0, at - given), -at, slot) for slot, at in free.items()])[2]
                rows[slot].append(run._replace(duration_s=end - max(given, free.pop(slot))))
        return rows


group_name: Final = functools.lru_cache(maxsize=4096)(stage_name)


@final
class JobModel:
    """One job, running, ended or archived, as of the last refresh. For one thread at a time.

    Args:
        job: its id, or the beginning of its short id.

    Attributes:
        summary: its row of ``swarm jobs --json``; empty before the first refresh.
        all_groups: in the order of their first tasks, also those without tasks at present.
        tasks: by index.
        edges: (group, group that uses it) -> how many inputs there are of that kind.
        nodes: what each node ran, by its id.
        troubled: task -> its first attempt that failed or was lost.
        reused: the tasks that have an earlier job's result.
        not_reused: why others run that had succeeded before, by task.
        undrawn: runs that are not in `nodes`: the oldest of very many, and those of older releases.
        now: the leader's clock.
    """

    def __init__(self, job: str | bytes) -> None:
        self._job = job
        self.summary: dict[str, Any] = {}
        self.now = 0.0
        self._reset("")

    def _reset(self, view: str) -> None:
        self._cursor: list[object] = [view, 0, 0]
        self._group_numbers: dict[str, int] = {}
        self._group_of: dict[int, int] = {}
        self._readers: dict[int, list[int]] = {}  # the groups that need a task which is yet to come
        self._states = b""
        self._indexes: Sequence[int] = ()
        self._run_count = 0
        self._pages: list[Mapping[str, Any]] = []  # whose runs wait for the names of their tasks
        self.all_groups: list[Group] = []
        self.tasks: dict[int, TaskRow] = {}
        self.edges: Counter[tuple[int, int]] = Counter()
        self.nodes: dict[bytes, NodeRuns] = {}
        self.troubled: dict[int, int] = {}
        self._last_runs: dict[int, tuple[Run, NodeRuns]] = {}
        self.reused: set[int] = set()
        self.not_reused: dict[int, str] = {}
        self._held: dict[int, str] = {}
        self.undrawn = 0

    def refresh(self, call: Callable[[str, dict[str, Any]], Any]) -> JobModel:
        """Bring it up to date by `call`, such as :meth:`swarm.Mesh.call`, and return it.

        Raises:
            Refused: the mesh does not know the job, or no longer.
            SwarmError: the leader runs a release without timelines.
        """
        while self.take(call("job", self.question())):
            pass
        return self

    def question(self) -> dict[str, Any]:
        """Return the arguments of the next question "job"."""
        is_full = self._run_count > 2 * RUNS_MAX  # an endless session: start again with what the leader keeps
        return {"job": self._job, "history": [] if is_full else self._cursor}

    def take(self, answer: Mapping[str, Any]) -> bool:
        """Take the answer to :meth:`question`; return whether there is more to ask for at once."""
        page = answer["history"]
        if page["view"] != self._cursor[0] or self._run_count > 2 * RUNS_MAX:
            self._reset(page["view"])
            self.undrawn = page["dropped"]
        self._job, self._cursor, self.now = answer["id"], [page["view"], *page["next"]], page["now"]
        self.summary = {
            key: value for key, value in answer.items() if key not in ("id", "history", "running", "held")
        }
        self._take_tasks(page["tasks"])
        self._pages.append(page)
        if "states" not in page:
            return True
        while self._pages:
            self._take_runs(self._pages.pop(0))
        self._take_running(answer.get("running", []))
        self._states, self._indexes = page["states"], page["indexes"] or range(len(page["states"]))
        self.reused = set(page.get("reused", ()))
        self._held = dict(answer.get("held", ()))
        self.not_reused = {task: why for why, tasks in page.get(NOT_REUSED, {}).items() for task in tasks}
        self._count(page["forgotten"])
        # An offer is decided when the task's inputs exist.
        decided = [task for task in page.get("offered", ()) if task in self._last_runs]
        self.not_reused |= dict.fromkeys(decided, "their inputs have changed")
        return False

    @property
    def groups(self) -> list[Group]:
        """The groups that have tasks, in the order of their first ones."""
        return [group for group in self.all_groups if group.total]

    @property
    def task_counts(self) -> dict[str, int]:
        """The counts of the job's real tasks, which are chunks where the summary counts items."""
        counts: dict[str, int] = self.summary.get("chunks", self.summary["tasks"])
        return counts

    def span(self) -> tuple[float, float]:
        """Return when the first run or download began and the last one ended, by the leader's clock."""
        times: list[float] = []
        for node in self.nodes.values():
            for runs in [*node.slots.values(), node.transfers]:
                if runs:
                    times += [runs[0].start + node.lag, runs[-1].end + node.lag]
            for run in node.lost + node.running + node.fetched[:1] + node.fetched[-1:]:
                times += [run.start, run.end]
        return (min(times), max(times)) if times else (self.now, self.now)

    def states(self) -> dict[int, str]:
        """Return the state of each task that the leader still has, by index."""
        pairs = zip(self._indexes, self._states, strict=True)
        return {
            index: self._held.get(index, STATE_NAMES[state]) for index, state in pairs if index in self.tasks
        }

    def task_rows(self, among: Mapping[int, str]) -> list[dict[str, Any]]:
        """Return some tasks with the main fields of ``swarm job --json``.

        `among` is a part of :meth:`states`, in the order wanted.
        """
        running = {run.task: (run, node) for node in self.nodes.values() for run in node.running}
        rows: list[dict[str, Any]] = []
        for index, state in among.items():
            task, last = self.tasks[index], running.get(index) or self._last_runs.get(index)
            row = {"task": index, "number": task.number, "name": task.name, "state": state}
            if index in self.reused:
                row["is_reused"] = True
            elif index in self.not_reused:
                row["not_reused"] = self.not_reused[index]
            if last is None:
                rows.append({**row, "node": "", "attempts": 0, "duration_s": 0.0})
            else:
                run, node = last
                took_s = None if state == "frozen" else run.duration_s  # only its node knows
                rows.append({**row, "node": node.name, "attempts": run.attempt, "duration_s": took_s})
        return rows

    def _group(self, name: str) -> int:
        """Return the number of a task's group, which keeps the whole name while its tasks agree on one."""
        key = name if name == EARLIER else group_name(name)
        if key not in self._group_numbers and len(self._group_numbers) >= GROUPS_MAX:
            key = name = OTHERS
        number = self._group_numbers.setdefault(key, len(self.all_groups))
        if number == len(self.all_groups):
            self.all_groups.append(Group(name, number % COLORS))
        elif self.all_groups[number].name != name:
            self.all_groups[number].name = key
        return number

    def _take_tasks(self, rows: list[Any]) -> None:
        group_of, last_name, group = self._group_of, "", -1
        for index, name, number, producers in rows:
            if name != last_name or group < 0:
                last_name, group = name, self._group(name)
            self.tasks[index], group_of[index] = TaskRow(last_name, number, group, producers), group
            for producer in producers:
                if producer in group_of:
                    self.edges[group_of[producer], group] += 1
                elif producer > index:  # an item of a fan-out
                    self._readers.setdefault(producer, []).append(group)
            self.edges.update([(group, reader) for reader in self._readers.pop(index, ())])

    def _node(self, node: bytes, name: str) -> NodeRuns:
        return self.nodes.setdefault(node, NodeRuns(name))

    def _take_runs(self, page: Mapping[str, Any]) -> None:
        nodes = [self._node(node, name) for node, name, _ in page["nodes"]]
        for node, row in zip(nodes, page["nodes"], strict=True):
            node.lag = row[2]
        named = [(name, self._group(name)) for name in page["names"]]
        for task, attempt, name, at, slot, outcome, end, took_s, *fetch in RUN.iter_unpack(page["runs"]):
            self._run_count += 1
            label, group = named[name] if name < len(named) else self._named(task)
            run, node = Run(end, took_s, task, attempt, label, group, outcome), nodes[at]
            if outcome == RUN_FETCHED:
                node.fetched.append(run)
                continue
            if task not in self._last_runs or self._last_runs[task][0].attempt <= attempt:
                self._last_runs[task] = (run, node)
            if outcome == RUN_DONE:
                self.all_groups[group].runs += 1
                self.all_groups[group].run_s += took_s
            else:
                self.troubled[task] = min(attempt, self.troubled.get(task, attempt))
            if outcome == RUN_LOST:
                node.lost.append(run)
            elif not end:
                self.undrawn += 1
            else:
                node.slots.setdefault(slot, []).append(run)
                if attempt > 1 or outcome != RUN_DONE:
                    node.notable.append((slot, run))
                if fetch[0]:
                    node.transfers.append(run._replace(end=end - fetch[1], duration_s=fetch[0] - fetch[1]))
        for node in nodes if page["runs"] else []:
            for runs in [*node.slots.values(), node.transfers]:
                runs.sort()  # nearly always in order already

    def _named(self, task: int) -> tuple[str, int]:
        row = self.tasks.get(task)
        return (EARLIER, self._group(EARLIER)) if row is None else (row.name, row.group)

    def _take_running(self, rows: list[Any]) -> None:
        for known in self.nodes.values():
            known.running = []
        for task, attempt, node, name, since in rows:
            run = Run(self.now, max(0.0, self.now - since), task, attempt, *self._named(task), RUN_OPEN)
            self._node(node, name).running.append(run)
        for known in self.nodes.values():  # what waited in a queue began later than it was given out
            placed = known.unfinished_by_slot().values()
            known.running = [run for runs in placed for run in runs if run.outcome == RUN_OPEN]

    def _count(self, forgotten: Mapping[str, list[int]]) -> None:
        counts = Counter(zip(map(self._group_of.get, self._indexes), self._states, strict=True))
        for group in self.all_groups:
            group.waiting = group.running = group.done = group.failed = group.cancelled = 0
        for (number, state), count in counts.items():
            if number is not None:  # else mere data
                field = "waiting" if STATE_NAMES[state] == "ready" else STATE_NAMES[state]
                setattr(self.all_groups[number], field, getattr(self.all_groups[number], field) + count)
        for name, (done, failed) in forgotten.items():
            self._add_ended(name, done, failed)
        told = self.task_counts
        self._add_ended(
            EARLIER,
            max(0, told["done"] - sum([group.done for group in self.all_groups])),
            max(0, told["failed"] - sum([group.failed for group in self.all_groups])),
        )
        for group in self.all_groups:
            group.total = group.waiting + group.running + group.done + group.failed + group.cancelled

    def _add_ended(self, name: str, done: int, failed: int) -> None:
        if done or failed:
            group = self.all_groups[self._group(name)]
            group.done += done
            group.failed += failed
