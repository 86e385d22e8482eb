"""Keeps a task to effects that can be discarded, and records what its result depends on."""

from __future__ import annotations

import contextlib
import ipaddress
import os
import stat
import time
from collections import Counter
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final, final

from swarm.trees.descriptors import contains
from swarm.workspace.errors import Outdated, Refused
from swarm.workspace.folder_orders import ORDERS
from swarm.workspace.manifest import Entry
from swarm.workspace.observations import Footprint, Observations
from swarm.workspace.observer import TaskObserver, absolute
from swarm.workspace.opens import CHANGE, LIST, LOCK, NETWORK, OPEN, REMOVE, RUN, SIGNAL, Request
from swarm.workspace.paths import UNOBSERVED
from swarm.workspace.surroundings import Surroundings
from swarm.workspace.tracing.trace import Trace
from swarm.workspace.tree import Tree

_PYTHON_STARTED: Final = f"/{os.path.dirname(ORDERS)}/sitecustomize.py"
"""A new Python looks at this file before it runs any code of the task."""
_NAME_SERVICES: Final = (
    *("/run/nscd/", "/run/systemd/userdb/", "/run/systemd/resolve/", "/run/avahi-daemon/"),
    *("/run/uuidd/", "/lib/sss/", "/dev/socket/"),
)
"""The C library asks these sockets for users, hosts and unique ids."""
_OPEN_ALREADY: Final = {
    path: number
    for number, name in enumerate(["stdin", "stdout", "stderr"])
    for path in (f"/dev/{name}", f"/dev/fd/{number}", f"/proc/self/fd/{number}")
}
_DNS_PORT: Final = 53
_POLL_COUNT: Final = 3
_POLL_S: Final = 2.0
"""A task that keeps looking at a name may wait for it to change, so the client is asked this often."""


