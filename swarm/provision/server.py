"""The process that installs swarm on the machines that paste one line, until that expires.

`swarm.provision.offer` starts it. Its standard input has an `Order` with the greeting, to which it answers
where it listens, and then the wheels. It reports on standard error.

A machine gets the greeting, and the script through TLS. The rest is a line of JSON for each message:

    machine: {key, platform}
    server:  {doing} any number of times, then {error} or {wheels, pythons, invitation, warning}
    machine: {file} any number of times, each answered with its bytes; then {error}, which is "" for success
"""

from __future__ import annotations

import contextlib
import errno
import hmac
import json
import os
import pickle
import shutil
import signal
import socket
import sys
import threading
import time
from collections.abc import Iterator
from io import BufferedRWPair
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from swarm.client.connection.known_nodes import KnownNodes
from swarm.core.errors import SwarmError
from swarm.core.ids import Address
from swarm.formats.terminal import printable
from swarm.home.api_client import call_local
from swarm.home.certificate import server_context
from swarm.home.directory import Home
from swarm.net.security.invitation import Invitation
from swarm.net.security.keys import fingerprint_of
from swarm.net.sockets import DISCOVERY_PORT, PORT, limit_segments
from swarm.provision.bootstrap import PATIENCE_S, progress, send
from swarm.provision.firewalls import how_to_open
from swarm.provision.python_source import PythonSource
from swarm.provision.wheel_choice import InstallError, Platform
from swarm.provision.wheelhouse import CACHE, Wheelhouse, complete, download_target

SCRIPT: Final = "install.py"
CERTIFICATE: Final = "certificate.pem"
CONNECTIONS_MAX: Final = 64
SILENCE_S: Final = 60.0
"""After which a machine that has not shown the key is dropped."""
PORTS: Final = range(DISCOVERY_PORT, DISCOVERY_PORT + 10)
"""The TCP ports for lines that the manual's firewall rules open. No node takes the first."""
UNHEARD_S: Final = 90.0
"""After which the owner is told that no machine has connected."""
_LOOK_S: Final = 1.0
_GOSSIP_S: Final = 5.0
_MESSAGE_SIZE_MAX: Final = 8192


class Order(NamedTuple):
    """What a server hands out, and to whom.

    Attributes:
        folder: a private folder, which the server removes when it ends.
        home: of the member; the server also ends when it is deleted.
        invitations: for each host at which machines may reach the server, the one that they then get.
        expires: seconds since 1970.
        offline: whether to download nothing.
        python: for the machines to use in place of their own.
        key: what a machine must show.
        host: the address to listen on.
        port: 0 for the first free one of `PORTS`, else any.
    """

    folder: Path
    home: Path
    invitations: dict[str, str]
    expires: float
    offline: bool
    python: PythonSource | None
    key: str
    host: str
    port: int


