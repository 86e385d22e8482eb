"""Runs `python as_windows.py swarm ARGUMENT...` or `... SCRIPT` without what Python lacks on Windows.

trio is imported first, since it has a backend of its own there. Its rules for command lines and file names
apply, but its paths and file locking are not imitated: `make windows` covers those.
"""

import mmap
import os
import runpy
import select
import shutil
import signal
import socket
import sys
import time
import types

import trio

MODULES = "fcntl termios resource pwd grp tty pty"
NAMES = {
    os: """fork forkpty register_at_fork getuid geteuid getgid getegid getgroups getpgid getpgrp setpgid
        setsid killpg nice uname sysconf statvfs fstatvfs getloadavg fchmod fchown chown pread pwrite preadv
        pwritev readv writev sendfile fdatasync posix_fallocate posix_fadvise memfd_create mkfifo pipe2 wait
        waitid wait4 getxattr setxattr sched_getaffinity sched_setaffinity get_blocking set_blocking WNOHANG
        O_CLOEXEC O_NOFOLLOW O_NONBLOCK O_DIRECTORY O_NOCTTY O_SYNC O_PATH O_TMPFILE""",
    signal: """SIGHUP SIGKILL SIGQUIT SIGPIPE SIGALRM SIGCHLD SIGSTOP SIGCONT SIGTSTP SIGUSR1 SIGUSR2 SIGWINCH
        SIGXFSZ SIGXCPU SIGBUS SIGSYS SIGTRAP SIGTTIN SIGTTOU SIGRTMIN SIGRTMAX
        alarm setitimer pause pthread_kill pthread_sigmask siginterrupt""",
    select: "poll epoll POLLIN POLLOUT POLLERR POLLHUP PIPE_BUF",
    mmap: "MAP_PRIVATE MAP_SHARED MAP_ANONYMOUS MAP_POPULATE PROT_READ PROT_WRITE",
    socket: "AF_UNIX SO_REUSEPORT SO_PEERCRED SCM_RIGHTS MSG_DONTWAIT MSG_NOSIGNAL CMSG_SPACE CMSG_LEN",
    time: "clock_gettime tzset CLOCK_BOOTTIME CLOCK_MONOTONIC",
}


def _socket_pair(pair=socket.socketpair, family=socket.AF_UNIX):
    return pair(family)


if __name__ == "__main__":
    import asyncio  # noqa: F401 - these ask os.name which system this is
    import ctypes  # noqa: F401
    import tempfile  # noqa: F401
    import uuid  # noqa: F401

    os.environ["NUMPY_MADVISE_HUGEPAGE"] = "0"  # or NumPy calls os.uname
    for name, module in list(sys.modules.items()):
        if name.startswith("trio._core._io_") and hasattr(module, "select"):
            module.select = types.SimpleNamespace(**vars(select))
    trio.run(trio.sleep, 0)
    socket.socketpair = _socket_pair
    os.process_cpu_count = os.cpu_count  # the one for Linux needs sched_getaffinity
    shutil.os = types.SimpleNamespace(**vars(os))  # it has ways of its own on Windows
    sys.modules.update(dict.fromkeys(MODULES.split()))
    for module, names in NAMES.items():
        for name in names.split():
            vars(module).pop(name, None)
    del sys.argv[0], sys.path[0]
    import click.core

    from swarm.formats import file_names

    click.core.os = types.SimpleNamespace(**{**vars(os), "name": "nt"})
    file_names.IS_WINDOWS = True
    if sys.argv[0] == "swarm":
        runpy.run_module("swarm", run_name="__main__")
    else:
        runpy.run_path(sys.argv[0], run_name="__main__")
