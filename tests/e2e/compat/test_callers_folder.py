"""On an embedded mesh, joblib and the Executor work in the caller's current directory."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

import swarm


def with_executor(mesh, function):
    with mesh.get_executor() as executor:
        return executor.submit(function).result(60)


def with_joblib(_mesh, function):
    joblib = pytest.importorskip("joblib")
    pytest.importorskip("swarm.compat.joblib").register()
    return joblib.Parallel(2, backend="swarm")([joblib.delayed(function)()])[0]


@pytest.mark.parametrize("run", [with_executor, with_joblib])
def test_relative_paths_are_the_callers(mesh, run, tmp_path, monkeypatch):
    for name in ("first", "é second"):
        (tmp_path / name).mkdir()
        monkeypatch.chdir(tmp_path / name)
        Path("in").write_text(name)
        run(mesh, lambda: Path("out").write_text(Path("in").read_text()))
        assert mesh.gather([mesh.submit(os.listdir) for _ in range(4)]) == [os.listdir()] * 4  # noqa: PTH208
        assert Path("out").read_text() == name
    with pytest.raises(FileNotFoundError) as caught:
        run(mesh, lambda: Path("missing").read_text())
    assert "localfiles" not in str(caught.value.__cause__)


def test_a_working_dir_comes_first(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with swarm.local(nodes=1, environment={"working_dir": "."}) as mesh:
        assert with_executor(mesh, Path.cwd) != tmp_path
