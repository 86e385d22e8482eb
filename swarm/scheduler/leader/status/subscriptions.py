"""What the leader tells about its jobs: updates to watching nodes, printed output, answers to questions."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.errors import DecodeError
from swarm.core.ids import JobId, NodeId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import told_failure
from swarm.scheduler.jobs.task_pages import DATA, KEPT, selector
from swarm.scheduler.jobs.task_states import DONE, FAILED, STATE_NAMES, Task
from swarm.scheduler.leader.status.explanations import Explainer
from swarm.scheduler.leader.status.job_output import ALL_BYTES_MAX, AllOutput
from swarm.scheduler.leader.status.paging import Cursor
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.records.archived_jobs import EXPIRED
from swarm.wire.batches import ROWS_MAX, cut_rows
from swarm.wire.facts import Completion, data_bytes, without_data
from swarm.wire.fan_outs import FAN_OUTS, fan_out_of
from swarm.wire.lent_calls import is_stub
from swarm.wire.live import NO_TASK, WAITS_FOR, progress_untrusted, rows_for_all
from swarm.wire.messages import JOB_UPDATE, WATCHED_OUTPUT, sending_reason

SIZABLE_BYTES: Final = 2048
DATA_BYTES_MAX: Final = 16 * 1024 * 1024
"""Bytes of small results that one update brings along; of the others the client is told, and asks."""
LISTED_BYTES_MAX: Final = 32 * 1024 * 1024
ROW_BYTES: Final = 128
"""Of rows about tasks in one answer, about, and of a row without its name and error."""
UNKNOWN_LOGS_MAX: Final = 64
"""Jobs that are not known, of which output is kept."""
PROGRESS_PAUSE_S: Final = 0.1
PROGRESS_BURST_S: Final = 8 * PROGRESS_PAUSE_S
"""A token bucket for updates that bring nothing but counts: a graph of tiny tasks has some after each pass,
and a message costs the leader and the client more than a task."""
SLICE_PAUSE_S: Final = 0.02
"""Between the slices of a long operation, for heartbeats and other jobs, and for the link to keep up."""
_TOLD: Final = bytes(map(max, selector([DONE], KEPT, DATA), selector([FAILED], excluded=DATA)))
_LISTED: Final = selector(list(range(len(STATE_NAMES))), excluded=DATA)


@final
class _Replay:
    """The whole state of a job on its way to a watcher."""

    def __init__(self, job: Job) -> None:
        self.job: Final = job
        self.cursor: Final = Cursor([])


@final
class _Told:
    """What the watchers of a job were told last.

    Attributes:
        gist: its state, whether it had begun, and the reason.
        left_out_count: how many rows about nodes that are left out.
        progress_at: when they may be sent an update that has nothing new but counts.
    """

    def __init__(self) -> None:
        self.gist = ("", 0, "")
        self.left_out_count = 0
        self.progress_at = -math.inf


@final
class Watches:
    """Who watches which job, and what they have not been told.

    Args:
        output_bytes_max: printed output kept for one job.
        all_output_bytes_max: memory for that of all jobs.
        is_end_awaited: whether a job has ended by its record, of which more is about to arrive.

    Attributes:
        replays, replay_at: the whole states that are being sent, and when `tell_owed` sends the next slice.
        unsaved: by job, at most how many rows it has printed since its log was written into its record.
    """

    def __init__(
        self,
        output_bytes_max: int,
        all_output_bytes_max: int = ALL_BYTES_MAX,
        is_end_awaited: Callable[[JobId], bool] = lambda _: False,
    ) -> None:
        self._is_end_awaited: Final = is_end_awaited
        self._watchers: dict[JobId, dict[NodeId, bool]] = {}
        self._owed: dict[JobId, dict[NodeId, bool]] = {}
        self._told_last: Final[dict[JobId, _Told]] = {}
        self._output: Final = AllOutput(output_bytes_max, all_output_bytes_max)
        self._effects: list[Effect] = []
        self.replays: Final[dict[tuple[JobId, NodeId], _Replay]] = {}
        self._said, self.replay_at = 0, -math.inf
        self.unsaved: Final[dict[JobId, int]] = {}

    def take_output_of(self, before: Watches, job: JobId) -> None:
        """Keep what the tasks of a job said when this node led before; they may tell it again."""
        log = before._output.of(job)
        if log is not None:
            self._output.take_over(job, log)
            self.unsaved[job] = len(log.text_rows())

    def printed_jobs(self) -> list[JobId]:
        """Return the jobs of whose tasks anything was heard."""
        return self._output.jobs()

    def watchers(self, job: JobId) -> list[NodeId]:
        """Return the nodes that watch a job."""
        return list(self._watchers.get(job, {}))

    def watch(self, job: JobId, node: NodeId) -> None:
        """Let a node be told of a job from now on; the caller owes it the whole state."""
        self._watchers.setdefault(job, {})[node] = True

    def owe(self, job: JobId, nodes: list[NodeId]) -> None:
        """Let watchers be sent the whole state by `tell_owed`, when it is known whether a job ended."""
        for node in nodes:
            self._owed.setdefault(job, {})[node] = True

    def tell_owed(self, jobs: dict[JobId, Job], now: float) -> None:
        """Send the whole state of jobs to whom it is owed, once it is known whether they have ended."""
        for job_id, nodes in list(self._owed.items()):
            job, begun = jobs.get(job_id), len(self.replays)
            if job is not None and self._is_uncertain(job):
                continue
            del self._owed[job_id]
            if job is not None:
                for node in nodes:
                    self.tell_whole(job, node)
            if len(self.replays) > begun:  # that was a full slice
                self.replay_at = now + SLICE_PAUSE_S
        if self.replays and self.replay_at <= now:
            key = next(iter(self.replays))
            self._continue_replay(self.replays.pop(key), key[1], False)
            self.replay_at = now + SLICE_PAUSE_S

    def is_replaying(self, job: Job) -> bool:
        """Return whether `tell_owed` is about to read the results of a job."""
        is_owed = job.job in self._owed and not self._is_uncertain(job)
        return is_owed or any([key[0] == job.job for key in self.replays])

    def _is_uncertain(self, job: Job) -> bool:
        """Return whether a job would be shown as running although watchers may know that it has ended.

        Its record is unread or still arriving, or an earlier leader's verdict is being replicated.
        """
        if job.pause.is_loading:
            return True
        if job.end.verdict:
            return job.end.is_withheld and (job.end.is_reloaded or not job.parts.added)
        return not job.parts.added or self._is_end_awaited(job.job)

    def unwatch(self, job: JobId, node: NodeId) -> None:
        """Stop telling a node."""
        self.replays.pop((job, node), None)
        watchers = self._watchers.get(job)
        if watchers is not None:
            watchers.pop(node, None)
            self._owed.get(job, {}).pop(node, None)
            if not watchers:
                del self._watchers[job]

    def drop_node(self, node: NodeId) -> list[JobId]:
        """Forget a node; return the jobs it watched."""
        watched = [job for job, watchers in self._watchers.items() if node in watchers]
        for job in watched:
            self.unwatch(job, node)
        return watched

    def drop_job(self, job: JobId) -> None:
        """Forget a job."""
        self._watchers.pop(job, None)
        self._owed.pop(job, None)
        self.note_archived(job)

    def note_archived(self, job: JobId) -> None:
        """Forget all of a job but who watches it."""
        self._told_last.pop(job, None)
        self.drop_output(job)

    def drop_output(self, job: JobId) -> None:
        """Forget what a job printed."""
        self._output.drop(job)
        self.unsaved.pop(job, None)

    def restore_output(self, job: JobId, rows: list[object]) -> None:
        """Take what an archived job printed."""
        self._output.drop(job)
        for row in rows:
            assert isinstance(row, list), "rows of output are lists"
            self._output.add(job, row, 1 if row[0] == NO_TASK else len(row[4]))

    def tell_whole(self, job: Job, node: NodeId) -> None:
        """Send the whole state of a job: every kept result and every failure. `tell_owed` sends the rest."""
        self.replays.pop((job.job, node), None)
        log = self._output.of(job.job)
        rows: list[object] = [] if log is None else log.all_rows()
        if reports := rows_for_all(rows):  # first, since one may spoil a result
            self._effects.append(Message(node, WATCHED_OUTPUT, [job.job, reports]))
        self._continue_replay(_Replay(job), node, True)
        if log is not None:
            self._effects.append(Message(node, WATCHED_OUTPUT, [job.job, rows]))

    def _continue_replay(self, replay: _Replay, node: NodeId, is_first: bool) -> None:
        job, cursor = replay.job, replay.cursor
        completions: list[Completion] = []
        for task in job.tasks.read(cursor.select(job, _TOLD, ROWS_MAX)):
            known = completion_of(task)
            assert known is not None, "the selector agrees with `completion_of`"
            completions.append(known if cursor.used_bytes < DATA_BYTES_MAX else without_data(known))
            cursor.used_bytes += data_bytes(known)
        if cursor.has_more:
            self.replays[(job.job, node)] = replay
        self._tell(
            job, [node], _certain(job, completions), is_first, 0 if is_first else len(job.left_out.rows)
        )

    def tell_forgotten(self, job: JobId, verdict: str, node: NodeId, why: str = EXPIRED) -> None:
        """Send that a job has ended long ago, and why its results are gone."""
        no_counts: list[object] = [0, 0, 0, 0]
        no_completions: list[object] = []
        reason = f"it has ended and {why}"
        self._said += 1
        body: list[object] = [job, verdict, 0, no_counts, no_completions, reason, True, 0, [self._said, 0]]
        self._effects.append(Message(node, JOB_UPDATE, body))

    def tell_end(self, job: JobId, verdict: str, why: str) -> None:
        """Send to all watchers of a job that it has ended long ago, as was just heard."""
        for node in self.watchers(job):
            self.tell_forgotten(job, verdict, node, why)

    def has_told_end(self, job: Job) -> bool:
        """Return whether all watchers were sent the end of a job; it may be decided, but withheld."""
        told = self._told_last.get(job.job)
        return told is not None and told.gist[0] == job.end.verdict and not self._owed.get(job.job)

    def tell_news(self, job: Job, now: float, having: list[NodeId] | None = None) -> float:
        """Send what changed since the last time to all watchers who have been sent the whole before.

        Those among `having` have the results in their records, and fill them in (`fill_in_results`).

        Returns:
            When to call this again for counts that were held back; infinity when there are none.
        """
        if self._is_uncertain(job):
            if job.outbox.updates:  # they may be a whole record's: a replay sends them in slices
                self.owe(job.job, self.watchers(job.job))
                job.outbox.drop_updates()
            return math.inf
        told = self._told_last.get(job.job)
        if told is None:
            told = self._told_last[job.job] = _Told()
        gist = (job.end.state(), min(job.parts.added, 1), job.told_reason())
        known = told.left_out_count
        is_same = gist == told.gist and known == len(job.left_out.rows)
        if job.counters.running and not job.outbox.updates and is_same:
            if now < told.progress_at:
                return told.progress_at
            told.progress_at = max(told.progress_at, now - PROGRESS_BURST_S) + PROGRESS_PAUSE_S
        told.gist = gist
        told.left_out_count = len(job.left_out.rows)
        watchers = self._told(job.job)
        updates = (
            _certain(job, _with_untold(job))
            if job.inputs.calls.sizes or job.inputs.untold
            else job.outbox.updates
        )
        job.outbox.updates = []
        job.outbox.has_changed = False
        if having:
            bare = [without_data(completion) for completion in updates]
            self._tell(job, [node for node in watchers if node in having], bare, False, known, True)
            watchers = [node for node in watchers if node not in having]
        if watchers:
            self._tell(job, watchers, updates, False, known)
        return math.inf

    def _tell(
        self,
        job: Job,
        nodes: list[NodeId],
        completions: list[Completion],
        is_whole: bool,
        known: int,
        is_bare: bool = False,
    ) -> None:
        """Send news to watchers who know so many of the nodes that are left out."""
        rows: list[object] = []
        room = DATA_BYTES_MAX
        for completion in completions:
            rows.append(completion.to_wire() if room > 0 else without_data(completion).to_wire())
            room -= data_bytes(completion)
        batches = cut_rows(rows) or [[]]
        self._said += 1
        for number, batch in enumerate(batches):
            is_last = number == len(batches) - 1
            counts = job.counts()
            for node in nodes:
                state, reason = job.end.state(), job.told_reason()
                if state != "running" and (not is_last or (job.job, node) in self.replays):
                    state, reason = "running", sending_reason(state)
                body: list[object] = [job.job, state, job.parts.added, counts, batch, reason]
                body.extend(
                    [
                        is_whole,
                        job.counters.attempts,
                        [self._said, number, True] if is_bare else [self._said, number],
                    ]
                )
                if number == 0 and len(job.left_out.rows) > known:
                    body.append(list(job.left_out.rows.values())[known:])
                self._effects.append(Message(node, JOB_UPDATE, body))
            is_whole = False

    def has_room_for(self, job: JobId, jobs: dict[JobId, Job]) -> bool:
        """Return whether output of a job may be kept that is not known: a new leader hears of it first."""
        unknown = [known for known in self._output.jobs() if known not in jobs]
        return self._output.of(job) is not None or len(unknown) < UNKNOWN_LOGS_MAX

    def add_output(self, job: JobId, row: list[object], size: int) -> None:
        """Keep a row of what a task said and pass it on to the watchers, unless they were told it before."""
        if not self._output.add(job, row, size):
            return
        self.unsaved[job] = self.unsaved.get(job, 0) + 1
        rows: list[object] = [row]
        for node in self._told(job):
            self._effects.append(Message(node, WATCHED_OUTPUT, [job, rows]))

    def make_room(self, jobs: dict[JobId, Job]) -> None:
        """Drop output of the jobs that ended first when all together have too much."""
        self._output.make_room(jobs)

    def _told(self, job: JobId) -> list[NodeId]:
        owed = self._owed.get(job)
        return [node for node in self.watchers(job) if owed is None or node not in owed]

    def output_rows(self, job: JobId) -> list[object]:
        """Return the printed output kept for a job, and before it a row that says so when there was more."""
        log = self._output.of(job)
        return [] if log is None else log.text_rows()

    def miss_rows(self, job: JobId) -> list[object]:
        """Return the notes about the files that the tasks of a job have missed."""
        log = self._output.of(job)
        return [] if log is None else log.miss_rows()

    def wait_for_client(self, job: Job) -> str:
        """Return what a running task of a job waits for from its client, "" if none does."""
        log = None if job.end.verdict else self._output.of(job.job)
        for index in [] if log is None else log.tasks_with_progress():
            text = _progress_of(self.progress(job.job, index))[1]
            task = job.tasks.get(index) if text.startswith(WAITS_FOR) else None
            if task is not None and task.running:
                return f"a task {text}"
        return ""

    def is_waiting_for_client(self, job: JobId, task: int) -> bool:
        """Return whether a task has told last that it waits for its client."""
        return _progress_of(self.progress(job, task))[1].startswith(WAITS_FOR)

    def progress(self, job: JobId, task: int) -> bytes:
        """Return what a task told last about its progress, packed; b"" for nothing."""
        log = self._output.of(job)
        return b"" if log is None else log.progress(task)

    def notes(self, job: JobId, task: int) -> str:
        """Return the lines that a task noted, "" for none."""
        log = self._output.of(job)
        return "" if log is None else log.notes(task)

    def has_effects(self) -> bool:
        """Return whether `take_effects` would return any."""
        return len(self._effects) > 0

    def take_effects(self) -> list[Effect]:
        """Return and clear the effects, oldest first."""
        effects = self._effects
        self._effects = []
        return effects


def has_sizable_results(job: Job) -> bool:
    """Return whether it pays not to send a job's news of results to a node that has them in its record."""
    size = 0
    for completion in job.outbox.updates:
        size += data_bytes(completion)
    return SIZABLE_BYTES * max(len(job.outbox.updates), 1) <= size <= DATA_BYTES_MAX


