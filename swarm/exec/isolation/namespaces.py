"""User and mount namespaces: a process moves, with all it will start, to a root that has only some files.

This stands in for Landlock on kernels without it, such as those of Raspberry Pi OS, and needs no privileges.
The user, process ids and network stay the same. The kernel refuses ``/proc/PID/root``, ``mem`` and
``environ`` of processes in other user namespaces, so those lead nowhere. Each place is a mount of its own:
renaming or hard-linking from one to another fails with EXDEV.

See user_namespaces(7), mount_setattr(2) and pivot_root(2). As a script, this file tries it out, so it imports
only the standard library.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

_NEW_USER_AND_MOUNTS: Final = 0x10000000 | 0x00020000
_BIND: Final = 1 << 12
_RECURSIVE: Final = 1 << 14
_UNBINDABLE: Final = 1 << 17
_PRIVATE: Final = 1 << 18
_DETACH: Final = 2
_MOUNT_SETATTR: Final = 442
"""The number of the system call on every architecture, since Linux 5.12."""
_AT_CURRENT_FOLDER: Final = -100
_AT_RECURSIVE: Final = 0x8000
_READ_ONLY: Final = 1
_PR_SET_NO_NEW_PRIVS: Final = 38
_CAPABILITIES_VERSION: Final = 0x20080522

_PASS_ONLY: Final = 0o111
"""The mode of folders on the way to a place. Listing one fails, rather than show it nearly empty."""
_DEVICE_LINKS: Final = {"fd": "", "stdin": "/0", "stdout": "/1", "stderr": "/2"}


def refusal() -> str:
    """Return why this user cannot have such namespaces, "" when it can."""
    tried = subprocess.run([sys.executable, "-IS", __file__], capture_output=True, text=True, check=False)
    return (tried.stderr.strip() or f"exit code {tried.returncode}") if tried.returncode else ""


def restrict(
    stage: Path,
    readable: Sequence[Path],
    private: str,
    own: Sequence[tuple[Path, bool]],
    fresh: Sequence[Path] = (),
) -> None:
    """Keep this process, which must have one thread, to these places for good. Missing ones are left out.

    Args:
        stage: any folder with none of the places inside; the new root is assembled over it.
        readable: places to read.
        private: a folder that stays hidden even if it is in one of those; "" for none.
        own: further places, which may be in that folder, and whether each can be written.
        fresh: folders that are replaced by empty, writable ones of at most a quarter of the memory.

    Raises:
        OSError: the kernel refuses; nothing may run then.
    """
    _unshare()
    _mount(None, Path("/"), _RECURSIVE | _PRIVATE)
    covers = [_cover(stage)]
    _mount(None, stage, _UNBINDABLE)  # or a place around the stage would bring a copy of it along
    for place in filter(os.path.isdir, fresh):
        _cover(_mirror(stage, place), b"mode=1777,size=25%")
    for place in readable:
        _bind(stage, place, False)
    if private and os.path.isdir(private):  # noqa: PTH112 - never raises
        covers.append(_cover(_mirror(stage, Path(private).absolute())))
    for place, is_writable in own:
        _bind(stage, place, is_writable)
    for name, number in _DEVICE_LINKS.items():
        if not os.path.lexists(link := _mirror(stage, Path("/dev")) / name):
            link.symlink_to(f"/proc/self/fd{number}")
    _add_terminals(stage)
    for cover in covers:
        _make_read_only(cover, 0)
    os.chdir(stage)
    _call("pivot_root", b".", b".")
    _call("umount2", b".", _DETACH)
    os.chdir("/")
    # Without capabilities nothing can be unmounted. Executing a program would give root's back, but for this:
    _call("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    _call("capset", (ctypes.c_uint32 * 2)(_CAPABILITIES_VERSION, 0), (ctypes.c_uint32 * 6)())


def _unshare() -> None:
    user, group = os.geteuid(), os.getegid()
    _call("unshare", _NEW_USER_AND_MOUNTS)
    for name, text in (
        ("setgroups", "deny"),
        ("uid_map", f"{user} {user} 1"),
        ("gid_map", f"{group} {group} 1"),
    ):
        Path("/proc/self", name).write_bytes(text.encode())


def _add_terminals(stage: Path) -> None:
    """Let programs make pseudo-terminals, in a file system that has none of the user's."""
    with contextlib.suppress(OSError):  # most work needs none
        terminals = _mirror(stage, Path("/dev/pts"))
        _call("mount", b"devpts", os.fsencode(terminals), b"devpts", 0, b"newinstance,ptmxmode=666")
        terminals.with_name("ptmx").symlink_to("pts/ptmx")


def _cover(folder: Path, options: bytes = b"mode=%o" % _PASS_ONLY) -> Path:
    _call("mount", b"tmpfs", os.fsencode(folder), b"tmpfs", 0, options)
    return folder


def _bind(stage: Path, place: Path, is_writable: bool) -> None:
    if os.path.exists(place):  # noqa: PTH110 - never raises
        target = _mirror(stage, place.absolute())
        _mount(place, target, _BIND | _RECURSIVE)
        if not is_writable:
            _make_read_only(target, _AT_RECURSIVE)


def _mirror(stage: Path, place: Path) -> Path:
    """Repeat the folders and links on the way to an existing place in the new root; return its end there."""
    real = Path("/")
    for name in place.parts[1:]:
        step = real.parent if name == ".." else real / name
        copy = stage / step.relative_to("/")
        if step.is_symlink():
            if not copy.is_symlink():
                copy.symlink_to(step.readlink())
            step = "/" / _mirror(stage, real / step.readlink()).relative_to(stage)
        elif step.is_dir():
            copy.mkdir(_PASS_ONLY, exist_ok=True)
        elif not copy.exists():
            copy.touch()
        real = step
    return stage / real.relative_to("/")


def _mount(source: Path | None, target: Path, flags: int) -> None:
    _call("mount", source and os.fsencode(source), os.fsencode(target), None, flags, None)


def _make_read_only(mount: Path, flags: int) -> None:
    change = (ctypes.c_uint64 * 4)(_READ_ONLY)
    _call(
        "syscall",
        _MOUNT_SETATTR,
        _AT_CURRENT_FOLDER,
        os.fsencode(mount),
        flags,
        change,
        ctypes.sizeof(change),
    )


def _call(name: str, *arguments: object) -> None:
    function = getattr(ctypes.CDLL(None, use_errno=True), name)
    if function(*[ctypes.c_long(one) if isinstance(one, int) else one for one in arguments]) < 0:
        raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")


if __name__ == "__main__":
    try:
        restrict(Path("/etc"), [Path("/proc")], "", [])
    except OSError as error:
        sys.exit(error.strerror)
