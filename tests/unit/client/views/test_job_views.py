"""A job's model and its drawings, filled by a real scheduler whose nodes do what a test says."""

from __future__ import annotations

from xml.etree import ElementTree as ET

import pytest

from swarm.client.views.graph import graph_svg
from swarm.client.views.job_model import GROUPS_MAX, OTHERS, JobModel, NodeRuns, Run, group_name
from swarm.client.views.layout import arrange
from swarm.client.views.scripts import folded
from swarm.client.views.timeline import BARS_MAX, timeline_svg
from swarm.formats.terminal import seconds_text
from swarm.scheduler.jobs.history import RUN, RUN_DONE, RUNS_DROPPED, RUNS_MAX, History
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.jobs.task_table import TaskTable
from swarm.scheduler.leader.answers.queries import answer_question
from swarm.scheduler.leader.answers.timeline import TASKS_PAGE
from swarm.scheduler.leader.retention.archive import pack_archive, read_head
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import REUSED, Completion, completion_untrusted, digest_of_inputs
from swarm.wire.messages import ANSWER, COMPLETIONS, FAULT, OBJECT_COPIED
from tests.unit.scheduler.planning.test_following import DIGEST, fan_out, mesh
from tests.unit.scheduler.scheduler_builder import (
    JOB,
    ME,
    ONE,
    bag,
    chain,
    data,
    failure_of,
    output_of,
    part,
    task,
)
from tests.unit.scheduler.scheduler_env import NODES, SchedulerEnv

ODD = "<script>&\"'\x00\ufffe]]>"


def caller(env, answers=None):
    def call(op, args):
        env.ask(op, **args)
        ((_, ok, value),) = env.take(ANSWER)
        assert ok, value
        if answers is not None:
            answers.append(value)
        return unpack_untrusted(pack(value))

    return call


def end(env, given, clock_s=1e9, is_failure=False):
    """Let an attempt end after a second, on a node whose clock is `clock_s` ahead of the leader's."""
    made = env.completion_of(given)
    outcome = (None, failure_of()) if is_failure else (made.outputs, None)
    completion = Completion(made.task, made.attempt, made.node, made.inputs_digest, 1.0, *outcome)
    completion.ended_at = env.now + clock_s
    env.receive(given.node, COMPLETIONS, [[[JOB, completion.to_wire()]]])


def texts(drawing):
    return [text for text in ET.fromstring(drawing).itertext() if text.strip()]


@pytest.mark.parametrize(
    ("name", "group"),
    [
        ("resize-12", "resize"),
        ("sum-aggregate-9f3a61bc0d", "sum-aggregate"),
        ("('read-csv-ab12cd34ef', 3)", "read-csv"),
        ("mProject_ID0000007", "mProject"),
        ("stage1/left", "stage1"),
        ("IMG0042.jpg", "IMG"),
        ("load_data", "load_data"),
        ("17", "task"),
    ],
)
def test_groups_drop_numbers_hashes_and_what_follows_a_slash(name, group):
    assert group_name(name) == group


def test_durations_have_one_or_two_units():
    found = [seconds_text(seconds) for seconds in (0, 0.25, 0.9999, 59.99, 200, 3599.9, 9000)]
    assert found == ["0 s", "250 ms", "1 s", "1 min", "3 min 20 s", "1 h", "2 h 30 min"]


def test_times_travel_with_a_completion_and_may_be_missing():
    completion = Completion(1, 1, ONE, b"", 0.5, [], None)
    assert len(completion.to_wire()) == 7
    completion.ended_at, completion.slot, completion.fetch_began_s, completion.fetch_ended_s = (
        9.0,
        2,
        3.0,
        1.0,
    )
    assert completion_untrusted(completion.to_wire()).to_wire()[7:] == [9.0, 2, 3.0, 1.0]


def test_progress_and_time_left_follow_the_job_whatever_the_clocks_of_nodes_say():
    env, model = SchedulerEnv(nodes=2), JobModel(JOB)
    env.submit(part(data(), *[task(0, name=f"sha256-{number}") for number in range(8)], task(1, name="md5")))
    assert model.refresh(caller(env)).summary["left_s"] is None
    given = env.take_given()
    env.wait(1.0)
    for node, clock_s in zip(NODES, (1e9, 5.0), strict=False):
        end(env, next(one for one in given if one.node == node), clock_s)
    model.refresh(caller(env))
    assert [(one.name, one.total, one.done, one.mean_s) for one in model.groups] == [
        ("sha256", 8, 2, 1.0),
        ("md5", 1, 0, None),
    ]
    assert (model.span(), model.summary["left_s"]) == ((0.0, 1.0), 3.0)
    assert model.summary["is_lower_bound"], "md5 has no duration yet"
    done = {task: state for task, state in model.states().items() if state == "done"}
    assert sorted([(row["node"], row["duration_s"]) for row in model.task_rows(done)]) == [
        ("n0", 1.0),
        ("n1", 1.0),
    ]


