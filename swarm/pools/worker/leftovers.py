"""Notices work that outlives the calls of a batch. A node's worker never reaches the end of a real one."""

from __future__ import annotations

import atexit
import contextlib
import gc
import io
import os
import sys
import threading
import time
import weakref
from collections.abc import Iterable
from pathlib import Path
from traceback import walk_stack
from types import FrameType, ModuleType
from typing import Any, Final, final

from swarm.adapter.confinement import inodes_of
from swarm.adapter.workers import files_open_to_write
from swarm.pools.calls import NeedsClient
from swarm.state.global_uses import definitions_in
from swarm.state.loggers import all_loggers

_WAITS: Final = frozenset(
    [
        *(("threading", "wait"), ("selectors", "select"), ("concurrent.futures.thread", "_worker")),
        *[("multiprocessing.pool", name) for name in ("worker", "_handle_tasks", "_handle_results")],
        *(("multiprocessing.connection", "_recv"), ("logging.handlers", "dequeue")),
    ]
)
"""Where the idle threads of libraries are."""
_SETTLE_S: Final = 0.005
_SETTLE_COUNT: Final = 100
"""A library's thread may be on its way to a wait, or to its end."""


@final
class Leftovers:
    """For one executor, whose workspace is at `root`; make it before any call. Methods raise NeedsClient."""

    def __init__(self, root: str) -> None:
        self._root, self._others = root, set(threading.enumerate())
        self._of_setup: set[tuple[int, int]] = set()
        self._streams: list[Any] = []
        self._unchanged: dict[str, tuple[int, ...]] = {}

    def after_setup(self, written: Iterable[str]) -> None:
        """Allow the files that the initializer has opened, as long as calls flush them."""
        if held := files_open_to_write() & inodes_of(written):
            self._of_setup |= held
            objects = gc.get_objects()
            kinds = {kind for kind in set(map(type, objects)) if issubclass(kind, io.IOBase)}
            self._streams += [one for one in objects if type(one) in kinds and _inode(one) in held]
            for stream in self._streams:  # such as a header
                _flush(stream)

    def check_process(self, modules: list[ModuleType]) -> None:
        """Refuse threads, finalizers and buffered data, given the program's modules."""
        own = {one.__name__ for one in modules}
        if _has_finalizer(own):
            raise NeedsClient("it leaves work for the end of its worker")
        for stream in self._streams:
            if _flush(stream):
                name = Path(str(getattr(stream, "name", "a file"))).name
                raise NeedsClient(f"it leaves data for {name!r} in a buffer; flush that in each call")
        busy = threads = [one for one in threading.enumerate() if self._is_of_calls(one)]
        for _ in range(_SETTLE_COUNT if threads else 0):
            time.sleep(_SETTLE_S)
            frames = sys._current_frames()
            running = {one: frames[one.ident] for one in threads if one.ident in frames}
            if busy := [one for one, frame in running.items() if _is_of_program(one, frame, own)]:
                break
            if not (busy := [one for one, frame in running.items() if not _is_idle(one, frame)]):
                break
        if busy:
            raise NeedsClient(f"it leaves the thread {busy[0].name!r} running")

    def check_files(self, written: Iterable[str], versions: dict[str, tuple[int, ...]]) -> None:
        """Refuse a file that calls keep open for writing, given what they have opened so, and have read."""
        handlers = [handler for logger in all_loggers().values() for handler in logger.handlers]
        held = (
            files_open_to_write()
            - self._of_setup
            - {_inode(getattr(one, "stream", None)) for one in handlers}
        )
        for name in sorted({*written, *self._unchanged}):
            if _inode(path := Path(self._root, name)) in held:
                # SQLite opens a database for writing, also for queries.
                given = self._unchanged.setdefault(name, versions.get(name, ())[1:3])
                if given != (path.stat().st_size, path.stat().st_mtime_ns) or not _is_database(path):
                    raise NeedsClient(f"it leaves {name!r} open for writing; close it in each call")

    def _is_of_calls(self, thread: threading.Thread) -> bool:
        target = getattr(thread, "_target", None)
        is_ours = thread.name.startswith(("swarm", "Trio")) or str(
            getattr(target, "__module__", "")
        ).startswith("swarm.")
        return thread not in self._others and not is_ours


@final
class _ExitFunctions:
    """Lists those of `atexit`, which shows them only to what `unregister` compares them with."""

    __hash__ = object.__hash__

    def __init__(self) -> None:
        self.found: list[object] = []
        atexit.unregister(self)

    def __call__(self) -> None: ...

    def __eq__(self, other: object) -> bool:
        self.found.append(other)
        return False


def _has_finalizer(own: set[str]) -> bool:
    registry = getattr(sys.modules.get("multiprocessing.util"), "_finalizer_registry", {})
    for (priority, _), one in registry.copy().items():
        home = str(getattr(vars(one).get("_callback"), "__module__", ""))
        # Those of pools, queues and locks only release them.
        if priority is not None and not home.startswith(("multiprocessing.", "joblib.")):
            return True
    weak = [one.func for one in vars(weakref.finalize)["_registry"].copy().values() if one.atexit]
    definitions = [inner for one in (*_ExitFunctions().found, *weak) for inner in definitions_in(one)[:2]]
    return any([getattr(one, "__module__", "") in own for one in definitions])


def _is_of_program(thread: threading.Thread, frame: FrameType, own: set[str]) -> bool:
    return isinstance(thread, threading.Timer) or any(
        [one.f_globals.get("__name__") in own for one, _ in walk_stack(frame)]
    )


def _is_idle(thread: threading.Thread, frame: FrameType) -> bool:
    is_polling = thread.daemon and "sleep" in frame.f_code.co_names
    return is_polling or (frame.f_globals.get("__name__"), frame.f_code.co_name) in _WAITS


def _is_database(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(6) == b"SQLite"


def _inode(file: Any) -> tuple[int, int] | None:
    with contextlib.suppress(Exception):
        status = file.stat() if isinstance(file, Path) else os.fstat(file.fileno())
        return status.st_dev, status.st_ino
    return None


def _flush(stream: Any) -> bool:
    """Flush a file, and return whether that has added anything."""
    with contextlib.suppress(OSError, ValueError):
        size = os.fstat(stream.fileno()).st_size
        stream.flush()
        return os.fstat(stream.fileno()).st_size != size
    return False
