"""Tasks with a quorum at the leader: where their runs go, what counts, and what becomes of the nodes."""

from __future__ import annotations

import pickle

import pytest

from swarm.core.effects import Persist
from swarm.core.machines import cpu_bits
from swarm.scheduler.validation.ledger import Ledger
from swarm.scheduler.validation.reputation import FORGIVEN_S
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import Completion
from swarm.wire.job_part import TaskOptions, options_untrusted
from swarm.wire.levels import LEVEL
from swarm.wire.messages import COMPLETIONS, KIND_COMPARISON, NODE_RECORDS, QUARANTINED, REPORT_WANTED
from swarm.wire.plain_values import scalar_text
from swarm.wire.validation import DIFFERENT, EQUAL, VALIDATION_TAG, Validation, verdict_output
from tests.unit.scheduler.scheduler_builder import JOB, OTHER_JOB, bag, part, task
from tests.unit.scheduler.scheduler_env import NODES, SchedulerEnv

A, B, C, D = NODES[:4]


def quorum(count=2, copies=2, errors=1, **more):
    return TaskOptions(validation=Validation(count, copies, errors, **more))


def mesh(nodes=3):
    env = SchedulerEnv(nodes)
    for worker in env.core.dispatcher.workers.values():
        worker.level = LEVEL
    return env


def begun(options, nodes=3, count=2):
    env = mesh(nodes)
    env.submit(bag(1, options=options))
    return env, env.take_given(count)


def answer(env, comparison, verdict):
    assert comparison.order.kind == KIND_COMPARISON
    told = verdict_output(*unpack_untrusted(comparison.order.payload)[2], verdict, "")
    order = comparison.order
    done = Completion(order.task, order.attempt, comparison.node, b"", 0.01, [told], None)
    env.receive(comparison.node, COMPLETIONS, [[[order.job, done.to_wire()]]])


def lead_again(env, *running):
    env.take(REPORT_WANTED)
    env.lead()
    for node in (A, B, C):
        env.join(node, is_reporting=False)
    for node in (A, B, C):
        env.report(node, [(JOB, one.order.task, one.order.attempt) for one in running if one.node == node])


def outvoted():
    env, (right, wrong) = begun(quorum())
    env.done(right)
    env.done(wrong, text="wrong")
    env.done(*env.take_given(1))
    return env, wrong.node


def work(env, liar=b""):
    """Answer all runs until there are none; return them."""
    runs = []
    while given := env.take_given():
        runs.extend(given)
        for one in given:
            env.done(one, text="wrong" if one.node == liar else "")
    return runs


def test_copies_go_to_different_nodes_and_the_spare_one_is_stopped():
    env, given = begun(quorum(copies=3), 4, 3)
    assert len({one.node for one in given}) == 3
    env.done(*given[:2])
    assert env.states() == ["done"]
    assert env.take_cancelled(given[2].node) == [(0, given[2].order.attempt)]


def test_only_the_agreed_result_reaches_a_dependent():
    env = mesh()
    env.core.dispatcher.estimates.observe("t", 0.001, 1.0)  # short enough to be sent ahead
    env.submit(part(task(options=quorum()), task(0, kept=True)))
    wrong, right = env.take_given(2)
    env.done(wrong, text="wrong")
    env.done(right)
    (third,) = env.take_given(1)
    assert (third.order.task, {wrong.node, right.node, third.node}) == (0, {A, B, C})
    env.done(third)
    (dependent,) = env.take_given(1)
    assert dependent.order.inputs[0].digest == env.completion_of(right).outputs[0].digest


def test_running_out_of_runs_says_who_answered_what_and_blames_nobody():
    env, (first, second) = begun(quorum())
    env.done(first, text="x")
    env.done(second, text="y")
    env.done(*env.take_given(1), text="z")
    assert "n0 answered '0:0x'; n1 answered '0:0y'; n2 answered '0:0z'" in env.task(0).failure.message
    assert env.core.ledger.records == {}


def test_a_quorum_larger_than_the_mesh_is_said_at_once_and_met_later():
    env, _ = begun(quorum(3, 3), 2, 0)
    assert "a quorum of 3 needs 3 nodes, and only 2 can run the task" in env.job().pause.reason
    env.join(C)
    env.take_given(3)
    assert env.job().pause.reason == ""


def test_a_disagreement_without_another_node_is_said():
    env, (first, second) = begun(quorum(), 2)
    env.done(first)
    env.done(second, text="y")
    assert (
        "needs another node for its quorum of 2: n0 answered '0:0'; n1 answered '0:0y'"
        in env.job().pause.reason
    )
    env.join(C)
    env.done(*env.take_given(1, C))
    assert env.states() == ["done"]