def test_each_task_and_run_is_sent_once_and_in_pages():
    env, model, answers = SchedulerEnv(), JobModel(JOB), []
    env.submit(bag(TASKS_PAGE + 1))
    env.wait(0.1)  # a large part is added in slices
    end(env, env.take_given()[0])
    model.refresh(caller(env, answers)).refresh(caller(env, answers))
    pages = [answer["history"] for answer in answers]
    assert [(len(page["tasks"]), len(page["runs"]), "states" in page) for page in pages] == [
        (TASKS_PAGE, RUN.size, False),
        (1, 0, True),
        (0, 0, True),
    ]
    assert [(group.total, group.done) for group in model.groups] == [(TASKS_PAGE + 1, 1)]


def test_a_run_has_its_name_although_its_task_comes_on_a_later_page(monkeypatch):
    monkeypatch.setattr("swarm.scheduler.jobs.history.NAMES_MAX", 0)
    monkeypatch.setattr("swarm.scheduler.leader.answers.timeline.TASKS_PAGE", 1)
    env = SchedulerEnv(nodes=2)
    env.submit(bag(2, name="fit"))
    for given in env.take_given(2):
        end(env, given)
    model = JobModel(JOB).refresh(caller(env))
    assert [(group.name, group.runs) for group in model.all_groups] == [("fit", 2)]


def test_a_lost_run_and_its_retry_are_drawn_and_an_archive_keeps_them():
    env, model = SchedulerEnv(nodes=2), JobModel(JOB)
    env.submit(bag(2, name=ODD))
    given = {one.node: one for one in env.take_given(2)}
    env.wait(1.0)
    env.lose(NODES[1])
    end(env, given[NODES[0]])
    assert "running (pale)" in texts(timeline_svg(model.refresh(caller(env))))
    env.wait(1.0)
    end(env, env.take_given(1)[0])
    drawing = timeline_svg(model.refresh(caller(env)))
    assert {"lost with its node", "retry", "n0"} <= set(texts(drawing))
    for svg in (drawing, graph_svg(model)):
        assert "style" not in svg
        assert "<script" not in svg
        assert any([text.startswith("<script>&") for text in texts(svg)])

    (archive,) = pack_archive(env.job(), env.records.record(JOB), env.core.names, 0.0)

    def from_archive(packed):
        jobs = {JOB: Job(JOB, 0, -1.0)}
        list(read_head(jobs[JOB], packed, []))
        return lambda op, args: answer_question(jobs, env.records, env.core.watches, {}, op, args, 1e6, True)[
            1
        ]

    assert timeline_svg(model.refresh(from_archive(archive))) == drawing
    older = JobModel(JOB).refresh(from_archive(pack(unpack_untrusted(archive)[:8])))
    assert (older.groups[0].done, older.nodes) == (2, {})


def test_an_input_that_was_fetched_ahead_is_drawn_by_the_leaders_clock_and_is_no_run():
    env = mesh()
    first = fan_out(env, 10**8, 100)
    began = env.now
    env.wait(2.0)
    for _ in range(2):  # the second report ends no transfer
        env.receive(ONE, OBJECT_COPIED, [[[JOB, 0, 0, DIGEST]]])
    (second,) = env.take_given(1)
    env.wait(1.0)
    end(env, second)
    model = JobModel(JOB).refresh(caller(env))
    assert [(run.task, run.end, run.duration_s) for run in model.nodes[ONE].fetched] == [
        (3 - first.order.task, began + 2.0, 2.0)
    ]
    assert (model.troubled, model.span()) == ({}, (began, began + 3.0))
    drawn = texts(timeline_svg(model))
    assert {"download of inputs", f"inputs of {second.order.name} fetched ahead in 2 s"} <= set(drawn)
    assert "retry" not in drawn


def test_runs_of_an_older_node_are_counted():
    env = SchedulerEnv()
    env.submit(bag(1))
    env.done(*env.take_given())
    (note,) = texts(timeline_svg(JobModel(JOB).refresh(caller(env))))
    assert "older release" in note


def test_a_large_graph_is_collapsed_by_name():
    def drawn(submitted):
        env = SchedulerEnv()
        env.submit(submitted)
        return texts(graph_svg(JobModel(JOB).refresh(caller(env))))

    assert drawn(chain(3)).count("t") == 3
    assert "0 of 30 done" in drawn(chain(30))
    circle = [task(*[index - 1][:index], name="ab"[index % 2]) for index in range(100)]
    assert drawn(part(*circle)).count("0 of 50 done") == 2
    names = drawn(part(*[task(name="x" * length) for length in range(1, 100)]))
    assert f"0 of {99 - GROUPS_MAX} done" in names
    assert OTHERS in names


