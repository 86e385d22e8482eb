"""Keeps a session connected: dials, reads, writes, and goes on through another node when one dies.

One trio task dials and serves one connection after the other. Inside a connection a reader feeds the
session and a writer sends what the session and the jobs have; both end with the connection. Whoever adds
work calls :meth:`Engine.wake`, from any thread: everything added by then leaves as one part for each job.

A node that goes silent is left only once another connection is open, so waiting for a busy node costs
nothing. The patience with a node doubles each time it is left, which ends any circle of busy nodes.
"""

from __future__ import annotations

import contextlib
import functools
import math
import random
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, cast, final

import trio

from swarm.client.connection.backlog import Backlog
from swarm.client.connection.cancels import Cancels
from swarm.client.connection.checkpoints import LOOK_S, Checkpoints
from swarm.client.connection.doorbell import Doorbell
from swarm.client.connection.large_results import LargeResults
from swarm.client.connection.loans import SPREAD_BYTES, Loans, is_own_address
from swarm.client.connection.old_nodes import OldNodes
from swarm.client.connection.own_store import OwnStore
from swarm.client.connection.session import Outgoing, Peer, Session, is_welcome
from swarm.client.connection.transport import NetTransport
from swarm.client.connection.uploads import put_upload, send_with_uploads
from swarm.client.connection.wake_lock import WakeLock
from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.jobs.job import ClientJob
from swarm.client.specs.parts import PART_TASKS_MAX, UNBOUNDED, Part, Upload
from swarm.core.durability import Durability
from swarm.core.errors import (
    ConfigError,
    ConnectFailed,
    ConnectionLost,
    StorageError,
    SwarmError,
)
from swarm.core.ids import Address, JobId, NodeId
from swarm.exec.runtime.current import OF_GRAPHS, current
from swarm.net.dial import KeyRetired, race
from swarm.net.streams.activity import Activity
from swarm.net.streams.compression import Compression
from swarm.net.streams.websocket import WebSocket
from swarm.net.transfer.batches import BATCH_BYTES_MAX
from swarm.wire.job_part import ALONE, AVOID, HOME
from swarm.wire.processes import META_KEY

WELCOME_TIMEOUT_S: Final = 5.0
DISCOVER_AFTER_S: Final = 1.0
"""Old addresses may be silent for much longer, so the local network is searched beside them from then on."""
GIVE_UP_S: Final = 120.0
"""How long an attached client looks for any node of its mesh before its futures fail."""
RETRY_MAX_S: Final = 2.0
RELEASE_PAUSE_S: Final = 0.025
"""Between releases: else each awaited task costs a message for the one before it."""
TICK_S: Final = 1.0
KEY_CHECK_S: Final = 5.0
WATCH_S: Final = 0.5
PING_AFTER_S: Final = 1.0
PATIENCE_S: Final = 3.5
"""A node that something is awaited of, and that shows no sign of life for so long, is replaced."""
FORGIVE_S: Final = 300.0
"""After so long it no longer counts that a node was left."""
ASK_AFTER_S: Final = 10.0
"""A node that something is awaited of, and that has said nothing for so long, is asked for its status."""
MUTE_S: Final = 10.0
"""A node that does not even answer that is left: its disk stands still, or there is no other to go to.
Longer than any single write on a worn SD card."""
COPY_BYTES_S_MIN: Final = 100_000
"""Uploads that reach a second node more slowly than this are not waited for."""
COPY_WAIT_S: Final = 30.0
"""What they are given besides."""
NOBODY_ASKED_S: Final = 2.0
"""A node that acknowledges a lone part sooner has waited for no other node."""
CODE_FAILED: Final = 1
NO_REPLICA: Final = "waiting: all nodes that hold a replica of this job are away; start one of them again"


class _Opened(NamedTuple):
    """A connection and its first frames, which begin with a welcome."""

    link: WebSocket
    address: Address
    frames: list[bytes]


