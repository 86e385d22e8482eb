"""The commands of a plain map stop rarely, and reach a setuid program without starting again."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux traces")

EXECUTOR = """
import os, subprocess, sys, types
from pathlib import Path
from swarm.exec.runtime.workspace import plain_commands
from swarm.workspace import opens, tracer

def logged(*call):
    with open(stops, "ab") as file:
        file.write((path := opens.given_path(*call)) + b"\\n")
    return path

stops, tracer.given_path = Path("stops").absolute(), logged
opens.may_gain_privileges = lambda: True  # as for a user other than root
plain_commands.current.attempt = types.SimpleNamespace(job="job")
plain_commands.progress_reporting.note = len
traced = plain_commands.PlainCommands(Path("node"))
traced.watcher.begin_command(os.getcwd(), os.getcwd(), os.get_exec_path(), [])
traced.traced(lambda: subprocess.Popen(sys.argv[1], shell=True)).wait()
traced.check_command()
"""


def run(folder, line):
    return subprocess.check_output([sys.executable, "-c", EXECUTOR, line], cwd=folder, text=True, timeout=120)


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="it is about glibc")
def test_the_files_of_the_locale_cause_no_stop_and_those_of_the_program_do(tmp_path):
    run(tmp_path, f"export LC_ALL=C.UTF-8; cat a; sed p b; {sys.executable} -Sc 'open(\"c\")'")
    stops = (tmp_path / "stops").read_text().split()
    assert {"a", "b", "c"} <= {*stops}
    assert not [path for path in stops if path.endswith("LC_CTYPE")]


def test_a_setuid_program_has_its_rights_and_nothing_is_repeated(tmp_path):
    if os.geteuid() or os.statvfs(tmp_path).f_flag & os.ST_NOSUID:
        pytest.skip("making a setuid program needs root")
    shutil.copy(shutil.which("env"), tmp_path / "other")
    os.chown(tmp_path / "other", 4321, -1)
    (tmp_path / "other").chmod(0o4755)
    line = """
    echo once; ./other id -u; echo piped | ./other cat; A='b c' ./other printenv A
    ./other sh -c 'echo $0 >&7; exit 3' 'd e' 7>&1; echo $?
    mkdir sub; cd sub; basename $(../other pwd)
    mkfifo ready; ../other sh -c 'echo; exec sleep 99' >ready & read _ <ready; kill $!; wait $!; echo $?
    """
    assert run(tmp_path, line).splitlines() == ["once", "4321", "piped", "b c", "d e", "3", "sub", "143"]