@final
class Confinement:
    """Judges the system calls of one task. Its methods raise Refused and Outdated.

    Args:
        tree, surroundings: of the executor.
        allows_network: whether it may connect to other computers.
        processes: returns the ids of the executor and its descendants.
        on_client: returns whether each of some names exists there now.
    """

    def __init__(
        self,
        tree: Tree,
        surroundings: Surroundings,
        allows_network: bool,
        processes: Callable[[], Collection[int]],
        on_client: Callable[[list[str]], list[bool]],
    ) -> None:
        self._tree, self._around, self._root = tree, surroundings, f"{tree.root}/"
        self._allows_network, self._processes, self._on_client = allows_network, processes, on_client
        self._observer = TaskObserver(tree.root, (), True)
        self._sizes: dict[str, int] = {}  # of the names that it changes, before that
        self._produced: set[str] = set()
        self._claims: set[str] = set()
        self._markers: set[str] = set()  # files that it has created exclusively, and not used since
        self._locked: set[str] = set()
        self._in_place: dict[str, tuple[int, ...]] = {}
        self._looks: Counter[str] = Counter()
        self._polled: set[str] = set()
        self._importers: set[int] = set()
        self._early: dict[
            int, set[str]
        ] = {}  # the listings of each program, which may be a Python that starts
        self._poll_due_s = time.monotonic() + _POLL_S

    def judge(self, request: Request | None) -> None:
        """Take a call that is about to go on; None stands for one that is unreadable."""
        if request is None:
            raise Refused("it starts a program that cannot be observed")
        with contextlib.suppress(OSError):  # the caller has died, or has passed a bad argument
            if request.action == NETWORK:
                self._judge_network(request)
            elif request.action == SIGNAL:
                if request.signalled() not in (0, *self._processes()):
                    raise Refused("it sends a signal to another process")
            elif request.action == LOCK:
                if request.locks_exclusively():
                    self._judge_lock(os.path.realpath(request.path))
            elif request.action == LIST:
                if request.pid not in self._importers:
                    self._judge_path(request.given or os.readlink(request.path[:-1]), request)
            elif link := request.new_link():
                self._judge_path(link.path, link)
            elif request.given:
                self._judge_named(request)

    def footprint(self, held: Collection[str], trace: Trace) -> Footprint:
        """Return what the task has done, given which of :meth:`written` it keeps open, and its processes."""
        for name, before in self._in_place.items():
            if (after := _version(self._root + name)) != before and after[0] == before[0] and after[1]:
                raise Refused(f"it updates {name!r} in place")
        for pid in self._early:
            self._note_listings(pid)
        gone = {name for name in self._claims if not os.path.lexists(self._root + name)}
        empty = {name for name in self._locked if not _version(self._root + name)[1]}
        if locks := empty | (gone & self._markers):
            raise Refused(f"it uses {min(locks)!r} as a lock")
        temporary = frozenset(filter(os.path.lexists, self._around.temporary))
        seen, entries = self.observations(), self._tree.entries
        size = sum([entries.get(name, Entry(0)).size for name in seen.read])
        size += sum([self._check_content(name, temporary) for name in self.written()])
        return Footprint(
            seen,
            tuple(self._around.findings()),
            frozenset(self._produced - self._claims - self._locked),
            frozenset([name for name, size in self._sizes.items() if not size]),
            frozenset(gone),
            frozenset(
                [
                    one
                    for one in map(os.path.dirname, self._sizes)
                    if one in entries and entries[one].is_folder
                ]
            ),
            {name: self._looks[name] for name in self._claims if os.path.isdir(self._root + name)},
            temporary,
            size,
            bool(self.written()),
            bool(held),
            self._observer.with_paths(trace),
        )

    def observations(self) -> Observations:
        """Return what the task has observed in the workspace so far."""
        return self._observer.observations(self._tree.entries)

    def written(self) -> set[str]:
        """Return the names that the task may have changed."""
        return self._tree.held.union(self._sizes)

    def _check_content(self, name: str, temporary: Collection[str]) -> int:
        """Return how many bytes the task has written to a file; they must name no path of this node."""
        path, start = self._root + name, 0 if name in self._produced else self._sizes.get(name)
        if start is None:
            start = original.size if (original := self._tree.original(name)) else 0
        with contextlib.suppress(OSError):
            mode = os.lstat(path).st_mode
            is_inner_link = stat.S_ISLNK(mode) and os.path.realpath(path).startswith(self._root)
            if not (stat.S_ISREG(mode) or stat.S_ISDIR(mode) or is_inner_link):
                raise Refused(f"it makes {name!r}, which cannot be sent back")
            if stat.S_ISREG(mode) and os.stat(path).st_nlink > 1:
                raise Refused(f"it writes {name!r}, which is a hard link")
            if stat.S_ISREG(mode) and (size := os.path.getsize(path)) > start:
                marks = (Path(self._tree.root).parent.name, *temporary)  # pickle splits a `Path`
                if any([contains(Path(path), os.fsencode(mark), start) for mark in marks]):
                    raise Refused(f"it writes an absolute path into {name!r}")
                return size - start
        return 0

    def _judge_network(self, request: Request) -> None:
        if made := request.new_socket():
            self._judge_path(made.path, made)
        host, port = request.peer()
        if port is None and host:
            if not (self._around.is_own(host) or host.removeprefix("/var").startswith(_NAME_SERVICES)):
                raise Refused(f"it connects to the socket {host!r}")
        elif host and port != _DNS_PORT and _is_local(host):
            raise Refused(f"it connects to {host}")
        elif not self._allows_network and request.reaches_network():
            raise Refused("it uses the network; to allow that, add --unchecked")
        self._observer.note(request)

    def _judge_lock(self, path: str) -> None:
        name = path.removeprefix(self._root)
        if name in self._produced:  # as HDF5 and SQLite lock a new file
            self._locked.add(name)
        elif not self._around.is_own(path):
            raise Refused(f"it locks the file {name!r}")

    def _judge_named(self, request: Request) -> None:
        if request.given.endswith(UNOBSERVED):
            self._importers.add(request.pid)
        elif request.given.endswith(_PYTHON_STARTED):
            self._early.pop(request.pid, None)
        elif request.given in _OPEN_ALREADY:
            _judge_reopening(request, _OPEN_ALREADY[request.given])
        else:
            if request.action == RUN:
                self._note_listings(request.pid)
            self._importers.discard(request.pid)
            self._judge_path(absolute(request.used, request.path), request)

    def _judge_path(self, path: str, request: Request) -> None:
        if "/__pycache__" in path:
            return
        is_change = request.is_change
        if is_change:  # a link may lead into the tree, or out of it
            follows = request.action == OPEN and request.follows_links
            folder, last = (path, "") if follows else os.path.split(path)
            path = os.path.join(os.path.realpath(folder), last).rstrip("/") or "/"
        if request.source:
            self._judge_source(absolute(request.given_source, request.source), request)
        if not f"{path}/".startswith(self._root):
            if not (self._around.allows_change if is_change else self._around.allows_look)(path, request):
                raise self._outside(path)
            return
        name = path[len(self._root) :] or "."
        is_own = name in self._produced
        if request.action == OPEN:
            self._markers.discard(name)
        if is_change and not (request.makes_folder and os.path.lexists(path)):
            self._note_change(name, path, request)
        elif name not in self._sizes and (is_change or not os.path.isdir(path)):  # imports test folders
            self._note_look(name)
        if request.action == LIST and request.pid in self._early:
            self._early[request.pid].add(path)
        elif not is_own or request.action == LIST:
            is_replaced = request.action == REMOVE and request.source
            self._observer.note(
                Request.of_python(OPEN, path, os.O_CREAT | os.O_TRUNC) if is_replaced else request
            )

    def _judge_source(self, path: str, request: Request) -> None:
        """Take the file that a call renames or links."""
        if (name := path.removeprefix(self._root)) != path:
            self._markers.discard(name)
            self._sizes.setdefault(name, _version(path)[1])
            if name not in self._produced:
                self._observer.note(Request.of_python(OPEN, path, os.O_RDWR * (request.action == REMOVE)))
        elif not self._around.is_own(path):
            raise self._outside(path)

    def _outside(self, path: str) -> Refused:
        shown = self._around.shown(path)
        error = Refused(f"it uses {shown!r}, which is outside the workspace")
        error.outside, error.is_of_node = shown, os.path.lexists(path)
        return error

    def _note_change(self, name: str, path: str, request: Request) -> None:
        flags, is_there = request.flags, os.path.lexists(path)
        if not is_there and not (
            (flags & os.O_CREAT or request.source) and os.path.isdir(os.path.dirname(path))
        ):
            return
        self._sizes.setdefault(name, _version(path)[1])
        if name in self._produced:
            return
        if flags & os.O_EXCL and not is_there:
            self._claims.add(name)
            self._produced.add(name)
            self._markers.update([name] * (request.action == OPEN and not request.is_private))
        elif flags & os.O_EXCL or request.action == CHANGE:
            self._note_look(name)
        elif flags & os.O_TRUNC or request.source:
            self._produced.add(name)
        elif request.action == OPEN and not flags & os.O_APPEND:
            if is_there:
                self._in_place.setdefault(name, _version(path))
            else:  # it would have kept the content of a file that was there
                self._claims.add(name)
                self._produced.add(name)
        elif request.action == OPEN and flags & os.O_RDWR and not is_there:
            self._observer.note(Request.of_python(OPEN, path))

    def _note_listings(self, pid: int) -> None:
        for path in self._early.get(pid, ()):
            self._observer.note(Request.of_python(LIST, path))
        self._early[pid] = set()

    def _note_look(self, name: str) -> None:
        self._looks[name] += 1
        if self._looks[name] >= _POLL_COUNT:
            self._polled.add(name)
            if time.monotonic() >= self._poll_due_s:
                names = sorted({name} | (self._polled - self._sizes.keys()))
                for one, is_there in zip(names, self._on_client(names), strict=True):
                    if is_there != os.path.lexists(self._root + one):
                        raise Outdated(f"it uses {one!r}, which changes while it runs")
                self._polled, self._poll_due_s = set(), time.monotonic() + _POLL_S


def _judge_reopening(request: Request, number: int) -> None:
    """Output is captured in files without a name. Unlike a terminal or a pipe, they can be overwritten."""
    if request.action == OPEN and request.is_change and not request.flags & os.O_APPEND:
        status = os.stat(f"/proc/{request.pid}/fd/{number}") if request.pid else os.fstat(number)
        if stat.S_ISREG(status.st_mode) and not status.st_nlink:
            raise Refused(f"it opens {request.given}; append to that, or write to descriptor {number}")


def _is_local(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host.removeprefix("::ffff:"))
    except ValueError:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified


def _version(path: str) -> tuple[int, int, int]:
    try:
        status = os.stat(path)
    except OSError:
        return 0, 0, 0
    return status.st_ino, status.st_size, status.st_mtime_ns