def test_boxes_of_a_column_do_not_overlap_and_long_edges_pass_between_them():
    rows, pieces = arrange([(0, 1), (0, 2), (0, 3), (1, 4), (2, 4), (0, 4)])
    assert {((0, 0), (0, 1)), ((0, 1), (4, 2))} <= set(pieces)
    boxes = sorted([rows[node, 1] for node in (1, 2, 3)])
    assert min(boxes[1] - boxes[0], boxes[2] - boxes[1]) > 0.999
    assert min([abs(rows[0, 1] - row) for row in boxes]) > 0.5


def test_the_size_of_a_timeline_does_not_grow_with_its_tasks():
    env = SchedulerEnv()
    env.submit(bag(1))
    model = JobModel(JOB).refresh(caller(env))
    runs = [Run(number / 100, 0.005, number, 1, "t", 0, RUN_DONE) for number in range(2000)]
    for number in range(50):
        model.nodes[bytes(number)] = NodeRuns(f"pi{number}")
        model.nodes[bytes(number)].slots = dict.fromkeys(range(4), runs)
    assert BARS_MAX / 2 < timeline_svg(model).count("<rect") < 1.2 * BARS_MAX


def test_the_leader_keeps_the_latest_runs_and_counts_forgotten_tasks():
    history, one = History(), Task(0, task())
    history.runs = bytearray(RUN.size * RUNS_MAX)
    history.note_lost(one, 1, ONE, 0.0, 1.0)
    assert (history.dropped, history.count()) == (RUNS_DROPPED, RUNS_MAX + 1)

    env = SchedulerEnv()
    env.submit(bag(2))
    env.done(*env.take_given())
    job = env.job()
    job.history.note_forgotten(job.tasks[0])
    job.tasks, job.counters.done, job.checkpoints.forgotten = TaskTable([job.tasks[1]]), 1, (1, 0, 1)
    assert [(group.name, group.done) for group in JobModel(JOB).refresh(caller(env)).groups] == [("t", 2)]
    # As a new leader finds it:
    job.tasks, job.counters.done, job.checkpoints.forgotten = TaskTable([]), 0, (2, 0, 2)
    groups = JobModel(JOB).refresh(caller(env)).groups
    assert [(group.name, group.done) for group in groups] == [("t", 1), ("(earlier tasks)", 1)]


def both_views(env):
    """Return (state, attempts) of each task, after checking that the page and `swarm job` agree on them."""
    model = JobModel(JOB).refresh(caller(env))
    listed = caller(env)("job", {"job": JOB})["tasks_detail"]
    views = [
        [("reused" if row.get("is_reused") else row["state"], row["attempts"]) for row in rows]
        for rows in (model.task_rows(model.states()), listed)
    ]
    assert views[0] == views[1]
    return views[0]


def test_reused_tasks_are_marked_and_an_offer_is_no_attempt():
    env = SchedulerEnv()
    for index, condition in enumerate([digest_of_inputs([]), bytes(len(DIGEST))]):
        offer = Completion(index, 1, REUSED, condition, 0.0, [output_of("old")], None)
        env.receive(ME, COMPLETIONS, [[[JOB, offer.to_wire()]]])
    env.submit(chain(2))
    end(env, *env.take_given(1))
    assert both_views(env) == [("reused", 0), ("done", 1)]
    model = JobModel(JOB).refresh(caller(env))
    assert (model.summary["reused"], model.not_reused) == (1, {1: "their inputs have changed"})
    assert "reused" in texts(graph_svg(model))


def test_frozen_and_suspended_tasks_look_so():
    env = SchedulerEnv()
    env.submit(chain(2))
    env.ask("suspend", job=JOB, task=1)
    env.take(ANSWER)
    env.join(ME, held="paused by its owner", frozen=True)
    assert both_views(env) == [("frozen", 1), ("suspended", 0)]
    env.join(ME, held="paused by its owner")
    assert both_views(env)[0] == ("running", 1)


def test_a_fan_out_is_one_box():
    env = SchedulerEnv()
    env.submit(part(*[task(name=f"resize[{n}.jpg]") for n in range(100)], task(*range(100), name="album")))
    drawing = graph_svg(JobModel(JOB).refresh(caller(env)))
    assert {"resize (100)", "album"} <= set(texts(drawing))
    assert drawing.count("data-stage") == 2


def test_a_fault_that_a_client_has_found_fails_the_job_and_travels_with_its_end():
    env = SchedulerEnv()
    env.submit(bag(1))
    env.done(*env.take_given(1))
    for text in ("an edge is missing", "a later report"):
        caller(env)(FAULT, {"job": JOB, FAULT: text})
    (row,) = folded(caller(env)("jobs", {}))
    assert (row["state"], row["reason"]) == ("failed", "an edge is missing")
    assert env.records.record(JOB).summary[FAULT] == "an edge is missing"
