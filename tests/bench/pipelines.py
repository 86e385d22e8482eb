"""Times a pipeline of three stages as a workflow and as a Makefile. It needs root and two idle cores.

The limit is the time of its first two stages if every machine worked on files of its own, with as many
commands at once as its node runs. The share of the higher limit with one command on each stands beside it.
"""

from __future__ import annotations

import argparse

from tests.bench.houses import HOUSES, WORKERS, House
from tests.bench.maps import LOGS, limit_per_s, make_inputs, timed

PACK, RECODE, JOIN = "bzip2 -c", "bzip2 -d | xz -T1", "md5sum out/*.xz > out/sums"
WORKFLOW = f"""
[[tasks]]
id = "pack"
for_files = "in/*"
command = "{PACK} {{}} > out/{{/}}.bz2"

[[tasks]]
id = "recode"
needs = ["pack"]
for_files = "out/*.bz2"
command = "< {{}} {RECODE} > {{.}}.xz"

[[tasks]]
id = "join"
needs = ["recode"]
command = "{JOIN}"
"""
MAKEFILE = f""".SECONDARY:
out/sums: $(patsubst in/%,out/%.xz,$(wildcard in/*))
\t{JOIN}
out/%.xz: out/%.bz2
\t< $< {RECODE} > $@
out/%.bz2: in/%
\t{PACK} $< > $@
"""
LINES = {"workflow": "swarm submit --workspace flow.toml", "make": "swarm make -s -j"}


def measure(house: House, given: argparse.Namespace) -> None:
    for name, text in {"logs.py": LOGS, "flow.toml": WORKFLOW, "Makefile": MAKEFILE}.items():
        house.write(name, text)
    command = f'{PACK} "$1" | {RECODE}'
    rate, lone_rate = [limit_per_s(house, "logs", command, given.seconds / 6, one) for one in (WORKERS, 1)]
    print(f"{house.name}: {rate:.2f} files/s with {WORKERS} commands on each machine, {lone_rate:.2f} with 1")
    count, checksums = round(rate * given.seconds), set()
    make_inputs(house, "logs", count)
    for number, name in enumerate(given.runs):
        run, checksum = timed(house, LINES[name])
        checksums.add(checksum)
        share = f"{run.seconds:.1f} s, {count / rate / run.seconds:.2f} of the limit"
        share += f" ({count / lone_rate / run.seconds:.2f} by one command), {run.megabytes:.0f} MB"
        print(
            f"{house.name}, {count} files, run {number + 1}, {name}: {share}\n  {run.errors[-300:]}",
            flush=True,
        )
    assert len(checksums) == 1, "the files differ"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--house", nargs="+", choices=HOUSES, default=["hobby", "family"])
    parser.add_argument(
        "--runs", nargs="+", choices=LINES, default=sorted([*LINES] * 2), help="in this order"
    )
    parser.add_argument("--seconds", type=float, default=60, help="at the house's limit")
    given = parser.parse_args()
    for name in given.house:
        with House(name) as house:
            house.start()
            measure(house, given)


if __name__ == "__main__":
    main()
