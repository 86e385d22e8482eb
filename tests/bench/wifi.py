"""Real data on three boards and a laptop that share one radio channel, beside Dask and GNU parallel.

    python -m tests.bench.wifi [--workloads words photos] [--python PYTHON] [--beside NAME=PYTHON]

The channel carries 40 Mbit/s in all, a sync takes 30 ms, and each board runs one task at a time. The laptop
runs no node, and Dask's scheduler is on a board. Another build or release of swarm is named by its
interpreter. Needs root, the extras `bench` and `dask`, and Debian's parallel, rsync and openssh-server.
"""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import json
import os
import random
import shlex
import shutil
import signal
import statistics
import sys
import time
from pathlib import Path
from typing import NamedTuple

from tests.bench.files import start_sshd
from tests.mesh_processes import finished_well, wait_for
from tests.netns.boards import Boards

WORKLOADS = {
    "words": "Word count of 1,435 texts",
    "photos": "100 files of 1 MB through a command",
    "model": "200 tasks of 0.2 s with a model of 30 MB",
    "short": "1,000 tasks of 50 ms",
    "groupby": "Group-by over 12 CSV files",
}
MBIT = 40
SYNC_S = 0.03
QUIET_BYTES_S = 50_000
WARM_UP_SCALE = 0.03
LIMIT_S = 600.0


class Figures(NamedTuple):
    """Of one run. The bytes include what follows the answer; the CPU time is that of swarm's daemons."""

    seconds: float
    limit_s: float
    channel_bytes: int
    necessary_bytes: int
    card_bytes: int
    cpu_s: float


class House(Boards):
    """The boards with their cards on one channel."""

    def __init__(self, python: str = sys.executable, count: int = 3, cores: int = 1) -> None:
        super().__init__(
            count, "--cores", str(cores), memory_mib=1024, cpu=None, mbit=None, python=python, card_mib=4000
        )
        self._ssh: list[str] = []
        self._scheduler = ""

    def start(self) -> None:
        """Form the mesh, then slow down the channel and the cards."""
        super().start()
        self.lab.share(f"{MBIT}mbit")
        for board in self:
            board.card.slow_down(SYNC_S, SYNC_S)
        for name in ("wifi_programs.py", "task_engines.py"):
            shutil.copy(Path(__file__).with_name(name), self.client.folder)

    def _dask_scheduler(self) -> str:
        if not self._scheduler:
            first = self[0].host
            self._scheduler = f"tcp://{first.address}:8786"
            scheduler = ("-m", "distributed.cli.dask_scheduler", "--no-dashboard", "--host", first.address)
            _serve(first, *scheduler)
            for board in self:
                options = (
                    "--nthreads=1",
                    "--no-dashboard",
                    "--no-nanny",
                    "--memory-limit=1GiB",
                    f"--host={board.host.address}",
                )
                _serve(board.host, "-m", "distributed.cli.dask_worker", self._scheduler, *options)
            wait = f"distributed.Client({self._scheduler!r}, timeout=120).wait_for_workers({len(self)})"
            self.run(f"import distributed\n{wait}")
        return self._scheduler

    def _parallel(self) -> list[str]:
        """Return the words of a GNU parallel that keeps its connections, and sends while it computes."""
        self._ssh = self._ssh or start_sshd(self)
        kept = ["-o", "ControlMaster=auto", "-o", f"ControlPath={self.client.folder}/%h"]
        ssh = shlex.join(["ssh", *self._ssh, *kept, "-o", "ControlPersist=600"])
        words = ["env", f"HOME={self.client.folder}", "parallel", "--plain", "-k", "--ssh", ssh]
        for board in self:
            words += ["-S", f"2/{board.host.address}"]
        return [*words, "--workdir", "...", "--transferfile", "{}", "--cleanup"]

    def _photos(self, scale: float, is_peer: bool, meanwhile) -> tuple[float, int, float]:
        photos = {f"{number:03}.jpg": random.randbytes(1_000_000) for number in range(round(100 * scale))}
        for name, data in photos.items():
            (self.client.folder / name).write_bytes(data)
        began_s = time.process_time()
        expected = [f"{hashlib.sha256(data).hexdigest()}  {name}" for name, data in photos.items()]
        work_s = time.process_time() - began_s
        ours = [self.client.python, "-m", "swarm", "map", *photos, "--", "sha256sum", "{}"]
        words = [*self._parallel(), "sha256sum", "{}", ":::", *photos] if is_peer else ours
        began_s = time.monotonic()
        process = self.client.spawn(*words)
        meanwhile()
        assert finished_well(process, LIMIT_S).splitlines() == expected
        return time.monotonic() - began_s, 1_000_000 * len(photos), work_s

    def _program(self, workload: str, scale: float, is_peer: bool, meanwhile) -> tuple[float, int, float]:
        address = self._dask_scheduler() if is_peer else ""
        process = self.client.spawn(self.client.python, "wifi_programs.py", workload, str(scale), address)
        process.stdout.readline()
        meanwhile()
        return json.loads(finished_well(process, LIMIT_S))

    def work(self, workload: str, scale: float = 1.0, is_peer: bool = False, meanwhile=lambda: None):
        """Run a workload and check its answer; return its seconds, necessary bytes and seconds of work.

        `meanwhile` is called once it has begun.
        """
        if workload == "photos":
            return self._photos(scale, is_peer, meanwhile)
        return self._program(workload, scale, is_peer, meanwhile)

    def _counters(self) -> tuple[int, int, float]:
        """Return the bytes on the channel once it is quiet, those on the cards, and the daemons' CPU time."""
        sent = [self.lab.shared_bytes()]

        def is_quiet() -> bool:
            time.sleep(1.0)
            sent.append(self.lab.shared_bytes())
            return sent[-1] - sent[-2] < QUIET_BYTES_S

        wait_for(is_quiet, LIMIT_S, "a quiet channel")
        written = sum(board.card.written_bytes() for board in self)
        return sent[-1], written, sum(_cpu_s(board.node.pid) for board in self)

    def measure(self, workload: str, scale: float = 1.0, is_peer: bool = False) -> Figures:
        """Return the figures of a workload, after a small run that starts the workers."""
        self.work(workload, WARM_UP_SCALE, is_peer)
        before = self._counters()
        seconds, size, work_s = self.work(workload, scale, is_peer)
        sent, written, cpu_s = (now - then for now, then in zip(self._counters(), before, strict=True))
        return Figures(seconds, max(work_s / len(self), size * 8 / MBIT / 1e6), sent, size, written, cpu_s)


