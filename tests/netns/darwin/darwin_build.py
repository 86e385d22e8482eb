"""Makes CPython for Linux what swarm and its tests would find on a Mac with Apple silicon.

Paths are those of apple-oss-distributions/xnu, unless they name CPython. Other libraries still see Linux,
whose kernel they have to use. With the variable LOCAL_NETWORK_DENIED, a process lacks that permission.
"""

import copyreg
import errno
import fcntl
import importlib
import ipaddress
import os
import platform
import resource
import select
import signal
import socket
import stat
import sys
import termios
import time
import types
from pathlib import Path

DECEIVED = ("swarm", "sims", "tests", "test_", "conftest", "build_", "_pytest.monkeypatch")
"""The last restores the value that it has read."""
NEEDS_LINUX = ("swarm.net.ifaddrs", "swarm.net.discovery_sockets")
"""These would give Darwin's structures to the kernel."""

# CPython, the conditions in Modules/posixmodule.c, socketmodule.c, fcntlmodule.c and their sisters
LACKING = {
    os: """O_PATH O_TMPFILE O_DIRECT O_NOATIME memfd_create MFD_CLOEXEC MFD_ALLOW_SEALING sched_getaffinity
        sched_setaffinity sched_setscheduler sched_getscheduler sched_param sched_getparam SCHED_IDLE
        SCHED_BATCH getxattr setxattr listxattr removexattr posix_fallocate posix_fadvise POSIX_FADV_DONTNEED
        pidfd_open P_PIDFD eventfd splice copy_file_range pipe2 fdatasync getrandom unshare setns getresuid
        setresuid getresgid setresgid CLONE_NEWNS CLONE_NEWNET CLONE_NEWUSER""",
    socket: """SO_PEERCRED SO_DOMAIN SO_BINDTODEVICE AF_NETLINK MSG_ERRQUEUE TCP_KEEPIDLE
        TCP_USER_TIMEOUT TCP_CORK TCP_INFO""",
    fcntl: "F_SETPIPE_SZ F_GETPIPE_SZ F_ADD_SEALS F_SEAL_SHRINK F_SEAL_GROW F_SEAL_SEAL F_SETLEASE",
    signal: "SIGRTMIN SIGRTMAX SIGPWR SIGPOLL sigtimedwait sigwaitinfo pidfd_send_signal",
    resource: "prlimit RUSAGE_THREAD RLIMIT_NICE",
    time: "CLOCK_BOOTTIME pthread_getcpuclockid",
}


def _waitid_for_trio(name, real=os.waitid):
    """On a Mac trio has kqueue. Here it would load cffi, after which no task of its executor is reused."""
    if name == "waitid" and str(sys._getframe(1).f_globals.get("__name__")).startswith("trio."):
        return real
    raise AttributeError(f"module 'os' has no attribute {name!r}")


if sys.version_info < (3, 13):
    LACKING[os] += " waitid"
    os.__getattr__ = _waitid_for_trio
else:
    os.process_cpu_count = os.cpu_count
F_FULLFSYNC = 51
SOCKET_PAIR_BYTES = 8192  # bsd/kern/uipc_usrreq.c
SOCKET_PATH_BYTES = 104  # bsd/sys/un.h
DISCOVERY_PORT = 7118


def _is_caller_deceived():
    names = sys._getframe(2).f_globals
    module = getattr(names.get("__spec__"), "name", None) or str(names.get("__name__"))
    return module.startswith(DECEIVED) and module not in NEEDS_LINUX


class _Sys(types.ModuleType):
    @property
    def platform(self):
        told = vars(self)["platform"]
        return "linux" if told == "darwin" and not _is_caller_deceived() else told

    @platform.setter
    def platform(self, value):
        vars(self)["platform"] = value


def _replace(owner, name, is_for_all=True):
    """Put a function, which gets the original first, in the place of another."""

    def install(imitation):
        real = getattr(owner, name)

        def call(*arguments, **keywords):
            if is_for_all or _is_caller_deceived():
                return imitation(real, *arguments, **keywords)
            return real(*arguments, **keywords)

        call.__name__ = call.__qualname__ = name
        call.__module__ = getattr(owner, "__module__", owner.__name__)
        setattr(owner, name, call)

    return install


sys.__class__ = _Sys
sys.platform = "darwin"
importlib._bootstrap._new_module = types.ModuleType  # it would take the class of `sys`
if "pytest" in sys.orig_argv:  # tests and Dask import it, and the Mac's own asks the kernel
    importlib.import_module("psutil").PROCFS_PATH = str(Path("/dev/fd").readlink().parents[1])
else:
    sys.modules["psutil"] = None  # this one would read /proc, and the Mac's own is optional
