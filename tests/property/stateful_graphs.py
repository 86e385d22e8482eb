"""Generates graphs whose tasks change the script's state, and accepts only the answer of some serial order.

    python -m tests.property.stateful_graphs FIRST COUNT [SECONDS]

The oracle runs the program afresh for each order that the edges allow, and calls the functions itself.
An answer is the results of all tasks, and all variables and a log file at the end.
"""

import contextlib
import decimal
import importlib
import itertools
import os
import sys
import tempfile
import time
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

import networkx
import numpy

import swarm
from tests.property import generated_programs
from tests.property.generated_programs import VARIABLES

HEAD = f"{generated_programs.HEAD}import decimal, itertools, os, random, threading\n"
HELPER = "count = 1\nrows = [2]\nclass Box:\n    n = 3\nbox = Box()\n"
WHOLE_VARIABLES = [one for one in VARIABLES if "__getstate__" not in one[0]]
"""A class that leaves attributes out of its pickle has said what its copies are."""
MORE_VARIABLES = [
    ("@ = np.zeros((300, 300))", "@[217, 131]"),
    ("@ = np.ones(600_000)", "@[412_345]"),
    ("@ = [*range(5000)]", "@[3777]"),
    ("@ = {n: [n] for n in range(3000)}", "@[1234][0]"),
    ("@ = collections.Counter()", "@['new']"),
    ("@ = collections.OrderedDict(a=#)", "@['a']"),
    ("@ = bytearray(70_000)", "@[40_001]"),
    ("@ = [threading.Lock(), #]", "@[1]"),
    ("pass", "helper.count"),
    ("pass", "helper.rows[0]"),
    ("pass", "helper.box.n"),
    ("pass", "helper.Box.n"),
    ("decimal.getcontext().prec = #", "decimal.getcontext().prec"),
]
OTHER_STATE = [  # (definition, a term, a change)
    ("os.environ['STATE_@'] = '#'", "int(os.environ['STATE_@'])", "os.environ['STATE_@'] += '1'"),
    ("np.set_printoptions(precision=3)", "len(str(np.ones(1) / 3))", "np.set_printoptions(precision=5)"),
    ("@ = {#}", "sum(@)", "@.add(x + 100)"),
    ("@ = [#, 5, 3]", "@[0]", "@.sort()"),
    ("@ = {'a': #}", "len(@)", "@.pop('a', 0)"),
    ("@ = iter(range(#, 999))", "0", "x += next(@)"),
    ("@ = (n for n in range(#, 999))", "0", "x += next(@)"),
    ("@ = itertools.count(#)", "0", "x += next(@)"),
]
DRAWS = ["random.randrange(999)", "int(np.random.randint(999))", "int(rng.integers(999))"]
TASKS_MAX = 6


class Node(NamedTuple):
    """It calls its function with a number, a list of the script's or None, and the results of its sources."""

    name: str
    function: str
    number: int
    given: str
    sources: list[str]
    items: list[int]


