"""Traced commands reach a setuid program without starting again."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

import pytest

from tests.unit.workspace.test_traces import TRACER

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux traces")

EXECUTOR = """
import os, subprocess, sys

opens.may_gain_privileges = lambda: True  # as for a user other than root
watcher, traced = start_tracer()
watcher.begin_command(os.getcwd(), os.getcwd(), os.get_exec_path(), [])
traced(lambda: subprocess.Popen(sys.argv[1], shell=True)).wait()
watcher.raise_failure()
"""


def run(folder, line):
    return subprocess.check_output(
        [sys.executable, "-c", TRACER + EXECUTOR, line], cwd=folder, text=True, timeout=120
    )


@pytest.mark.skipif(not hasattr(os, "memfd_create"), reason="this build of Python cannot make the proxy")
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
