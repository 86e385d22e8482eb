"""Compares `swarm sim predict` with measured runs in the houses of `tests.bench.houses`, in about 11 minutes.

Each program runs on the house's laptop without a mesh. The prediction gets that record, and the quotas and
link of the house. Then the program runs with the nodes, twice if the first run has to send packages.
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

from tests.bench.gain import furnished, say, timed
from tests.bench.gain_programs import LONG, SAMPLE
from tests.bench.houses import WORKERS, House

SERIAL = (
    LONG["long_bag"].partition("if __name__")[0]
    + """if __name__ == '__main__':
    count = int(sys.argv[1]) // 3
    print(sum(map(call, range(count))))
    with Pool() as pool:
        print(sum(pool.map(call, range(2 * count))))
"""
)
PROGRAMS = ["long_bag", "filter", "serial"]
CPU_S = {"hobby": 25, "family": 16, "rack": 12}
"""The work of a program. Most of the benchmark's time goes into the slow laptops' runs without nodes."""
ERROR_MAX = 0.25
ALONE = "SWARM_HOME=$HOME/alone swarm"


def compared(house: House, program: str, scale: float) -> Iterator[dict[str, Any]]:
    """Yield a row for each run with nodes."""
    with house.full_speed():
        rate = float(timed(house, f"cd ..; echo | python -c {shlex.quote(SAMPLE)} {program}.py 1").output)
    command = f"python {program}.py {round(rate * CPU_S[house.name] * scale)}"
    alone = timed(house, f"{ALONE} {command}")
    added = " ".join([f"--add cores={WORKERS},speed={quota / WORKERS}" for quota in house.layout.boards])
    with house.full_speed():
        line = f"{ALONE} sim predict --json {added} --link {house.layout.mbit}Mbit"
        report = json.loads(timed(house, line).output)
    assert report["before"]["machines"] == 1
    for name, key in [("first", "first_run_s"), ("second", "seconds")][: 1 + (program == "filter")]:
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
    parser.add_argument("--house", nargs="+", choices=CPU_S, default=[*CPU_S])
    parser.add_argument("--program", nargs="+", choices=PROGRAMS, default=PROGRAMS)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the work")
    parser.add_argument("--out", type=Path, help="a folder for the results and the records")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    options, rows = parser.parse_args(), []
    for name in options.house:
        with furnished(name, [one for one in options.program if one in LONG]) as house:
            house.write("serial.py", SERIAL)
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
