"""The life of a template: import what executors ask for, fork for them, and end when not needed."""

from __future__ import annotations

import abc
import gc
import os
import select
import socket
import stat
import sys
import time
from importlib.machinery import FileFinder
from pathlib import Path
from typing import Any, Final

from swarm.exec.isolation import priority, usage
from swarm.exec.runtime.templates.import_checks import ImportChecks
from swarm.exec.runtime.templates.import_tracer import traced
from swarm.exec.runtime.templates.messages import (
    Fetch,
    Lookups,
    Settings,
    receive,
    send,
)
from swarm.exec.runtime.templates.registry import REFUSAL_S, Status
from swarm.serialization.modules.leading_imports import carry_out
from swarm.workspace.observer import installation
from swarm.workspace.paths import BASE_PREFIXES

IDLE_S: Final = 240.0
"""How long a template stays after its last fork has ended: time enough to edit a script between two runs."""
_AGE_MAX_S: Final = 600.0
"""Imports read the clock and /proc unnoticed, and one lasting fork would keep their template for weeks."""
_POLL_S: Final = 5.0
_OF_OPENSSL: Final = "/opt/pyca"
"""Where the wheels of cryptography look for their settings."""


class Template(abc.ABC):
    """What the templates of executors and of scripts have in common.

    Args:
        settings: of its forks.
        requests: where the `Registry` passes on those of executors.
        status: for the same.
    """

    _unsent_s = 3.0
    """A package that has not arrived is refused to those that wait now. Another client may send it."""

    def __init__(self, settings: Settings, requests: socket.socket, status: Status) -> None:
        self._settings = settings
        self._requests = self._executor = requests
        self._status = status
        self._pid = os.getpid()
        self._own_prefix = sys.prefix
        self._began_at = time.time()
        self._is_fork = False
        self._checks = ImportChecks(self._refuse, settings.private)
        self._count = 0
        self._absent: set[str] = set()
        self._forks: list[int] = []
        self._versions: dict[str, object] = {}
        self._found = Lookups()

    def _serve(self) -> tuple[Any, list[int]] | None:
        """Return None when the template is to end. In a fork, return the executor's order and descriptors."""
        priority.set_process_name("swarm-template")
        self._preloaded = frozenset([one for one in sys.modules if "." not in one]) - sys.stdlib_module_names
        while self._wait():
            modules, descriptors = receive(self._requests)
            if not descriptors or self._is_outdated():
                break
            with socket.socket(fileno=descriptors[0]) as self._executor:
                if len(modules) > self._count:
                    self._import(modules)
                    gc.freeze()
                    priority.release_memory()
                send(self._executor, self._found)
                order, descriptors = receive(self._executor)
                if order is not None and self._fork(order):
                    self._is_fork = True
                    self._requests.close()
                    self._checks.generators.seed()
                    return order, descriptors
                for descriptor in descriptors:
                    os.close(descriptor)
        return None

    @abc.abstractmethod
    def _fork(self, order: Any) -> bool:
        """Return True in a new process that is ready to carry out an order, and False in the template."""

    @abc.abstractmethod
    def _after_imports(self) -> None:
        """Do once what each fork would do otherwise."""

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

    def _import(self, modules: tuple[str, ...]) -> None:
        folders = [
            *self._settings.path,
            _OF_OPENSSL,
            self._own_prefix,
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
        libraries = [f"{prefix}/lib/" for prefix in (sys.prefix, *BASE_PREFIXES)]
        for path in used - self._versions.keys():
            # swarm only adds to a virtual environment, and nothing that an import has asked for before.
            version, prefix = _version(path), self._settings.prefix
            if (version and stat.S_ISREG(version[0])) or not (prefix and path.startswith(prefix)):
                self._versions[path] = version
            is_of_system = not path.startswith((*folders, *libraries))
            if is_of_system and not os.path.lexists(path):  # a client's project may be at /usr/src/app
                self._absent.add(path)
        for folder, finder in list(sys.path_importer_cache.items()):
            if isinstance(finder, FileFinder):  # each fork would write to it
                del sys.path_importer_cache[folder]
        self._count, self._found = len(modules), self._lookups()
        self._after_imports()
        self._status.begin(self._count)
        self._status.explain("", 0.0)

    def _lookups(self) -> Lookups:
        asked, distributions = self._checks.modules, frozenset(self._checks.distributions)
        tops = frozenset([name.partition(".")[0] for name in asked])
        missing = frozenset([one for one in asked if not _has_file(one)])
        return Lookups(tops, self._preloaded, missing, distributions, frozenset(self._absent))

    def _fetch(self, verb: str, text: str) -> str:
        send(self._executor, Fetch(verb, text))
        if not (has_arrived := receive(self._executor)[0]):
            self._refuse(
                f"{text} is not as the client has it", 0.0 if has_arrived is None else self._unsent_s
            )
        return ""

    def _refuse(self, reason: str, lasting_s: float = REFUSAL_S) -> None:
        if not self._is_fork:  # a package may keep a guard, and use it in a fork
            self._status.explain(reason, lasting_s)
            os._exit(1)


def _with_room(entry: str) -> None:
    carry_out(entry)


# Python maps and unmaps a piece of its stack whenever calls cross its end: 11,000 stops for scikit-learn.
_with_room.__code__ = _with_room.__code__.replace(co_stacksize=2**15)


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