def test_an_error_is_tried_elsewhere_and_too_many_raise_it():
    env, (first, second) = begun(quorum())
    env.fail(first)
    env.take_given(1, C)
    env.fail(second)
    assert env.task(0).failure.type_name == "ValueError"
    assert "n0 failed with ValueError; n1 failed with ValueError" in env.task(0).failure.message


def test_runs_that_owners_give_back_are_no_errors():
    env, (first, second) = begun(quorum(errors=0))
    for _ in range(5):
        env.retracted(first.node, [(JOB, 0, first.order.attempt)])
        env.wait(1.0)
        (first,) = env.take_given(1)
    env.done(first, second)
    assert env.states() == ["done"]


@pytest.mark.parametrize("late_one_counts", [True, False])
def test_a_run_past_its_deadline_is_replaced_and_goes_on(late_one_counts):
    env, (quick, late) = begun(quorum(deadline_s=5.0))
    env.done(quick)
    env.wait(4.9)
    env.take_given(0)
    env.wait(0.2)
    (third,) = env.take_given(1, C)
    env.done(late if late_one_counts else third)
    assert env.states() == ["done"]
    env.done(third if late_one_counts else late)
    assert (env.job().end.verdict, env.job().counters.unsure) == ("done", 0)


def test_the_same_platform_is_one_with_enough_nodes():
    env = mesh(0)
    for node, arch in zip((A, B, C, D), ("x86_64", "aarch64", "armv7l", "aarch64"), strict=True):
        env.join(node, arch=arch, platform="linux")
    env.submit(bag(1, options=quorum(is_same_platform=True)))
    assert {one.node for one in env.take_given(2)} == {B, D}
    env.submit(bag(1, options=quorum(3, 3, is_same_platform=True)), OTHER_JOB)
    assert "3 nodes of one platform, and only 2" in env.job(OTHER_JOB).pause.reason


@pytest.mark.parametrize(("verdict", "state", "runs"), [(EQUAL, "done", 0), (DIFFERENT, "running", 1)])
def test_results_are_compared_on_a_third_node(verdict, state, runs):
    env, (first, second) = begun(quorum(comparer=b"f"))
    env.done(first)
    env.done(second, text="y")
    answer(env, *env.take_given(1, C), verdict)
    assert env.states() == [state]
    env.take_given(runs)


def test_a_large_result_that_is_lost_before_its_comparison_is_made_again():
    env, (first, second) = begun(quorum(comparer=b"f"))
    env.done(first, is_large=True)
    env.done(second, text="y", is_large=True)
    (comparison,) = env.take_given(1, A)
    assert [ref.holders for ref in comparison.order.inputs] == [[A], [B]]
    env.lose(B)
    env.lost(A, 0, B)
    env.wait(1.0)
    (again,) = env.take_given(1, C)
    assert again.order.kind != KIND_COMPARISON


def test_of_two_large_results_the_one_that_nobody_reaches_is_made_again_elsewhere():
    env, (first, second) = begun(quorum(comparer=b"f"))
    env.done(first, is_large=True)
    env.core.dispatcher.workers[A].has_reported = False
    env.done(second, text="y", is_large=True)
    for node in (B, C):
        env.take_given(1, node)
        env.lost(node, 0, A)
        env.wait(1.0)
    env.done(*env.take_given(1, C), text="y", is_large=True)
    assert env.task(0).outputs == env.completion_of(second, "y", is_large=True).outputs


def test_large_results_that_a_new_leader_cannot_fetch_are_made_again_and_no_link_is_blamed():
    env, (first, second) = begun(quorum(comparer=b"f"))
    env.done(first, is_large=True)
    env.done(second, text="y", is_large=True)
    env.take_given(1, A)
    lead_again(env)
    for worker in env.core.dispatcher.workers.values():
        worker.level = LEVEL
    env.submit(bag(1, options=TaskOptions(tags=("nowhere",))), OTHER_JOB)  # brings about a pass
    assert [one.node for one in env.take_given() if one.order.kind == KIND_COMPARISON] == [A]
    env.lost(A, 0, B)
    env.wait(1.0)
    assert {one.order.kind == KIND_COMPARISON for one in env.take_given()} == {False}
    assert [worker.cut_from for worker in env.core.dispatcher.workers.values()] == [{}, {}, {}]
    assert env.task(0).tally.faults == []


def test_a_new_leader_adopts_all_runs_and_counts_the_earlier_ones():
    env, (wrong, second, third) = begun(quorum(copies=3), 3, 3)
    env.done(wrong, text="wrong")
    lead_again(env, second, third)
    assert (env.take_given(), env.states()) == ([], ["running"])
    env.done(second, third)
    assert env.task(0).outputs == env.completion_of(second).outputs


