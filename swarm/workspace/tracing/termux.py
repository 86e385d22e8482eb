"""What Android's loader and Termux's libraries do on their own, which is no act of a task.

Sources: `contents/configuration/baseconfig.cc` of Android's linkerconfig; `ndk-patches/*/paths.h.patch`,
libandroid-posix-semaphore and Python's `0005-impl-multiprocessing.patch` in termux-packages.
"""

from __future__ import annotations

import os
import re
import sys
from typing import Final

IS_TERMUX: Final = hasattr(sys, "getandroidapilevel") or "ANDROID_ROOT" in os.environ
_PREFIX: Final = os.environ.get("TERMUX__PREFIX", "/data/data/com.termux/files/usr")
PROGRAMS: Final = f"{_PREFIX}/bin"
"""Where a program of /bin or /usr/bin is sought instead."""
TEMPORARY: Final = (f"{_PREFIX}/tmp", f"{_PREFIX}/var/tmp") if IS_TERMUX else ()  # noqa: S108
"""What its programs use in place of /tmp and /var/tmp, whatever TMPDIR says."""
SEMAPHORES, SHARED_MEMORY = f"{_PREFIX}/tmp/sem.", f"{_PREFIX}/tmp/shm."  # noqa: S108
"""How the files begin that other systems have in /dev/shm."""
LOADER_FOLDERS: Final = re.compile(
    r"/postinstall|/data/fuzz|/data/(?:native|benchmark)test(?:64)?(?:/\w+)?"
    r"|/data/local(?:/tmp(?:/isolated)?|/tests(?:/\w+)?)?"
)
"""Android tests these whenever a program starts."""
