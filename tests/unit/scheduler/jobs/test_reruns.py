"""Sessions of scripts on the leader: whose they are, what is told of them, and when they end."""

from __future__ import annotations

from typing import Any

import pytest

from swarm.core.ids import DIGEST_SIZE, short
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.parentage import NO_LIFE, life_of
from swarm.scheduler.jobs.reruns import may_run_again, submitted
from swarm.scheduler.leader.lost_clients import SIGNAL_FIRST_S
from swarm.scheduler.leader.retention.periods import ttl_of
from swarm.scheduler.records.job_facts import Holding
from swarm.wire.job_part import KEYS, JobPart, TaskOptions, digest_of_task
from swarm.wire.messages import ANSWER, AUXILIARY
from tests.unit.scheduler.scheduler_builder import JOB, OTHER_JOB, JobBuilder, bag, task
from tests.unit.scheduler.scheduler_env import ME, ONE, SchedulerEnv

PARENT = short(OTHER_JOB)
META: dict[str, Any] = {"parent": PARENT, "session_number": 0, "life": 0, "session": True}


def session(**changes: Any) -> JobBuilder:
    build = JobBuilder(bag(2, **{**META, **changes}), total=0)
    build.job.replicas.holdings[ME] = Holding({0: True}, 0, 0)
    return build


def test_a_session_says_whose_it_is() -> None:
    assert session().job.meta.life == (PARENT, 0, 0)
    assert life_of({"parent": PARENT}) == NO_LIFE, "a child of the script"
    assert life_of({"parent": 7, "session_number": 0, "life": 0}) == NO_LIFE


def test_what_was_submitted_is_told_in_the_order_of_its_lives() -> None:
    first, second = session().job, session(life=1).job
    other = session(session_number=1).job
    jobs: dict[bytes, Job] = {b"3": second, b"2": other, b"1": first}
    for job_id, job in jobs.items():
        jobs[job_id] = renamed(job, job_id)
    rows = submitted(jobs, {"parent": PARENT, "session": 0})
    assert [row["job"] for row in rows if isinstance(row, dict)] == [b"1", b"3"]
    told = rows[0]
    assert isinstance(told, dict)
    assert told["parts"] == 1
    assert told["digests"] == digest_of_task(first.tasks[0].spec) * 2
    assert len(told["digests"]) == 2 * DIGEST_SIZE
    assert submitted(jobs, {"parent": "else", "session": 0}) == []
    assert submitted(jobs, {}) == []


def test_a_long_session_is_read_in_slices() -> None:
    job, asked = session().job, {"parent": PARENT, "session": 0}
    job.slice_tasks = 1
    assert submitted({JOB: job}, asked) is None
    assert submitted({JOB: job}, asked)[0]["digests"] == digest_of_task(job.tasks[0].spec) * 2


def test_tasks_that_ran_before_their_part_was_written_are_not_picked_up():
    job, asked = session().job, {"parent": PARENT, "session": 0}
    job.add_part(1, JobPart(2, {}, [task()]), Estimates(0.05, 0.0))
    assert len(submitted({JOB: job}, asked)[0]["digests"]) == 2 * DIGEST_SIZE
    job.replicas.holdings[ONE] = Holding({1: True}, 0, 0)
    assert len(submitted({JOB: job}, asked)[0]["digests"]) == 3 * DIGEST_SIZE


def renamed(job: Job, job_id: bytes) -> Job:
    """A job of the same content under another id."""
    again = Job(job_id, 1, 0.0)
    again.read_meta(job.meta.raw)
    again.tasks, again.parts.added, again.counters.tasks = job.tasks, 1, job.counters.tasks
    again.replicas.holdings.update(job.replicas.holdings)
    return again


def test_a_cancelled_session_is_nothing_to_go_on_with() -> None:
    build = session()
    build.job.cancel("it was")
    assert submitted({JOB: build.job}, {"parent": PARENT, "session": 0}) == []


def test_the_same_wishes_are_the_same_task() -> None:
    assert digest_of_task(task(0)) == digest_of_task(task(0, kept=True))
    assert digest_of_task(task(options=TaskOptions(cpus=1))) == digest_of_task(task())
    for other in (task(1), task(name="u"), task(0, outputs=2), task(0, options=TaskOptions(retries=1))):
        assert digest_of_task(other) != digest_of_task(task(0))


def test_a_session_without_a_client_lives_as_long_as_its_script() -> None:
    env = SchedulerEnv()
    env.submit(bag(1), total=1, job=OTHER_JOB)
    env.submit(bag(1, **META), total=0)
    env.take_given(2)
    env.wait(200.0)
    assert env.job().end.verdict == ""
    assert may_run_again(env.core.jobs, env.job())
    env.job(OTHER_JOB).end.verdict = "done"
    env.wait(130.0)
    assert env.job().end.verdict == "cancelled"


