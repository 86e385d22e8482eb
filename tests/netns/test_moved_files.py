"""A file that work moves out of the folder is never left only on a node."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from tests.mesh_processes import agreed_leader, finished, new_invitation, wait_for
from tests.netns.boards import Boards, needs_boards

pytestmark = needs_boards()

TEXT = "the only copy\n"
MOVES = {
    "between disks": "shutil.move('data/a.txt', '/dev/shm')",
    "rename": "os.rename('data/a.txt', tempfile.mkdtemp() + '/b')",
    "link": "os.link('data/a.txt', tempfile.mkdtemp() + '/b'); os.unlink('data/a.txt')",
    "copy": "shutil.copy('data/a.txt', tempfile.mkdtemp()); os.unlink('data/a.txt')",
    "folder": "os.rename('data', tempfile.mkdtemp() + '/d')",
    "backup": "os.rename('data/a.txt', tempfile.mkdtemp() + '/b'); open('data/a.txt', 'w').close()",
    "archive": "shutil.make_archive(tempfile.mkdtemp() + '/all', 'gztar', 'data'); shutil.rmtree('data')",
}
WORK = """
import os, shutil, tempfile
def work():
    {}
if __name__ == "__main__":
    work()
"""
PROGRAMS = {
    "graph.py": """
import networkx, swarm, work
graph = networkx.DiGraph()
graph.add_node("work", task=work.work)
with swarm.connect() as mesh:
    mesh.run_graph(graph).result()
""",
    "future.py": "import swarm, work\nwith swarm.connect() as mesh:\n    mesh.submit(work.work).result()\n",
    "script.py": "import work\nprint('moving', flush=True)\nwork.work()\n",
    "pool.py": """
import multiprocessing, work
if __name__ == "__main__":
    with multiprocessing.Pool(1) as pool:
        pool.starmap(work.work, [()])
