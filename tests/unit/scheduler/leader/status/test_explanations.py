"""What `swarm job` says of why a task waits, or runs where it does."""

from __future__ import annotations

import pytest

from swarm.core.ids import short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.retention.archive import pack_archive, read_head
from swarm.scheduler.leader.status.subscriptions import details_of
from swarm.scheduler.placement import decisions
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import ANSWER, TASKS_BESIDE
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, bag, part, task
from tests.unit.scheduler.scheduler_env import CONFIG, SchedulerEnv, new_leader


def whys(env: SchedulerEnv, job: bytes = JOB) -> list[str]:
    env.ask("job", job=job)
    return [row["why"] for row in env.take(ANSWER)[-1][2]["tasks_detail"]]


def test_running_queued_ready_and_waiting_tasks_each_have_their_reason() -> None:
    env = SchedulerEnv(1)
    env.submit(part(task(), task(), task(), task(0, 1, 2), in_order=True))
    assert whys(env) == [
        "the only node that could run it",
        "queued there until a core is free",
        "waits for a free core; this job has 1 of 1",
        "waits for t#0 and 2 more",
    ]
    env.receive(ME, TASKS_BESIDE, [[[JOB, 0, 1]]])
    assert whys(env)[0] == "waits for tasks that it submitted"


def test_it_names_who_has_the_cores() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(9, submitter="ann@desk", priority=3), OTHER_JOB)
    env.submit(bag(1, submitter="bob@pi"))
    other = f"job {short(OTHER_JOB)[:8]} of ann@desk with priority 3 has 2"
    assert whys(env) == [f"waits for a free core; this job has 0 of 2, {other}"]


def test_the_work_of_a_script_is_named_by_the_script() -> None:
    env, script = SchedulerEnv(1), short(b"s" * len(JOB))
    env.submit(bag(9, submitter="ann@desk", priority=3, parent=script), OTHER_JOB)
    env.submit(bag(1, submitter="bob@pi"))
    assert f"job {script[:8]} of" in whys(env)[0]


@pytest.mark.parametrize(
    ("options", "why"),
    [
        (TaskOptions(tags=("camera",)), "no node can run it; n0: it has no tag camera"),
        (
            TaskOptions(resources=(("gpu", 1),)),
            "waits for gpu=1, in use on every node that fits; on n0, job {} holds it",
        ),
        (TaskOptions(memory_bytes=800_000_000), "waits for 800 MB of memory, in use on every node that fits"),
        (TaskOptions(cpus=3.0), "waits for 3 free cores on one node; this job has 3 of 4"),
    ],
)
def test_it_names_what_is_lacking(options: TaskOptions, why: str) -> None:
    env = SchedulerEnv(0)
    env.join(ME, cores=4.0, resources=["gpu=1"])
    env.submit(bag(2, options=options))
    assert whys(env)[1] == why.format(short(JOB))


def test_a_task_waits_for_a_pin_that_a_process_has_claimed() -> None:
    env, work = SchedulerEnv(0), bag(1, options=TaskOptions(resources=(("gpio:5", 1),)))
    facts = {"resources": ["gpio:2..9=1"], "claimed": ["other", "gpio:2=1", "lamp", "gpio:4..6=1"]}
    env.join(ME, **facts)
    env.submit(work)
    worker = env.core.dispatcher.workers[ME]
    assert not worker.given
    assert whys(env)[0].endswith("job lamp holds it")
    env.join(ME, resources=facts["resources"])
    assert worker.given
    env.join(ME, **facts)
    assert whys(env)[0].endswith("job lamp holds it")


def test_it_names_the_rule_of_an_owner() -> None:
    env = SchedulerEnv(0)
    env.join(ME, held="on battery")
    env.submit(bag(1))
    assert whys(env) == ["no node that fits is available; n0: on battery"]


def test_both_sides_of_a_reservation_are_told_of_it() -> None:
    env = SchedulerEnv(1, 2.0)
    env.submit(bag(1), OTHER_JOB, total=0)
    env.submit(bag(1, options=TaskOptions(cpus=2.0)))
    env.wait(2 * CONFIG.reserve_s)
    env.pump()
    env.submit(part(task(), first=1), OTHER_JOB, number=1, total=2)
    assert whys(env) == ["n0 is kept free for it, once the tasks there have ended"]
    assert whys(env, OTHER_JOB)[1] == "waits for a core; n0 is kept free for a larger task"


def test_a_pause_and_a_suspension_are_told() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1, options=TaskOptions(retries=1)))
    env.fail(*env.take_given(1))
    assert whys(env) == ["it failed; next attempt in 100 ms"]
    env.ask("suspend", job=JOB)
    assert whys(env) == ["its job is suspended"]


def test_the_decisions_of_placement_all_have_words() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(3))
    said = set()
    numbers = [number for name, number in vars(decisions).items() if name.startswith("WHY_")]
    for number in numbers:
        index = 2 if number >= decisions.WHY_AWAITS_NODE else 0
        one = env.task(index)
        one.why, one.why_node, one.why_s, one.why_bytes = number, ME, 30.0, 2_500_000
        said.add(
            details_of(env.job(), 0.0, env.core.names, dispatcher=env.core.dispatcher)["tasks_detail"][index][
                "why"
            ]
        )
    assert len(said) == len(numbers)
    assert "waits for n0, where it would finish first, in about 30 s" in said
    assert "2.5 MB of its inputs were there" in said
    assert not [text for text in said if text.startswith("waits for a free core")]


def test_the_reason_stays_in_the_archive() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1))
    env.done(*env.take_given(1))
    job = Job(JOB, 0, -1.0)
    list(read_head(job, *pack_archive(env.job(), env.records.record(JOB), {}, 0.0), []))
    assert details_of(job, 0.0, {})["tasks_detail"][0]["why"] == "the only node that could run it"


def test_a_new_leader_makes_up_no_reason() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1))
    new_leader(env)
    env.report(ME, [(JOB, 0, 1)])
    env.report(ONE)
    assert whys(env) == ["placed by an earlier leader"]