@pytest.mark.parametrize("index", [None, 0], ids=["its job", "its task"])
def test_what_a_script_submitted_ends_when_it_is_cancelled(index: int | None) -> None:
    env = SchedulerEnv()
    env.submit(bag(1), total=1, job=OTHER_JOB)
    env.submit(bag(1, **META), total=0)
    env.take_given(2)
    env.ask("cancel", job=OTHER_JOB, task=index)
    env.wait(1.0)
    assert not env.job().end.verdict, "the script gets its signal first"
    env.wait(SIGNAL_FIRST_S)
    assert env.job().end.verdict == "cancelled"


def test_results_of_a_scripts_session_stay_as_long_as_those_of_other_jobs() -> None:
    env = SchedulerEnv()
    plain = JobBuilder(bag(1, session=True)).job
    config = env.core._config
    assert ttl_of(plain, config) == config.session_ttl_s
    assert ttl_of(session().job, config) == config.results_ttl_s


THIRD_JOB = b"3" * len(JOB)
GRAPH: dict[str, Any] = {**META, "session": False, "graph": b"digest", KEYS: b"k" * DIGEST_SIZE}


def with_graph(attempt: int = 1) -> tuple[SchedulerEnv, Any, Any]:
    """Return a leader, the running attempt of a script, and that of the one task of a graph."""
    env = SchedulerEnv(nodes=2, cores=4.0)
    env.submit(bag(1), job=OTHER_JOB)
    (script,) = env.take_given(1)
    env.submit(bag(1, attempt=[attempt, short(script.node)], **GRAPH))
    return env, script, env.take_given(1)[0]


def offered(env: SchedulerEnv, content: bytes = b"digest") -> list[bytes]:
    return [
        row["digests"] for row in submitted(env.core.jobs, {"parent": PARENT, "session": 0, "graph": content})
    ]


def test_only_an_equal_graph_is_offered_and_no_session() -> None:
    env, _, _ = with_graph()
    env.submit(bag(1, **META), job=THIRD_JOB, total=0)
    assert (offered(env), offered(env, b"another")) == ([GRAPH[KEYS]], [b""])


def test_an_ended_graph_is_offered_while_its_script_runs_unless_a_result_is_lost() -> None:
    env, _, work = with_graph()
    env.done(work, is_large=True)
    env.wait(2 * env.core._config.archive_s + 60.0)
    assert (env.job().end.verdict, offered(env)) == ("done", [GRAPH[KEYS]])
    env.job().drop_holder(work.node)
    assert offered(env) == [b""]


@pytest.mark.parametrize(
    ("attempt", "has_succeeded", "verdict"), [(1, True, ""), (7, True, "cancelled"), (1, False, "cancelled")]
)
def test_only_the_graph_of_the_successful_attempt_outlives_a_script(
    attempt: int, has_succeeded: bool, verdict: str
) -> None:
    env, script, _ = with_graph(attempt)
    (env.done if has_succeeded else env.fail)(script)
    env.wait(2 * SIGNAL_FIRST_S)
    assert env.job().end.verdict == verdict


@pytest.mark.parametrize("is_told", [True, False], ids=["by the script", "by its new graph"])
def test_an_abandoned_graph_stands_still_until_its_attempt_is_back(is_told: bool) -> None:
    env, script, _ = with_graph(attempt=7)
    assert not env.job().pause.is_suspended, "the running attempt may yet pick it up"
    if is_told:
        env.ask("cancel", job=JOB, abandon=True)
    else:
        env.submit(bag(1, attempt=[1, short(script.node)], **GRAPH), job=THIRD_JOB)
    env.wait(600.0)
    assert (env.job().pause.is_suspended, env.job().counters.running, env.job().is_cancelled) == (
        True,
        0,
        False,
    )
    env.watch()
    assert (env.job().pause.is_suspended, env.job().client.is_abandoned) == (False, False)


def test_a_pool_whose_calls_are_done_stays_done_under_the_next_leader() -> None:
    env = SchedulerEnv(nodes=2)
    env.submit(bag(2, session=True, **{AUXILIARY: True}), total=0)
    env.ask("items", session=JOB, done=5, total=5)
    env.ask("cancel", job=JOB)
    env.lead()
    for node in (ME, ONE):
        env.join(node)
    env.wait(5.0)
    env.take(ANSWER)
    env.ask("jobs")
    ((row,),) = [body[2] for body in env.take(ANSWER)]
    assert (row["state"], row["tasks"]["done"]) == ("done", 5)


def test_a_graph_that_the_successful_attempt_has_picked_up_goes_on_under_the_next_leader() -> None:
    env, script, _ = with_graph(attempt=7)
    env.ask("submitted", parent=PARENT, session=0, graph=b"digest", attempt=[1, short(script.node)])
    env.done(script)
    env.lead()
    for node in (ME, ONE):
        env.join(node)
    env.wait(10.0)
    assert (env.job(OTHER_JOB).end.verdict, env.job().end.verdict, env.job().counters.running) == (
        "done",
        "",
        1,
    )
