"""Results by their file names and in pages, captured standard output, and tasks as users count them."""

from __future__ import annotations

from swarm.scheduler.jobs.task_pages import NodeNumbers, _outcome_of, _restore_outcome
from swarm.scheduler.leader.answers.resubmit import with_data
from swarm.scheduler.leader.status.paging import Cursor
from swarm.scheduler.leader.status.results import captured_stdout, results_of
from swarm.scheduler.leader.status.subscriptions import details_of
from swarm.wire.codec import pack
from swarm.wire.facts import Output, completion_untrusted, with_outputs, without_data
from swarm.wire.job_part import TaskSpec
from swarm.wire.messages import KIND_PROGRAM
from tests.unit.scheduler.scheduler_builder import OPTIONS, JobBuilder, data, part, task

ORDER = pack({"argv": ["x"], "stdout": 0, "outputs": {"out/a.gz": 1}, "created": 2})


def finished(*tasks, large=(), **meta):
    build = JobBuilder(part(*tasks, **meta))
    for one in build.job.tasks.values():
        if one.spec.kind == KIND_PROGRAM:
            build.finish(one.index, is_large=one.index in large)
    return build.job


def program(is_kept=True):
    return TaskSpec(KIND_PROGRAM, "p", -1, ORDER, [], 3, OPTIONS, is_kept)


def test_rows_say_what_each_output_is():
    answer = results_of(finished(program(), task(kept=True), retry_of=b"earlier", shift=2), Cursor())
    roles = [(row["role"], row["path"]) for row in answer["results"]]
    assert roles == [("stdout", ""), ("file", "out/a.gz"), ("created", ""), ("value", "")]
    assert (answer["retry_of"], answer["shift"]) == (b"earlier", 2)


def test_unstarted_programs_stay_with_a_result_wherever_it_is_kept():
    build = JobBuilder(part(program(), program()))
    clean = build.success(1)
    first, *others = clean.outputs
    lacking = with_outputs(clean, [Output(*first.fields(), ("jq",)), *others])
    build.finish(0)
    build.accept(1, completion_untrusted(without_data(lacking).to_wire()))
    numbers = NodeNumbers()
    _restore_outcome(build.task(1), _outcome_of(build.task(1), numbers), numbers)
    assert results_of(build.job, Cursor())["unstarted"] == [[1, "jq"]]
    assert with_data(build.task(1).outputs[0], 0, [clean]).unstarted == ("jq",)
    assert with_data(first.bare(), 0, [lacking]).unstarted == ()


def test_pages_end_between_tasks():
    job = finished(program(), data(), program())
    first = results_of(job, Cursor(), 0, 100)
    assert ([row["task"] for row in first["results"]], first["next"]) == ([0, 0, 0], 2)
    last = results_of(job, Cursor(), 2, 100)
    assert ([row["data"] for row in last["results"]], "next" in last) == ([b"2:0", b"2:1", b"2:2"], False)


def test_standard_output_that_is_a_result_is_a_log_row():
    job = finished(program(is_kept=False), program(), task(), large=[1])
    assert [(row["task"], row["data"]) for row in captured_stdout(job, Cursor(), None)] == [
        (0, b"0:0"),
        (1, None),
    ]
    assert [row["task"] for row in captured_stdout(job, Cursor(), 1)] == [1]


def test_numbers_skip_data_and_a_task_is_found_by_name_or_number():
    job = finished(data(), task(0, name="a"), data(), task(2, name="b"))
    for named, expected in (
        (None, [(1, 0), (3, 1)]),
        ("b", [(3, 1)]),
        ("b#1", [(3, 1)]),
        ("1", [(1, 0)]),
        ("2", []),
    ):
        rows = details_of(job, 0.0, {}, named=named)["tasks_detail"]
        assert [(row["task"], row["number"]) for row in rows] == expected
