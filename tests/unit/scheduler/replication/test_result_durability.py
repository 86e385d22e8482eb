"""A job ends when its large results are on disks; until then a lost one is made again."""

from __future__ import annotations

from swarm.core.effects import KeepObject, Message
from swarm.core.ids import NodeId
from swarm.exec.worker.config import ExecConfig
from swarm.exec.worker.core import ExecCore
from swarm.node.exchange import Brought
from swarm.node.orders import obey
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import SAFEKEEPING
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.replication.drain import only_on
from swarm.scheduler.replication.replicator import FETCH_S, LOOK_S, SOON_S
from swarm.scheduler.replication.result_durability import LOOKED_AT_ONCE
from swarm.wire.codec import Body
from swarm.wire.facts import Completion, Output, digest_of
from swarm.wire.messages import (
    COMPLETIONS,
    OBJECT_COPIED,
    OBJECT_KEEP,
    OBJECT_KEPT,
    OBJECT_LOST,
    OBJECT_WANTED,
)
from tests.unit.scheduler.scheduler_builder import JOB, LARGE, ME, ONE, TWO, bag, output_of, part, task
from tests.unit.scheduler.scheduler_env import CONFIG, SchedulerEnv, keep, new_leader


def waiting(nodes: int = 2, config: SchedulerConfig = CONFIG) -> tuple[SchedulerEnv, NodeId, NodeId]:
    """A job whose one task has a large result; who made it, and another node."""
    env = SchedulerEnv(nodes, config=config)
    env.submit(bag(1))
    (given,) = env.take_given(1)
    env.done(given, is_large=True)
    env.wait(0.0)
    assert (env.job().end.verdict, env.job().told_reason()) == ("", SAFEKEEPING)
    return env, given.node, ME if given.node == ONE else ONE


def test_a_job_ends_when_two_nodes_have_its_result_on_disk() -> None:
    env, maker, other = waiting()
    assert len(env.take(OBJECT_WANTED, other)) == 1, "the copy is asked for at once"
    keep(env, maker)
    env.receive(other, OBJECT_COPIED, [[[JOB, 0, 0, env.made[JOB, 0, 0]]]])
    assert not env.job().end.verdict
    keep(env, other)
    assert (env.job().end.verdict, env.job().told_reason(), env.now) == ("done", "", 0.0)


def test_a_node_alone_waits_for_no_copy() -> None:
    env, _, _ = waiting(1)
    keep(env)
    assert (env.job().end.verdict, env.now) == ("done", 0.0)


def test_nor_does_a_result_of_which_one_copy_is_wanted() -> None:
    env, _, _ = waiting(config=SchedulerConfig(replicas=1, result_copies=1))
    keep(env)
    assert (env.job().end.verdict, env.now) == ("done", 0.0)


def test_a_copy_that_does_not_come_is_waited_for_a_little_and_runs_nothing_again() -> None:
    env, maker, other = waiting()
    keep(env)
    env.lost(other, 0, maker)
    env.wait(CONFIG.result_wait_s - 0.01)
    assert not env.job().end.verdict
    env.wait(0.02)
    assert env.job().end.verdict == "done"
    env.take_given(0)


def test_once_a_client_has_saved_the_results_one_disk_will_do_and_the_copy_follows() -> None:
    env, maker, other = waiting()
    env.ask("saved", job=JOB, tasks=1)
    env.wait(0.0)
    assert not env.job().end.verdict, "no disk has it yet"
    keep(env, maker)
    assert (env.job().end.verdict, env.now) == ("done", 0.0)
    assert env.take(OBJECT_WANTED, other)
    env.receive(other, OBJECT_COPIED, [[[JOB, 0, 0, env.made[JOB, 0, 0]]]])
    assert list(env.job().tasks[0].holders) == [maker, other]


def test_a_client_that_only_watches_or_has_saved_a_part_shortens_no_wait() -> None:
    env, maker, _ = waiting()
    env.watch()
    keep(env, maker)
    env.ask("saved", job=JOB, tasks=0)
    env.wait(CONFIG.result_wait_s - 0.01)
    assert not env.job().end.verdict


def test_the_disk_of_the_copy_will_do_when_that_of_the_maker_is_stuck() -> None:
    env, _, other = waiting()
    env.receive(other, OBJECT_COPIED, [[[JOB, 0, 0, env.made[JOB, 0, 0]]]])
    keep(env, other)
    env.wait(CONFIG.result_wait_s)
    assert env.job().end.verdict == "done"


def test_a_result_whose_holder_is_found_dead_meanwhile_is_made_again() -> None:
    env, maker, other = waiting()
    env.wait(5.0)
    env.lose(maker)
    (again,) = env.take_given(1, other)
    assert (env.job().end.verdict, env.job().told_reason()) == ("", "")
    env.done(again, is_large=True)
    assert not env.job().end.verdict
    keep(env, other)
    assert env.job().end.verdict == "done"


def test_so_is_one_that_its_holder_does_not_have() -> None:
    env, maker, _ = waiting()
    env.lost(maker, 0, maker)
    env.take_given(1)


