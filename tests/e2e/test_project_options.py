"""Commands and programs read ``[tool.swarm]`` alike, on nodes that cannot see the folder."""

import subprocess
import sys

import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
# ruff: noqa: F811 - fixtures

FILES = {
    "pyproject.toml": '[tool.swarm]\nwith = ["data"]\nenv = ["MODE=fast"]\nreuse = true\nmemory = "300M"\n',
    ".gitignore": "data\n",
    "data/rate": "7",
}
PROGRAM = """
import os, sys, uuid, networkx, swarm
from pathlib import Path
def look(data):
    return Path(data, "rate").read_text(), os.environ["MO" + "DE"], swarm.this_task().memory_bytes // 10**6
graph = networkx.DiGraph()
graph.add_node("look", task=swarm.task(look, sys.argv[1]))
graph.add_node("own", task=swarm.task(look, sys.argv[1]), memory="200M")
graph.add_node("draw", task=lambda: uuid.uuid4().hex)
with swarm.connect() as mesh:
    found = mesh.run_graph(graph).results()
    print(*found["look"], found["own"][2], mesh.submit(look, sys.argv[1]).result()[2], found["draw"])
    built = swarm.task(look, sys.argv[1])
    print(mesh.submit(built).result()[2], mesh.submit(look, sys.argv[1], memory="100M").result()[2])
"""
EXPECTED = ["7", "fast", "300", "200", "300"]


@pytest.mark.parametrize("way", [(), ("-m", "swarm", "submit")], ids=["python", "submit"])
@pytest.mark.parametrize(("folder", "data"), [(".", "data"), ("notebooks", "../data")])
def test_a_program_and_its_tasks_get_the_projects_options(project, way, folder, data):
    project.write({**FILES, f"{folder}/main.py": PROGRAM})

    def run():
        words = [sys.executable, *way, "main.py", data]
        done = subprocess.run(
            words, cwd=project.folder / folder, input="", capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.split()

    first = run()
    assert (first[:5], first[6:]) == (EXPECTED, ["300", "100"])
    assert run() == first, "the drawn number is reused"


def test_the_command_line_wins(project):
    project.write({**FILES, "main.py": PROGRAM})
    first = project.run("submit", "main.py", "data").out.split()
    assert project.run("submit", "--no-reuse", "main.py", "data").out.split()[5] != first[5]
    other = project.run("submit", "--env=MODE=slow", "--memory=400M", "main.py", "data").out.split()
    assert other[:5] == ["7", "slow", "400", "200", "400"]


def test_commands_read_the_table(project):
    project.write({**FILES, "show.sh": "echo $(cat data/rate) $(printenv MO''DE)\n"})
    project.write({"flow.toml": '[[tasks]]\nid = "show"\ncommand = "sh show.sh > shown"\n'})
    assert project.run("submit", "--command", "--", "sh", "show.sh").out == "7 fast\n"
    assert project.run("map", "--range=1", "--", "sh", "show.sh").out == "7 fast\n"
    assert project.run("python", "-c", "import os; print(os.environ['MODE'])").out == "fast\n"
    project.run("submit", "flow.toml")
    assert (project.folder / "shown").read_text() == "7 fast\n"
    assert "reused 1 of 1" in project.run("submit", "flow.toml").err
    project.write({"pyproject.toml": "[tool.swarm]\nwiht = []\n"})
    assert "did you mean 'with'?" in project.run("map", "--range=1", "--", "true", code=2).err


def test_a_map_reuses_results_only_for_the_duration_of_the_table(project):
    def drawn(duration):
        project.write({"pyproject.toml": f'[tool.swarm]\nreuse = "{duration}"\n'})
        return project.run("map", "--range=1", "--", "sh", "-c", "od -An -N8 -tx8 /dev/urandom").out

    assert drawn("1h") == drawn("1h") != drawn("1ms")
