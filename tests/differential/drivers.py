"""The stages of a pipeline as a shell script, a workflow, a networkx program, a map and a Makefile."""

from __future__ import annotations

import json
import shlex

_GRAPH = """import glob, os, subprocess, sys, networkx, swarm
def run(command, nap, for_files=None, for_each=('',)):
    for item in map(str, sorted(glob.glob(for_files)) if for_files else for_each):
        line = command.replace('{/}', os.path.basename(item)).replace('{}', item).replace('$NAP', nap)
        subprocess.run(line, shell=True, check=True)
graph = networkx.DiGraph()
for number, step in enumerate(STEPS):
    name, needs = step.pop("id"), step.pop("needs")
    if number in FUNCTIONS:
        step = {"task": swarm.task(run, nap=os.environ["NAP"], **step)}
    graph.add_node(name, **step)
    graph.add_edges_from(((need, name) for need in needs), order_only=True)
with swarm.connect() as mesh:
    job = mesh.run_graph(graph, reuse="--reuse" in sys.argv)
    job.results()
    rows = mesh.call("job", {"job": job.id})["tasks_detail"]
    print("job", job.id, "ran on", *{row["node"] for row in rows}, file=sys.stderr)
"""


def _line(stage):
    return f"({stage.line}) > made/{stage.name}" + ".{/}" * bool(stage.over)


def _items(stage):
    return stage.over if isinstance(stage.over, str) else " ".join(map(str, stage.over))


def shell_script(stages):
    """Return the plain local run of a graph: one command after another, each in a shell of its own."""
    lines = []
    for stage in stages:
        line = _line(stage).replace("{/}", "${item##*/}").replace("{}", "$item") + " || exit"
        lines.append(f"for item in {_items(stage)}; do {line}; done" if stage.over else line)
    return "\n".join([*lines, ""])


def _steps(stages, **options):
    return [
        {"id": stage.name, "command": _line(stage), "needs": stage.needs.split(), **options}
        | ({"for_files" if isinstance(stage.over, str) else "for_each": stage.over} if stage.over else {})
        for stage in stages
    ]


def _workflow(stages, **options):
    tables = [
        "".join(f"{key} = {json.dumps(value)}\n" for key, value in step.items())
        for step in _steps(stages, **options)
    ]
    return "".join(f"[[tasks]]\n{table}\n" for table in tables)


def _graph(stages, functions):
    """Return a program in which the stages with some numbers are functions, and the others commands."""
    return _GRAPH.replace("FUNCTIONS", repr(functions)).replace("STEPS", json.dumps(_steps(stages), indent=1))


def _map(stages):
    (stage,) = stages
    command = f"-- sh -c {shlex.quote(_line(stage))}"
    if isinstance(stage.over, str):
        return f"exec swarm map {stage.over} {command}\n"
    return f"exec swarm map {command} ::: {_items(stage)}\n"


def _rules(stage):
    """Return a stage's rules. A recursive make finds the files of a pattern once they exist."""
    name, recipe = stage.name, _line(stage).replace("$", "$$")
    needs = " ".join(f"made/{need}" for need in stage.needs.split())
    sources = "$(wildcard src/*) Makefile" * (name != "call")
    if not stage.over:
        return f"made/{name}: {needs or sources}\n\t{recipe}\n"
    items = f"$(wildcard {stage.over})" if isinstance(stage.over, str) else _items(stage)
    item = stage.over.rpartition("/")[0] + "/%" if isinstance(stage.over, str) else ""
    recipe = recipe.replace("{/}", "$*").replace("{}", "$<" if item else "$*")
    targets = f"$({name})"
    rules = f"{name} = $(addprefix made/{name}.,$(notdir {items}))\n"
    rules += f"{targets}: made/{name}.%: {item} {needs} $(filter-out %.in,{sources})\n\t{recipe}\n"
    if not needs:
        return rules + f"made/{name}: {targets}\n\ttouch $@\n"
    return rules + f"each-{name}: {targets}\nmade/{name}: {needs}\n\t$(MAKE) each-{name}\n\t@touch $@\n"


def _makefile(stages):
    goals = " ".join(f"made/{stage.name}" for stage in stages)
    return f".DELETE_ON_ERROR:\nall: {goals}\n" + "".join(map(_rules, stages))


DRIVERS = {
    "flow.toml": _workflow,
    "boards.toml": lambda stages: _workflow(stages, tags=["board"]),
    "graph.py": lambda stages: _graph(stages, ()),
    "functions.py": lambda stages: _graph(stages, range(len(stages))),
    "mixed.py": lambda stages: _graph(stages, range(1, len(stages), 2)),
    "map.sh": _map,
    "Makefile": _makefile,
}
