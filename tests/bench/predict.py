"""Compares `swarm sim predict` with measured runs in a house of `tests.bench.houses`, in about 9 minutes.

Each program runs on the house's laptop without a mesh. The prediction gets that record, and the quotas and
link of the house. Then the program runs twice with the nodes. The programs were chosen before any was
measured, and no other benchmark uses them. Do not tune the model on them.
"""

from __future__ import annotations

import argparse
import json
import shlex
import shutil
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.bench.gain import say, timed
from tests.bench.houses import HOUSES, WORKERS, House

PROGRAMS = {
    # A global that all calls share, and an ordered iterator.
    "spelling": """import difflib, multiprocessing, sys
WORDS = open('words.txt').read().split()
def call(n): return difflib.get_close_matches(WORDS[n][::-1], WORDS[n % 4 :: 4], 2)
if __name__ == '__main__':
    with multiprocessing.Pool() as pool: print(*pool.imap(call, range(int(sys.argv[1]))))
""",
    # Calls of very different lengths, as futures.
    "queens": """import concurrent.futures, random, sys
def solve(size, rows):
    free = [c for c in range(size) if all(abs(c - o) not in (0, len(rows) - r) for r, o in enumerate(rows))]
    return len(rows) == size or sum(solve(size, [*rows, c]) for c in free)
def call(n): return solve([9, 9, 10, 9, 8, 10, 9, 11][n % 8], [random.Random(n).randrange(8)])
if __name__ == '__main__':
    with concurrent.futures.ProcessPoolExecutor(4) as pool:
        print(sum(pool.map(call, range(int(sys.argv[1])))))
""",
    # One file that every call reads.
    "genome": """import collections, multiprocessing, sys
def call(n):
    text = open('genome.txt').read()
    return collections.Counter(text[at : at + 6] for at in range(n, len(text), 12)).most_common(3)
if __name__ == '__main__':
    with multiprocessing.Pool() as pool: print(pool.map(call, range(int(sys.argv[1]))))
""",
    # Three rounds, with a serial part after each.
    "islands": """import math, multiprocessing, random, sys
def call(n, start=0.0):
    draw, cost = random.Random(n), lambda x: x * x / 50 - math.cos(3 * x)
    for step in range(1, 60_000):
        other = start + draw.random() - 0.5
        start = other if cost(other) - cost(start) < -math.log(1 - draw.random()) * 99 / step else start
    return round(start, 6)
if __name__ == '__main__':
    best, count = 9.0, int(sys.argv[1])
    with multiprocessing.Pool() as pool:
        for _ in range(3):
            best = min(pool.starmap(call, [(n, best) for n in range(count * 3 // 10)]))
            for n in range(count // 30): best = call(n, best)
    print(best)
""",
    # A memory map, joblib, and packages that the boards lack at first.
    "neighbours": """import sys, joblib, numpy
def call(n):
    points = numpy.load('points.npy', mmap_mode='r')
    return [int(abs(points - points[20 * n + at]).sum(1).argsort(kind='stable')[1]) for at in range(20)]
if __name__ == '__main__':
    print(joblib.Parallel(4)(joblib.delayed(call)(n) for n in range(int(sys.argv[1]))))
""",
}
DATA = """import random, numpy
draw = random.Random(0)
open('words.txt', 'w').write(' '.join(''.join(draw.choices('etaoinshrdlucmfw', k=9)) for _ in range(60_000)))
open('genome.txt', 'w').write(''.join(draw.choices('ACGT', k=4_000_000)))
numpy.save('points.npy', numpy.random.default_rng(0).integers(0, 999, (40_000, 16), 'int32'))
"""
RATE = """import runpy, sys, time
call, began = runpy.run_path(sys.argv[1])['call'], time.process_time()
print(len(list(map(call, range(8)))) / (time.process_time() - began))
"""
SEND = "import joblib, numpy\njoblib.Parallel(4)(joblib.delayed(numpy.ones)(1) for _ in range(99))"
ALONE_S = 22
ERROR_MAX = 0.25
ALONE = "SWARM_HOME=$HOME/alone swarm"


def compared(house: House, program: str, scale: float) -> Iterator[dict[str, Any]]:
    """Yield a row for each run with nodes."""
    house.write(f"{program}.py", PROGRAMS[program])
    with house.full_speed():
        rate = float(timed(house, f"python -c {shlex.quote(RATE)} {program}.py").output)
    command = f"python {program}.py {round(rate * ALONE_S * house.layout.laptop * scale)}"
    alone = timed(house, f"{ALONE} {command}")
    added = " ".join([f"--add speed={quota},workers={WORKERS}" for quota in house.layout.boards])
    with house.full_speed():
        line = f"{ALONE} sim predict --json {added} --link {house.layout.mbit}Mbit"
        report = json.loads(timed(house, line).output)
    assert report["before"]["machines"] == 1
    for name, key in [("first", "first_run_s"), ("second", "seconds")]:
        if name == "second" and "numpy" in PROGRAMS[program]:  # so short a run may not have sent its packages
            with house.full_speed():
                timed(house, "swarm python --remote send.py")
        run = timed(house, f"swarm {command}")
        assert run.output == alone.output
        title, error = f"{house.name} {program}, {name}", report[key] / run.seconds - 1
        say(
            f"= {title}: alone {alone.seconds:.1f} s, predicted {report[key]:.1f} s ({report['limit']}), "
            f"measured {run.seconds:.1f} s, error {error:+.0%}"
        )
        yield {
            "run": title,
            "alone_s": alone.seconds,
            "measured_s": run.seconds,
            "error": error,
            "report": report,
        }


def main() -> int:
    """Run the benchmark; return 1 if a prediction is off by more than a quarter."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--house", nargs="+", choices=HOUSES, default=["quarters"])
    parser.add_argument("--program", nargs="+", choices=PROGRAMS, default=PROGRAMS)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the work")
    parser.add_argument("--out", type=Path, help="a folder for the results and the records")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    options, rows = parser.parse_args(), []
    for name in options.house:
        with House(name, ["joblib", "numpy"]) as house:
            (house.work / "out").mkdir()
            house.start()
            house.write("send.py", SEND)
            with house.full_speed():
                timed(house, f"python -c {shlex.quote(DATA)}")
            for program in options.program:
                rows += compared(house, program, options.scale)
            if options.out:
                shutil.copytree(house.client.folder / "alone", options.out / name, dirs_exist_ok=True)
                (options.out / "results.json").write_text(json.dumps(rows, indent=1))
    errors = [abs(row["error"]) for row in rows]
    say(f"largest error {max(errors):.0%}; {sum(one <= 0.1 for one in errors)} of {len(errors)} within 10%")
    return int(max(errors) > ERROR_MAX)


if __name__ == "__main__":
    sys.exit(main())
