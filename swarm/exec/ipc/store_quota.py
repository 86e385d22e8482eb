"""How large the node's store may be, and how much executors may still write into it.

The node tells the setting `disk` in the environment of its executors. Whoever is about to keep a large output
looks how full the store is; what several write in the same moment may go beyond the bound by as much.
"""

from __future__ import annotations

import contextlib
import errno
import operator
import os
import shutil
import stat
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from swarm.exec.ipc.result_cache import cache_size, trim_cache
from swarm.exec.ipc.variables import FREE_MIN_VARIABLE, STORE_MAX_VARIABLE
from swarm.exec.isolation.sandbox import ENVIRONMENTS, FOLDERS

_MIB: Final = 2**20
HALF: Final = 0
"""The setting `disk` of who set none: half of what is free without the store, at any time."""
TRASH_PREFIX: Final = ".trash-"
"""Of files that are being deleted."""
GROWTH_BYTES: Final = 4 * _MIB
"""By so much lasting folders may grow on a full node before their writer is stopped."""
_FRESH_S: Final = 1.0
_AMPLE_S: Final = 10.0
_AMPLE_SHARE: Final = 0.01
"""For so long after a look at the store, this share of its free room is used without another."""
_WALK_PAUSE: Final = 50
"""The folders are measured again after so many times as long as that took: they may hold many files."""

_seen: dict[Path, tuple[float, int, int]] = {}
_walked: dict[Path, tuple[float, int]] = {}


def headroom(total: int) -> int:
    """Return the bytes that objects and tasks leave free on a disk of `total` bytes."""
    return min(max(total // 50, 32 * _MIB), 512 * _MIB, total // 10)


def is_disk_full(store: Path) -> bool:
    """Return whether objects have next to no room on the disk of a store; False if that is unknown."""
    try:
        disk = disk_after_eviction(store, store)
    except OSError:
        return False
    return disk.free < headroom(disk.total) + GROWTH_BYTES


def disk_after_eviction(folder: Path, store: Path) -> shutil._ntuple_diskusage:
    """Return the usage of a folder's disk, after emptying a store's cache if the disk is nearly full.

    Raises:
        OSError: the usage is unknown.
    """
    disk = shutil.disk_usage(folder)
    if disk.free > 2 * headroom(disk.total) + GROWTH_BYTES:
        return disk
    trim_cache(store, 0)
    return shutil.disk_usage(folder)


def bound_after_eviction(store: Path, setting: int, needed: int, used: int, free_bytes_min: int) -> int:
    """Return :func:`bound_of` after the cache has made way for `needed` bytes beyond those `used`."""
    trim_cache(store, bound_of(store, setting, used, free_bytes_min) - used - needed)
    return bound_of(store, setting, used, free_bytes_min)


def bound_of(store: Path, setting: int, used: int, free_bytes_min: int = 0) -> int:
    """Return how many bytes may be in a store.

    Args:
        store: the folder.
        setting: bytes, or `HALF`.
        used: how many there are; with `HALF` they may stay, however full others make the disk.
        free_bytes_min: what has to stay free on the disk, whatever the setting; at least :func:`headroom`.
    """
    try:
        disk = shutil.disk_usage(store)
    except OSError:  # it is yet to be made, or what comes fails anyway
        return setting or used
    free, free_bytes_min = disk.free, max(free_bytes_min, headroom(disk.total))
    bound = max((free + used) // 2, used) if setting == HALF else setting
    return min(bound, max(0, used + free - free_bytes_min))


def why_full(store: Path, environment: Mapping[str, str]) -> str:
    """Return why lasting folders may not grow and what helps, "" if they may; by an executor's variables."""
    setting, free_bytes_min = environment.get(STORE_MAX_VARIABLE, ""), environment.get(FREE_MIN_VARIABLE, "0")
    used = store_size(store)
    if not setting.isdecimal() or used < bound_after_eviction(
        store, int(setting), 0, used, int(free_bytes_min)
    ):
        return ""
    return "the node's disk or its `disk` quota is full; delete files with `swarm run --lasting`"


def check_room(store: Path, size: int, untraced: Callable[..., None] = operator.call) -> None:
    """Make sure that an output of `size` bytes fits into the store.

    Args:
        store, size: of the node, and of the output.
        untraced: calls a function so that the paths that it uses are not taken for a task's.

    Raises:
        OSError: it does not; ENOSPC.
    """
    setting = os.environ.get(STORE_MAX_VARIABLE, "")
    if not setting.isdecimal():
        return
    since_s, used, ample_until = _seen.get(store, (-_AMPLE_S, 0, 0))
    if time.monotonic() - since_s < _AMPLE_S and used + size <= ample_until:
        _seen[store] = (since_s, used + size, ample_until)
    else:
        untraced(_look_for_room, store, size, int(setting))


def _look_for_room(store: Path, size: int, setting: int) -> None:
    since_s, used, ample_until = _seen.get(store, (-_AMPLE_S, 0, 0))
    now_s = time.monotonic()
    free_bytes_min = int(os.environ.get(FREE_MIN_VARIABLE, "0"))
    bound = bound_of(store, setting, used, free_bytes_min)
    if now_s - since_s >= _FRESH_S or used + size > bound:
        since_s, used = now_s, store_size(store)
        bound = bound_after_eviction(store, setting, size, used, free_bytes_min)
        if used + size > bound:
            free = max(bound - used, 0)
            raise OSError(errno.ENOSPC, f"it has {size} bytes, and the store of this node room for {free}")
        used += cache_size(store)  # so that the next look comes before the two together exceed the bound
        ample_until = used + int(_AMPLE_SHARE * (bound - used))
    _seen[store] = (since_s, used + size, ample_until)


def store_size(store: Path) -> int:
    """Return the bytes in a store, with partial downloads, lasting folders and environments, but no cache."""
    size = folders_size(store.parent / FOLDERS)
    size += sum([one for _, one, _ in made_folders(store.parent / ENVIRONMENTS)])
    with contextlib.suppress(FileNotFoundError), os.scandir(store) as entries:
        for entry in entries:
            with contextlib.suppress(OSError):
                if not entry.name.startswith(TRASH_PREFIX):
                    size += entry.stat(follow_symlinks=False).st_size
    return size


def made_folders(root: Path) -> list[tuple[float, int, Path]]:
    """Return last use, bytes and lock file of each folder of `swarm.exec.runtime.packages.env_cache`."""
    found: list[tuple[float, int, Path]] = []
    for lock in root.glob("*.lock"):
        with contextlib.suppress(OSError, ValueError):  # another process removes some, or makes one
            status = lock.lstat()
            if stat.S_ISREG(status.st_mode) and 0 < status.st_size < 20:
                found.append((status.st_mtime, int(lock.read_bytes()), lock))
    return found


def folders_size(folders: Path) -> int:
    """Return the bytes in the lasting folders: as they were lately, where counting them takes long."""
    until_s, size = _walked.get(folders, (0.0, 0))
    began_s = time.monotonic()
    if began_s >= until_s:
        size = 0
        for folder, _, names in os.walk(folders):
            for name in names:
                with contextlib.suppress(OSError):
                    status = Path(folder, name).lstat()
                    size += min(status.st_size, status.st_blocks * 512)  # sparse files take less
        _walked[folders] = (began_s + _WALK_PAUSE * (time.monotonic() - began_s), size)
    return size
