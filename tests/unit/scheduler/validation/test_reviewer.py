"""Second runs and checks of a map's commands, on a scheduler whose nodes answer as a test says."""

import random
from collections import Counter

import pytest

from swarm.scheduler.leader.status.usage import usage_of
from swarm.wire.codec import pack
from swarm.wire.evidence import UNPACKED, Doubt, Evidence
from swarm.wire.facts import Completion, Failure
from swarm.wire.job_part import TaskOptions, TaskSpec
from swarm.wire.messages import (
    CANCEL_ATTEMPTS,
    COMPLETIONS,
    ERROR_TASK,
    ERROR_TIMEOUT,
    KIND_PROGRAM,
    REPORT_WANTED,
)
from tests.unit.scheduler.scheduler_builder import JOB, output_of, part
from tests.unit.scheduler.scheduler_env import NODES, SchedulerEnv

GOOD, HOME, ODD = NODES[:3]
COUNT = 40
NO_MATCH = {"status": "1", "doubts": (Doubt("'tool' exited with 1", "v1", exit_code=1),)}
BROKEN = {"status": "127", "doubts": (Doubt("'tool' exited with 127", "v1", is_crash=True, exit_code=127),)}
HIDDEN = {"text": "", "doubts": BROKEN["doubts"]}
LACKING = {"text": "", "builds": (), "doubts": (Doubt("no tool", missing="tool"),), "unstarted": ("tool",)}
OLDER = {"text": "older", "builds": (("tool", "v0"),)}


class Map:
    """`behave` returns how an attempt differs from a clean run that prints "right"."""

    def __init__(self, behave, seed=0, retries=0, **settings):
        self.env, self.behave, self.random = SchedulerEnv(3, cores=2.0), behave, random.Random(seed)
        self.clean = Evidence((HOME,), True, True, True, "linux", (("tool", "v1"),))._replace(**settings)
        self.running, self.ran, self.counted = [], Counter(), {}
        for node in NODES[:3]:
            self.env.core.dispatcher.workers[node].host = node
        options = TaskOptions(retries=retries)
        spec = TaskSpec(KIND_PROGRAM, "t", -1, pack({"argv": ["tool"]}), [], 1, options, True)
        self.env.submit(part(*[spec] * COUNT, in_order=True, on_error="continue"))

    def step(self, nodes=NODES):
        self.env.wait(0.2)
        self.running += self.env.take_given()
        if choice := [one for one in self.running if one.node in nodes]:
            self.running.remove(given := self.random.choice(choice))
            self.end(given.node, given.order.task, given.order.attempt)
        for task in self.env.job().tasks.values():
            if task.is_final():
                outcome = (
                    task.ran_on,
                    task.failure.status if task.failure else task.outputs[0].data.decode(),
                )
                assert self.counted.setdefault(task.index, outcome) == outcome

    def end(self, node, index, attempt):
        self.ran[node] += 1
        how = dict(self.behave(node, index, attempt) or {})
        text, status, kind = how.pop("text", "right"), how.pop("status", ""), how.pop("kind", ERROR_TASK)
        outcome = (
            (None, Failure(kind, "", "failed", "", b"", status)) if status else ([output_of(text)], None)
        )
        completion = Completion(index, attempt, node, b"", 1.0, *outcome)
        completion.ended_at = self.env.now
        completion.evidence = self.clean._replace(**{"sample": (("", text.encode()),), **how}).packed()
        self.env.receive(node, COMPLETIONS, [[[JOB, completion.to_wire()]]])

    def change_leader(self):
        env, nodes = self.env, list(self.env.core.dispatcher.workers)
        self.running += env.take_given()
        env.take(REPORT_WANTED)
        env.lead()
        for node in nodes:
            env.join(node, is_reporting=False, host=node)
        for node in nodes:
            env.report(node, [(JOB, *one.key[1:]) for one in self.running if one.node == node])
        env.watch()
        env.wait(0.1)
        assert all(env.task(index).is_final() for index in self.counted)

    def finish(self, changes=0.0):
        """Return how often each outcome has counted."""
        for _ in range(6 * COUNT):
            if len(self.counted) < COUNT:
                self.step(list(self.env.core.dispatcher.workers))
                if self.random.random() < changes:
                    self.change_leader()
        assert len(self.counted) == COUNT
        assert self.env.job().history.run_counts == self.shares()
        return Counter(outcome for _, outcome in self.counted.values())

    def shares(self):
        return Counter(node for node, _ in self.counted.values())

    def left_out(self):
        return [row[0] for row in self.env.job().left_out.rows.values()]


