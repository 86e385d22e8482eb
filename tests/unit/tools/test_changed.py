"""`make changed` runs the checks of the repository, and the tests near a change that fit its budget."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

TOOL = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).parents[3])) / "tools" / "changed.py"
FILES = {
    "swarm/oven/timer.py": 'MESSAGE = "the bread is not ready yet"\n',
    "tests/test_tidy.py": "",
    "tests/simulation/test_far.py": "",
    "tests/release/test_imports.py": "from swarm.oven.timer import MESSAGE\npytestmark = [pytest.mark.e2e]\n",
    "tests/e2e/test_cold_ovens.py": "",
    "tests/e2e/test_quotes.py": 'assert "bread is not ready" in output\n',
    "tests/e2e/test_unrelated.py": "import swarm\n",
    "tests/durations.json": json.dumps(
        {
            "tests/e2e/test_cold_ovens.py": {"e2e": [100, 9]},
            "tests/simulation/test_far.py": {"cores": [5000, 9]},
        }
    ),
}


@pytest.fixture
def repository(tmp_path):
    if not shutil.which("git"):
        pytest.skip("git is not installed")
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for command in ("init -q", "add .", "-c user.name=test -c user.email=test@localhost commit -qm start"):
        subprocess.run(["git", *command.split()], cwd=tmp_path, check=True)
    return tmp_path


def choose(repository, seconds, base="HEAD"):
    command = [sys.executable, TOOL, base, str(seconds)]
    done = subprocess.run(command, cwd=repository, capture_output=True, text=True, check=False)
    return {Path(line).stem.removeprefix("test_") for line in done.stdout.split()}, done


def test_the_closest_tests_come_first_and_omitted_ones_are_named(repository):
    assert choose(repository, 1000)[0] == {"tidy"}
    with (repository / "swarm/oven/timer.py").open("a") as file:
        file.write("MINUTES = 40\n")
    assert choose(repository, 1000)[0] == {"tidy", "imports", "cold_ovens"}
    chosen, done = choose(repository, 50)
    assert chosen == {"tidy", "imports"}
    assert "test_cold_ovens.py" in done.stderr


def test_new_tests_and_those_that_quote_removed_text_come_before_the_closest(repository):
    (repository / "swarm/oven/timer.py").write_text('MESSAGE = "wait"\n')
    (repository / "tests/e2e/test_new.py").touch()
    assert choose(repository, 60)[0] == {"tidy", "quotes", "new"}
    assert choose(repository, 0)[0] == {"tidy"}


def test_an_unknown_base_is_refused(repository):
    chosen, done = choose(repository, 10, "nowhere")
    assert (chosen, done.returncode) == (set(), 1)
    assert "'nowhere'" in done.stderr
