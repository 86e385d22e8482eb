"""A Mac, imitated after the sources of xnu and CPython. `Household(has_mac=True)` has one as a node.

It has no /proc and no /sys, 256 descriptors, a long temporary folder behind a link, and the Python of
`darwin/darwin_build.py`. kqueue, APFS, clang, launchd and BSD's programs are not imitated.

As a script, this runs a command on such a Mac, as an ordinary user and without a network:

    python -m tests.netns.mac pytest tests/unit
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.identities import Identity
from tests.netns.boards import Board

BUILD = Path(__file__).with_name("darwin") / "darwin_build.py"
_TEMPORARY = "var/folders/k2/0123456789abcdefghijklmnop0gn/T"
_PROGRAMS = {
    "pmset": "echo \"Now drawing from 'AC Power'\"",
    "caffeinate": 'exec tail --pid="$3" -f /dev/null',  # -i -w PID
}
_ENTER = """
own=$1; shift
mount --bind /proc "$own/kernel"
mount -t tmpfs -o mode=755 dev "$own/dev"
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/ptmx "$own/dev"
for one in pts shm; do mkdir "$own/dev/$one"; mount --bind /dev/$one "$own/dev/$one"; done
ln -s "$own/kernel/self/fd" "$own/dev/fd"
ln -s fd/0 "$own/dev/stdin"; ln -s fd/1 "$own/dev/stdout"; ln -s fd/2 "$own/dev/stderr"
mount --rbind "$own/dev" /dev
[ ! -f /etc/machine-id ] || mount --bind /dev/null /etc/machine-id
mount -t tmpfs -o ro none /sys
mount -t tmpfs -o ro none /proc
ulimit -Sn 256
exec "$@"
"""


def prepare(own: Path, programs: Path) -> list[str]:
    """Make a Mac's files in two folders; return the words that run a command there, in a mount namespace."""
    for name in ("kernel", "dev", f"private/{_TEMPORARY}"):
        (own / name).mkdir(parents=True)
    (own / "var").symlink_to("private/var")
    (own / _TEMPORARY).chmod(0o1777)
    programs.mkdir(parents=True, exist_ok=True)
    for name, line in _PROGRAMS.items():
        (programs / name).write_text(f"#!/bin/sh\n{line}\n")
        (programs / name).chmod(0o755)
    return ["sh", "-ec", _ENTER, "enter", str(own), "env", f"TMPDIR={own / _TEMPORARY}/"]


def convert(host) -> None:
    """Make a host of a household a Mac, apart from its Python."""
    host.prefix += prepare(host.folder / ".host", host.folder / ".local/bin")


def convert_laptop(house) -> None:
    """Make the laptop of a household a Mac, before anything runs there."""
    convert(house.client)
    (packages,) = house.client.folder.glob("venv/lib/python3.*/site-packages")
    shutil.copy(BUILD, packages)
    (packages / "darwin_build.pth").write_text("import darwin_build\n")


class Mac(Board):
    """A Mac that joins by the install line. The line ignores PYTHONPATH, so it takes the wheels for Linux."""

    identity = Identity("Anns-MacBook-Air.local", "ann", "America/Los_Angeles", "C.UTF-8", uptime_s=7200)
    python = "3.11"

    def __init__(self, host, memory_bytes, options):
        super().__init__(host, "mac", memory_bytes, options)
        convert(host)
        subprocess.run(["chown", "-R", "nobody:", host.folder / ".local"], check=True)
        shutil.copy(BUILD, host.folder / ".host")
        with (host.folder / ".host/sitecustomize.py").open("a") as file:
            # On a real Mac it is part of Python, so no task's client takes it for a module of the user.
            file.write("import darwin_build, sys\ndel sys.modules['darwin_build']\n")


def run_alone(module: str, *arguments: str, is_mac: bool = True) -> int:
    """Run a module of this Python on a Mac, or on Linux for comparison, and return its exit code."""
    with tempfile.TemporaryDirectory(prefix="mac") as folder:
        own = Path(folder)
        enter = prepare(own, own / "bin") if is_mac else ["env"]
        if is_mac:
            shutil.copy(BUILD, own / "sitecustomize.py")
        shutil.chown(own, "nobody")
        paths = os.pathsep.join(filter(None, [folder, os.environ.get("PYTHONPATH")]))
        variables = [f"HOME={own}", f"PYTHONPATH={paths}", f"PATH={own}/bin:/usr/bin:/bin"]
        # The shell stays to reap orphans at once, as launchd does.
        alone = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        offline = [*alone, "sh", "-ec", 'ip link set lo up; "$@"; exit', "sh"]
        user = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
        command = [*offline, *enter, *variables, *user, sys.executable, "-P", "-m", module, *arguments]
        return subprocess.run(command, check=False).returncode


if __name__ == "__main__":
    sys.exit(run_alone(*sys.argv[1:]))
