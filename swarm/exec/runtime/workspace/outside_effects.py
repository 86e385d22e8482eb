"""Which system calls of a command would be repeated if it started again on another node."""

from __future__ import annotations

import contextlib
import os
import re
import stat
from pathlib import Path
from typing import Final

from swarm.exec.isolation.usage import process_tree
from swarm.workspace.opens import NETWORK, OPEN, REMOVE, RUN, SIGNAL, TRACE, UNKNOWN, Request
from swarm.workspace.paths import real_path
from swarm.workspace.tracing import termux

USES_NETWORK: Final = "it uses the network"
_HARMLESS: Final = ("/dev/null", "/dev/tty", "/dev/stdin", "/dev/stdout", "/dev/stderr")
"""A task has no terminal, but shells try to open it."""
_OF_ONE_RUN: Final = re.compile(
    r"/dev/shm/(?:sem\.(?:mp|loky|joblib)-|psm_|pym-|joblib_memmapping_)|/tmp/hsperfdata_|/proc/\d+/coredump_filter"  # noqa: S108
    rf"|{re.escape(termux.SEMAPHORES)}(?:mp|loky|joblib)-|{re.escape(termux.SHARED_MEMORY)}psm_"
)
"""What `multiprocessing`, joblib and Java keep for one run, under a name that no other run has."""
_NEW_SEMAPHORE: Final = re.compile(r"/dev/shm/sem\.\w{6}")  # noqa: S108
"""glibc prepares a semaphore under a random name, and then links it to its own."""
_TEMPORARY: Final = ("/tmp/", "/var/tmp/", "/dev/shm/", *[f"{one}/" for one in termux.TEMPORARY])  # noqa: S108
_MEMORY_DEVICES: Final = 1
"""The major number of /dev/zero, /dev/urandom and the like."""


def effect_of(request: Request | None, home: Path) -> str:
    """Return in words how a call reaches beyond `home`, which must have no links; "" if it does not."""
    if request is None:
        return "it starts a program that cannot be observed"
    if request.action == UNKNOWN:
        return f"it uses the system call {request.name}"
    with contextlib.suppress(OSError):
        if _stays_inside((request.action == NETWORK and request.new_socket()) or request, home):
            return ""
    others = {NETWORK: USES_NETWORK, SIGNAL: "it sends a signal to another process"}
    return others.get(request.action, f"it uses {request.given!r}")


def uses_only_scratch(request: Request | None, home: Path, made: set[str]) -> bool:
    """Return whether an effect is only on temporary files that the command itself has `made`; add new ones.

    Such effects are undone if none of those files is left at its end.
    """
    if request is None or request.action in (NETWORK, SIGNAL, RUN, TRACE, UNKNOWN):
        return False
    try:
        request = request.new_link() or request
        given = [os.path.split(one.rstrip("/")) for one in (request.path, request.source) if one]
        names = [os.path.normpath(f"{os.path.realpath(folder)}/{last}") for folder, last in given]
        paths = {*names, *map(os.path.realpath, names)}  # a link, and where it leads
    except OSError:
        return False
    outside = {one for one in paths if not one.startswith(f"{home}/")}
    made.update([one for one in outside if one.startswith(_TEMPORARY) and not os.path.lexists(one)])
    return all([not made.isdisjoint([one, *map(str, Path(one).parents)]) for one in outside])


def _stays_inside(request: Request, home: Path) -> bool:
    if request.action == NETWORK:
        if request.reaches_network() or request.makes_local_datagram_socket():
            return False
        host, _ = request.peer()
        return not host or (host[0] == "/" and not Path(host).exists())
    if request.action == SIGNAL:
        return request.signalled() in process_tree(os.getppid())
    if request.action in (RUN, TRACE):
        return not request.obstacle()  # else it goes on unobserved
    request = request.new_link() or request
    if not request.is_change and not (request.action == OPEN and _is_pipe_or_device(request.path)):
        return True
    if _is_harmless(request):
        return True
    # A link may lead out of the folder, or be outside and lead into it.
    paths = [
        one for path in (request.path, request.source) if path for one in (path, path.rpartition("/")[0])
    ]
    return all([f"{real_path(path)}/".startswith(f"{home}/") for path in paths])


def _is_harmless(request: Request) -> bool:
    """Return whether a change leaves nothing that a second run would add to, wherever it is."""
    given, path = request.given, real_path(request.path)
    if _NEW_SEMAPHORE.fullmatch(given):
        return request.action == REMOVE or (request.action == OPEN and bool(request.flags & os.O_EXCL))
    return (
        given in _HARMLESS
        or "__pycache__" in given.split("/")[-2:]
        or (request.makes_folder and os.path.lexists(request.path))  # as `mkdir -p` does for each parent
        or (given.startswith("/dev/fd/") and "/fd/pipe:" in path)
        or bool(_OF_ONE_RUN.match(path))
    )


def _is_pipe_or_device(path: str) -> bool:
    """Return whether reading a file may use up its data, or drive hardware."""
    try:
        status = os.stat(path)  # noqa: PTH116 - a Path would cost more than the call, at every open
    except OSError:  # the command cannot open it either
        return False
    if stat.S_ISCHR(status.st_mode):
        return os.major(status.st_rdev) != _MEMORY_DEVICES
    return stat.S_ISFIFO(status.st_mode)