def test_a_new_leader_reaches_the_same_verdict_and_scores_nothing_twice():
    env, liar = outvoted()
    outputs = env.task(0).outputs
    lead_again(env)
    env.wait(0.1)
    assert (env.take_given(), env.task(0).outputs) == ([], outputs)
    assert sorted([(one.valid, one.invalid) for one in env.core.ledger.records.values()]) == [
        (0, 1),
        (1, 0),
        (1, 0),
    ]
    assert env.core.dispatcher.workers[liar].quarantine == "wrong results: 1 of 1 checked"


def test_a_node_that_disagrees_gets_less_work_and_recovers_when_it_is_right():
    env, liar = outvoted()
    assert env.take(QUARANTINED, liar) == [["wrong results: 1 of 1 checked"]]
    env.submit(part(*[task(), task(options=quorum())] * 10, session=True), OTHER_JOB, total=0)
    assert liar not in {one.node for one in work(env)}
    env.wait(1.0)
    env.submit(part(*[task(options=quorum())] * 10, first=20), OTHER_JOB, 1, total=0)
    assert [one.node for one in work(env, liar)].count(liar) == 1
    for number in (2, 3):
        env.wait(2.0)
        env.submit(part(task(options=quorum()), first=28 + number), OTHER_JOB, number, total=0)
        assert liar in {one.node for one in work(env)}
    assert env.take(QUARANTINED, liar)[-1] == [""]


def test_a_suspected_node_is_forgiven_in_the_end():
    env, liar = outvoted()
    env.wait(FORGIVEN_S + 1)
    assert env.take(QUARANTINED, liar)[-1] == [""]
    assert env.core.ledger.find(liar).row() == {"valid": 0, "invalid": 1, "streak": 0, "standing": "unproven"}


def test_trusted_nodes_are_sampled_and_one_that_begins_to_lie_is_caught():
    env = mesh()
    adaptive = quorum(copies=1, is_adaptive=True)
    env.submit(bag(200, options=adaptive))
    assert 215 <= len(work(env)) <= 250
    assert all(env.core.ledger.find(node).is_trusted() for node in (A, B, C))
    env.submit(bag(200, options=adaptive), OTHER_JOB)
    work(env, B)
    assert [env.core.ledger.find(node).row()["standing"] for node in (A, B, C)] == [
        "trusted",
        "suspected",
        "trusted",
    ]


def test_records_reach_all_nodes_and_their_disks_and_the_higher_version_wins():
    env, liar = outvoted()
    env.wait(2.0)
    (rows,) = env.take(NODE_RECORDS, C)
    restored = Ledger()
    restored.restore([(row.table, row.key, row.value) for row in env.rows if isinstance(row, Persist)])
    assert restored.find(liar).invalid == 1
    newcomer = mesh()
    newcomer.receive(C, NODE_RECORDS, [[[A, 7, 7, 0, 7, 0]]])
    newcomer.receive(C, NODE_RECORDS, rows)
    assert (newcomer.core.ledger.find(A).valid, newcomer.core.ledger.find(liar).invalid) == (7, 1)


def test_a_leader_that_knows_no_quorums_finds_a_tag_that_no_node_has():
    options = quorum(deadline_s=1.5, comparer=b"f")
    assert options.to_wire()[4] == [VALIDATION_TAG]
    assert options_untrusted(options.to_wire()) == options


@pytest.mark.parametrize("value", [None, True, 0, 255, 300, -5, 2**70, -(2**70), 1.5, "é"])
def test_plain_values_are_shown_without_unpickling(value):
    assert scalar_text(pickle.dumps(value, 5)) == repr(value)
    assert scalar_text(pickle.dumps([value], 5)) == ""


def on_machines(*hosts):
    env = mesh(len(hosts))
    for node, host in zip(NODES, hosts, strict=False):
        env.join(node, host=host)
    return env


def test_a_run_waits_for_a_busy_machine_rather_than_join_another_on_its_machine():
    env = on_machines(b"pc", b"pc", b"pc", b"pi")
    env.submit(bag(6, options=quorum()))
    runs = work(env)
    assert env.states() == ["done"] * 6
    assert sorted([one.order.task for one in runs if one.node == D]) == list(range(6))
    assert len(runs) == 12


def test_nodes_of_one_machine_make_a_quorum_when_no_other_machine_can():
    env = on_machines(b"pc", b"pc", b"pi")
    env.submit(bag(1, options=quorum()))
    first, second = env.take_given(2)
    assert (first.node, second.node) == (A, C)
    env.done(first)
    env.fail(second)
    env.done(*env.take_given(1, B))
    assert env.states() == ["done"]


def test_features_of_processors_do_not_split_a_platform():
    env = mesh(2)
    env.join(A, arch="x86_64", cpu=cpu_bits("flags: avx avx2"))
    env.join(B, arch="x86_64", cpu=cpu_bits("flags: avx"))
    env.submit(bag(1, options=quorum(is_same_platform=True)))
    assert {one.node for one in env.take_given(2)} == {A, B}
