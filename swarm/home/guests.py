"""What a node gives to its tasks instead of its home: the folder `Home.guests`.

Functions and scripts may be clients of the mesh. In this folder functions find a client's login, which has
no secret. Scripts find the home of the node in ``SWARM_HOME``, with the secret of the mesh in it; on a node
that isolates its tasks they get this folder, too, and in it the port and token of the local API
(`swarm.daemon.api.server`), which answers tasks only what a client may know.
"""

from __future__ import annotations

import os
import shutil
import socket
import struct
from collections.abc import Callable
from typing import Final, final

import trio

from swarm.core.ids import Address
from swarm.exec.isolation.limits import ISOLATED, Limits
from swarm.exec.isolation.usage import descends_from, is_confined
from swarm.home.directory import MODE_DIRECTORY, Home, write_private
from swarm.net.security.invitation import Invitation

_CREDENTIALS: Final = struct.Struct("3i")
"""Process, user and group of a peer, as SO_PEERCRED tells them."""


def make_guest_home(home: Home, invitation: Invitation, own: Address, limits: Limits) -> None:
    """Make the folder anew, with a login; on a node that isolates tasks the API adds its address.

    Args:
        home: of the node.
        invitation: of the mesh, with the secret; the login that is made of it has none.
        own: where this host reaches the node.
        limits: say whether tasks are isolated.

    Raises:
        StorageError: it cannot be written.
    """
    if limits.sandbox != ISOLATED:
        shutil.rmtree(home.guests, ignore_errors=True)  # with what isolated tasks were told
    home.guests.mkdir(mode=MODE_DIRECTORY, exist_ok=True)
    _write_login(home, invitation, [own, *invitation.addresses])


def renew_guest_login(home: Home, invitation: Invitation) -> None:
    """Give the guests, if there are any, a login under another key of the mesh."""
    login = Home(home.guests).login
    if login.exists():
        _write_login(home, invitation, Invitation.from_text(login.read_text(encoding="ascii")).addresses)


def _write_login(home: Home, invitation: Invitation, addresses: list[Address]) -> None:
    login = invitation.for_client().placed(addresses)
    write_private(Home(home.guests).login, login.to_text() + "\n")


@final
class Doorkeeper:
    """Tells who calls the local API: the owner, or a task of this node that is isolated.

    Args:
        limits: say whether tasks are isolated; where they are not, everybody is the owner.
        server: gives the process id of the fork server, from which every task descends, 0 for none.

    Attributes:
        is_on: whether there are such tasks.
    """

    def __init__(self, limits: Limits, server: Callable[[], int]) -> None:
        self.is_on: Final = limits.sandbox == ISOLATED
        self._server: Final = server

    def is_task(self, caller: trio.socket.SocketType) -> bool:
        """Return whether the other end is a task. One that has gone already may have been one."""
        if not self.is_on or caller.family != socket.AF_UNIX:
            return False  # on a network socket a token is asked for, which isolated tasks cannot read
        told = caller.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
        pid, server = _CREDENTIALS.unpack(told)[0], self._server()
        if is_confined(pid) and not is_confined(os.getpid()):
            return True  # also one that outlived its fork server, and descends from nobody
        return server != 0 and descends_from(pid, server)

    @staticmethod
    def may_ask(operation: str) -> bool:
        """Return whether the daemon itself answers this to a task."""
        return operation == "ping" or operation.startswith(("services.", "maintenance."))
