"""Makes a Python on Linux lack what the one on a phone lacks; `tests/netns/without.py` puts it on the path.

The variable LACKS names what is missing. Everything the kernel can take away is taken there, for real; here
is only what is missing in Python itself.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import MetaPathFinder
from types import ModuleType

LACKS = os.environ.get("LACKS", "").split(",")
CONFIGURED_OUT = {
    "ac_cv_header_sys_xattr_h": ("getxattr", "listxattr", "removexattr", "setxattr"),
    "ac_cv_func_linkat": ("link",),
    "ac_cv_func_getloadavg": ("getloadavg",),
    "ac_cv_func_copy_file_range": ("copy_file_range",),
    "ac_cv_func_preadv2": ("RWF_NOWAIT", "RWF_HIPRI"),
    "ac_cv_func_pwritev2": ("RWF_DSYNC", "RWF_SYNC", "RWF_APPEND"),
}
"""What `os` loses by each setting that is "no" in packages/python/build.sh of termux-packages (3.13.12).

faccessat and fexecve are imitated below. Python has substitutes for the others: wcsftime, ftime, getlogin_r,
sem_clockwait and close_range.
"""
NOT_IN_API_24 = ("memfd_create", "posix_spawn", "posix_spawnp")
NOT_IN_TERMUX = (*NOT_IN_API_24, *[name for names in CONFIGURED_OUT.values() for name in names])


def access_without_faccessat(path, mode, *, dir_fd=None, effective_ids=False, follow_symlinks=True):
    if dir_fd is not None or effective_ids or not follow_symlinks:
        raise NotImplementedError("access: option unavailable on this platform")
    return sys.modules["posix"].access(path, mode)


class NotInstalled(MetaPathFinder):
    """Hides packages."""

    def find_spec(
        self, fullname: str, _path: Sequence[str] | None, _target: ModuleType | None = None
    ) -> None:
        if fullname in ("psutil", "ujson"):
            raise ModuleNotFoundError(f"No module named {fullname!r}", name=fullname)


def forbid_network_files(event: str, arguments: tuple[object, ...]) -> None:
    """Refuse what SELinux refuses to apps: it cannot be hidden by a mount, each process has its own."""
    if event in ("open", "os.listdir", "os.scandir") and arguments:
        path = str(arguments[0])
        if path.startswith("/proc/") and "/net" in path:
            raise PermissionError(13, "Permission denied", path)


def forbid_descriptor_lists(event: str, arguments: tuple[object, ...]) -> None:
    """Refuse /proc/PID/fd, which macOS lacks, and /dev/fd, which older Androids lack."""
    if event in ("os.listdir", "os.scandir") and str(arguments[0]).rstrip("/").endswith("/fd"):
        raise PermissionError(13, "Permission denied", arguments[0])


if "proc-fd" in LACKS:
    sys.addaudithook(forbid_descriptor_lists)
if "packages" in LACKS:
    sys.meta_path.insert(0, NotInstalled())
if "semaphores" in LACKS:
    del import_module("_multiprocessing").SemLock
if "proc-net" in LACKS:
    sys.addaudithook(forbid_network_files)
if "linux" in LACKS:
    names = vars(import_module("platform"))
    if "android_ver" in names:  # from Python 3.13 on it asks Android's C library
        names["android_ver"] = lambda *_arguments: names["AndroidVer"]("", 24, "", "", "", False)
    build = f"_sysconfigdata_{sys.abiflags}_{sys.platform}_{sys.implementation._multiarch}"
    os.environ["_PYTHON_SYSCONFIGDATA_NAME"] = build  # sysconfig would look for Android's
    sys.platform = "android"
    os.access = access_without_faccessat
    os.supports_fd.discard(os.execve)
    for name in NOT_IN_TERMUX:
        if hasattr(os, name):
            delattr(os, name)
