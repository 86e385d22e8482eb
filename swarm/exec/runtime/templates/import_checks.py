"""What an import may do inside a template's Python, so that a fork is as if it had imported by itself."""

from __future__ import annotations

import contextlib
import gc
import logging
import os
import signal
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from traceback import walk_stack
from types import FrameType
from typing import Any, Final, final

from swarm.exec.isolation.priority import c_stream_flusher
from swarm.exec.isolation.usage import children_of, is_ending
from swarm.exec.runtime.templates.generators import Generators
from swarm.exec.runtime.templates.import_tracer import DIRECTORY, ENTROPY, PROJECT, SCAN

_MAY_ASK_DIRECTORY: Final = frozenset(["multiprocessing", "rich"])
"""They keep it only to complete the relative path of a script."""
_MAY_LIST_VARIABLES: Final = frozenset(["dask", "fsspec", "networkx"])
"""They pick those that begin with their own names."""
_STARTERS: Final = ("__main__", "sitecustomize")
"""The modules in which templates live."""
_FORKABLE_THREADS: Final = ("jemalloc_bg_thd\n",)
"""The allocator of PyArrow does without its thread in a fork."""


@final
class ImportChecks:
    """Watches imports. It is also a finder of modules and distributions that finds none.

    Args:
        refuse: ends the template, given the reason.
        private: the variables that differ between executors.

    Attributes:
        modules, distributions: see `Lookups`.
        generators: those that the imports have made.
    """

    def __init__(self, refuse: Callable[[str], None], private: Collection[str]) -> None:
        self._refuse, self._private = refuse, private
        self.modules, self.distributions = set[str](), set[str]()
        self.generators: Final = Generators(refuse, lambda: _importing(sys._getframe()))  # noqa: SLF001
        self._state: dict[str, object] = {}

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Watch a block, which calls :meth:`check` after each import."""
        finder: Any = self
        argv, path = sys.argv, sys.path
        environ: Any = type(os.environ)
        for number in (ENTROPY, DIRECTORY, SCAN):
            signal.signal(number, self._on_signal)
        sys.argv, sys.path = self._guarded_arguments(), self._guarded_path()
        os.environ.__class__ = os.environb.__class__ = self._guarded_variables(environ)
        sys.meta_path.insert(0, finder)
        sys.path_importer_cache[PROJECT] = finder
        self._state = _process_state()
        with self.generators.watching():
            yield
        sys.meta_path.remove(finder)
        sys.argv, sys.path = argv, path
        os.environ.__class__ = os.environb.__class__ = environ
        for number in (ENTROPY, DIRECTORY, SCAN):
            signal.signal(number, signal.SIG_DFL)

    def check(self) -> None:
        """Refuse if the last import has left something that forks would lose, or must not have in common."""
        c_stream_flusher()()  # for the tracer to see
        gc.collect()
        self.generators.check(gc.get_objects())
        gc.freeze()  # else each fork's first collection would copy all pages
        for name, value in _process_state().items():
            if value != self._state[name]:
                self._refuse(f"it has changed {name}")
        if _has_threads():
            os.waitpid(os.fork() or os._exit(0), 0)  # OpenBLAS ends its threads before a fork
            if _has_threads():
                self._refuse("it has started a thread")

    def find_spec(self, name: str, *_where: object) -> None:
        """Note that a module is looked for."""
        self.modules.add(name)

    def find_distributions(self, context: Any = None) -> tuple[()]:
        """Note that `importlib.metadata` looks for distributions."""
        self.distributions.add(getattr(context, "name", None) or "")
        return ()

    def iter_modules(self, _prefix: str = "") -> tuple[()]:
        """Answer `pkgutil`."""
        self._refuse("it lists the project's modules")
        return ()

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        module, callers = _importing(frame), {one.f_globals.get("__name__") for one, _ in walk_stack(frame)}
        if number == ENTROPY:
            if "fsspec.spec" not in callers:  # each class of a file system notes the id, to notice forks
                self.generators.on_draw()
        elif number == DIRECTORY and module.partition(".")[0] not in _MAY_ASK_DIRECTORY:
            self._refuse(f"{module} uses the current directory")
        elif number == SCAN and callers.isdisjoint(["importlib.metadata", "importlib_metadata"]):
            self._refuse(f"{module} searches the project")

    def _guarded_arguments(self) -> Any:
        def read(*_arguments: object) -> None:
            self._refuse("it reads sys.argv")

        readers = ("__getitem__", "__iter__", "__len__", "__contains__", "__eq__", "__repr__", "__getattr__")
        return type("Arguments", (), dict.fromkeys(readers, read))()

    def _guarded_path(self) -> Any:
        def read(path: list[str], index: Any) -> Any:
            if (entry := list.__getitem__(path, index)) == PROJECT:
                self._refuse("it reads the project's folder from sys.path")
            return entry

        return type("SearchPath", (list,), {"__getitem__": read})([PROJECT, *sys.path])

    def _guarded_variables(self, base: Any) -> Any:
        def read(variables: object, name: str | bytes) -> Any:
            if (text := os.fsdecode(name)) in self._private:
                self._refuse(f"it reads the variable {text}")
            return base.__getitem__(variables, name)

        def read_all(variables: object) -> Any:
            module = _importing(sys._getframe())  # noqa: SLF001 - documented
            if module.partition(".")[0] not in _MAY_LIST_VARIABLES:
                self._refuse(f"{module} reads all variables")
            return base.__iter__(variables)

        return type(base.__name__, (base,), {"__getitem__": read, "__iter__": read_all})


def _importing(frame: FrameType | None) -> str:
    """Return the innermost module that is being imported, "" between imports."""
    for one, _ in walk_stack(frame):
        if one.f_code is ImportChecks.check.__code__ or one.f_globals.get("__name__") in _STARTERS:
            break
        if one.f_code.co_name == "<module>":
            return str(one.f_globals.get("__name__"))
    return ""


def _process_state() -> dict[str, object]:
    """Return what a new executor sets up for itself, and what forks would share through the kernel."""
    mappings = Path("/proc/self/maps").read_bytes().splitlines()
    return {
        "sys.path": (sys.path[:], sys.getrefcount(sys.path)),
        "sys.argv": (id(sys.argv), sys.getrefcount(sys.argv)),
        "the standard streams": (sys.stdin, sys.stdout, sys.stderr),
        "their encodings": [
            getattr(one, name, None) for one in (sys.stdout, sys.stderr) for name in ("encoding", "errors")
        ],
        "the time zone": (time.tzname, time.timezone),
        "the temporary folder": tempfile.tempdir,
        "the timeout of sockets": socket.getdefaulttimeout(),
        "the limits of Python": (sys.getrecursionlimit(), sys.get_int_max_str_digits()),
        "the root logger": (logging.root.handlers[:], logging.root.level, logging.root.manager.disable),
        "the signal handlers": list(map(signal.getsignal, (ENTROPY, DIRECTORY, SCAN))),
        "the open files": sorted(Path("/proc/self/fd").iterdir()),
        "the child processes": children_of(os.getpid()),
        "shared memory": [one for one in mappings if b" rw-s " in one],
    }


def _has_threads() -> bool:
    for thread in Path("/proc/self/task").iterdir():
        with contextlib.suppress(OSError):  # it has just ended
            if int(thread.name) != os.getpid() and not is_ending(int(thread.name)):
                if (thread / "comm").read_text() not in _FORKABLE_THREADS:
                    return True
    return False
