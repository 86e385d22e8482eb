"""A map's runs on unlike boards count only where they are as good as the laptop's."""

from __future__ import annotations

import contextlib
import json
import os
import re
from pathlib import Path

import pytest

from tests.mesh_processes import descendants, finished, wait_for
from tests.netns.household import needs_household
from tests.netns.unlike_household import WORKERS, UnlikeHousehold

pytestmark = needs_household()
COUNT = 2 * WORKERS + max(os.cpu_count(), WORKERS)
"""A task for each slot."""
GATE = "while sleep 0.2; read state < /mnt/gate; [ x$state != xopen ]; do :; done"


@pytest.fixture(scope="module")
def unlike():
    with UnlikeHousehold(is_lent=False, packages=()) as house:
        house.start(laptop_node=True)
        for number in range(COUNT):
            house.write(f"in/{number:03}", f"apple {number}\nBanana\n" + "last\n" * (number == COUNT - 1))
        yield house


def set_gates(house, state, on_laptop=True):
    for host in [house.client] * on_laptop + [board.host for board in house]:
        (host.folder / ".host/system/mnt/gate").write_text(f"{state}\n")


def has_begun(board, gate=GATE):
    with contextlib.suppress(OSError):
        return any(gate in Path(f"/proc/{pid}/cmdline").read_text() for pid in descendants(board.node.pid))


def mapped(house, script, options="--workspace", code=0, boards_first=False):
    """Return the output of a loop, and the output, errors and job of a map that has reached all boards."""
    local = house.sh(f"for one in in/*; do sh -c '{script}' sh $one || true; done")[0]
    line = f"swarm map {options} in/* -- sh -c '{GATE}; {script}' sh {{}}"
    line = f"swarm attach $({line})" if "--detach" in options else line
    set_gates(house, "shut")
    process = house.client.spawn("sh", "-ec", f"cd work\n{line}")
    wait_for(lambda: "--tag" in options or all(map(has_begun, house)), 60.0, "a task on each board")
    if boards_first:  # else the laptop may take over the tasks of a board that is slow just now
        before = {board: board.tasks_done() for board in house}
        # While the laptop has a shut gate, it does not confirm a board's open one.
        (house.client.folder / ".host/system/mnt/gate").unlink()
        set_gates(house, "open", on_laptop=False)
        wait_for(lambda: all(one.tasks_done() > before[one] for one in house), 60.0, "a result of each board")
    set_gates(house, "open")
    ended, output, errors = finished(process)
    assert ended == code, errors
    name = errors.partition("swarm: job ")[2].split()[0]
    return local, output, errors, json.loads(house.sh(f"swarm job {name} --json")[0])


def nodes_of(job):
    return {name for name, _ in job["usage"]["nodes"]}


def test_boards_without_the_program_or_with_an_older_one_get_no_share(unlike):
    local, output, errors, job = mapped(unlike, "echo begun >&2; caption $1 2>/dev/null | cat; stamp $1")
    assert (output, nodes_of(job), errors.count("begun")) == (local, {"laptop"}, COUNT)
    (line,) = re.findall(r"`(swarm cp --on .*)`", errors)
    unlike.sh(f"{line}; swarm map --tag node=n0 in/000 -- caption")


@pytest.mark.parametrize("line", ["caption {} 2>/dev/null | cat", "stamp {}"])
def test_later_steps_of_a_graph_see_only_the_runs_that_count(unlike, line):
    tasks = [
        {"id": "each", "for_files": "in/*", "command": f"{GATE}; mkdir -p made; {line} > made/{{/}}"},
        {"id": "join", "needs": ["each"], "command": "cat made/*; rm -r made"},
    ]
    unlike.write("flow.json", json.dumps({"tasks": tasks}))
    set_gates(unlike, "shut")
    process = unlike.client.spawn("sh", "-ec", "cd work; swarm submit --workspace flow.json")
    wait_for(lambda: all(map(has_begun, unlike)), 60.0, "a step on each board")
    set_gates(unlike, "open")
    ended, output, errors = finished(process)
    assert (ended, output) == (0, unlike.sh(f"for one in in/*; do {line.format('$one')}; done")[0]), errors