""",
    "flow.toml": '[[tasks]]\nid = "work"\ncommand = "python3 work.py"\n',
}
KINDS = {
    "script": "swarm submit script.py",
    "map": "swarm map --range 1 -- python3 work.py",
    "workflow": "swarm submit flow.toml",
    "graph": "python graph.py",
    "future": "python future.py",
    "script's graph": "swarm submit graph.py",
    "script's future": "swarm submit future.py",
}


class House(Boards):
    """A laptop whose node has so many slots, and a board."""

    def __init__(self, slots):
        super().__init__(1, memory_mib=1024, cpu=None, mbit=None)
        self.laptop = self.client.node("laptop", f"--cores={slots}")
        self.client.variables["SWARM_HOME"] = str(self.laptop.home.root)
        self.work = self.client.folder / "work"

    def start(self):
        self.laptop.join(new_invitation("house"))
        self[0].node.begin(self.laptop.ask("invite")["invitation"])
        self[0].node.wait_ready()
        wait_for(lambda: agreed_leader([self.laptop, self[0].node]), 30.0, "one mesh")

    def begin(self, line, statement):
        """Start a command in a new project, whose work is a statement."""
        shutil.rmtree(self.work, ignore_errors=True)
        (self.work / "data").mkdir(parents=True)
        for name, text in {"data/a.txt": TEXT, "work.py": WORK.format(statement), **PROGRAMS}.items():
            (self.work / name).write_text(text)
        for node in (self.laptop, self[0].node):
            (shared_memory_of(node) / "a.txt").unlink(missing_ok=True)
        line = line.replace("swarm", "python -m swarm", 1).replace("python", self.client.python, 1)
        return self.client.spawn("sh", "-c", f"cd work; exec {line}")

    def copies(self):
        """Return the files of the project that have the text, with JOB for an id."""
        files = [
            path for path in self.work.rglob("*") if path.is_file() and path.read_bytes() == TEXT.encode()
        ]
        names = [path.relative_to(self.work).as_posix() for path in files]
        return [
            f"swarm-JOB/{name.partition('/')[2]}" if name.startswith("swarm-") else name for name in names
        ]


def shared_memory_of(node):
    return Path("/proc", str(node.pid), "root", "dev/shm")


@pytest.fixture(scope="module")
def house():
    with House(slots=1) as made:
        made.start()
        yield made


@pytest.fixture(scope="module")
def board():
    with House(slots=0) as made:
        made.start()
        yield made


KEPT = ["swarm-JOB/originals/data/a.txt"]


@pytest.mark.parametrize("kind", ["script", "map", "workflow", "graph", "future"])
def test_work_that_has_moved_a_file_on_a_board_runs_again_at_home(house, kind):
    busy = house.command(
        "submit", "--detach", "--no-workspace", "--tag=node=laptop", "--command", "--", "sleep", "300"
    )
    try:
        wait_for(lambda: "running" in house.command("jobs"), 30.0, "a busy laptop")
        process = house.begin(KINDS[kind], f"{MOVES['between disks']}; open('/dev/shm/{kind}', 'w').close()")
        wait_for((shared_memory_of(house[0].node) / kind).exists, 20.0, "the run on the board")
    finally:
        house.command("cancel", busy)
    code, output, errors = finished(process, 120)
    assert (code, output) == (0, "moving\n" * (kind == "script")), errors
    assert (shared_memory_of(house.laptop) / "a.txt").read_text() == TEXT
    assert house.copies() == []


@pytest.mark.parametrize("kind", KINDS)
def test_without_a_home_the_work_fails_and_the_file_is_kept(board, kind):
    code, _, errors = finished(board.begin(KINDS[kind], MOVES["between disks"]), 120)
    assert code == 1, errors
    assert re.search(r"(moves|moved|writes) .*/dev/shm/a.txt", errors), errors
    assert board.copies() in (KEPT, ["data/a.txt"])


@pytest.mark.parametrize("move", ["rename", "link", "copy", "folder", "backup"])
def test_every_way_of_moving_is_noticed(board, move):
    code, _, errors = finished(board.begin(KINDS["map"], MOVES[move]), 120)
    assert (code, board.copies()) == (1, KEPT), errors


def test_a_pool_keeps_such_a_call_at_home(board):
    statement = f"{MOVES['rename']}; print('SWARM_NODE' in os.environ)"
    process = board.begin("swarm python --remote --unchecked pool.py", statement)
    code, output, errors = finished(process, 120)
    assert (code, output) == (0, "False\n"), errors
    assert "'data/a.txt' would not return" in errors


@pytest.mark.parametrize("kind", ["script", "graph", "future", "script's future", "script's graph"])
def test_what_may_be_in_an_archive_is_kept(board, kind):
    code, _, errors = finished(board.begin(KINDS[kind], MOVES["archive"]), 120)
    assert (code, board.copies()) == (0, KEPT), errors


def test_a_node_that_cannot_trace_leaves_the_original(board):
    line = "swarm submit --env SWARM_WATCH_OPENS=0 script.py"
    for move in ("between disks", "backup"):
        code, _, errors = finished(board.begin(line, MOVES[move]), 120)
        assert (code, board.copies()) == (0, KEPT), errors
    code, _, errors = finished(board.begin(line, "os.rename('data/a.txt', 'b.txt')"), 120)
    assert (code, board.copies()) == (0, ["b.txt"]), errors


def test_the_temporary_folder_of_a_task_is_no_place_for_a_file_at_home_either(house):
    code, _, errors = finished(house.begin("swarm submit --tag=node=laptop script.py", MOVES["rename"]), 120)
    assert (code, house.copies()) == (0, KEPT), errors


@pytest.mark.parametrize(
    ("statement", "copies"),
    [
        ("d = tempfile.mkdtemp(dir='/dev/shm'); shutil.move(shutil.move('data/a.txt', d), 'b')", ["b"]),
        ("shutil.copy('data/a.txt', tempfile.mkdtemp()); open('data/a.txt', 'w').close()", []),
        ("os.remove('data/a.txt'); tempfile.mkstemp()", []),
    ],
    ids=["back again", "edited", "deleted"],
)
def test_other_uses_of_temporary_files_are_believed(board, statement, copies):
    code, _, errors = finished(board.begin(KINDS["graph"], statement), 120)
    assert (code, board.copies()) == (0, copies), errors
