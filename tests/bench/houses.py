"""The houses in which whole commands are timed. They need root and two idle cores.

with House("hobby", packages=["pillow"]) as house:
    house.start()
    print(house.timed("swarm python job.py").seconds)
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.mesh_processes import PRIORITY_VARIABLE, finished
from tests.netns.groups import Group
from tests.netns.household import Household


class Layout(NamedTuple):
    """The CPU quotas of the laptop and the boards, in cores; each board's memory; the shared link.

    With an `mbit` of 0, the link has no limit and the machines share all cores.
    """

    laptop: float
    boards: tuple[float, ...]
    memory_mib: int
    mbit: int


HOUSES = {
    "drawer": Layout(1, (0.1,) * 2, 512, 20),
    "hobby": Layout(1, (0.2,) * 3, 1024, 40),
    "quarters": Layout(1, (0.25,) * 3, 1024, 40),  # of `tests.bench.four_cores`
    "family": Layout(0.4, (1,), 4096, 150),
    "rack": Layout(0.25, (0.25,) * 5, 1024, 900),
    "alone": Layout(1, (), 1024, 40),  # the laptop of `hobby`
    "open": Layout(1, (1, 1), 4096, 0),
}
WORKERS = 4
"""Of each machine. They share its quota, so a minute here stands for 15 s on four real cores."""
BOARD_PYTHON = "3.13"
"""That of the present Raspberry Pi OS. With 3.11, boards could not get the laptop's NumPy."""
_REPACK = """import pathlib, sys
from swarm.provision.wheelhouse import repack_installed
repack_installed(pathlib.Path(sys.argv[1]), sys.argv[2:])"""


class Run(NamedTuple):
    """A timed command; `megabytes` have crossed the link."""

    seconds: float
    code: int
    output: str
    errors: str
    megabytes: float

    def gain_error(self, alone_s: float) -> str:
        """Return how far the gain in swarm's last line is from the true one, given a local run's time."""
        said = re.findall(r"([\d.]+) times as fast as|alone would take .* \(([\d.]+)x\)", self.errors)
        if not said:
            return "no gain is claimed"
        claimed, measured = float("".join(said[-1])), alone_s / self.seconds
        return f"claimed gain {claimed}, measured {measured:.2f}: error {claimed / measured - 1:+.0%}"


def _site_of(python: str) -> Path:
    return next(Path(python).parents[1].glob("lib/python3.*/site-packages")).resolve()


