"""Answers what tasks ask of the program that submitted them: files and packages that were not sent ahead.

A *ticket* is in the environment of each such task: the pid of the desk's endpoint, a token that admits to it,
and the public key with which it signs replies. So a task's signature also covers all that it fetches later.

A request is the token, a topic, a zero byte and a payload. A reply is a signature, a byte that is 1 for
success, and the answer or the text of an error.
"""

from __future__ import annotations

import contextlib
import hmac
import os
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Final, final

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from swarm.channels.endpoint import DELIVERED, Event, Peer
from swarm.client.processes.mailbox import Site, new_post
from swarm.client.processes.post import Post
from swarm.client.processes.requests import own_link, send_reply
from swarm.core.errors import ConnectFailed, SwarmError
from swarm.core.ids import JOB_ID_SIZE
from swarm.wire.channel_frames import CALLS
from swarm.wire.facts import digest_of
from swarm.wire.processes import EXITED
from swarm.workspace.errors import ClientGone, ClientRefused

_TOKEN_SIZE: Final = 16
_SIGNATURE_SIZE: Final = 64
_RETRY_S: Final = 1.0
_AWAY_S: Final = 5.0


@final
class Desk:
    """The desk of one session; it has no connection before the first ticket.

    Attributes:
        handlers: return the answer to a payload, by topic. Each request has a thread of its own, and may
            come twice.
    """

    def __init__(self, site: Site) -> None:
        self.handlers: Final[dict[str, Callable[[bytes], bytes]]] = {}
        self._site = site
        self._pid, self._token = os.urandom(JOB_ID_SIZE), os.urandom(_TOKEN_SIZE)
        self._key = Ed25519PrivateKey.generate()
        self._post: Post | None = None
        self._thread: threading.Thread | None = None
        self._lock = threading.Lock()
        self._closed = threading.Event()

    def ticket(self) -> bytes:
        """Begin to listen, and return what tasks need to ask here."""
        with self._lock:
            if self._thread is None:
                self._thread = threading.Thread(target=self._listen, name="swarm desk", daemon=True)
                self._thread.start()
                self._site.on_close.append(self._close)
        return self._pid + self._token + self._key.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw)

    def _listen(self) -> None:
        """Keep an endpoint: one gives up when this computer is offline for minutes."""
        while True:
            if self._post is None or self._post.error is not None:
                with contextlib.suppress(SwarmError):
                    self._post = new_post(*self._site.locate(), self._pid, is_program=True)
                    self._post.handlers.append(partial(self._take, self._post))
                    self._post.announce()
            if self._closed.wait(_RETRY_S):
                break
        if self._post is not None:
            self._post.close(is_patient=False)

    def _take(self, post: Post, event: Event) -> None:
        if event.kind == DELIVERED and event.port == CALLS:
            threading.Thread(target=self._answer, args=(post, event), name="swarm desk", daemon=True).start()

    def _answer(self, post: Post, event: Event) -> None:
        request = b"".join(event.parts)
        topic, _, payload = request[_TOKEN_SIZE:].partition(b"\0")
        handler = self.handlers.get(topic.decode(errors="replace"))
        body = b"\0the submitting program does not offer that"
        if handler is not None and hmac.compare_digest(request[:_TOKEN_SIZE], self._token):
            try:
                body = b"\1" + handler(payload)
            except Exception as error:  # else the task would wait for ever
                body = b"\0" + (str(error) or repr(error)).encode(errors="backslashreplace")
        send_reply(post, event, [self._key.sign(digest_of(request) + digest_of(body)), body])

    def _close(self) -> None:
        self._closed.set()
        if self._thread is not None:
            self._thread.join(3 * _RETRY_S)


def ask_desk(ticket: bytes, topic: str, payload: bytes, on_wait: Callable[[bool], object]) -> bytes:
    """In a task: return a desk's answer, for as long as that takes.

    Every few seconds, `on_wait` is told whether the desk is away, as opposed to busy or behind a slow link.

    Raises:
        ClientGone: its session has ended, or its program was killed.
        ClientRefused: its handler has raised an error, or the reply is not its own.
    """
    pid, key = ticket[:JOB_ID_SIZE], ticket[JOB_ID_SIZE + _TOKEN_SIZE :]
    request = ticket[JOB_ID_SIZE : -len(key)] + topic.encode() + b"\0" + payload
    began_s = time.monotonic()

    def report(peer: Peer | None) -> None:
        silent_since = peer.silent_since if peer is not None and peer.is_present else began_s
        on_wait(time.monotonic() - max(silent_since, began_s) >= _AWAY_S)

    while True:
        with contextlib.suppress(ConnectFailed):  # the node is restarting
            link = own_link.current()
            sent = link.send(pid, [request])
            if reply := b"".join(link.wait(sent, partial(report, sent.peer))):
                break
            if sent.peer.fate == EXITED or link.post.rows.get(pid, {}).get("is_gone"):
                raise ClientGone("the program that submitted the work has ended")
            own_link.renew(link)  # this one does not look for a peer that it has given up
        report(None)
        time.sleep(_RETRY_S)
    signature, body = reply[:_SIGNATURE_SIZE], reply[_SIGNATURE_SIZE:]
    try:
        Ed25519PublicKey.from_public_bytes(key).verify(signature, digest_of(request) + digest_of(body))
    except InvalidSignature:
        raise ClientRefused("the reply is not from the program that submitted the work") from None
    if body[:1] != b"\1":
        raise ClientRefused(body[1:].decode(errors="replace"))
    return body[1:]
