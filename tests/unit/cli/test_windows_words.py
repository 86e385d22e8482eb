"""On Windows, only the paths of this computer are expanded or rewritten."""

import click
import pytest

from swarm.cli.windows_words import expand_path_parameters, with_slashes
from swarm.formats import file_names


@pytest.fixture(autouse=True)
def _on_windows(tmp_path, monkeypatch):
    monkeypatch.setattr(file_names, "IS_WINDOWS", True)
    monkeypatch.setenv("HOME", "/own")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "logs").mkdir()
    for name in ("go.sh", "a1.txt", "a[1].txt"):
        (tmp_path / name).touch()


def test_paths_get_slashes_and_other_words_stay():
    paths = [r".\go.sh", r"logs\{/.}.bak", r"--out=.\logs\new.txt", r"logs\{1}.txt", "logs\\"]
    assert with_slashes(paths) == [path.replace("\\", "/") for path in paths]
    others = [r"logs\.txt", r"logs\d{2}", r"logs\n", r".\.", r"\n", "\\", r"none\{}", r"s/a\/b/", r"C:\a.txt"]
    assert with_slashes(others) == others


def test_only_parameters_that_are_paths_are_expanded():
    inputs = click.Argument(["inputs"], nargs=-1, type=click.Path())
    options = [click.Option(["--save"], type=click.Path()), click.Option(["--cwd"])]
    command = click.Command("c", params=[inputs, *options])
    expand_path_parameters(command)
    given = command.make_context("c", ["--save=~/o", "--cwd=~/o", "*.sh", "a[1].txt", "~$a", "*.no"]).params
    assert given == {"save": "/own/o", "cwd": "~/o", "inputs": ("go.sh", "a[1].txt", "~$a", "*.no")}