def _with_untold(job: Job) -> list[Completion]:
    """Return the news of a job behind the successes that were held back and still stand."""
    untold, job.inputs.untold = job.inputs.untold, {}
    known = [completion_of(task) for task in job.tasks.read([one for one in untold if one in job.tasks])]
    return [one for one in known if one is not None] + job.outbox.updates


def _certain(job: Job, completions: list[Completion]) -> list[Completion]:
    """Hold back stubs and what was built on them: unless the client has such a result, it is made anew."""
    if not job.inputs.calls.sizes or not completions:
        return completions
    job.inputs.stubs = {index: True for index in job.inputs.stubs if _is_missing(job.tasks.get(index))}
    doubtful: dict[int, bool] = {}
    stack = [] if job.end.verdict else list(job.inputs.stubs)
    while stack:
        for task in job.tasks.read([stack.pop()]):
            stack.extend([index for index in task.dependents if index not in doubtful])
            doubtful.update(dict.fromkeys(task.dependents, True))
    certain: list[Completion] = []
    for completion in completions:
        if completion.task in doubtful and completion.failure is None:
            job.inputs.untold[completion.task] = True
        elif not is_stub(completion.outputs):
            certain.append(completion)
    return certain


def _is_missing(task: Task | None) -> bool:
    """Return whether a lent call lacks its result. A client releases only those whose results it has."""
    return task is not None and task.is_kept and (not task.is_final() or is_stub(task.outputs))