@final
class _Server:
    def __init__(self, order: Order, greeting: bytes) -> None:
        self._order = order
        self._greeting = greeting
        self._script = (order.folder / SCRIPT).read_bytes()
        self._tls = server_context(order.folder / CERTIFICATE, None)[0]
        self._room = threading.Semaphore(CONNECTIONS_MAX)
        self._guests: set[socket.socket] = set()
        self._has_node = Home(order.home).mesh.exists()
        self._members = set(self._living())
        self._newcomers: list[Address] = []
        self._is_heard = False
        self.wheels: Wheelhouse = {}
        self.wheels_lock: Final = threading.Lock()

    def serve(self, listener: socket.socket) -> None:
        """Accept machines until the offer has expired and they are done, or the member's home is gone."""
        listener.settimeout(_LOOK_S)
        while self._order.home.exists() and (time.time() < self._order.expires or self._guests):
            if self._room.acquire(timeout=_LOOK_S):
                try:
                    threading.Thread(target=self._answer, args=listener.accept(), daemon=True).start()
                except OSError:
                    self._room.release()
            if self._guests:
                for node, name in self._living().items():
                    if node not in self._members:
                        self._members.add(node)
                        _report(f"{name} has joined")

    def report_silence(self, port: int) -> None:
        """Name the firewall if nobody has connected, since only the machine that was stopped can tell."""
        if not self._is_heard:
            order = how_to_open(port) or f"open TCP port {port}"
            _report(f"no machine has connected yet; if this computer's firewall has stopped one, {order}")

    def _living(self) -> dict[str, str]:
        try:
            rows = call_local(Home(self._order.home), "nodes")
        except (SwarmError, OSError):  # its machines can still join through other members
            return {}
        return {row["id"]: row["name"] for row in rows if row["state"] == "alive"}

    def _answer(self, plain: socket.socket, address: Any) -> None:
        with plain, contextlib.suppress(OSError, ValueError, LookupError, TypeError):
            self._is_heard = True
            plain.settimeout(SILENCE_S)
            plain.sendall(self._greeting)
            with self._tls.wrap_socket(plain, server_side=True) as secure, secure.makefile("rwb") as stream:
                secure.sendall(self._script)
                hello = json.loads(stream.readline(_MESSAGE_SIZE_MAX))
                if not hmac.compare_digest(hello["key"], self._order.key):
                    send(stream, error="the key at the end of the line is wrong or cut off; copy it again")
                elif time.time() >= self._order.expires:
                    send(stream, error="the line has expired; run `swarm invite --install` again")
                else:
                    self._welcome(secure, stream, Platform(*hello["platform"]), address[0])
        self._room.release()

    def _welcome(self, secure: socket.socket, stream: BufferedRWPair, platform: Platform, host: str) -> None:
        secure.settimeout(PATIENCE_S)
        self._guests.add(secure)
        _report(f"installing on {host} ({platform})")
        error = "the connection was lost"
        try:
            error = self._install(stream, platform, secure.getsockname()[0], host)
            if self._has_node:
                time.sleep(0 if error else _GOSSIP_S)  # until this member has heard of it
            elif not error:
                _report(f"{host} has joined")
        except InstallError as failure:
            send(stream, error=(error := str(failure)))
        finally:
            if error:
                _report(f"{host} has not joined: {error}")
            self._guests.remove(secure)

    def _install(self, stream: BufferedRWPair, platform: Platform, own_host: str, host: str) -> str:
        """Send a machine what it asks for, and return its error."""
        pythons, warning, invitations = {}, "", self._order.invitations
        with self.wheels_lock:
            if source := self._order.python:
                if not platform.glibc or platform.machine not in source.machines:
                    raise InstallError(
                        f"this line has a Python for Linux with glibc on {' and '.join(source.machines)}, "
                        f"and this is {platform}; run `swarm invite --install` without --python"
                    )
                with _doing(stream, f"fetching Python {source.version} for {platform.machine}"):
                    pythons = dict([source.archive_for(platform.machine)])
                platform = platform._replace(python=source.version)
            if not self._order.offline and (target := download_target(self.wheels, platform)):
                with _doing(stream, f"downloading wheels for {platform}"):
                    if not complete(self.wheels, [target], self._order.home / CACHE, download=True):
                        warning = "the member could not download some wheels; trying without them"
            wheels = dict(self.wheels)
            invitation = invitations.get(own_host) or next(iter(invitations.values()))
            if not self._has_node:
                invitation = self._introduce(invitation, host)
        send(stream, wheels=list(wheels), pythons=list(pythons), invitation=invitation, warning=warning)
        files = {wheel.file: wheels[wheel] for wheel in wheels}
        files |= {build.file: pythons[build] for build in pythons}
        while "file" in (asked := json.loads(stream.readline(_MESSAGE_SIZE_MAX))):
            with files[asked["file"]].open("rb") as file:
                shutil.copyfileobj(file, stream)
            stream.flush()
        return str(asked["error"])

    def _introduce(self, invitation: str, host: str) -> str:
        """Add the machines before this one to its invitation, and tell this computer's clients of it.

        Without a node here, that is how they all meet on a network that drops multicast.
        """
        given = Invitation.from_text(invitation)
        others = [address for address in [*self._newcomers, *given.addresses] if address[0] != host]
        self._newcomers.append((host, PORT))
        KnownNodes(Home(self._order.home), fingerprint_of(given.secret)).add([(host, PORT)])
        return given.placed(others).to_text()


@contextlib.contextmanager
def _doing(stream: BufferedRWPair, text: str) -> Iterator[None]:
    """Show at both ends what the server does."""
    send(stream, doing=text)
    try:
        with progress(printable(text)):
            yield
    except OSError as error:
        raise InstallError(f"the member cannot write {error.filename}: {error.strerror}") from None


def _report(text: str) -> None:
    with contextlib.suppress(OSError):  # the terminal may be closed by now
        print(f"\r\x1b[Kswarm: {printable(text)}\r", file=sys.stderr, flush=True)


def _listen(host: str, port: int) -> socket.socket:
    """Return the socket for an order; raises OSError or UnicodeError."""
    family = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0][0]
    for usual in () if port else PORTS:
        try:
            return socket.create_server((host, usual), family=family)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
    return socket.create_server((host, port), family=family)


def _answer(**fields: object) -> None:
    print(json.dumps(fields), flush=True)


def main() -> None:
    """Serve the order on standard input; end at once if no wheels follow it."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    order, greeting = pickle.load(sys.stdin.buffer)
    try:
        try:
            listener = _listen(order.host, order.port)
        except (OSError, UnicodeError) as error:
            _answer(error=str(getattr(error, "strerror", error)).partition(" (while")[0])
            return
        limit_segments(listener, order.host)
        port = listener.getsockname()[1]
        server = _Server(order, greeting)
        serving = threading.Thread(target=server.serve, args=(listener,), daemon=True)
        with server.wheels_lock:
            serving.start()
            # On Windows the parent knows only the pid of its virtual environment's launcher.
            _answer(pid=os.getpid(), port=port, is_ipv6=listener.family == socket.AF_INET6)
            server.wheels = pickle.load(sys.stdin.buffer)
        serving.join(UNHEARD_S)
        if serving.is_alive():
            server.report_silence(port)
        serving.join()
    except EOFError:
        pass
    finally:
        shutil.rmtree(order.folder, ignore_errors=True)
