"""The driver of an endpoint (`swarm.channels.endpoint`): its links, its clock and its thread.

Whoever sends writes to the socket in its own thread; one thread reads all links and keeps the timers. One
lock guards everything, and the handlers of events run under it, so they must not block.

A process has one link, to its own node. A program also dials the node of each process that it talks to, so
that its messages pass one node and not two, and moves to another node when its first one dies or goes
silent.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import math
import os
import selectors
import socket
import threading
import time
from collections.abc import Callable, Mapping
from queue import SimpleQueue
from typing import Any, Final, cast, final

from swarm.channels.endpoint import FORGOTTEN_BITS, START_SHIFT, Endpoint, Event, Peer
from swarm.channels.streams import Bytes
from swarm.client.connection.engine import GIVE_UP_S, PATIENCE_S, RETRY_MAX_S, WATCH_S
from swarm.client.connection.locate import Reach
from swarm.client.processes.links import Silence, dial_any
from swarm.core.errors import ConnectFailed, ConnectionLost, DecodeError, SwarmError
from swarm.core.ids import NO_NODE, Address, NodeId
from swarm.exec.runtime.progress_reporting import flush_output
from swarm.net.security.keys import ALPN_CHANNEL
from swarm.net.streams.frames import FramedStream
from swarm.net.streams.tls import TlsStream
from swarm.wire.channel_frames import ATTACH, DATA, PROBE, REPLIES, Header, is_channel_frame, pack_header
from swarm.wire.codec import CLIENT_STAMP, Body, pack_frame, unpack_frame_untrusted
from swarm.wire.messages import CLIENT_CALL, CLIENT_REPLY, CLIENT_WELCOME
from swarm.wire.processes import ANNOUNCE, ANNOUNCE_S, FIND

MUTE_S: Final = 20.0
"""A node that leaves a question open for so long, twice its own limit, is left."""
REDIAL_S: Final = 60.0
"""How long a node that could not be dialled is reached through the first one only."""
LINKS_MAX: Final = 32
LINGER_S: Final = 60.0
"""How long an endpoint that closes waits for its peers to acknowledge what it has sent."""
CLOSING_S: Final = 2.0
"""How long a program that closes waits for the leader to note that."""
PRINTED: Final = 72
"""A tag on the port REPLIES, beside those of calls: the number is how many bytes the sender has printed.
Output travels through the leader, so a message can overtake it; whoever then ends the sender waits for it."""

Answer = Callable[[Any], object]
"""Takes the value of the leader's answer, None when there is none."""


