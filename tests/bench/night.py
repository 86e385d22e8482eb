"""A detached render with a checkpoint loses a machine, on three boards of 512 MiB. It measures no time.

python -m tests.bench.night [--megabytes 1000] [--lose script other finished none] [--spread] [--state 0.1]

The state has a share of the frames' size, and is written anew after each quarter of them. The machine is lost
after the second quarter, or after the end. Link bytes are all that the boards have received before `attach`.
"""

import argparse
import contextlib
import random

from swarm import SwarmError
from tests.mesh_processes import finished_well, wait_for
from tests.netns.boards import Boards

FRAME_BYTES = 2_500_000
RENDER = f"""
import os, random, sys, time
from multiprocessing import Pool
from pathlib import Path
def frame(number):
    Path(f"{{number}}.frame").write_bytes(random.Random(number).randbytes({FRAME_BYTES}))
    return number
if __name__ == "__main__":
    count = int(sys.argv[1])
    first = open("state", "rb").read(1)[0] if os.path.exists("state") else 0
    Path("resumed").write_text(str(first))
    with Pool(2) as pool:
        for quarter in range(first, 4):
            for number in pool.map(frame, range(quarter * count // 4, (quarter + 1) * count // 4), 1):
                print(number)
            with open("state.new", "wb") as file:
                file.write(bytes([quarter + 1]))
                file.writelines(os.urandom(int(sys.argv[2])) for _ in range(count))
            os.replace("state.new", "state")
            Path(f"quarter-{{quarter + 1}}").touch()
            while (first, quarter) == (0, 1) and not os.path.exists("go"):
                time.sleep(0.2)
"""
LIMIT_S = 1800.0


def segments_on(board):
    return {path.name for path in board.node.home.store.glob("[!.]*.1?????????.*")}


def trial(count, lose, flags, state_bytes):
    with Boards(3, "--cores=1", memory_mib=512, cpu=None, mbit=None) as boards:

        def swarm(line):
            command = f"cd work; {boards.client.python} -m swarm {line}"
            return finished_well(boards.client.spawn("sh", "-c", command), LIMIT_S)

        def find_mark():
            return [(one, path) for one in boards for path in one.node.home.scratch.rglob("quarter-2")]

        def is_half_copied():
            """The state of the second quarter is in the store, and all segments have left their node."""
            own, store = segments_on(runner), runner.node.home.store
            with mark.with_name("state").open("rb") as file:
                start = file.read(64)
            copied = own & set().union(*map(segments_on, others))
            first = [name for name in copied if start in head_of(store / name)]
            return first and own == copied

        boards.start()
        (work := boards.client.folder / "work").mkdir()
        (work / "render.py").write_text(RENDER)
        before = sum(one.received_bytes() for one in boards)
        script = f"render.py -- {count} {state_bytes}"
        job = swarm(f"submit --no-stdin --detach --checkpoint state {flags} {script}").strip()
        runner, mark = wait_for(find_mark, LIMIT_S)[0]
        others = [one for one in boards if one is not runner]
        wait_for(is_half_copied, LIMIT_S)
        if lose in ("script", "other"):
            boards.power_off(runner if lose == "script" else others[0])
        mark.with_name("go").touch()
        wait_for(lambda: state_of(others[1], job) in ("done", "failed"), LIMIT_S)
        link_bytes = sum(one.received_bytes() for one in boards) - before
        peak_bytes = max(one.daemon_peak_bytes() for one in boards if one.is_running())
        if lose == "finished":
            boards.power_off(runner)
            boards.leader()
        assert swarm(f"attach {job} --save out --tree").split() == list(map(str, range(count)))
        for number in range(count):
            assert (work / f"out/{number}.frame").read_bytes() == random.Random(number).randbytes(FRAME_BYTES)
        assert (work / "out/state").stat().st_size == count * state_bytes + 1
        resumed = (work / "out/resumed").read_text()
        print(
            f"lost {lose}: all {count} frames arrived; resumed after quarter {resumed};",
            f"link bytes over the frames', states included: {link_bytes / count / FRAME_BYTES:.2f};",
            f"largest daemon {peak_bytes >> 20} MiB",
            flush=True,
        )


def head_of(path):
    with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
        return file.read(1 << 18)
    return b""


def state_of(board, job):
    with contextlib.suppress(SwarmError):  # there may be no leader yet
        return board.node.ask("job", {"job": job})["state"]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1000, help="of all frames")
    victims = ["script", "other", "finished", "none"]
    parser.add_argument("--lose", nargs="+", choices=victims, default=victims)
    parser.add_argument("--spread", action="store_true")
    parser.add_argument("--state", type=float, default=0.1, help="its share; it needs over 24 KiB")
    for victim in (given := parser.parse_args()).lose:
        trial(
            max(given.megabytes * 10**6 // FRAME_BYTES, 4),
            victim,
            "--spread" * given.spread,
            int(given.state * FRAME_BYTES),
        )
