"""What `swarm python` hands to the program's Python."""

import json
import os
import subprocess
import sys

import pytest

LAUNCH = """
import os, sys
def execve(python, words, variables):
    loaded = sorted(sys.modules.keys() - before)
    import json
    print(json.dumps([words[1:], json.loads(variables["SWARM_STARTUP"]), loaded]))
    sys.exit()
os.execve, before = execve, set(sys.modules)
from swarm.__main__ import main
main()
"""


def launched(line, **variables):
    variables = {**os.environ, "VIRTUAL_ENV": "", "CONDA_PREFIX": "", "SWARM_REMOTE": "", **variables}
    words = [sys.executable, "-c", LAUNCH, "python", *line.split()]
    return subprocess.run(words, env=variables, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("options", "variable", "right"),
    [
        ("", "0", {}),
        ("", "1", {"remote": True}),
        ("--workers=3", "1", {"remote": True, "workers": 3}),
        ("--remote --workers all --unchecked", "", {"remote": True, "unchecked": True, "workers": -1}),
    ],
)
def test_options_before_the_program_are_settings(options, variable, right):
    words, settings, _ = json.loads(launched(f"{options} -m job --remote", SWARM_REMOTE=variable).stdout)
    assert words == ["-m", "job", "--remote"]
    assert {name: value for name, value in settings.items() if value} == right


@pytest.mark.parametrize("count", ["0", "-1", "many", ""])
def test_a_wrong_number_of_workers_is_refused(count):
    ended = launched(f"--workers={count} job.py")
    assert (ended.returncode, repr(count) in ended.stderr) == (2, True)


@pytest.mark.parametrize("program", [__file__, "pytest"], ids=["script", "console script"])
def test_a_program_starts_without_slow_imports(program):
    assert not {"click", "json", "pathlib", "re", "typing"} & set(json.loads(launched(program).stdout)[2])
