"""A result replaces only the version that its task had, however often and from wherever it is saved."""

from __future__ import annotations

import io
import os
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from swarm.cli.jobs.saving.delivery import Delivery
from swarm.client.management.results import CREATED, Result, list_results
from swarm.serialization.folders.directories import pack_directory, write_mapping
from swarm.trees.originals import (
    DELETED,
    Original,
    digest_and_size,
    original_of,
    pack_originals,
    read_originals,
)
from swarm.wire.messages import ENCODING_DIRECTORY


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("SWARM_HOME", str(tmp_path / "home"))
    return Path.cwd()


def result(task, had, left, job=b"j"):
    """Return the result of a task that was sent the files `had` and ended with `left`."""
    with tempfile.TemporaryDirectory() as scratch:
        write_mapping(left, folder := Path(scratch, "task"))
        sent = {name: digest_and_size(io.BytesIO(text.encode())) for name, text in had.items()}
        originals = {
            name: original_of(folder / name, *one) if name in left else Original(*one, DELETED)
            for name, one in sent.items()
        }
        pack_directory(folder, Path(scratch, "tar"), pack_originals(originals))
        data = Path(scratch, "tar").read_bytes()
    return [
        Result(
            job,
            task,
            0,
            task,
            f"t{task}",
            CREATED,
            "",
            len(data),
            ENCODING_DIRECTORY,
            data,
            origins=(str(Path.cwd()),),
        )
    ]


def save(*tasks, into=".", **more):
    Delivery(into and Path(into), None, False, True, is_tree=bool(into), **more).deliver(None, list(tasks))


def texts(root="."):
    return {str(path.relative_to(root)): path.read_text() for path in Path(root).rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("start", "into"), [(".", "."), (".", "../link"), ("..", "project"), ("..", "link/")]
)
def test_unsent_and_edited_files_are_kept_by_whatever_path_the_folder_is_named(project, start, into):
    write_mapping({"sent": "1", "edited": "2", "unsent": "1"}, project)
    Path("../link").symlink_to(project)
    task = result(0, {"sent": "1", "edited": "1"}, dict.fromkeys(["sent", "edited", "unsent"], "new"))
    os.chdir(start)
    for _ in range(2):
        save(task, into=into)
        assert texts(project) == {
            "sent": "new",
            "edited": "2",
            "edited.t0": "new",
            "unsent": "1",
            "unsent.t0": "new",
        }


def test_a_task_cannot_replace_the_input_of_another(project):
    write_mapping({"a": "A", "b": "B"}, project)
    save(result(0, {"a": "A"}, {"a": "0", "b": "0"}), result(1, {"b": "B"}, {"b": "1"}))
    assert texts() == {"a": "0", "b": "1", "b.t0": "0"}


@pytest.mark.parametrize("into", [".", "results"])
def test_appends_are_all_kept_once(project, into):
    tasks = [result(task, {"log": "old\n"}, {"log": "old\nrow\n"}) for task in range(3)]
    write_mapping({"log": "old\n"}, project)
    for count in (1, 3, 3):
        save(*tasks[:count], into=into)
        assert texts(into) == {"log": "old\n" + "row\n" * count}
    write_mapping({"log": "old\n"}, project)  # the user restores the file, and saves again
    save(*tasks, into=into)
    assert Path("log").read_text() == "old\n"


def test_a_task_that_a_retry_has_run_again_appends_only_once(project):
    def call(_operation, question, _timeout_s):
        (own,) = result(0, {"log": "old\n"}, {"log": "old\nrow\n"})
        row = {"task": 0, "output": 0, "name": "t", "role": CREATED, "path": "", "data": own.data}
        row |= {"size": own.size, "encoding": own.encoding}
        retry = {"retry_of": b"1" * 10, "shift": 0} if question["job"] == b"2" * 10 else {}
        return {"job": question["job"], "state": "done", "results": [row], **retry}

    write_mapping({"log": "old\n"}, project)
    for job in (b"1" * 10, b"2" * 10):
        listing = list_results(SimpleNamespace(call=call), job)[1]
        delivery = Delivery(Path(), None, False, True, is_tree=True, is_resumed=True)
        delivery.expect(listing)
        delivery.deliver(None, listing)
        assert texts() == {"log": "old\nrow\n"}


def test_an_append_to_a_rewritten_file_is_saved_beside_it(project):
    write_mapping({"log": "mine\n"}, project)
    save(result(0, {"log": "old\n"}, {"log": "old\nrow\n"}))
    assert texts() == {"log": "mine\n", "log.t0": "old\nrow\n"}


def test_a_folder_of_results_is_overwritten(project):
    write_mapping({"results/a": "old"}, project)
    save(result(0, {}, {"a": "new"}), into="results")
    assert texts("results") == {"a": "new"}


def test_only_the_version_that_a_task_deleted_is_deleted(project):
    write_mapping({"a": "1", "b": "2"}, project)
    save(result(0, {"a": "1", "b": "1"}, {}))
    assert texts() == {"b": "2"}


@pytest.mark.parametrize(
    "text", ["", "[]", '{"originals":1}', '{"originals":{"a":["",1e999,0,0]}}', "[" * 9999]
)
def test_other_comments_have_no_originals(text):
    assert read_originals(text) == {}
