"""What the client of `swarm map` keeps of each item, from reading the inputs to listing the results."""

from __future__ import annotations

import gc
import re
import sys
from dataclasses import replace
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from swarm.cli.jobs.following.follow import Follower
from swarm.cli.submit import launch, map_files, map_tasks
from swarm.cli.submit import map as command
from swarm.client.jobs.graphs import new_job
from swarm.client.management.results import CREATED, STDOUT, Result, list_results
from swarm.core.errors import TaskCancelled
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import job_part_untrusted
from swarm.wire.levels import LEVEL
from swarm.wire.messages import ENCODING_RAW

ITEM_BLOCKS_MAX = 5
"""A block is an object of about 60 bytes."""
PAGE_TASKS = 50


def empty_job():
    owner = SimpleNamespace(
        environment=b"",
        shows_output=False,
        signing_key=None,
        digest_key=b"",
        wake=lambda: None,
        node_name=bytes.hex,
    )
    job = new_job(owner, "", is_session=False)
    job.builder.link.depend_on_mesh(lambda: LEVEL, lambda: 64_000)
    return job


def parts_of(job):
    while (part := job.builder.take_part(is_last=True)) is not None:
        yield part


def finish(job, task):
    outputs = [Output(digest_of(data), len(data), ENCODING_RAW, data) for data in (b"%d\n" % task, b"")]
    row = [task, 1, b"n" * 8, 0, 0.1, [output.to_wire() for output in outputs], None]
    job.on_update("running", [0, 0, 0, 0], [row], "", False)


def listing_of(job):
    def call(_op, args, _timeout_s):
        tasks = [task for task in job.table.bare if task >= args["first"]][: PAGE_TASKS + 1]
        row = {"size": 0, "encoding": ENCODING_RAW, "data": b"", "role": STDOUT, "path": ""}
        rows = [
            {**row, "task": task, "output": output, "name": job.task_name(task)}
            for task in tasks[:PAGE_TASKS]
            for output in (0, 1)
        ]
        more = {"next": tasks[-1]} if len(tasks) > PAGE_TASKS else {}
        return {"job": job.job, "state": "done", "results": rows, **more}

    return list_results(SimpleNamespace(call=call), job.job)[1]


@pytest.fixture
def run_map(tmp_path, monkeypatch):
    """Give a function that runs a map over some files, with another function in place of `launch`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SWARM_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(map_tasks, "BUNDLE_TASKS", 50)
    for module in (map_files, map_tasks):
        monkeypatch.setattr(module, "CACHED_MAX", 10)
    (tmp_path / "in").mkdir()

    def run(count, instead, repeats=100):
        for number in range(count):
            (tmp_path / f"in/{number}").write_text(f"{number:3}" * repeats)
        (tmp_path / "list").write_text("".join(f"in/{number}\n" for number in range(count)))
        monkeypatch.setattr(command, "launch", instead)
        words = ["--files", "--lines", "list", "--", "md5sum"]
        assert CliRunner().invoke(command.map_command, words, catch_exceptions=False).exit_code == 0

    return run


def test_few_objects_are_kept_for_each_item(run_map):
    retained = []

    def blocks():
        re.purge()
        gc.collect()
        return sys.getallocatedblocks()

    def measure():
        retained.append(blocks() - before)

    def follow(work, given):
        job, terminal = empty_job(), SimpleNamespace(write=lambda *_: None)
        delivery = launch._delivery(work, given, job, work.fill(job))
        measure()
        lent = [upload for part in parts_of(job) for upload in part.uploads]
        in_order = launch._InOrder(job, job.table.bare, terminal, True)
        for task in job.table.bare:
            finish(job, task)
        in_order.step(Follower(job, print))
        listing = listing_of(job)
        measure()
        assert lent
        assert [results[0].task for results in listing] == list(delivery.task_names) == list(job.table.bare)

    for count in (600, 100, 600):  # the first is for imports, and fills the folder that is described
        before = blocks()
        run_map(count, follow)
    growth = [(more - less) / 500 for less, more in zip(retained[2:4], retained[4:], strict=True)]
    assert 0 < min(growth) <= max(growth) <= ITEM_BLOCKS_MAX


def test_bundles_change_neither_the_parts_nor_the_id_of_a_job(run_map):
    def compare(work, _given):
        bundled, plain = empty_job(), empty_job()
        plain.meta.update(bundled.meta)
        plain.builder.bundle = lambda: None
        named = empty_job()
        for job in (bundled, plain, named):
            job.builder.link.part_tasks = 33
            work.fill(job)
        assert named.builder.content() == plain.builder.content()
        blobs = [part.blob for part in parts_of(bundled)]
        assert blobs == [part.blob for part in parts_of(plain)]
        tasks = [task for blob in blobs for task in job_part_untrusted(blob).tasks]
        assert [task.name for task in tasks if task.is_kept] == [f"in/{number}" for number in range(120)]
        assert [bundled.task_name(task) for task in range(len(tasks))] == [task.name for task in tasks]

    run_map(120, compare, repeats=1)


def test_output_waits_for_earlier_tasks_until_the_job_ends(run_map):
    def follow(work, _given):
        job, written = empty_job(), []
        work.fill(job)
        first, _, third, fourth = tasks = job.table.bare
        terminal = SimpleNamespace(write=lambda _stream, data: written.append(data))
        in_order = launch._InOrder(job, tasks, terminal, True)
        for task in (fourth, first, third, first):
            finish(job, task)
            in_order.step(Follower(job, print))
        assert written == [b"%d\n" % first]
        assert [task in in_order for task in tasks] == [True, False, False, False]
        job.end(TaskCancelled("by the user"))
        in_order.step(Follower(job, print))
        assert written[1:] == [b"", b"%d\n" % third, b"%d\n" % fourth]
        assert [task in in_order for task in tasks] == [True, False, True, True]

    run_map(4, follow)


@pytest.mark.parametrize("size", [10, 1_000_000], ids=["small files", "large files"])
def test_the_output_of_a_task_is_of_the_run_whose_files_are_saved(run_map, size):
    def follow(work, given):
        job, written = empty_job(), []
        work.fill(job)
        (task,) = tasks = job.table.bare
        terminal = SimpleNamespace(write=lambda _stream, data: written.append(data))
        in_order = launch._InOrder(job, tasks, terminal, True)

        in_tree = launch._delivery(work, given, job, {})

        def end_run(printed):
            tasks.settle(
                task, Output(digest_of(printed), len(printed), ENCODING_RAW, printed), has_files=True
            )

        end_run(b"lost")
        in_order.step(Follower(job, print), in_tree)
        end_run(b"saved")
        listed = b"saved" if size == 10 else b"lost"  # the fetch of large files has waited for the second run
        stdout = Result(job.job, task, 0, task, "", STDOUT, "", len(listed), ENCODING_RAW, listed)
        in_order.note_saved([stdout, replace(stdout, output=1, role=CREATED, size=size)])
        end_run(b"later")
        in_order.step(Follower(job, print), in_tree)
        assert written == [b"saved"]

    run_map(1, follow)


def test_the_output_of_a_task_without_files_is_printed_at_once(run_map):
    def follow(work, given):
        job, written = empty_job(), []
        in_tree = launch._delivery(work, given, job, work.fill(job))
        first, _ = tasks = job.table.bare
        in_order = launch._InOrder(
            job, tasks, SimpleNamespace(write=lambda _, data: written.append(data)), True
        )
        finish(job, first)
        in_order.step(Follower(job, print), in_tree)
        assert written == [b"%d\n" % first]

    run_map(2, follow)
