"""Estimates of durations, sizes and speeds, and the hints that they start from."""

from __future__ import annotations

import itertools
import random

import pytest

from swarm.client.specs.options import make_options, with_tag
from swarm.core.errors import ConfigError
from swarm.scheduler.jobs.estimates import COMMON_RUNS, NAMES_MAX, NEW_NAMES_MIN, WEIGHT, Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.wire.facts import Output
from swarm.wire.job_part import Hints, JobPart, TaskOptions, TaskSpec, digest_of_task, job_part_untrusted
from swarm.wire.messages import KIND_PROGRAM
from tests.unit.scheduler.scheduler_builder import ONE, call, output_of


def spec(name="f", options=None, hints=None):
    return TaskSpec(KIND_PROGRAM, name, -1, b"", [], 2, options or TaskOptions(), True, hints)


def outputs(*sizes):
    return [Output(bytes(16), size, 0, None) for size in sizes]


def test_an_unknown_name_has_the_default():
    estimates = Estimates(0.05, 0.01)
    assert not estimates.is_known("f")
    assert estimates.duration_s("f") == pytest.approx(0.06)
    assert estimates.output_bytes(Task(0, spec()), 0) == -1


def test_measured_runs_count_with_their_speed_and_fade():
    estimates = Estimates(0.05, 0.0)
    for _ in range(10):
        estimates.observe("f", 1.0, 2.0)
    assert estimates.duration_s("f") == 2.0
    estimates.observe("f", 1.0, 1.0)
    assert estimates.duration_s("f") == pytest.approx(2.0 - WEIGHT)


def test_names_that_differ_in_numbers_learn_from_each_other():
    estimates = Estimates(0.05, 0.0)
    estimates.observe_run(Task(0, spec("resize-1")), b"a", 1.0, 2.0, outputs(100, 300))
    estimates.observe_run(Task(0, spec("resize-2")), b"a", 1.0, 4.0, outputs(400, 400))
    assert [estimates.duration_s(f"resize-{number}") for number in (1, 2, 3)] == [2.0, 4.0, 3.0]
    assert estimates.output_bytes(Task(0, spec("resize-9f3c2b1a77")), 0) == pytest.approx(316, abs=1)
    assert not estimates.is_known("crop-1")


def test_new_names_displace_the_oldest():
    estimates = Estimates(0.05, 0.0)
    for number in range(NAMES_MAX + 5):
        estimates.observe(f"f{number}", float(number), 1.0)
    assert len(estimates.profiles) <= NAMES_MAX
    assert estimates.duration_s(f"f{NAMES_MAX + 4}") == NAMES_MAX + 4


def test_hints_that_prove_wrong_are_corrected():
    estimates = Estimates(0.05, 0.0)
    task = Task(0, spec(hints=Hints(10.0, (1000, 3000))))
    assert (estimates.task_s(task), estimates.output_bytes(task, 1)) == (10.0, 3000)
    for _ in range(100):
        estimates.observe_run(task, b"a", 1.0, 1.0, outputs(2000, 6000))
    other = Task(1, spec(hints=Hints(50.0, (10,))))
    assert estimates.task_s(other) == pytest.approx(5.0, rel=0.05)
    assert estimates.output_bytes(other, 1) == pytest.approx(20, rel=0.05)


@pytest.mark.parametrize(("slowness", "spread", "expected"), [(3.0, 0.05, 3.0), (1.0, 1.5, 1.0)])
def test_speeds_follow_the_runs_and_not_their_noise(slowness, spread, expected):
    estimates, rng, task = Estimates(0.05, 0.0), random.Random(1), Task(0, spec())
    for node in [b"honest", b"boaster"] * 100:
        took_s = rng.lognormvariate(2.0, spread) * (slowness if node == b"boaster" else 1.0)
        estimates.observe_run(task, node, estimates.pace(node), took_s, [])
    assert estimates.pace(b"honest") / estimates.pace(b"boaster") == pytest.approx(expected, rel=0.15)


def test_equal_nodes_do_not_drift_apart_in_a_long_job_and_one_that_slows_down_is_noticed():
    estimates, rng, task = Estimates(0.05, 0.0), random.Random(1), Task(0, spec())
    nodes = [bytes([number]) for number in range(64)]

    def spread_after_round(slowness=1.0):
        for node in rng.sample(nodes, len(nodes)):
            took_s = rng.uniform(0.8, 1.2) * (slowness if node == nodes[0] else 1.0)
            estimates.observe_run(task, node, estimates.pace(node), took_s, [])
        paces = [estimates.pace(node) for node in nodes]
        return max(paces) / min(paces)

    assert max([spread_after_round() for _ in range(100)][30:]) < 1.25
    assert [spread_after_round(3.0) for _ in range(10)][-1] > 2


@pytest.mark.parametrize(("load", "expected"), [(0.25, 1.0), (1.0, 4.0)])
def test_a_node_that_is_faster_only_while_it_is_mostly_idle_is_not_believed(load, expected):
    estimates, task = Estimates(0.05, 0.0), Task(0, spec())
    for _ in range(100):
        estimates.observe_run(task, b"busy", estimates.pace(b"busy"), 4.0, [], 1.0)
        estimates.observe_run(task, b"other", estimates.pace(b"other"), 1.0, [], load)
    assert estimates.pace(b"other") / estimates.pace(b"busy") == pytest.approx(expected, rel=0.05)


def test_hints_travel_with_the_task_and_make_no_new_kind():
    wishes = [{"expected_s": "2m", "expected_bytes": "1Ki"}, {"expected_bytes": [2e3, 5]}, {}]
    specs = [spec(options=with_tag(make_options(**wish), "a")) for wish in wishes]
    part = job_part_untrusted(JobPart(0, {}, specs).to_wire())
    assert [task.hints for task in part.tasks] == [Hints(120.0, (1024,)), Hints(-1.0, (2000, 5)), None]
    assert len({digest_of_task(task) for task in part.tasks}) == 1
    job = Job(bytes(16), 0, 0.0)
    job.add_part(0, part, Estimates(0.05, 0.0))
    assert len(job.classes.by_options) == 1


@pytest.mark.parametrize("name", ["expected_s", "expected_bytes"])
@pytest.mark.parametrize("value", [-1, float("nan"), float("inf"), 1e30, True, "soon", {}, [None]])
def test_a_bad_hint_is_named(name, value):
    with pytest.raises(ConfigError, match=name):
        make_options(**{name: value})


def test_new_names_are_expected_to_be_like_the_earlier_ones_of_their_function():
    estimates, outputs = Estimates(1.0, 0.0), [output_of("small")]
    names = ["".join(letters) for letters in itertools.product("uvwxyz", repeat=4)]
    for number, name in enumerate(names):
        one = Task(1, call(0, name=name))
        assert estimates.is_measured(one) == (number >= NEW_NAMES_MIN)
        estimates.observe_run(one, ONE, 1.0, 0.001, outputs)
    assert estimates.task_s(Task(1, call(0, name="new"))) == pytest.approx(0.001)
    assert not estimates.is_measured(Task(2, call(1, name="new")))
    assert len(estimates.profiles) == COMMON_RUNS
    estimates.observe_run(Task(1, call(0, name="long")), ONE, 1.0, 9.0, outputs)
    assert estimates.duration_s("long") == 9.0
