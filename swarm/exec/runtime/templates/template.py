"""The life of a template: import what executors ask for, fork their successors, and end when not needed."""

from __future__ import annotations

import contextlib
import gc
import io
import os
import pickle
import select
import signal
import socket
import stat
import sys
import time
from collections.abc import Callable
from importlib.machinery import FileFinder
from pathlib import Path
from typing import Any, Final, final

from swarm.exec.ipc.time_zones import enter_zone
from swarm.exec.isolation import priority, usage
from swarm.exec.runtime import preload
from swarm.exec.runtime.templates.handover import Inherited, handover
from swarm.exec.runtime.templates.import_checks import ImportChecks
from swarm.exec.runtime.templates.import_tracer import traced
from swarm.exec.runtime.templates.messages import (
    Fetch,
    Lookups,
    Place,
    Settings,
    Takeover,
    receive,
    send,
    socket_pair,
)
from swarm.exec.runtime.templates.registry import REFUSAL_S, Status
from swarm.serialization.modules.leading_imports import carry_out
from swarm.serialization.modules.local_modules import set_aside_loaded
from swarm.workspace.observer import installation

IDLE_S: Final = 60.0
"""How long a template stays after its last fork has ended."""
_AGE_MAX_S: Final = 600.0
"""Imports read the clock and /proc unnoticed, and one lasting fork would keep their template for weeks."""
_POLL_S: Final = 5.0
_GAPS_BYTES, _FRESH_BYTES = 1024 * 1024, 14 * 1024
"""So much is filled for each size at most, or until so much lies in a row."""
_UNSENT_S: Final = 3.0
"""A package that has not arrived is refused to the executors that wait now. The next client may send it."""
_OF_OPENSSL: Final = "/opt/pyca"
"""Where the wheels of cryptography look for their settings."""
_OF_THE_ENVIRONMENT: Final = ("prefix", "exec_prefix", "executable")


