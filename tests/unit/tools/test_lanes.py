"""Lanes together run every test once, get equal work, and record what they measure."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lanes import GATE_PATHS, lanes_of, record

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).parents[3]))
FILES = {
    "pytest.ini": "[pytest]\nmarkers = gate",
    "tests/durations.json": '{"tests/test_gone.py": {"e2e": [9, 9]}}',
    "tests/test_oven.py": "import pytest, time\n"
    "@pytest.mark.gate\ndef test_journey(): print('ran:journey'); time.sleep(1)\n"
    "def test_heat(): print('ran:heat')\n",
    "tests/unit/wire/test_frames.py": "def test_frames(): print('ran:frames')\n",
    "tests/test_other.py": "raise SystemExit('the gate collects only what it needs')\n",
}


def test_the_paths_of_the_gate_exist():
    assert [path for path in GATE_PATHS if not (ROOT / path).exists()] == []


def test_lanes_get_equal_work_and_new_files_move_no_long_one():
    durations = {"a": 10, "b": 60, "c": 20, "d": 30}
    lanes = lanes_of("abcd", durations, 2)
    assert lanes == {"b": 0, "a": 1, "c": 1, "d": 1}
    assert lanes_of("0abcd", durations, 2) == {**lanes, "0": 0}


@pytest.mark.slow
def test_the_lanes_of_the_gate_run_each_marked_test_once(tmp_path):
    folder = tmp_path / "run"
    for name, text in FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    for path in ROOT.glob("tests/[cel]*.py"):
        shutil.copy(path, folder / "tests")

    def run(part):
        words = [sys.executable, "-m", "pytest", "-qs", "-p", "pytest_timeout", "-m", "gate"]
        words += ["--target=gate-compiled", f"--part={part}"]
        variables = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        output = subprocess.check_output(words, cwd=folder, env=variables, text=True)
        return [word.partition("ran:")[2] for word in output.split() if "ran:" in word]

    assert [run("2/2"), run("1/2")] == [["frames"], ["journey"]]
    record(tmp_path, folder / "tests/durations.json")
    rows = json.loads((folder / "tests/durations.json").read_text())
    assert list(rows) == ["tests/test_oven.py"]
    assert rows["tests/test_oven.py"]["gate-compiled"][0] >= 1
