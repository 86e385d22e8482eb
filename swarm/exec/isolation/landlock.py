"""Landlock: a process gives up, for itself and all it will start, files that it was not granted.

Source: landlock(7) and the kernel's `Documentation/userspace-api/landlock.rst`; called by ctypes, for neither
Python nor C libraries have functions for it. Needs no privileges. What is granted holds for a folder with all
below it; nothing can be taken out again, so a folder with something private inside is granted piece by piece.
"""

from __future__ import annotations

import ctypes
import functools
import os
import stat
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

from swarm.exec.isolation.seccomp import forbid_new_privileges

_CREATE_RULESET: Final = 444
_ADD_RULE: Final = 445
_RESTRICT_SELF: Final = 446
"""Numbers of the system calls, the same on every machine that Python runs on."""
_ASK_VERSION: Final = 1
_RULE_PATH_BENEATH: Final = 1

_EXECUTE: Final = 1 << 0
_WRITE_FILE: Final = 1 << 1
_READ_FILE: Final = 1 << 2
_READ_DIR: Final = 1 << 3
_TRUNCATE: Final = 1 << 14
_IOCTL_DEVICE: Final = 1 << 15
_RESOLVE_UNIX: Final = 1 << 16
"""Reach a socket, by its path, that a process outside has made. It is granted nowhere."""

GUARDS_SOCKETS: Final = 9
"""From this version on (Linux 7.1), a restricted process reaches no Unix socket that was made outside."""

READ: Final = _EXECUTE | _READ_FILE | _READ_DIR
"""Read, list, and run what is there."""
WRITE: Final = (1 << 16) - 1
"""Everything that can be done with files."""
_FOR_FILES: Final = _EXECUTE | _WRITE_FILE | _READ_FILE | _TRUNCATE | _IOCTL_DEVICE

_SCOPES: Final = 0b11
"""No abstract Unix sockets of others, no signals to others."""


class _Ruleset(ctypes.Structure):
    _fields_ = (
        ("handled_access_fs", ctypes.c_uint64),
        ("handled_access_net", ctypes.c_uint64),
        ("scoped", ctypes.c_uint64),
    )


class _PathBeneath(ctypes.Structure):
    _pack_ = 1
    _layout_ = "ms"
    _fields_ = (("allowed_access", ctypes.c_uint64), ("parent_fd", ctypes.c_int32))


@functools.cache
def version() -> int:
    """Return the version of the kernel's interface, 0 when it has none."""
    if not sys.platform.startswith("linux") or "ANDROID_ROOT" in os.environ:
        return 0  # Android kills an app that makes a system call which it does not know
    return max(0, _system_call(_CREATE_RULESET, None, ctypes.c_size_t(0), ctypes.c_uint32(_ASK_VERSION)))


def restrict(grants: Iterable[tuple[Path, int]], is_scoped: bool = True) -> None:
    """Keep this thread, and all that it will start, to these files for good; forbid new privileges.

    Args:
        grants: places with `READ` or `WRITE`; those that are missing are left out.
        is_scoped: also forbid signals to processes outside, and their abstract sockets (Linux 6.12).

    Raises:
        OSError: the kernel refuses; nothing may run then.
    """
    known = version()
    if known == 0:
        raise OSError("this kernel has no Landlock")
    handled = _handled(known)
    ruleset = _Ruleset(handled, 0, _SCOPES if known >= 6 and is_scoped else 0)
    size = 8 if known < 4 else 16 if known < 6 else 24
    descriptor = _checked(_CREATE_RULESET, ctypes.byref(ruleset), ctypes.c_size_t(size), ctypes.c_uint32(0))
    try:
        for place, access in grants:
            _grant(descriptor, place, access & handled)
        forbid_new_privileges()
        _checked(_RESTRICT_SELF, ctypes.c_int(descriptor), ctypes.c_uint32(0))
    finally:
        os.close(descriptor)


def _handled(known: int) -> int:
    """Return the kinds of access that this version of the interface knows."""
    of_files = (1 << (13 if known < 2 else 14 if known < 3 else 15 if known < 5 else 16)) - 1
    return of_files | (_RESOLVE_UNIX if known >= GUARDS_SOCKETS else 0)


def _grant(ruleset: int, place: Path, access: int) -> None:
    try:
        descriptor = os.open(place, os.O_PATH | os.O_CLOEXEC)
    except OSError:
        return  # missing here, or not for this user anyway
    try:
        is_folder = stat.S_ISDIR(os.fstat(descriptor).st_mode)
        rule = _PathBeneath(access if is_folder else access & _FOR_FILES, descriptor)
        _checked(
            _ADD_RULE,
            ctypes.c_int(ruleset),
            ctypes.c_int(_RULE_PATH_BENEATH),
            ctypes.byref(rule),
            ctypes.c_uint32(0),
        )
    finally:
        os.close(descriptor)


def around(place: Path, private: Path) -> list[Path]:
    """Return `place`, or, when `private` is inside of it, everything in it that does not lead there.

    Links in it are left out: a grant would be one of what they point to, wherever that is.
    """
    place, private = Path(os.path.realpath(place)), Path(os.path.realpath(private))
    if place == private or place.is_relative_to(private):
        return []
    if not private.is_relative_to(place):
        return [place]
    found: list[Path] = []
    try:
        for entry in place.iterdir():
            if not entry.is_symlink():
                found += around(entry, private) if private.is_relative_to(entry) else [entry]
    except OSError:
        return found  # not for this user anyway
    return found


def _checked(number: int, *arguments: Any) -> int:
    result = _system_call(number, *arguments)
    if result < 0:
        error = ctypes.get_errno()
        raise OSError(error, f"Landlock: {os.strerror(error)}")
    return result


def _system_call(number: int, *arguments: Any) -> int:
    try:
        library = _library()
        return int(library.syscall(ctypes.c_long(number), *arguments))
    except (OSError, AttributeError):
        return -1


@functools.cache
def _library() -> Any:
    return ctypes.CDLL(None, use_errno=True)
