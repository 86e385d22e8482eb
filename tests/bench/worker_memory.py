"""The memory and the start-up cost of a board with four scikit-learn workers.

    python -m tests.bench.worker_memory [loop|forest|joblib ...]

Needs root and the household. The first run sends the packages, and the later ones find them imported.
"""

from __future__ import annotations

import collections
import contextlib
import sys
import threading

import psutil

from tests.netns.household import Household

PROGRAM = """
import multiprocessing, sys, time
def timed(seed):
    began = time.process_time()
    work(seed)
    return time.process_time() - began
if sys.argv[1] == "loop":
    def work(seed):
        sum(range(5_000_000))
else:
    import joblib
    from sklearn.datasets import load_digits
    from sklearn.ensemble import RandomForestClassifier
    data = load_digits(return_X_y=True)
    def work(seed):
        RandomForestClassifier(30, random_state=seed).fit(*data)
if sys.argv[1] == "joblib":
    print(sum(joblib.Parallel(4)(map(joblib.delayed(timed), range(24)))))
else:
    with multiprocessing.Pool(4) as pool:
        print(sum(pool.map(timed, range(24), 1)))
"""


def family(daemon: psutil.Process) -> list[tuple[str, int, float]]:
    """Return the name, the PSS in bytes and the CPU seconds of each process of a node."""
    rows = []
    for one in [daemon, *daemon.children(recursive=True)]:
        with contextlib.suppress(psutil.Error):
            rows.append(
                (one.name().rstrip("-0123456789"), one.memory_full_info().pss, sum(one.cpu_times()[:4]))
            )
    return rows


def measure(house: Household, name: str) -> None:
    """Run the program once, and print the board's peak and the CPU time that did not go into calls."""
    daemon, ended = psutil.Process(house[0].node.ready["pid"]), threading.Event()
    samples = [family(daemon)]

    def sample() -> None:
        while not ended.wait(1):
            samples.append(family(daemon))

    threading.Thread(target=sample, daemon=True).start()
    calls_s = float(house.sh(f"swarm python --remote --unchecked job.py {name}")[0])
    ended.set()
    last, sizes = family(daemon), collections.defaultdict(list)
    for process, size, _ in last:
        sizes[process].append(size >> 20)
    peak = max(sum(row[1] for row in rows) for rows in [*samples, last]) >> 20
    rest_s = sum(row[2] for row in last) - sum(row[2] for row in samples[0]) - calls_s
    print(
        f"{name}: {rest_s:.2f} CPU s besides the calls; PSS {peak} MiB; at the end {dict(sizes)}", flush=True
    )


def main() -> None:
    """Measure the programs that the arguments name, in their order."""
    with Household("--cores", "4", pythons=["3.13"], packages=["scikit-learn"]) as house:
        house.start()
        house.write("job.py", PROGRAM)
        for name in sys.argv[1:] or ("forest", "forest"):
            measure(house, name)


if __name__ == "__main__":
    main()
