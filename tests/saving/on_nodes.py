"""The drawn operations as each kind of work on a real node, while the user edits the folder."""

import json
import random
import shutil
import sys
import tempfile
import time
from contextlib import chdir
from pathlib import Path
from unittest import mock

import networkx

import swarm
from swarm.results.staging import StagingArea
from tests.saving import operations
from tests.saving.kinds import wait_for_a_later_time
from tests.saving.operations import OF_TASKS, OF_USERS, check_outcome, draw_operations, perform

STEP = """
import json, sys
from operations import perform
def step(*numbers):
    with open("steps.json") as file:
        steps = json.load(file)
    for number in map(int, numbers):
        perform(steps[number])
if __name__ == "__main__":
    step(*sys.argv[1:])
"""
START = "import multiprocessing, networkx, swarm\nfrom step import step\n"
PROGRAMS = {
    "step.py": STEP,
    "graph.py": f"""{START}
graph = networkx.DiGraph()
graph.add_nodes_from([(number, {{"task": swarm.task(step, number)}}) for number in range(3)])
networkx.add_path(graph, range(3), order_only=True)
with swarm.connect() as mesh:
    mesh.run_graph(graph).result()
""",
    "futures.py": f"""{START}
with swarm.connect() as mesh:
    for number in range(3):
        mesh.submit(step, number).result()
""",
    "pool.py": f"""{START}
if __name__ == "__main__":
    with multiprocessing.Pool(1) as pool:
        for number in range(3):
            pool.map(step, [number])
""",
    "flow.toml": "".join(
        f'[[tasks]]\nid = "t{number}"\ncommand = "{sys.executable} step.py {number}"\n'
        f"needs = {[f't{number - 1}'] if number else []}\n"
        for number in range(3)
    ),
}
COMMANDS = {
    "script": ["submit", "step.py", "0", "1", "2"],
    "map": ["map", "--", "sh", "-c", f"{sys.executable} step.py 0 1 {{}}", ":::", "2"],
    "workflow": ["submit", "flow.toml"],
    "submitted graph": ["submit", "graph.py"],
    "submitted futures": ["submit", "futures.py"],
}
OF_THE_TEST = {*PROGRAMS, "operations.py", "steps.json"}
KINDS = [*COMMANDS, "graph", "future", "pool"]


def state(root):
    shutil.rmtree(root / "__pycache__", ignore_errors=True)
    return {name: value for name, value in operations.state(root).items() if name not in OF_THE_TEST}


def check_on_node(laptop, kind, seed):
    """Run a case in the current folder, which is empty and is the project of a `Laptop`."""
    rng = random.Random(seed)
    operations.make_folder(Path(), operations.draw_folder(rng))
    steps = [draw_operations(rng, OF_TASKS, rng.randint(1, 3)) for _ in range(3)]
    edits = draw_operations(rng, OF_USERS, 0 if kind == "pool" else rng.choice([0, 1, 3]))
    for name, text in {**PROGRAMS, "steps.json": json.dumps(steps), ".swarmignore": ""}.items():
        Path(name).write_text(text)
    shutil.copy(operations.__file__, "operations.py")
    start = edited = state(Path())
    new_links = set()
    with tempfile.TemporaryDirectory() as scratch:
        with chdir(shutil.copytree(".", Path(scratch, "local"), symlinks=True)):
            perform([operation for step in steps for operation in step])
            local = state(Path())

        def edit():
            nonlocal edited
            wait_for_a_later_time(Path(scratch))
            new_links.update(operations.perform_edits(edits))
            edited = state(Path())

        if kind in COMMANDS:
            _run_detached(laptop, COMMANDS[kind], edit, rng.choice(["attach", "results"]))
        elif kind == "pool":
            laptop.run("python", "--remote", "pool.py")
        else:
            _run_here(kind, steps, edit)
    check_outcome(start, local, edited, state(Path()), new_links)


def _run_detached(laptop, words, edit, saving_command):
    job = laptop.run(words[0], "--detach", *words[1:])[0].strip()
    with swarm.connect(workspace=False) as mesh:
        while [row["state"] for row in mesh.jobs() if row["job"] == job] == ["running"]:
            time.sleep(0.05)
    edit()
    laptop.run(saving_command, job)


def _run_here(kind, steps, edit):
    """The user edits when files arrive, since a task fails if its input changes before it has read that."""
    begin, edits = StagingArea.__init__, [edit]

    def arrive(*arguments):
        while edits:
            edits.pop()()
        begin(*arguments)

    def step(own):
        namespace = {}
        exec(Path("operations.py").read_text(), namespace)
        namespace["perform"](own)

    with mock.patch.object(StagingArea, "__init__", arrive), swarm.connect() as mesh:
        if kind == "future":
            mesh.submit(step, [operation for own in steps for operation in own]).result()
            return
        graph = networkx.DiGraph()
        graph.add_nodes_from([(f"t{at}", {"task": swarm.task(step, own)}) for at, own in enumerate(steps)])
        networkx.add_path(graph, list(graph), order_only=True)
        mesh.run_graph(graph).result()
