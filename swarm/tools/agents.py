"""An agent is a process on a node that runs functions for its client, each with a stream of bytes both ways.

All streams share one pair of channels. Each has its own window, so one that is not read stalls no other.
A message is the stream's number, a kind, and the rest.
"""

from __future__ import annotations

import contextlib
import itertools
import pickle
import struct
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from queue import SimpleQueue
from typing import Any, Final, final

from swarm.client.mesh import Mesh
from swarm.client.node_rows import why_not_callable, why_unavailable
from swarm.client.processes.channels import presence
from swarm.client.processes.mailbox import current_mailbox
from swarm.core.errors import SwarmError
from swarm.processes import Receiver, Sender, parent_pid

END: Final = 0
DATA: Final = 1
ERRORS: Final = 2
VALUE: Final = 3
"""The kinds that a stream delivers in order: end of input, bytes, standard error, and a pickle."""
_OPEN, _CLOSE, _CREDIT, _CONTROL = range(4, 8)
_HEADER: Final = struct.Struct("!IB")

CHUNK_BYTES: Final = 256 * 1024
WINDOW_BYTES: Final = 2 * 1024 * 1024
LOOK_S: Final = 0.2
ABSENT_S: Final = 1.0
"""How long a client may be without a link to a node that lives, before its agent ends."""
SILENT_S: Final = 2.0
"""After which the mesh is asked about the node of an agent."""
ASK_S: Final = 0.7


class NodeLost(SwarmError):
    """The agent on a node has ended, or cannot be reached; `node` is the name of the node."""

    node = ""


def in_thread(function: Callable[..., object], *args: Any) -> threading.Thread:
    """Run a function in a daemon thread, which ends quietly when its file, socket or stream does."""

    def run() -> None:
        with contextlib.suppress(OSError, SwarmError):
            function(*args)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


@final
class Stream:
    """One end of a stream. Iterating yields (kind, bytes) until either end has closed it.

    Attributes:
        controls: values that overtake the data, such as signals; None follows the last.
        closed: set when it is closed; data may still be unread.
    """

    def __init__(self, link: _Link, number: int) -> None:
        self._link, self._number = link, number
        self.controls: Final[SimpleQueue[Any]] = SimpleQueue()
        self.closed: Final = threading.Event()
        self._unread: Final[SimpleQueue[tuple[int, memoryview] | None]] = SimpleQueue()
        self._changed: Final = threading.Condition()
        self._credit_bytes, self._read_bytes = WINDOW_BYTES, 0
        self._outcome: object = None

    def send(self, kind: int, data: bytes = b"") -> None:
        """Send bytes, waiting while the other end has a window of them unread; BrokenPipeError if closed."""
        with self._changed:
            self._changed.wait_for(lambda: self._credit_bytes > 0 or self.closed.is_set())
            self._credit_bytes -= len(data)
        if self.closed.is_set():
            raise BrokenPipeError("the stream is closed")
        self._link.send(self._number, kind, data)

    def control(self, value: object) -> None:
        """Put a value into the other end's `controls`."""
        self._link.send(self._number, _CONTROL, pickle.dumps(value))

    def close(self, outcome: object = None) -> None:
        """Close both directions, and give the other end a result or an error."""
        if not self.closed.is_set():
            self._link.send(self._number, _CLOSE, pickle.dumps(outcome))
            self.on_closed(None)

    def result(self) -> Any:
        """Wait until it is closed, and return what the function on the node has returned.

        Raises:
            NodeLost: the agent has gone.
            SwarmError: the function has failed.
        """
        self.closed.wait()
        if isinstance(self._outcome, SwarmError):
            raise self._outcome
        return self._outcome

    def __iter__(self) -> Iterator[tuple[int, memoryview]]:
        for kind, data in iter(self._unread.get, None):
            self._read_bytes += len(data)
            if self._read_bytes >= WINDOW_BYTES // 4:
                self._link.send(self._number, _CREDIT, self._read_bytes.to_bytes(4))
                self._read_bytes = 0
            yield kind, data
        self._unread.put(None)  # for the next iteration

    def on_message(self, kind: int, data: memoryview) -> None:
        """Take what the other end has sent."""
        if kind == _CREDIT:
            with self._changed:
                self._credit_bytes += int.from_bytes(data)
                self._changed.notify_all()
        elif kind == _CONTROL:
            self.controls.put(pickle.loads(data))
        elif kind == _CLOSE:
            self.on_closed(pickle.loads(data))
        else:
            self._unread.put((kind, data))

    def on_closed(self, outcome: object) -> None:
        """Wake everybody who waits."""
        with self._changed:
            if self._link.streams.pop(self._number, None):
                self._outcome = outcome
                self.closed.set()
                self._unread.put(None)
                self.controls.put(None)
                self._changed.notify_all()


