"""Halves and doubles each constant of the pools' policy in the simulator, with the invariants checked.

A row has the change of the time: its geometric mean over the cases, and the best and the worst case. The
cases are those of `tests.simulation.pool_cases`. All is seeded, so the machine's load does not matter.
A row takes about seven seconds, and all of them eight minutes.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections.abc import Iterator
from statistics import geometric_mean
from unittest.mock import patch

from sims import pools
from swarm.pools.core import account, estimates, policy, scheduler
from tests.simulation.pool_cases import drawn

CONSTANTS = {
    name: value
    for module in (policy, estimates)
    for name, value in vars(module).items()
    if name in (*module.__annotations__, "ROUND_MIN_S")
}


@contextlib.contextmanager
def changed(values: dict[str, float]) -> Iterator[None]:
    """Give constants other values, also in the modules that have imported them."""
    with contextlib.ExitStack() as stack:
        for module in (account, estimates, policy, scheduler, pools):
            for name in values.keys() & vars(module).keys():
                stack.enter_context(patch.object(module, name, values[name]))
        yield


def trials(text: str) -> list[dict[str, float]]:
    """Return the settings for ``NAME``, or for ``NAME=VALUE,NAME=VALUE``; raises ValueError."""
    if text in CONSTANTS:
        return [{text: CONSTANTS[text] * factor} for factor in (0.5, 2)]
    values = {name: float(value) for name, value in [one.split("=") for one in text.split(",")]}
    if not values.keys() <= CONSTANTS.keys():
        raise ValueError(text)
    return [values]


def main() -> int:
    """Print the times over the client's alone, and then a row for each setting."""
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"Names: {' '.join(CONSTANTS)}")
    parser.add_argument("trials", nargs="*", type=trials, metavar="NAME[=VALUE,...]", help="default: all")
    parser.add_argument("--cases", type=int, default=210, help="210 have each house, shape and kind once")
    parser.add_argument("--seed", type=int, default=0, help="of the first case")
    options = parser.parse_args()
    cases = {seed: drawn(seed) for seed in range(options.seed, options.seed + max(options.cases, 1))}
    times = {seed: case.run().seconds for seed, case in cases.items()}
    shares = {seed: times[seed] / case.alone_s() for seed, case in cases.items()}
    for tag in ["all", *sorted({tag for case in cases.values() for tag in case.tags})]:
        some = [(shares[seed], seed) for seed, case in cases.items() if tag in ("all", *case.tags)]
        mean, (worst, seed) = geometric_mean([one for one, _ in some]), max(some)
        print(f"{tag:10} {mean:.3f} of the client's time alone; worst {worst:.2f} (seed {seed})")
    print(f"{'':30}{'mean':>8}{'best':>7}{'worst':>7}  cases faster and slower by 2 %")
    for values in [one for some in options.trials or map(trials, CONSTANTS) for one in some]:
        with changed(values):
            ratios = [case.run().seconds / times[seed] for seed, case in cases.items()]
        title = ",".join([f"{name}={value:g}" for name, value in values.items()])
        print(
            f"{title:30}{geometric_mean(ratios) - 1:+8.2%}{min(ratios) - 1:+7.0%}{max(ratios) - 1:+7.0%}"
            f"{sum(one < 0.98 for one in ratios):4}{sum(one > 1.02 for one in ratios):4}",
            flush=True,
        )
    return 0


if __name__ == "__main__":
    sys.exit(main())
