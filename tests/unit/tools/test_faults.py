"""The faults of `make faults` still fit the sources, and their tests still exist."""

import os
from pathlib import Path

import pytest

from sims.planted.bugs import load_bugs, patched

ROOT = Path(os.environ.get("SWARM_REPOSITORY", Path(__file__).parents[3]))
FAULTS = load_bugs(ROOT / "tools/faults.toml")


@pytest.mark.parametrize("fault", FAULTS, ids=[fault.name for fault in FAULTS])
def test_a_fault_fits_the_sources_and_names_its_tests(fault):
    assert all(edit.find != edit.replace for edit in fault.edits)
    for file, text in patched(fault).items():
        compile(text, file, "exec")
    assert fault.checkers
    for path, _, test in [checker.partition("::") for checker in fault.checkers]:
        assert f"def {test}(" in (ROOT / path).read_text() if test else (ROOT / path).exists()
