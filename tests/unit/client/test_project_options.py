"""Reading ``[tool.swarm]``, and what the file cannot do by itself."""

import pytest

from swarm.client.console import stderr
from swarm.client.project.options import ProjectOptions, project_options
from swarm.core.errors import ConfigError

TABLE = """
[tool.swarm]
with = ["data", "absent"]
env = ["MODE=a=b", "REGION", "UNSET"]
reuse = true
timeout = "1m"
"""


@pytest.fixture
def root(tmp_path, monkeypatch):
    (folder := tmp_path / "project" / "data").mkdir(parents=True)
    monkeypatch.chdir(folder.parent)
    monkeypatch.setenv("REGION", "north")
    monkeypatch.setattr(stderr, "_told", set())
    return folder.parent


def read(root, lines, *given):
    (root / "pyproject.toml").write_text(f"[tool.swarm]\n{lines}\n")
    return project_options(*given)


@pytest.mark.parametrize(
    "data", [TABLE.encode(), TABLE.replace("\n", "\r\n").encode("utf-8-sig"), TABLE.encode("utf-16")]
)
@pytest.mark.parametrize("folder", [".", "data"])
def test_the_table_means_the_same_however_it_is_saved_and_in_a_subfolder(root, monkeypatch, data, folder):
    (root / "pyproject.toml").write_bytes(data)
    monkeypatch.chdir(root / folder)
    variables = {"MODE": "a=b", "REGION": "north"}
    assert project_options() == ProjectOptions((root / "data",), variables, True, {"timeout_s": "1m"})


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("retires = 2", "unknown key 'retires'; did you mean 'retries'?"),
        ("tags = []", "did you mean 'tag'?"),
        ("zzz = 1", "it has with, env, reuse"),
        ('reuse = "yes"', "true or false"),
        ("memory = 2", "write 2G"),
        ("retries = -1", "whole number"),
        ("timeout = 07:30:00", "timeout"),
        ("tag = 3", "tags"),
        ("with = [1]", "a list such as"),
        ('env = {A = "1"}', "a list such as"),
        ('env = ["=1"]', "no variable"),
        ('env = ["SWARM_MESH=other"]', "a setting of the computer"),
        ("with = [", "not valid TOML"),
    ],
)
def test_a_fault_is_named_with_the_file(root, line, words):
    with pytest.raises(ConfigError) as raised:
        read(root, line)
    assert words in str(raised.value)
    assert str(root / "pyproject.toml") in str(raised.value)


def test_a_file_that_is_not_for_swarm_may_be_faulty(root):
    (root / "pyproject.toml").write_bytes(b"name = {{ template }} \xe9")
    assert project_options() == ProjectOptions()


def test_the_file_of_a_home_folder_or_beyond_the_repository_does_not_count(root, monkeypatch):
    assert read(root, "reuse = true").reuse
    (root / "data/.git").mkdir()
    monkeypatch.chdir(root / "data")
    assert not project_options().reuse
    monkeypatch.chdir(root)
    monkeypatch.setenv("HOME", str(root))
    assert not project_options().reuse


@pytest.mark.parametrize("name", ["../keys", "~/keys", "{outside}", "link", "data", "."])
def test_nothing_outside_the_project_is_sent(root, monkeypatch, capsys, name):
    (outside := root.parent / "keys").mkdir()
    monkeypatch.setenv("HOME", str(root.parent))
    (root / "link").symlink_to(outside)
    (root / "inner").mkdir()
    (root / "inner/deep").symlink_to(outside)
    (root / "data/inner").symlink_to(root / "inner")
    line = f"with = '{name.format(outside=outside)}'"
    assert read(root, line, [root / name.format(outside=outside).replace("~", "..")]).paths == ()
    assert capsys.readouterr().err == ""
    assert read(root, line).paths == ()
    assert "leads out of the project" in capsys.readouterr().err


def test_no_secret_variable_is_sent(root, monkeypatch, capsys):
    monkeypatch.setenv("API_TOKEN", "abc")
    monkeypatch.setenv("DATABASE", "postgres://ana:word@host/db")
    assert read(root, 'env = ["API_TOKEN", "DATABASE"]', (), ["DATABASE"]).variables == {}
    (line,) = capsys.readouterr().err.splitlines()
    assert "--env API_TOKEN" in line
