"""A component's tests run again when it changes or fails; its journey always runs."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.components import components, files_of, journeys
from tests.lanes import record

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).parents[3]))
FILES = {
    "pytest.ini": "",
    "oven/heat.txt": "200",
    "tests/durations.json": "{}",
    "tests/components.toml": '[oven]\nsources = ["oven"]\ntests = ["tests/test_oven.py"]\n'
    'journeys = ["tests/test_oven.py::test_journey"]',
    "tests/test_oven.py": "def test_journey(): print('ran')\n"
    "def test_heat(): print('ran'); assert int(open('oven/heat.txt').read())\n",
}


def test_components_name_files_and_tests_that_exist():
    patterns = [pattern for one in components(ROOT) for pattern in one["sources"] + one["tests"]]
    assert [pattern for pattern in patterns if not files_of(ROOT, [pattern])] == []
    assert all(one["journeys"] for one in components(ROOT))
    for file, name in (journey.split("::") for journey in journeys(ROOT)):
        assert f"\ndef {name}(" in (ROOT / file).read_text(encoding="utf-8")


@pytest.mark.slow
def test_only_a_whole_passing_run_reduces_a_component_to_its_journey(tmp_path):
    folder = tmp_path / "run"
    for name, text in FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    for path in ROOT.glob("tests/[cel]*.py"):
        shutil.copy(path, folder / "tests")

    def count(*options):
        words = [sys.executable, "-m", "pytest", "-qs", "--tb=no", "--target=e2e", *options]
        variables = os.environ | {"SWARM_REPOSITORY": str(folder), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        words += ["-p", "pytest_timeout"]
        done = subprocess.run(words, cwd=folder, env=variables, capture_output=True, text=True, check=False)
        record(tmp_path, folder / "tests/durations.json")
        return done.stdout.count("ran\n")

    assert count("--journeys", "-k", "journey") == 1
    assert [count("--journeys"), count("--journeys"), count()] == [2, 1, 2]
    (folder / "oven/heat.txt").write_text("0")
    assert [count("--journeys"), count("--journeys")] == [2, 2]
    assert "passed" not in json.loads((folder / "tests/durations.json").read_text()).get(
        "tests/test_oven.py", {}
    )
