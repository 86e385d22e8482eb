"""What a process and everything it started use: read from /proc, for whoever watches over tasks.

Cheap first: the resident pages of all processes are an upper bound that costs one small file each. Only when
that is above what matters are the pages counted that really belong to them, without files (the kernel can
drop those) and with shared ones once. What cannot be read counts as nothing: processes come and go, and on
phones and in some containers parts of /proc are hidden.
"""

from __future__ import annotations

import contextlib
import os
import struct
import time
from collections.abc import Container
from pathlib import Path
from typing import Final

PROC: Final = Path("/proc")

_BLOCK_SIZE: Final = 512
_GIVEN: Final = "environment/given"
_GIVEN_ROW: Final = struct.Struct("dq")
_GIVEN_BYTES_MAX: Final = 16 * 1024 * 1024
_LOOKING: Final = 0o500
"""Bits of a folder's mode that its owner needs to count what is in it."""
_EXITING: Final = 4
"""PF_EXITING of the kernel's `sched.h`."""
_EXEC_S: Final = 1.0
_ADDRESS_SPACE: Final = 20
_ENVIRONMENT_END: Final = 48
_STARTED: Final = 19
"""Which of a process's fields behind its name tells when it began, in ticks since the machine did."""
_KIB: Final = 1024
_DELETED: Final = " (deleted)"
"""Ends what the kernel tells of an open file without a name."""

_ROLLUP_FIELDS: Final = ("Pss_Anon:", "Pss_Shmem:", "SwapPss:")
_STATUS_FIELDS: Final = ("RssAnon:", "RssShmem:", "VmSwap:")


def can_measure(proc: Path = PROC) -> bool:
    """Return whether this system tells the memory, CPU time and children of processes; macOS does not."""
    return os.access(proc / "self/stat", os.R_OK)


def process_tree(root: int, count_max: int = 0, proc: Path = PROC) -> list[int]:
    """Return `root` and its descendants, zombies too, parents first.

    Args:
        root: a process id; 0, which the kernel calls the parent of everybody, has no tree here.
        count_max: stop when more than so many are found; 0 for no bound.
        proc: where the kernel tells about processes.
    """
    if root <= 0:
        return []
    by_parent = None if _has_lists(root, proc) else _all_children(proc)
    found = [root]
    for pid in found:  # grows meanwhile
        if count_max and len(found) > count_max:
            break
        found += _listed_children(pid, proc) if by_parent is None else by_parent.get(pid, [])
    return found


def descendants_of(pid: int) -> list[int]:
    """Return the children of a process, theirs, and so on; empty where /proc does not tell."""
    return process_tree(pid)[1:]


def children_of(pid: int, proc: Path = PROC) -> list[int]:
    """Return the child processes of `pid`, zombies too; empty where /proc does not tell."""
    return _listed_children(pid, proc) if _has_lists(pid, proc) else _all_children(proc).get(pid, [])


def started_with(mark: str, proc: Path = PROC) -> list[int]:
    """Return the processes in whose first environment `mark`, as ``NAME=VALUE``, stands.

    Without this process and those above it, and without those that may not be looked at.
    """
    spared = [os.getpid()]
    while len(fields := _stat_fields(spared[-1], proc)) > 1 and int(fields[1]) > 0:
        spared.append(int(fields[1]))
    return [pid for pid in _all_pids(proc) if pid not in spared and mark in _first_environment(pid, proc)]


def _first_environment(pid: int, proc: Path) -> list[str]:
    """Return the variables with which a process was started. During an `execve`, they read as empty."""
    path = f"{proc}/{pid}/environ"
    give_up = time.monotonic() + _EXEC_S
    while not (text := _text(path)) and time.monotonic() < give_up:
        fields = _stat_fields(pid, proc)
        if len(fields) <= _ENVIRONMENT_END or fields[_ADDRESS_SPACE] == "0" or not _may_open(path):
            break  # it has ended, belongs to the kernel, or is another user's
        if fields[_ENVIRONMENT_END - 1] == fields[_ENVIRONMENT_END] != "0":
            return _text(path).split("\0")
        time.sleep(0.001)
    return text.split("\0")


