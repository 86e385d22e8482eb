"""Unchanged programs with process pools give the laptop's output and files, computed on the boards."""

from __future__ import annotations

import shutil

import pytest

from tests.mesh_processes import finished, wait_for
from tests.netns.household import Household, needs_household
from tests.netns.pool_programs import PACKAGES, PHOTOS, PROGRAMS

pytestmark = needs_household()


def outcome(house, output, folder):
    """Return the lines of the output and of a folder's files, and remove that."""
    files = {path.name: sorted(path.read_bytes().splitlines()) for path in (house.work / folder).glob("*")}
    shutil.rmtree(house.work / folder, ignore_errors=True)
    return sorted(output.splitlines()), files


def compare(house, words, folder="out", meanwhile=tuple):
    right = outcome(house, house.sh(f"python {words}")[0], folder)
    process = house.client.spawn("sh", "-c", f"cd work; exec swarm python {words}")
    meanwhile()
    code, output, errors = finished(process, 600)
    print(errors)
    assert (code, outcome(house, output, folder)) == (0, right)
    assert "swarm: ran on" in errors
    assert "on this computer" not in errors


def test_a_pool_with_an_initializer_runs_on_other_pythons(house):
    house.write("job.py", PROGRAMS["monte_carlo"])
    with house.boards_work():
        compare(house, "job.py 1000")


class TestEverydayPrograms:
    @pytest.fixture(scope="class")
    @classmethod
    def own(cls):
        with Household("--cores", "1", pythons=("3.11", "3.13", "3.14"), packages=PACKAGES) as made:
            made.start()
            made.write("photos.py", PHOTOS)
            made.sh("python photos.py")
            yield made

    @pytest.mark.parametrize("name", PROGRAMS)
    def test_program(self, own, name):
        own.write("job.py", PROGRAMS[name])
        compare(own, "job.py 1000")

    def test_compileall(self, own):
        for name, source in PROGRAMS.items():
            own.write(f"library/{name}.py", source)
        compare(own, "-m compileall -j0 library", "library/__pycache__")

    def test_a_board_and_the_leader_are_lost(self, own):
        own.write("job.py", PROGRAMS["monte_carlo"])
        leader, log = own.leader(), own.work / "out/log"

        def lose():
            for count, board in ((5, next(one for one in own if one is not leader)), (20, leader)):
                wait_for(lambda count=count: log.exists() and log.read_text().count("\n") >= count, 120.0)
                own.power_off(board)
            assert log.read_text().count("\n") < 60

        compare(own, "job.py 500000", meanwhile=lose)