@final
class Template:
    """Turns a fork of the server into a template.

    Args:
        settings: of its executors.
        requests: where the server passes theirs on.
        status: for the server.
        server: the socket on which all of the server's descendants reach it.
        leave_group: gives a fork a process group of its own.
    """

    def __init__(
        self,
        settings: Settings,
        requests: socket.socket,
        status: Status,
        server: socket.socket,
        leave_group: Callable[[], None],
    ) -> None:
        self._settings, self._requests, self._status = settings, requests, status
        self._server, self._leave_group, self._pid = server, leave_group, os.getpid()
        self._began_at, self._is_fork = time.time(), False
        self._before = dict(os.environ), sys.path[:], {one: getattr(sys, one) for one in _OF_THE_ENVIRONMENT}
        self._checks = ImportChecks(self._refuse, settings.private)
        self._count, self._absent, self._forks = 0, set[str](), list[int]()
        self._versions: dict[str, object] = {}
        self._filling: list[object] = []
        self._hook: Any = None
        self._executor, self._found = requests, Lookups()

    def serve(self) -> tuple[Place, list[int]] | None:
        """Return None when the template is to end. In a fork, return the executor's place and descriptors."""
        self._enter()
        while self._wait():
            modules, descriptors = receive(self._requests)
            if not descriptors or self._is_outdated():
                break
            with socket.socket(fileno=descriptors[0]) as self._executor:
                if len(modules) > self._count:
                    self._import(modules)
                    self._filling += _fill_gaps()
                    gc.freeze()
                    priority.release_memory()
                send(self._executor, self._found)
                place, descriptors = receive(self._executor)
                if place is not None and self._fork(place):
                    with os.fdopen(descriptors.pop(), "rb") as file:
                        given: Inherited = pickle.load(file)
                    handover.inherited = given._replace(variables=self._leave(), lookups=self._found)
                    return place, descriptors
                for descriptor in descriptors:
                    os.close(descriptor)
        return None

    def _wait(self) -> bool:
        """Wait for a request; False if the template is idle, or has more memory than the machine has left."""
        used_at = time.monotonic()
        while not select.select([self._requests], [], [], _POLL_S)[0]:
            self._forks = [pid for pid in self._forks if not usage.is_ending(pid)]
            used_at = time.monotonic() if self._forks else used_at
            rests = usage.available_memory_bytes(), usage.container_rest_bytes()
            is_short = any([0 <= rest < usage.resident_bytes([self._pid]) for rest in rests])
            if is_short or time.monotonic() - used_at > IDLE_S:
                return False
        return True

    def _is_outdated(self) -> bool:
        """Compare the files in a child: each page that is written here is no longer shared with the forks."""
        began, now = self._began_at, time.time()
        is_new_day = any([date(began)[:3] != date(now)[:3] for date in (time.localtime, time.gmtime)])
        if is_new_day or abs(now - began) > _AGE_MAX_S:
            return True
        if pid := os.fork():
            return os.waitpid(pid, 0)[1] != 0
        os._exit(any([_version(path) != one for path, one in self._versions.items()]))

    def _enter(self) -> None:
        priority.set_process_name("swarm-template")
        priority.forbid_core_dumps()
        os.chdir("/")
        os.dup2(1, 2)  # which is /dev/null
        sys.stdout, sys.stderr = _Stream(1, "stdout"), _Stream(2, "stderr")
        if self._settings.prefix:
            from swarm.exec.runtime.packages import import_hook, late_imports, virtual

            self._hook = import_hook.ImportHook(
                self._settings.prefix, late_imports.is_for_client, self._fetch
            )
            virtual.enter(Path(self._settings.prefix), self._hook, False)
        sys.path[:] = self._settings.path
        _set_variables(dict(self._settings.variables))
        for patch in pickle.loads(self._settings.setup):
            patch()
        self._preloaded = frozenset([one for one in sys.modules if "." not in one]) - sys.stdlib_module_names

    def _leave(self) -> tuple[tuple[str, str | None], ...]:
        """In a fork, which enters its environment as any executor; return what the imports did to that."""
        self._is_fork = True
        names = {name for name, _ in os.environ.items() ^ set(self._settings.variables)}
        changed = tuple([(name, os.environ.get(name)) for name in names])
        variables, sys.path[:], attributes = self._before
        vars(sys).update(attributes)
        _set_variables(variables)
        if self._hook is not None:
            sys.meta_path.remove(self._hook)
        self._checks.generators.seed()
        return changed

    def _import(self, modules: tuple[str, ...]) -> None:
        folders = [
            *self._settings.path,
            _OF_OPENSSL,
            self._before[2]["prefix"],
            str(Path(__file__).parents[3]),
        ]
        roots = (*installation(), *[f"{form}/" for one in folders for form in (one, os.path.realpath(one))])
        used = set[str]()
        self._status.begin(self._count)
        try:
            with traced(roots, self._status, used, self._absent), self._checks.watching():
                for position in range(self._count, len(modules)):
                    if modules[position].lstrip("~") not in sys.modules:
                        self._status.begin(position)
                        _with_room(modules[position])
                        self._checks.check()
        except BaseException as error:  # the executor meets it again, and tells its task
            self._refuse(f"it raises {error!r}")
        for path in used - self._versions.keys():
            # swarm only adds to a virtual environment, and nothing that an import has asked for before.
            version, prefix = _version(path), self._settings.prefix
            if (version and stat.S_ISREG(version[0])) or not (prefix and path.startswith(prefix)):
                self._versions[path] = version
            is_of_system = not path.startswith((*folders, f"{sys.prefix}/lib/", f"{sys.base_prefix}/lib/"))
            if is_of_system and not os.path.lexists(path):  # a client's project may be at /usr/src/app
                self._absent.add(path)
        preload.note_imported(self._checks.modules & sys.modules.keys())
        set_aside_loaded()
        for folder, finder in list(sys.path_importer_cache.items()):
            if isinstance(finder, FileFinder):  # each fork would write to it
                del sys.path_importer_cache[folder]
        self._count, self._found = len(modules), self._lookups()
        self._status.begin(self._count)
        self._status.explain("", 0.0)

    def _lookups(self) -> Lookups:
        asked, distributions = self._checks.modules, frozenset(self._checks.distributions)
        tops = frozenset([name.partition(".")[0] for name in asked])
        missing = frozenset([one for one in asked if not _has_file(one)])
        return Lookups(tops, self._preloaded, missing, distributions, frozenset(self._absent))

    def _fork(self, place: Place) -> bool:
        """Return True in a new process that has become the server's child and the executor of a place."""
        reader, writer = socket_pair()
        with reader, writer:
            if parent := os.fork():
                writer.close()
                self._forks += filter(None, [receive(reader)[0]])
                os.waitpid(parent, 0)
                return False
            self._requests.close()
            parent = os.getpid()
            if child := os.fork():  # until the server knows the child, it would kill it as an orphan
                send(writer, child)
                os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)
                os._exit(0)
        self._leave_group()
        line, theirs = socket_pair()
        with line:
            with self._server, theirs:
                send(self._server, Takeover(place.generation, os.getpid()), [theirs.fileno()])
            if not receive(line)[0]:
                os._exit(0)
        receive(self._executor)  # until the predecessor is gone
        while os.getppid() == parent:
            with contextlib.suppress(ProcessLookupError):
                os.kill(parent, signal.SIGKILL)
            time.sleep(0.001)
        return True

    def _fetch(self, verb: str, text: str) -> str:
        send(self._executor, Fetch(verb, text))
        if not (has_arrived := receive(self._executor)[0]):
            self._refuse(f"{text} is not as the client has it", 0.0 if has_arrived is None else _UNSENT_S)
        return ""

    def _refuse(self, reason: str, lasting_s: float = REFUSAL_S) -> None:
        if not self._is_fork:  # a package may keep a guard, and use it in a fork
            self._status.explain(reason, lasting_s)
            os._exit(1)


