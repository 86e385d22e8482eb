"""A leader follows a plan: it waits for data and fast nodes, fetches ahead, and never waits for ever."""

from __future__ import annotations

import pytest

from swarm.core.resources import PROCESS_TAG
from swarm.scheduler.placement.decisions import WHY_AWAITS_INPUTS, WHY_AWAITS_NODE, WHY_INPUTS_THERE
from swarm.scheduler.placement.planning.survey import WHOLE_MAX
from swarm.wire.facts import Completion, Output, digest_of_inputs
from swarm.wire.job_part import Hints, TaskOptions, TaskSpec
from swarm.wire.levels import LEVEL
from swarm.wire.messages import COMPLETIONS, ESTIMATES, KIND_PROGRAM, OBJECT_COPIED, OBJECT_WANTED
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, TWO, part
from tests.unit.scheduler.scheduler_env import SchedulerEnv

DIGEST = bytes(16)
OTHER_JOB = b"o" * len(JOB)


def step(name, seconds=None, size=0, inputs=(), options=None):
    hints = None if seconds is None else Hints(float(seconds), (size,))
    flat = [number for source in inputs for number in (source, 0)]
    return TaskSpec(KIND_PROGRAM, name, -1, b"", flat, 1, options or TaskOptions(), True, hints)


def finish(env, given, seconds, size=0):
    env.wait(seconds)
    order = given.order
    outputs = [Output(DIGEST, size, 0, None if size else b"")]
    inputs = digest_of_inputs([DIGEST] * len(order.inputs))
    done = Completion(order.task, order.attempt, given.node, inputs, float(seconds), outputs, None)
    env.receive(given.node, COMPLETIONS, [[[order.job, done.to_wire()]]])


def mesh(**facts_of_one):
    env = SchedulerEnv(2)
    env.join(ONE, **facts_of_one)
    for worker in env.core.dispatcher.workers.values():
        worker.level = LEVEL
    return env


def fan_out(env, size, seconds):
    """Let ME make an object that two tasks need; return the one of them that starts there."""
    env.submit(part(step("make", 1, size), *[step("use", seconds, inputs=[0]) for _ in range(2)]))
    (maker,) = env.take_given(1, ME)
    finish(env, maker, 1, size)
    return env.take_given(1)[0]


def test_a_task_waits_for_the_busy_node_that_has_its_large_input():
    env = mesh()
    first = fan_out(env, 10**10, 5)
    waiting = env.task(3 - first.order.task)
    assert (first.node, env.task(first.order.task).why) == (ME, WHY_INPUTS_THERE)
    assert (waiting.why, waiting.why_node) == (WHY_AWAITS_NODE, ME)
    finish(env, first, 5)
    assert env.take_given(1)[0].node == ME
    assert env.take(OBJECT_WANTED) == []


@pytest.mark.parametrize("shared_bytes", [0, 70_000], ids=["alone", "with an environment"])
def test_quick_selections_stay_with_their_large_input_although_another_node_is_idle(shared_bytes):
    env = mesh()
    for node in (ME, ONE):
        for is_up in (False, True):
            env.core.dispatcher.experience.links.set_rate(node, is_up, 1e10)
    picks = [step(f"pick {number}", 0.3, 10**6, inputs=[0, 1]) for number in range(16)]
    env.submit(part(step("split", 1, 10**8), step("small", 1, shared_bytes), *picks))
    first = {given.order.task: given for given in env.take_given(2)}
    finish(env, first[1], 0.5, shared_bytes)
    finish(env, first[0], 0.5, 10**8)
    for _ in picks:
        (given,) = env.take_given(1)
        assert given.node == first[0].node
        finish(env, given, 0.3, 10**6)


def test_an_input_is_fetched_ahead_and_measures_the_link():
    env = mesh()
    first = fan_out(env, 10**8, 100)
    assert env.task(3 - first.order.task).why == WHY_AWAITS_INPUTS
    assert len(env.take(OBJECT_WANTED, ONE)) == 1
    env.wait(2.0)
    env.receive(ONE, OBJECT_COPIED, [[[JOB, 0, 0, DIGEST]]])
    assert env.take_given(1)[0].node == ONE
    assert env.core.dispatcher.experience.links.between_bytes_s(ME, ONE) == pytest.approx(5e7)