class House(Household):
    """A household whose laptop runs a node. Every machine has `WORKERS` slots and the default priorities.

    On the laptop, `os.cpu_count` says so too. Whoever asks for the affinity, as joblib and `nproc` do, sees
    one core, and has to be told the number.

    Args:
        name: in `HOUSES`.
        packages: that only the laptop has.
        release: a Python whose installed swarm the house gets, in place of this one's.
        round_trip_ms: between the laptop and the boards.
        boards: their Python.
        workers: slots of each machine.
    """

    def __init__(
        self,
        name: str,
        packages: Sequence[str] = (),
        release: str = "",
        round_trip_ms: float = 0,
        boards: str = BOARD_PYTHON,
        workers: int = WORKERS,
    ) -> None:
        self.name, self.layout = name, HOUSES[name]
        self._release, self._round_trip_ms = release, round_trip_ms
        self._laptop_group: Group | None = None
        self.workers = workers
        pythons, memory_mib = [boards] * len(self.layout.boards), self.layout.memory_mib
        super().__init__(f"--cores={workers}", pythons=pythons, packages=packages, memory_mib=memory_mib)
        self._laptop_group = Group(self.client.namespace, "cpu")
        if self.layout.mbit:
            self._pin_to_cores()
        self.client.prefix[:0] = self._laptop_group.prefix
        for host in self.lab.hosts:
            host.prefix += ["env", f"--unset={PRIORITY_VARIABLE}"]
        (self.client.folder / ".host/sitecustomize.py").write_text(
            f"import os\nos.cpu_count = os.process_cpu_count = lambda: {workers}\n"
        )

    def _pin_to_cores(self) -> None:
        first, second = map(str, sorted(os.sched_getaffinity(0))[:2])
        self.client.prefix[:0] = ["taskset", "-c", first]
        loads = {second: 0.0, first: self.layout.laptop}
        for board, quota in zip(self, self.layout.boards, strict=True):
            core = min(loads, key=loads.__getitem__)
            loads[core] += quota
            board.host.prefix[:0] = ["taskset", "-c", core]

    def _repack(self, skip: set[str]) -> list[Path]:
        subprocess.run([self._release or sys.executable, "-Ic", _REPACK, self.offered, *skip], check=True)
        return list(self.offered.glob("swarm*.whl"))

    def start(self) -> None:
        """Form the mesh at full speed, then apply the quotas and shape the link."""
        package = str(_site_of(self.client.python) / "swarm")
        compiling = self.client.spawn("python", "-m", "compileall", "-q", package)  # as pip does
        super().start(laptop_node=True, laptop_options=[f"--cores={self.workers}"])
        finished(compiling)
        if self.layout.mbit:
            self.lab.share(f"{self.layout.mbit}mbit")
        if self._round_trip_ms:
            self.lab.delay(self.client, self._round_trip_ms / 2000)
        self._limit(self.layout.laptop, self.layout.boards)

    def _limit(self, laptop: float, boards: Sequence[float]) -> None:
        groups = [self._laptop_group, *[board.group for board in self]]
        for group, quota in zip(groups, [laptop, *boards], strict=True):
            group.limit_cpu(quota if quota < 1 else None)

    @contextlib.contextmanager
    def full_speed(self) -> Iterator[None]:
        """Lift the CPU quotas during preparations."""
        self._limit(1, [1] * len(self))
        try:
            yield
        finally:
            self._limit(self.layout.laptop, self.layout.boards)

    def timed(self, line: str, seconds: float = 600) -> Run:
        """Time a shell line in the laptop's project folder, without the cost of entering the laptop."""
        process = self.client.spawn("sh", "-ec", f"cd work; echo; read go\n{line}", takes_input=True)
        process.stdout.readline()
        sent, began = self._shared_bytes(), time.monotonic()
        output, errors = process.communicate("\n", seconds)
        took_s = time.monotonic() - began
        return Run(took_s, process.returncode, output, errors, (self._shared_bytes() - sent) / 1e6)

    def _shared_bytes(self) -> int:
        return self.lab.shared_bytes() if self.layout.mbit else 0

    def lend_python(self, *names: str) -> None:
        """Give each board the laptop's `venv`, which its node does not see, and files of `work`."""
        for board in self:
            (board.host.folder / "work").mkdir(exist_ok=True)
            (board.host.folder / "work").chmod(0o777)
            for name in ["venv", *[f"work/{name}" for name in names]]:
                if not (board.host.folder / name).exists():
                    subprocess.run(
                        ["cp", "-al", self.client.folder / name, board.host.folder / name], check=True
                    )

    def write_controls(self, folder: Path) -> None:
        """Write the scripts `sh LINE`, `n0 LINE` and so on, `sync CHECKOUT`, `restart` and `stop`."""
        hosts = {"sh": self.client, **{board.name: board.host for board in self}}
        scripts = {"stop": f"kill {os.getpid()}", "sync": "", "restart": ""}
        for name, host in hosts.items():
            place = self.work if host is self.client else host.folder
            scripts[name] = f'exec {shlex.join(host.prefix)} bash -c "cd {place}; $*"'
            site = _site_of(host.python)
            scripts["sync"] += f'rsync -rc --exclude __pycache__ "${{1:-.}}/swarm" {site}/\n'
            scripts["sync"] += f"{host.python} -Im compileall -q {site}/swarm\n"
            again = f"swarm stop; swarm join --name {host.nodes[0].name} --cores {self.workers}"
            scripts["restart"] += f"{folder}/{name} '{again}' > /dev/null &\n"
        for name, text in scripts.items():
            (folder / name).write_text(f"#!/bin/sh\n{text}\nwait\n")
            (folder / name).chmod(0o755)

    def close(self) -> None:
        """End everything, and remove the laptop's control group."""
        try:
            if self._laptop_group is not None:
                self._laptop_group.close()
        finally:
            super().close()
