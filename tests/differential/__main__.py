"""Compare generated programs under swarm with their plain local runs, on an unlike household (as root)."""

from __future__ import annotations

import argparse
import itertools
import random
import signal
import sys
import time
from collections import Counter
from pathlib import Path

from tests.differential import oracle
from tests.differential.faults import AT_FIRST_BOARD
from tests.differential.programs import FORMS_SHARE, SCRIPTS_SHARE, parse, programs_of
from tests.differential.releases import COMMITS, EarlierHousehold, is_regression
from tests.differential.trials import run_all, shrink
from tests.netns.unlike_household import PACKAGES, UnlikeHousehold


def read_arguments():
    parser = argparse.ArgumentParser(
        prog="python -m tests.differential", description=__doc__, fromfile_prefix_chars="@"
    )
    parser.add_argument(
        "programs", nargs="*", help="as this command prints them, or @FILE; by default seeded ones"
    )
    parser.add_argument("--seconds", type=float, default=600, help="start no program after so long")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first one")
    parser.add_argument("--only", default="", help="skip programs whose line lacks this text")
    parser.add_argument(
        "--scripts",
        type=float,
        default=SCRIPTS_SHARE,
        metavar="SHARE",
        help="of the seeds that give submitted scripts with graphs, futures or nested tasks, from 0 to 1",
    )
    parser.add_argument(
        "--forms",
        type=float,
        default=FORMS_SHARE,
        metavar="SHARE",
        help="of the seeds that give one pipeline as functions, with commands, as a workflow and as a map",
    )
    parser.add_argument(
        "--shrink", type=int, default=3, metavar="N", help="how many wrong programs to shrink"
    )
    parser.add_argument(
        "--against",
        action="append",
        default=[],
        choices=COMMITS,
        metavar="RELEASE",
        help="then run the same programs on this release; fail if one was right there, and is not now",
    )
    parser.add_argument("--no-lend", action="store_true", help="join both boards without --lend")
    parser.add_argument("--no-phone", action="store_true", help="do without the phone")
    parser.add_argument("--no-mac", action="store_true", help="do without the Mac")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="save each program's report there")
    arguments = parser.parse_args()
    try:
        arguments.programs = [parse(line) for line in arguments.programs if line.strip()]
    except ValueError as error:
        parser.error(str(error))
    return arguments


def count_regressions(release, outcomes, *settings):
    """Run some programs on a release, given their outcomes now, and print those that have got worse."""
    count = 0
    counts = Counter()
    print(f"starting a household with {release}", flush=True)
    with EarlierHousehold(release, *settings) as house:
        house.start(laptop_node=True)
        for trial in run_all(house, outcomes):
            now = outcomes[trial.program]
            counts[trial.outcome] += 1
            count += is_regression(trial.program, trial.outcome, now)
            if trial.outcome != now:
                print(f"{trial.outcome} in {release}, {now} now: {trial.program}", flush=True)
    print(f"in {release}:", ", ".join(f"{counts[outcome]} {outcome}" for outcome in oracle.OUTCOMES))
    print(f"{count} of {len(outcomes)} programs were right in {release}, and are not now")
    return count


def send_numpy(house):
    """Have it on the boards before the first program, or that one's search for secrets would take minutes."""
    script = house.write("with_numpy.py", "import numpy")
    for board in house:
        house.sh(f"swarm submit --tag node={board.name} {script.name} || true", seconds=300)
    script.unlink()


def print_reruns(trials):
    """Print after how many edits of a graph an unaffected task has run again; at most a tenth should."""
    edits = [trial for trial in trials if trial.reruns is not None]
    wasteful = [trial for trial in edits if trial.reruns]
    share = f"{100 * len(wasteful) / len(edits):.1f} %" if edits else "unknown"
    print(
        f"an unaffected task ran again after {len(wasteful)} of {len(edits)} edits of graphs without faults:",
        f"{share} (at most 10 % is required)",
    )
    for trial in wasteful:
        print(f"  tasks {trial.reruns}: {trial.program}")
        for line in trial.causes:
            print(f"    {line}")


def main():
    arguments = read_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the household is taken apart
    counts, wrong, helped, accepted = Counter(), [], 0, Counter()
    print(
        "starting the household" + f"; the first seed is {arguments.seed}" * (not arguments.programs),
        flush=True,
    )
    packages = PACKAGES
    if not arguments.programs or any(program.needs_numpy for program in arguments.programs):
        packages += ("numpy",)
    settings = (not arguments.no_lend, packages, not arguments.no_phone, not arguments.no_mac)
    outcomes = {}
    trials = []
    with UnlikeHousehold(*settings) as house:
        house.start(laptop_node=True)
        if "numpy" in packages:
            send_numpy(house)
        end = time.monotonic() + arguments.seconds
        programs = arguments.programs or itertools.chain.from_iterable(
            programs_of(seed, arguments.scripts, arguments.forms) for seed in itertools.count(arguments.seed)
        )
        in_time = itertools.takewhile(lambda _: time.monotonic() < end, programs)
        for number, trial in enumerate(
            run_all(house, (one for one in in_time if arguments.only in str(one)))
        ):
            counts[trial.outcome] += 1
            trials.append(trial)
            outcomes[trial.program] = trial.outcome
            helped += oracle.has_used_nodes(trial.program, trial.ran)
            if set(trial.program.faults).isdisjoint(AT_FIRST_BOARD):
                accepted.update(trial.nodes)
            where = f" ({' '.join(sorted(trial.nodes))})" * bool(trial.nodes)
            print(f"{number:4} {trial.seconds:3.0f} s  {trial.outcome}{where}: {trial.program}", flush=True)
            if trial.outcome == oracle.WRONG:
                wrong.append(trial)
                print(*(f"{'':12}{reason:.300}" for reason in trial.reasons), sep="\n", flush=True)
            if arguments.keep:
                arguments.keep.mkdir(parents=True, exist_ok=True)
                (arguments.keep / f"{number}.txt").write_text(trial.report())
        for trial in wrong[: arguments.shrink]:
            print(f"\nshrinking {trial.program}", flush=True)
            print(shrink(house, trial).report(), flush=True)
    print(f"{counts.total()} programs, {helped} with work from a board:", end=" ")
    print(", ".join(f"{counts[outcome]} {outcome}" for outcome in oracle.OUTCOMES))
    print_reruns(trials)
    if not arguments.no_phone:  # n0 has its cores, speed and programs
        ratio = f"{accepted['phone'] / accepted['n0']:.2f}" if accepted["n0"] else "unknown"
        print(
            f"programs with accepted work from the phone: {accepted['phone']};",
            f"from n0: {accepted['n0']}; ratio {ratio}",
        )
    if not arguments.no_mac:
        print(f"programs with accepted work from the Mac: {accepted['mac']}")
    regressions = [count_regressions(release, outcomes, *settings) for release in arguments.against]
    return bool(wrong or counts[oracle.INVALID] or any(regressions))


if __name__ == "__main__":
    sys.exit(main())
