"""Where a job ran, from the leader's sums to the closing line."""

import pytest

from swarm.adapter.progress import usage_line
from swarm.client.views.usage import job_usage_line
from swarm.core.ids import short
from swarm.scheduler.leader.status.job_rows import row_of
from swarm.wire.job_part import GROUP_TAG, TaskOptions, TaskSpec
from swarm.wire.messages import KIND_GROUP, KIND_SCRIPT
from swarm.wire.usage import Commands
from tests.unit.client.views.test_job_views import end
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, bag, chain, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv

SCRIPT = part(TaskSpec(KIND_SCRIPT, "train.py", -1, b"", [], 1, TaskOptions(cpus=0.0), True))
GROUP = TaskSpec(KIND_GROUP, "group", -1, b"\1", [0, 0], 1, TaskOptions(tags=(GROUP_TAG,)), False)


def two_nodes(**facts):
    env = SchedulerEnv(0)
    env.records.archived.wall_offset_s = 1e9
    env.join(ME, tags=["camera"])
    env.join(ONE, **facts)
    env.core.names.update({ME: "me", ONE: "one"})
    return env


def finish(env):
    while givens := env.take_given():
        for given in givens:
            end(env, given)
    env.wait(1.0)
    return row_of(env.job(), env.records, env.now)["usage"]


def test_run_times_are_summed_by_node_and_outlast_the_leader():
    env = two_nodes()
    env.submit(bag(2))
    usage = finish(env)
    released = {"nodes": [["me", 1.0], ["one", 1.0]], "node_count": 2, "run_s": 2.0, "why": ""}
    assert usage == {**released, "shares": [["me", 0.5], ["one", 0.5]], "alone": ["me", 2.0]}
    env.lead()
    env.join(ME)
    assert finish(env) == usage


@pytest.mark.parametrize(
    ("work", "facts", "why"),
    [
        (bag(2), {"cores": 0}, "no other node runs"),
        (bag(1), {}, "one task"),
        (SCRIPT, {}, "started no tasks"),
        (bag(2), {"held": "on battery"}, "one could not help (on battery)"),
        (bag(2, options=TaskOptions(tags=("camera",))), {}, "no tag camera"),
        (chain(2), {"speed": 0.01}, "sooner"),
        (part(task(), GROUP, task(1, kept=True)), {"speed": 0.01}, "sooner"),
    ],
)
def test_a_single_node_is_explained(work, facts, why):
    env = two_nodes(**facts)
    env.submit(work)
    assert why in finish(env)["why"]


def test_a_node_that_another_job_fills_is_named():
    env = two_nodes(tags=["gpu"], speed=0.01)
    env.submit(bag(1, options=TaskOptions(tags=("gpu",))), bytes(range(len(JOB))))
    env.take_given(1)
    env.submit(chain(2))
    assert "busy" in finish(env)["why"]


def test_a_script_counts_its_tasks_and_not_its_waiting():
    env, child = two_nodes(), bytes(reversed(range(len(JOB))))
    env.submit(SCRIPT)
    (script,) = env.take_given()
    env.submit(bag(2, parent=short(JOB)), child)
    givens = env.take_given(2)
    run_s = sum([env.completion_of(given).duration_s for given in givens])
    env.done(*givens)
    end(env, script)
    assert (finish(env)["node_count"], finish(env)["run_s"]) == (2, run_s)


@pytest.mark.parametrize(("home", "alone"), [([], ["me", 1.25]), ([ONE], ["one", 5.0])])
def test_shares_count_work_and_the_gain_is_over_a_node_that_ran_tasks(home, alone):
    env = two_nodes(speed=0.25)
    env.submit(
        part(
            task(name="long", options=TaskOptions(memory_bytes=1 << 30)),
            task(name="short", options=TaskOptions(memory_bytes=1 << 30)),
            home=home,
        )
    )
    usage = finish(env)
    assert (usage["shares"], usage["alone"]) == ([["me", 0.8], ["one", 0.2]], alone)
    row = {"usage": usage, "wall_s": 2.5}
    assert f"{alone[1] / 2.5}x" in job_usage_line({**row, "state": "done"})
    assert "x" not in job_usage_line({**row, "state": "running"})


@pytest.mark.parametrize(
    ("commands", "cpu_s", "alone_s"),
    [
        (Commands(0.5, 40.0, 5.0, 0.0), 10.0, 10.0),  # they shared one core with each other and with swarm
        (Commands(0.5, 6.0, 5.0, 0.0), 10.0, 2.5),  # swarm had cores of its own
        (Commands(0.5, 41.0, 0.1, 40.0), 10.0, 20.05),  # they slept
    ],
)
def test_the_time_alone_leaves_out_the_cpu_time_of_swarm(commands, cpu_s, alone_s):
    shares = [["me", 0.5], ["one", 0.5]]
    usage = {"nodes": shares, "node_count": 2, "why": "", "shares": shares, "alone": ["me", 99.0]}
    row = {"usage": {**usage, "commands": list(commands)}, "wall_s": 1.0, "state": "done"}
    assert commands.alone_s(cpu_s) == pytest.approx(alone_s)
    assert f"({alone_s:.1f}x)" in job_usage_line(row, cpu_s)
    assert "(99.0x)" in job_usage_line(row)


def test_the_line():
    assert (
        usage_line({"a": 12, "b": 36}, 12, "no")
        == "ran on 2 nodes (b 75%, a 25%): 48 s of work in 12 s, 4.0x"
    )
    assert usage_line({"a\x1b": 0}, 0, "why") == "ran on a\\x1b; why"
    assert "and 2 more)" in usage_line(dict.fromkeys("abcdefg", 1), 1)
    assert usage_line({}, 1) == job_usage_line({"wall_s": 1.0}) == ""


@pytest.mark.parametrize(
    ("work", "facts", "remedy"),
    [
        (bag(2), {"cores": 0}, "swarm invite"),
        (bag(2), {"held": "on battery"}, "swarm nodes"),
        (chain(2), {"speed": 0.01}, "more tasks"),
    ],
)
def test_a_single_node_comes_with_a_remedy(work, facts, remedy):
    env = two_nodes(**facts)
    env.submit(work)
    assert remedy in job_usage_line({"usage": finish(env), "wall_s": 2.0, "state": "done"})


@pytest.mark.parametrize(
    ("share", "alone_s", "wall_s", "reason"),
    [
        (0.5, 0.1, 0.3, "too short"),
        (0.5, 10, 20, "75% of the time"),
        (0.97, 20, 20, "too slow"),
        (0.5, 20, 11, ""),
    ],
)
def test_several_nodes_without_a_gain_are_explained(share, alone_s, wall_s, reason):
    shares = [["me", share], ["one", 1 - share]]
    usage = {"nodes": shares, "node_count": 2, "why": "", "shares": shares, "alone": ["me", alone_s]}
    said = job_usage_line({"usage": usage, "wall_s": wall_s, "state": "done"}).partition("x)")[2]
    assert reason in said
    assert bool(said) == bool(reason)
    restarted = job_usage_line({"usage": usage, "wall_s": wall_s, "state": "done", "restarts": [{}]})
    assert ("restart" in restarted, "without swarm" in restarted) == (bool(reason), False)
    first = job_usage_line({"usage": usage, "wall_s": wall_s, "state": "done"}, has_sent_packages=True)
    assert ("packages" in first, "without swarm" in first) == (bool(reason), False)
