"""Planted bugs: each fits the sources, and some are planted here and found by the checker meant for them."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

import swarm
from sims.planted.bugs import LIST, Bug, Edit, load_bugs, load_seeds, look_for, patched, plant, record_seed
from sims.trials.drawing import PROFILES

BUGS = load_bugs()
QUICK = (
    "fence-not-persisted",
    "vote-before-durable",
    "acknowledged-before-disk",
    "copy-dropped-on-suspicion",
    "order-after-the-lease",
)


@pytest.mark.parametrize("bug", BUGS, ids=[bug.name for bug in BUGS])
def test_every_bug_fits_the_sources(bug: Bug) -> None:
    original = Path(str(swarm.__file__)).parent.parent
    for file, changed in patched(bug).items():
        assert changed != (original / file).read_text(encoding="utf-8")
        compile(changed, file, "exec")
    assert bug.checkers
    assert bug.profile in PROFILES


@pytest.mark.parametrize("name", QUICK)
def test_a_planted_bug_is_found_by_its_checker(name: str, tmp_path: Path) -> None:
    (bug,) = [bug for bug in BUGS if bug.name == name]
    finding = look_for(bug, tmp_path, load_seeds()[name])
    assert finding.is_expected, f"{finding.checker}: {finding.text}"
    assert bug.first <= finding.seed < bug.first + bug.seeds


def test_recorded_seeds_come_first_and_excuse_nothing(tmp_path: Path) -> None:
    edit = Edit(
        file="sims/trials/run.py", find="        run_trial(trial)\n", replace="        assert case.seed < 4\n"
    )
    bug = Bug(name="late", what="", edits=(edit,), checkers=("core",), profile="pair", first=2, seeds=5)
    path = tmp_path / "seeds.toml"
    for seed in (1, 3, 5, 3, 9):
        record_seed(path, bug, seed)
    assert load_seeds(path) == {"late": [9, 3, 5]}
    found = [look_for(bug, tmp_path, likely) for likely in ([9, 5], [3])]
    assert [(one.seed, one.seeds, one.is_expected) for one in found] == [(5, 1, True), (4, 4, True)]


def test_an_edit_that_does_not_fit_is_named(tmp_path: Path) -> None:
    edit = Edit(file="swarm/version.py", find="no such text", replace="")
    bug = Bug(name="none", what="", edits=(edit,), checkers=("S1",), profile="soak", first=0, seeds=1)
    with pytest.raises(ValueError, match=r"'no such text' occurs 0 times in swarm/version.py"):
        plant(bug, tmp_path)


def test_bugs_have_names_of_their_own(tmp_path: Path) -> None:
    path = tmp_path / "bugs.toml"
    one = '[[bug]]\nname = "a"\nwhat = "x"\ncheckers = ["S1"]\nedits = []\n'
    path.write_text(one + one, encoding="utf-8")
    with pytest.raises(ValueError, match="two bugs are called 'a'"):
        load_bugs(path)
    assert len({bug.name for bug in load_bugs(LIST)}) >= 30


def test_the_list_can_be_asked_for() -> None:
    command = [sys.executable, "-P", "-m", "sims.planted", "--list"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert len(done.stdout.splitlines()) == len(BUGS)
    wrong = subprocess.run([*command, "nonsense"], capture_output=True, text=True, check=False)
    assert wrong.returncode == 2
    assert "no such bug: 'nonsense'" in wrong.stderr
