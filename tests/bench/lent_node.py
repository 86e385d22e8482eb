"""Time a photo filter on a lent node and on an ordinary one: ``python -m tests.bench.lent_node [PHOTOS]``.

Needs root and an idle machine. The nodes take turns, and the first round only sends Pillow and the photos.
"""

import statistics
import sys
import time

from tests.bench.gain_programs import LONG
from tests.netns.household import Household

ROUNDS = 3
ALBUM = """
import os, random, sys
from PIL import Image
os.mkdir("album")
for n in range(int(sys.argv[1])):
    noise = Image.frombytes("RGB", (200, 150), random.Random(n).randbytes(90_000))
    noise.resize((1200, 900), Image.BICUBIC).save(f"album/{n}.jpg", quality=85)
"""


def main(photos: str = "10") -> None:
    """Print the seconds of each round, and the ratio of their medians."""
    with Household("--cores", "1", pythons=("3.13", "3.13"), packages=["pillow"]) as house:
        lent, ordinary = house
        lent.node.options = (*lent.node.options, "--lend")
        house.start()
        lent.node.ask("policy_set", {"rules": {"cpu_in_use": "100"}})  # typing this command counts as use
        house.write("album.py", ALBUM)
        house.write("job.py", LONG["filter"])
        house.sh(f"python album.py {photos}")
        seconds, outputs = {lent: [], ordinary: []}, set()
        for board, other in [(lent, ordinary), (ordinary, lent)] * (1 + ROUNDS):
            other.node.ask("pause")
            board.node.ask("resume")
            house.sh("rm -rf out; mkdir out")
            done, began = board.tasks_done(), time.monotonic()
            output, errors = house.sh(f"swarm python --remote job.py {photos}")
            seconds[board].append(round(time.monotonic() - began, 2))
            outputs.add(output)
            assert (board.tasks_done() > done, "1 node did" in errors, len(outputs)) == (True, True, 1), (
                errors
            )
        ratio = statistics.median(seconds[lent][1:]) / statistics.median(seconds[ordinary][1:])
        print(f"lent {seconds[lent]}, ordinary {seconds[ordinary]}: {ratio:.3f}")


if __name__ == "__main__":
    main(*sys.argv[1:])
