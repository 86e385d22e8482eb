"""The gateway: what a node does for the clients attached to it.

A client may ask any node anything. Submissions are kept by this node and its keepers (`acceptance`), watches
and questions go to the leader and come back, again by themselves when the leader changes or the link to it
breaks; results too large for a message are brought to this node first. A session's end undoes its watches.

*Group commit.* Small parts of a session are scheduled at once. Those that follow each other closely are
written, copied and acknowledged together within `GROUP_S`. Until then it is the client that keeps them.

What it needs of the other parts of the node are effects too (`swarm.scheduler.gateway.requests`).
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Message, SendToClient
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, NO_BALLOT, NODE_ID_SIZE, Ballot, JobId, NodeId, ObjectName, name_of
from swarm.core.released import Released
from swarm.core.timers import Timers
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.gateway.event_order import LatestNews, has_completions, is_mere_progress
from swarm.scheduler.gateway.requests import BringObject, CloseJob, Loan, Preview, Question, Submission
from swarm.scheduler.leader.answers.queries import CODE_NO_MESH, CODE_USAGE
from swarm.scheduler.leader.status.paging import PAGED_OPS
from swarm.scheduler.records.write_behind import is_plain
from swarm.wire.checkpoint import Scope
from swarm.wire.codec import Body, Stamp, body_of, list_of, pack, pack_frame, unpack_frame_untrusted
from swarm.wire.facts import REUSED, completion_untrusted
from swarm.wire.files import FILES_OP
from swarm.wire.job_part import JobPart, job_part_untrusted
from swarm.wire.lent_calls import lent_bytes
from swarm.wire.live import rows_for_all
from swarm.wire.messages import (
    ANSWER,
    ASK,
    CLIENT_ACCEPTED,
    CLIENT_CALL,
    CLIENT_LEND,
    CLIENT_OUTPUT,
    CLIENT_REFUSED,
    CLIENT_RELEASE,
    CLIENT_REPLY,
    CLIENT_SUBMIT,
    CLIENT_UNWATCH,
    CLIENT_UPDATE,
    CLIENT_WATCH,
    CLIENT_WELCOME,
    COMPLETIONS,
    FAULT,
    JOB_RELEASE,
    JOB_UPDATE,
    LEND,
    WATCH,
    WATCHED_OUTPUT,
)
from swarm.wire.orders import InputRef
from swarm.wire.processes import PROCESS_OPS

SESSIONS_MAX: Final = 1000
UNWATCHED_MAX: Final = 10_000
"""Jobs that nobody watches here any more, of which the leader is told again; the oldest are left out."""
LEADER_OPS: Final = (
    "jobs",
    "job",
    "logs",
    "results",
    "cancel",
    "suspend",
    "continue",
    "again",
    "locate",
    "outcomes",
    "calls",
    "fetch",
    "submitted",
    "only_on",
    "items",
    "remove",
    "fetched",
    "saved",
    FAULT,
    "checkpoint",
    LEND,
    FILES_OP,
)
OWN_OPS: Final = ("status", "nodes")
AGAIN_S: Final = 0.3
ARRAY_32: Final = b"\xdd"
"""How a msgpack array begins whose length follows in four bytes."""
PAGE_PAUSE_S: Final = 0.002
"""Ends the step of a leader that asks itself for page after page."""
GROUP_S: Final = 0.1
"""How long a part waits for company when another came just before."""
PROGRESS_PAUSE_S: Final = 0.025
GROUPED_BYTES_MAX: Final = 64 * 1024
GROUP_COUNT_MAX: Final = 32

_TIMER_ASK: Final = 1
_TIMER_AGAIN: Final = 2
_TIMER_GROUP: Final = 3
_TIMER_PROGRESS: Final = 4
_TIMER_PAGE: Final = 5


@final
class Gateway:
    """The clients of one node; see the module's text."""

    def __init__(self, config: SchedulerConfig, node_id: NodeId, name: str, incarnation: int) -> None:
        self._config: Final = config
        self._me: Final = node_id
        self._name: Final = name
        self._leader: NodeId = b""
        self.why_no_leader = ""
        self._peers: list[list[object]] = []
        self._memory_free = 0
        self._levels = [0, 0]
        self._sessions: dict[int, dict[JobId, bool]] = {}
        self._with_progress: Final[dict[JobId, bool]] = {}
        self._latest: Final = LatestNews()
        self._released: dict[JobId, Released] = {}  # results that clients here want no more
        self._unwatched: dict[JobId, bool] = {}  # by nobody here any more, of which the leader may not know
        self._next_token = (incarnation % 2**30 << 32) + 1  # no answer for an earlier run is one for this one
        self._tokens: dict[int, tuple[int, int]] = {}
        self._questions: dict[int, Question] = {}
        self._fetching: dict[ObjectName, list[Question]] = {}
        self._values: dict[ObjectName, dict[str, object]] = {}
        self._put: dict[ObjectName, bool] = {}  # -> whether a client is about to bring its part
        self._timers = Timers()
        self._effects: list[Effect] = []
        self._group: list[Submission] = []
        self._group_ends_at = -math.inf
        self._progress_waits_until = -math.inf
        self.names: dict[NodeId, str] = {}
        self.counts: dict[str, int] = {"malformed": 0, "late": 0, "sessions_refused": 0}

    # Sessions

    def on_opened(self, session: int, now: float) -> None:
        """A client's session began: welcome it."""
        if len(self._sessions) >= SESSIONS_MAX:
            self.counts["sessions_refused"] += 1
            return
        self._sessions[session] = {}
        self._welcome(session)

    def on_closed(self, session: int, now: float) -> None:
        """A client's session ended: nobody watches for it any more."""
        watched = self._sessions.pop(session, {})
        for job in watched:
            self._end_watch(job)
        for job in [job for job in self._released if not self._watchers(job)]:
            del self._released[job]

    def set_peers(
        self,
        peers: list[list[object]],
        names: dict[NodeId, str],
        free: dict[NodeId, int] | None = None,
        levels: dict[NodeId, int] | None = None,
        has_zones: bool = False,
    ) -> None:
        """Take where clients can go when this node dies, and how much they may submit at a time.

        Args:
            peers: [node, name, host, port, cores] of each member.
            names: of all members.
            free: bytes of memory that members have free, as far as they tell.
            levels: the feature levels of the present members.
            has_zones: whether some member's local time is not UTC.
        """
        self.names = names
        known = [size for node, size in (free or {}).items() if node in (self._me, self._leader)]
        memory_free = 1 << (max(min(known), 1).bit_length() - 1) if known else 0
        told = [levels.get(self._leader, 0), min(levels.values())] if levels else [0, 0]
        if has_zones:
            told.append(1)
        if peers != self._peers or memory_free != self._memory_free or told != self._levels:
            self._peers = peers
            self._memory_free = memory_free
            self._levels = told
            for session in self._sessions:
                self._welcome(session)

    def _welcome(self, session: int) -> None:
        peers: list[object] = []
        peers.extend(self._peers)
        self._send(
            session,
            CLIENT_WELCOME,
            [self._me, self._name, self._leader, peers, self._memory_free, *self._levels],
        )

    def on_leader(self, leader: NodeId, now: float) -> None:
        """Take the leader, b"" for none: watches and open questions go to it."""
        self._leader = leader
        if leader:
            self._say_again()

    def on_link_lost(self, peer: NodeId, now: float) -> None:
        """The stream to a node broke: what the leader was asked may be lost, so say it again soon."""
        if peer == self._leader and not self._timers.is_set(_TIMER_AGAIN, b""):
            self._timers.set(_TIMER_AGAIN, b"", now + AGAIN_S)

    def say_watches(self) -> None:
        """Tell the leader again which jobs are watched here, and which are no more.

        Which results nobody wants comes first: a new leader has others computed again when they are lost.
        """
        told: dict[JobId, bool] = {}
        for job, released in self._released.items():
            for body in released.bodies(job):
                self._tell_leader(JOB_RELEASE, body)
        for watched in self._sessions.values():
            for job in watched:
                if job not in told:
                    told[job] = True
                    self._say_watch(job)
        for job in self._unwatched:
            self._tell_leader(WATCH, [job, False])

    def _say_watch(self, job: JobId) -> None:
        self._tell_leader(WATCH, [job, True, True] if job in self._with_progress else [job, True])

    def _say_again(self) -> None:
        self.say_watches()
        for number, question in self._questions.items():
            self._ask(number, question)

    # Frames of clients

    def receive(self, session: int, payload: bytes, now: float) -> None:
        """Take a frame of a client; one that is malformed is counted and answered when that is possible."""
        if session not in self._sessions:
            self.counts["late"] += 1
            return
        try:
            frame = unpack_frame_untrusted(payload)
            self._receive(session, frame.kind, Body(frame.body), now)
        except DecodeError:
            self.counts["malformed"] += 1

    def _receive(self, session: int, kind: int, body: Body, now: float) -> None:
        if kind == CLIENT_SUBMIT:
            self._take_submission(session, body, now)
        elif kind == CLIENT_LEND:
            self._effects.append(Loan(body.take_id(JOB_ID_SIZE), body.take_list()))
        elif kind == CLIENT_WATCH:
            request, job = body.take_int(), body.take_id(JOB_ID_SIZE)
            self._sessions[session][job] = body.take_bool()
            if body.has_more() and body.take_bool():
                self._with_progress[job] = True
            self._unwatched.pop(job, None)
            self._say_watch(job)
            self._send(session, CLIENT_REPLY, [request, True, None])
        elif kind == CLIENT_UNWATCH:
            job = body.take_id(JOB_ID_SIZE)
            if self._sessions[session].pop(job, None) is not None:
                self._end_watch(job)
        elif kind == CLIENT_RELEASE:
            self._take_release(body.take_id(JOB_ID_SIZE), body.take_list(), body.take_index())
        elif kind == CLIENT_CALL:
            question = Question(session, body.take_int(), body.take_text(), body.take_map())
            self._take_call(question, now)
        else:
            self.counts["malformed"] += 1

    def _take_release(self, job: JobId, tasks: list[object], parts: int) -> None:
        self._released.setdefault(job, Released()).add_untrusted(tasks, parts)
        self._tell_leader(JOB_RELEASE, [job, tasks, parts])

    def _take_submission(self, session: int, body: Body, now: float) -> None:
        request, job, number = body.take_int(), body.take_id(JOB_ID_SIZE), body.take_index()
        blob, parts_total = body.take_bytes(), body.take_index()
        may_run_first = body.has_more() and body.take_bool()
        try:
            part = job_part_untrusted(blob)
        except DecodeError as error:
            self._send(session, CLIENT_REFUSED, [request, CODE_USAGE, f"part {number} of the job: {error}"])
            return
        missing = self._missing_object(job, part)
        if missing:
            self._send(session, CLIENT_REFUSED, [request, CODE_USAGE, missing])
            return
        token = self._next_token
        self._next_token += 1
        self._tokens[token] = (session, request)
        submission = Submission(token, job, number, parts_total, blob, part, may_run_first)
        self._group.append(submission)
        size = len(blob) + lent_bytes(part)
        is_light = may_run_first and size <= GROUPED_BYTES_MAX and is_plain(number, parts_total, part)
        if is_light:
            self._effects.append(Preview(submission))
        if not is_light or now >= self._group_ends_at or len(self._group) >= GROUP_COUNT_MAX:
            self._end_group(now)
        elif len(self._group) == 1:
            self._timers.set(_TIMER_GROUP, b"", self._group_ends_at)

    def _end_group(self, now: float) -> None:
        self._effects.extend(self._group)
        self._group = []
        self._group_ends_at = now + GROUP_S
        self._timers.cancel(_TIMER_GROUP, b"")

    def _missing_object(self, job: JobId, part: JobPart) -> str:
        names = [(job, task, output) for task, output, _ in part.stored_objects()]
        for name in names:
            if name not in self._put:
                return f"the bytes of task {name[1]} were not brought to this node before their part"
        self._put.update(dict.fromkeys(names, False))
        return ""

    def _take_call(self, question: Question, now: float) -> None:
        if question.op in OWN_OPS:
            self._effects.append(question)
        elif question.op == "close":
            self._end_group(now)
            self._take_close(question)
        elif question.op == "offer":
            self._take_offers(question)
        elif question.op in LEADER_OPS or question.op in PROCESS_OPS:
            self._ask(self._enlist(question, now), question)
        else:
            refusal: dict[str, object] = {"code": CODE_USAGE, "message": f"unknown operation {question.op!r}"}
            self._reply(question, False, refusal)

    def _enlist(self, question: Question, now: float) -> int:
        """Return a new number for a question, so that a second answer to an earlier page is late."""
        number = self._next_token
        self._next_token += 1
        self._questions[number] = question
        self._timers.set(_TIMER_ASK, number.to_bytes(8, "big"), now + self._config.ask_timeout_s)
        return number

    def _take_close(self, question: Question) -> None:
        body = Body([question.args.get("job"), question.args.get("parts")])
        try:
            close = CloseJob(body.take_id(JOB_ID_SIZE), body.take_index())
        except DecodeError as error:
            self._reply(
                question, False, {"code": CODE_USAGE, "message": f"close needs job and parts: {error}"}
            )
            return
        self._effects.append(close)
        self._reply(question, True, None)

    def _take_offers(self, question: Question) -> None:
        """Pass on the successes that a job reuses. Its parts follow them on the same stream."""
        args = Body([question.args.get("job"), question.args.get("completions")])
        job = args.take_id(JOB_ID_SIZE)
        rows: list[object] = []
        for row in args.take_list():
            completion = completion_untrusted(list_of(row))
            if completion.node == REUSED and completion.failure is None:
                rows.append([job, row])
        self._tell_leader(COMPLETIONS, [rows])
        if self._leader:
            self._reply(question, True, None)
        else:
            self._reply(
                question, False, {"code": CODE_NO_MESH, "message": "the mesh has no leader; try again"}
            )

    def _ask(self, number: int, question: Question) -> None:
        op = "locate" if question.op == "fetch" else question.op
        args = {**question.args, "page": question.page} if op in PAGED_OPS else question.args
        self._tell_leader(ASK, [number, op, args])

    # Answers

    def on_refused(self, token: int, reason: str) -> None:
        """Take that the records do not keep a part: tell its client."""
        session, request = self._tokens.pop(token)
        self._send(session, CLIENT_REFUSED, [request, 1, reason])

    def on_accepted(self, token: int, job: JobId, number: int, holders: list[NodeId]) -> None:
        """Take that a part is on the disks of its keepers: tell its client."""
        session, request = self._tokens.pop(token)
        names: list[object] = [name_of(node, self.names) for node in holders]
        self._send(session, CLIENT_ACCEPTED, [request, job, number, names])

    def answer(self, question: Question, value: object) -> None:
        """Answer a question that was an effect."""
        self._reply(question, True, value)

    def receive_message(
        self, sender: NodeId, kind: int, body: list[object], ballot: Ballot, now: float
    ) -> None:
        """Take what the leader tells; from anybody else, or malformed, it is counted and dropped.

        Args:
            sender: who says it.
            kind, body: one of NEWS_FROM_LEADER of `swarm.wire.messages`.
            ballot: under which it was said.
            now: seconds.
        """
        if sender != self._leader:
            self.counts["late"] += 1
            return
        try:
            self._take_message(kind, body, ballot, now)
        except DecodeError:
            self.counts["malformed"] += 1

    def _take_message(self, kind: int, fields: list[object], ballot: Ballot, now: float) -> None:
        body = Body(fields)
        if kind == JOB_UPDATE:
            job = body.take_id(JOB_ID_SIZE)
            watchers = self._watchers(job)
            told = self._latest.put_in_order(job, fields, ballot) if watchers else []
            if told:
                self._update(job, told, now)
        elif kind == WATCHED_OUTPUT:
            job = body.take_id(JOB_ID_SIZE)
            notices = rows_for_all(body.take_list())
            for session in self._watchers(job):
                if self._sessions[session][job]:
                    self._send(session, CLIENT_OUTPUT, fields)
                elif notices:
                    self._send(session, CLIENT_OUTPUT, [job, notices])
        elif kind == ANSWER:
            number, ok = body.take_int(), body.take_bool()
            question = self._questions.pop(number, None)
            self._timers.cancel(_TIMER_ASK, number.to_bytes(8, "big"))
            if question is None:
                self.counts["late"] += 1
                return
            question.gaps = Body(fields[3:]).take_map() if len(fields) > 3 else question.gaps
            if question.op == "fetch" and ok:
                self._bring(question, body.take_map())
            elif ok and question.op in PAGED_OPS:
                self._take_page(question, body.take_any(), now)
            else:
                self._take_answer(question, ok, body.take_any(), now)

    def _take_answer(self, question: Question, ok: bool, value: object, now: float) -> None:
        """Reply, unless the leader is still reading a large job and has said to ask again."""
        if not ok and isinstance(value, dict) and value.get("again") and question.session in self._sessions:
            self._ask_later(question, now)
        else:
            self._reply(question, ok, value)

    def _ask_later(self, question: Question, now: float) -> None:
        self._timers.set(_TIMER_PAGE, self._enlist(question, now).to_bytes(8, "big"), now + PAGE_PAUSE_S)

    def _take_page(self, question: Question, value: object, now: float) -> None:
        """Ask for the next page, or answer with all. Rows wait packed, in a fifth of the memory."""
        if question.session not in self._sessions:
            return
        if isinstance(value, dict) and "more" in value:
            more = body_of(value["more"])
            question.key, question.page = more.take_text(), more.take_list()
            question.add_rows(value.get("rows"))
            self._ask_later(question, now)
        elif not question.row_count:
            self._reply(question, True, value)
        else:
            empty: object = []
            if isinstance(value, dict):
                rest = dict(value)
                value = rest.pop(question.key, [])
                empty = {**rest, question.key: empty}
            question.add_rows(value)
            body = question.reply(True, empty)
            frame = pack_frame(CLIENT_REPLY, Stamp(self._me, NO_BALLOT, 0), body)
            tail = pack(question.gaps) if question.gaps else b""
            # The rows take the place of the empty list.
            head = [frame[: -1 - len(tail)], ARRAY_32, question.row_count.to_bytes(4, "big")]
            self._effects.append(SendToClient(question.session, b"".join([*head, *question.rows, tail])))

    def _update(self, job: JobId, fields: list[object], now: float) -> None:
        """Tell the watchers; between the results of tiny tasks, that another one runs is hardly worth it."""
        if now < self._progress_waits_until and is_mere_progress(fields):
            if not self._timers.is_set(_TIMER_PROGRESS, job):
                self._timers.set(_TIMER_PROGRESS, job, self._progress_waits_until)
            return
        self._timers.cancel(_TIMER_PROGRESS, job)
        if has_completions(fields):
            self._progress_waits_until = now + PROGRESS_PAUSE_S
        self._send_update(job, fields)

    def _send_update(self, job: JobId, fields: list[object]) -> None:
        for session in self._watchers(job) if fields else []:
            self._send(session, CLIENT_UPDATE, fields)

    # Large results

    def _bring(self, question: Question, value: dict[str, object]) -> None:
        args = Body([value.get("job"), question.args.get("task"), question.args.get("output", 0)])
        name = (args.take_id(JOB_ID_SIZE), args.take_int(), args.take_int())
        if value.get("data") is not None:
            self._reply(question, True, value)
            return
        row = Body([value.get("digest"), value.get("size"), value.get("encoding"), value.get("holders")])
        digest, size, encoding = row.take_bytes(), row.take_int(), row.take_int()
        holders: list[NodeId] = []
        for holder in row.take_list():
            if isinstance(holder, bytes) and len(holder) == NODE_ID_SIZE:
                holders.append(holder)
        value.pop("holders", None)
        self._values[name] = value
        self._fetching.setdefault(name, []).append(question)
        ref = InputRef(name[1], name[2], digest, size, encoding, None, holders)
        self._effects.append(BringObject(name, ref))

    def on_object_here(self, name: ObjectName) -> None:
        """An object that was fetched for clients is in the own store."""
        value = self._values.pop(name, {})
        for question in self._fetching.pop(name, []):
            self._reply(question, True, value)

    def on_object_missing(self, name: ObjectName) -> None:
        """An object could not be fetched for clients."""
        self._values.pop(name, None)
        message = (
            f"the result of task {name[1]} could not be fetched from the nodes that hold it, or"
            f" {self._name} has no room for it; try again, or go through another node"
        )
        for question in self._fetching.pop(name, []):
            self._reply(question, False, {"code": CODE_NO_MESH, "message": message})

    def on_object_put(self, name: ObjectName) -> None:
        """A client put an object into the own store: the part that refers to it may come."""
        self._put[name] = len(self._sessions) > 0  # else it was found in the store at the start

    def awaits_part(self, name: ObjectName) -> bool:
        """Return whether a client has put an object here whose part has not come yet."""
        return self._put.get(name, False)

    def trim_job(self, job: JobId, scope: Scope) -> None:
        """Forget what is known here of the tasks that a checkpoint has forgotten."""
        for name in [name for name in self._put if name[0] == job and not scope.needs_task(name[1])]:
            del self._put[name]
        if job in self._released:
            self._released[job].keep_only(scope.needs_task)

    def forget_job(self, job: JobId) -> None:
        """Forget what was put for a job, and that somebody watched it."""
        self._unwatched.pop(job, None)
        self._latest.forget(job)
        for name in [name for name in self._put if name[0] == job]:
            del self._put[name]

    # Time and outputs

    def handle_deadline(self, now: float) -> None:
        """Pass on what waited; say things again after a broken link; give up unanswered questions."""
        while True:
            due = self._timers.pop_due(now)
            if due is None:
                return
            if due[0] == _TIMER_AGAIN:
                self._say_again()
            elif due[0] == _TIMER_GROUP:
                self._end_group(now)
            elif due[0] == _TIMER_PROGRESS:
                self._send_update(due[1], self._latest.without_completions(due[1]))
            elif due[0] == _TIMER_PAGE:
                number = int.from_bytes(due[1], "big")
                if number in self._questions:
                    self._ask(number, self._questions[number])
            else:
                self._give_up(self._questions.pop(int.from_bytes(due[1], "big"), None))

    def _give_up(self, question: Question | None) -> None:
        if question is not None:
            seconds = self._config.ask_timeout_s
            why = self.why_no_leader or "the mesh may be electing one: try again"
            message = f"no leader answered within {seconds:g} s; {why}"
            self._reply(question, False, {"code": CODE_NO_MESH, "message": message})

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is wanted next."""
        return self._timers.next_deadline()

    def has_effects(self) -> bool:
        """Return whether `take_effects` would return any."""
        return len(self._effects) > 0

    def take_effects(self) -> list[Effect]:
        """Return and clear the effects, oldest first."""
        effects = self._effects
        self._effects = []
        return effects

    def session_count(self) -> int:
        """Return how many clients are attached."""
        return len(self._sessions)

    def _watchers(self, job: JobId) -> list[int]:
        return [session for session, watched in self._sessions.items() if job in watched]

    def _end_watch(self, job: JobId) -> None:
        """Take that a client watches a job no more; a session is cancelled when nobody does."""
        if not self._watchers(job):
            self._released.pop(job, None)
            self._latest.forget(job)
            self._with_progress.pop(job, None)
            self._unwatched[job] = True
            if len(self._unwatched) > UNWATCHED_MAX:
                del self._unwatched[next(iter(self._unwatched))]
            self._tell_leader(WATCH, [job, False])

    def _tell_leader(self, kind: int, body: list[object]) -> None:
        if self._leader:
            self._effects.append(Message(self._leader, kind, body))

    def _reply(self, question: Question, ok: bool, value: object) -> None:
        self._send(question.session, CLIENT_REPLY, question.reply(ok, value))

    def _send(self, session: int, kind: int, body: list[object]) -> None:
        if session in self._sessions:
            stamp = Stamp(self._me, NO_BALLOT, 0)
            self._effects.append(SendToClient(session, pack_frame(kind, stamp, body)))