def test_who_never_answers_holds_up_no_job_for_ever() -> None:
    env, _, _ = waiting()
    env.wait(FETCH_S - LOOK_S)
    assert not env.job().end.verdict
    env.wait(2 * LOOK_S)
    assert env.job().end.verdict == "done"
    assert "results_not_safe" in env.notices


def test_what_a_holder_out_of_reach_has_is_made_again_before_gossip_gives_it_up() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(2))
    given = env.take_given(2)
    env.done(*given, is_large=True)
    keep(env, ME)
    env.core.on_link_lost(ONE, env.now)
    env.wait(FETCH_S + LOOK_S)
    (again,) = env.take_given(1, ME)
    assert [one.order.task for one in given if one.node == ONE] == [again.order.task]
    assert (env.job().end.verdict, env.job().end.is_safekeeping) == ("", False)


def test_a_result_is_unsafe_again_when_who_confirmed_it_is_lost() -> None:
    env = SchedulerEnv(3)
    env.submit(bag(3))
    tasks = {one.node: one for one in env.take_given(3)}
    env.done(*tasks.values(), is_large=True)
    keep(env, ONE)
    keep(env, TWO)
    env.wait(CONFIG.result_wait_s + LOOK_S)
    index = tasks[ONE].order.task
    env.receive(TWO, OBJECT_COPIED, [[[JOB, index, 0, env.made[JOB, index, 0]]]])
    env.lose(ONE)
    keep(env, ME)
    assert not env.job().end.verdict
    keep(env, TWO)
    assert env.job().end.verdict == "done"


def test_small_outputs_beside_a_large_one_need_no_copy_and_ride_along() -> None:
    env = SchedulerEnv(2)
    env.submit(part(task(kept=True, outputs=2)))
    (given,) = env.take_given(1)
    small, large = output_of("printed"), output_of("file", True)
    done = Completion(0, 1, given.node, b"", 0.01, [small, large], None)
    env.receive(given.node, COMPLETIONS, [[[JOB, done.to_wire()]]])
    other = ME if given.node == ONE else ONE
    env.receive(other, OBJECT_COPIED, [[[JOB, 0, 1, large.digest]]])
    keep(env)
    assert (env.job().end.verdict, env.now) == ("done", 0.0)
    assert list(env.task(0).holders) == [given.node, other]
    assert (env.task(0).is_at(other, 0), env.task(0).is_at(other, 1)) == (False, True)
    env.task(0).note_copy(other, 0)
    assert env.task(0).is_at(other, 0)


def test_a_job_that_fails_as_a_whole_says_so_at_once() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(2))
    first, second = env.take_given(2)
    env.done(first, is_large=True)
    env.fail(second)
    assert env.job().end.verdict == "failed"


def test_only_what_was_asked_for_counts() -> None:
    env, maker, _ = waiting(1)
    digest = env.made[JOB, 0, 0]
    env.receive(ONE, OBJECT_KEPT, [[[JOB, 0, 0, digest]]])
    env.receive(maker, OBJECT_KEPT, [[[JOB, 0, 0, bytes(16)], [JOB, 0, 1, digest], [JOB, 7, 0, digest]]])
    assert not env.job().end.verdict


def test_who_may_not_have_heard_is_asked_again() -> None:
    env, maker, _ = waiting()
    env.take(OBJECT_KEEP)
    env.wait(3 * LOOK_S)
    assert env.take(OBJECT_KEEP) == []
    new_leader(env)
    for node in (ME, ONE):
        env.report(node, objects=[(JOB, 0, 0, env.made[JOB, 0, 0])] if node == maker else [])
    assert len(env.take(OBJECT_KEEP, maker)) == 1
    env.take_given(0)


def test_a_cancel_ends_the_wait() -> None:
    env, _, _ = waiting()
    env.ask("cancel", job=JOB)
    assert env.job().end.verdict == "done"


def test_who_leaves_meanwhile_stays_for_the_result() -> None:
    env, maker, _ = waiting()
    assert only_on(maker, env.core.jobs, env.core.dispatcher.workers)["results"] == 1


def test_very_many_results_are_not_seen_through_at_every_answer() -> None:
    env = SchedulerEnv(1, cores=float(LOOKED_AT_ONCE))
    env.submit(bag(LOOKED_AT_ONCE))
    env.done(*env.take_given(LOOKED_AT_ONCE), is_large=True)
    keep(env)
    assert not env.job().end.verdict
    env.wait(SOON_S)
    assert env.job().end.verdict == "done"


def test_a_node_keeps_what_it_has_and_says_what_it_has_not() -> None:
    core, digest = ExecCore(ExecConfig(), ME, 1.0, 0), digest_of(b"x")
    for index in (0, 1):
        core.put_object((JOB, index, 0), Output(digest, LARGE, 0, None), 0.0)
    order: list[object] = [[JOB, 0, 0, digest], [JOB, 1, 0, digest_of(b"other")], [JOB, 2, 0, digest]]
    answers = obey(
        core, JobRecords(CONFIG, ME), Brought(lambda _: False), ONE, (1, ONE), OBJECT_KEEP, Body([order]), 0.0
    )
    lost = Message(ONE, OBJECT_LOST, [[[JOB, 1, 0, ME], [JOB, 2, 0, ME]]])
    assert answers == [KeepObject((JOB, 0, 0), digest), lost]
