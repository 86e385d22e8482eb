"""Houses and programs for the pools' simulator, with shared cores, long tails and up to 16 local workers."""

import random
from dataclasses import replace
from typing import NamedTuple

from sims.pools import Faults, House, Machine, Outcome, PoolSimulation, Stage, Workload

SHAPES = {
    "even": lambda rng, _: rng.uniform(0.9, 1.1),
    "resumed": lambda rng, place: rng.uniform(0.2, 1.8) if place > 0.1 else 0.001,
    "lognormal": lambda rng, _: rng.lognormvariate(0, 1),
    "pareto": lambda rng, _: rng.paretovariate(1.5),
    "rising": lambda _, place: 0.1 + place,
    "falling": lambda _, place: 1.1 - place,
}
"""The relative time of a call, given its place in the map from 0 to 1."""


class Case(NamedTuple):
    """A program in a house; `tags` name the groups in which it is reported."""

    house: House
    workload: Workload
    faults: Faults = Faults()
    tags: tuple[str, ...] = ()

    def run(self) -> Outcome:
        """Simulate it, with the scheduler's invariants."""
        return PoolSimulation(self.house, self.workload, self.faults).run()

    def alone_s(self) -> float:
        """Return its time without nodes, and without the cost of looking for any."""
        workload = replace(self.workload, setup_s=1e9, estimate_s=0, expected_s=0)
        return Case(replace(self.house, nodes=()), workload).run().seconds


def quarters(count: int, cpu_s: float, import_s: float, forks: bool = True, is_known: bool = False) -> Case:
    """Return calls of so many CPU seconds on one core and three quarters, each shared by four workers."""
    rng, load_s = random.Random(0), 4 * (0.3 + import_s)
    board = Machine("", 1, 4, start_s=load_s * forks, worker_s=0.2 + load_s * (not forks), cpu_s=4, cores=1)
    house = House(4, [replace(board, name=name) for name in "abc"], core_share=0.25, cores=1)
    calls = [4 * cpu_s * rng.uniform(0.9, 1.1) for _ in range(count)]
    return Case(house, Workload([calls], setup_s=0.6 + import_s / 2, expected_s=count * cpu_s * is_known))


def drawn(seed: int) -> Case:
    """Return the case of a seed."""
    rng = random.Random(seed)
    workers, cores = [(1, 1), (4, 1), (4, 4), (16, 16), (4, 4)][seed % 5]
    shape, kind = (
        list(SHAPES)[seed % 6],
        ["bag", "few", "rounds", "tiny", "limit", "data", "stream"][seed % 7],
    )
    # The client's costs differ as those of a new laptop and a Pi do.
    share, slowness, import_s = cores / workers, rng.choice([0.5, 1, 1, 3]), rng.choice([0, 0, 0.3, 1.5])
    nodes, forks = [], rng.random() < 0.8
    for at, speed in enumerate(rng.choice([[0.2] * 3, [0.4] * 2, [2.5], [1, 1], [0.1, 0.4, 1.5]])):
        slots, cpu_s = 1 if workers == 1 else 4, 1 / speed
        load_s = (0.3 + import_s) * slowness * cpu_s
        node = Machine(f"n{at}", speed / share, slots, str(speed), load_s * forks, 0, cpu_s, slots * share)
        nodes.append(replace(node, worker_s=0.05 * cpu_s + load_s * (not forks)))
    link = rng.choice([(5e6, 0.02), (2e7, 0.01), (1e8, 0.002)])
    house = House(workers, nodes, *link, share, cores, 0.012 * slowness, 50e6 / slowness, 0.0005 * slowness)
    seconds, rounds = rng.choice([4, 12, 30, 30, 80]), rng.choice([4, 12]) if kind == "rounds" else 1
    count = {"few": rng.choice([2, 5]) * workers + 3, "rounds": 24 + workers, "tiny": 4000}.get(kind, 200)
    times = [[SHAPES[shape](rng, at / count) for at in range(count)] for _ in range(rounds)]
    scale = seconds * workers / sum(map(sum, times))
    stage = Stage(
        workers=workers,
        limit=workers * (kind == "limit"),
        chunk_size={"stream": 1, "tiny": rng.choice([0, 10])}.get(kind, rng.choice([0, 0, 1])),
        is_independent=rng.random() < 0.7,
        size_bytes=rng.choice([300_000, 3_000_000]) * (kind == "data"),
        wait_share=0.8 * (rng.random() < 0.1 and share == 1),
        window=(workers + sum(one.slots for one in nodes)) * rng.choice([1, 3]) * (kind == "stream"),
    )
    setup_s = (0.6 + import_s / 2) * slowness
    workload = Workload(
        [[one * scale for one in calls] for calls in times],
        stages=[stage] * rounds,
        setup_s=setup_s,
        estimate_s=setup_s * rng.uniform(0.7, 1.4),
    )
    if rng.random() < 0.15:
        house = replace(house, nodes=[replace(one, install_s=one.cpu_s) for one in nodes])
        workload = replace(workload, package_bytes=rng.choice([20, 150]) * 10**6)
    outages = [("n0", at := rng.uniform(0, seconds), at + rng.choice([3, 1e6]))] * (rng.random() < 0.15)
    workload = replace(workload, first_call_s=rng.choice([0, 0.02, 0.3]), is_varying=rng.random() < 0.3)
    return Case(house, workload, Faults(outages), (f"{workers} on {cores}", shape, kind))