@final
class Post:
    """Sends and receives for one pid.

    Args:
        reach: how to reach the mesh.
        addresses: nodes to attach to, best first.
        pid: its own.
        is_program: whether it may move to other nodes; a process calls :meth:`begin` before it is heard.

    Attributes:
        changed: notified whenever something was received; its lock is the one lock.
        handlers: get each event.
        wakers: called like `changed` is notified, for those who wait in an event loop.
        rows: what the leader said last about peers, by pid.
        error: why nothing can be sent or received any more, None while it can.

    Raises:
        ConnectFailed: no node takes a link.
    """

    def __init__(self, reach: Reach, addresses: list[Address], pid: bytes, is_program: bool) -> None:
        self.core: Final = Endpoint(pid, (int.from_bytes(os.urandom(3)) % 2**20 | 1) << FORGOTTEN_BITS)
        self.lock: Final = threading.RLock()
        self.changed: Final = threading.Condition(self.lock)
        self.handlers: Final[list[Callable[[Event], object]]] = []
        self.wakers: Final[set[Callable[[], object]]] = set()
        self.rows: Final[dict[bytes, dict[str, Any]]] = {}
        self.error: SwarmError | None = None
        self.is_program: Final = is_program
        self._reach = reach
        self._addresses = addresses
        self._is_attached = is_program
        self._context = reach.credentials.client_context(ALPN_CHANNEL)
        self._links: dict[NodeId, FramedStream] = {}
        self._silences: dict[NodeId, Silence] = {}
        self._watch_at = 0.0
        self._places: dict[NodeId, Address] = {}
        self._dial_at: dict[NodeId, float] = {}
        self._announced: tuple[Peer, int] | None = None
        self._requests = itertools.count(1)
        self._questions: dict[int, tuple[float, Answer]] = {}
        self._announce_at = math.inf
        self._sleep_until = 0.0
        first = dial_any(addresses, self._context)
        self._selector = selectors.DefaultSelector()
        self._bell, self._ringer = socket.socketpair()
        self._selector.register(self._bell, selectors.EVENT_READ)
        self._add_link(*first)
        self._thread = threading.Thread(target=self._run, name="swarm channels", daemon=True)
        self._thread.start()

    def begin(self, start: int) -> None:
        """Let a process be heard from now on, in the run of its `start`-th start."""
        with self.lock:
            self.core.run += start << START_SHIFT
            self._is_attached = True
            for node in self._links:
                self._attach(node)
            self.write()

    def announce(self) -> None:
        """Let the leader know where a program is from now on, so that others can find it by its pid."""
        with self.lock:
            if self.is_program and self._announce_at == math.inf:
                self._tend(time.monotonic(), is_announcing=True)
                self._ring()

    def peer(self, pid: bytes) -> Peer:
        """Return a peer; the caller holds the lock, and calls :meth:`write` in the end."""
        return self.core.peers.get(pid) or self.core.peer(pid, time.monotonic())

    def send(self, peer: Peer, port: int, tag: int, number: int, parts: list[Bytes]) -> int:
        """Send a message, or queue it; see `Endpoint.send`. The caller holds the lock."""
        printed = 0 if self.is_program else flush_output()
        if printed and self._announced != (peer, printed):
            self._announced = (peer, printed)
            self.core.send(peer, REPLIES, PRINTED, printed, [], time.monotonic())
        end = self.core.send(peer, port, tag, number, parts, time.monotonic())
        self.write()
        return end

    def write(self) -> None:
        """Write what the core has to say; the caller holds the lock."""
        core = self.core
        while core.questions:
            question = core.questions.pop()
            self._ask(FIND, question, functools.partial(self._on_located, question["pid"]))
        if core.sends:
            batches: dict[NodeId, list[Bytes]] = {}
            for node, header, data in core.sends:
                length = (len(header) + len(data)).to_bytes(4)
                batches.setdefault(node, []).extend((length, header, data))
            core.sends.clear()
            for node, parts in batches.items():
                self._send_on(node, parts)
        if core.next_deadline() < self._sleep_until:
            self._ring()

    def write_soon(self) -> None:
        """Have the thread write what the core has to say, together with what follows at once."""
        self._ring()

    def ask(self, op: str, args: Mapping[str, object]) -> Any:
        """Return the value of the leader's answer, None when there is none; blocks."""
        answers: SimpleQueue[Any] = SimpleQueue()
        with self.lock:
            self._ask(op, args, answers.put)
        return answers.get()

    def close(self, is_patient: bool = True, is_final: bool = True) -> None:
        """End, after the peers have all that was sent if `is_patient`; they are told if `is_final`."""
        with self.lock:
            if self.error is not None:
                return
            self.core.flush(time.monotonic())
            self.write()
            if is_patient:
                self.changed.wait_for(lambda: self.error or self.core.is_flushed(), LINGER_S)
            if is_final:
                self._announce_closing()
                self.core.say_goodbye()
                self.write()
            self._fail(ConnectionLost("this session is closed; open another with swarm.connect()"))
        self._thread.join()

    def leave_behind(self) -> None:
        """Give up without a word: this is a forked child, which has no thread and must not use the links."""
        cast(Any, self.lock)._at_fork_reinit()
        self.error = self.error or ConnectionLost("this belongs to the process that forked this one")
        self._sleep_until = 0.0
        for link in self._links.values():
            link.stream.socket.close()
        self._links.clear()

    # The thread

    def _run(self) -> None:
        try:
            wait_s: float | None = 0.0
            while self.error is None:
                ready = self._selector.select(wait_s)
                with self.lock:
                    wait_s = self._turn(ready)
        except BaseException as error:  # those who wait have to hear of it
            with self.lock:
                self._fail(ConnectionLost(f"the channels ended by an error of their own: {error!r}"))
            raise
        finally:
            with self.lock:
                self._sleep_until = 0.0  # a last turn may have set it, and nobody may ring a closed bell
                for closed in [link.stream.socket for link in self._links.values()] + [
                    self._bell,
                    self._ringer,
                ]:
                    closed.close()
                self._links.clear()
                self._selector.close()

    def _turn(self, ready: list[tuple[selectors.SelectorKey, int]]) -> float | None:
        """Take what has come and what is due; return how long to sleep."""
        now, core = time.monotonic(), self.core
        self._sleep_until = 0.0
        for key, mask in ready:
            if key.data is None:
                self._bell.recv(4096)
            elif key.data in self._links:
                self._serve(key.data, mask, now)
        if now >= min(core.next_deadline(), self._announce_at):
            self._tend(now, now >= self._announce_at)
        if now >= self._watch_at and self.is_program and self._watch():
            self._watch_at = now + WATCH_S
        self._handle_events()
        self.write()
        self._notify()
        wake_at = self._watch_at if self._watch_at > now else now + MUTE_S
        due = self._sleep_until = min(core.next_deadline(), self._announce_at, wake_at)
        return max(due - now, 0.0)

    def _serve(self, node: NodeId, mask: int, now: float) -> None:
        link = self._links[node]
        if mask & selectors.EVENT_WRITE:
            link.stream.flush()
            if not link.stream.unsent_bytes:
                self._selector.modify(link.stream.socket, selectors.EVENT_READ, node)
        try:
            frames = link.receive()
        except ConnectionLost:
            self._drop_link(node)
            return
        for frame in frames:
            if not is_channel_frame(frame):
                with contextlib.suppress(DecodeError):
                    self._take_session_frame(frame)
                continue
            self.core.receive(frame, now)
            if frame[0] != DATA:
                self._handle_events()  # what follows a restart must not overtake the news of it
                self._take_shortcut(self.core.peers.get(Header(frame).source), now)

    def _handle_events(self) -> None:
        events = self.core.events
        if events:
            taken = events.copy()
            events.clear()
            for event in taken:
                for handler in self.handlers:
                    handler(event)

    def _tend(self, now: float, is_announcing: bool) -> None:
        self.core.handle_deadline(now)
        for pid in [pid for pid in self.rows if pid not in self.core.peers]:
            del self.rows[pid]
        if is_announcing:
            self._announce_at = now + ANNOUNCE_S
            self._ask(ANNOUNCE, {"pid": self.core.pid}, lambda _answer: None)
        oldest = next(iter(self._questions.values()), None)
        if oldest is not None and now > oldest[0] + MUTE_S and self._links and self.is_program:
            self._drop_link(next(iter(self._links)))

    def _notify(self) -> None:
        self.changed.notify_all()
        for waker in list(self.wakers):
            waker()

    def _ring(self) -> None:
        if self._sleep_until:
            self._sleep_until = 0.0
            self._ringer.send(b"!")

    def _fail(self, error: SwarmError) -> None:
        if self.error is None:
            self._ring()
            self.error = error
            self._give_up_questions()
            self._notify()

    # The leader

    def _ask(self, op: str, args: Mapping[str, object], answer: Answer) -> None:
        if not self._links or self.error is not None:
            answer(None)
            return
        request = next(self._requests)
        self._questions[request] = (time.monotonic(), answer)
        frame = pack_frame(CLIENT_CALL, CLIENT_STAMP, [request, op, dict(args)])
        self._send_frame(next(iter(self._links)), frame)

    def _announce_closing(self) -> None:
        """Tell the leader, for peers that have this program's pid and make contact too late for a goodbye."""
        if self._announce_at < math.inf:
            self._announce_at = math.inf
            answers: list[object] = []
            self._ask(ANNOUNCE, {"pid": self.core.pid, "is_closing": True}, answers.append)
            self.changed.wait_for(lambda: answers, CLOSING_S)

    def _give_up_questions(self) -> None:
        questions, self._questions = self._questions, {}
        for _, answer in questions.values():
            answer(None)

    def _take_session_frame(self, payload: bytes) -> None:
        frame = unpack_frame_untrusted(payload)
        body = Body(frame.body)
        if frame.kind == CLIENT_REPLY:
            question, is_ok = self._questions.pop(body.take_int(), None), body.take_bool()
            if question is not None:
                question[1](body.take_any() if is_ok else None)
        elif frame.kind == CLIENT_WELCOME and self.is_program:
            rows = [Body(row) for row in Body(frame.body[3:]).take_list() if isinstance(row, list)]
            found = [(row.take_bytes(), row.take_text(), row.take_text(), row.take_int()) for row in rows]
            self._places = {node: (host, port) for node, _, host, port in found}

    def _on_located(self, pid: bytes, row: dict[str, Any] | None) -> None:
        if row is not None:
            self.rows[pid] = row
        state, node = ("", NO_NODE) if row is None else (row["state"], row["node_id"])
        self.core.on_located(pid, state, node, time.monotonic())

    # Links

    def _send_frame(self, node: NodeId, frame: bytes) -> None:
        self._send_on(node, [len(frame).to_bytes(4), frame])

    def _send_on(self, node: NodeId, parts: list[Bytes]) -> None:
        link = self._links.get(node)
        if link is not None:
            was_stuck = link.stream.unsent_bytes
            link.send(parts)
            if link.stream.unsent_bytes and not was_stuck:
                self._selector.modify(link.stream.socket, selectors.EVENT_READ | selectors.EVENT_WRITE, node)
                self._ring()

    def _watch(self) -> bool:
        """Drop the links of silent nodes, if there is another node; return whether any link is in use."""
        is_in_use = False
        for node, silence in list(self._silences.items()):
            is_in_use |= silence.look()
            if silence.looks * WATCH_S >= PATIENCE_S and len(self._places) > 1:
                self._drop_link(node)
            elif silence.looks and not self._links[node].stream.unsent_bytes:
                nobody = bytes(len(self.core.pid))  # the node itself answers that it is absent
                header = pack_header(PROBE, 0, 0, (nobody, node, self.core.pid, node, 0, 0))
                self._send_frame(node, header)
        return is_in_use

    def _attach(self, node: NodeId) -> None:
        header = pack_header(ATTACH, 0, 0, (b"", node, self.core.pid, node, 0, 0))
        self._send_frame(node, header)

    def stream_to(self, node: NodeId) -> TlsStream | None:
        """Return the stream of the link to a node, None if there is none; the caller has the lock."""
        link = self._links.get(node)
        return None if link is None else link.stream

    def _add_link(self, node: NodeId, link: FramedStream) -> None:
        with self.lock:
            if self.error is not None or node in self._links:
                link.stream.socket.close()
                return
            self._links[node], self._silences[node] = link, Silence(link.stream)
            self._selector.register(link.stream.socket, selectors.EVENT_READ, node)
            if self._is_attached:
                self._attach(node)
            self._use_links()
            self._ring()

    def _use_links(self) -> None:
        now = time.monotonic()
        self.core.set_links(list(self._links), now)
        if self._announce_at < math.inf:
            self._announce_at = now

    def _drop_link(self, node: NodeId) -> None:
        was_first = node == next(iter(self._links))
        link = self._links.pop(node)
        del self._silences[node]
        self._selector.unregister(link.stream.socket)
        link.stream.socket.close()
        self._use_links()
        if was_first:
            self._give_up_questions()
        if not self._links:
            threading.Thread(target=self._come_back, args=(node,), name="swarm dial", daemon=True).start()

    def _come_back(self, lost: NodeId) -> None:
        """Dial until some node takes a link; the one that was lost comes last."""
        give_up_at, pause_s = time.monotonic() + GIVE_UP_S, 0.05
        others = [place for node, place in self._places.items() if node != lost]
        while self.error is None and not self._links:
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, RETRY_MAX_S)
            try:
                reach = self._reach.renewed()
                if reach is not self._reach:
                    self._reach, self._context = reach, reach.credentials.client_context(ALPN_CHANNEL)
                own = reach.node_addresses() if self.is_program else []
                self._add_link(*dial_any([*others, *own, *self._addresses], self._context))
            except SwarmError as error:
                if time.monotonic() > give_up_at:
                    with self.lock:
                        self._fail(ConnectionLost(f"the connection to the mesh was lost: {error}"))

    def _take_shortcut(self, peer: Peer | None, now: float) -> None:
        """Begin to dial the node of a process."""
        if peer is None or not peer.is_present or not peer.run >> START_SHIFT or peer.node in self._links:
            return
        place = self._places.get(peer.node)
        if place is not None and now >= self._dial_at.get(peer.node, 0.0) and len(self._links) < LINKS_MAX:
            self._dial_at[peer.node] = now + REDIAL_S
            threading.Thread(target=self._dial, args=(place,), name="swarm dial", daemon=True).start()

    def _dial(self, place: Address) -> None:
        with contextlib.suppress(ConnectFailed):  # its messages go on through the first node
            self._add_link(*dial_any([place], self._context))
