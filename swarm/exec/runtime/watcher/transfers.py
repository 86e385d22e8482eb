"""What the watcher asks of others: the client, other nodes, and its own node."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, final

from swarm.exec.ipc.downloads import keep_to_rates, why_none
from swarm.serialization.folders.directories import pack_directory
from swarm.wire.codec import pack
from swarm.wire.executor_frames import RANGE
from swarm.workspace.errors import (
    ClientGone,
)
from swarm.workspace.source import WRITES
from swarm.workspace.tracer import Tracer
from swarm.workspace.tracer_process import receive, send

_PIECE_BYTES: Final = 2 * 1024 * 1024


class ClientAccess(NamedTuple):
    """The functions of `swarm.exec.runtime.client_requests` by which the watcher reaches the mesh."""

    ask_desk: Callable[[bytes, str, bytes, str, Callable[[str, bool], object]], bytes]
    ask_peer: Callable[..., bytes]


class Waiting(NamedTuple):
    """To the executor: what its task waits for, "" when that is over, and whether the client is away."""

    text: str
    is_away: bool


class NodeRequest(NamedTuple):
    """To the executor, which asks its node: a frame of `swarm.wire.executor_frames`."""

    kind: int
    fields: list[object]


@final
class Transfers:
    """The tracer goes on with other processes while these wait.

    Args:
        shared: the folder that the node's executors share, which has the owner's rules for transfers.
        side: the socket to the executor's thread.
        is_stopped: returns whether the node wants the running command to stop.

    Attributes:
        ticket: of the job, for its client's desk.
    """

    def __init__(
        self,
        access: ClientAccess,
        tracer: Tracer,
        shared: Path,
        side: socket.socket,
        is_stopped: Callable[[], bool],
    ) -> None:
        self.ticket = b""
        self._access = access
        self._tracer = tracer
        self._shared = shared
        self._side = side
        self._is_stopped = is_stopped
        self._started = time.time()

    def ask_client(self, topic: str, payload: bytes, name: str, may_wait: bool = True) -> bytes:
        """Return the client's answer; `name` is what is asked for.

        Raises:
            ClientGone, ClientRefused: as `ask_client`. A client that is away is gone, unless this `may_wait`.
        """
        if self.ticket and (reason := why_none(self._shared)):
            raise PermissionError(f"the owner of this node forbids transfers now ({name}): {reason}")
        tell = self._tell_waiting if may_wait else _give_up_if_away
        ask = partial(self._access.ask_desk, self.ticket, topic, payload, name, tell)
        answer = self._tracer.run_blocking(ask)
        keep_to_rates(self._shared, len(payload), len(answer))
        return answer

    def ask_peer(self, *place: object) -> bytes:
        """Return content that the client has already sent to another node, b"" if that does not give it."""
        records = self._tracer.run_blocking(partial(self._access.ask_peer, *place))
        keep_to_rates(self._shared, 0, len(records))
        return records

    def ask_node(self, kind: int, *fields: object) -> object:
        """Return the node's answer to a frame."""
        self.tell(NodeRequest(kind, list(fields)))
        (answer,) = self._tracer.run_blocking(partial(receive, self._side)) or ["it is stopping"]
        return answer

    def fetch_range(self, place: bytes, start: int, size: int) -> bytes:
        """Return a part of a layer that other nodes have; raises OSError."""
        answer = self.ask_node(RANGE, start, size, place)
        if not isinstance(answer, bytes):
            raise OSError(f"the files of earlier steps do not arrive: {answer}")
        return answer

    def upload(self, folder: Path, comment: str, about: list[object]) -> None:
        """Send the client what a function wrote, given `pack_originals` of it, and which attempt that was."""
        packed = folder.with_suffix(".tar")
        try:
            pack_directory(folder, packed, comment, self._started)
            with packed.open("rb") as file:
                for offset in range(0, size := packed.stat().st_size, _PIECE_BYTES):
                    piece = pack([*about, offset, size, file.read(_PIECE_BYTES)])
                    self.ask_client(WRITES, piece, "to return the files that it wrote")
        finally:
            packed.unlink(missing_ok=True)

    def tell(self, message: Waiting | NodeRequest | Exception) -> None:
        """Send the executor's thread a message, a `Warning`, or why its task has been killed."""
        send(self._side, message)

    def _tell_waiting(self, text: str, is_away: bool) -> None:
        if text and self._is_stopped():
            raise ClientGone("the task was stopped")  # its files cannot be stored while the tracer waits
        self.tell(Waiting(text, is_away))


def _give_up_if_away(_text: str, is_away: bool) -> None:
    if is_away:
        raise ClientGone("it does not answer")
