"""Second copies of large results of jobs that have ended."""

from __future__ import annotations

import pytest

from sims.mesh.config_checks import check_config
from swarm.core.effects import FetchObject, Message
from swarm.core.errors import ConfigError, DecodeError
from swarm.core.ids import NodeId
from swarm.exec.worker.config import ExecConfig
from swarm.exec.worker.core import ExecCore
from swarm.node.exchange import Brought
from swarm.node.orders import obey
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.task_states import DONE
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.replication.drain import only_on
from swarm.scheduler.replication.replicator import (
    FETCH_S,
    LOOK_S,
    LOOKED_MAX,
    PAUSE_FIRST_S,
    PAUSE_MAX_S,
    SOON_S,
    TRANSFERS_MAX,
    Owner,
)
from swarm.version import is_compiled
from swarm.wire.codec import Body
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import (
    INVENTORY,
    JOB_RELEASE,
    OBJECT_COPIED,
    OBJECT_WANTED,
    RELEASE_OBJECTS,
    REPORT_WANTED,
)
from swarm.wire.orders import InputRef, wanted_objects_untrusted
from tests.unit.scheduler.scheduler_builder import JOB, LARGE, ME, ONE, OTHER_JOB, TWO, bag, chain
from tests.unit.scheduler.scheduler_env import CONFIG, NODES, SchedulerEnv, keep, let_end


def wanted(env: SchedulerEnv) -> list[tuple[NodeId, int]]:
    """Take (node, task) of the results that nodes were told to fetch."""
    messages = [one for one in env.outbox if one.kind == OBJECT_WANTED]
    env.outbox = [one for one in env.outbox if one not in messages]
    rows: list[tuple[NodeId, int]] = []
    for message in messages:
        for (_, task, _), _ in wanted_objects_untrusted(Body(message.body).take_list()):
            rows.append((message.peer, task))
    return rows


def copied(env: SchedulerEnv, node: NodeId, task: int = 0) -> None:
    """Let a node say that it has the result."""
    env.receive(node, OBJECT_COPIED, [[[JOB, task, 0, env.made[JOB, task, 0]]]])


def ended(
    nodes: int = 3, *, is_large: bool = True, config: SchedulerConfig = CONFIG, session: bool = False
) -> tuple[SchedulerEnv, NodeId]:
    """A job of one task that is done; and who ran it."""
    env = SchedulerEnv(nodes, config=config)
    env.submit(bag(1, session=session))
    (given,) = env.take_given(1)
    env.done(given, is_large=is_large)
    let_end(env)
    assert session or env.job().end.verdict == "done"
    return env, given.node


def test_a_large_result_gets_a_second_holder() -> None:
    env, maker = ended()
    ((target, task),) = wanted(env)
    assert (target != maker, task) == (True, 0)
    copied(env, target)
    env.wait(10 * LOOK_S)
    assert wanted(env) == []
    env.lose(maker)
    assert list(env.task(0).holders) == [target]


def test_a_copy_on_which_the_leader_counts_is_to_stay() -> None:
    """It was made for a task or a client: its node would drop it when its store is full."""
    env, _ = ended(2)
    ((other, _),) = wanted(env)
    env.core.results.forget_job(JOB)  # so the copy comes without having been asked for
    copied(env, other)
    env.core.results.note_job(env.job(), env.now)
    env.wait(LOOK_S + 0.1)
    assert wanted(env) == [(other, 0)], "who made it keeps it anyway"
    for _ in range(2):
        env.core.results.note_job(env.job(), env.now)
        env.wait(LOOK_S + 0.1)
        assert wanted(env) == []
    env.core.on_link_lost(other, env.now)
    env.wait(0.5)
    env.report(other)
    env.core.results.note_job(env.job(), env.now)
    env.wait(LOOK_S + 0.1)
    assert wanted(env) == [(other, 0)], "it may not have heard"


def test_when_a_holder_dies_another_one_is_found() -> None:
    env, maker = ended()
    ((target, _),) = wanted(env)
    copied(env, target)
    env.lose(maker)
    env.wait(LOOK_S + 0.1)
    ((third, _),) = wanted(env)
    assert third not in (maker, target)


def test_a_small_result_needs_no_copy() -> None:
    env, _ = ended(is_large=False)
    assert wanted(env) == []


def test_results_of_running_jobs_are_made_anew_instead() -> None:
    env = SchedulerEnv(3)
    env.submit(bag(2))
    given = env.take_given(2)
    env.done(given[0], is_large=True)
    env.wait(10.0)
    assert wanted(env) == []


def replicated(nodes: int, replicas: int) -> tuple[SchedulerEnv, NodeId]:
    """A running job with a large output of which so many copies are wanted."""
    env = SchedulerEnv(nodes)
    env.submit(bag(1, options=TaskOptions(replicas=replicas)), total=2)
    (given,) = env.take_given(1)
    env.done(given, is_large=True)
    env.wait(2 * SOON_S)
    return env, given.node


