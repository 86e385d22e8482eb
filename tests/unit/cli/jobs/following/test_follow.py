"""A command that loses the mesh while it follows a job."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from swarm.cli.jobs.following.follow import Follower
from swarm.client.jobs.job import ClientJob
from swarm.core.errors import ConnectionLost
from swarm.core.ids import JOB_ID_SIZE, short


@pytest.mark.parametrize("is_accepted", [True, False])
def test_a_job_that_the_mesh_has_is_named(is_accepted, capsys):
    owner = SimpleNamespace(
        environment=b"", shows_output=False, signing_key=None, digest_key=b"", wake=lambda: None
    )
    job = ClientJob(bytes(JOB_ID_SIZE), {}, owner)
    follower = Follower(job, print)
    if is_accepted:
        job.counts = (3, 1, 0, 1)
    job.fail(ConnectionLost("no node answers"))
    with pytest.raises(ConnectionLost):
        follower.wait()
    assert (f"`swarm attach {short(job.job)}`" in capsys.readouterr().err) == is_accepted