def completion_of(task: Task) -> Completion | None:
    """Return the completion by which a watcher learns of a final task, None when there is none to tell."""
    if task.state == DONE and task.is_kept and task.outputs is not None:
        digest, duration_s = task.inputs_digest, task.duration_s
        return Completion(
            task.index, max(task.attempts, 1), task.ran_on, digest, duration_s, task.outputs, None
        )
    return told_failure(task) if task.state == FAILED else None


def shown_state(job: Job) -> str:
    """Return what people see of a job: its clients are told that one that is suspended is running."""
    return "suspended" if job.pause.is_suspended and not job.end.verdict else job.end.state()


def summary_of(job: Job, now: float) -> dict[str, object]:
    """Return one line of `swarm jobs`.

    How long a job took is None when the leader's node did not keep it when it was submitted, or did not run
    then or when it ended.
    """
    total, done, failed, running = job.counts()
    end = job.end.at if job.end.verdict else now
    is_timed = job.started_at >= 0 and (not job.end.is_reloaded or end > job.started_at)
    row: dict[str, object] = {
        "job": short(job.job),
        "name": job.meta.name,
        "state": shown_state(job),
        "tasks": {"total": total, "done": done, "failed": failed, "running": running},
        "submitter": job.meta.submitter,
        "wall_s": round(end - job.started_at, 3) if is_timed else None,
        "attempts": job.counters.attempts,
        "reason": job.told_reason(),
        "duplicates": job.counters.duplicates,
        "unsure": job.counters.unsure,
    }
    done, total = job.client.items
    if done >= 0:
        counts: dict[str, object] = {"total": total, "done": done, "failed": 0, "running": running}
        if total < 0:
            counts.update({"total": done + running, "is_total_unknown": True})
        row["chunks"], row["tasks"] = row["tasks"], counts
        if job.end.verdict and done == total:  # what was cancelled was no longer needed
            row["state"], row["reason"] = "done", ""
    return row


