"""Input files stay on the disk until they are sent."""

from __future__ import annotations

import tracemalloc

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.client.specs.local_inputs import read_input
from swarm.core.errors import ConfigError
from tests.unit.client.client_harness import FakeOwner


def job_with(contents):
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    for content in contents:
        job.builder.add_task(swarm.program(["cat", "f"], inputs={"f": content}))
    return job


def test_files_are_not_held_in_memory_and_make_the_same_job_as_their_bytes(tmp_path):
    paths = [tmp_path / str(number) for number in range(100)]
    for number, path in enumerate(paths):
        path.write_bytes(bytes([number]) * (60_000 if number else 5_000_000))
    job_with([read_input(paths[1])])  # for its imports
    tracemalloc.start()
    try:
        job = job_with(map(read_input, paths))
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()
    whole = job_with([path.read_bytes() for path in paths])
    assert job.builder.content() == whole.builder.content()
    assert job.builder.take_part().blob == whole.builder.take_part().blob


def test_a_file_that_changes_before_it_is_sent_is_named(tmp_path):
    (tmp_path / "log").write_text("one")
    job = job_with([read_input(tmp_path / "log")])
    (tmp_path / "log").write_text("one more")
    with pytest.raises(ConfigError, match="log' changed while it was being sent"):
        job.builder.take_part()
