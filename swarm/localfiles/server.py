"""The program's side: its shares, and the thread that answers tasks through a channel endpoint."""

from __future__ import annotations

import errno
import os
import secrets
import threading
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, Final, final

from swarm.channels.endpoint import DELIVERED, Event
from swarm.core.errors import LocalProtocolError
from swarm.core.ids import JOB_ID_SIZE, NodeId
from swarm.localfiles.access import Access, Reply, os_error
from swarm.localfiles.messages import MAY_DEFLATE, error_row, packed, unpacked
from swarm.net.streams.compression import Compression, deflate
from swarm.net.streams.tls import is_same_host
from swarm.wire.channel_frames import CALLS

if TYPE_CHECKING:
    from swarm.client.processes.mailbox import Site

ENDED: Final = "the share has ended; keep it open until its tasks are done"

servers: Final[dict[bytes, Server]] = {}
"""Those of this process by pid, also closed ones."""
_starting: Final = [threading.Lock()]


@final
class Server:
    """Serves the shares of one session, until that is closed.

    Attributes:
        pid: of its endpoint.
    """

    def __init__(self, site: Site) -> None:
        from swarm.client.processes.mailbox import new_post

        self.pid: Final = os.urandom(JOB_ID_SIZE)
        self.site: Site | None = site
        self._shares: dict[str, Access] = {}
        self._lock = threading.RLock()  # the garbage collector may end a share
        self._requests: SimpleQueue[Event | None] = SimpleQueue()
        self._compressions: Final[dict[NodeId, Compression]] = {}
        self._post: Any = new_post(*site.locate(), self.pid, is_program=True)
        self._post.handlers.append(self._on_event)
        self._post.announce()
        self._thread = threading.Thread(target=self._run, name="swarm local files", daemon=True)
        self._thread.start()
        site.on_close.append(self._close)
        servers[self.pid] = self

    def begin(self) -> str:
        """Return the token of a new share, which allows nothing yet."""
        token = secrets.token_hex(16)
        with self._lock:
            self._shares[token] = Access()
        return token

    def allow(self, token: str, path: str, is_writable: bool) -> None:
        """Add a path to a share."""
        with self._lock:
            self._access(token, path).allow(path, is_writable)

    def end(self, token: str) -> None:
        """End a share; harmless the second time."""
        with self._lock:
            if token in self._shares:
                self._shares.pop(token).close()

    def perform(self, token: str, operation: str, path: str, options: dict[str, Any], data: Any) -> Reply:
        """See `Access.perform`."""
        with self._lock:
            return self._access(token, path).perform(operation, path, options, [data] if len(data) else [])

    def _access(self, token: str, path: str) -> Access:
        if token not in self._shares:
            raise os_error(errno.EACCES, path, ENDED)
        return self._shares[token]

    def _on_event(self, event: Event) -> None:
        if event.kind == DELIVERED and event.port == CALLS:
            self._requests.put(event)

    def _run(self) -> None:
        from swarm.client.processes.requests import send_reply

        post = self._post
        while (event := self._requests.get()) is not None:
            try:
                (token, operation, path, options), given = unpacked(event.parts)
                value, data = self.perform(token, operation, path, options, given)
                may_deflate = operation == "read" and bytes(given) == MAY_DEFLATE
                if may_deflate and self._is_worth_compressing(event.peer.node, data):
                    reply = packed([None, value, len(data)], deflate([data]))
                else:
                    reply = packed([None, value], data)
            except OSError as error:
                reply = packed([error_row(error), None])
            except (
                ValueError,
                TypeError,
                OverflowError,
                RecursionError,
            ) as error:  # a zero byte in a path, say
                reply = packed([["EINVAL", str(error)], None])
            send_reply(post, event, reply)

    def _is_worth_compressing(self, node: NodeId, data: bytes) -> bool:
        compression = self._compressions.setdefault(node, Compression())
        with self._post.lock:
            stream = self._post.stream_to(node)
            if stream is not None:
                if is_same_host(stream):
                    return False
                compression.look(stream)
        return compression.wants(len(data), data)

    def _close(self) -> None:
        if servers.get(self.pid) is not self:  # in a forked child
            return
        self._requests.put(None)
        self._thread.join()
        for token in list(self._shares):
            self.end(token)
        self._post.close(is_patient=False)
        self.site = self._post = None


def server_for(mesh: Any) -> Server:
    """Return the server of a mesh, which is started when it is first needed; None is the innermost mesh.

    Raises:
        LocalProtocolError: no mesh is open.
        ConnectFailed: no node takes a link.
    """
    from swarm.client.mesh import current_mesh, open_meshes

    mesh = getattr(mesh, "sync", mesh) or current_mesh()  # a mesh of `swarm.aio` wraps one
    if mesh not in open_meshes:
        raise LocalProtocolError(f"{mesh!r} is no open mesh; share files inside `with swarm.connect():`")
    site = mesh.spawner.site
    with _starting[0]:
        return next((server for server in servers.values() if server.site is site), None) or Server(site)


def _forget_in_child() -> None:
    servers.clear()
    _starting[0] = threading.Lock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_in_child)
