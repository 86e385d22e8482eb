"""What `swarm python` starts, and what it says of work that is no pool. No mesh is needed."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

BUSY = "[sys.executable, '-c', 'sum(range(10**7))']"
KINDS = {
    "multiprocessing.Process": "import multiprocessing as mp; mp.Process(target=int).start()",
    "Process is": "import multiprocessing as mp; mp.get_context('spawn').Process(target=int).start()",
    "of multiprocess ": "import multiprocess; p = multiprocess.Pool(1); p.close(); p.join()",
    "of pathos ": "from pathos.pools import ProcessPool; p = ProcessPool(1); p.close(); p.join()",
    "commands": f"import subprocess as s, sys, threading as t; t.Thread(target=s.run, args=[{BUSY}]).start()",
    "threads": "from concurrent.futures import ThreadPoolExecutor as E; E().submit(int)",
    "spreads only": "import multiprocessing.popen_fork, subprocess, threading",
}


def run(folder, *words):
    variables = os.environ | {"PYTHONWARNINGS": "ignore", "PATH": f"{folder}/bin:/usr/bin:/bin"}
    command = [sys.executable, "-m", "swarm", "python", *words]
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("kind", KINDS)
def test_the_last_line_names_work_that_is_not_spread(tmp_path, kind):
    if kind.startswith("of "):
        pytest.importorskip("multiprocess")
    (line,) = run(tmp_path, "-c", KINDS[kind]).stderr.splitlines()
    assert kind in line
    assert "ProcessPoolExecutor" in line


def test_a_console_script_runs_unless_a_program_has_its_name(tmp_path):
    (tmp_path / "pytest").mkdir()
    for options in ([], ["--remote", "-u", "-W", "ignore"]):
        assert pytest.__version__ in run(tmp_path, *options, "pytest", "--version").stdout
    (tmp_path / "pytest/__main__.py").write_text("print('folder')")
    (tmp_path / "swarm").write_text("print('file')")
    assert [run(tmp_path, name).stdout for name in ("pytest", "swarm")] == ["folder\n", "file\n"]


@pytest.mark.parametrize(("start", "cure"), [("/bin/sh", "swarm map"), ("/other/python", "pip")])
def test_another_command_is_refused_in_one_line(tmp_path, start, cure):
    (tool := tmp_path / "bin/tool").parent.mkdir()
    tool.write_text(f"#!{start}\n")
    tool.chmod(0o755)
    done = run(tmp_path, "tool")
    (line,) = done.stderr.splitlines()
    assert (done.returncode, str(tool) in line, cure in line) == (2, True, True)
