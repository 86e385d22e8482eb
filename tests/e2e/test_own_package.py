"""A project's own package is source, on nodes that cannot see the project's folder."""

import os
import re
import subprocess
import sys
import sysconfig

import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures
from tests.netns.layouts import editable_install

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
# ruff: noqa: F811 - fixtures

MAIN = """
import networkx, swarm
from shop.fit import fit
def late():
    from shop import late
    return late.draw()
def title(model):
    from shop.report import report
    return report(model)
graph = networkx.DiGraph([("fit", "title")])
# What only a task imports, and what it then reads, may count for the later tasks of its worker too.
networkx.add_path(graph, ["fit", "late", "title"], order_only=True)
for task in (fit, title, late):
    graph.add_node(task.__name__, task=task)
with swarm.connect() as mesh:
    run = mesh.run_graph(graph, reuse=True)
    print("job", run.id)
    print(*run.result("title"), *run.result("late"))
"""
PACKAGE = {
    "__init__.py": "",
    "__main__.py": MAIN,
    "fit.py": "import uuid\ndef fit():\n    return uuid.uuid4().hex\n",
    "late.py": "import uuid\ndef draw():\n    return 'first', uuid.uuid4().hex\n",
    "report.py": "from pathlib import Path\ndef report(model):\n"
    "    return model, Path(__file__).with_name('title.txt').read_text()\n",
    "title.txt": "old",
}
SUBMIT = ("-m", "swarm", "submit")


