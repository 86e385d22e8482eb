"""What a Python task gets and gives on a real node: outputs by name, files, and what it knows of itself."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import swarm


@pytest.fixture(scope="module")
def mesh() -> Iterator[swarm.Mesh]:
    with swarm.local(nodes=1, cores=1) as opened:
        yield opened


def failure(future: swarm.Future[Any]) -> str:
    with pytest.raises(swarm.TaskFailed) as caught:
        future.result(timeout=60)
    return str(caught.value)


def test_outputs_have_names(mesh: swarm.Mesh) -> None:
    def give(value: object) -> object:
        return value

    both: list[object] = [{"right": 2, "left": 1}, [1, 2]]
    for value in both:
        future = mesh.submit(give, value, outputs=["left", "right"])
        assert (future["left"].result(timeout=60), future["right"].result(timeout=60)) == (1, 2)
    assert mesh.submit(give, {"one": 5}, outputs=["one"]).result(timeout=60) == 5
    wrong: list[tuple[object, Any, str]] = [
        ([1, 2, 3], ["left", "right"], "should return 2 outputs (left, right), got 3"),
        ({"left": 1}, ["left", "right"], "got a mapping with 'left'"),
        ("ab", 2, "'give' should return 2 outputs, got one value of type str"),
    ]
    for value, outputs, text in wrong:
        assert text in failure(mesh.submit(give, value, outputs=outputs))
    shared = mesh.put([1])
    future = mesh.submit(lambda: {"a": shared, "b": 0}, outputs=["a", "b"])
    assert future["a"].result(timeout=60) == [1]


def test_a_task_knows_itself_and_notes_lines(mesh: swarm.Mesh) -> None:
    def look(fails: bool) -> tuple[str, int, int, str]:
        me = swarm.this_task()
        me.note("read %d lines", 3)
        me.note("100% done")
        if fails:
            raise ValueError("no")
        return me.name, me.number, me.attempt, me.node

    future = mesh.submit(look, False, name="looking")
    assert future.result(timeout=60) == ("looking", future.task, 1, "local-1")
    about = mesh.info(future)
    assert (about["state"], about["node"], about["notes"]) == ("done", "local-1", "read 3 lines\n100% done")
    bad = mesh.submit(look, True)
    assert failure(bad).endswith("ValueError: no\nread 3 lines\n100% done")
    assert mesh.info(bad)["notes"] == about["notes"]
    assert swarm.this_task().name == ""


def test_an_error_that_takes_no_notes_is_told_without_them(mesh: swarm.Mesh) -> None:
    def fail() -> None:
        swarm.this_task().note("before")
        error = ValueError("no")
        error.__notes__ = 7  # type: ignore[assignment]  # as a careless library might
        raise error

    assert "ValueError: no" in failure(mesh.submit(fail))


def test_arguments_as_files(mesh: swarm.Mesh) -> None:
    def read(path: Path, changes: bool = False) -> tuple[bytes, bool]:
        if changes:
            with path.open("ab") as file:
                file.write(b"!")
        return path.read_bytes()[-2:], path.name in os.listdir()  # noqa: PTH208 - functions travel alone

    large = mesh.put(b"x" * 300_000)
    assert mesh.submit(read, swarm.as_file(large)).result(timeout=60) == (b"xx", False)
    assert mesh.submit(read, swarm.as_file(large, write=True), True).result(timeout=60) == (b"x!", False)
    assert "rea" in failure(mesh.submit(read, swarm.as_file(large), True))  # read-only, or not permitted
    assert mesh.submit(len, large).result(timeout=60) == 300_000
    folder = swarm.as_file({"a": "1", "b/c": b"2"})
    assert mesh.submit(lambda path: sorted(os.listdir(path)), folder).result(timeout=60) == ["a", "b"]  # noqa: PTH208 - as above
    assert "a file holds bytes or text" in failure(mesh.submit(read, swarm.as_file(mesh.put([1]))))


def test_outputs_made_one_by_one_still_have_the_files(mesh: swarm.Mesh) -> None:
    def halves(path: Path) -> Iterator[bytes]:
        yield path.read_bytes()[:1]
        yield path.read_bytes()[1:]

    for function in (halves, lambda path: map(Path.read_bytes, [path, path])):
        future = mesh.submit(function, swarm.as_file(b"abc"), outputs=2)
        assert future[0].result(timeout=60) in (b"a", b"abc")
        assert future[1].result(timeout=60) in (b"bc", b"abc")


def test_temporary_files_go_with_the_executor(mesh: swarm.Mesh) -> None:
    def leave(dies: bool) -> str:
        place = tempfile.mkdtemp()
        if dies:
            os.kill(os.getpid(), 9)
        return place

    place = Path(mesh.submit(leave, False).result(timeout=60))
    assert place.is_dir()
    assert "SIGKILL" in failure(mesh.submit(leave, True))
    assert mesh.submit(leave, False).result(timeout=60)
    assert not place.exists()