def details_of(
    job: Job,
    now: float,
    names: dict[NodeId, str],
    watches: Watches | None = None,
    only: object = None,
    named: object = None,
    dispatcher: Dispatcher | None = None,
    cursor: Cursor | None = None,
) -> dict[str, object]:
    """Return `swarm job ID`: the summary and one row per task that is not mere data, if there is room.

    Args:
        job, now, names: which, at what time, and what nodes are called.
        watches: know how far running tasks are, and what tasks noted.
        only: number of a task: there is a row for that one alone, data or not, which also has its notes.
        named: what a user typed for a task: its name, ``name#number``, or its index. A ``number``
            counts the tasks that are not mere data, from 0.
        dispatcher: knows why tasks wait.
        cursor: which page of the answer, None for all of it.
    """
    details = summary_of(job, now)
    explainer = Explainer(job, now, names, dispatcher)
    rows: list[object] = []
    cursor = cursor or Cursor()
    if isinstance(named, str):
        cursor.first = _first_named(job, named, cursor.first)
    for task in job.tasks.read([only] if isinstance(only, int) else cursor.select(job, _LISTED)):
        number = task.number
        if named is not None and named not in (task.spec.name, f"{task.spec.name}#{number}", str(task.index)):
            continue
        error = "" if task.failure is None else task.failure.message or task.failure.type_name
        why = explainer.why(task)
        cursor.used_bytes += ROW_BYTES + len(task.spec.name) + len(error) + len(why)
        if cursor.used_bytes > LISTED_BYTES_MAX and only is None:
            hint = f"`swarm job {short(job.job)} TASK` shows one"
            texts = [job.told_reason(), f"the tasks from {number} on are not listed; {hint}"]
            details["reason"] = "; ".join([text for text in texts if text])
            cursor.has_more = False
            break
        node = next(iter(task.running.values()), task.ran_on)
        row: dict[str, object] = {
            "task": task.index,
            "number": number,
            "name": task.spec.name,
            "state": explainer.state(task),
            "attempts": job.history.run_number(task.index, task.attempts),
            "node": names.get(node, ""),
            "duration_s": round(task.duration_s, 6),
            "error": error,
            "why": why,
        }
        if task.index in job.history.reused:
            row["is_reused"] = True
        if FAN_OUTS in job.meta.raw and (fan_out := fan_out_of(task.spec.name, job.meta.raw)):
            row["fan_out"] = fan_out
        if task.is_settled:
            row["checkpointed"] = True
        if task.is_unsure:
            row["digests"] = [output.digest.hex() for output in task.outputs or []]
            row["other_results"] = _others_of(task, names)
        told = b"" if watches is None or not task.running else watches.progress(job.job, task.index)
        if told:
            row["progress"], row["doing"] = _progress_of(told)
        if only is not None and watches is not None:
            row["notes"] = watches.notes(job.job, task.index)
        if only is not None and task.failure is not None:
            row["traceback"] = task.failure.traceback
            row["error_line"] = task.failure.summary() or error
        rows.append(row)
    details["tasks_detail"] = rows
    details["records"] = [names.get(node, short(node)) for node in job.replicas.holdings]
    return details


def _first_named(job: Job, named: str, first: int) -> int:
    """Return the first index from `first` on of a task that `named` may mean; see `details_of`."""
    found = job.tasks.skip_unnamed(named, first)
    digits = named.rpartition("#")[2]
    if digits.isdecimal() and len(digits) < 12:
        # The index of a task exceeds its number by the data before it.
        lowest = int(digits)
        if first <= lowest + (job.counters.tasks - job.counters.work if "#" in named else 0):
            found = min(found, max(first, lowest))
    return found


def _progress_of(told: bytes) -> tuple[float, str]:
    try:
        return progress_untrusted(told)
    except DecodeError:
        return (0.0, "")


def _others_of(task: Task, names: dict[NodeId, str]) -> list[object]:
    """Return what other runs of a task made than the one that won."""
    rows: list[object] = []
    for node, attempt, digests in task.others or []:
        told: list[object] = [digest.hex() for digest in digests]
        rows.append({"node": names.get(node, short(node)), "attempt": attempt, "digests": told})
    return rows