def _cpu_s(pid: int) -> float:
    """Return the processor time of a process, with that of its threads that have ended."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _serve(host, *words: str) -> None:
    # The memory manager drops the replicas that a broadcast makes, which then never ends.
    settings = {"DASK_DISTRIBUTED__SCHEDULER__ACTIVE_MEMORY_MANAGER__START": "False"}
    host.spawn("sh", "-c", 'exec "$@" >>dask.log 2>&1', "sh", host.python, *words, environment=settings)


def measure(workloads, builds, has_peers=True, scale=1.0, rounds=1, boards=3):
    """Return the median figures by workload and name; the peers run on the boards of the first build."""
    samples = {}
    with contextlib.ExitStack() as stack:
        runners = {}
        for name, python in builds.items():
            runners[name] = (stack.enter_context(House(python, boards)), False)
            runners[name][0].start()
        if has_peers:
            runners["peer"] = (next(iter(runners.values()))[0], True)
        for workload in list(workloads) * rounds:
            for name, (house, is_peer) in runners.items():
                figures = house.measure(workload, scale, is_peer)
                samples.setdefault(workload, {}).setdefault(name, []).append(figures)
                print(workload, name, figures, file=sys.stderr, flush=True)
    return {key: {name: _median(some) for name, some in row.items()} for key, row in samples.items()}


def _median(samples: list[Figures]) -> Figures:
    return Figures(*map(statistics.median, zip(*samples, strict=True)))


def table(figures):
    lines = [
        "| Workload | Run by | Time | Over the peer | Limit | Over the limit | Channel | Necessary | Cards |",
        "|---" * 9 + "|",
    ]
    for workload, row in figures.items():
        for name, one in row.items():
            over_peer = f"{one.seconds / row['peer'].seconds:.2f}" if "peer" in row else ""
            sizes = [f"{size / 1e6:.1f} MB" for size in one[2:5]]
            times = [f"{one.seconds:.1f} s", over_peer, f"{one.limit_s:.1f} s"]
            cells = [WORKLOADS[workload], name, *times, f"{one.seconds / one.limit_s:.2f}", *sizes]
            lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def main() -> None:
    """Run it."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=list(WORKLOADS))
    parser.add_argument("--python", default=sys.executable, help="has the swarm to measure, and Dask")
    parser.add_argument("--beside", nargs="*", default=[], metavar="NAME=PYTHON", help="other builds")
    parser.add_argument("--no-peers", action="store_true")
    parser.add_argument("--scale", type=float, default=1.0)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--boards", type=int, default=3)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the boards are removed then, too
    builds = {"swarm": options.python} | dict(word.split("=", 1) for word in options.beside)
    sizes = options.scale, options.rounds, options.boards
    print(table(measure(options.workloads, builds, not options.no_peers, *sizes)))


if __name__ == "__main__":
    main()
