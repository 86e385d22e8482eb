"""The small tasks that come with swarm, and their names in workflow files."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarm import builtins
from swarm.builtins import concat, load, load_directory, make_directory, sleep, slice_directory, store
from swarm.client.jobs.graphs import import_function
from swarm.core.errors import ConfigError


def test_bytes_in_and_out(tmp_path: Path) -> None:
    everything = bytes(range(256))
    assert concat(everything, "é", b"\0") == everything + b"\xc3\xa9\0"
    assert concat() == b""
    assert sleep(0, "x") == "x"
    path = str(tmp_path / "file")
    assert store(everything, path) == path
    assert load(path) == everything
    assert [file.name for file in tmp_path.iterdir()] == ["file"]
    with pytest.raises(TypeError, match="part 1 is a int"):
        concat(b"", 1)  # type: ignore[arg-type] # what is wrong is the point


def test_paths_are_absolute_and_exist(tmp_path: Path) -> None:
    for function in (load, load_directory):
        with pytest.raises(ValueError, match=r"absolute path of the node that runs it, not 'a/b'"):
            function("a/b")
        with pytest.raises(OSError, match="nothing"):
            function(str(tmp_path / "nothing"))
    with pytest.raises(ValueError, match="absolute"):
        store(b"", "file")


def test_directories(tmp_path: Path) -> None:
    made = make_directory({"a": b"1", "in/b": "2", "in/deep": {"c": b"3", "d/e": b"4"}})
    assert made == {"a": b"1", "in/b": b"2", "in/deep/c": b"3", "in/deep/d/e": b"4"}
    assert slice_directory(made, "a") == b"1"
    assert slice_directory(made, "in/deep/") == {"c": b"3", "d/e": b"4"}
    assert slice_directory(made, ".") == made
    with pytest.raises(KeyError, match="nothing at 'i'"):
        slice_directory(made, "i")
    for path in ("/x", "../x", "a/../../x"):
        with pytest.raises(ValueError, match="leads out"):
            make_directory({path: b""})
    with pytest.raises(ValueError, match="two files"):
        make_directory({"a/b": b"", "a": {"b": b""}})
    for name, data in made.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(data)
    assert load_directory(str(tmp_path)) == made


def test_short_names_in_workflows(tmp_path: Path) -> None:
    for name in builtins.__all__:
        assert import_function(name, tmp_path) is getattr(builtins, name)
    with pytest.raises(ConfigError, match=r"without a module there are concat, load,"):
        import_function("os", tmp_path)
