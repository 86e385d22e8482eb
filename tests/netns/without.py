"""Run a command from which parts of Linux are taken away, as on small boards.

`python without.py FOLDER LACK... -- COMMAND...`, as root and in a mount namespace of its own, such as
`ip netns exec` makes. FOLDER is all that can be written if the root cannot. See `LACKS`.
"""

from __future__ import annotations

import ctypes
import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path

LACKS = {
    "semaphores": "no semaphores for multiprocessing, no /dev/shm",
    "proc-stat": "/proc/stat and its like may not be read",
    "sys": "/sys may not be read",
    "netlink": "no netlink and no list of interfaces: the own address has to be found by asking",
    "packages": "no psutil, no ujson, msgpack in pure Python",
    "compiler": "no compiler, and few other tools on the path",
    "root": "nothing can be written but one folder",
}
STATISTICS = ("stat", "loadavg", "uptime", "vmstat", "diskstats")
TOOLS = (
    *(
        "cat",
        "chmod",
        "cp",
        "echo",
        "env",
        "false",
        "head",
        "ln",
        "ls",
        "mkdir",
        "mv",
        "printf",
        "ps",
        "rm",
        "seq",
        "setsid",
    ),
    *("sh", "sleep", "sort", "tail", "tee", "touch", "tr", "true", "uname", "wc"),
)
SITE = Path(__file__).resolve().parent / "lacking"

PR_CAPBSET_DROP, PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS = 24, 22, 38
ALLOW, REFUSE = 0x7FFF0000, 0x00050000 | 13
AF_NETLINK, SIOCGIFCONF = 16, 0x8912
SOCKET, IOCTL = {"x86_64": (41, 16), "aarch64": (198, 29)}.get(platform.machine(), (-1, -1))


def mount(*words: str) -> None:
    """Run `mount`."""
    subprocess.run(["mount", *words], check=True, timeout=20)


def take_files(lacks: list[str], folder: Path) -> None:
    """Hide files behind others that nobody may read."""
    closed = folder / "closed"
    closed.touch(mode=0o000)
    if "proc-stat" in lacks:
        for name in STATISTICS:
            if Path("/proc", name).exists():
                mount("--bind", str(closed), f"/proc/{name}")
    for lack, place in (("sys", "/sys"), ("semaphores", "/dev/shm")):
        if lack in lacks and Path(place).is_dir():
            mount("-t", "tmpfs", "-o", "mode=000,size=4k", "none", place)
    if "root" in lacks:
        mount("--bind", str(folder), str(folder))
        for line in Path("/proc/self/mountinfo").read_text(encoding="utf-8").splitlines():
            words = line.split()
            place, kind = words[4], words[words.index("-") + 1]
            if kind not in ("proc", "sysfs", "devpts") and place != str(folder):
                subprocess.run(["mount", "-o", "remount,bind,ro", place], check=place == "/", timeout=20)


def change_environment(lacks: list[str], folder: Path) -> None:
    """Set the variables that what is started sees."""
    temporary = folder / "tmp"
    temporary.mkdir(exist_ok=True)
    known = os.environ.get("PYTHONPATH")
    os.environ.update(
        TMPDIR=str(temporary),
        LACKS=",".join(lacks),
        PYTHONPATH=os.pathsep.join([str(SITE), *([known] if known else [])]),
        PYTHONDONTWRITEBYTECODE="1",
    )
    if "packages" in lacks:
        os.environ["MSGPACK_PUREPYTHON"] = "1"
    if "compiler" in lacks:
        tools = folder / "bin"
        tools.mkdir(exist_ok=True)
        for name in TOOLS:
            found = shutil.which(name)
            if found and not (tools / name).exists():
                (tools / name).symlink_to(found)
        os.environ["PATH"] = str(tools)


def give_up_rights() -> None:
    """Be root in name only from the next program on: a file with mode 000 is closed then."""
    library = ctypes.CDLL(None, use_errno=True)
    for capability in range(64):
        library.prctl(PR_CAPBSET_DROP, capability, 0, 0, 0)


def refuse_netlink() -> None:
    """Have the kernel refuse the system calls that list interfaces (seccomp(2))."""
    code = b""

    def add(operation: int, value: int, if_true: int = 0, if_false: int = 0) -> None:
        nonlocal code
        code += operation.to_bytes(2, "little") + bytes([if_true, if_false]) + value.to_bytes(4, "little")

    load, is_equal, finish = 0x20, 0x15, 0x06
    for call, argument, value in ((SOCKET, 16, AF_NETLINK), (IOCTL, 24, SIOCGIFCONF)):
        add(load, 0)
        add(is_equal, call, 0, 3)
        add(load, argument)
        add(is_equal, value, 0, 1)
        add(finish, REFUSE)
    add(finish, ALLOW)
    text = ctypes.create_string_buffer(code, len(code))

    class Program(ctypes.Structure):
        _fields_ = (("length", ctypes.c_ushort), ("filter", ctypes.c_void_p))

    program = Program(len(code) // 8, ctypes.addressof(text))
    library = ctypes.CDLL(None, use_errno=True)
    if library.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or library.prctl(
        PR_SET_SECCOMP, 2, ctypes.byref(program), 0, 0
    ):
        raise OSError(ctypes.get_errno(), "the kernel takes no filter")


def main(words: list[str]) -> None:
    """Take away, and become the command."""
    at = words.index("--")
    folder, lacks, command = Path(words[0]), words[1:at], words[at + 1 :]
    unknown = [lack for lack in lacks if lack not in LACKS]
    assert not unknown, f"{unknown} cannot be taken away"
    take_files(lacks, folder)
    change_environment(lacks, folder)
    give_up_rights()
    if "netlink" in lacks:
        refuse_netlink()
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(sys.argv[1:])
