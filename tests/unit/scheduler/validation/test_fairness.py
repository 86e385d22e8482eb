"""Every run of a task with a quorum takes its job's turn, not only the first."""

from __future__ import annotations

import pytest

from swarm.wire.job_part import TaskOptions
from swarm.wire.validation import Validation
from tests.unit.scheduler.placement.test_shares import Mesh
from tests.unit.scheduler.scheduler_env import NODES

TWICE = TaskOptions(validation=Validation(2, 2, 1))


@pytest.mark.parametrize("options", [TWICE, TaskOptions(tags=("narrow",))], ids=["quorum", "plain"])
def test_second_runs_do_not_starve_another_user(options):
    mesh = Mesh(2, 4)
    mesh.env.join(NODES[1], cores=1.0, tags=["narrow"])
    mesh.submit("a", 24, 2.0, TWICE, submitter="ann")
    mesh.run(13.0)  # the wide node has answered all, and the second runs wait for the narrow one
    mesh.submit("b", 1, 2.0, options, submitter="bob")
    mesh.run(7.0)
    assert [mesh.env.job(letter * 10).end.verdict for letter in (b"a", b"b")] == ["", "done"]


def test_second_runs_are_not_starved_by_another_user():
    mesh = Mesh(2, 1)
    mesh.submit("a", 40, 1.0, submitter="ann")
    mesh.run(3.0)
    mesh.submit("b", 4, 1.0, TWICE, submitter="bob")
    mesh.run(14.0)
    assert mesh.env.job(b"b" * 10).end.verdict == "done"
