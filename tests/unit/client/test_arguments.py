"""What arguments of tasks may be: large values given again, outputs of tasks that are not submitted yet."""

from __future__ import annotations

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.wire.job_part import job_part_untrusted
from tests.unit.client.client_harness import FakeOwner, call, take


@pytest.fixture
def job() -> ClientJob:
    return ClientJob(b"j" * 10, {}, FakeOwner())


def test_equal_large_arguments_of_later_parts_travel_once_too(job: ClientJob) -> None:
    uploads = 0
    for number in range(10):
        future = call(job, max, "x" * 100_000, str(number))
        part = job.builder.take_part()
        assert part is not None
        uploads += len(part.uploads)
        assert job_part_untrusted(part.blob).tasks[-1].inputs == [1, 0]
        del future
    assert uploads == 1
    program = job.builder.add_task(swarm.program("wc", stdin=b"x" * 100_000))
    assert take(job).tasks[-1].inputs == [program.task - 1, 0], "bytes are no text"


def test_outputs_of_tasks_not_submitted_yet_are_arguments(job: ClientJob) -> None:
    compiled = swarm.program(["cc", "-c", "a.c"], inputs={"a.c": b"int a;"}, outputs=["a.o"])
    halves = swarm.task(divmod, 7, 2, outputs=["quotient", "rest"])
    linked = swarm.program(["ld", compiled["a.o"]], inputs={"n": halves["rest"]}, stdin=compiled["stdout"])
    future = job.builder.add_task(swarm.task(max, [halves[1]], {"k": compiled[1]}, linked))
    tasks = take(job).tasks
    number = {task.name: index for index, task in enumerate(tasks)}
    assert [task.name for task in tasks].count("cc") == 1
    assert tasks[number["ld"]].inputs == [number["cc"], 1, number["cc"], 0, number["divmod"], 1]
    assert tasks[future.task].inputs == [number["divmod"], 1, number["cc"], 1, number["ld"], 0]


def test_outputs_that_are_not_there(job: ClientJob) -> None:
    program = swarm.program("cc", outputs=["a.o"], stream=True)
    with pytest.raises(KeyError, match=r"task 'cc' has no output 'b.o'; it has a.o"):
        program["b.o"]
    assert repr(program[0]) == "<output 'a.o' of <program cc, not submitted>>"
    with pytest.raises(KeyError, match="it has only its result"):
        swarm.task(max, 1, 2)[0]
    with pytest.raises(TypeError, match="not iterable"):
        list(swarm.task(divmod, 7, 2, outputs=2))  # type: ignore[call-overload]  # what is tested
