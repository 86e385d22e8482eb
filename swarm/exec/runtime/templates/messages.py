"""What executors, templates and the fork server send each other: pickles, with descriptors."""

from __future__ import annotations

import os
import pickle
import socket
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

_SIZE_MAX: Final = 192 * 1024
_DESCRIPTORS_MAX: Final = 8


class Place(NamedTuple):
    """The fields of `swarm.exec.ipc.server_frames.SPAWN`."""

    executor: int
    generation: int
    store: str
    home: str
    group: str
    is_own: bool


class Settings(NamedTuple):
    """What an import finds in an executor. Those with equal settings can share a template.

    Attributes:
        variables: of the environment.
        private: the names of the further ones that differ between executors.
        path: the folders of `sys.path` that hold installed modules.
        prefix: of the virtual environment that it has entered, "" for none.
        setup: a pickled list of the functions by which swarm has patched Python.
        is_own: whether it has normal priority.
        script: for a template of scripts, the absolute path that its forks run.
    """

    variables: tuple[tuple[str, str], ...]
    private: tuple[str, ...]
    path: tuple[str, ...] = ()
    prefix: str = ""
    setup: bytes = b""
    is_own: bool = False
    script: str = ""


class Request(NamedTuple):
    """From an executor, with a socket for the answers. The server refuses with a text, or passes it on.

    One that `is_ahead` wants no fork, and may name only the first modules of those that follow.
    """

    settings: Settings
    modules: tuple[str, ...]
    is_ahead: bool = False


class Fetch(NamedTuple):
    """A request of a template's `ImportHook`. The executor answers whether the package has arrived."""

    verb: str
    text: str


class Lookups(NamedTuple):
    """What a template's imports have looked for. The executor answers with its `Place` if it has none of it.

    Attributes:
        modules: the top-level ones.
        preloaded: those that swarm had imported before, which they may have used.
        missing: the modules that were not found, or are mere folders.
        distributions: their names, "" for all.
        paths: those outside Python's folders, and names in the current directory, none of which exists.
    """

    modules: frozenset[str] = frozenset()
    preloaded: frozenset[str] = frozenset()
    missing: frozenset[str] = frozenset()
    distributions: frozenset[str] = frozenset()
    paths: frozenset[str] = frozenset()


class Takeover(NamedTuple):
    """From a template's fork, with a socket on which the server confirms that it is the executor now."""

    generation: int
    pid: int


class Launch(NamedTuple):
    """For a template of scripts, with the three standard streams. The fork answers with its process id.

    Attributes:
        argv, folder, variables: as for a new Python.
        added: the folders of its PYTHONPATH that the template does not have.
        tracer: the process that is to trace it. The executor confirms that it does.
        stops: the arguments of `swarm.workspace.opens.install_filter`.
    """

    argv: list[str]
    folder: str
    variables: dict[str, str]
    added: list[str]
    tracer: int
    stops: tuple[tuple[int, ...], bool]


def socket_pair() -> tuple[socket.socket, socket.socket]:
    """Return two connected sockets that keep messages apart."""
    return socket.socketpair(type=socket.SOCK_SEQPACKET)


def send(line: socket.socket, message: object, descriptors: Sequence[int] = ()) -> bool:
    """Send a message; False if it is too large, or the other side is gone."""
    data = pickle.dumps(message)
    try:
        return len(data) <= _SIZE_MAX and socket.send_fds(line, [data], descriptors) > 0
    except OSError:
        return False


def receive(line: socket.socket) -> tuple[Any, list[int]]:
    """Return the next message with its descriptors; it is None if the other side is gone."""
    try:
        data, descriptors, _, _ = socket.recv_fds(line, _SIZE_MAX, _DESCRIPTORS_MAX)
    except OSError:
        return None, []
    for descriptor in descriptors:
        os.set_inheritable(descriptor, False)
    return pickle.loads(data) if data else None, descriptors
