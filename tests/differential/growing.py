"""Draws graphs that grow, by fan-outs and by tasks with graphs of their own, and compares them with loops.

Each program is submitted, edited and submitted again with `--reuse` on three nodes. One may be killed.

    python -m tests.differential.growing --seconds 300
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import random
import re
import shutil
import subprocess
import sys
import time
from collections import Counter
from dataclasses import dataclass, field

from tests.mesh_processes import Host, agreed_leader, wait_for

ROUNDS = 3
RUN_S = 120.0
FORMS = ("list", "dictionary", "large", "rows")
KINDS = ("pure", "reads", "writes", "appends", "inner")

PROGRAM = '''
import hashlib, os, sys, time
from pathlib import Path
import networkx, swarm

IS_LOCAL = sys.argv[1:] == ["local"]

def short(*values):
    return hashlib.md5(repr(values).encode()).hexdigest()[:8]

def told(name, *values):
    print("RUN", name, short(*values), file=sys.stderr)
    time.sleep(0 if IS_LOCAL else 0.05)
    return short(name, *values)

def source(form):
    words = Path("items.txt").read_text().split()
    told("source", words)
    if form == "dictionary":
        return {word: word.upper() for word in words}
    return [{"large": word * 70_000, "rows": {"word": [word]}}.get(form, word) for word in words]

def pure(name, version, *args):
    return told(name, version, args)

def reads(name, version, *args):
    return told(name, version, args, Path("factor.txt").read_text())

def writes(name, version, *args):
    Path(f"{name}-{short(args)}.out").write_text(str(version))
    return told(name, version, args)

def appends(name, version, *args):
    with open(f"{name}.log", "a") as log:
        print(version, short(args), file=log)
    return told(name, version, args)

def inner(name, version, *args):
    graph = networkx.DiGraph()
    graph.add_node("pure", task=swarm.task(pure, f"{name}.pure", 0, *args), for_each=[1, 2])
    graph.add_node("reads", task=swarm.task(reads, f"{name}.reads", 0, *args))
    graph.add_node("both", task=swarm.task(pure, f"{name}.both", version))
    graph.add_edge("pure", "both", argument=2)
    graph.add_edge("reads", "both", argument=3)
    return told(name, version, args, run(graph))

def gather(name, logs, results):
    told(name, results, [Path(log).read_text() for log in logs if results])
    return results

def loop(graph):
    """Run a graph as plain loops would."""
    values = {}
    for node in networkx.topological_sort(graph):
        task, edges = graph.nodes[node]["task"], graph.pred[node]
        sources = sorted(edges, key=lambda before: edges[before].get("argument", 0))
        def call(*args):
            return task.function(*task.args, *args)
        lists = [values[before] for before in sources if edges[before].get("each")]
        if "for_each" in graph.nodes[node]:
            values[node] = [call(item) for item in graph.nodes[node]["for_each"]]
        elif lists:
            keys = list(lists[0]) if isinstance(lists[0], dict) else range(len(lists[0]))
            def given(before, key):
                return values[before][key] if edges[before].get("each") else values[before]
            results = [call(*[given(before, key) for before in sources]) for key in keys]
            values[node] = dict(zip(keys, results)) if isinstance(lists[0], dict) else results
        else:
            values[node] = call(*[values[before] for before in sources])
    return sorted([(node, values[node]) for node in graph if not graph.succ[node]])

def run(graph):
    if IS_LOCAL:
        return loop(graph)
    with swarm.connect() as mesh:
        return sorted(mesh.run_graph(graph).results().items())

graph = networkx.DiGraph()
%s
print(short(run(graph)))
'''


@dataclass
class Stage:
    """A node that runs for each item of `each`, and also gets the whole results of `whole`."""

    kind: str
    each: list[str]
    whole: list[str]
    version: int = 0


@dataclass
class Program:
    form: str
    words: list[str]
    stages: dict[str, Stage] = field(default_factory=dict)
    gathered: dict[str, str] = field(default_factory=dict)
    factor: int = 0

    def source(self):
        lines = [f"graph.add_node('source', task=swarm.task(source, {self.form!r}))"]
        for name, stage in self.stages.items():
            lines.append(
                f"graph.add_node({name!r}, task=swarm.task({stage.kind}, {name!r}, {stage.version}))"
            )
            for place, before in enumerate([*stage.each, *stage.whole], 2):
                lines.append(
                    f"graph.add_edge({before!r}, {name!r}, argument={place}, each={before in stage.each})"
                )
        for name, before in self.gathered.items():
            logs = [f"{before}.log"] if self.stages[before].kind == "appends" else []
            lines.append(f"graph.add_node({name!r}, task=swarm.task(gather, {name!r}, {logs}))")
            lines.append(f"graph.add_edge({before!r}, {name!r})")
        return PROGRAM % "\n".join(lines)

    def write(self, folder):
        """Make a folder have the program, and nothing that a run has written."""
        folder.mkdir(exist_ok=True)
        for path in [*folder.glob("*.out"), *folder.glob("*.log")]:
            path.unlink()
        texts = {"main.py": self.source(), "items.txt": " ".join(self.words), "factor.txt": str(self.factor)}
        for name, text in texts.items():
            if not (folder / name).exists() or (folder / name).read_text() != text:
                (folder / name).write_text(text)

    def edit(self, draw):
        """Change something, and return what."""
        what = draw.choice(["insert", "insert", "remove", "shuffle", "version", "factor", "nothing"])
        if what == "insert":
            self.words.insert(draw.randint(0, len(self.words)), draw.choice("abcdefgh"))
        elif what == "remove" and self.words:
            self.words.pop(draw.randrange(len(self.words)))
        elif what == "shuffle":
            draw.shuffle(self.words)
        elif what == "version":
            draw.choice(list(self.stages.values())).version += 1
        elif what == "factor":
            self.factor += 1
        return what


def program_of(draw):
    program = Program(draw.choice(FORMS), draw.choices("abcdef", k=draw.choice([0, 1, 3, 3, 4])))
    lists = {"source": "source"}  # the list whose items each node has
    for number in range(draw.randint(1, 4)):
        name = f"stage{number}"
        first = draw.choice(list(lists))
        alike = [node for node in program.stages if lists[node] == lists[first] and node != first]
        each = [first, *draw.sample(alike, min(len(alike), draw.randint(0, 1)))]
        others = [node for node in program.gathered if node not in each]
        kind = draw.choice(
            [kind for kind in KINDS if kind not in [one.kind for one in program.stages.values()]]
        )
        program.stages[name] = Stage(kind, each, draw.sample(others, min(len(others), draw.randint(0, 1))))
        lists[name] = lists[first]
        if draw.random() < 0.5:
            program.gathered[f"all{number}"] = name
            lists[f"all{number}"] = f"all{number}"
    return program


def files_in(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir() if path.is_file()}


def runs_in(text):
    return Counter(re.findall(r"RUN (\S+ \w+)", text))


def run_locally(program, folder):
    program.write(folder)
    command = [sys.executable, "main.py", "local"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True)


def submit(host, folder, victim, delay_s):
    """Return the exit code, output and errors of a submission during which a node may be killed."""
    home = f"--home={host.nodes[0].home.root}"
    line = 'cd "$0" && exec "$@"'
    process = host.spawn(
        "sh", "-c", line, folder, host.python, "-m", "swarm", "submit", home, "--reuse", "main.py"
    )
    if victim is not None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(delay_s)
        victim.kill()
    out, err = process.communicate(timeout=RUN_S)
    if victim is not None:
        victim.join()
        wait_for(lambda: agreed_leader(host.nodes))
    return process.returncode, out, err


def try_seed(host, seed, loss_share):
    """Yield the outcome of each submission of a program: right, wasteful or wrong."""
    draw = random.Random(seed)
    program = program_of(draw)
    local, remote = host.folder / f"local{seed}", host.folder / f"project{seed}"
    known = Counter()
    for number in range(ROUNDS):
        edit = program.edit(draw) if number else "first"
        expected = run_locally(program, local)
        program.write(remote)
        victim = draw.choice(host.nodes[1:]) if draw.random() < loss_share else None
        code, out, err = submit(host, remote, victim, draw.uniform(1.0, 4.0))
        needless = runs_in(err) - (runs_in(expected.stderr) - known)
        known = runs_in(expected.stderr)
        outcome = "wasteful" if needless and victim is None else "right"
        if (code, out, files_in(remote)) != (0, expected.stdout, files_in(local)):
            outcome = "wrong"
        kinds = " ".join([stage.kind for stage in program.stages.values()])
        print(
            f"{outcome}: seed {seed}, {program.form}, {kinds}, {edit}{', node lost' * bool(victim)}",
            flush=True,
        )
        if outcome != "right":
            told = [line for line in err.splitlines() if not ("RUN" in line or "swarm: tasks" in line)]
            print(sorted(needless), program, *told[-12:], sep="\n    ", flush=True)
        yield outcome
    shutil.rmtree(local)


@contextlib.contextmanager
def three_nodes():
    with contextlib.closing(Host()) as host:
        invitation = "--new"
        for name in ("one", "two", "three"):
            node = host.node(name, "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
            invitation = node.join(invitation).get("invitation") or invitation
        wait_for(lambda: agreed_leader(host.nodes))
        yield host


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.differential.growing", description=__doc__)
    parser.add_argument("--seconds", type=float, default=300, help="start no program after so long")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first one")
    parser.add_argument("--losses", type=float, default=0.25, help="the share of runs that lose a node")
    arguments = parser.parse_args()
    counts = Counter()
    with three_nodes() as host:
        end = time.monotonic() + arguments.seconds
        for seed in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(arguments.seed)):
            counts.update(try_seed(host, seed, arguments.losses))
    print(", ".join([f"{counts[outcome]} {outcome}" for outcome in ("right", "wasteful", "wrong")]))
    return counts["wrong"] > 0


if __name__ == "__main__":
    sys.exit(main())