def test_outputs_with_replicas_are_copied_while_the_job_runs() -> None:
    env, maker = replicated(4, 3)
    holders = [maker]
    for _ in range(2):
        ((target, task),) = wanted(env)
        assert (target in holders, task) == (False, 0)
        copied(env, target)
        holders.append(target)
        env.wait(LOOK_S + 0.1)
    assert wanted(env) == []
    env.lose(maker)
    env.wait(LOOK_S + 0.1)
    ((last, _),) = wanted(env)
    assert last not in holders
    assert env.task(0).state == DONE, "it was not made again"


def test_replicas_are_as_many_as_there_are_nodes() -> None:
    env, maker = replicated(2, 5)
    ((target, _),) = wanted(env)
    assert target != maker
    copied(env, target)
    env.wait(3 * LOOK_S)
    assert wanted(env) == []


def test_a_session_takes_its_results_with_it() -> None:
    env, _ = ended(session=True)
    assert env.job().end.verdict == "done"
    assert wanted(env) == []


def test_only_results_are_copied() -> None:
    env = SchedulerEnv(3)
    env.submit(chain(2))
    for _ in range(2):
        env.done(*env.take_given(1), is_large=True)
    env.wait(LOOK_S + 0.1)
    assert [task for _, task in wanted(env)] == [1]


def test_a_single_copy_stays_where_it_is_until_its_holder_leaves() -> None:
    env, holder = ended(config=SchedulerConfig(replicas=1, result_copies=1))
    assert wanted(env) == []
    alone = only_on(holder, env.core.jobs, env.core.dispatcher.workers)
    counts = {"results": 1, "bytes": LARGE, "records": int(holder == ME), "others": 2}
    assert alone == {**counts, "is_known": True}
    env.join(holder, draining=True)
    env.wait(LOOK_S + 0.1)
    ((target, _),) = wanted(env)
    copied(env, target)
    after = only_on(holder, env.core.jobs, env.core.dispatcher.workers)
    assert (after["results"], after["bytes"]) == (0, 0), "one who stays has it"


def test_a_new_leader_does_not_take_a_node_for_empty_that_has_not_reported() -> None:
    env, holder = ended()
    env.take(REPORT_WANTED)
    env.lead()
    for node in NODES[:3]:
        env.join(node, is_reporting=node != holder)
    env.wait(CONFIG.collect_s + 0.1)
    alone = only_on(holder, env.core.jobs, env.core.dispatcher.workers)
    assert (alone["results"], alone["is_known"]) == (0, False)
    *_, question = env.take(REPORT_WANTED, holder)
    env.receive(holder, INVENTORY, [question[0], [], [[JOB, 0, 0, env.made[JOB, 0, 0]]]])
    alone = only_on(holder, env.core.jobs, env.core.dispatcher.workers)
    assert (alone["results"], alone["is_known"]) == (1, True)


def test_another_machine_comes_first() -> None:
    for number in range(8):
        env = SchedulerEnv()
        job = bytes([number]) * 10
        for node, host in ((ME, b"h1"), (ONE, b"h1"), (TWO, b"h2")):
            env.join(node, host=host)
        env.submit(bag(1), job)
        (given,) = env.take_given(1)
        env.done(given, is_large=True)
        env.wait(LOOK_S + 0.1)
        ((target, _),) = wanted(env)
        assert (target == TWO) == (given.node != TWO)


def test_who_may_copy_nothing_is_not_asked_for_a_copy() -> None:
    env = SchedulerEnv()
    for node, is_barred in ((ME, False), (ONE, True), (TWO, False)):
        env.join(node, no_copies=is_barred)
    env.submit(bag(1))
    (given,) = env.take_given(1)
    env.done(given, is_large=True)
    env.wait(LOOK_S + 0.1)
    assert [target for target, _ in wanted(env)] == [TWO if given.node == ME else ME]


def test_a_lone_node_waits_for_another_one() -> None:
    env, _ = ended(1)
    assert wanted(env) == []
    env.join(ONE)
    env.wait(LOOK_S + 0.1)
    assert wanted(env) == [(ONE, 0)]


def test_who_is_out_of_reach_is_asked_when_it_reports() -> None:
    env, maker = ended(1)
    env.join(ONE, is_reporting=False)
    env.wait(3 * LOOK_S)
    assert wanted(env) == []
    env.core.dispatcher.workers[ONE].ask(99, env.now)
    env.receive(ONE, INVENTORY, [99, [], []])
    env.wait(LOOK_S + 0.1)
    assert wanted(env) == [(ONE, 0)]
    assert maker == ME