class Generator(generated_programs.Generator):
    def __init__(self, seed):
        super().__init__(seed)
        pick = self.random.choice
        self.state = [
            self.state_of(f"v{number}", pick(WHOLE_VARIABLES + MORE_VARIABLES * 2)) for number in range(3)
        ]
        self.state.append([self.filled(text, "v3") for text in pick(OTHER_STATE)])
        self.change_share = pick([0, 0.15, 0.3, 0.7])
        self.nodes = []
        self.graph = networkx.DiGraph()
        while sum(len(node.items) or 1 for node in self.nodes) < TASKS_MAX - 1:
            self.add_node()

    def state_of(self, name, variable):
        made, place = [self.filled(text, name) for text in variable]
        return made, f"int({place})", f"{place} = ({place} + x) % 99 + 1"

    def add_node(self):
        dice, name = self.random.random, f"n{len(self.nodes)}"
        sources = [node.name for node in self.nodes if dice() < 0.4]
        items = [1, 2] if dice() < 0.2 else []
        given = "given" if dice() < 0.25 else "None"
        function = f"f{self.random.randrange(len(self.nodes) + 1)}"
        self.nodes.append(Node(name, function, self.random.randrange(1, 9), given, sources, items))
        self.graph.add_node(name)
        self.graph.add_edges_from([(source, name) for source in sources])

    def are_in_line(self, nodes):
        pairs = itertools.pairwise(nodes)
        has_paths = all(networkx.has_path(self.graph, first.name, then.name) for first, then in pairs)
        return has_paths and not any(node.items for node in nodes)

    def function(self, name, drawers):
        dice, pick = self.random.random, self.random.choice
        users = [node for node in self.nodes if node.function == name]
        changes = [change for _, _, change in self.state if dice() < self.change_share / 2]
        changes += ["if given: given[0] += x"] * (dice() < self.change_share)
        readers = [
            [one for one in self.nodes if source in one.sources] for n in users for source in n.sources
        ]
        if all(map(self.are_in_line, readers)) and dice() < 0.3:  # unordered readers have copies
            changes.append("for one in inputs: one.append(x)")
        names = sorted({word for change in changes if (word := change.split()[0]) in ("v0", "v1", "v2")})
        lines = [f"global {', '.join(names)}"] * bool(names)
        lines += [f"if {pick(['x', 'x % 3 == 0'])}:\n        {change}" for change in changes]
        terms = ["x", pick(self.state)[1], pick(self.state)[1], "total(inputs)", "total(given or [])"]
        if dice() < 0.5 and self.are_in_line(sorted(drawers + users)):
            drawers += users
            terms.append(pick(DRAWS))
        lines += ["if x % 4 == 0: raise ValueError(x)"] * (dice() < 0.05)
        lines += ["with open('calls.log', 'a') as log: print(x, file=log)"] * (dice() < 0.3)
        lines.append(f"return [{' + 3 * '.join(terms)}]")
        template = pick(CALLABLES if dice() < self.change_share else CALLABLES[:4])
        return self.filled(template, name).replace("BODY", "\n    ".join(lines))

    def program(self, helper):
        drawers = []
        lines = [
            HEAD,
            f"import {helper} as helper",
            TOTAL,
            "given = [7]",
            *[made for made, _, _ in self.state],
        ]
        lines.append("random.seed(1); np.random.seed(2); rng = np.random.default_rng(3)")
        lines += [self.function(name, drawers) for name in sorted({node.function for node in self.nodes})]
        terms = [term for _, term, _ in self.state]
        lines.append(f"def at_the_end(): return sorted(open('calls.log')), given, {', '.join(terms + DRAWS)}")
        return "\n".join([*lines, ""])


TOTAL = "def total(one): return sum(map(total, one)) if isinstance(one, list | tuple) else one"
PLAIN = "def @(x, given, inputs):\n    BODY"
INNER = PLAIN.replace("@", "i@")
CALLABLES = [  # the last three change what they hold
    PLAIN,
    PLAIN,
    "class C@:\n  def method(self, x, given, inputs):\n    BODY\n@ = C@().method",
    f"def d@(f):\n  @functools.wraps(f)\n  def g(*a, **k): return f(*a, **k)\n  return g\n@d@\n{PLAIN}",
    f"""{INNER}
def j@(ks, x, given, inputs):
    ks[0] += 1
    return i@(x + ks[0], given, inputs)
@ = functools.partial(j@, [#])""",
    f"""{INNER}
def m@(n):
    def f(x, given, inputs):
        nonlocal n
        n += 1
        return i@(x + n, given, inputs)
    return f
@ = m@(#)""",
    f"""{INNER}
class C@:
    n = #
    def __call__(self, x, given, inputs):
        self.n += 1
        return i@(x + self.n, given, inputs)
@ = C@()""",
]
FAILED = "failed"