class Shop:
    """A project whose package is installed into its own virtual environment."""

    def __init__(self, project, folder):
        self.project = project
        self.folder = folder
        venv = project.folder / ".venv"
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)
        (site,) = venv.glob("lib/*/site-packages")
        installed = editable_install("shop", project.folder, folder)
        installed["swarm.pth"] = f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n"
        project.write({site / name: text for name, text in installed.items()})
        project.write({"pyproject.toml": "", "scripts/run.py": MAIN})
        self.edit(PACKAGE)

    def edit(self, files):
        self.project.write({f"{self.folder}/shop/{name}": text for name, text in files.items()})

    def run(self, *words, code=0, stdin="", start="."):
        venv = self.project.folder / ".venv"
        place = {"cwd": self.project.folder / start, "env": os.environ | {"VIRTUAL_ENV": str(venv)}}
        command = [venv / "bin/python", *words]
        done = subprocess.run(command, **place, input=stdin, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stderr
        return done

    def answer(self, *words, start="."):
        return self.run(*words, start=start).stdout.split()[2:]


@pytest.mark.parametrize(
    ("folder", "words"),
    [
        ("src", ("scripts/run.py",)),
        ("src", (*SUBMIT, "scripts/run.py")),
        ("src", (*SUBMIT, "-m", "shop")),
        (".", ("-m", "shop")),
        (".", (*SUBMIT, "scripts/run.py")),
    ],
)
def test_its_modules_and_data_count_for_reuse_one_by_one(project, folder, words):
    shop = Shop(project, folder)
    model, _, _, drawn = shop.answer(*words)
    shop.edit({"title.txt": "newer"})
    assert shop.answer(*words) == [model, "newer", "first", drawn]
    shop.edit({"late.py": PACKAGE["late.py"].replace("first", "second")})
    assert shop.answer(*words)[:3] == [model, "newer", "second"]
    shop.edit({"fit.py": "def fit():\n    return 'other'\n"})
    assert shop.answer(*words)[:3] == ["other", "newer", "second"]


def test_a_package_that_is_found_only_by_its_name_gives_no_stale_result(project):
    shop = Shop(project, "src")
    late = "    import pkgutil\n    late = pkgutil.resolve_name('pohs'[::-1] + '.late')\n"
    main = MAIN.replace("from shop.fit import fit", "def fit(): return 1").replace(
        "    from shop import late\n", late
    )
    project.write(
        {"other.py": main.replace("from shop.report import report", "report = lambda model: [model]")}
    )
    assert shop.answer(*SUBMIT, "other.py")[1] == "first"
    shop.edit({"late.py": PACKAGE["late.py"].replace("first", "second")})
    assert shop.answer(*SUBMIT, "other.py")[1] == "second"


@pytest.mark.gate
@pytest.mark.parametrize("way", [(), SUBMIT], ids=["python", "submit"])
def test_tracebacks_and_the_debugger_show_its_real_paths(project, way):
    shop = Shop(project, "src")
    shop.edit({"report.py": "def report(model):\n    return 1 / 0\n"})
    place = f'File "{project.folder}/src/shop/report.py", line 2'
    failed = shop.run(*way, "scripts/run.py", code=1)
    assert place in failed.stderr
    job = re.findall(r"job (\w+)", failed.stdout)[0]
    for options in ([], ["--update"]):
        debugged = shop.run("-m", "swarm", "debug", job, "title", *options, code=1, stdin="quit\n")
        assert place in debugged.stderr


def test_a_function_of_a_script_in_a_subfolder_finds_the_files_beside_it(project):
    beside = (
        "def late():\n    import pathlib\n    return [pathlib.Path(__file__).with_name('name').read_text()]"
    )
    main = MAIN.replace("def title(", f"{beside}\ndef title(")
    shop = Shop(project, "src")
    project.write({"scripts/run.py": main, "scripts/name": "inner", "name": "outer"})
    assert shop.answer(*SUBMIT, "scripts/run.py")[2] == "inner"


EXPLORE = """
import pathlib, uuid, networkx, swarm
from shop import places
def load():
    return int(pathlib.Path("../data/raw.txt").read_text()) * places.factor(), uuid.uuid4().hex
def draw(loaded):
    pathlib.Path("../reports/figure.txt").write_text(str(loaded[0]))
    pathlib.Path("notes.txt").write_text(places.TITLE)
def check(loaded, _):
    return (places.ROOT / "reports/figure.txt").read_text(), loaded[1]
graph = networkx.DiGraph([("load", "draw")])
graph.add_edge("load", "check", argument="loaded")
graph.add_edge("draw", "check", argument="_")
for task in (load, draw, check):
    graph.add_node(task.__name__, task=task)
with swarm.connect() as mesh:
    run = mesh.run_graph(graph, reuse=True)
    print("job", run.id, *run.result("check"))
    mesh.submit(pathlib.Path("../reports/call.txt").write_text, "call").result()
"""
PLACES = """
from pathlib import Path
ROOT = next(folder for folder in Path(__file__).resolve().parents if (folder / "pyproject.toml").exists())
TITLE = "old"
def factor():
    return int((ROOT / "factor.txt").read_text())
"""


@pytest.mark.parametrize(
    ("folder", "way"), [("src", ()), (".", SUBMIT), pytest.param("src", SUBMIT, marks=pytest.mark.gate)]
)
def test_work_that_starts_in_a_subfolder_has_the_whole_project(project, folder, way):
    shop = Shop(project, folder)
    shop.edit({"places.py": PLACES})
    project.write(
        {"notebooks/explore.py": EXPLORE, "data/raw.txt": "7", "factor.txt": "2", "reports/old": ""}
    )

    def run():
        return shop.answer(*way, "explore.py", start="notebooks")

    figure, token = run()
    saved = ("reports/figure.txt", "notebooks/notes.txt", "reports/call.txt")
    assert [figure, *[(project.folder / name).read_text() for name in saved]] == ["14", "14", "old", "call"]
    assert run() == ["14", token]
    project.write({"data/raw.txt": "8"})
    assert run()[0] == "16"
    shop.edit({"places.py": PLACES.replace("return int(", "return 1 + int(")})
    assert run()[0] == "24"


SESSION = """
import pathlib, time, swarm
def word():
    from shop import late
    return late.draw()[0]
with swarm.connect() as mesh:
    print(mesh.submit(word).result())
    file = pathlib.Path("src/shop/late.py")
    file.write_text(file.read_text().replace("first", "second"))
    time.sleep(1.1)
    print(*{mesh.submit(word).result() for _ in range(6)})
"""


def test_later_calls_of_a_session_get_an_edited_module(project):
    shop = Shop(project, "src")
    project.write({"session.py": SESSION})
    assert shop.run("session.py").stdout.split() == ["first", "second"]
