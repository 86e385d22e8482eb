"""What a `--spread` script repeats after faults, and what recording its calls costs, on three boards.

python -m tests.bench.replay [faults] [memory] [time --against PYTHON_OF_A_RELEASE]
"""

import argparse
import contextlib
import itertools
import re
import statistics
import sys
import tempfile
import time
from pathlib import Path

from tests.mesh_processes import finished, finished_well, wait_for
from tests.netns.boards import Boards

SWEEP = """
import os, random, sys, time
from multiprocessing import Pool
COUNT, CALL_S = int(sys.argv[1]), float(sys.argv[2])
def run(seed):
    time.sleep(CALL_S)
    if COUNT <= 200:
        with open(f"{seed}.bin", "wb") as file: file.write(random.Random(seed).randbytes(10_000))
        with open("rows.csv", "a") as file: print(seed, file=file)
    return os.urandom(50).hex()
if __name__ == "__main__":
    with Pool() as pool, open(f"{sys.argv[3][5:]}/{time.time()}", "w", 1) as log:
        for start in range(0, COUNT, COUNT // 4):
            for token in pool.imap(run, range(start, start + COUNT // 4), 1 if COUNT <= 200 else 100):
                print(token[:12], file=log)
"""


@contextlib.contextmanager
def house(python=sys.executable):
    with Boards(3, "--cores=1", memory_mib=1024, cpu=None, mbit=40, python=python) as boards:
        boards.start()
        (boards.client.folder / "work").mkdir()
        (boards.client.folder / "work/sweep.py").write_text(SWEEP)
        with tempfile.TemporaryDirectory() as logs:
            boards.logs = Path(logs)
            yield boards


def submit(boards, count, call_s, flags=""):
    line = f"-m swarm submit --no-stdin --spread {flags} sweep.py -- {count} {call_s} logs:{boards.logs}"
    return boards.client.spawn("sh", "-c", f"cd work; rm -rf swarm-*; {boards.client.python} {line}")


def read_all(board, name):
    for pid in board.group.pids():
        with contextlib.suppress(OSError):
            yield Path(f"/proc/{pid}/{name}").read_text()


def script_board(boards):
    return next((one for one in boards if "\0-u\0sweep.py" in "".join(read_all(one, "cmdline"))), None)


def faults(_options):
    with house() as boards:

        def tokens():
            return [path.read_text().split() for path in sorted(boards.logs.iterdir())]

        def reach(count):
            wait_for(lambda: any(len(one) >= count for one in tokens()), 300.0)

        finished_well(submit(boards, 200, 0.2, "--detach"))
        reach(67)
        boards.power_off(lost := script_board(boards))
        reach(133)
        for switch in (boards.power_off, boards.power_on):
            for board in set(boards) - {lost}:
                switch(board)
        reach(200)
        for before, after in itertools.pairwise(filter(None, tokens())):
            print(f"computed again: {len(set(before) - set(after))} of {len(before)} finished calls of 0.2 s")


def memory(_options):
    peaks = {}
    for count in (10_000, 100_000):
        with house() as boards:
            process = submit(boards, count, 0.0003)
            board = wait_for(lambda: script_board(boards), 60.0)
            while process.poll() is None:
                sizes = re.findall(r"Pss_Anon: +(\d+)", "".join(read_all(board, "smaps_rollup")))
                peaks[count] = max(peaks.get(count, 0), sum(map(int, sizes)) / 1024)
                time.sleep(0.1)
            code, _, errors = finished(process)
            assert (code, "restart" in errors) == (0, False), errors
            print(f"{count:,} calls: {peaks[count]:.0f} MiB in all processes of the script's board")
    print(f"ratio: {peaks[100_000] / peaks[10_000]:.2f}")


def undisturbed(options):
    medians = []
    for python in filter(None, (sys.executable, options.against)):
        with house(python) as boards:
            seconds = []
            for _ in range(options.runs):
                began_s = time.monotonic()
                finished_well(submit(boards, 200, 0.3), 300.0)
                seconds.append(time.monotonic() - began_s)
        medians.append(statistics.median(seconds))
        print(f"{python}: {medians[-1]:.1f} s; this build takes {medians[0] / medians[-1]:.2f} of that")


if __name__ == "__main__":
    figures = {"faults": faults, "memory": memory, "time": undisturbed}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("figures", nargs="*", default=list(figures))
    parser.add_argument("--against")
    parser.add_argument("--runs", type=int, default=3)
    for name in (parsed := parser.parse_args()).figures:
        figures[name](parsed)
