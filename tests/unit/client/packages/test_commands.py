"""What is sent ahead for a command line."""

from __future__ import annotations

import shlex

import pytest

from swarm.client.packages.commands import needs_of_command
from swarm.client.specs.source.module_script import module_payload
from swarm.core.errors import ConfigError


@pytest.mark.parametrize(
    ("line", "needs"),
    [
        ("serve --bind host:80 shop.web:app", {"?lab.cli", "~shop.web"}),
        ("sh -c 'date|timeout 5 serve'", {"~lab.cli"}),
        ("python3 -m shop", {"?shop.__main__"}),
        ("python -m http.server", set()),
        ("git commit -m plugin ./serve swarm", set()),
    ],
)
def test_the_modules_that_a_command_starts(tmp_path, monkeypatch, line, needs):
    (tmp_path / "lab-1.0.dist-info").mkdir()
    points = "[console_scripts]\r\nserve = lab.cli:main [web]\r\n[others]\r\nplugin = lab.more"
    (tmp_path / "lab-1.0.dist-info/entry_points.txt").write_text(points)
    monkeypatch.syspath_prepend(tmp_path)
    assert needs_of_command(shlex.split(line)) == needs


@pytest.mark.parametrize("name", ["job.py", "src/job", "", ".job", 'a"b'])
def test_a_file_is_no_module(name):
    with pytest.raises(ConfigError, match="-m takes"):
        module_payload(name, [])
