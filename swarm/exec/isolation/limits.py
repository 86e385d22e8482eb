"""What tasks may use on this node, and what an executor itself does about it.

The owner of a node chooses a level (`sandbox`) and bounds for every task; a task may ask for memory, disk and
cores of its own. Three parts hold them: the kernel, told here by the executor (open files, size of a file,
memory of Python tasks); the watchdog in the node (`swarm.exec.pool.watchdog`), which sees whole process
trees; and control groups where the node may make them (`swarm.exec.pool.cgroups`). What a task prints is
counted where it passes (`swarm.exec.ipc.outbox`, `swarm.exec.pool.link`). See docs/operations/limits.md.
"""

from __future__ import annotations

import contextlib
import io
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from swarm.exec.isolation.sandbox import isolate
from swarm.wire.facts import Failure
from swarm.wire.messages import ERROR_TASK, KIND_PYTHON

with contextlib.suppress(ModuleNotFoundError):  # on Windows, `swarm image` only checks the limits of a board
    import resource

NONE: Final = "none"
LIMITED: Final = "limits"
ISOLATED: Final = "isolated"
LEVELS: Final = (NONE, LIMITED, ISOLATED)

VARIABLE: Final = "SWARM_EXECUTOR_LIMITS"
"""Carries the limits to the fork server, which takes it out of the environment."""

PROCESSES_DEFAULT: Final = 1024
OPEN_FILES_DEFAULT: Final = 4096
OUTPUT_DEFAULT: Final = 250_000_000
MIB: Final = 1024 * 1024
_LIFTED: Final = "[Errno 27]"
_LIFTED_STATUSES: Final = ("SIGXFSZ", "153")  # a shell adds 128 to its number, which Windows does not know
"""How a program ends that wrote too large a file, and a shell that ran it."""
_NO_DESCRIPTORS: Final = "[Errno 24]"


class Limits(NamedTuple):
    """What the owner of a node allows, for each task unless said otherwise.

    Attributes:
        sandbox: one of `LEVELS`; with "none" nothing is limited but time.
        processes: that a task may have at once, >= 1.
        open_files: descriptors of each of its processes, >= 64.
        file_bytes: size of the largest file it may write, 0 for no bound.
        disk_bytes: what a task that asks for nothing may have in its scratch folder, 0 for no bound.
        memory_bytes: of all tasks together, 0 for no bound.
        private: the node's home, hidden from isolated tasks; "" for none.
        shown: a folder that they may read all the same, "" for none.
        bubblewrap: isolated tasks have shared memory of their own, too.
        free_bytes_min: what tasks and objects have to leave free on the disk.
        output_bytes: what a task may print at once, and a sixteenth of it more each minute; 0 for no bound.
        variables: further names of the node's variables that isolated tasks get, between spaces.
        is_lent: the node is lent, so its isolation is stricter.
        has_namespaces: whether a lent node may use user namespaces.
    """

    sandbox: str = LIMITED
    processes: int = PROCESSES_DEFAULT
    open_files: int = OPEN_FILES_DEFAULT
    file_bytes: int = 0
    disk_bytes: int = 0
    memory_bytes: int = 0
    private: str = ""
    shown: str = ""
    bubblewrap: bool = False
    free_bytes_min: int = 0
    output_bytes: int = OUTPUT_DEFAULT
    variables: str = ""
    is_lent: bool = False
    has_namespaces: bool = False

    def held_output_bytes(self) -> int:
        """Return `output_bytes` where the sandbox holds limits, else 0."""
        return 0 if self.sandbox == NONE else self.output_bytes

    def inside(self, private: Path, shown: Path) -> Limits:
        """Return the same limits for a node with this home, of which isolated tasks see `shown` only."""
        return self._replace(private=str(private), shown=str(shown))

    def to_text(self) -> str:
        """Return the value of `VARIABLE`."""
        return json.dumps(self)

    @classmethod
    def from_text(cls, text: str) -> Limits:
        """Return the limits in a value of `VARIABLE`, the default ones for ""."""
        return cls(*json.loads(text)) if text else cls()


def size_text(size: int) -> str:
    """Return a size as people write it: ``100 MB``, ``1.5 GB``; K is 1000 as in the options of tasks."""
    amount = float(size)
    for unit in ("bytes", "kB", "MB", "GB"):
        if amount < 1000:
            return f"{amount:.3g} {unit}"
        amount /= 1000
    return f"{amount:.4g} TB"


def memory_offence(asked_bytes: int, had_bytes: int) -> str:
    """Return the error of a task that had more memory than it asked for."""
    return f"the task used more than its memory of {size_text(asked_bytes)} (it had {size_text(had_bytes)})"