def only(odd, how):
    return lambda node, *_: node == odd and how


def test_equal_nodes_cost_one_more_run_and_none_if_unchecked():
    for is_checked in (True, False):
        run = Map(only(None, {}), is_checked=is_checked)
        assert run.finish() == {"right": COUNT}
        assert (run.ran.total(), len(run.shares()), run.left_out()) == (COUNT + is_checked, 3, [])
        assert not run.env.take(CANCEL_ATTEMPTS)


@pytest.mark.parametrize("changes", [0.0, 0.15])
@pytest.mark.parametrize("how", [BROKEN, HIDDEN, LACKING, OLDER])
def test_an_odd_node_excludes_only_itself_under_any_leader(how, changes):
    for seed in range(2):
        run = Map(only(ODD, how), seed)
        assert run.finish(changes) == {"right": COUNT}
        assert (set(run.shares()), run.left_out()) == ({GOOD, HOME}, [ODD])
        run.change_leader()
        run.step()


@pytest.mark.parametrize("settings", [{"home": ()}, {"has_workspace": False}, {"is_checked": False}])
@pytest.mark.parametrize("how", [BROKEN, HIDDEN, LACKING])
def test_a_node_that_fails_at_once_takes_few_tasks_and_spoils_none(how, settings):
    run = Map(only(ODD, how), **settings)
    for _ in range(COUNT):
        run.step([ODD])
    assert run.finish() == {"right": COUNT}
    assert run.ran[ODD] < COUNT / 4
    assert run.left_out() == [ODD]


@pytest.mark.parametrize("has_workspace", [True, False])
def test_a_status_that_home_confirms_is_believed(has_workspace):
    run = Map(lambda _node, index, _: index % 8 and NO_MATCH, has_workspace=has_workspace)
    assert run.finish() == {"1": 35, "right": 5}
    assert COUNT + 3 <= run.ran.total() < COUNT + 16
    assert not run.left_out()


def test_a_plain_map_repeats_no_task_for_an_exit_code_that_it_has_handled():
    run = Map(lambda *_: {"doubts": NO_MATCH["doubts"]}, has_workspace=False)
    assert (run.finish(), run.ran.total()) == ({"right": COUNT}, COUNT)


def test_a_crash_that_all_nodes_share_counts_after_one_more_run_at_most():
    run = Map(lambda *_: HIDDEN, has_workspace=False)
    assert (run.finish(), run.left_out()) == ({"": COUNT}, [])
    assert run.ran.total() < COUNT + 16


def test_a_status_is_never_believed_in_work_that_replaces_files():
    run = Map(lambda *_: {"doubts": (Doubt("'tool' exited with 1", exit_code=1),)})
    run.finish()
    assert set(run.shares()) == {HOME}


def test_a_contradicted_status_stays_doubtful():
    run = Map(lambda node, index, _: (node != HOME or index not in range(6)) and NO_MATCH)
    assert run.finish() == {"right": 6, "1": COUNT - 6}
    assert set(run.shares()) == {HOME}


@pytest.mark.parametrize(("value", "count"), [("0.30000000000000004", 3), ("0.4", 2)])
def test_times_and_rounding_pass_but_excuse_nothing_else(value, count):
    def behave(node, index, attempt):
        return {"text": f"at {index}:{attempt} sum {value if node == ODD else 0.3}", "platform": str(node)}

    run = Map(behave)
    run.finish()
    assert len(run.shares()) == count


def test_a_run_without_a_sample_is_not_taken_for_checked():
    run = Map(
        lambda node, _, attempt: (OLDER if node == ODD else {}) | ({} if attempt > 1 else {"sample": ()})
    )
    assert run.finish() == {"right": COUNT}
    assert set(run.shares()) == {GOOD, HOME}


def test_other_bytes_of_an_encoder_count_and_are_reported():
    run = Map(lambda node, *_: {"text": f"\0{node}", "builds": (("tool", str(node)),)})
    run.finish()
    assert (len(run.shares()), run.env.job().quorums.review.mixed_programs()) == (3, ["tool"])


