"""Writable memmaps among the arguments: a task maps the caller's file, or cannot write at all."""

from __future__ import annotations

import importlib
import mmap
import os
import sys
import threading
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

NOT_VISIBLE: Final = "this node cannot see the file of the memmap"

copies: Final[list[tuple[Any, int]]] = []
"""In an executor: the read-only copies among the arguments of the present batch, and their checksums."""


def check_copies() -> None:
    """Raise ValueError if a copy has changed: `numpy.add.at` and C code write into read-only arrays."""
    changed = [copy for copy, before in copies if zlib.crc32(copy.tobytes()) != before]
    if changed:
        raise ValueError("a task has written into a read-only memmap")


def _by_value() -> tuple[Callable[[str], object], Callable[..., Any]]:
    """Return local functions: they travel by value, so nodes of every release can run them."""

    def identity_of(path: str) -> object:
        """Return what is equal for one file on one host; mappings on several hosts lose writes."""
        boot = Path("/proc/sys/kernel/random/boot_id")  # boards of one image have equal names and inodes
        try:
            status = Path(path).stat()
            return boot.read_text() if boot.exists() else os.uname().nodename, status.st_dev, status.st_ino
        except (OSError, AttributeError):  # Windows, which runs no tasks, has no `uname`
            return None

    def reopen(path: str, identity: object, span: tuple[int, int], layout: tuple[Any, ...], copy: Any) -> Any:
        import numpy as np

        kind, *fields = layout
        if identity is not None and identity_of(path) == identity and os.access(path, os.W_OK):
            mapped: Any = np.memmap(path, np.uint8, "r+", span[0], (span[1],))
            array = np.ndarray.__new__(kind, fields[0], fields[1], mapped, *fields[2:])
            if kind is np.memmap:
                vars(array).update(vars(mapped))
            return array
        if copy is None:
            raise FileNotFoundError(f"{NOT_VISIBLE} {path!r}")
        copy.flags.writeable = False
        importlib.import_module("swarm.compat.joblib.memmaps").copies.append(
            (copy, zlib.crc32(copy.tobytes()))
        )
        return copy.view(kind)

    return identity_of, reopen


_identity_of, _reopen = _by_value()


class Memmaps:
    """Pickles the writable memmaps of one call of a `Parallel`, and their views, as places in their files.

    Attributes:
        with_copies: a node could not see a file, so each now brings its content as a read-only stand-in.
        paths: of the files that were sent so.
        lock, is_closed: arguments are read under the lock, and only during the call. After it, the caller
            may shorten a file, and reading its mapping would kill the process.
    """

    def __init__(self) -> None:
        self.with_copies = False
        self.paths: dict[str, None] = {}
        self.lock: Final = threading.RLock()
        self.is_closed = False

    def close(self) -> None:
        """Wait until no thread reads arguments any more."""
        with self.lock:
            self.is_closed = True

    def reduce(self, item: Any) -> Any:
        """Return how to make a writable memmap again; NotImplemented for anything else."""
        numpy = sys.modules.get("numpy")
        if numpy is None or type(item) not in (numpy.ndarray, numpy.memmap):
            return NotImplemented
        root = item
        while root is not None and not isinstance(getattr(root, "base", None), mmap.mmap):
            root = getattr(root, "base", None)
        if getattr(root, "mode", "") not in ("r+", "w+") or not item.flags.writeable or not item.size:
            return NotImplemented
        steps = [(count - 1) * stride for count, stride in zip(item.shape, item.strides, strict=True)]
        before = -sum([step for step in steps if step < 0])
        start = root.offset + item.ctypes.data - root.ctypes.data - before
        span = (start, sum(map(abs, steps)) + item.itemsize)
        layout = (type(item), item.shape, item.dtype, before, item.strides)
        path = str(root.filename or "")
        identity = _identity_of(path) if path else None
        if identity is not None and not self.with_copies:
            return _reopen, (path, identity, span, layout, None)
        self.paths[path] = None
        return _reopen, (path, identity, span, layout, numpy.array(item))
