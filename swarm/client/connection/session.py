"""The client's side of the session protocol, without network and clock.

What must reach the mesh is kept here until it has: parts until they are acknowledged, watches until they
are taken back, calls until they are answered. A connection that breaks is nobody's concern: after the
next :meth:`Session.on_connected` everything unfinished is sent again, in order, to whichever node it is.
All of it may be repeated: a part has a number in its job, completions are facts, the calls only ask or
grow what is asked for.

Bytes too large for messages are uploaded before their part. Once two nodes keep them with the part, or the
only one that there is, they are the mesh's and forgotten here. Until then the node that has them may take
them with it when it dies, so another node gets them again. Lent ones stay here as long as the job needs them
(`swarm.client.connection.loans`).

States of a part: queued -> sent -> acknowledged (or refused, which ends its job here).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, Protocol, TypeAlias, final

from swarm.client.errors import Refused
from swarm.client.specs.parts import UNBOUNDED, Part, Upload
from swarm.client.specs.sendable import packed
from swarm.core.errors import DecodeError, SwarmError
from swarm.core.ids import NODE_ID_SIZE, Address, JobId, NodeId, short
from swarm.core.released import Released
from swarm.wire.checkpoint import Scope
from swarm.wire.codec import CLIENT_STAMP, Body, body_of, pack_frame, unpack_frame_untrusted
from swarm.wire.facts import REUSED
from swarm.wire.lent_calls import LentCalls
from swarm.wire.messages import (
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
)

CALLS_MAX: Final = 10_000
PEERS_MAX: Final = 1_000
PARTS_IN_FLIGHT_MAX: Final = 8
SMALL_PART_BYTES: Final = 1024
SMALL_PARTS_PER_PART: Final = 8
"""Nodes acknowledge small parts in groups, and a task that is awaited must not wait for that."""
KEEPERS_MIN: Final = 2
"""Nodes that keep a part with all it refers to; from then on its bytes are not kept here as well."""
CLOSE: Final = "close"
"""The call that ends a session: no part of its job follows any more."""
NO_REQUEST: Final = 0
"""Numbers a frame whose answer nobody waits for."""

Outgoing: TypeAlias = "bytes | tuple[JobId, Upload]"
"""A frame, or an upload that must be finished before the frames behind it are sent."""


class Follower(Protocol):
    """Who is told about a job; `swarm.client.jobs.job.ClientJob` is one.

    Attributes:
        attempts: runs of its tasks so far, as the mesh told last.
    """

    wants_progress: bool

    attempts: int

    def on_update(
        self, state: str, counts: list[object], completions: list[object], reason: str, is_whole: bool
    ) -> None:
        """Take news of the job."""

    def on_left_out(self, rows: list[object]) -> None:
        """Take which nodes cannot run its tasks."""

    def on_output_rows(self, rows: list[object]) -> None:
        """Take printed output."""

    def fail(self, error: SwarmError) -> None:
        """Take that there will be no more news."""


@final
class Peer:
    """A node that a session may go to; `cores` is 0 if it is not to get lent uploads.

    `packages` is the fingerprint of those that it has (`swarm.packages.catalog`), 0 if it is unknown.
    `is_untraced` says that it runs tasks and cannot trace them.
    """

    __slots__ = ("address", "cores", "is_untraced", "name", "node", "packages")

    def __init__(
        self,
        node: NodeId,
        name: str,
        address: Address,
        cores: float = 0.0,
        packages: int = 0,
        is_untraced: bool = False,
    ) -> None:
        self.is_untraced: Final = is_untraced
        self.packages: Final = packages
        self.cores: Final = cores
        self.node: Final = node
        self.name: Final = name
        self.address: Final = address


class _Submission(NamedTuple):
    request: int
    job: JobId
    part: Part


@final
class _Watch:
    __slots__ = ("follower", "is_answered", "request", "with_output")

    def __init__(self, request: int, with_output: bool, follower: Follower) -> None:
        self.is_answered = False
        self.request = request
        self.with_output: Final = with_output
        self.follower: Final = follower


class _Call(NamedTuple):
    op: str
    args: dict[str, object]
    on_reply: Callable[[object], object]


@final
class Session:
    """Everything one client wants of the mesh.

    Attributes:
        node: id of the attached node, b"" while there is none.
        node_name: its name.
        peers: the nodes that the last welcome named.
        memory_free: bytes, the least that it and the leader have; 0 when it does not say.
        leader_level, mesh_level: the feature level (`swarm.wire.levels`) of the leader, and the lowest of all
            members; 0 when unknown.
        is_mesh_utc: whether no member says that it has another time zone.
        gaps: while the answer to a call is handed on, why it may be incomplete; see `swarm.home.gaps`.
        lent_calls: of the sessions that have lent any.
        counts: of frames received, refused and undecodable.
    """

    def __init__(self) -> None:
        self.node: NodeId = b""
        self.node_name = ""
        self.peers: list[Peer] = []
        self.memory_free = self.leader_level = self.mesh_level = 0
        self.is_mesh_utc = True
        self.counts = {"frames": 0, "bad_frames": 0, "late_answers": 0, "connections": 0}
        self.gaps: dict[str, object] = {}
        self.lent_calls: Final[dict[JobId, LentCalls]] = {}
        self._last_node: NodeId = b""
        self._is_connected = False
        self._next_request = 0
        self._submissions: dict[tuple[JobId, int], _Submission] = {}
        self._watches: dict[JobId, _Watch] = {}
        self._calls: dict[int, _Call] = {}
        self._uploads: dict[JobId, dict[tuple[int, int], Upload]] = {}  # by task and output
        self._lent: dict[JobId, dict[int, Upload]] = {}
        self._lone: dict[JobId, list[Part]] = {}
        self._keepers: dict[JobId, dict[int, list[str]]] = {}  # by part
        self._released: dict[JobId, Released] = {}
        self._closed: dict[JobId, dict[str, object]] = {}
        self._outgoing: list[Outgoing] = []
        self._names: dict[NodeId, str] = {}

    # What the client wants

    def submit(self, job: JobId, part: Part, is_uploaded: bool = False) -> None:
        """Send a part until it is acknowledged; `is_uploaded`: the attached node has its uploads already."""
        submission = _Submission(self._request(), job, part)
        self._submissions[job, part.number] = submission
        if part.payloads:
            self.lent_calls.setdefault(job, LentCalls()).add(part.payloads)
        if part.uploads and part.uploads[0].is_lent:
            self._lent.setdefault(job, {}).update({one.task: one for one in part.uploads})
        elif part.uploads:
            self._uploads.setdefault(job, {}).update({(one.task, one.output): one for one in part.uploads})
        if self._is_connected:
            self._send_part(submission, is_uploaded)

    def trim(self, job: JobId, scope: Scope) -> None:
        """Say nothing more of the tasks that a checkpoint forgets."""
        self._lone.pop(job, None)
        self._keepers.pop(job, None)
        if job in self._uploads:
            self._uploads[job] = {
                key: one for key, one in self._uploads[job].items() if scope.needs_task(key[0])
            }
        if lent := {task: one for task, one in self._lent.pop(job, {}).items() if scope.needs_task(task)}:
            self._lent[job] = lent
        if job in self.lent_calls:
            self.lent_calls[job].trim(scope)
        if job in self._released:
            self._released[job].keep_only(scope.needs_task)

    def lent(self) -> dict[JobId, dict[int, Upload]]:
        """Return the uploads that jobs may need again, by task."""
        return dict(self._lent)

    def upload_again(self, job: JobId, task: int) -> None:
        """Send a lent upload that the mesh has lost."""
        if self._is_connected and task in self._lent.get(job, {}):
            self._outgoing.append((job, self._lent[job][task]))

    def lend_calls(self, job: JobId, tasks: list[int]) -> None:
        """Send the lent calls among some tasks, with the results that are known by now."""
        if self._is_connected and job in self.lent_calls:
            for body in self.lent_calls[job].bodies(job, tasks):
                self._send(CLIENT_LEND, body)

    def awaits_lent_calls(self, job: JobId) -> bool:
        """Return whether the outcome of a lent call has yet to arrive."""
        return job in self.lent_calls and bool(self.lent_calls[job].awaited)

    def watch(self, job: JobId, with_output: bool, follower: Follower) -> None:
        """Have a follower told about a job until :meth:`unwatch`; its first news are the whole state."""
        self._watches[job] = _Watch(self._request(), with_output, follower)
        self.watch_again(job)

    def watch_again(self, job: JobId) -> None:
        """Ask for the whole state of a watched job once more."""
        watch = self._watches.get(job)
        if watch is not None and self._is_connected:
            self._send_watch(job, watch)

    def want_whole(self, job: JobId) -> None:
        """Ask for the whole state of a watched job, once until there are news of it."""
        watch = self._watches.get(job)
        if watch is not None and watch.is_answered:
            watch.is_answered = False
            self.watch_again(job)

    def unwatch(self, job: JobId) -> None:
        """Stop following a job, and forget what was uploaded for it."""
        if self._watches.pop(job, None) is not None and self._is_connected:
            self._send(CLIENT_UNWATCH, [job])
        self.lent_calls.pop(job, None)
        self._lent.pop(job, None)
        self._uploads.pop(job, None)
        self._lone.pop(job, None)
        self._keepers.pop(job, None)
        self._released.pop(job, None)
        self._closed.pop(job, None)

    def keepers_of(self, job: JobId) -> list[list[str]]:
        """Return the names of the nodes that have confirmed each part of a followed job."""
        return list(self._keepers.get(job, {}).values())

    def take_lone_parts(self, job: JobId) -> list[Part]:
        """Return, once, the parts of a job whose uploads no node but the attached one has confirmed."""
        return self._lone.pop(job, [])

    def release(self, job: JobId, tasks: list[int], parts: int) -> None:
        """Say that results are not wanted any more, so that no leader has lost ones computed again.

        Args:
            job: which.
            tasks: whose results.
            parts: how many parts of the job there are; later ones need none of these results.
        """
        if not tasks:
            return
        if job in self._watches:
            self._released.setdefault(job, Released()).add_untrusted(list(tasks), parts)
        if self._is_connected:
            self._send(CLIENT_RELEASE, [job, tasks, parts])

    def call(self, op: str, args: dict[str, object], on_reply: Callable[[object], object]) -> int:
        """Ask the mesh something; `on_reply` gets the value, or a :class:`Refused`.

        That a watched job is closed is said to every node that comes later too: the first may die with it.

        Returns:
            A number for :meth:`forget_call`.

        Raises:
            SwarmError: too many calls are open.
            ConfigError: an argument cannot be sent.
        """
        packed(args, f"the request {op!r}")
        if len(self._calls) >= CALLS_MAX:
            raise SwarmError(f"{CALLS_MAX} requests to the mesh are open already; wait for answers first")
        request, job = self._request(), args.get("job")
        if op == CLOSE and isinstance(job, bytes) and job in self._watches:
            self._closed[job] = args
        self._calls[request] = _Call(op, args, on_reply)
        if self._is_connected:
            self._send(CLIENT_CALL, [request, op, args])
        return request

    def forget_call(self, request: int) -> None:
        """Take back a call whose answer is not awaited any more."""
        self._calls.pop(request, None)

    def unacknowledged_count(self, job: JobId) -> int:
        """Return how many parts of a job are not acknowledged."""
        return len(self._unacknowledged(job))

    def has_room_for_part(self, job: JobId) -> bool:
        """Return whether another part of a job may be sent before those under way are acknowledged."""
        if len(self._submissions) < PARTS_IN_FLIGHT_MAX:
            return True
        parts = self._unacknowledged(job)
        small_count = sum(
            [len(one.blob) <= SMALL_PART_BYTES for one in parts if not (one.uploads or one.payloads)]
        )
        return len(parts) - small_count + small_count / SMALL_PARTS_PER_PART < PARTS_IN_FLIGHT_MAX

    def is_unacknowledged_before(self, job: JobId, number: int) -> bool:
        """Return whether one of the first `number` parts of a job is not acknowledged."""
        return any([key[0] == job and key[1] < number for key in self._submissions])

    def is_awaited(self, job: JobId, upload: Upload) -> bool:
        """Return whether a part that is not acknowledged needs an upload, or no node has a lent one."""
        if upload.is_lent:
            return upload.task in self._lent.get(job, {})
        parts = self._unacknowledged(job)
        return any([upload is other for part in parts for other in part.uploads])

    def name_of(self, node: NodeId) -> str:
        """Return the name of a node, its short id when it is unknown, "" for nobody."""
        return self._names.get(node) or (short(node)[:8] if any(node) and node != REUSED else "")

    # Connection

    def on_connected(self) -> None:
        """A connection is there: send again what is unfinished."""
        assert not self._is_connected, "one connection at a time"
        self._is_connected = True
        self.counts["connections"] += 1
        self._outgoing = []
        if self._last_node and self.node != self._last_node:
            waiting = {
                id(upload) for submission in self._submissions.values() for upload in submission.part.uploads
            }
            for job, uploads in self._uploads.items():
                self._outgoing.extend(
                    (job, upload) for upload in uploads.values() if id(upload) not in waiting
                )
        self._last_node = self.node
        for submission in self._submissions.values():
            self._send_part(submission)
        for job, released in self._released.items():
            for body in released.bodies(job):
                self._send(CLIENT_RELEASE, body)
        for job, watch in self._watches.items():
            watch.is_answered = False
            self._send_watch(job, watch)
        for args in self._closed.values():
            self._send(CLIENT_CALL, [NO_REQUEST, CLOSE, args])
        for request, call in self._calls.items():
            self._send(CLIENT_CALL, [request, call.op, call.args])

    def on_disconnected(self) -> None:
        """The connection ended; nothing of what is unfinished is lost."""
        self._is_connected = False
        self.node = b""
        self.node_name = ""
        self._outgoing = []

    def is_waiting(self) -> bool:
        """Return whether anything is awaited of the attached node."""
        return bool(self._submissions or self._watches or self._calls)

    def has_outgoing(self) -> bool:
        """Return whether anything is to be sent."""
        return bool(self._outgoing)

    def take_outgoing(self) -> list[Outgoing]:
        """Return and clear what is to be sent, in order."""
        outgoing, self._outgoing = self._outgoing, []
        return outgoing

    def retry_watches(self) -> None:
        """Ask again about jobs of which nothing was heard on this connection; call it about every second.

        The leader may not have known the job yet, or there was none. While parts are on their way, so would
        the question be, behind them: its answer would bring all results so far a second time.
        """
        for job, watch in self._watches.items():
            if not watch.is_answered and not self.is_unacknowledged_before(job, UNBOUNDED):
                self.watch_again(job)

    def receive_frame_untrusted(self, payload: bytes) -> None:
        """Take a frame of the attached node; one that cannot be understood is counted and dropped."""
        self.counts["frames"] += 1
        try:
            frame = unpack_frame_untrusted(payload)
            self._route(frame.kind, Body(frame.body))
        except DecodeError:
            self.counts["bad_frames"] += 1

    def fail(self, error: SwarmError) -> None:
        """Give up: tell every follower and every caller."""
        self._submissions = {}
        watches, self._watches = self._watches, {}
        calls, self._calls = self._calls, {}
        for watch in watches.values():
            watch.follower.fail(error)
        for call in calls.values():
            call.on_reply(error)

    def _unacknowledged(self, job: JobId) -> list[Part]:
        return [submission.part for key, submission in self._submissions.items() if key[0] == job]

    def _send_watch(self, job: JobId, watch: _Watch) -> None:
        body: list[object] = [watch.request, job, watch.with_output]
        self._send(CLIENT_WATCH, [*body, True] if watch.follower.wants_progress else body)

    def _route(self, kind: int, body: Body) -> None:
        if kind == CLIENT_UPDATE:
            self._on_update(body)
        elif kind == CLIENT_ACCEPTED:
            self._on_accepted(body)
        elif kind == CLIENT_REFUSED:
            self._on_refused(body)
        elif kind == CLIENT_OUTPUT:
            watch = self._watches.get(body.take_bytes())
            if watch is not None:
                watch.follower.on_output_rows(body.take_list())
        elif kind == CLIENT_REPLY:
            self._on_reply(body)
        elif kind == CLIENT_WELCOME:
            self._on_welcome(body)

    def _on_update(self, body: Body) -> None:
        job = body.take_bytes()
        watch, state = self._watches.get(job), body.take_text()
        body.take_int()
        counts, completions, reason = body.take_list(), body.take_list(), body.take_text()
        if watch is not None:
            watch.is_answered = True
            is_whole = body.take_bool()
            if body.has_more():
                watch.follower.attempts = body.take_int()
            if body.has_more():
                watch.follower.on_left_out(body.take_list())
            if job in self.lent_calls:
                completions = self.lent_calls[job].take_update_untrusted(completions)
            watch.follower.on_update(state, counts, completions, reason, is_whole)

    def _on_accepted(self, body: Body) -> None:
        body.take_int()
        job, part, keepers = body.take_bytes(), body.take_int(), body.take_list()
        submission = self._submissions.pop((job, part), None)
        if submission is None:
            self.counts["late_answers"] += 1
            return
        if submission.part.total and job in self._watches:  # it is repeated like any close; see `call`
            self._closed[job] = {"job": job, "parts": submission.part.total}
        if job in self._watches:
            self._keepers.setdefault(job, {})[part] = [str(one) for one in keepers]
        if len(keepers) >= min(len(self.peers) or 1, KEEPERS_MIN):
            uploads = self._uploads.get(job, {})
            for upload in submission.part.uploads:
                uploads.pop((upload.task, upload.output), None)
        elif submission.part.uploads and not submission.part.uploads[0].is_lent:
            self._lone.setdefault(job, []).append(submission.part)

    def _on_refused(self, body: Body) -> None:
        request, code, message = body.take_int(), body.take_int(), body.take_text()
        error = Refused(message, code)
        for key, submission in list(self._submissions.items()):
            if submission.request == request:
                self._end_job(key[0], error)
                return
        for job, watch in list(self._watches.items()):
            if watch.request == request:
                del self._watches[job]
                watch.follower.fail(error)
                return
        call = self._calls.pop(request, None)
        if call is None:
            self.counts["late_answers"] += 1
        else:
            call.on_reply(error)

    def _end_job(self, job: JobId, error: SwarmError) -> None:
        for key in [key for key in self._submissions if key[0] == job]:
            del self._submissions[key]
        watch = self._watches.pop(job, None)
        self.unwatch(job)
        if watch is not None:
            watch.follower.fail(error)

    def _on_reply(self, body: Body) -> None:
        request, is_ok, value = body.take_int(), body.take_bool(), body.take_any()
        if request == NO_REQUEST:
            return
        self.gaps = body.take_map() if body.has_more() else {}
        call = self._calls.pop(request, None)
        if call is None:
            self.counts["late_answers"] += 1
        elif is_ok:
            call.on_reply(value)
        elif isinstance(value, dict):
            code, message = value.get("code"), str(value.get("message", "refused"))
            has_ended = value.get("has_ended")
            call.on_reply(Refused(message, code if isinstance(code, int) else 1, has_ended is True))
        else:
            call.on_reply(Refused(str(value)))
        self.gaps = {}

    def _on_welcome(self, body: Body) -> None:
        node, name = body.take_id(NODE_ID_SIZE), body.take_text()
        body.take_bytes()
        peers: list[Peer] = []
        names = {node: name}
        for row in body.take_list()[:PEERS_MAX]:
            fields = body_of(row)
            peer, peer_name = fields.take_id(NODE_ID_SIZE), fields.take_text()
            address = (fields.take_text(), fields.take_int())
            cores = fields.take_number() if fields.has_more() else 0.0
            packages = fields.take_int() if fields.has_more() else 0
            is_untraced = fields.has_more() and fields.take_bool()
            peers.append(Peer(peer, peer_name, address, cores, packages, is_untraced))
            names[peer] = peer_name
        self.node, self.node_name, self.peers = node, names.get(node, name), peers
        self.memory_free = body.take_int() if body.has_more() else 0
        self.leader_level = body.take_int() if body.has_more() else 0
        self.mesh_level = body.take_int() if body.has_more() else 0
        self.is_mesh_utc = not (body.has_more() and body.take_int())
        self._names.update(names)

    # Sending

    def _send_part(self, submission: _Submission, is_uploaded: bool = False) -> None:
        part = submission.part
        if not is_uploaded:
            self._outgoing.extend((submission.job, one) for one in part.uploads if not one.node)
        self.lend_calls(submission.job, list(part.payloads))
        body: list[object] = [submission.request, submission.job, part.number, part.blob, part.total]
        self._send(CLIENT_SUBMIT, [*body, True] if part.may_run_first else body)

    def _send(self, kind: int, body: list[object]) -> None:
        self._outgoing.append(pack_frame(kind, CLIENT_STAMP, body))

    def _request(self) -> int:
        self._next_request += 1
        return self._next_request


def is_welcome(payload: bytes) -> bool:
    """Return whether a frame is the welcome that a node begins a session with."""
    try:
        return unpack_frame_untrusted(payload).kind == CLIENT_WELCOME
    except DecodeError:
        return False