def test_unpacked_content_is_compared_where_both_sides_have_it():
    unpacked = {HOME: [(UNPACKED, b"a")], ODD: [(UNPACKED, b"b")], GOOD: []}
    run = Map(lambda node, *_: {"sample": (("", b"\0"), *unpacked[node]), "platform": str(node)})
    run.finish()
    assert set(run.shares()) == {GOOD, HOME}


def test_a_home_that_lacks_the_program_excludes_nobody_else():
    run = Map(only(HOME, LACKING))
    assert run.finish() == {"right": COUNT}
    assert (set(run.shares()), run.left_out()) == ({GOOD, ODD}, [HOME])


def test_a_home_that_cannot_trace_still_checks_and_confirms():
    def behave(node, index, _):
        untraced = {"is_repeatable": False, "builds": (), "doubts": ()}
        return (NO_MATCH if index % 2 else {}) | {HOME: untraced, ODD: OLDER}.get(node, {})

    run = Map(behave)
    assert run.finish() == {"right": COUNT / 2, "1": COUNT / 2}
    assert (set(run.shares()), run.left_out()) == ({GOOD, HOME}, [ODD])


def test_one_bad_run_is_reported_and_leaves_its_node_in():
    once = [BROKEN]
    run = Map(lambda node, *_: node == ODD and once and once.pop())
    assert (run.finish(), run.left_out()) == ({"right": COUNT}, [])
    usage = usage_of(run.env.job(), False, {}, run.env.core.dispatcher)
    assert usage["discarded"] == [["n2", 1, BROKEN["doubts"][0].text]]


def test_a_program_that_all_lack_leaves_nobody_out():
    run = Map(lambda *_: LACKING)
    assert (run.finish(), len(run.shares()), run.left_out()) == ({"": COUNT}, 3, [])
    assert run.ran.total() < COUNT + 10


@pytest.mark.parametrize("how", [{"is_repeatable": False}, {"kind": ERROR_TIMEOUT}])
def test_nothing_is_repeated_after_an_effect_or_a_time_limit(how):
    run = Map(only(ODD, BROKEN | how), is_checked=False)
    assert run.finish()["127"] == run.ran[ODD] > 0
    assert run.ran.total() == COUNT


def test_runs_that_an_effect_keeps_from_their_check_are_reported():
    run = Map(lambda *_: {"is_repeatable": False, "effect": "it uses the network"})
    run.finish()
    usage = usage_of(run.env.job(), False, {}, run.env.core.dispatcher)
    assert usage["unchecked"] == [COUNT - run.ran[HOME], "it uses the network"]


def test_a_time_limit_in_a_check_fails_no_task():
    late = {"status": "SIGKILL", "kind": ERROR_TIMEOUT}
    run = Map(lambda node, _, attempt: node == ODD and (late if attempt == 3 else OLDER))
    assert run.finish() == {"right": COUNT}


def test_retries_follow_the_run_that_counts():
    run = Map(lambda _node, index, attempt: index < 6 and attempt < 3 and NO_MATCH, retries=2)
    assert run.finish(0.1) == {"right": COUNT}


def test_a_node_that_has_differed_does_not_stand_in_for_home():
    run = Map(lambda node, *_: node != HOME and OLDER)
    for turn in range(COUNT):
        if len(run.left_out()) < 2:
            run.step([NODES[turn % 3]])
    run.running = [one for one in run.running + run.env.take_given() if one.node != HOME]
    run.env.lose(HOME)
    run.change_leader()
    for _ in range(COUNT):
        run.step()
    assert "--unchecked" in run.env.job().pause.reason
    run.env.join(HOME)
    assert run.finish() == {"right": COUNT}


def test_held_runs_count_when_home_goes_and_still_do_when_it_is_back():
    run = Map(only(ODD, OLDER))
    for _ in range(10):
        run.step([GOOD, ODD])
    assert not run.counted
    run.env.lose(HOME)
    assert set(run.finish()) == {"right", "older"}
    assert run.env.job().quorums.review.mixed_programs() == ["tool"]
    run.env.join(HOME)
    run.change_leader()
    run.step([])


def test_a_node_is_left_out_if_a_child_fails_only_at_home():
    run = Map(lambda node, *_: {"builds": OLDER["builds"]} if node == ODD else {"doubts": NO_MATCH["doubts"]})
    run.finish()
    assert (set(run.shares()), run.left_out()) == ({GOOD, HOME}, [ODD])
