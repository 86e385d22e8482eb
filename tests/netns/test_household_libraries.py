"""Real libraries that load their parts late give the laptop's answer on the boards, without any flag."""

from __future__ import annotations

import json
import textwrap

import pytest

from tests.mesh_processes import finished
from tests.netns.household import Household, needs_household

pytestmark = [pytest.mark.soak, *needs_household()]

PACKAGES = (
    "aiosqlite",
    "jsonschema",
    "opencv-python-headless",
    "pytest-mock",
    "rfc3339-validator",
    "sqlalchemy[asyncio]",
    "xarray",
)
PROGRAMS = {
    "jsonschema": """
        import jsonschema
        def work():
            texts = ("yesterday", "2024-03-01T00:00:00Z")
            return [jsonschema.FormatChecker().conforms(text, "date-time") for text in texts]
    """,
    "sqlalchemy": """
        import asyncio
        from sqlalchemy.ext.asyncio import create_async_engine
        async def query():
            engine = create_async_engine("sqlite+aiosqlite://")
            async with engine.connect() as connection:
                value = (await connection.exec_driver_sql("select 6 * 7")).scalar()
            await engine.dispose()
            return value
        def work():
            return asyncio.run(query())
    """,
    "opencv": """
        import cv2, numpy
        def work():
            return cv2.resize(numpy.arange(16, dtype="uint8").reshape(4, 4), (2, 2)).tolist()
    """,
    "pagerank": """
        import networkx as nx
        def work():
            return [round(rank, 6) for rank in nx.pagerank(nx.path_graph(4)).values()]
    """,
    "xarray": """
        import xarray
        def work():
            return bytes(xarray.Dataset({"rain": ("day", [1.5, 2.5])}).to_netcdf()).hex()
    """,
}
PYTEST = """
    import subprocess, sys
    def work():
        done = subprocess.run([sys.executable, "-m", "pytest", "-q"], stdout=subprocess.PIPE, text=True)
        return done.stdout if done.returncode else done.stdout.splitlines()[-1].partition(" in ")[0]
"""


@pytest.fixture(scope="module")
def running_household():
    with Household(pythons=("3.13",), packages=["scikit-learn", "pandas"]) as made:
        made.add_packages(*PACKAGES)
        made.start()
        yield made


def answer_everywhere(house, program, options=""):
    """Return the laptop's answer, after checking that a task and a submitted script give the same."""
    task = f"import swarm\nwith swarm.connect({options}) as mesh: print(mesh.submit(work).result())"
    house.write("script.py", textwrap.dedent(program) + "print(work())")
    house.write("task.py", textwrap.dedent(program) + task)
    expected = house.sh("python script.py", seconds=600)[0]
    for line in ("python task.py", "swarm submit script.py"):
        with house.boards_work():
            output, errors = house.sh(line, seconds=600)
        print(line, output, errors)
        assert output == expected
        assert "cannot be" not in errors
    return expected


def test_detached_with_the_laptop_switched_off(house):
    gate, board = house[0].host.folder / "gate", house[0].host
    waiting = f"import os, time\nwhile not os.path.exists({str(gate)!r}): time.sleep(0.1)\n"
    house.write("script.py", waiting + textwrap.dedent(PROGRAMS["jsonschema"]) + "print(work())")
    job = json.loads(house.sh("swarm submit --detach --json script.py", seconds=600)[0])["job"]
    house.lab.unplug(house.client)
    try:
        gate.touch()
        assert finished(board.swarm("attach", job), 200)[:2] == (0, "[False, True]\n")
    finally:
        house.lab.plug(house.client)


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_library(house, name):
    assert answer_everywhere(house, PROGRAMS[name])


def test_pytest_on_an_installed_project_with_a_plugin(house):
    house.add_packages("flit_core")
    house.write(
        "pyproject.toml",
        '[build-system]\nrequires = ["flit_core"]\nbuild-backend = "flit_core.buildapi"\n'
        '[project]\nname = "lab"\nversion = "1"\ndescription = "Lab"',
    )
    house.write("src/lab/__init__.py", "def rate(): return 1\ndef cost(): return 2 * rate()")
    test = "import lab\ndef test_cost(mocker): mocker.patch('lab.rate', lambda: 3); assert lab.cost() == 6"
    house.write("tests/test_lab.py", test)
    house.sh("pip install -q --no-build-isolation -e .")
    assert answer_everywhere(house, PYTEST, "workspace=True") == "1 passed\n"
