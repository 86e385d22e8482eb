"""The leader's CPU time for a task, by a graph's size and edges: ``python -m tests.bench.graph_order``.

The real scheduler and records lead nodes that finish every task at once; there are no sockets. Only the time
inside the two cores counts. Small graphs run between the steps of the large one, since a machine's speed
drifts. A line has the small graph, the large one, their ratio, and the memory of a finished task.
"""

import argparse
import gc
import random
import sys
import time
from dataclasses import replace

from swarm.core.effects import Message, Sync
from swarm.daemon.gc_tuning import calm_collector
from swarm.scheduler.jobs.task_states import Task
from swarm.wire.facts import Completion, digest_of_inputs
from swarm.wire.job_part import JobPart, job_part_untrusted
from swarm.wire.messages import ASSIGN, COMPLETIONS
from tests.unit.scheduler.scheduler_builder import JOB, call, data, output_of
from tests.unit.scheduler.scheduler_env import CONFIG, SchedulerEnv

PART_TASKS = 2_500
FAN_IN = 100
LAYERS = 10
SMALL_EVERY_S = 1.0


def sums(count, is_strided):
    """Return the inputs of each task: sums of `FAN_IN` leaves, which are adjacent or evenly spread."""
    sum_count = count // (FAN_IN + 1)
    leaves = range(sum_count * FAN_IN)
    if is_strided:
        groups = [leaves[number::sum_count] for number in range(sum_count)]
    else:
        groups = [leaves[number * FAN_IN : (number + 1) * FAN_IN] for number in range(sum_count)]
    return [[] for _ in leaves] + [list(group) for group in groups]


def random_layers(count):
    """Return the inputs of each task: two from anywhere in the layer before."""
    rng = random.Random(0)
    width = count // LAYERS
    inputs = [[] for _ in range(width)]
    for first in range(0, (LAYERS - 1) * width, width):
        inputs += [rng.sample(range(first, first + width), 2) for _ in range(width)]
    return inputs


def random_edges(count):
    """Return the inputs of each task: none for the first tenth, then two from anywhere before it."""
    rng = random.Random(0)
    return [rng.sample(range(number), 2) if number >= count // LAYERS else [] for number in range(count)]


SHAPES = {
    "adjacent": lambda count: sums(count, is_strided=False),
    "strided": lambda count: sums(count, is_strided=True),
    "layers": random_layers,
    "random": random_edges,
}


def parts_of(inputs, part_tasks=PART_TASKS):
    """Return the encoded parts of a graph of calls whose sinks are kept. Task 0 is their function."""
    used = {source for sources in inputs for source in sources}
    specs = [data()]
    for number, sources in enumerate(inputs):
        producers = [source + 1 for source in sources]
        specs.append(call(0, *producers, name=f"task {number}", kept=number not in used))
    firsts = range(0, len(specs), part_tasks)
    return [JobPart(first, {}, specs[first : first + part_tasks]).to_wire() for first in firsts]


class Leader(SchedulerEnv):
    """A leader without audits, which sums its CPU time in `cpu_s`."""

    def __init__(self, cores=4.0, **settings):
        self.cpu_s = 0.0
        super().__init__(3, cores=cores, config=replace(CONFIG, keep_s=3600.0, **settings))

    def pump(self):
        while True:
            self.core.on_news(self.records.take_news(), self.now)
            self.core.run_pass(self.now)
            effects = self.records.take_effects() + self.core.take_effects()
            if not effects:
                return
            for effect in effects:
                if isinstance(effect, Sync):
                    self.records.on_synced(effect.number, self.now)
                elif isinstance(effect, Message) and (effect.kind == ASSIGN or not self.core.jobs):
                    self.outbox.append(effect)

    def timed(self, step, *args):
        """Take a step of the cores."""
        began_s = time.process_time()
        step(*args)
        self.cpu_s += time.process_time() - began_s

    def run(self, parts, after_step=lambda: None):
        """Submit a job, finish its tasks, and give the leader time to pack them."""
        for number, blob in enumerate(parts):
            self.timed(self._accept, blob, number, len(parts))
            after_step()
        while not self.job().end.verdict:
            self._finish_given()
            self.timed(self.wait, 0.001)
            after_step()
        assert self.job().end.verdict == "done", self.job().end.reason
        self.timed(self.wait, 10.0)

    def _accept(self, blob, number, total):
        self.records.accept(number + 1, JOB, number, total, blob, job_part_untrusted(blob), self.now)
        self.pump()

    def _finish_given(self):
        by_node = {}
        for given in self.take_given():
            order = given.order
            digests = [ref.digest or output_of(str(ref.task)).digest for ref in order.inputs]
            outputs = [output_of(str(order.task))]
            duration_s = 1e-4 + 1e-7 * (order.task * 7919 % 101)
            done = Completion(
                order.task, order.attempt, given.node, digest_of_inputs(digests), duration_s, outputs, None
            )
            by_node.setdefault(given.node, []).append([JOB, done.to_wire()])
        for node, rows in by_node.items():
            self.timed(self.receive, node, COMPLETIONS, [rows])


def packed_bytes(table):
    """Return the memory of a table without its unpacked tasks, and the parts that the record holds."""
    seen = {id(table.parts), *[id(blob) for _, _, blob in table.parts.values()]}
    total = 0
    stack = [table]
    while stack:
        item = stack.pop()
        if id(item) not in seen and not isinstance(item, (type, Task)):
            seen.add(id(item))
            total += sys.getsizeof(item)
            stack += gc.get_referents(item)
    return total


def compare(shape, small_count, large_count):
    """Print the cost of a task in a small and a large graph of one shape."""
    small_inputs = SHAPES[shape](small_count)
    large_inputs = SHAPES[shape](large_count)
    small_parts = parts_of(small_inputs)
    large_parts = parts_of(large_inputs)
    calm_collector()
    large = Leader()
    small_s = []

    def run_small():
        while len(small_s) * SMALL_EVERY_S <= large.cpu_s:
            small = Leader()
            small.run(small_parts)
            small_s.append(small.cpu_s)

    large.run(large_parts, run_small)
    small_us = 1e6 * sum(small_s) / len(small_s) / len(small_inputs)
    large_us = 1e6 * large.cpu_s / len(large_inputs)
    table = large.job().tasks
    size = packed_bytes(table) / table.packed_count
    print(
        f"{shape:10}{small_us:5.0f} µs {large_us:5.0f} µs {large_us / small_us:6.2f} {size:5.0f} bytes",
        flush=True,
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES))
    parser.add_argument("--small", type=int, default=5_000, help="tasks")
    parser.add_argument("--large", type=int, default=100_000, help="tasks")
    options = parser.parse_args()
    for shape in options.shapes:
        compare(shape, options.small, options.large)


if __name__ == "__main__":
    main()
