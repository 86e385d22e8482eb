"""Steps that clean, replace or extend files leave what a shell leaves, also when they are reused."""

import json
import re
import shutil
import subprocess

import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
# ruff: noqa: F811 - fixtures

PYTHON_CLEANS = "import os, shutil; shutil.rmtree('out', ignore_errors=True); os.makedirs('out/a')"
CHAINS = {
    "cleaned": ["rm -rf out; mkdir out", "echo x > out/r$(cat k)"],
    "cleaned above": ["rm -rf out; mkdir -p out/a", "echo x > out/r$(cat k)"],
    "cleaned if there": ["if [ -d out ]; then rm -r out; fi; mkdir out", "echo x > out/r$(cat k)"],
    "cleaned by python": [f'python3 -c "{PYTHON_CLEANS}"', "echo x > out/r$(cat k)"],
    "extended": ["echo head > t.csv", "cat k >> t.csv"],
    "swapped": ["if [ -d d ]; then mv d/f t; rmdir d; mv t d; else mv d t; mkdir d; mv t d/f; fi"],
}


def workflow(commands):
    steps = [
        {"id": f"s{at}", "command": command, "needs": [f"s{at - 1}"] * (at > 0)}
        for at, command in enumerate(commands)
    ]
    return json.dumps({"tasks": steps})


def tree(folder):
    return {str(path.relative_to(folder)): path.is_dir() or path.read_text() for path in folder.rglob("*")}


@pytest.mark.parametrize("chain", CHAINS)
def test_runs_with_reuse_leave_the_files_of_a_shell(project, tmp_path, chain):
    project.write({"flow.json": workflow(CHAINS[chain]), "d/f": "f"})
    local = shutil.copytree(project.folder, tmp_path / "local")
    for setting in "123":
        for folder in (local, project.folder):
            (folder / "k").write_text(setting)
        for command in CHAINS[chain]:
            subprocess.run(["sh", "-c", command], cwd=local, check=True)
        ran = project.run("submit", "--reuse", "flow.json")
        assert tree(project.folder) == tree(local), ran.err


def test_an_update_reuses_the_step_that_has_renamed_its_input(project):
    steps = ["echo a >> log; mv in mid", "grep -q yes ok && mv mid out", "echo c >> log"]
    project.write({"flow.json": workflow(steps), "log": "0\n", "in": "1\n", "ok": "no"})
    job = re.findall(r"\b[a-z2-7]{16}\b", project.run("submit", "flow.json", code=1).err)[-1]
    project.write({"ok": "yes"})
    project.run("retry", "--update", job)
    assert tree(project.folder) == {
        "flow.json": workflow(steps),
        "log": "0\na\nc\n",
        "out": "1\n",
        "ok": "yes",
    }