@final
class _Link:
    def __init__(self, pid: object) -> None:
        self.streams: Final[dict[int, Stream]] = {}
        self.sender: Final = Sender(pid)
        self.receiver: Final = Receiver(pid)

    def send(self, number: int, kind: int, data: bytes) -> None:
        with contextlib.suppress(SwarmError):  # the reader hears of it too, and closes all streams
            self.sender.enqueue(_HEADER.pack(number, kind) + data)

    def read(self) -> bool:
        """Hand on one message; return whether one came within `LOOK_S`."""
        try:
            message = self.receiver.recv(LOOK_S)
        except TimeoutError:
            return False
        number, kind = _HEADER.unpack_from(message)
        data = memoryview(message)[_HEADER.size :]
        if kind == _OPEN:
            self.streams[number] = Stream(self, number)
            in_thread(_serve_stream, self.streams[number], data)
        elif stream := self.streams.get(number):
            stream.on_message(kind, data)
        return True


def _serve_stream(stream: Stream, request: memoryview) -> None:
    try:
        function, args = pickle.loads(request)
        outcome = function(stream, *args)
    except Exception as error:  # noqa: BLE001 - the client shows it
        outcome = SwarmError(str(error) if isinstance(error, (SwarmError, OSError)) else repr(error))
    stream.close(outcome)


def agent() -> None:
    """Be an agent until the client has gone; the node then kills whatever this process has started."""
    link, seen_at = _Link(parent_pid()), None
    with contextlib.suppress(SwarmError):
        while seen_at is None or time.monotonic() < seen_at + ABSENT_S or presence(link.receiver)[0]:
            if link.read() or presence(link.receiver)[0]:
                seen_at = time.monotonic()
    current_mailbox().close(is_patient=False)  # else it would wait a minute for acknowledgements


@final
class Agent:
    """The client's side of a process that runs :func:`agent`.

    Args:
        mesh: to which it belongs.
        node: its row of :meth:`swarm.Mesh.nodes`.
        pid: of the process; by default one is started that reserves no core.
        patience_s: how long it may be silent while the mesh does not vouch for its node.

    Attributes:
        lost: why it has gone, None while it has not.

    Raises:
        SwarmError: the node runs no tasks at present, or none of this client.
    """

    def __init__(
        self, mesh: Mesh, node: Mapping[str, Any], pid: object = None, patience_s: float = 15.0
    ) -> None:
        self.node: Final = node
        self.lost: NodeLost | None = None
        self._mesh, self._patience_s = mesh, patience_s
        if pid is None:
            if reason := why_not_callable(mesh, node):
                raise SwarmError(f"{node['name']}: {reason}")
            pid = mesh.options(cpus=0, tags=[f"id={node['id']}"]).spawn(agent).pid
        self._link, self._numbers, self._lock = _Link(pid), itertools.count(), threading.Lock()
        in_thread(self._read)

    def open(self, function: Callable[..., object], *args: Any) -> Stream:
        """Run ``function(stream, *args)`` in a thread there, and return this end of the stream.

        The function belongs to swarm, since it is sent by name. Its return closes the stream.
        """
        with self._lock:
            number = next(self._numbers)
            stream = self._link.streams[number] = Stream(self._link, number)
            if self.lost:
                stream.on_closed(self.lost)
        self._link.send(number, _OPEN, pickle.dumps((function, args)))
        return stream

    def _read(self) -> None:
        reason, ask_at, is_heard = "", time.monotonic() + SILENT_S, False
        try:
            while not reason:
                if not self._link.read() and time.monotonic() >= ask_at:
                    is_present, silent_s = presence(self._link.receiver)
                    is_heard |= is_present
                    if silent_s >= SILENT_S or not is_heard:
                        reason = self._why_lost(is_heard, silent_s)
                        ask_at = time.monotonic() + ASK_S
        except SwarmError as error:
            reason = str(error)
        with self._lock:
            self.lost = NodeLost(f"lost {self.node['name']}: {reason}")
            self.lost.node = self.node["name"]
            for stream in list(self._link.streams.values()):
                stream.on_closed(self.lost)

    def _why_lost(self, is_heard: bool, silent_s: float) -> str:
        """Return why there is no point in waiting. An agent that its node's owner has paused may go on."""
        with contextlib.suppress(TimeoutError):
            rows = self._mesh.call("nodes", timeout=ASK_S)
            row = next((row for row in rows if row["id"] == self.node["id"]), None)
            if not is_heard or row is None or row["state"] != "suspect":
                return "" if is_heard and row and row["state"] == "alive" else why_unavailable(row)
        return f"the node has not answered for {silent_s:.0f} s" if silent_s >= self._patience_s else ""