def test_a_task_goes_to_its_node_while_a_brief_copy_is_under_way_which_still_measures_the_link():
    env = mesh()
    links = env.core.dispatcher.experience.links
    links.set_rate(ME, True, 1e8)
    links.set_rate(ONE, False, 1e8)
    before = links.between_bytes_s(ME, ONE)
    env.submit(part(step("make", 1, 10**6), *[step("use", 100, inputs=[0]) for _ in range(2)]))
    finish(env, env.take_given(1, ME)[0], 1, 10**6)
    env.wait(0.002)
    assert len(env.take(OBJECT_WANTED, ONE)) == 1
    (given,) = env.take_given(1, ONE)
    assert [ref.holders for ref in given.order.inputs] == [[ME]]
    env.wait(1.0)
    env.receive(ONE, OBJECT_COPIED, [[[JOB, 0, 0, DIGEST]]])
    assert links.between_bytes_s(ME, ONE) < before


def test_a_fetch_that_is_never_answered_holds_up_nothing_for_ever():
    env = mesh()
    fan_out(env, 10**7, 100)
    env.wait(30.0)
    assert env.take_given(1)[0].node == ONE


@pytest.mark.parametrize("lost", [ME, ONE])
def test_a_node_that_goes_during_a_fetch_leaves_the_job_to_the_other(lost):
    env = mesh()
    first = fan_out(env, 10**8, 100)
    env.lose(lost)
    running = env.take_given(1) if lost == ME else [first]
    while running:
        finish(env, running[0], 1, 0 if running[0].order.task else 10**8)
        running = env.take_given()
    assert env.states() == ["done"] * 3


def test_a_slow_node_stays_idle_when_waiting_is_sooner():
    env = mesh(speed=0.2)
    env.submit(part(step("a", 10), step("a", 10)))
    (first,) = env.take_given(1)
    finish(env, first, 10)
    assert [first.node, env.take_given(1)[0].node] == [ME, ME]


@pytest.mark.parametrize(("took_s", "nodes"), [(10, [ME, ONE]), (1, [ME])])
def test_a_slow_node_is_not_risked_for_a_small_gain_once_hints_have_been_wrong(took_s, nodes):
    env = mesh(speed=0.55)
    env.submit(part(step("first", 10), step("a", 10, inputs=[0]), step("a", 10, inputs=[0])))
    finish(env, env.take_given(1, ME)[0], took_s)
    assert sorted(given.node for given in env.take_given()) == sorted(nodes)


def test_a_node_that_was_found_slow_is_tried_again_in_the_end():
    env = mesh()
    env.core.dispatcher.estimates.set_pace(ONE, -1.5)
    env.join(ONE)
    pairs = [[step("a", 400, inputs=[at - 2, at - 1] if at else [])] * 2 for at in range(0, 20, 2)]
    env.submit(part(*[task for pair in pairs for task in pair]))
    alone = 0
    while len(running := env.take_given()) == 1:
        finish(env, running[0], 400)
        alone += 1
    assert alone >= 4
    assert sorted(given.node for given in running) == sorted([ME, ONE])


def test_a_link_that_was_found_slow_is_measured_again():
    env = mesh()
    links = env.core.dispatcher.experience.links
    links.set_rate(ONE, False, 2e5)
    env.submit(part(step("make", 1, 10**7), *[step("use", 5, inputs=[0])] * 2), job=OTHER_JOB)
    for seconds, size in [(1, 10**7), (5, 0), (5, 0)]:
        finish(env, env.take_given(1, ME)[0], seconds, size)
    assert [body for body in env.take(OBJECT_WANTED) if body[1:] == [True]] == [], "nothing is fetched ahead"
    env.wait(700.0)
    env.take(OBJECT_WANTED)  # replicas of the result
    fan_out(env, 10**7, 5)
    assert len(env.take(OBJECT_WANTED, ONE)) == 1
    env.wait(0.5)
    env.receive(ONE, OBJECT_COPIED, [[[JOB, 0, 0, DIGEST]]])
    assert links.rate_bytes_s(ONE, False) == pytest.approx(2e7)
    assert env.take_given(1)[0].node == ONE


def test_a_link_is_measured_although_the_task_that_has_waited_longest_has_no_input():
    env = mesh(speed=0.01)
    env.submit(part(step("make", 1, 10**7), *[step("use", 5, inputs=[0])] * 2, step("other", 1)))
    finish(env, env.take_given(1, ME)[0], 1, 10**7)
    assert len(env.take(OBJECT_WANTED, ONE)) == 1


@pytest.mark.parametrize(("first_s", "more"), [(0.2, 1), (5.0, 0)], ids=["fast", "slow"])
def test_a_fast_link_is_measured_twice_because_the_first_copy_opens_the_connection(first_s, more):
    env = mesh(speed=0.01)
    makers = [step("make", 1, 10**7)] * 5
    env.submit(part(*makers, *[step("use", 5, inputs=range(5))] * 2))
    counts = []
    for seconds in (first_s, 0.02, 0.02):
        (maker,) = env.take_given(1, ME)
        finish(env, maker, 1, 10**7)
        counts.append(len(env.take(OBJECT_WANTED, ONE)))
        env.wait(seconds)
        if counts[-1]:
            env.receive(ONE, OBJECT_COPIED, [[[JOB, maker.order.task, 0, DIGEST]]])
    assert counts == [1, more, 0]


