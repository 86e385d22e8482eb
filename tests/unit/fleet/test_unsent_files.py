"""Commands in a lasting folder that lacks files of their workspace."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from swarm.exec.isolation.usage import children_of
from swarm.fleet.watched_run import WatchedRun
from swarm.workspace import capture, opens
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.manifest import Header, Manifest
from swarm.workspace.project import Workspace

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs seccomp")

PROJECT = """
mkdir -p data/deep many huge ../lasting; echo one > data/a; echo three > data/deep/b; : > data/empty
ln -s data/a link; ln -s data/deep down; echo own | tee state > ../lasting/state
echo true > tool; chmod +x tool
for n in $(seq 200); do echo $n > many/LONG$n; done; touch huge/x huge/y; echo huge > .swarmignore
""".replace("LONG", "n" * 200)


def run_in(folder, line, enter=None):
    done = subprocess.run(["sh", "-c", line], cwd=folder, preexec_fn=enter, capture_output=True, check=False)
    return done.stdout, done.stderr


@pytest.fixture
def service(tmp_path, monkeypatch):
    monkeypatch.setattr(capture, "WITHHELD_ENTRIES_MAX", 1)
    (tmp_path / "home").mkdir()
    run_in(tmp_path / "home", PROJECT)
    manifest, folder = tmp_path / "manifest", tmp_path / "lasting"
    manifest.write_bytes(Manifest(Header(), Workspace(tmp_path / "home").entries(), {}).packed())

    def run(line, **variables):
        watched = WatchedRun(
            folder, manifest, tmp_path / "mark", children_of(os.getpid()), run.warnings.append
        )
        return watched.run(lambda enter: run_in(folder, line, enter), variables)

    run.warnings = []
    return run


@pytest.mark.parametrize(
    "line",
    [
        "echo *; ls many; ls many | wc -l; find data -type f | sort",
        "ls -l data/a tool; stat -Lc '%s %a %Y' link down/b down/../a; [ -x tool -a -d huge ] && echo yes",
        "ls -lR data | wc -l; ls -l | wc -l",
        "cat state data/empty none; cd data/deep; realpath -e --relative-to=.. b; readlink ../../link",
        "echo new > link; cat data/a; rm data/a tool; ls . data; echo x > y; mv y down/b; cat data/deep/*",
        "mkdir data tool; rmdir many; rm -r data; ls; ln -s loop loop; cat loop",
        f"{sys.executable} -Sc \"import os; next(os.scandir('many')); print(len(os.listdir('many')))\"",
    ],
)
def test_what_needs_no_content_works_as_at_home(service, tmp_path, line):
    assert service(line) == run_in(tmp_path / "home", line)
    assert not service.warnings


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("cat data/a", "data/a"),
        ("gzip -c down/b", "data/deep/b"),
        ("cat $PWD/link", "data/a"),
        ("./tool", "tool"),
        ("mv tool moved", "tool"),
        ("mv data moved", "data"),
        ("ls huge", "huge"),
        ("[ -f huge/x ]", "huge/x"),
    ],
)
def test_a_reader_does_not_go_on_and_other_work_finds_no_placeholder(service, tmp_path, line, named):
    with pytest.raises(FileUnavailable, match=f"--with {named}$"):
        service(f"{line}; touch went-on")
    assert run_in(tmp_path / "lasting", "find . -type f")[0] == b"./state\n"


def test_an_append_and_a_command_that_cannot_be_watched_are_reported(service, monkeypatch):
    assert service("echo more >> data/a; cat data/a")[0] == b"more\n"
    assert "'data/a'" in service.warnings.pop()
    assert service("ls", SWARM_WATCH_OPENS="0")[0] == b"data\nstate\n"
    assert "--with" in service.warnings.pop()
    monkeypatch.setattr(opens, "may_gain_privileges", lambda: True)
    line = "echo >> runs; cp /bin/true own; chmod 4700 own; ./own && wc -l < runs"
    assert [service(line)[0] for _ in range(2)] == [b"2\n", b"3\n"]
    assert "setuid" in service.warnings.pop()
