"""The bytes that the inputs of `swarm map` take on one Wi-Fi channel.

python -m tests.bench.lent_inputs [NAME=PYTHON ...] also measures other builds.
"""

import random
import sys
import time

from tests.mesh_processes import finished_well
from tests.netns.boards import Boards

COUNT = 30
MAPS = {"quick tasks": (False, 0), "tasks of 2 s": (False, 2), "quick tasks, from a node": (True, 0)}


def measure(boards, is_node, task_s):
    """Return the megabytes on the channel and the seconds of a map over files of 1 MB."""
    host = boards[0].host if is_node else boards.client
    names = [f"scan{number}" for number in range(COUNT)]
    for name in names:
        (host.folder / name).write_bytes(random.randbytes(1_000_000))
    home = [f"--home={boards[0].node.home.root}"] if is_node else []
    before, began_s = boards.lab.shared_bytes(), time.monotonic()
    process = host.swarm("map", *home, *names, "--", "sh", "-c", f'sleep {task_s}; md5sum "$1"', "sh", "{}")
    assert len(finished_well(process, 300.0).splitlines()) == COUNT
    return (boards.lab.shared_bytes() - before) / 1e6, time.monotonic() - began_s


def main():
    for build, python in (
        {"swarm": sys.executable} | dict(word.split("=", 1) for word in sys.argv[1:])
    ).items():
        with Boards(3, "--cores", "1", memory_mib=1024, cpu=None, mbit=None, python=python) as boards:
            boards.start()
            boards.lab.share("40mbit")
            for name, how in MAPS.items():
                megabytes, seconds = measure(boards, *how)
                print(f"{build}, {name}: {megabytes:.0f} MB for {COUNT} MB, {seconds:.1f} s", flush=True)


if __name__ == "__main__":
    main()