def disk_offence(most_bytes: int, had_bytes: int) -> str:
    """Return the error of a task that had more in its scratch folder than it may."""
    return f"the task wrote more than its disk of {size_text(most_bytes)} (it had {size_text(had_bytes)})"


def output_offence(most_bytes: int) -> str:
    """Return the error of a task that printed more than it may."""
    cure = "let it write so much into a file that is its result"
    return f"the task printed more than {size_text(most_bytes)}, the limit of this node: {cure}"


# In an executor


class Fence:
    """The part of the limits that an executor asks the kernel for, and its words for what then fails.

    Args:
        limits: of the node.
    """

    def __init__(self, limits: Limits) -> None:
        self.limits: Final = limits
        self.is_on: Final = limits.sandbox != NONE

    def enter(self, store: Path, home: Path) -> None:
        """Bound this process and all it will start, for good.

        Args:
            store: objects of the node.
            home: scratch folder of this executor.

        Raises:
            OSError: tasks cannot be isolated here.
        """
        if self.is_on:
            _lower(resource.RLIMIT_NOFILE, self.limits.open_files, for_good=True)
            _lower(resource.RLIMIT_FSIZE, self.limits.file_bytes, for_good=False)
        if (limits := self.limits).sandbox == ISOLATED:
            isolate(store, home, limits.private, limits.shown, limits.is_lent, limits.has_namespaces)

    @contextlib.contextmanager
    def around(self, kind: int, memory_bytes: int, disk_bytes: int) -> Iterator[None]:
        """Bound a task that asked for memory or disk of its own, inside the block.

        A Python task that asks for far too much memory at once is refused there, so that its error tells the
        line. A program would only say something of its own, or crash: there the watchdog acts.
        """
        # Since Linux 4.7 RLIMIT_DATA counts what a process can write to and nobody else has. The whole
        # address space also has what is only reserved: gigabytes in Java, Go, and with many threads.
        lowered = (resource.RLIMIT_DATA, resource.RLIMIT_FSIZE)
        before = [(which, resource.getrlimit(which)) for which in lowered]
        if self.is_on and memory_bytes > 0 and kind == KIND_PYTHON:
            _lower(resource.RLIMIT_DATA, memory_in_use()[0] + memory_bytes + RESERVED, for_good=False)
        if self.is_on:
            _lower(resource.RLIMIT_FSIZE, disk_bytes, for_good=False)
        try:
            yield
        finally:
            for which, pair in before:
                with contextlib.suppress(OSError, ValueError):
                    resource.setrlimit(which, pair)

    def explained(self, failure: Failure, memory_bytes: int, disk_bytes: int) -> Failure:
        """Return the failure of a task with the limit named that it ran into, if it did."""
        if not self.is_on or failure.kind != ERROR_TASK:
            return failure
        said = failure.message
        why = ""
        largest = min([size for size in (disk_bytes, self.limits.file_bytes) if size] or [0])
        if memory_bytes > 0 and failure.type_name.endswith("MemoryError"):
            why = f"the task wanted more than its memory of {size_text(memory_bytes)}"
        elif largest and (_LIFTED in said or said.endswith("SIGXFSZ") or failure.status in _LIFTED_STATUSES):
            why = f"the task wrote a file of more than {size_text(largest)}, which is its limit"
        elif _NO_DESCRIPTORS in said:
            why = f"the task opened more than {self.limits.open_files} files, the limit of this node"
        if not why:
            return failure
        message = f"{why}: {said}" if said else why
        return failure.with_message(message)


RESERVED: Final = 2048 * MIB
"""Bytes that a process may reserve beyond its memory: 200 threads do so with their stacks, and numerical
libraries with their buffers, of which they use little. What is used the watchdog sees."""


def memory_in_use(opener: Callable[[str, int], int] | None = None) -> tuple[int, int]:
    """Return the private writable memory of this process, mapped and resident, in bytes."""
    try:
        with io.FileIO(
            "/proc/self/statm", opener=opener
        ) as file:  # a third of the system calls of a text file
            pages = [int(word) for word in file.read(256).split()]
        return pages[5] * resource.getpagesize(), (pages[1] - pages[2]) * resource.getpagesize()
    except (OSError, ValueError, IndexError):
        return 64 * MIB, 64 * MIB


def _lower(which: int, value: int, for_good: bool) -> None:
    """Lower a limit of this process to `value`, if that is > 0 and lower than what is allowed."""
    soft, hard = resource.getrlimit(which)
    if value <= 0 or (hard != resource.RLIM_INFINITY and hard < value):
        value = hard
    if not for_good and soft != resource.RLIM_INFINITY:
        value = soft if value == resource.RLIM_INFINITY else min(value, soft)
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(which, (value, value if for_good else hard))