def _may_open(path: str) -> bool:
    try:
        os.close(os.open(path, os.O_RDONLY | os.O_CLOEXEC))
    except OSError:
        return False
    return True


def started_since(pids: list[int], age_s: float, proc: Path = PROC) -> list[int]:
    """Return those of the processes that are no more than `age_s` seconds old and still there."""
    started = time.clock_gettime(time.CLOCK_BOOTTIME) - age_s if hasattr(time, "CLOCK_BOOTTIME") else 0.0
    found: list[int] = []
    for pid in pids:
        fields = _stat_fields(pid, proc)
        if len(fields) > _STARTED and (int(fields[_STARTED]) + 1) / os.sysconf("SC_CLK_TCK") >= started:
            found.append(pid)
    return found


def _all_pids(proc: Path) -> list[int]:
    with contextlib.suppress(OSError):
        return [int(entry.name) for entry in os.scandir(proc) if entry.name.isdecimal()]
    return []


def _has_lists(pid: int, proc: Path) -> bool:
    """Return whether the kernel lists the children of a process; not every kernel is built so."""
    return os.access(f"{proc}/{pid}/task/{pid}/children", os.F_OK)


def _listed_children(pid: int, proc: Path) -> list[int]:
    found: list[int] = []
    with contextlib.suppress(OSError, ValueError):
        for thread in os.scandir(f"{proc}/{pid}/task"):
            found += [int(word) for word in _text(f"{thread.path}/children").split()]
    return found


def _all_children(proc: Path) -> dict[int, list[int]]:
    """Return the processes that may be seen, by their parents."""
    found: dict[int, list[int]] = {}
    for pid in _all_pids(proc):
        fields = _stat_fields(pid, proc)
        if len(fields) > 1:
            found.setdefault(int(fields[1]), []).append(pid)
    return found