def test_who_does_not_fetch_is_replaced() -> None:
    env, _ = ended()
    ((first, _),) = wanted(env)
    env.wait(FETCH_S - 2 * LOOK_S)
    assert wanted(env) == []
    env.wait(3 * LOOK_S)
    ((second, _),) = wanted(env)
    assert second != first


def test_who_could_not_fetch_is_asked_again_after_the_others() -> None:
    env, maker = ended()
    ((first, _),) = wanted(env)
    env.lost(first, 0, maker)
    env.wait(LOOK_S + 0.1)
    ((second, _),) = wanted(env)
    assert second not in (first, maker)
    env.lost(second, 0, maker)
    pushes = []
    for _ in range(2):
        env.wait(LOOK_S + 0.1)
        pushes += env.fail_pushes()
    assert sorted(pushes) == sorted([(maker, first), (maker, second)])
    env.wait(PAUSE_FIRST_S)
    assert [node for node, _ in wanted(env)] == [first], "its pause is over first"


def test_pauses_get_longer_and_what_cannot_be_fetched_is_asked_for_seldom() -> None:
    env, maker = ended(2)
    asked = 0
    for _ in range(600):
        for node, _ in wanted(env):
            env.lost(node, 0, maker)
            asked += 1
        asked += len(env.fail_pushes())
        env.wait(1.0)
    assert 10 <= asked <= 600.0 / PAUSE_MAX_S + 6


def test_what_went_with_a_stream_is_asked_for_again() -> None:
    env, maker = ended(2)
    ((other, _),) = wanted(env)
    assert other != maker
    env.core.on_link_lost(other, env.now)
    env.wait(0.5)
    env.report(other)
    env.wait(LOOK_S + 0.1)
    assert wanted(env) == [(other, 0)]


def test_a_node_that_began_anew_has_its_copy_no_more() -> None:
    env, maker = ended()
    ((second, _),) = wanted(env)
    copied(env, second)
    env.join(second, instance=2)
    assert list(env.task(0).holders) == [maker]
    env.wait(LOOK_S + 0.1)
    assert len(wanted(env)) == 1


def test_the_slots_of_nodes_that_went_are_free() -> None:
    env = SchedulerEnv(1, cores=50.0)
    env.submit(bag(TRANSFERS_MAX + 4))
    env.done(*env.take_given(TRANSFERS_MAX + 4), is_large=True)
    env.join(ONE)
    env.join(TWO)
    env.wait(LOOK_S + 0.1)
    first = wanted(env)
    assert len(first) == TRANSFERS_MAX
    env.lose(TWO)
    env.wait(LOOK_S + 0.1)
    again = wanted(env)
    assert len(again) == len([node for node, _ in first if node == TWO])
    assert {node for node, _ in again} == {ONE}


def test_few_results_are_on_their_way_at_a_time() -> None:
    env = SchedulerEnv(2, cores=50.0)
    env.submit(bag(TRANSFERS_MAX + 4))
    given = env.take_given(TRANSFERS_MAX + 4)
    env.done(*given, is_large=True)
    env.wait(LOOK_S + 0.1)
    first = wanted(env)
    assert len(first) == TRANSFERS_MAX
    for target, task in first:
        copied(env, target, task)
    env.wait(3 * LOOK_S)
    assert len(wanted(env)) == 4


def with_copies_under_way(tasks: int = TRANSFERS_MAX) -> tuple[SchedulerEnv, list[tuple[NodeId, int]]]:
    """A job whose results are all on ME, and who was asked to fetch which of them."""
    env = SchedulerEnv(1, cores=50.0)
    env.submit(bag(tasks))
    env.done(*env.take_given(tasks), is_large=True)
    keep(env)
    env.join(ONE)
    env.join(TWO)
    env.wait(LOOK_S + 0.1)
    return env, wanted(env)


def another_job_with_a_result(env: SchedulerEnv) -> None:
    """Let a job of one task run on ONE and end."""
    env.submit(bag(1), OTHER_JOB)
    env.done(*env.take_given(1), is_large=True)
    env.wait(2 * LOOK_S)


def test_results_whose_last_holder_died_on_their_way_keep_nobody_waiting() -> None:
    env, first = with_copies_under_way()
    assert len(first) == TRANSFERS_MAX
    for _, task in first:
        env.lost(ME, task, ME)
    another_job_with_a_result(env)
    assert [task for _, task in wanted(env)] == [0]


def test_results_that_nobody_wants_any_more_keep_nobody_waiting() -> None:
    env, first = with_copies_under_way()
    assert len(first) == TRANSFERS_MAX
    env.receive(ONE, JOB_RELEASE, [JOB, list(range(TRANSFERS_MAX)), 1])
    another_job_with_a_result(env)
    assert [task for _, task in wanted(env)] == [0]


