"""Projects in the usual layouts run with no options, from a laptop with a lived-in home."""

import shutil
import subprocess

import pytest

from tests.netns.household import Household, needs_household
from tests.netns.layouts import HOME, HOME_LINKS, LAYOUTS, editable_install

pytestmark = needs_household()

EXPECTED = {
    "cookiecutter": "(14, (150, 200))\n",
    "cookiecutter-notebooks": "(14, (150, 200))\n",
    "kedro": "9\n",
    "uv-package": "12 sold by shop 0.1\n",
    "uv-application": "105\n",
    "uv-notebooks": "105\n",
}


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


@pytest.fixture(scope="module")
def lived_in():
    with Household("--cores", "2", laptop="3.11", pythons=("3.11",), packages=("matplotlib",)) as house:
        house.start(laptop_node=True, laptop_options=("--cores", "2"))
        write(house.client.folder, HOME)
        for name, target in HOME_LINKS.items():
            (house.client.folder / name).parent.mkdir(parents=True)
            (house.client.folder / name).symlink_to(target)
        house.sh("mkdir -p ~/.fonts; cp $(find ~/venv -name cmr10.ttf) ~/.fonts/mine.ttf")
        yield house


def set_up(house, name):
    """Write a project, and return the start of a line that runs it."""
    layout = LAYOUTS[name]
    house.clear_work()
    write(house.work, layout.files)
    house.sh("git init -q; git add -A")
    (site,) = house.client.folder.glob("venv/lib/*/site-packages")
    for package in {other.package for other in LAYOUTS.values()}:
        shutil.rmtree(site / f"{package}-0.1.dist-info", ignore_errors=True)
        (site / f"{package}.pth").unlink(missing_ok=True)
    if layout.package:
        write(site, editable_install(layout.package, house.work, layout.installed))
    return f"cd {layout.start}; "


def assert_nothing_private_on_boards(house):
    words = [
        "grep",
        "-rlE",
        "-D",
        "skip",
        "PRIVATE-(WORD|TOKEN)|UNUSED-MODEL",
        *[board.host.folder for board in house],
    ]
    assert subprocess.run(words, capture_output=True, text=True, check=False).stdout == ""


@pytest.mark.parametrize("way", ["python", "swarm submit --no-stdin"])
@pytest.mark.parametrize("name", LAYOUTS)
def test_a_project_runs_with_no_options(lived_in, name, way):
    start = set_up(lived_in, name)
    assert lived_in.sh(f"{start}{way} {LAYOUTS[name].words}")[0] == EXPECTED[name]
    assert_nothing_private_on_boards(lived_in)


@pytest.mark.parametrize("way", ["python", "swarm submit --no-stdin"])
@pytest.mark.parametrize("name", ["kedro", "uv-package", "uv-application", "uv-notebooks"])
def test_one_line_lets_a_board_do_all_the_work(lived_in, name, way):
    start = set_up(lived_in, name)
    with (lived_in.work / "pyproject.toml").open("a") as file:
        file.write('[tool.swarm]\nwith = ["data"]\ntag = "node=n0"\n')
    with lived_in.boards_work():
        assert lived_in.sh(f"{start}{way} {LAYOUTS[name].words}")[0] == EXPECTED[name]
    assert_nothing_private_on_boards(lived_in)


def test_a_board_draws_figures_for_work_in_a_subfolder_and_they_are_reused(lived_in):
    start = set_up(lived_in, "cookiecutter-notebooks")
    source = """
        import pathlib, uuid, matplotlib.pyplot as plt, networkx, swarm
        from rides.plots import plot
        def rows():
            return len(pathlib.Path("../pyproject.toml").resolve().read_text()), uuid.uuid4().hex
        graph = networkx.DiGraph()
        graph.add_node("rows", task=rows)
        graph.add_node("plot", task=swarm.task(plot, [1, 2]))
        with swarm.connect() as mesh:
            run = mesh.run_graph(graph, tags=["node=n0"], reuse=True)
            print(run.result("plot"), run.result("rows"))
            print(mesh.submit(open, "../data/raw/rides.csv", tags=["node=n0"]).exception())
    """
    lived_in.write("notebooks/draw.py", source)
    output, errors = lived_in.sh(f"{start}python draw.py")
    assert output.startswith("(3, (150, 200)) (")
    assert f"workspace=['{lived_in.work}/data']" in output
    assert "warning" not in errors
    again, errors = lived_in.sh(f"{start}python draw.py")
    assert again == output, errors
    with_data = source.replace("connect()", f"connect(workspace=['{lived_in.work}/data'])")
    lived_in.write(
        "notebooks/draw.py",
        with_data.replace("submit(open, ", "submit(numpy.loadtxt, ").replace("uuid, ", "uuid, numpy, "),
    )
    assert lived_in.sh(f"{start}python draw.py")[0].endswith("\nNone\n")
