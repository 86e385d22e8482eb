"""What a workspace costs on the household: ``python -m tests.bench.workspace [NAME...]``.

One board does the work, so that a second run meets the cache of the first. Bytes are all that it receives.
"""

from __future__ import annotations

import os
import random
import statistics
import sys
import time

from tests.netns.household import Household

BAG = """
    import statistics, time, swarm
    def timed(mesh):
        began = time.perf_counter()
        mesh.get({})
        return time.perf_counter() - began
    with swarm.connect() as plain, swarm.connect(workspace=True) as inside:
        print(round(statistics.median([timed(inside) / timed(plain) for _ in range(4)][1:]), 2))
"""


def measured(house, line):
    """Return the seconds and the bytes of a command."""
    before, began = house[0].received_bytes(), time.perf_counter()
    house.sh(line, seconds=600)
    return time.perf_counter() - began, house[0].received_bytes() - before


def edit(house):
    rng = random.Random(0)
    for month in range(12):
        house.write(f"sales/{month}.csv", "".join(f"{row},north,{rng.random()}\n" for row in range(109_000)))
    house.write(
        "job.py", "import glob\nprint(sum(len(open(name).read()) for name in glob.glob('sales/*.csv')))"
    )
    first = measured(house, "swarm submit job.py")[1]
    house.sh("sed -i 50000s/north/south-west/ sales/3.csv")
    return f"{first} bytes, and {measured(house, 'swarm submit job.py')[1]} after the edit"


def photos(house):
    for number in range(5000):
        path = house.write(f"photos/{number}.jpg", "")
        path.write_bytes(os.urandom(200_000 * (number % 500 == 0)))
        os.truncate(path, 200_000)
    house.write("job.py", "for n in range(10):\n    open(f'photos/{n * 500}.jpg', 'rb').read()")
    return f"{measured(house, 'swarm submit job.py')[1] / 2_000_000:.2f} times the bytes of the ten photos"


def small_files(house):
    house.write("job.py", "import os\nfor one in os.scandir(chr(100)):\n    open(one).read()")
    seconds = []
    for option in ("", "--with d") * 3:
        for number in range(2000):
            house.write(f"d/{number}.txt", os.urandom(500).hex())
        seconds.append(measured(house, f"swarm submit {option} job.py")[0])
    on_demand, ahead = min(seconds[::2]), min(seconds[1::2])
    return f"{on_demand:.2f} s on demand, {ahead:.2f} s ahead: {on_demand / ahead:.2f}"


def large_folder(house):
    for name in ("full/job.py", "empty/job.py", *(f"full/{one % 100}/{one}.txt" for one in range(20_000))):
        house.write(name, "pass")
    runs = [
        [measured(house, f"cd {one}; swarm submit job.py")[0] for one in ("full", "empty")] for _ in range(5)
    ]
    full, empty = map(statistics.median, zip(*runs[1:], strict=True))
    return f"{full:.2f} s, {empty:.2f} s in an empty folder: {full / empty:.2f}; first run {runs[0][0]:.2f} s"


def tiny_tasks(house):
    for number in range(200):
        house.write(f"data/{number}", "x")
    house.write("one.py", BAG.format("[mesh.submit(abs, n) for n in range(1000)]"))
    house.write("all.py", BAG.format("mesh.map(abs, range(10_000))"))
    return "{} with submit, {} with map".format(
        *house.sh("python one.py; python all.py", seconds=600)[0].split()
    )


def main():
    with Household("--cores", "2", pythons=("3.11",), packages=("cronsim",)) as house:
        house.start()
        for measure in (edit, photos, small_files, large_folder, tiny_tasks):
            if measure.__name__ in sys.argv or not sys.argv[1:]:
                house.clear_work()
                print(f"{measure.__name__}: {measure(house)}", flush=True)


if __name__ == "__main__":
    main()
