"""Patterns select what bash selects, in the mesh and on a local disk."""

import subprocess

import pytest

from swarm.patterns import expand_choices, local_glob, matches

NAMES = ["d1", "d2", "d^", "d[", "d]", "d[1]", "d{1}", "d,", "e1"]


@pytest.mark.parametrize(
    "pattern",
    ["d[^1]", "d[!1]", "d[1^]", "d[[^]", "d[^]]", "?[0-9]", "{d{1,2},e*}", r"d\[1\]", r"d\{*", r"d{\,,1}"],
)
def test_as_bash(pattern, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in NAMES:
        (tmp_path / name).touch()
    expected = sorted(subprocess.check_output(["bash", "-c", f"echo {pattern}"], text=True).split())
    choices = expand_choices(pattern)
    assert sorted(name for one in choices for name in local_glob(one)) == expected
    assert sorted(name for one in choices for name in NAMES if matches([one], [name])) == expected


def test_hadoop_takes_braces_with_one_choice():
    assert expand_choices("d{1}.txt") == ["d1.txt"]
