"""The facts by which one machine differs from another. Every rig gives its machines these.

A network namespace gets all of them, from an `/etc` of its own and from namespaces for its name and uptime.
Nodes on the loopback share a kernel and a disk with their clients, so they get those that a login sets.
"""

from __future__ import annotations

import functools
import shutil
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

from tests.chaos.shim import INSTALLED_CONTROL, Control, compiled_shim

_DAY_S = 86_400
_ENTER = """
mount -t overlay -o "lowerdir=$1:/etc" etc /etc
echo "$2" > /proc/sys/kernel/hostname; shift 2
exec "$@"
"""


class Identity(NamedTuple):
    """One machine and its user.

    Attributes:
        locale: its LANG. It need not be installed, as on a board that has just been set up.
        hash_seed: the PYTHONHASHSEED of its user's shell.
        lag_s: how far its wall clock, and so the time of each new file, is behind this machine's.
        uptime_s: how far its monotonic clocks are ahead of this machine's.
    """

    host_name: str
    user: str
    zone: str
    locale: str
    hash_seed: str = ""
    lag_s: float = 0.0
    uptime_s: int = 0

    def variables(self, home: Path) -> dict[str, str]:
        """Return the variables of a login, without the time zone."""
        variables = {"USER": self.user, "LOGNAME": self.user, "HOME": str(home), "LANG": self.locale}
        if self.hash_seed:
            variables["PYTHONHASHSEED"] = self.hash_seed
        return variables


LAPTOP = Identity("laptop", "ada", "Europe/Berlin", "C.UTF-8")
_BOARDS = (
    Identity("attic", "pi", "America/New_York", "C.UTF-8", lag_s=0.9),
    Identity("garage", "odroid", "Asia/Kolkata", "C", lag_s=0.3),
    Identity("shed", "debian", "Etc/UTC", "en_GB.UTF-8", lag_s=1.2),
    Identity("cellar", "rock", "Pacific/Auckland", "POSIX", lag_s=0.6),
)


def board_identity(number: int) -> Identity:
    """Return the identity of a rig's board. No two have the same name, user, hash seed or uptime."""
    round_number, row = divmod(number, len(_BOARDS))
    board, suffix = _BOARDS[row], str(round_number or "")
    return board._replace(
        host_name=board.host_name + suffix,
        user=board.user + suffix,
        hash_seed=str(number + 1),
        uptime_s=(number + 2) * _DAY_S,
    )


@functools.cache
def has_time_namespaces() -> bool:
    """Return whether a program can be started with another uptime. Older kernels move only its children."""
    command = ["unshare", "--time", f"--boottime={10_000 * _DAY_S}", "cat", "/proc/uptime"]
    told = subprocess.run(command, capture_output=True, text=True, check=False)
    return told.returncode == 0 and float(told.stdout.split()[0]) > 10_000 * _DAY_S


class System:
    """The files that lie over `/etc` on one machine.

    Attributes:
        prefix: runs a command on that machine, as root and in a mount namespace of its own.
    """

    def __init__(self, folder: Path, identity: Identity) -> None:
        self._folder, self._user = folder, identity.user
        folder.mkdir()
        folder.chmod(0o755)
        self._write("hostname", f"{identity.host_name}\n")
        self._write("hosts", f"{Path('/etc/hosts').read_text()}\n127.0.1.1 {identity.host_name}\n")
        self._write("timezone", f"{identity.zone}\n")
        (folder / "localtime").symlink_to(f"/usr/share/zoneinfo/{identity.zone}")
        if identity.lag_s:
            self._slow_clock(identity.lag_s)
        namespaces = ["--uts"]
        if identity.uptime_s:
            namespaces += ["--time", f"--monotonic={identity.uptime_s}", f"--boottime={identity.uptime_s}"]
        self.prefix = ["unshare", *namespaces, "sh", "-ec", _ENTER, "enter", str(folder), identity.host_name]

    def _write(self, name: str, text: str) -> None:
        (self._folder / name).write_text(text)
        (self._folder / name).chmod(0o644)

    def _slow_clock(self, lag_s: float) -> None:
        """Preload the shim from `/etc`: a variable would not reach sandboxes and `env -i`."""
        shutil.copy(compiled_shim(is_installed=True), self._folder / "shim.so")
        self._write("ld.so.preload", "/etc/shim.so\n")
        control = Control(self._folder / INSTALLED_CONTROL.name)
        control.step_wall_clock(-lag_s)
        control.shift_file_times(since=int(time.time()))

    def set_account(self, uid: int, gid: int, home: Path, shell: str) -> None:
        """Give the machine's user these numbers. Its entry comes first, so their other names still work."""
        entry = f"{self._user}:x:{uid}:{gid}::{home}:{shell}\n"
        self._write("passwd", entry + Path("/etc/passwd").read_text())
