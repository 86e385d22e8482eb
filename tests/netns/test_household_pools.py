"""Unchanged programs with process pools give the laptop's output and files, computed on the boards."""

from __future__ import annotations

import re
import shutil
import time
from pathlib import Path

import pytest

from tests.mesh_processes import finished, wait_for
from tests.netns.household import Household, needs_household
from tests.netns.pool_programs import EFFECTS, PACKAGES, PHOTOS, PROGRAMS

pytestmark = needs_household()

TOOLS = ("black", "isort", "pytest-xdist")


def outcome(house, output, folder):
    """Return the lines of the output and of a folder's files, and remove that."""
    files = {path.name: sorted(path.read_bytes().splitlines()) for path in (house.work / folder).glob("*")}
    shutil.rmtree(house.work / folder, ignore_errors=True)
    return sorted(output.splitlines()), files


def compare(house, words, folder="out", left_out=0):
    buffered = "env -u PYTHONUNBUFFERED"  # else a worker's `print` writes its newline apart, and lines tear
    right = outcome(house, house.sh(f"{buffered} python {words}")[0], folder)
    output, errors = house.sh(f"{buffered} swarm python --remote {words}")
    print(errors)
    assert outcome(house, output, folder) == right
    assert "% of the work" in errors
    assert "on this computer" not in errors
    assert errors.count("does not run on") <= left_out


def compare_tool(own, command):
    outcomes = []
    for start in ("python -m", "swarm python --remote"):
        own.write("code/.git/HEAD", "ref: refs/heads/main\n")
        files = [own.write(f"code/m{n}.py", f"import sys, argparse\nx=argparse.no{n}\n") for n in range(8)]
        output, errors = own.sh(f"cd code; {start} {command}")
        outcomes.append([output, *map(Path.read_text, files)])
    assert outcomes[0] == outcomes[1]
    assert "% of the work" in errors, errors
    return errors


def test_pylint_gives_the_local_answer_from_the_boards():
    # Its workers need dill, which does not run on Python 3.15.
    with Household("--cores", "1", laptop="3.14", pythons=("3.13", "3.14"), packages=["pylint"]) as own:
        own.start()
        compare_tool(own, "pylint -E -j2 --exit-zero m*.py")


class TestEverydayPrograms:
    @pytest.fixture(scope="class")
    @classmethod
    def own(cls):
        with Household("--cores", "1", pythons=("3.11", "3.13", "3.15"), packages=PACKAGES + TOOLS) as made:
            made.start()
            made.write("photos.py", PHOTOS)
            made.sh("python photos.py")
            yield made

    @pytest.mark.parametrize("name", PROGRAMS)
    def test_program(self, own, name):
        own.write("job.py", PROGRAMS[name])
        needs_numpy = name in ("grid_search", "evolution", "settings")  # the laptop's has no build for 3.11
        compare(own, "job.py 1000", left_out=1 if needs_numpy else 0)

    def test_compileall(self, own):
        for name, source in PROGRAMS.items():
            own.write(f"library/{name}.py", source)
        compare(own, "-m compileall -j0 library", "library/__pycache__", left_out=2)  # other Pythons

    @pytest.mark.parametrize("command", ["black -q --no-cache -W2 .", "isort -q -j2 ."])
    def test_a_console_script_gives_the_local_answer_from_the_boards(self, own, command):
        errors = compare_tool(own, command)
        assert "on this computer" not in errors, errors
        assert errors.count("does not run on") == errors.count("swarm upgrade --python 3.15"), errors

    def test_the_advice_for_pytest_xdist_uses_the_boards(self, own):
        for name in "ab":
            own.write(f"suite/tests/test_{name}.py", "def test_sum(): assert 1 + 1 == 2")
        advice = re.search("`(.*)`", own.sh("cd suite; swarm python pytest -n1")[1])[1]
        with own.boards_work():
            assert own.sh(f"cd suite; {advice}")[0].count("1 passed") == 2

    def test_each_call_takes_effect_once_through_faults(self, own):
        """A pool with --remote and one without run side by side, so that the laptop sleeps only once."""

        def remote_calls(mode):
            assert programs[mode].poll() is None, programs[mode].communicate()
            return (own.work / f"{mode}.remote").stat().st_size

        def wait_for_help(when):
            for mode, before in {mode: remote_calls(mode) for mode in programs}.items():
                wait_for(lambda: remote_calls(mode) >= before + 25, 60.0, f"help for {mode} {when}")  # noqa: B023 - called at once
                print(time.strftime("%X"), mode, when)

        programs = {}
        for mode, flag in (("default", ""), ("remote", "--remote")):
            own.write(f"{mode}/job.py", EFFECTS)
            own.write(f"{mode}.remote", "")
            line = f"cd work/{mode}; exec swarm python {flag} job.py 0.2 1000 > ../{mode}.out"
            programs[mode] = own.client.spawn("sh", "-c", line)
        leader = own.leader()
        other = next(one for one in own if one is not leader)
        wait_for_help("at first")
        own.power_off(other)
        wait_for_help("without a board")
        own.power_on(other)
        (leader := own.leader()).kill()
        wait_for_help("without the leader")
        with own.lab.asleep(own.client):
            leader.restart()
            time.sleep(120)
        wait_for_help("after the sleep")
        own.write("stop", "")
        for program in programs.values():
            code, _, errors = finished(program, 300)
            assert (code, "% of the work" in errors) == (0, True), errors
        (own.work / "stop").unlink()
        for mode in programs:
            output = (own.work / f"{mode}.out").read_text()
            seen, rounds = outcome(own, output, f"{mode}/out"), output.count("round")
            assert seen == outcome(own, own.sh(f"cd {mode}; python job.py 0 {rounds}")[0], f"{mode}/out")
