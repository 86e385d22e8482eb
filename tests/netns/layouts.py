"""Small projects in the layouts that cookiecutter-data-science, Kedro and uv produce, and a lived-in home.

Each prints the same wherever its tasks run, and needs no option under plain Python.
"""

import json
from typing import NamedTuple

HOME = {
    ".config/matplotlib/matplotlibrc": "figure.figsize: 4, 3\nfigure.dpi: 50\n",
    ".cache/huggingface/hub/models--a--b/blobs/1234": "3 5 7",
    ".cache/huggingface/hub/models--a--b/refs/main": "abcd",
    ".cache/huggingface/hub/models--a--other/blobs/5678": "UNUSED-MODEL",
    ".cache/huggingface/token": "PRIVATE-TOKEN",
    ".gitconfig": "[user]\nname = Ana\n",
}
HOME_LINKS = {".cache/huggingface/hub/models--a--b/snapshots/abcd/weights.txt": "../../blobs/1234"}


class Layout(NamedTuple):
    """A project: its files, the words that run it, and the folder that an editable install names."""

    files: dict[str, str]
    words: str
    package: str = ""
    installed: str = ""
    start: str = "."


def graph_of(*steps):
    """Return a program that prints the result of a chain of functions."""
    return f"""
import networkx, swarm
graph = networkx.path_graph({list(steps)!r}, networkx.DiGraph)
for name in graph:
    graph.nodes[name]["task"] = globals()[name]
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result())
"""


COOKIECUTTER = {
    "pyproject.toml": '[project]\nname = "rides"\nversion = "0.0.1"\n',
    ".gitignore": "/data/\n.env\n__pycache__/\n",
    ".env": "FARE=2\nDATABASE_PASSWORD=PRIVATE-WORD\n",
    "data/raw/rides.csv": "1\n2\n4\n",
    "data/processed/.gitkeep": "",
    "reports/figures/.gitkeep": "",
    "rides/__init__.py": "from rides import config\n",
    "rides/config.py": """
from pathlib import Path
PROJ_ROOT = Path(__file__).resolve().parents[1]
DATA_DIR = PROJ_ROOT / "data"
FIGURES_DIR = PROJ_ROOT / "reports/figures"
""",
    "rides/dataset.py": """
from rides.config import DATA_DIR, PROJ_ROOT
def clean():
    fare = int((PROJ_ROOT / ".env").read_text().split()[0].partition("=")[2])
    rows = [fare * int(row) for row in (DATA_DIR / "raw/rides.csv").read_text().split()]
    (DATA_DIR / "processed/fares.csv").write_text(" ".join(map(str, rows)))
    return rows
""",
    "rides/plots.py": """
from rides.config import FIGURES_DIR
def plot(rows):
    import matplotlib.pyplot as plt
    plt.plot(rows)
    plt.savefig(FIGURES_DIR / "fares.png")
    return sum(rows), plt.imread(FIGURES_DIR / "fares.png").shape[:2]
""",
    "rides/pipeline.py": "from rides.dataset import clean\nfrom rides.plots import plot\n"
    + graph_of("clean", "plot"),
}
KEDRO = {
    "pyproject.toml": '[project]\nname = "flights"\nversion = "0.1"\n[tool.kedro]\n',
    ".gitignore": "conf/local/**\ndata/**\n!data/**/\n!.gitkeep\n*.log\n",
    "conf/base/parameters.yml": "factor: 3\n",
    "conf/local/credentials.yml": "password: PRIVATE-WORD\n",
    "data/01_raw/shuttles.csv": "1\n2\n",
    "data/08_reporting/.gitkeep": "",
    "src/flights/__init__.py": "",
    "src/flights/pipelines/__init__.py": "",
    "src/flights/pipelines/processing/__init__.py": "from .nodes import load, scale\n",
    "src/flights/pipelines/processing/nodes.py": """
from pathlib import Path
def load():
    return list(map(int, Path("data/01_raw/shuttles.csv").read_text().split()))
def scale(rows):
    total = sum(rows) * int(Path("conf/base/parameters.yml").read_text().split()[1])
    Path("data/08_reporting/total.txt").write_text(str(total))
    return total
""",
    "src/flights/__main__.py": """
import importlib, pkgutil, flights.pipelines
for found in pkgutil.iter_modules(flights.pipelines.__path__):
    pipeline = importlib.import_module(f"flights.pipelines.{found.name}")
    load, scale = pipeline.load, pipeline.scale
"""
    + graph_of("load", "scale"),
}
UV_PACKAGE = {
    "pyproject.toml": '[project]\nname = "shop"\nversion = "0.1"\n',
    ".gitignore": "__pycache__/\n.venv\n",
    ".python-version": "3.11\n",
    "src/shop/__init__.py": "",
    "src/shop/py.typed": "",
    "src/shop/report.txt": "{} sold by shop {}",
    "src/shop/sales.py": "def count():\n    return 12\n",
    "src/shop/report.py": """
from importlib import metadata, resources
def report(count):
    return resources.files("shop").joinpath("report.txt").read_text().format(count, metadata.version("shop"))
""",
    "main.py": "from shop.report import report\nfrom shop.sales import count\n" + graph_of("count", "report"),
}
UV_APPLICATION = {
    "pyproject.toml": '[project]\nname = "search"\nversion = "0.1"\n',
    ".gitignore": "__pycache__/\n.venv\n",
    "docs/a.txt": "one two",
    "main.py": """
from pathlib import Path
def model():
    folder = Path.home() / ".cache/huggingface/hub/models--a--b"
    (Path.home() / ".cache/huggingface/token").exists()
    state = Path.home() / ".cache/Microsoft/DeveloperTools/.onnxruntime/deviceid"
    state.parent.mkdir(parents=True, exist_ok=True)
    state.touch()
    return (folder / "snapshots" / (folder / "refs/main").read_text() / "weights.txt").read_text()
def embed(weights):
    return sum(map(int, weights.split())) * len(Path("docs/a.txt").read_text())
"""
    + graph_of("model", "embed"),
}
EXPLORE = "from rides.dataset import clean\nfrom rides.plots import plot\n" + graph_of("clean", "plot")
LAYOUTS = {
    "cookiecutter": Layout(COOKIECUTTER, "-m rides.pipeline", "rides", "."),
    "cookiecutter-notebooks": Layout(
        COOKIECUTTER | {"notebooks/explore.py": EXPLORE}, "explore.py", "rides", ".", "notebooks"
    ),
    "kedro": Layout(KEDRO, "-m flights", "flights", "src"),
    "uv-package": Layout(UV_PACKAGE, "main.py", "shop", "src"),
    "uv-application": Layout(UV_APPLICATION, "main.py"),
    "uv-notebooks": Layout(
        UV_APPLICATION | {"notebooks/main.py": UV_APPLICATION["main.py"].replace("docs/", "../docs/")},
        "main.py",
        start="notebooks",
    ),
}


def editable_install(package, project, folder):
    """Return the files that `pip install -e` and uv put into site-packages."""
    about = f"{package}-0.1.dist-info"
    return {
        f"{package}.pth": f"{project / folder}\n",
        f"{about}/METADATA": f"Metadata-Version: 2.1\nName: {package}\nVersion: 0.1\n",
        f"{about}/RECORD": f"{package}.pth,,\n",
        f"{about}/direct_url.json": json.dumps({"url": project.as_uri(), "dir_info": {"editable": True}}),
    }
