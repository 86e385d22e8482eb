"""How many tasks a second the leader places on 64 nodes: `python -m tests.bench.placement [TASKS [SHAPE]]`.

The nodes are imagined. Counted is the processor time of the dispatcher and the job table: planning, taking
completions and copies, choosing nodes and writing orders, in one pass for each 10 ms in which something ends.
"""

from __future__ import annotations

import heapq
import math
import random
import sys
import time

from swarm.core.effects import Message
from swarm.daemon.gc_tuning import calm_collector
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import expected_inputs_digest
from swarm.scheduler.leader.lifecycle.outcomes import take_success
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.wire.facts import Completion, Output
from swarm.wire.job_part import Hints, JobPart, TaskOptions, TaskSpec
from swarm.wire.levels import LEVEL
from swarm.wire.messages import ASSIGN, KIND_PROGRAM, OBJECT_WANTED

NODES, CORES, WIDTH = 64, 4, 500
RATE_BYTES_S = 100e6
TICK_S = 0.01
SHAPES = {"bag": (0, 100), "layers": (2, 100), "layers-with-data": (2, 4_000_000)}
"""Inputs of a task from the layer before, and the bytes of its output. Tasks take about a second."""
JOB = bytes(16)


def _job(count: int, shape: str, dispatcher: Dispatcher) -> Job:
    fan_in, size = SHAPES[shape]
    rng, options, hints, specs = random.Random(0), TaskOptions(), Hints(1.0, (size,)), []
    for index in range(count):
        before = index - index % WIDTH - WIDTH
        sources = [before + (index + step) % WIDTH for step in (0, rng.randint(1, 9))[:fan_in] if before >= 0]
        inputs = [number for source in sources for number in (source, 0)]
        specs.append(TaskSpec(KIND_PROGRAM, "step", -1, b"", inputs, 1, options, False, hints))
    job = Job(JOB, 0, 0.0)
    job.add_part(0, JobPart(0, {}, specs), dispatcher.estimates)
    return job


def decisions_per_s(count: int, shape: str) -> tuple[float, float]:
    """Return the tasks placed in a second of processor time, and the share of the cores kept busy."""
    dispatcher = Dispatcher(SchedulerConfig(bandwidth_bytes_s=RATE_BYTES_S))
    for number in range(NODES):
        dispatcher.update_worker(
            number.to_bytes(16, "big"), {"cores": CORES, "level": LEVEL}
        ).has_reported = True
    job, size, rng = _job(count, shape, dispatcher), SHAPES[shape][1], random.Random(1)
    outputs = [Output(bytes(16), size, 0, bytes(size) if size < 1000 else None)]
    events: list[tuple[float, bytes, int, int, float]] = []  # when, node, task, attempt (0: a copy), run time
    now = spent_s = 0.0
    while job.counters.done < count:
        copies, ended = [], []
        while events and events[0][0] <= now:
            _, node, index, attempt, took_s = heapq.heappop(events)
            if attempt:
                digest = expected_inputs_digest(job.tasks, job.tasks[index])
                ended.append(Completion(index, attempt, node, digest or b"", took_s, outputs, None))
            else:
                copies.append((node, index))
        began = time.process_time()
        effects = _run_pass(dispatcher, job, copies, ended, now)
        spent_s += time.process_time() - began
        for effect in effects:
            for row in effect.body[0] if isinstance(effect, Message) else []:
                if effect.kind == ASSIGN:
                    took_s = rng.uniform(0.8, 1.2)
                    heapq.heappush(events, (now + took_s, effect.peer, row[1], row[2], took_s))
                elif effect.kind == OBJECT_WANTED:
                    heapq.heappush(events, (now + size / RATE_BYTES_S, effect.peer, row[1][0], 0, 0.0))
        if job.counters.done < count:
            now = max(now + TICK_S, min(events[0][0] if events else math.inf, dispatcher.planner.wake_at))
            assert now < math.inf, "the job stalls"
    return count / spent_s, count / (NODES * CORES * now)


def _run_pass(dispatcher, job, copies, ended, now):
    dispatcher.now = now
    for node, index in copies:
        dispatcher.planner.note_arrived(node, (JOB, index, 0), now)
        job.tasks[index].note_copy(node, 0)
    for completion in ended:
        dispatcher.end_attempt(completion.node, (JOB, completion.task, completion.attempt))
        take_success(job, job.tasks[completion.task], completion, dispatcher, True)
    dispatcher.place([job], now)
    dispatcher.steal(now)
    return dispatcher.take_effects()


if __name__ == "__main__":
    calm_collector()  # as a daemon does
    for name in sys.argv[2:] or SHAPES:
        rate, busy = decisions_per_s(int(sys.argv[1]) if len(sys.argv) > 1 else 100_000, name)
        print(f"{name}: {rate:.0f} decisions/s, cores {busy:.0%} busy")
