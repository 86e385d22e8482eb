"""Makes a Python lack what some systems lack; `tests/netns/without.py` puts it on the path.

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


class NotInstalled(MetaPathFinder):
    """Hides packages."""

    def find_spec(
        self, fullname: str, _path: Sequence[str] | None, _target: ModuleType | None = None
    ) -> None:
        if fullname in ("psutil", "ujson"):
            raise ModuleNotFoundError(f"No module named {fullname!r}", name=fullname)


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