@final
class Engine:
    """The trio side of a client.

    Args:
        session: what the client wants.
        transport: the network.
        addresses: nodes to try first.
        mesh: what the mesh is called in messages.

    Attributes:
        address: where the node is that it is attached to.
    """

    def __init__(
        self, session: Session, transport: NetTransport, addresses: Sequence[Address], mesh: str
    ) -> None:
        self.session: Final = session
        self._transport = transport
        self.objects: Final = transport.objects
        self._known = list(addresses)
        self._mesh = mesh
        self._jobs: dict[JobId, ClientJob] = {}
        self.results: Final = LargeResults(
            session, transport, self.call, lambda: self.address, self._is_going_on
        )
        self._loans: Final = Loans(session, self.objects, self.call)
        self._old_nodes: Final = OldNodes(session)
        self._cancels: dict[JobId, Cancels] = {}
        self._checkpoints: Final = Checkpoints(
            session, self.results, self.call, self._put, self._wait_for_news
        )
        self._backlogs: dict[JobId, Backlog] = {}
        self.objects.compression = Compression()
        self._thread = 0
        self._unwatched: dict[JobId, bool] = {}
        self._sought: set[JobId] = set()  # their parts wait until the mesh has said whether it has them
        self._is_urgent = self._was_urgent = False
        self._bunching: list[int] = []
        self._work: Final = Doorbell()
        self.address: Address = ("", 0)
        self._changed = trio.Event()
        self._heard_at = 0.0
        self._release_at = -math.inf
        self._asked_at: float | None = None
        self._is_uploading = self._is_writer_idle = False
        self._error: SwarmError | None = None
        self._successor: _Opened | None = None
        self._left: list[tuple[NodeId, float]] = []
        self._wake_lock: Final = WakeLock()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Connect, say so, and stay connected until cancelled or no node is found any more.

        Raises:
            ConnectFailed: no node could be reached at the start.
        """
        self._thread = threading.get_ident()
        is_first = True
        try:
            self._work.open()
            while True:
                try:
                    opened = self._successor or await self._connect(0.0 if is_first else GIVE_UP_S)
                    await self._attach(opened)
                except ConnectFailed as error:
                    if is_first:
                        raise
                    self._error = ConnectionLost(f"the connection to the mesh was lost: {error}")
                    return
                self._loans.is_near = is_own_address(opened.address)
                store = OwnStore(self.objects, opened.address) if self._loans.is_near else None
                self._loans.own_store = self.results.own_store = store
                self._set_reasons("")  # the mesh tells its reasons anew, but none of a job without tasks
                self.session.on_connected()
                self.notify()
                if is_first:
                    is_first = False
                    task_status.started()
                await self._serve(opened.link)
                self.session.on_disconnected()
        except SwarmError:
            raise
        except Exception as error:  # whatever it is, those who wait for results have to hear of it
            cause = single_error(error)
            self._error = ConnectionLost(f"this session ended by an error of its own: {cause!r}")
            self._error.__cause__ = cause
            raise
        finally:
            self._error = self._error or ConnectionLost("this session is closed")
            for job in self._jobs.values():
                job.fail(self._error)
            self.session.fail(self._error)
            self._wake_lock.release()
            self._work.close()
            self.notify()
            with trio.CancelScope(shield=True):
                if self._successor is not None:
                    await self._successor.link.aclose()
                await self.objects.aclose()

    def wake(self) -> None:
        """Have jobs looked at soon; from any thread, cheap when that is under way already."""
        if threading.get_ident() not in self._bunching:
            self._is_urgent = True
            self._work.ring()

    def _hurry(self) -> bool:
        """Have parts taken, also inside a bunch; return whether the calling thread can wait for that."""
        if not self._thread or self._error is not None:
            return False
        self._is_urgent = True
        self._work.ring()
        return threading.get_ident() != self._thread

    @contextlib.contextmanager
    def bunch(self) -> Iterator[None]:
        """Let what this thread adds leave together; what another one adds takes along what is there."""
        own = threading.get_ident()
        self._bunching.append(own)
        try:
            yield
        finally:
            self._bunching.remove(own)
            self.wake()

    def add_job(self, job: ClientJob, with_output: bool = False) -> None:
        """Send a job's parts from now on, and follow it from the first one (trio thread)."""
        if self._takes(job):
            self._name_home(job)
            self._unwatched[job.job] = with_output
            if self._was_urgent:  # during the present bunch, perhaps for a task of this job
                self._is_urgent = True
            self._work.ring()

    def add_unless_submitted(self, job: ClientJob, with_output: bool = False) -> None:
        """Do `add_job`, but only follow a job whose tasks the mesh has already (trio thread)."""

        def on_reply(answer: Any) -> None:
            if isinstance(answer, Refused) and answer.code == CODE_NO_MESH:
                self.add_unless_submitted(job, with_output)
                return
            self._sought.discard(job.job)
            if isinstance(answer, dict) and answer["tasks"]["total"] >= job.builder.run_count:
                while job.builder.take_part() is not None:  # the mesh would refuse a later manifest
                    pass
                self._unwatched.pop(job.job, None)
                self.follow_job(job)
            self._work.ring()

        self._sought.add(job.job)
        self.add_job(job, with_output)
        if not job.is_finished():
            self.session.call("job", {"job": job.job}, on_reply)

    def _name_home(self, job: ClientJob) -> None:
        """Name this host's nodes in a job that is awaited here. What a task submits inherits them instead."""
        is_attached = (job.is_graph or not job.is_lasting()) and not job.is_named
        if is_attached and "parent" not in job.meta and (nodes := self._loans.local_nodes()):
            job.meta[HOME] = nodes

    def addresses(self) -> list[Address]:
        """Return where nodes are, the one that it is attached to first."""
        return [self.address, *self._candidates(self.address)]

    def follow_job(self, job: ClientJob) -> None:
        """Follow a job that somebody else submitted, with its output (trio thread)."""
        if self._takes(job):
            self.session.watch(job.job, True, job)
            self._work.ring()

    def follow_output(self, job: ClientJob) -> ClientJob:
        """Return what is told the output of a job from now on: `job`, unless the job is followed already."""
        if job.job in self._jobs:
            self.want_output(self._jobs[job.job])
        else:
            self.follow_job(job)
        return self._jobs.get(job.job, job)

    def _takes(self, job: ClientJob) -> bool:
        """Keep a job and return True; tell it instead when the session has ended."""
        if self._error is not None:
            job.fail(self._error)
            return False
        self._jobs[job.job] = job
        current.own_work.is_unrecorded |= ALONE in job.meta or not (job.is_graph or job.is_quiet())
        if job.meta.get("session") is True:
            self._backlogs[job.job] = Backlog()
            job.builder.link.hurry = self._hurry
            if job.builder.retention.is_checkpointed and "owner" not in job.meta and META_KEY not in job.meta:
                job.builder.link.durability_of = functools.partial(
                    self._loans.choose, Durability.SESSION, None
                )
                job.builder.link.may_lend = self._loans.may_lend_calls
        return True

    def lend_to(self, job: ClientJob, written: Path | None = None) -> None:
        """Lend the large inputs of a job that this client waits for (`Durability.LENT`).

        Files below the absolute path `written` are replicated all the same, since results may replace them.
        """
        job.builder.link.durability_of = functools.partial(self._loans.choose, Durability.LENT, written)

    def local_nodes(self) -> list[bytes]:
        """Return the ids of the members that run on this host."""
        return self._loans.local_nodes()

    def avoid_this_host(self, job: ClientJob) -> None:
        """Let a job that has not been started prefer the nodes of other hosts: this one may go to sleep."""
        if nodes := self._loans.local_nodes():
            job.meta[AVOID] = nodes

    def want_output(self, job: ClientJob) -> None:
        """Have what the tasks of a followed job say sent here too, now and from now on (trio thread)."""
        if job.job in self._unwatched:
            self._unwatched[job.job] = True
        elif job.job in self._jobs and not job.is_finished():
            self.session.watch(job.job, True, job)
            self._work.ring()

    async def call(self, op: str, args: dict[str, object], gaps: dict[str, object] | None = None) -> Any:
        """Return the mesh's answer to a question, asked again through another node when one dies.

        `gaps` is updated with why the answer may be incomplete.

        Raises:
            Refused: the mesh says no.
            ConnectionLost: the session has ended.
        """
        if self._error is not None:
            raise self._error.with_traceback(None)
        current.own_work.is_unrecorded |= op not in OF_GRAPHS
        answered = trio.Event()
        answers: list[object] = []

        def on_reply(value: object) -> None:
            answers.append(value)
            if gaps is not None:
                gaps.update(self.session.gaps)
            answered.set()

        request = self.session.call(op, args, on_reply)
        self._work.ring()
        try:
            await answered.wait()
        finally:
            self.session.forget_call(request)
        if isinstance(answers[0], SwarmError):
            raise answers[0]
        return answers[0]

    async def get_json(
        self, peer: Peer, target: str, size_max: int, method: str = "GET", wait_s: float = 0.0
    ) -> object:
        """Return the JSON that any node answers a request with; TransportError when it does not."""
        address = self.address if peer.node == self.session.node else peer.address
        return await self.objects.get_json(peer.node, [address], target, size_max, wait_s, method)

    def _is_going_on(self, job: JobId) -> bool:
        """Return whether a job is followed here and has not ended."""
        followed = self._jobs.get(job)
        return followed is not None and not followed.is_finished()

    async def wait_finished(self, job: ClientJob) -> None:
        """Wait until a job has ended."""
        await self.wait_until(job.is_finished)

    async def wait_until(self, is_met: Callable[[], bool]) -> None:
        """Wait until news of a job have made a condition true."""
        while not is_met():
            await self._changed.wait()

    async def wait_lent_calls(self, job: ClientJob) -> None:
        """Wait until the outcomes of the calls that a session has lent are here, or it has ended."""
        await self.wait_until(lambda: job.is_finished() or not self.session.awaits_lent_calls(job.job))

    def unaccepted_jobs(self) -> list[ClientJob]:
        """Return the jobs of which something is not on the disks of its keepers yet (trio thread)."""
        return [job for job in self._jobs.values() if not job.is_finished() and not self._is_accepted(job)]

    def _is_accepted(self, job: ClientJob) -> bool:
        return not job.builder.pending.tasks and not self.session.unacknowledged_count(job.job)

    async def wait_accepted(self, job: ClientJob) -> None:
        """Wait until every part of a complete job is on the disks of its keepers, or the job has ended."""
        await self.wait_until(lambda: job.is_finished() or self._is_accepted(job))

    async def wait_copied(self, job: ClientJob) -> bool:
        """Wait until a second node has the uploads of an accepted job; return False if none takes them.

        A node acknowledges a part alone when the others fetch too slowly. They go on fetching, and confirm it
        when it is submitted again. Nothing is waited for in a mesh of one node.
        """
        parts = self.session.take_lone_parts(job.job)
        size = sum([upload.size for part in parts for upload in part.uploads])
        with trio.move_on_after(COPY_WAIT_S + size / COPY_BYTES_S_MIN):
            while parts and not job.is_finished():
                asked_at = trio.current_time()
                for part in parts:
                    self.session.submit(job.job, part, is_uploaded=True)
                self._work.ring()
                await self.wait_accepted(job)
                before, parts = parts, self.session.take_lone_parts(job.job)
                if len(parts) == len(before) and trio.current_time() - asked_at < NOBODY_ASKED_S:
                    break
        return not parts or job.is_finished()

    # Connection

    async def _connect(self, give_up_s: float) -> _Opened:
        """Return a connection to some node.

        Raises:
            ConnectFailed: nobody answered; the message says who was asked and why it failed.
        """
        give_up_at = trio.current_time() + give_up_s
        wait_s = 0.05
        dead = self.address
        while True:
            failures: list[str] = []
            opened = await self._search(dead, failures)
            if opened is not None:
                return opened
            is_late = trio.current_time() >= give_up_at
            if is_late or self._transport.reach.known_nodes is not None:  # a node's home may yet get the key
                self._transport.refuse_retired_key()
            if is_late:
                raise ConnectFailed(
                    f"no node of mesh {self._mesh!r} can be reached ({'; '.join(dict.fromkeys(failures))}):"
                    f" {self._transport.reach.how_to_get_a_node()}"
                )
            await trio.sleep(wait_s * random.SystemRandom().uniform(0.7, 1.3))
            wait_s = min(2 * wait_s, RETRY_MAX_S)

    async def _search(self, dead: Address, failures: list[str]) -> _Opened | None:
        """Return a connection to a known node, or to one of this mesh nearby; adds to `failures`."""
        found: list[_Opened] = []
        known_have_failed = trio.Event()

        def take(opened: _Opened | None) -> None:
            if opened is not None:
                found.append(opened)
                nursery.cancel_scope.cancel()

        async def try_known() -> None:
            take(await self._race(self._candidates(dead), failures))
            known_have_failed.set()
            if not found:
                await self._say_why(failures)

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(try_known)
                with trio.move_on_after(DISCOVER_AFTER_S):
                    await known_have_failed.wait()
                take(await self._race(await self._discover(failures), failures))
            return found.pop(0) if found else None
        except BaseExceptionGroup as raised:
            raise single_error(raised) from None
        finally:
            with trio.CancelScope(shield=True):
                for loser in found:
                    await loser.link.aclose()

    async def _attach(self, opened: _Opened) -> None:
        """Take a node's welcome; raise KeyRetired before anything is sent to one that was expelled."""
        self._successor, self.address = opened, opened.address  # `run` closes it if this fails
        for frame in opened.frames:
            self.session.receive_frame_untrusted(frame)
        await self._transport.check_key(opened.address, [peer.address for peer in self.session.peers])
        self._successor = None

    async def _watch_key(self, scope: trio.CancelScope) -> None:
        """Leave a node that is expelled during the session, to which the others only seem to have died."""
        seen: dict[NodeId, Address] = {}
        while True:
            present = {peer.node: peer.address for peer in self.session.peers}
            seen.update(present)
            if lost := [address for node, address in seen.items() if node not in present]:
                try:
                    await self._transport.ask_about_key(random.SystemRandom().sample(lost, len(lost)))
                except KeyRetired:
                    scope.cancel()
            await trio.sleep(KEY_CHECK_S)

    async def _say_why(self, failures: list[str]) -> None:
        """Tell the jobs that wait why they do; adds to `failures` what the own node says about itself."""
        away = await self._transport.reach.why_own_node_is_away()
        if away:
            failures.insert(0, away)
        self._set_reasons(away or f"no node of mesh {self._mesh!r} can be reached")
        self._tell_standstills()

    def _set_reasons(self, reason: str) -> None:
        """Say why the unfinished jobs stand still."""
        for job in self._jobs.values():
            if not job.is_finished():
                job.reason = reason

    def _tell_standstills(self) -> None:
        for job in [job for job in self._jobs.values() if not job.is_quiet()]:
            job.left_out.tell()
            job.standstill.look("" if job.is_finished() else job.reason)

    async def _discover(self, failures: list[str]) -> list[Address]:
        """Return addresses found nearby that were not known; adds to `failures` when there is nobody."""
        found = await self._transport.discover()
        if not found:
            failures.append("nobody answers a call on the local network")
        return [address for address in found if address not in self._known]

    def _candidates(self, dead: Address) -> list[Address]:
        """Return whom to dial: where we were told to go first, the one just lost last.

        A node that starts again may have another port; that of the own home says which.
        """
        peers = [peer.address for peer in self.session.peers]
        random.SystemRandom().shuffle(peers)
        candidates = dict.fromkeys([*peers, *self._transport.reach.node_addresses(), *self._known])
        candidates.pop(dead, None)
        return [*candidates, dead] if dead[0] else list(candidates)

    async def _race(self, candidates: Sequence[Address], failures: list[str]) -> _Opened | None:
        """Return the first connection that works; adds to `failures` why others do not."""
        return await race(
            candidates,
            self._open,
            lambda loser: loser.link.aclose(),
            lambda error: failures.append(str(error)),
        )

    async def _open(self, address: Address) -> _Opened:
        link, _ = await self._transport.dial(address)
        try:
            with trio.move_on_after(WELCOME_TIMEOUT_S):
                frames = await link.receive_messages()
                if is_welcome(frames[0]):
                    return _Opened(link, address, frames)
            raise ConnectFailed(
                f"{address[0]} port {address[1]}: connected, but the node does not say welcome"
            )
        except BaseException:
            with trio.CancelScope(shield=True):
                await link.aclose()
            raise

    async def _serve(self, link: WebSocket) -> None:
        """Read and write until the connection ends."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._read, link, nursery.cancel_scope)
                nursery.start_soon(self._write, link, nursery.cancel_scope)
                nursery.start_soon(self._tick, nursery)
                nursery.start_soon(self._watch, link, nursery.cancel_scope)
                nursery.start_soon(self._watch_key, nursery.cancel_scope)
                nursery.start_soon(self._make_checkpoints)
                nursery.start_soon(self._loans.keep_asking, self._work.ring)
                if (known := self._transport.reach.known_nodes) is not None:
                    seen = [self.address, *[peer.address for peer in self.session.peers]]
                    with trio.CancelScope(shield=True):  # also for a command that ends at once
                        await trio.to_thread.run_sync(known.add, seen)
        finally:
            with trio.CancelScope(shield=True):
                await link.aclose()

    async def _read(self, link: WebSocket, scope: trio.CancelScope) -> None:
        try:
            while True:
                frames = await link.receive_messages()
                self._note_heard()
                for frame in frames:
                    self.session.receive_frame_untrusted(frame)
                self._want_whole_jobs()
                if self._is_writer_idle:  # most news leave nothing to send: it is not woken to find that out
                    self._collect()
                if not self._is_writer_idle or self.session.has_outgoing():
                    self._work.ring()
                self.notify()
        except SwarmError:
            scope.cancel()

    def _want_whole_jobs(self) -> None:
        """Apart from `_read`, whose variable would keep the last job and its graph in memory."""
        for job in self._jobs.values():
            if job.needs_whole():
                self.session.want_whole(job.job)

    async def _write(self, link: WebSocket, scope: trio.CancelScope) -> None:
        try:
            while True:
                self._is_writer_idle = False
                self._collect()
                outgoing = self.session.take_outgoing()
                if not all([isinstance(item, bytes) for item in outgoing]):
                    await self._upload_all(link, outgoing)
                elif outgoing:
                    await link.send_messages(cast(list[bytes], outgoing))
                else:
                    self._is_writer_idle = True
                    await self._work.wait()
        except* SwarmError:  # a broken upload may come in one group with the cancellation by `_read`
            scope.cancel()

    async def _upload_all(self, link: WebSocket, outgoing: list[Outgoing]) -> None:
        self._is_uploading = True
        try:
            put_batch = functools.partial(self.objects.put_batch, self.address)
            kinds = {item[1].durability for item in outgoing if not isinstance(item, bytes)}
            is_spread = Durability.LENT in kinds or not self._loans.is_near
            lent_bytes_max = SPREAD_BYTES if is_spread else BATCH_BYTES_MAX
            lend = functools.partial(self._loans.put, self.address)
            place = self._loans.own_store.put if self._loans.own_store else None
            await send_with_uploads(link, outgoing, put_batch, self._upload, lend, lent_bytes_max, place)
        finally:
            self._is_uploading = False

    async def _upload(self, job: JobId, upload: Upload) -> None:
        try:
            await self._put(job, upload)
        except (StorageError, ConfigError) as error:  # the node has no room, or a file has changed
            if not self.session.is_awaited(job, upload):
                return  # the mesh has the part and its arguments; this was one more copy
            if upload.node and self._loans.note_unsent(job, upload, error):
                return
            followed = self._jobs.pop(job, None)
            self.session.unwatch(job)
            if followed is not None:
                refusal = StorageError(f"node {self.session.node_name} cannot keep an argument: {error}")
                followed.fail(error if isinstance(error, ConfigError) else refusal)
            self.notify()

    async def _put(self, job: JobId, upload: Upload) -> None:
        await put_upload(self.objects, self.address, job, upload)
        upload.node = self.session.node if upload.is_lent else b""

    async def _wait_for_news(self) -> None:
        with trio.move_on_after(TICK_S):
            await self._changed.wait()

    async def _make_checkpoints(self) -> None:
        while True:
            await self._wait_for_news()
            await trio.sleep(LOOK_S)
            if await self._checkpoints.make_due(list(self._jobs.values())):
                self._work.ring()

    async def _tick(self, nursery: trio.Nursery) -> None:
        self._note_heard()
        while True:
            await trio.sleep(TICK_S)
            if self._is_mute():
                nursery.cancel_scope.cancel()
                return
            self._old_nodes.check()
            self._wake_lock.update(any(map(self._needs_client, self._jobs.values())), trio.current_time())
            self.session.retry_watches()
            for cancels in self._cancels.values():
                cancels.retry()
            self._tell_standstills()
            self._work.ring()

    def _needs_client(self, job: ClientJob) -> bool:
        """Return whether a job that was submitted here has tasks left, which may need this client's data."""
        total, done, failed, _ = job.counts
        is_own = job.builder.parts_taken > 0 and not job.is_finished()
        return is_own and (done + failed < total or not self._is_accepted(job))

    async def _watch(self, link: WebSocket, scope: trio.CancelScope) -> None:
        """Go over to another node when this one is silent. Silence is counted in this task's own turns."""
        self._left = [left for left in self._left if trio.current_time() - left[1] < FORGIVE_S]
        node = self.session.node
        patience_s = PATIENCE_S * 2 ** [left[0] for left in self._left].count(node)
        silent_s = 0.0
        while True:
            await trio.sleep(WATCH_S)
            activity = link.take_activity()
            if activity is Activity.TRANSFERRING:
                self._note_heard()
            silent_s = (
                silent_s + WATCH_S if activity is Activity.SILENT and self.session.is_waiting() else 0.0
            )
            if silent_s >= PING_AFTER_S:
                link.ping()
            if silent_s < patience_s:
                continue
            opened = await self._race(self._candidates(self.address), [])
            if opened is not None and link.take_activity() is Activity.SILENT:
                self._successor = opened
                self._left.append((node, trio.current_time()))
                scope.cancel()
                return
            if opened is not None:
                await opened.link.aclose()
            silent_s = 0.0

    def _note_heard(self) -> None:
        self._heard_at = trio.current_time()
        self._asked_at = None

    def _is_mute(self) -> bool:
        """Return whether the attached node answers nothing any more; ask it when that is to be found out."""
        now = trio.current_time()
        if self._is_uploading:  # no question leaves before the upload ends; one that stands still ends itself
            self._note_heard()
            return False
        if self._asked_at is not None:
            return now - self._asked_at >= MUTE_S
        if now - self._heard_at >= ASK_AFTER_S and self.session.is_waiting():
            self._asked_at = now
            self.session.call("status", {}, lambda _answer: None)
            self._ask_for_job()
        return False

    def _ask_for_job(self) -> None:
        """Find out whether a silent job has lost all its replicas: no leader has news of such a job."""
        silent = [job for job in self._jobs.values() if job.builder.parts_taken and self._is_accepted(job)]
        if not silent:
            return
        job = random.SystemRandom().choice(silent)  # one question at a time, however many jobs there are

        def on_reply(answer: object) -> None:
            if isinstance(answer, Refused) and answer.code == CODE_FAILED and not job.is_finished():
                job.reason = NO_REPLICA

        self.session.call("job", {"job": job.job, "task": 0}, on_reply)

    def _collect(self) -> None:
        """Turn what was added to the jobs into parts, and what was dropped into releases."""
        is_held = bool(self._bunching)
        self._was_urgent = self._was_urgent and is_held
        if self._is_urgent:  # cleared only once it is seen, since other threads set it
            self._was_urgent = is_held
            is_held = self._is_urgent = False
        may_release = trio.current_time() >= self._release_at
        for job in list(self._jobs.values()):
            if job.job in self._sought or (is_held and len(job.builder.pending.tasks) < PART_TASKS_MAX):
                continue
            while (part := self._take_part(job)) is not None:
                self._old_nodes.check(job.builder.level)
                self.session.submit(job.job, part)
                if job.job in self._unwatched:
                    self.session.watch(job.job, self._unwatched.pop(job.job), job)
                if is_held and len(job.builder.pending.tasks) < PART_TASKS_MAX:
                    break
            if may_release and (released := self._take_released(job)):
                self.session.release(job.job, released, job.builder.parts_taken)
                self._release_at = trio.current_time() + RELEASE_PAUSE_S
            if job.table.cancelled and not job.is_finished():
                self._cancels.setdefault(job.job, Cancels(job, self.session)).send()
            if job.is_finished():
                self._cancels.pop(job.job, None)
                self._backlogs.pop(job.job, None)
                self.session.unwatch(job.job)
                if not job.table.has_kept():
                    self._jobs.pop(job.job, None)

    def _take_released(self, job: ClientJob) -> list[int]:
        released, calls = job.builder.take_released(), self.session.lent_calls.get(job.job)
        return released if calls is None else calls.releasable(released)

    def _take_part(self, job: ClientJob) -> Part | None:
        """Return the next part of a job, None for none; a job whose part cannot be written ends alone."""
        if not job.builder.pending.tasks or not self.session.has_room_for_part(job.job):
            return None
        if not job.builder.parts_taken and self._old_nodes.refuses(functools.partial(self._end_unsent, job)):
            self._jobs.pop(job.job, None)
            return None
        backlog, now = self._backlogs.get(job.job), trio.current_time()
        room = UNBOUNDED
        if backlog is not None and not job.table.unsent:  # cancels go behind all tasks, and make room
            room = backlog.room(job.counts[1] + job.counts[2], self.session.memory_free, now)
        try:
            part = job.builder.take_part(job.is_complete, room) if room else None
        except (ValueError, OverflowError, TypeError) as error:
            self._end_unsent(job, ConfigError(f"a task of this job cannot be sent: {error}"))
            return None
        if backlog is not None and part is not None:
            backlog.add(part, now)
            # The next attempt of a script picks up only parts that are on a disk.
            part.may_run_first |= "life" in job.meta
        return part

    def _end_unsent(self, job: ClientJob, error: SwarmError) -> None:
        self._jobs.pop(job.job, None)
        job.fail(error)
        self.notify()

    def notify(self) -> None:
        """Wake all that wait for news of a job (trio thread)."""
        changed, self._changed = self._changed, trio.Event()
        changed.set()


def single_error(error: BaseException) -> BaseException:
    """Return the one error in a group of one, which is what trio's nurseries raise."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