@contextlib.contextmanager
def as_script(code, helper):
    """Run a program's definitions afresh as the script, and give its variables."""
    script = ModuleType("__main__")
    script.__file__ = code.co_filename
    own, sys.modules["__main__"] = sys.modules["__main__"], script
    variables = os.environ.copy()
    sys.modules.pop(helper, None)
    Path("calls.log").write_text("")
    try:
        with decimal.localcontext(), numpy.printoptions():
            exec(code, vars(script))
            yield vars(script)
    finally:
        sys.modules["__main__"] = own
        for name in os.environ.keys() - variables.keys():
            del os.environ[name]


def serial_answers(nodes, code, helper):
    tasks = {(node.name, item): node for node in nodes for item in node.items or [None]}
    order = networkx.DiGraph()
    order.add_nodes_from(tasks)
    order.add_edges_from(
        [(first, then) for first in tasks for then in tasks if first[0] in tasks[then].sources]
    )
    for keys in networkx.all_topological_sorts(order):
        with as_script(code, helper) as script:
            results = {node.name: [None] * len(node.items) for node in nodes}
            answer = {}
            for name, item in keys:
                node = tasks[name, item]
                inputs = [results[source] for source in node.sources]
                result = FAILED
                if not any(FAILED in str(one) for one in inputs):
                    with contextlib.suppress(ValueError):
                        result = script[node.function](item or node.number, script.get(node.given), inputs)
                if item:
                    results[name][item - 1] = result
                else:
                    results[name] = result
                answer[name] = FAILED if FAILED in str(results[name]) else str(results[name])
            yield answer, script["at_the_end"]()


def answer_on(mesh, nodes, script, **options):
    graph = networkx.DiGraph()
    for node in nodes:
        numbers, inputs = [] if node.items else [node.number], list(map(swarm.result_of, node.sources))
        task = swarm.task(script[node.function], *numbers, given=script.get(node.given), inputs=inputs)
        graph.add_node(node.name, task=task)
        if node.items and node.number % 2:
            graph.add_node(node.name, for_each=node.items)
        elif node.items:
            graph.add_node(f"items of {node.name}", task=swarm.task(list, node.items))
            graph.add_edge(f"items of {node.name}", node.name, each=True, argument="x")
        graph.add_edges_from([(source, node.name) for source in node.sources])
    run = mesh.run_graph(graph, keep=[node.name for node in nodes], on_error="continue", **options)
    results = run.results(timeout=120, return_exceptions=True)
    answer = {
        name: FAILED if isinstance(one, Exception) and isinstance(one.__cause__, ValueError) else str(one)
        for name, one in results.items()
    }
    return answer, script["at_the_end"]()


def check(mesh, seed):
    """Return what is wrong with a seed, "" for nothing."""
    generator, helper, name = Generator(seed), f"helper_{seed}", Path(f"main_{seed}.py").absolute()
    source = generator.program(helper)
    Path(f"{helper}.py").write_text(HELPER)
    importlib.invalidate_caches()
    name.write_text(source)
    code = compile(source, name, "exec")
    # The second run on the mesh knows which functions need the script.
    for options in [{}, {"reuse": seed % 2 == 0}, {"in_process": True}]:
        with as_script(code, helper) as script:
            try:
                found = answer_on(mesh, generator.nodes, script, **options)
            except (swarm.SwarmError, TimeoutError) as error:
                found = repr(error)
        if found not in serial_answers(generator.nodes, code, helper):
            wanted = next(serial_answers(generator.nodes, code, helper))
            nodes = "\n".join(map(str, generator.nodes))
            return f"{source}\n{nodes}\nseed {seed} {options} gives\n{found}, and the first order\n{wanted}"
    sys.modules.pop(helper)
    Path(f"{helper}.py").unlink()
    name.unlink()
    return ""


def main(first, count, seconds=10**9):
    end, done, faults = time.monotonic() + seconds, 0, []
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        sys.path.insert(0, folder)
        with swarm.local(nodes=2, cores=1) as mesh:
            while done < count and time.monotonic() < end:
                if fault := check(mesh, first + done):
                    print(fault, flush=True)
                    faults.append(first + done)
                done += 1
    print(f"{done - len(faults)} of {done} graphs have a serial answer")
    sys.exit(f"wrong: {faults}" if faults else 0)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
