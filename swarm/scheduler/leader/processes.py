"""What the leader knows and answers about long-lived processes; see `swarm.wire.processes`.

A process is placed, restarted, cancelled and logged like any job with one task. Three things are added:

* *Starts are facts.* A process asks before it runs its function, and each start is kept among the job's task
  intents, under a number that no task has. So a later leader knows of it even if its node never reports,
  and gives the next run another attempt number, by which the log tells runs apart.
* *A process without restarts left is never given out again.* While a node is lost it is not failed either:
  that would be a fact, and would kill it when a partition heals behind which it still runs.
* *One name is one service or schedule.* Where a partition has made two, the older is cancelled.
* *Soft state*, which clients tell a new leader again: where programs are, and processes about to come.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Notify
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, NO_NODE, NodeId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_CANCELLED, VERDICT_DONE
from swarm.scheduler.jobs.task_states import DONE, FAILED, READY, Task
from swarm.scheduler.leader.answers.queries import CODE_NO_MESH, CODE_USAGE, find_job, refused
from swarm.scheduler.term import Term
from swarm.scheduler.workers import RUNS_NOTHING, Worker
from swarm.wire import processes as words
from swarm.wire.codec import Body
from swarm.wire.facts import Failure
from swarm.wire.job_part import TaskOptions, options_untrusted
from swarm.wire.messages import ERROR_NODE, INTENT_CANCEL

FIRST_START_KEY: Final = 2**30
"""Starts are task intents from this number on; the value is which start it was, from 1."""
ATTEMPT_KEY: Final = FIRST_START_KEY - 2
"""The task intent with the number of the attempt that started last."""
CLAIM_S: Final = 30.0
"""How long a name is kept for a process whose job has not arrived."""
PROGRAM_S: Final = 600.0
"""How long it is kept where a program was: one that computes, or is stopped, announces nothing."""
REDIAL_S: Final = 15.0
"""A program that has closed its link and is not back after this is taken to have ended."""
HUNG_UP_MAX: Final = 4096
"""Of those programs, the last are remembered: a task may need its client days later."""
SOFT_MAX: Final = 100_000
"""Programs, and claims, that are kept; more are refused until some expire."""


@final
class Directory:
    """The answers of one leader."""

    def __init__(self, term: Term) -> None:
        self._config: Final = term.config
        self._records: Final = term.records
        self._names: Final = term.names
        self._jobs: Final = term.jobs
        self._workers: Final = term.workers
        self._programs: dict[bytes, tuple[NodeId, float, str]] = {}  # node, until when, state
        self._hung_up: dict[bytes, float] = {}  # program -> when
        self._claims: dict[tuple[object, object], tuple[bytes, float]] = {}
        self._expected: dict[bytes, float] = {}  # admitted, and perhaps not here yet -> until when
        self._commands: dict[tuple[str, str], bytes] = {}  # by namespace and name
        self._effects: Final = term.effects
        self._swept_at = 0.0
        self._is_sure = False  # whether all nodes have said what they run

    def answer(self, sender: NodeId, op: str, args: dict[str, object], now: float) -> tuple[bool, object]:
        """Return (ok, value) for one of `PROCESS_OPS`; when not ok the value is a map of code and message."""
        self._sweep(now)
        self._is_sure = all([worker.has_reported for worker in self._workers.values()])
        if op == words.LIST:
            return True, [self._row(job, now) for job in self._jobs.values() if task_of(job) is not None]
        if not self._is_sure and args.get("name"):
            return refused("a new leader does not know all names yet", CODE_NO_MESH)
        try:
            if op == words.FIND:
                return True, self._find(args, now)
            pid = Body([args.get("pid")]).take_id(JOB_ID_SIZE)
            if op == words.ADMIT:
                return True, self._admit(pid, args, now)
            if op == words.BEGIN:
                return True, self._begin(self._jobs.get(pid), sender, Body([args.get("token")]).take_index())
        except DecodeError as error:
            return refused(f"the request {op!r} is malformed: {error}", CODE_USAGE)
        self._note_program(pid, sender, op, args.get("is_closing") is True, now)
        return True, None

    def _note_program(self, pid: bytes, node: NodeId, op: str, is_closing: bool, now: float) -> None:
        if op == words.HUNG_UP:
            if pid in self._programs and self._programs[pid][0] == node:  # else it has moved
                self._hung_up[pid] = now
            if len(self._hung_up) > HUNG_UP_MAX:
                del self._hung_up[next(iter(self._hung_up))]
        elif pid in self._programs or len(self._programs) < SOFT_MAX:
            self._programs[pid] = (node, now + PROGRAM_S, words.EXITED if is_closing else words.UNKNOWN)
            self._hung_up.pop(pid, None)

    def steer(self, job: Job, may_return: bool, now: float) -> None:
        """Move a process off a node that leaves, if it may restart; else never give it out again.

        Args:
            job: any.
            may_return: whether a node that is out of sight may still run it; if not, it has failed.
            now: the time.
        """
        task, workers = task_of(job), self._workers
        if task is None:
            return
        self._keep_one(job, now)
        if (record := self._records.record(job.job)) is not None:
            job.note_attempt(task, record.task_intents.get(ATTEMPT_KEY, 0))
        if job.end.verdict:
            return
        if not self._is_spent(job):
            if any([node in workers and workers[node].is_draining for node in task.running.values()]):
                job.take_back(task)
        elif task.state == READY:
            task.not_before = math.inf
            if not may_return:
                job.fail(task, Failure(ERROR_NODE, "", words.NODE_LOST))

    def _keep_one(self, job: Job, now: float) -> None:
        """Cancel the older of two services or schedules of one name.

        Not the newer: the older may have been removed to make room for it, on a node that is still away.
        """
        about = _about(job)
        if about.get("namespace") not in words.COMMAND_NAMESPACES:
            return
        name = (str(about["namespace"]), str(about.get("name")))
        other = self._jobs.get(self._commands.get(name, b""))
        if self._state(job) not in words.LIVING:
            if other is job:
                del self._commands[name]
            return
        self._commands[name] = job.job
        if other is not None and other is not job and self._state(other) in words.LIVING:
            older, newer = (job, other) if _age_key(job) < _age_key(other) else (other, job)
            self._commands[name] = newer.job
            self._effects.append(Notify("name_replaced", {"name": name[1], "job": short(older.job)}))
            self._records.intend(older.job, INTENT_CANCEL, 0, now)

    def note_failure(self, job: Job, failure: Failure) -> None:
        """Fail a process whose environment no node can build: only one that has started is restarted."""
        task = task_of(job)
        if task is not None and task.failures and failure.is_failed_build() and not self._starts(job):
            job.fail(task, job.details.fitted(failure))

    def _sweep(self, now: float) -> None:
        if now >= self._swept_at + words.ANNOUNCE_S:
            self._swept_at = now
            self._programs = {pid: known for pid, known in self._programs.items() if known[1] > now}
            self._claims = {name: known for name, known in self._claims.items() if known[1] > now}
            self._expected = {pid: until for pid, until in self._expected.items() if until > now}

    def _admit(self, pid: bytes, args: dict[str, object], now: float) -> dict[str, object]:
        """Return why no node could ever run a process, and who has its name: itself, if that was free."""
        holder, workers = self._holder(args) or pid, list(self._workers.values())
        unfit = _why_none_fits(options_untrusted(args.get("options")), workers) if holder == pid else ""
        if holder == pid and not unfit and len(self._expected) < SOFT_MAX:
            self._expected[pid] = now + CLAIM_S
            if args.get("name"):
                self._claims[_name_in(args)] = (pid, now + CLAIM_S)
        return {"unfit": unfit, "holder": holder}

    def _holder(self, args: dict[str, object]) -> bytes:
        """Return the living process of a name, b"" for none; the oldest where partitions have made two."""
        if not args.get("name"):
            return b""
        name, jobs = _name_in(args), self._jobs
        found: list[tuple[float, bytes]] = []
        for job in jobs.values():
            about = _about(job)
            if (about.get("namespace"), about.get("name")) == name and self._state(job) in words.LIVING:
                found.append(_age_key(job))
        if found:
            return min(found)[1]
        claimed = self._claims.get(name, (b"", 0.0))[0]
        is_known = (claimed in jobs and jobs[claimed].parts.added > 0) or bool(self._records.verdict(claimed))
        return b"" if is_known else claimed

    def _begin(self, job: Job | None, node: NodeId, token: int) -> int:
        """Return which start of a process this is; -1 when it may not start, 0 when that is not known yet."""
        task = None if job is None else task_of(job)
        if job is None or task is None or node not in task.running.values():
            return 0
        starts = self._starts(job)
        key = FIRST_START_KEY + (0 if _max_restarts(job) < 0 else 1 + token % (FIRST_START_KEY - 1))
        if key > FIRST_START_KEY and key in starts:
            return starts[key]  # the answer was lost
        if self._is_spent(job):
            return -1
        number = max(starts.values(), default=0) + 1
        attempt = max([one for one in task.running if task.running[one] == node])
        self._records.intend_for_tasks(job.job, {key: number, ATTEMPT_KEY: attempt})
        return number

    def _find(self, args: dict[str, object], now: float) -> dict[str, object]:
        """Return the row of a process, by pid, its beginning or name, with what only its peers need."""
        wanted = self._holder(args) or args.get("pid")
        job = find_job(self._jobs, wanted)
        task = None if isinstance(job, str) else task_of(job)
        if isinstance(job, str) or task is None:
            row = self._find_other(wanted if isinstance(wanted, bytes) else b"")
            if isinstance(wanted, bytes) and now >= self._hung_up.get(wanted, math.inf) + REDIAL_S:
                row["is_gone"] = True
            members = list(self._workers)
            if row["node_id"] not in members:
                row["node_id"] = NO_NODE
            if row["state"] == words.UNKNOWN and args.get("node") in members:
                row["node_id"] = row["node_id"] or args["node"]
            return row
        row = self._row(job, now)
        options = task.spec.options
        able = [worker for worker in self._workers.values() if worker.could_run(options)]
        row["has_room"] = any([worker.has_room(options, 0.0, False, self._config) for worker in able])
        row["id"], row["node_id"] = job.job, _node_of(task)
        row["failure"] = task.failure.to_wire() if task.failure is not None else None
        row["calls"] = _about(job).get("calls")
        return row

    def _find_other(self, pid: bytes) -> dict[str, object]:
        """Return the state of a process that was forgotten or is about to come, or where a program was.

        Unless a program has said that it closes, only the switch of its node knows whether it lives.
        """
        state, node, verdict = words.UNKNOWN, NO_NODE, self._records.verdict(pid)
        if verdict:
            ends = {VERDICT_DONE: words.EXITED, VERDICT_CANCELLED: words.KILLED}
            state = ends.get(verdict, words.FAILED)
        elif pid in self._programs:
            node, _, state = self._programs[pid]
        elif pid in self._expected:
            state = words.WAITING
        return {"id": pid, "state": state, "node_id": node}

    def _row(self, job: Job, now: float) -> dict[str, object]:
        task, about, state = task_of(job), _about(job), self._state(job)
        assert task is not None, "only processes have rows"
        parent, node = about.get("parent"), _node_of(task)
        row: dict[str, object] = {"pid": short(job.job), "state": state}
        for key in ("name", "namespace", "kind", "class", "meta"):
            row[key] = about.get(key)
        row["node"] = self._names.get(node, short(node)) if node else None
        row["parent"] = short(parent) if isinstance(parent, bytes) else None
        row["cpus"], row["memory_bytes"] = task.spec.options.cpus, task.spec.options.memory_bytes
        row["restarts"] = max(self._starts(job).values(), default=1) - 1
        row["max_restarts"], row["detached"] = _max_restarts(job), not job.meta.is_session
        row["age_s"] = round(now - job.started_at, 3) if job.started_at >= 0 else None
        row["exit"] = _status_of(task)
        reason = (
            task.failure.message if task.failure is not None and state == words.FAILED else job.pause.reason
        )
        row["reason"] = words.NODE_LOST if state == words.LOST else reason
        return row

    def _state(self, job: Job) -> str:
        task = task_of(job)
        if task is None:
            return words.UNKNOWN
        if task.state == DONE or job.end.verdict == VERDICT_DONE:
            return words.EXITED
        if task.state == FAILED:
            return words.FAILED
        record = self._records.record(job.job)
        if job.end.verdict or job.is_cancelled or (record is not None and record.is_cancelled):
            return words.KILLED
        if task.running:
            return words.RUNNING
        if self._is_spent(job):
            return words.LOST if self._is_sure else words.RUNNING
        return words.RESTARTING if self._starts(job) else words.WAITING

    def _starts(self, job: Job) -> dict[int, int]:
        record = self._records.record(job.job)
        intents = {} if record is None else record.task_intents
        return {key: value for key, value in intents.items() if key >= FIRST_START_KEY}

    def _is_spent(self, job: Job) -> bool:
        return 0 <= _max_restarts(job) < max(self._starts(job).values(), default=0)


def task_of(job: Job) -> Task | None:
    """Return the task that is the process of a job, None for any other job."""
    task = job.tasks.get(job.counters.tasks - 1) if job.meta.is_process else None
    return task if task is not None and task.spec.options.is_process else None


def _about(job: Job) -> dict[object, object]:
    about = job.meta.raw.get(words.META_KEY)
    return about if isinstance(about, dict) else {}


def _age_key(job: Job) -> tuple[float, bytes]:
    created = _about(job).get("created")
    return (created if isinstance(created, float) else 0.0, job.job)


def _name_in(args: dict[str, object]) -> tuple[object, object]:
    body = Body([args.get("namespace", ""), args.get("name")])
    return body.take_text(), body.take_text()


def _max_restarts(job: Job) -> int:
    most = _about(job).get("max_restarts")
    return min(most, words.RESTARTS_MAX) if isinstance(most, int) else 0


def _node_of(task: Task) -> NodeId:
    """Return where a process runs, or where it has ended."""
    for node in task.running.values():
        return node
    return task.ran_on if task.is_final() and any(task.ran_on) else NO_NODE


def _status_of(task: Task) -> str | None:
    """Return the exit code in digits or the name of the signal, None where there is neither."""
    if task.state == DONE:
        return "0"
    if task.state != FAILED or task.failure is None:
        return None
    return task.failure.status or None


def _why_none_fits(options: TaskOptions, workers: list[Worker]) -> str:
    reasons: dict[str, bool] = {}
    for worker in workers:
        reason = worker.why_unfit(options)
        if not reason:
            return ""
        reasons[reason] = True
    telling = [reason for reason in reasons if reason != RUNS_NOTHING]
    return "; ".join(telling[:3]) or "no node runs tasks"
