"""Which modules are worth compiling: ``python -m tests.bench.hot_modules``, on the pure build.

It samples the CPU time of real daemons under several task shapes, and that of the simulator, and prints the
percentage of each module.
"""

import collections
import contextlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.bench.task_shapes import Running

SHAPES = {"bag": [15_000], "chain": [3000], "layers": [500] * 4, "tree": [8191], "awaited": [1500]}
SIMULATIONS = {
    "membership": ["-m", "tests.bench.builds", "--simulate", "400"],
    "faults": ["-m", "sims.soak", "--seeds", "3"],
}
SHOWN_PERCENT = 0.1
SAMPLER = """
import atexit, os, signal

def sample(_, frame):
    with open(os.path.join(os.path.dirname(__file__), f"{os.getpid()}.samples"), "a") as file:
        print(frame and frame.f_globals.get("__name__"), file=file)
    arm()

def arm():
    signal.setitimer(signal.ITIMER_PROF, 0.001)

signal.signal(signal.SIGPROF, sample)
os.register_at_fork(after_in_child=arm)
arm()
atexit.register(signal.signal, signal.SIGPROF, signal.SIG_IGN)
"""


def take_samples(files):
    """Return how often each module is named in the files, and empty them."""
    counts = collections.Counter()
    for file in files:
        counts.update(file.read_text().split())
        file.write_text("")
    return counts


def profiles(folder):
    """Yield the name and the samples of each workload."""
    (folder / "sitecustomize.py").write_text(SAMPLER)
    os.environ["PYTHONPATH"] = str(folder)
    with contextlib.closing(Running("swarm", sys.executable, 2, folder)) as mesh:
        files = [folder / f"{pid}.samples" for pid in mesh.ask("daemons")]
        take_samples(files)
        for shape, counts in SHAPES.items():
            for count in counts:
                mesh.ask(shape, count)
            yield shape, take_samples(files)
    take_samples(folder.glob("*.samples"))
    for name, words in SIMULATIONS.items():
        subprocess.run([sys.executable, *words], check=True, stdout=subprocess.DEVNULL)
        yield name, take_samples(folder.glob("*.samples"))


def main():
    with tempfile.TemporaryDirectory() as folder:
        for workload, counts in profiles(Path(folder)):
            print(f"{workload}: {counts.total()} samples")
            for module, count in counts.most_common():
                if (percent := 100 * count / counts.total()) >= SHOWN_PERCENT:
                    print(f"{percent:6.1f} {module}", flush=True)


if __name__ == "__main__":
    main()