def test_a_slow_link_that_no_input_can_measure_again_keeps_no_other_from_being_measured():
    env = mesh(speed=0.02)
    env.join(TWO, speed=0.01)
    env.core.dispatcher.workers[TWO].level = LEVEL
    env.submit(part(*[step("make", 1, 10**7)] * 3, *[step("use", 5, inputs=range(3))] * 2))
    (maker,) = env.take_given(1, ME)
    finish(env, maker, 1, 10**7)
    assert len(env.take(OBJECT_WANTED, ONE)) == 1
    env.wait(5.0)
    env.receive(ONE, OBJECT_COPIED, [[[JOB, maker.order.task, 0, DIGEST]]])
    assert len(env.take(OBJECT_WANTED, TWO)) == 1


def test_a_task_that_never_ends_keeps_no_other_waiting():
    env = mesh(speed=0.2)
    env.submit(part(step("a", 10), step("a", 10)))
    env.take_given(1)
    env.wait(300.0)
    assert env.take_given(1)[0].node == ONE


@pytest.mark.parametrize("tags", [(), (PROCESS_TAG,)])
def test_nothing_waits_for_a_task_of_another_job_whose_end_is_unknown(tags):
    env = mesh(speed=0.2)
    env.submit(part(step("server", options=TaskOptions(tags=tags))), job=OTHER_JOB)
    assert env.take_given(1)[0].node == ME
    env.submit(part(step("a", 10)))
    assert env.take_given(1)[0].node == ONE


def test_the_first_unknown_tasks_run_on_the_best_node_for_a_moment():
    env = mesh(speed=0.6)
    env.submit(part(*[step("load") for _ in range(8)], step("join", inputs=range(8))))
    env.take_given(1, ME)
    env.take_given(0)
    env.wait(5.0)
    env.take_given(1, ONE)


@pytest.mark.parametrize("hinted_s", [None, 10])
@pytest.mark.parametrize("facts", [{"charging": False}, {"strain": "too hot"}])
def test_at_equal_finish_a_cool_node_on_mains_power_is_chosen(facts, hinted_s):
    env = mesh()
    env.join(ME, **facts)
    env.submit(part(step("a", hinted_s)))
    assert env.take_given(1)[0].node == ONE


def test_the_next_leader_knows_what_this_one_has_measured():
    env = mesh()
    first = fan_out(env, 10**8, 100)
    env.wait(2.0)
    env.receive(ONE, OBJECT_COPIED, [[[JOB, 0, 0, DIGEST]]])
    finish(env, first, 40)
    env.wait(5.0)
    heir = SchedulerEnv(1)
    heir.core = heir.core.follow()
    for body in env.take(ESTIMATES, ONE):
        heir.receive(ME, ESTIMATES, body)
    heir.receive(ME, ESTIMATES, [[["use", 1, -5.0, 0.0]], []])
    heir.lead()
    assert heir.core.counts["malformed"] == 1
    assert heir.core.dispatcher.estimates.duration_s("use") == pytest.approx(40, abs=0.01)
    assert heir.core.dispatcher.experience.links.between_bytes_s(ME, ONE) == pytest.approx(5e7)


def test_a_fetch_ahead_that_fails_has_nothing_made_again():
    env = mesh()
    first = fan_out(env, 10**8, 100)
    env.lost(ONE, 0, ME)
    finish(env, first, 2)
    env.wait(0.2)
    (second,) = env.take_given(1)
    assert (second.node, second.order.task) == (ME, 3 - first.order.task)


def test_a_chain_longer_than_a_plan_leaves_room_for_other_tasks():
    env = mesh(speed=0.5)
    chain = [step("link", 10, inputs=[at - 1] if at else []) for at in range(WHOLE_MAX + 1)]
    env.submit(part(*chain, step("aside", 1)))
    assert sorted(given.order.name for given in env.take_given(2)) == ["aside", "link"]


def test_one_step_compares_only_two_schedules_of_a_large_job():
    env = mesh(speed=0.5)
    env.submit(part(*[step("link", 10, 10**6, [at - 1] if at else []) for at in range(WHOLE_MAX + 1)]))
    course = env.core.dispatcher.planner.courses[JOB]
    assert course.search.effort == 2 * course.effort > 0
