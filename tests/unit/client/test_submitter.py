"""`mesh.options` applied to programs and tasks that were built before."""

from __future__ import annotations

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.client.submitter import Submitter
from swarm.core.errors import ConfigError, LocalProtocolError
from tests.unit.client.client_harness import FakeOwner, take


class Session:
    def __init__(self):
        self.job = ClientJob(b"j" * 10, {}, FakeOwner())
        self.task_defaults = {}

    def add_work(self, add, *arguments):
        return add(self.job.builder, *arguments)

    def options(self, **options):
        return Submitter(self, options)


@pytest.mark.parametrize(
    "build",
    [
        lambda **own: swarm.program(["cat"], **own)(stdin=b"other input"),
        lambda **own: swarm.task(abs, -1, **own),
        lambda **own: swarm.remote(**own)(abs)(-1),
        lambda **own: swarm.executor("images").call("shrink", **own),
    ],
    ids=["program", "task", "remote", "executor"],
)
def test_options_replace_those_of_the_same_name(build):
    mesh, work = Session(), build(retries=3, memory="1M", name="own")
    future = mesh.options(quorum=2, memory="2M").submit(work)
    spec = take(mesh.job).tasks[future.task]
    assert (spec.name, spec.options.retries, spec.options.memory_bytes) == ("own", 3, 2_000_000)
    assert (spec.options.validation.quorum, spec.options.validation.errors_max) == (2, 3)
    assert (work.options.validation, work.options.memory_bytes) == (None, 1_000_000)


def test_each_submission_is_a_run_and_arguments_stand_for_the_last():
    mesh, work = Session(), swarm.program(["cc"], outputs=["a.o"])
    runs = [mesh.options(tags=[tag], name=tag).submit(work) for tag in ("x", "y")]
    user = mesh.options().submit(len, work["a.o"])
    tasks = take(mesh.job).tasks
    assert [(tasks[run.task].name, tasks[run.task].options.tags) for run in runs] == [
        ("x", ("x",)),
        ("y", ("y",)),
    ]
    assert tasks[user.task].inputs == [runs[1].task, 1]


def test_other_tags_leave_a_call_on_the_nodes_of_its_executor():
    mesh = Session()
    future = mesh.options(tags=["fast"]).submit(swarm.executor("images", tags=["slow"]).call("shrink"))
    assert take(mesh.job).tasks[future.task].options.tags == ("executor=images", "fast")


def test_what_cannot_be_changed_is_refused():
    mesh, work = Session(), swarm.program(["cat"])
    with pytest.raises(ConfigError, match="has its outputs already"):
        mesh.options(outputs=2).submit(work)
    with pytest.raises(LocalProtocolError, match="has its arguments already"):
        mesh.options(retries=1).submit(work, "a.txt")
    for function in (work, lambda: 1):
        with pytest.raises(ConfigError, match="detached is an option of spawn"):
            mesh.options(detached=True).submit(function)
