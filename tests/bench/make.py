"""Times Makefiles that nodes can hardly help, over plain make. It needs root and two idle cores."""

from __future__ import annotations

import argparse
import statistics

from tests.bench.houses import HOUSES, WORKERS, House, Run
from tests.bench.maps import LOGS, make_inputs

MAKEFILE = """
gzip: $(patsubst in/%,out/%.gz,$(wildcard in/*))
tiny: $(patsubst %,out/%.n,$(shell seq 500))
out/%.gz: in/% ; gzip -nc $< > $@
out/%.n: ; seq $* > $@
"""
COUNTS = {"gzip": 60, "tiny": 500}


def timed(house: House, line: str) -> tuple[Run, str]:
    """Return a run and the checksum of its files."""
    house.sh("mkdir out")
    run = house.timed(line)
    assert run.code == 0, run.errors
    return run, house.sh("cat out/* | md5sum; rm -r out")[0]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--house", choices=HOUSES, default="hobby")
    parser.add_argument("--pairs", type=int, default=3)
    parser.add_argument("--goals", nargs="+", choices=COUNTS, default=list(COUNTS))
    given = parser.parse_args()
    with House(given.house) as house:
        house.start()
        house.write("logs.py", LOGS)
        house.write("Makefile", MAKEFILE)
        make_inputs(house, "logs", COUNTS["gzip"])
        for goal in given.goals:
            lines = [f"swarm make -sj {goal}", f"make -sj{WORKERS} {goal}"]
            runs, checksums = zip(
                *[timed(house, one) for one in lines[:1] + lines * given.pairs], strict=True
            )
            assert len(set(checksums)) == 1, "the files differ"
            own_s, plain_s = [statistics.median([one.seconds for one in runs[at::2]]) for at in (1, 2)]
            more = f"{1000 * (own_s - plain_s) / COUNTS[goal]:+.1f} ms for each recipe"
            print(f"{goal}: {own_s:.2f} s over {plain_s:.2f} s is {own_s / plain_s:.2f}, {more}")
            print(f"  {runs[-2].errors[-300:]}", flush=True)


if __name__ == "__main__":
    main()