@final
class _Stream(io.TextIOWrapper):
    """A standard stream that packages may keep. In an executor, it writes to the stream of that."""

    def __init__(self, descriptor: int, name: str) -> None:
        file: Any = io.FileIO(descriptor, "w", closefd=False)
        super().__init__(file, "utf-8", "backslashreplace", write_through=True)
        self._name = name

    def write(self, text: str) -> int:
        current = getattr(sys, self._name)
        with contextlib.suppress(OSError, ValueError):  # the task has redirected it
            if (
                current is not self
                and isinstance(current, io.TextIOWrapper)
                and current.fileno() == self.fileno()
            ):
                return current.write(text)
        return super().write(text)


def _with_room(entry: str) -> None:
    carry_out(entry)


# Python maps and unmaps a piece of its stack whenever calls cross its end: 11,000 stops for scikit-learn.
_with_room.__code__ = _with_room.__code__.replace(co_stacksize=2**15)


def _fill_gaps() -> list[object]:
    """Return objects that take the scattered free blocks, for each of which a fork would copy a page."""
    filling: list[object] = []
    for size in range(48, 513, 16):  # those of pymalloc
        adjacent = last = 0
        for _ in range(_GAPS_BYTES // size):
            filling.append(one := bytes(size - sys.getsizeof(b"")))
            adjacent, last = adjacent + 1 if id(one) - last == size else 0, id(one)
            if adjacent * size > _FRESH_BYTES:
                break
    return filling


def _set_variables(variables: dict[str, str]) -> None:
    os.environ.clear()
    os.environ.update(variables)
    enter_zone()


def _has_file(module: str) -> bool:
    try:  # any usual access would load a lazy module
        return object.__getattribute__(sys.modules[module], "__spec__").origin is not None
    except (KeyError, AttributeError):
        return False


def _version(path: str) -> tuple[int, ...] | None:
    try:
        status = os.stat(path)  # noqa: PTH116 - there are thousands
    except OSError:
        return None
    return status.st_mode, status.st_ino, status.st_size, status.st_mtime_ns