def resident_bytes(pids: list[int], proc: Path = PROC) -> int:
    """Return the resident memory of processes, shared pages and files counted for each: an upper bound."""
    pages = 0
    for pid in pids:
        words = _text(f"{proc}/{pid}/statm").split()
        if len(words) > 1:
            pages += int(words[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


def own_bytes(pids: list[int], proc: Path = PROC) -> int:
    """Return the memory that would be free without these processes: no files, shared pages in parts."""
    size = 0
    for pid in pids:
        of_one = _sum_of(_text(f"{proc}/{pid}/smaps_rollup"), _ROLLUP_FIELDS)
        if of_one < 0:  # not allowed, or an old kernel
            of_one = _sum_of(_text(f"{proc}/{pid}/status"), _STATUS_FIELDS)
        size += max(of_one, 0)
    return size


def forget_peak(proc: Path = PROC) -> int:
    """Let the peak of this process's resident memory begin anew, if it may; return what it has now, or 0."""
    with contextlib.suppress(OSError):
        descriptor = os.open(f"{proc}/self/clear_refs", os.O_WRONLY | os.O_CLOEXEC)
        try:
            os.write(descriptor, b"5")  # see proc_pid_clear_refs(5)
        finally:
            os.close(descriptor)
    return resident_bytes([os.getpid()], proc)


def huge_page_count(proc: Path = PROC) -> int:
    """Return how many huge pages the kernel has given to all processes so far, 0 when it does not say."""
    return int(_text(f"{proc}/vmstat").partition("\nthp_fault_alloc ")[2].partition("\n")[0] or 0)


def _sum_of(text: str, names: tuple[str, ...]) -> int:
    """Return the sum of lines ``Name: 12 kB`` in bytes, -1 when there is none of them."""
    found = [int(line.split()[1]) * _KIB for line in text.splitlines() if line.startswith(names)]
    return sum(found) if found else -1


def cpu_seconds(pids: list[int], proc: Path = PROC) -> float:
    """Return the processor time that these processes have used, with that of children they waited for."""
    return _ticks(pids, proc, (11, 12, 13, 14)) / os.sysconf("SC_CLK_TCK")


def system_ticks(pids: list[int], proc: Path = PROC) -> int:
    """Return how long the kernel has worked for these processes, and children they waited for.

    In the unit of ``/proc/stat``, where it counts the same for the whole machine.
    """
    return _ticks(pids, proc, (12, 14))


def user_ticks(pids: list[int], proc: Path = PROC) -> int:
    """Return how long these processes have computed themselves; else like :func:`system_ticks`."""
    return _ticks(pids, proc, (11, 13))


def queued_ratio(pids: list[int], proc: Path = PROC) -> float:
    """Return how long these processes have waited for a core for each second on one; 0 if that is unknown."""
    ran, queued = 0, 0
    for pid in pids:
        with contextlib.suppress(OSError, ValueError):
            for thread in (proc / f"{pid}/task").iterdir():
                ran_ns, queued_ns, _ = map(int, _text(f"{thread}/schedstat").split())
                ran, queued = ran + ran_ns, queued + queued_ns
    return queued / ran if ran else 0.0


def thread_states(pids: list[int], proc: Path = PROC) -> set[str]:
    """Return the states of all threads of these processes: "R" wants a core, and "t" waits for its tracer."""
    states: set[str] = set()
    for pid in pids:
        with contextlib.suppress(OSError):
            for thread in (proc / f"{pid}/task").iterdir():
                states.update(_stat_fields(int(thread.name), thread.parent)[:1])
    return states


def at_normal_priority(pids: list[int], proc: Path = PROC) -> list[int]:
    """Return those of the processes whose nice value is 0."""
    return [pid for pid in pids if _stat_fields(pid, proc)[16:17] == ["0"]]


def _ticks(pids: list[int], proc: Path, positions: tuple[int, ...]) -> int:
    ticks = 0
    for pid in pids:
        fields = _stat_fields(pid, proc)
        if len(fields) > 14:
            ticks += sum([int(fields[position]) for position in positions])
    return ticks


def process_names(spared: Container[int] = (), proc: Path = PROC) -> set[str]:
    """Return the names of all processes that may be seen but the `spared`: 15 letters of each."""
    return {_text(f"{proc}/{pid}/comm").rstrip("\n") for pid in _all_pids(proc) if pid not in spared}


def _stat_fields(pid: int, proc: Path) -> list[str]:
    """Return the fields of a process behind its name: state, parent, group …; none when it has gone."""
    return _text(f"{proc}/{pid}/stat").rpartition(")")[2].split()


def is_ending(pid: int, proc: Path = PROC) -> bool:
    """Return whether a process has ended or is about to; True when nothing can be told."""
    fields = _stat_fields(pid, proc)
    return len(fields) < 7 or fields[0] in "ZXx" or bool(int(fields[6]) & _EXITING)


def available_memory_bytes(proc: Path = PROC) -> int:
    """Return what programs can still get without swapping, -1 when the kernel does not say."""
    return _sum_of(_text(f"{proc}/meminfo"), ("MemAvailable:",))


def container_rest_bytes(group: Path = Path("/sys/fs/cgroup")) -> int:
    """Return what is left of a container's memory limit, counting idle page cache as free; -1 without one."""
    limit, used = _text(f"{group}/memory.max").strip(), _text(f"{group}/memory.current").strip()
    if not (limit.isdecimal() and used.isdecimal()):
        return -1
    rows = [line.split() for line in _text(f"{group}/memory.stat").splitlines()]
    cached = sum([int(row[1]) for row in rows if row[0] == "inactive_file"])
    return max(0, int(limit) - int(used) + cached)


def folder_bytes(folder: Path, since: float = 0.0, unlocks: bool = False) -> int:
    """Return what the files and folders below a folder take on disk, links not followed.

    The folders right in it are not counted themselves: in a scratch folder they are not the task's doing.

    Args:
        folder: may have gone.
        since: leave out files that were last changed before this time (seconds since 1970).
        unlocks: folders that their owner may not read are readable while they are counted. Only for a process
            within the task's own sandbox: the task can put a link in a folder's place at the right moment.
    """
    size = 0
    root = os.fspath(folder)
    waiting = [root]
    with contextlib.ExitStack() as unlocked:
        while waiting:
            place = waiting.pop()
            with contextlib.suppress(OSError), os.scandir(place) as entries:
                for entry in entries:
                    with contextlib.suppress(OSError):
                        about = entry.stat(follow_symlinks=False)
                        is_folder = entry.is_dir(follow_symlinks=False)
                        if about.st_ctime >= since and not (is_folder and place == root):
                            size += about.st_blocks * _BLOCK_SIZE
                        if is_folder:
                            waiting.append(entry.path)
                        if is_folder and unlocks and about.st_mode & _LOOKING != _LOOKING:
                            Path(entry.path).chmod(about.st_mode | _LOOKING)
                            unlocked.callback(_lock_again, Path(entry.path), about.st_mode)
    return size


def note_given(home: Path, size: int) -> None:
    """Take that swarm puts a file of so many bytes into an executor's scratch folder; raises OSError."""
    path = home / _GIVEN
    path.parent.mkdir(exist_ok=True)
    with path.open("ab") as log:
        log.write(_GIVEN_ROW.pack(time.time(), size))


def given_bytes(home: Path, since: float) -> int:
    """Return the sum of those sizes since a time. They are not the task's doing."""
    with contextlib.suppress(OSError, struct.error):
        # The node reads this too, and a task may have put a pipe there.
        with os.fdopen(os.open(home / _GIVEN, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW), "rb") as log:
            rows = _GIVEN_ROW.iter_unpack(log.read(_GIVEN_BYTES_MAX) or b"")
        return sum([size for at, size in rows if at >= since])
    return 0


def _lock_again(folder: Path, mode: int) -> None:
    """Give a folder its mode back, unless its task has given it another one meanwhile."""
    with contextlib.suppress(OSError):
        if folder.lstat().st_mode == mode | _LOOKING:
            folder.chmod(mode)


def nameless_bytes(folder: Path, pids: list[int], since: float = 0.0, proc: Path = PROC) -> int:
    """Return what files without a name, which processes have open, take on the disk that `folder` is on.

    Temporary files are such: deleted at once, and there until they are closed.

    Args:
        folder: on the disk meant.
        pids: the processes.
        since: leave out files that were last written before this time (seconds since 1970).
        proc: where the kernel tells about processes.
    """
    sizes: dict[int, int] = {}
    with contextlib.suppress(OSError):
        disk = folder.stat().st_dev
        for pid in pids:
            with contextlib.suppress(OSError), os.scandir(f"{proc}/{pid}/fd") as entries:
                for entry in entries:
                    with contextlib.suppress(OSError):
                        if not os.readlink(entry.path).endswith(_DELETED):  # noqa: PTH115 - a Path costs more
                            continue  # looking at a file of a server that is gone would take for ever
                        about = entry.stat()
                        if about.st_nlink == 0 and about.st_dev == disk and about.st_mtime >= since:
                            sizes[about.st_ino] = about.st_blocks * _BLOCK_SIZE
    return sum(sizes.values())


def _text(path: str) -> str:
    """Return a small file of the kernel, "" when it cannot be read."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return ""
    try:
        pieces = []
        while piece := os.read(descriptor, 65536):
            pieces.append(piece)
    except OSError:  # the process has gone meanwhile
        return ""
    finally:
        os.close(descriptor)
    return b"".join(pieces).decode("utf-8", "replace")


def descends_from(pid: int, ancestor: int, proc: Path = PROC) -> bool:
    """Return whether a process is `ancestor` or below it; True for one that cannot be looked at any more."""
    while pid > 1:
        if pid == ancestor:
            return True
        fields = _stat_fields(pid, proc)
        if len(fields) < 2:
            return True
        pid = int(fields[1])
    return False


def is_below(pid: int, ancestor: int, proc: Path = PROC) -> bool:
    """Return whether a process is known to be `ancestor` or below it; False when that cannot be told."""
    while pid > 1 and pid != ancestor:
        fields = _stat_fields(pid, proc)
        pid = int(fields[1]) if len(fields) > 1 else 0
    return pid == ancestor and pid > 0


def is_confined(pid: int, proc: Path = PROC) -> bool:
    """Return whether a process has given up new privileges for good, as each isolated task has."""
    return "\nNoNewPrivs:\t1\n" in _text(f"{proc}/{pid}/status")