def test_what_waits_for_a_slot_is_asked_for_as_soon_as_others_have_arrived() -> None:
    env, first = with_copies_under_way(TRANSFERS_MAX + 4)
    for target, task in first:
        copied(env, target, task)
    env.wait(2 * SOON_S)
    assert len(wanted(env)) == 4


@pytest.mark.skipif(is_compiled(), reason="a compiled class has no interpreted subclasses")
def test_objects_of_any_owner_are_repaired_a_slice_at_a_time() -> None:
    class Blocks(Owner):
        looks = 0

        def update(self, entry, now):
            entry.wanted, self.looks = 2, self.looks + 1
            return True

    env = SchedulerEnv(1)
    owner, replicator, digest = Blocks(env.core.term), env.core.replicator, bytes(16)
    for number in range(3 * LOOKED_MAX):
        replicator.note_found(Found(ME, OTHER_JOB, number, 0, 0, digest), env.now)
        replicator.track(
            owner, (OTHER_JOB, number, 0), [InputRef(number, 0, digest, 1, 0, None, [])], env.now
        )
    env.wait(1.0)
    owner.looks = 0
    env.join(ONE)
    env.wait(LOOK_S + SOON_S / 2)
    assert owner.looks == LOOKED_MAX
    assert wanted(env) == [(ONE, number) for number in range(TRANSFERS_MAX)]
    env.wait(2 * SOON_S)
    assert owner.looks == 3 * LOOKED_MAX


def test_a_node_that_may_copy_again_is_asked_for_a_second_copy() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1))
    env.done(*env.take_given(1), is_large=True)
    env.join(ONE, no_copies=True)
    env.wait(3 * LOOK_S)
    assert wanted(env) == []
    env.join(ONE)
    env.wait(3 * LOOK_S)
    assert wanted(env) == [(ONE, 0)]


def test_a_holder_that_others_cannot_reach_keeps_the_result_of_an_ended_job() -> None:
    env, maker = ended(2)
    other = ONE if maker == ME else ME
    env.lost(other, 0, maker)
    assert list(env.task(0).holders) == [maker]
    env.lost(maker, 0, maker)
    assert list(env.task(0).holders) == []


def test_a_node_fetches_what_the_leader_wants_it_to_have() -> None:
    core = ExecCore(ExecConfig(), ME, 1.0, 0)
    data = Output(digest_of(b"x"), LARGE, 0, None)
    ref = InputRef(3, 0, data.digest, LARGE, 0, None, [TWO])
    row: list[object] = [JOB, ref.to_wire()]
    body: list[object] = [[row]]
    records = JobRecords(SchedulerConfig(), ME)
    core.set_addresses({TWO: [("10.0.0.3", 7117)]})
    assert obey(core, records, Brought(lambda _: False), ONE, (1, ONE), OBJECT_WANTED, Body(body), 0.0) == []
    (fetch,) = core.take_effects()
    assert isinstance(fetch, FetchObject)
    assert fetch.sources == [(TWO, [("10.0.0.3", 7117)])]
    core.put_object((JOB, 3, 0), data, 0.0)
    answers = obey(core, records, Brought(lambda _: False), ONE, (1, ONE), OBJECT_WANTED, Body(body), 0.0)
    assert answers == [Message(ONE, OBJECT_COPIED, [[[JOB, 3, 0, data.digest]]])]


def test_bytes_of_a_part_stay_where_the_part_is_kept() -> None:
    """The leader has them dropped where no copy is, and may not know of this one yet."""
    core, brought = ExecCore(ExecConfig(), ME, 1.0, 0), Brought(lambda _: False)
    records = JobRecords(SchedulerConfig(), ME)
    data = Output(digest_of(b"x"), LARGE, 0, None)
    for job in (JOB, OTHER_JOB):
        brought.take(core, (job, 0, 0), data, ONE, 0.0)
    records.accept(1, JOB, 0, 1, bag(1).to_wire(), bag(1), 0.0)
    order: list[object] = [[JOB, 0, 0], [OTHER_JOB, 0, 0]]
    obey(core, records, brought, ONE, (1, ONE), RELEASE_OBJECTS, Body([order]), 0.0)
    assert core.find_object((JOB, 0, 0)) is not None
    assert core.find_object((OTHER_JOB, 0, 0)) is None


@pytest.mark.parametrize("digest", [None, b"short"])
def test_a_wanted_object_has_a_digest(digest: bytes | None) -> None:
    with pytest.raises(DecodeError):
        wanted_objects_untrusted([[JOB, [0, 0, digest, 1, 0, None, []]]])


def test_a_result_has_at_least_one_copy() -> None:
    with pytest.raises(ConfigError, match="result_copies"):
        check_config(SchedulerConfig(result_copies=0))