def test_the_check_of_one_fan_out_does_not_cover_another(unlike):
    first, names = GATE.replace("!= xopen", "= xshut"), [f"{number:03}" for number in range(COUNT)]
    tasks = [
        {"id": "alike", "for_files": "in/*", "command": f"{first}; sort /dev/null; : {{}}"},
        {"id": "unlike", "needs": ["alike"], "for_each": names, "command": f"{GATE}; sort in/{{}}"},
    ]
    unlike.write("flow.json", json.dumps({"tasks": tasks}))
    set_gates(unlike, "shut")
    process = unlike.client.spawn("sh", "-ec", "cd work; swarm submit --workspace flow.json")
    wait_for(lambda: has_begun(unlike[0], first), 60.0, "the first step on the board without the locale")
    set_gates(unlike, "ajar")
    wait_for(lambda: has_begun(unlike[0]), 60.0, "the second step there")
    set_gates(unlike, "open")
    ended, output, errors = finished(process)
    assert (ended, output) == (0, unlike.sh("for one in in/*; do sort $one; done")[0]), errors


def test_a_step_that_would_leave_its_output_on_a_board_fails(unlike):
    path = f"/var/tmp/swarm-step-{os.getpid()}"
    submit = "swarm submit --workspace {} flow.json; echo $?"
    try:
        for end, option, code in [(f"rm {path}", "", "0"), (":", "", "1"), (":", "--unchecked", "0")]:
            task = {"id": "out", "tags": ["node=n0"], "command": f"seq 3 > {path}; {end}"}
            unlike.write("flow.json", json.dumps({"tasks": [task]}))
            output, errors = unlike.sh("set +e; " + submit.format(option))
            assert output.split() == [code], errors
            assert code == "0" or path in errors
    finally:
        Path(path).unlink(missing_ok=True)


def test_a_map_that_writes_into_the_home_does_so_only_on_the_laptop(unlike):
    unlike.give_owners(["copies/old"])
    unlike.sh("mkdir ~/copies")
    script = "cp $1 ~/copies; echo $1 >> ~/copies/old"
    *_, job = mapped(unlike, script)
    assert nodes_of(job) == {"laptop"}
    assert len((unlike.client.folder / "copies/old").read_text().split()) == 2 * COUNT, "a loop and the map"
    for board in unlike:
        left = {path.name: path.read_text() for path in (board.host.folder / "copies").iterdir()}
        assert left == {"old": f"belongs to the owner of {board.name}\n"}


def test_a_board_takes_the_locale_and_a_repeated_id_gains_nothing(unlike):
    options = "--workspace --id once --tag node=n1"
    for is_first in (True, False):
        local, output, errors, job = mapped(unlike, "sort $1", options)
        assert (output, nodes_of(job), "ran on" in errors) == (local, {"n1"}, is_first)


@pytest.mark.parametrize("options", ["", "--workspace --detach"])
def test_a_failed_task_prints_once_and_never_as_on_a_broken_board(unlike, options):
    local, output, _, job = mapped(
        unlike, "resize $1 || { echo broken; exit 127; }; grep -c last $1", options, 1
    )
    assert output == local
    assert job["attempts"] > COUNT


@pytest.mark.parametrize("option", ["--unchecked", "--retries 0"])
def test_without_checks_nothing_runs_twice_and_the_builds_are_named(unlike, option):
    _, output, errors, job = mapped(unlike, "stamp $1", f"--workspace {option}", boards_first=True)
    assert "version 1" in output
    assert job["usage"]["builds"] == ["stamp"]
    assert "stamp" in errors.splitlines()[-1]


def test_a_task_that_missed_another_ones_change_fails_the_map(unlike):
    unlike.sh("echo old | tee count same later")
    tasks = "'cat later' 'echo new | tee count later; echo old > same' 'cat count same'"
    output, errors = unlike.sh(f"swarm map --workspace --json -- sh -c {{}} ::: {tasks} < /dev/null", 1)
    assert json.loads(output)["stale"] == ["later"]
    assert "reads 'later'" in errors
