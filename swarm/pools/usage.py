"""Samples what calls use in a real worker, from the kernel's counters.

Once those show that calls read files, an audit hook tells which, since a node fetches each only once.
"""

from __future__ import annotations

import contextlib
import functools
import os
import stat
import sys
import time
from collections.abc import Hashable, Iterator
from types import FunctionType
from typing import Any, Final, NamedTuple, TypeAlias, final

from swarm.pools.acceptance.audit import listen
from swarm.state.global_watch import program_modules

Counters: TypeAlias = tuple[float, float, int, int, int]

_INTERVAL_S: Final = 0.05
"""A sample costs about a thousandth of this."""
_READ_MIN_BYTES: Final = 4096
"""One buffer, as for the header of a mapped array."""
_FILES_MAX: Final = 256
_SYSTEM: Final = (os.path.dirname(os.__file__), "/usr/lib", "/usr/share/", "/lib", "/etc/", "/sys/", "/dev/")


class Usage(NamedTuple):
    """What some calls have used in a `process`.

    Attributes:
        queued_s: the time in the queue for a core.
        read, written: bytes, without those of modules.
        packages: newly imported.
        files: the size of each that they have opened for reading; None if the worker does not watch that.
        unnamed: how many of the bytes `read` no opened file accounts for.
        kept: in a worker's first sample, the bytes that its initializer has read or that stay mapped.
    """

    cpu_s: float
    queued_s: float
    read: int
    written: int
    packages: list[str]
    process: int
    files: dict[Hashable, int] | None
    unnamed: int
    kept: int | None


@final
class _Sampler:
    """That of this process; `files` is None between samples, and `mapped` after the first."""

    def __init__(self) -> None:
        self.due_at = float("inf") if "SWARM_JOB" in os.environ else 0.0
        self.is_watching, self.opened_bytes, self.kept_bytes = False, 0, 0
        self.files: dict[Hashable, int] | None = None
        self.mapped: set[str] | None = None

    def on_open(self, _event: str, args: tuple[Any, ...], _caller: object) -> None:
        path, _, flags = args
        if self.files is None or len(self.files) >= _FILES_MAX or flags & (os.O_WRONLY | os.O_TRUNC):
            return
        if type(path) in (str, bytes) or type(path).__module__.startswith(
            "pathlib"
        ):  # else its code would run
            if stat.S_ISREG((status := os.stat(path)).st_mode) and status.st_size:
                self.opened_bytes += status.st_size
                if _is_data(os.fsdecode(path)):
                    self.files[status.st_dev, status.st_ino, status.st_mtime_ns] = status.st_size


_sampler: Final = _Sampler()


@contextlib.contextmanager
def initializing() -> Iterator[None]:
    """Count what the initializer of this worker loads."""
    mapped, before = _mapped_files(), _counters()
    yield
    read = _counters()[2] - before[2] - _module_bytes(list(sys.modules)[before[4] :])
    _sampler.kept_bytes = max(read, 0) + sum(map(_size_of, _mapped_files() - mapped))


def begin_sample() -> Counters | None:
    """Return the counters before some calls, or None if the last sample is too recent."""
    if (now := time.perf_counter()) < _sampler.due_at:
        return None
    _sampler.mapped = None if _sampler.due_at else _mapped_files()
    _sampler.due_at, counters = now + _INTERVAL_S, _counters()
    _sampler.files, _sampler.opened_bytes = {} if _sampler.is_watching else None, 0
    return counters


def end_sample(before: Counters) -> Usage:
    """Return what this process and its children have used since."""
    files, _sampler.files, kept = _sampler.files, None, None
    cpu_s, queued_s, read, written, module_count = _counters()
    modules = list(sys.modules)[before[4] :] if module_count > before[4] else []
    packages = list({str(name).partition(".")[0] for name in modules})
    read, written = max(read - before[2] - _module_bytes(modules), 0), max(written - before[3], 0)
    if _sampler.mapped is not None:
        kept = _sampler.kept_bytes + sum(map(_size_of, _mapped_files() - _sampler.mapped))
    if files is None and (
        ("mmap" in sys.modules and _may_map()) or (read >= _READ_MIN_BYTES and not modules)
    ):
        _sampler.is_watching = True
        listen(["open"], _sampler.on_open)
    times = max(cpu_s - before[0], 0.0), max(queued_s - before[1], 0.0)
    return Usage(
        *times, read, written, packages, os.getpid(), files, max(read - _sampler.opened_bytes, 0), kept
    )


def _counters() -> Counters:
    cpu_s, queued_ns = time.process_time() + sum(os.times()[2:4]), _numbers("/proc/thread-self/schedstat")[1]
    return cpu_s, queued_ns / 1e9, *_numbers("/proc/self/io"), len(sys.modules)


@functools.cache
def _may_map() -> bool:
    """Return whether the program's own code names a way to map files, which no counter shows."""
    values = [one for module in program_modules() for one in vars(module).copy().values()]
    values += [one for kind in values if type(kind) is type for one in vars(kind).values()]
    names = [one.__code__.co_names for one in values if type(one) is FunctionType]
    return not all(map({"mmap", "memmap"}.isdisjoint, names))


def _is_data(path: str) -> bool:
    """Return False for the files of the system and of packages, which a node has itself."""
    is_code = path.endswith((".pyc", ".so")) or ".so." in path
    return not (is_code or "-packages" in path or path.startswith(_SYSTEM))


def _size_of(path: Any) -> int:
    try:
        return os.stat(path).st_size
    except (OSError, TypeError, ValueError):
        return 0


def _module_bytes(names: list[str]) -> int:
    """Return what was read to import some modules."""
    modules = [vars(one) for one in map(sys.modules.get, names) if type(one) is type(sys)]
    all_specs: list[Any] = [module.get("__spec__") for module in modules]
    specs = [spec for spec in all_specs if getattr(spec, "cached", None)]
    return sum([_size_of(spec.cached) or _size_of(spec.origin) for spec in specs if spec])


def _mapped_files() -> set[str]:
    try:
        with open("/proc/self/maps", "rb") as file:
            paths = {line.partition(b" /")[2] for line in file.read().splitlines()}
    except Exception:  # as in `_numbers`
        return set()
    return set(filter(_is_data, ["/" + os.fsdecode(one) for one in paths if one]))


def _numbers(path: str) -> tuple[int, int]:
    """Return the first two numbers of a file that only Linux has, or zeros."""
    try:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            first, second, *_ = filter(bytes.isdigit, os.read(descriptor, 64).split())
        finally:
            os.close(descriptor)
    except Exception:  # the program's audit hook may refuse it with any error
        return 0, 0
    return int(first), int(second)
