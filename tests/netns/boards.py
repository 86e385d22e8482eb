"""A mesh of imitated small boards, and a client that runs no node, for tests and benchmarks.

    with Boards(3) as boards:
        boards.start()
        assert boards.run("with swarm.connect() as mesh: print(mesh.submit(pow, 2, 10).result())") == "1024"
        boards.leader().kill()

Radio latency and ARM are not imitated.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import subprocess
import sys
import threading
import uuid
from collections.abc import Sequence
from pathlib import Path

import pytest

from swarm.exec.isolation.priority import OOM_SCORE
from swarm.home.directory import Home, running_pid
from swarm.home.launch import ready_of
from tests.chaos.shim import Control
from tests.identities import LAPTOP, board_identity
from tests.mesh_processes import (
    COMMAND_TIMEOUT_S,
    agreed_leader,
    clean_environment,
    finished_json,
    finished_well,
    new_invitation,
    wait_for,
)
from tests.netns import lab
from tests.netns.groups import Group, parent_group
from tests.netns.lab import Lab, NamespaceHost, ip

MIB = 1024 * 1024
REFRESH_S = 0.1

ISOLATE = """
own=$1; shift
mount --bind "$own/.host/boot_id" /proc/sys/kernel/random/boot_id
mount -t tmpfs shm /dev/shm
if [ -e "$own/.host/meminfo" ]; then mount --bind "$own/.host/meminfo" /proc/meminfo; fi
while [ "$1" != -- ]; do mount -t tmpfs -o ro hidden "$1"; shift; done; shift
exec "$@"
"""
"""Gives a host a boot id and shared memory of its own and covers the other hosts' folders, in the mount
namespace that `ip netns exec` has made."""

SMALL_MEMORY = """import os
_real = os.sysconf
os.sysconf = lambda name: {size_bytes} // _real("SC_PAGE_SIZE") if name == "SC_PHYS_PAGES" else _real(name)
"""
"""A `sitecustomize` module: the C library asks the kernel for the size of memory, not /proc/meminfo."""


def why_not() -> str:
    """Return why boards cannot be imitated on this machine, "" when they can."""
    has_groups = sys.platform == "linux" and parent_group("memory") and parent_group("cpu")
    return lab.why_not("nft", "tc") or ("" if has_groups else "control groups cannot be made here")


def needs_boards() -> pytest.MarkDecorator:
    """Return the mark of tests that use boards."""
    return lab.skipped_for(why_not())


def _isolate(host: NamespaceHost, hidden: list[Path]) -> None:
    own = host.folder / ".host"
    (own / "tmp").mkdir(parents=True)
    (own / "boot_id").write_text(f"{uuid.uuid4()}\n")
    # The tests' own PYTHONPATH would be a shared folder. Only an uninstalled swarm is needed from it.
    source = clean_environment().get("PYTHONPATH", "")
    is_needed = host.python == sys.executable and "site-packages" not in sys.modules["swarm"].__path__[0]
    variables = [f"TMPDIR={own}/tmp", f"PYTHONPATH={own}" + (f":{source}" if is_needed else "")]
    host.prefix += [
        "sh",
        "-ec",
        ISOLATE,
        "isolate",
        str(host.folder),
        *map(str, hidden),
        "--",
        "env",
        *variables,
    ]
    ip("-n", host.namespace, "route", "add", "default", "dev", "eth0")


class Card(Control):
    """An SD card for a node's home: ext4 on a loop device, with syncs that `slow_down` delays."""

    def __init__(self, host: NamespaceHost, home: Path, size_mib: int) -> None:
        super().__init__(host.folder / ".host/control")
        self._home, image = home, host.folder / ".host/card"
        home.mkdir(parents=True, exist_ok=True)
        options = ["-q", "-b4096", "-E", "lazy_itable_init=0"]
        subprocess.run(["mkfs.ext4", *options, image, f"{size_mib}M"], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop,noatime", image, home], check=True)
        home.chmod(0o700)
        host.prefix += [f"{name}={value}" for name, value in self.environment().items()]

    def written_bytes(self) -> int:
        """Flush the file system, and return how much has reached the device."""
        subprocess.run(["sync", "-f", self._home], check=True)
        device = self._home.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
        return 512 * int(counters.split()[6])

    def close(self) -> None:
        """Unmount it."""
        super().close()
        subprocess.run(["umount", "-l", self._home], check=False)


class Board:
    """One board with its node.

    Attributes:
        name: of its node, "n0" and so on; a task is pinned there by `tags=["node=n0"]`.
        host: starts other programs on it, within its limits.
        node: its daemon: `ask`, `count`, `home`, `pid`.
        group: its processes: `signal`, `used_bytes`, `oom_kills`.
        card: its SD card, if it was given one.
    """

    service_options: tuple[str, ...] = ("--no-service",)

    def __init__(self, host: NamespaceHost, name: str, memory_bytes: int, options: tuple[str, ...]) -> None:
        self.name = name
        self.host = host
        self.card: Card | None = None
        self.node = host.node(name, *options)
        self.group = Group(host.namespace, "memory", "cpu")
        self.group.limit_memory(memory_bytes)
        self._memory_bytes = memory_bytes
        self._seen: set[int] = set()
        host.prefix[:0] = self.group.prefix
        (host.folder / ".host/sitecustomize.py").write_text(SMALL_MEMORY.format(size_bytes=memory_bytes))
        (host.folder / ".host/meminfo").touch()
        self.refresh()

    def refresh(self) -> None:
        """Update its /proc/meminfo, and make new executors the first victims when memory runs out."""
        free_kib = max(0, self._memory_bytes - self.group.used_bytes()) // 1024
        sizes = {"MemTotal": self._memory_bytes // 1024, "MemFree": free_kib, "MemAvailable": free_kib}
        with (self.host.folder / ".host/meminfo").open("r+") as file:  # in place: it is mounted
            file.write("".join(f"{key}: {size:12} kB\n" for key, size in sizes.items()))
        # Executors do this themselves, except at the normal priority that tests give them.
        pids = set(self.group.pids())
        daemon = running_pid(self.node.home) if pids - self._seen else None
        if daemon is not None:
            for pid in pids - self._seen - {daemon}:
                with contextlib.suppress(OSError):
                    parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
                    if parent != daemon:  # not the fork server
                        Path(f"/proc/{pid}/oom_score_adj").write_text(str(OOM_SCORE))
            self._seen = pids

    def throttle(self, cores: float | None) -> None:
        """Give the daemon and its tasks together a share of one core; None is full speed."""
        self.group.limit_cpu(cores)

    def kill(self) -> None:
        """Kill all its processes at once. Its kernel still resets connections; see `Boards.power_off`."""
        self.group.kill()

    def restart(self) -> None:
        """Kill its node if it runs, start it from its home, and wait until it is ready."""
        self.kill()
        self.node.join()

    def wait_ready(self) -> None:
        """Wait until the node that its install line has started is ready."""
        self.node.ready = wait_for(lambda: ready_of(self.node.home), 30.0, f"the node {self.name}")

    def is_running(self) -> bool:
        """Return whether its daemon runs."""
        return running_pid(self.node.home) is not None

    def tasks_done(self) -> int:
        """Return how many tasks its node has finished since it started."""
        return self.node.count("node", "exec", "done")

    def received_bytes(self) -> int:
        """Return how much its network interface has received, headers included."""
        return int(self.host.run("cat", f"/sys/class/net/{self.host.interface}/statistics/rx_bytes"))

    def daemon_peak_bytes(self) -> int:
        """Return the largest resident size that its daemon has had since it started."""
        status = Path(f"/proc/{self.node.pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) * 1024


class Boards:
    """Boards and a client's host on one network. No host sees another's folder. A context manager.

    Args:
        count: how many boards.
        options: more arguments of `swarm join`.
        memory_mib: the memory of each board.
        cpu: the share of one core that each has once the mesh has formed; None is full speed.
        mbit: the rate of each link, in each direction; None does not shape them.
        python: the interpreter that has swarm; give another to compare with a release.
        hidden: more folders that the boards cannot see.
        card_mib: the size of a `Card` for each home; 0 uses the disk of this machine.
        lags_s: how far each board's wall clock is behind; by default about a second, as with a time server.
        others: further machines after the boards: subclasses of `Board` that have an `identity` and a name.

    Attributes:
        lab: the network.
        client: the host without a node, logged in by :meth:`start`. Its programs run in `client.folder`.
    """

    def __init__(
        self,
        count: int = 3,
        *options: str,
        memory_mib: int = 400,
        cpu: float | None = 0.2,
        mbit: int | None = 20,
        python: str = sys.executable,
        hidden: Sequence[Path] = (),
        card_mib: int = 0,
        lags_s: Sequence[float] = (),
        others: Sequence[type] = (),
    ) -> None:
        self._cpu = cpu
        self._boards: list[Board] = []
        self._cuts: set[frozenset[Board]] = set()
        self._numbers = itertools.count()
        self._is_over = threading.Event()
        self._refresher = threading.Thread(target=self._refresh, daemon=True)
        self.lab = Lab()
        try:
            identities = [board_identity(number) for number in range(count)]
            for number, lag_s in enumerate(lags_s):
                identities[number] = identities[number]._replace(lag_s=lag_s)
            identities += [kind.identity for kind in others]
            hosts = [self.lab.host(python, identity=identity) for identity in [*identities, LAPTOP]]
            for host in hosts:
                folders = [other.folder for other in hosts if other is not host]
                _isolate(host, folders if host is hosts[-1] else [*folders, *hidden])
            self.client = hosts.pop()
            for number, host in enumerate(hosts[:count]):
                self._boards.append(Board(host, f"n{number}", memory_mib * MIB, options))
            for board in self._boards if card_mib else []:
                board.card = Card(board.host, board.node.home.root, card_mib)
            if mbit is not None:
                self.lab.limit(f"{mbit}mbit")
            for kind, host in zip(others, hosts[count:], strict=True):
                self._boards.append(kind(host, memory_mib * MIB, options))
            self._refresher.start()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Boards:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    def __getitem__(self, number: int) -> Board:
        return self._boards[number]

    def __len__(self) -> int:
        return len(self._boards)

    def _refresh(self) -> None:
        while not self._is_over.wait(REFRESH_S):
            for board in self._boards:
                board.refresh()

    def start(self) -> None:
        """Form the mesh at full speed, log the client in by an invitation of n0, and throttle the boards."""
        first, *others = (board.node for board in self._boards)
        first.join(new_invitation("boards"))
        for node in others:
            node.begin(first.ask("invite")["invitation"])
        for node in others:
            node.wait_ready()
        self.leader()
        invited = finished_json(first.host.swarm("invite", "--client", "--json", f"--home={first.home.root}"))
        self.command("login", invited["invitation"])
        self.throttle(self._cpu)

    def leader(self) -> Board:
        """Wait until the boards that run see exactly each other and agree on a leader, and return it."""
        running = {board.name: board for board in self._boards if board.is_running()}
        nodes = [board.node for board in running.values()]
        return wait_for(lambda: running.get(agreed_leader(nodes)), 20.0, "one mesh with one leader")

    def throttle(self, cores: float | None) -> None:
        """Give every board a share of one core; None is full speed."""
        for board in self._boards:
            board.throttle(cores)

    def cut(self, one: Board, other: Board) -> None:
        """Drop all packets between two boards, multicast included. Cuts add up."""
        self._cuts.add(frozenset((one, other)))
        self._apply_cuts()

    def heal(self) -> None:
        """Remove all cuts."""
        self._cuts.clear()
        self._apply_cuts()

    def _apply_cuts(self) -> None:
        for board in self._boards:
            board.host.ignore([other.host for other in self._boards if {board, other} in self._cuts])

    def power_off(self, board: Board) -> None:
        """Make a board vanish without a packet."""
        self.lab.unplug(board.host)
        board.kill()

    def power_on(self, board: Board) -> None:
        """Bring a board back, and wait until its node is ready."""
        self.lab.plug(board.host)
        board.restart()

    def spawn(self, source: str, *arguments: object) -> subprocess.Popen[str]:
        """Start a Python program on the client's host, with `swarm` imported and pipes for its streams."""
        script = self.client.folder / f"program{next(self._numbers)}.py"
        script.write_text(f"import swarm\n{source}")
        words = [self.client.python, "-u", script.name, *map(str, arguments)]
        return self.client.spawn(*words, takes_input=True)

    def run(self, source: str, *arguments: object, seconds: float = COMMAND_TIMEOUT_S) -> str:
        """Run a program like :meth:`spawn`, and return its stripped output. It must succeed in time."""
        return finished_well(self.spawn(source, *arguments), seconds).strip()

    def command(self, *words: str, seconds: float = COMMAND_TIMEOUT_S) -> str:
        """Run `swarm WORDS` on the client's host, and return its stripped output. It must succeed in time."""
        return finished_well(self.client.swarm(*words), seconds).strip()

    def homes(self) -> list[Home]:
        """Return the homes of the nodes, for `tests.leaks.without_leaks`."""
        return self.lab.homes()

    def close(self) -> None:
        """Kill everything, and remove the groups, the network and the folders."""
        self._is_over.set()
        if self._refresher.is_alive():
            self._refresher.join()
        try:
            for board in self._boards:
                board.throttle(None)
                board.group.close()
                if board.card is not None:
                    board.card.close()
        finally:
            self.lab.close()