copyreg.pickle(_Sys, lambda _: (importlib.import_module, ("sys",)))
for owner, names in LACKING.items():
    for name in names.split():
        vars(owner).pop(name, None)
        if name in getattr(owner, "__all__", ()):
            owner.__all__.remove(name)
select.PIPE_BUF = 512
fcntl.F_FULLFSYNC = F_FULLFSYNC
_replace(platform, "machine", False)(lambda _: "arm64")
_replace(platform, "system", False)(lambda _: "Darwin")
_replace(platform, "mac_ver", False)(lambda _: ("15.5", ("", "", ""), "arm64"))


@_replace(os, "uname", False)
def _uname(real):
    return os.uname_result(("Darwin", real().nodename, "24.5.0", "Darwin Kernel Version 24.5.0", "arm64"))


@_replace(os, "confstr", False)
def _confstr(real, name):
    if "GNU" in str(name):
        raise ValueError("unrecognized configuration name")
    return real(name)


@_replace(fcntl, "fcntl")
def _fcntl(real, file, command, *more):
    return os.fsync(file) if command == F_FULLFSYNC else real(file, command, *more)


_real_ioctl, _real_fstat = fcntl.ioctl, os.fstat


def _is_writing_end(file):
    descriptor = file if isinstance(file, int) else file.fileno()
    is_pipe = stat.S_ISFIFO(_real_fstat(descriptor).st_mode)
    return is_pipe and fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE == os.O_WRONLY


@_replace(fcntl, "ioctl")
def _ioctl(real, file, request, *more):
    """bsd/kern/sys_pipe.c: FIONREAD counts the buffer of the end that is asked."""
    if request == termios.FIONREAD and _is_writing_end(file):
        return bytes(4) if isinstance(more[0], bytes) else 0
    return real(file, request, *more)


@_replace(os, "fstat", False)
def _fstat(real, descriptor):
    """bsd/kern/sys_pipe.c, pipe_stat: either end of a pipe has the size of what is unread."""
    status = real(descriptor)
    if not stat.S_ISFIFO(status.st_mode):
        return status
    unread = int.from_bytes(_real_ioctl(descriptor, termios.FIONREAD, bytes(4)), sys.byteorder)
    fields, named = status.__reduce__()[1]
    return os.stat_result((*fields[: stat.ST_SIZE], unread, *fields[stat.ST_SIZE + 1 :]), named)


@_replace(socket, "socketpair")
def _socketpair(real, family=socket.AF_UNIX, type=socket.SOCK_STREAM, proto=0):  # noqa: A002 - the original's name
    if type == socket.SOCK_SEQPACKET:
        raise OSError(errno.EPROTONOSUPPORT, os.strerror(errno.EPROTONOSUPPORT))
    ends = real(family, type, proto)
    for end in ends:
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SOCKET_PAIR_BYTES)
    return ends


@_replace(socket, "send_fds")
def _send_fds(real, sock, buffers, descriptors, *more):
    """bsd/kern/uipc_socket.c, sosendcheck: descriptors do not wait for room."""
    try:
        return real(sock, buffers, descriptors, *more)
    except BlockingIOError:
        if descriptors:
            raise OSError(errno.EMSGSIZE, os.strerror(errno.EMSGSIZE)) from None
        raise


@_replace(socket.socket, "bind")
def _bind(real, sock, address):
    if sock.family == socket.AF_UNIX and len(os.fsencode(address)) >= SOCKET_PATH_BYTES:
        raise OSError("AF_UNIX path too long")
    return real(sock, address)


class _Poll:
    """bsd/kern/sys_generic.c: a descriptor without events is ignored."""

    def __init__(self, real=select.poll):
        self._real = real()

    def register(self, file, events=select.POLLIN | select.POLLPRI | select.POLLOUT):
        if events:
            self._real.register(file, events)

    def __getattr__(self, name):
        return getattr(self._real, name)


select.poll = _Poll


def _deny_local_network():
    """Apple's technical note TN3179: unicast still arrives, but nothing leaves, and no multicast is heard."""

    def refuse(real, sock, *arguments):
        is_sending = real.__name__ == "sendto" or sock.type == socket.SOCK_STREAM
        if is_sending and sock.family != socket.AF_UNIX:
            if not ipaddress.ip_address(arguments[-1][0]).is_loopback:
                raise OSError(errno.EHOSTUNREACH, os.strerror(errno.EHOSTUNREACH))
        return real(sock, *arguments)

    def receive(real, sock, *arguments):
        received = real(sock, *arguments)
        if sock.family != socket.AF_UNIX and sock.getsockname()[1] == DISCOVERY_PORT:
            raise BlockingIOError
        return received

    _replace(socket.socket, "connect")(refuse)
    _replace(socket.socket, "sendto")(refuse)
    _replace(socket.socket, "recvmsg")(receive)


if "LOCAL_NETWORK_DENIED" in os.environ:
    _deny_local_network()
