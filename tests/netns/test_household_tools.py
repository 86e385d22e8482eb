"""A real Jupyter kernel and installed tools on the laptop, whose pools run on the boards."""

from __future__ import annotations

import json
from pathlib import Path

from tests import notebooks
from tests.netns.household import needs_household
from tests.wheels import make_wheel

pytestmark = needs_household()

RAN = "% of the work"
CELLS = """
    from sklearn.datasets import load_iris
    from sklearn.model_selection import GridSearchCV
    from sklearn.tree import DecisionTreeClassifier
    def search(n_jobs):
        grid = GridSearchCV(DecisionTreeClassifier(random_state=0), {"max_depth": [1, 2, 3]}, n_jobs=n_jobs)
        print(grid.fit(*load_iris(return_X_y=True)).cv_results_["mean_test_score"].tolist())
    search(1)
    # cell
    import os
    from swarm.compat.multiprocessing import Pool
    def user(): return os.getuid()
    with Pool() as pool: print(pool.apply(user) != user())
    # cell
    %load_ext swarm
    %swarm --remote
    # cell
    search(-1)
"""
MARKER = """
import contextvars, os, sys
mode = contextvars.ContextVar("mode")
class Tool:
    @classmethod
    def start(cls): mode.set("started")
class Stream:
    def __getattr__(self, name): return getattr(original, name)
def wrap():
    global original
    original, sys.stdout = open(1, "w", 1, closefd=False), Stream()
def look(name): return mode.get(), os.path.exists(name)
"""


def test_a_kernel_runs_a_grid_search_on_the_boards(house):
    house.write("run.py", Path(notebooks.__file__).read_text())
    house.write("cells", CELLS)
    with house.boards_work():
        here, pool, _, there = json.loads(house.sh("python run.py cells")[0])
    assert pool["stdout"] == "True\n", pool
    assert there["stdout"] == here["stdout"] != ""
    assert RAN in there["stderr"], there


def test_a_tool_may_wrap_its_output_start_by_a_class_method_and_look_for_git(house):
    house.publish(make_wheel(house.index.parent / "made", "marker", source=MARKER))
    house.sh("pip install -q marker")
    house.write(".git/HEAD", "ref: refs/heads/main\n")
    program = """
        import codecs, marker, multiprocessing
        if marker: codecs.lookup("utf-8")
        marker.wrap()
        with multiprocessing.get_context("fork").Pool(None, marker.Tool.start) as pool:
            print(*pool.apply(marker.look, [".git"]), *pool.apply(marker.look, [".git/HEAD"]))
    """
    house.write("job.py", program)
    output, errors = house.sh("swarm python --remote --unchecked job.py")
    assert output == "started True started True\n"
    assert RAN in errors, errors
    assert "--with .git" in errors  # its content stays on the laptop
    house.write("job.py", program.partition("print")[0] + "print(pool.apply(marker.os.listdir, ['.git']))")
    assert house.sh("swarm python --remote --unchecked job.py")[0] == "['HEAD']\n"


def test_boards_round_sums_as_the_laptop_does(house):
    house.write(
        "sums.py",
        "import multiprocessing, random\n"
        "def call(seed):\n"
        "    draw = random.Random(seed)\n"
        "    return sum, [sum(draw.choice([draw.random(), x]) for _ in range(99)) for x in (.1, 3, .1j)]\n"
        "if __name__ == '__main__':\n"
        "    with multiprocessing.Pool() as pool: print(pool.map(call, range(60), 1))\n",
    )
    output, errors = house.sh("swarm python --remote sums.py")
    assert output == house.sh("python sums.py")[0]
    assert RAN in errors, errors


def test_calls_use_temporary_files_with_the_advised_flag(house):
    house.write(
        "parts.py",
        "import multiprocessing, pathlib, sys, tempfile\n"
        "def call(path): path.write_text(path.read_text().upper())\n"
        "if __name__ == '__main__':\n"
        "    with tempfile.TemporaryDirectory() as folder:\n"
        "        paths = [pathlib.Path(folder, letter) for letter in 'abcdef']\n"
        "        for path in paths: path.write_text(path.name * 9999)\n"
        "        opened = list(map(open, paths)) if sys.argv[1:] else map(open, paths)\n"
        "        with multiprocessing.Pool() as pool: pool.map(call, paths, 1)\n"
        "        print(*[one.read(1) for one in opened])\n",
    )
    for words, told in [
        ("parts.py", "--with-temp"),
        ("--with-temp parts.py", RAN),
        ("--with-temp parts.py open", ""),
    ]:
        output, errors = house.sh(f"swarm python --remote {words}")
        assert (output, told in errors) == ("A B C D E F\n", True), errors
    folder = house.sh("swarm python --with-temp -c 'import tempfile; print(tempfile.gettempdir())'")[0]
    assert house.sh(f"test -e {folder.strip()} || echo gone")[0] == "gone\n"
