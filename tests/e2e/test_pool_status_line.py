"""The status line of pools, as a real terminal shows it."""

import os
import shlex
import shutil
import signal
import subprocess
import sys

import pytest

from tests.mesh_processes import wait_for

PROGRAM = """
import os, pathlib, threading, time
from swarm.pools.progress import hide_progress, show_progress
def show():
    while not over.wait(0.003):
        show_progress(3, 1000, 12.0, ["pi1", "pi\\x1b2"])
print("\\n" * 20 + "begin")
show_progress(0, None, None, [])
over = threading.Event()
(thread := threading.Thread(target=show)).start()
if not os.fork():
    for number in range(30):
        for piece in ("50%", "\\rline ", f"{number}\\n"):
            os.write(1, piece.encode()), time.sleep(0.002)
    os._exit(0)
os.wait()
pathlib.Path("pid").write_text(str(os.getpid()))
input("name? ")
over.set(), thread.join(), hide_progress(), hide_progress()
"""


@pytest.mark.skipif(not shutil.which("tmux"), reason="needs tmux")
@pytest.mark.parametrize("is_killed", [False, True])
def test_the_output_is_whole_and_the_terminal_is_restored(tmp_path, is_killed):
    def tmux(*words):
        return subprocess.check_output(["tmux", "-S", "./s", "-f/dev/null", *words], cwd=tmp_path, text=True)

    def shown():
        return tmux("capture-pane", "-p", "-S-").partition("begin\n")[2]

    (tmp_path / "job.py").write_text(PROGRAM)
    line = shlex.join([sys.executable, "-Wignore", "job.py"])
    tmux("new-session", "-d", "-x80", "-y10", "sh", "-c", f"{line}; read line")
    try:
        wait_for(lambda: "name?" in shown(), 60.0)
        tmux("send-keys", "Ada")
        # One look, since the next may find the status half drawn.
        screen = wait_for(lambda: "name? Ada" in (text := shown()) and "pi1, pi?2" in text and text, 60.0)
        *lines, status = screen.splitlines()
        assert lines == [*[f"line {number}" for number in range(30)], "name? Ada"]
        assert "3 of 1,000" in status
        if is_killed:
            os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)
        else:
            tmux("send-keys", "Enter")
        region = ("display-message", "-p", "#{scroll_region_lower}")
        wait_for(lambda: tmux(*region) == "9\n" and "swarm" not in shown(), 60.0, "the restored terminal")
        assert shown().startswith("\n".join(lines))
    finally:
        tmux("kill-server")


def test_a_pipe_gets_nothing(tmp_path):
    words = [sys.executable, "-Wignore", "-c", PROGRAM]
    assert not subprocess.run(words, input=b"\n", cwd=tmp_path, capture_output=True, check=True).stderr
