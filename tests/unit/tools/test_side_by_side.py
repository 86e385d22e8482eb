"""The tool that runs parts of the suite at once: it passes on every line, and no failure is lost."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

TOOL = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).parents[3])) / "tools" / "side_by_side.py"


def run(*arguments: str) -> tuple[int, list[str]]:
    done = subprocess.run(
        [sys.executable, str(TOOL), *arguments], capture_output=True, text=True, check=False
    )
    return done.returncode, done.stdout.splitlines()


def test_lines_have_the_name_of_their_command_in_front() -> None:
    code, lines = run("one", "sh -c 'echo first; echo second >&2'", "three", "echo third")
    assert code == 0
    assert sorted(line for line in lines if "done" not in line) == [
        "one   | first",
        "one   | second",
        "three | third",
    ]


def test_one_failure_fails_the_whole_when_all_have_ended() -> None:
    code, lines = run("bad", "sh -c 'exit 3'", "good", "echo fine")
    assert code == 1
    assert "good | fine" in lines
    assert any(line.startswith("bad  | failed with 3") for line in lines)


def test_a_name_without_a_command_is_a_wrong_use() -> None:
    assert run("alone")[0] == run()[0] == 2


def test_what_failed_is_said_again_at_the_end() -> None:
    """Whoever is given only the last lines of a long run finds there what went wrong."""
    _, lines = run("bad", "sh -c 'echo the cause; exit 3'", "good", "sh -c 'sleep 0.2; echo fine'")
    assert lines.count("bad  | the cause") == 2
    assert lines[-1] == "bad  | the cause"


@pytest.mark.parametrize("queued", [[], ["c", "true"]])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_each_lane_has_a_session_and_a_signal_ends_them_all(number, queued):
    # Python's own handler would miss a signal that arrives just before the sleep.
    code = "import os, signal, time; signal.signal(2, signal.SIG_DFL); print(os.getsid(0)); time.sleep(200)"
    lane = f"{sys.executable} -uc '{code}'"
    command = [sys.executable, TOOL, "--at-most=2", "a", lane, "b", lane, *queued]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as tool:
        sessions = {int(tool.stdout.readline().split()[-1]) for _ in "ab"}
        # Any thread may get a signal. Linux prefers the one that is named.
        threads = {int(path.name) for path in Path(f"/proc/{tool.pid}/task").glob("*")}
        os.kill(max(threads - {tool.pid}, default=tool.pid), number)
        tool.communicate(timeout=100)
    assert (tool.returncode, len(sessions - {os.getsid(0)})) == (128 + number, 2)
    for session in sessions:
        with pytest.raises(ProcessLookupError):
            os.killpg(session, 0)


def test_beyond_the_limit_a_command_starts_when_another_has_ended() -> None:
    code, lines = run("--at-most=1", "a", "sh -c 'sleep 0.2; exit 3'", "b", "echo next")
    assert (code, [line[0] for line in lines[:3]]) == (1, ["a", "b", "b"])
