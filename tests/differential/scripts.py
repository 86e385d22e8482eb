"""Submitted scripts that build tasks of their own, and the rule for when a finished task may run again.

Each of a script's tasks makes one call of the program. The first half is quick, so that it has finished when
a fault strikes. Each run prints when and where it ran. The local run calls the same functions in order.
"""

from __future__ import annotations

import itertools
import random
import re
from collections import defaultdict
from functools import partial
from typing import NamedTuple

from tests.differential import file_use, lazy_calls

COUNT = 24
SETTLED_S = 4.0
"""So long after a task has ended, the mesh must know that on more than one node."""

_QUICK = COUNT // 2
_SLOW_WIDTH = 3
_DOUBLED, _WEIGHTED = 15, 2
_TREES = {5: [0, 1, 2, 3, 4], 11: [6, 7, 8, 9, 10], 14: [12, 13], 17: [14, 15, 16], 20: [17, 18, 19]}
_TIMED = re.compile(r"task (\d+) ran at (\w+) from ([\d.]+) to ([\d.]+);")

_TASKS = f"""SCALE = 3

def step(i, weight, *inputs):
    began = time.time()
    time.sleep(NAP * (i >= {_QUICK}))
    value = weight * zlib.crc32(repr((SCALE, call(i), use_files(i), inputs)).encode())
    node = os.environ.get('SWARM_NODE')
    sys.stderr.write(f'task {{i}} ran at {{node}} from {{began}} to {{time.time()}};\\n')
    return b'%d ' % value + random.Random(i).randbytes(PADDING)

def doubled(i, weight, *inputs):
    return step(i, 2 * weight, *inputs)

def total(*inputs):
    return [int(data.split()[0]) for data in inputs]

def task_of(i):
    return doubled if i == {_DOUBLED} else step, i, 7 if i == {_WEIGHTED} else 1

def plainly():
    results = {{}}
    for i, needs in NEEDS.items():
        function, *arguments = task_of(i)
        results[i] = function(*arguments, *[results[need] for need in needs])
    return total(*[results[i] for i in LAST])"""

_GRAPH = """def on_mesh(mesh):
    graph = networkx.DiGraph()
    for i in ORDER:
        graph.add_node(f'step{i}', task=swarm.task(*task_of(i)))
    for i in ORDER:
        graph.add_edges_from((f'step{need}', f'step{i}') for need in NEEDS[i])
    graph.add_node('total', task=total)
    graph.add_edges_from((f'step{i}', 'total') for i in LAST)
    return mesh.run_graph(graph).results()['total']"""

_TWO_GRAPHS = f"""def run_part(mesh, numbers, known):
    graph = networkx.DiGraph()
    for i in numbers:
        inputs = [known.get(need, swarm.result_of(need)) for need in NEEDS[i]]
        graph.add_node(i, task=swarm.task(*task_of(i), *inputs))
        graph.add_edges_from((need, i) for need in NEEDS[i] if need not in known)
    return mesh.run_graph(graph, keep=list(numbers)).results()

def on_mesh(mesh):
    results = run_part(mesh, range({_QUICK}), {{}})
    results |= run_part(mesh, range({_QUICK}, {COUNT}), results)
    return total(*[results[i] for i in LAST])"""

_FUTURES = """def on_mesh(mesh):
    futures = {}
    for i, needs in NEEDS.items():
        futures[i] = mesh.submit(*task_of(i), *[futures[need] for need in needs])
    return mesh.submit(total, *[futures[i] for i in LAST]).result()"""

_NESTED = """def grow(i):
    inputs = []
    if NEEDS[i]:
        with swarm.connect(environment={'inherit': True}) as mesh:
            inputs = mesh.gather([mesh.submit(grow, need) for need in NEEDS[i]])
    function, *arguments = task_of(i)
    return function(*arguments, *inputs)

def on_mesh(mesh):
    return total(*mesh.gather([mesh.submit(grow, i) for i in LAST]))"""

_UNORDERED = """def on_mesh(mesh):
    graph = networkx.DiGraph()
    graph.add_node('wait', task=swarm.task(time.sleep, NAP))
    graph.add_node('writer', task=lambda _: Path('notes').write_text('new'))
    graph.add_node('other', task=swarm.task(look, 'notes'))
    graph.add_edge('wait', 'writer')
    return mesh.run_graph(graph).results()"""

_STATEFUL = """import decimal, warnings
stateless = step

def step(i, weight, *inputs):
    return b'%d' % state_of(i) + stateless(i, weight, *inputs)

"""

_SETTINGS = """decimal.getcontext().prec = 5
warnings.simplefilter('error', UserWarning)

def state_of(i):
    try:
        warnings.warn('odd')
    except UserWarning:
        return int(decimal.Decimal(i + 1) / 7 * 10**9)
    return 0"""

_SEEDS = """random.seed(3)
OWN = random.Random(4)

def state_of(i):
    if i % 5 == 2:
        random.seed(i)
    return random.getrandbits(30) if i == 0 or i % 5 == 2 else OWN.getrandbits(30) if i == 9 else 1"""

_MEMO = """POWERS, CALLS = {}, []
if NAP:
    swarm.per_worker('POWERS', 'CALLS')

def state_of(i):
    CALLS.append(i)
    if i % 3 not in POWERS:
        POWERS[i % 3] = (i % 3) ** 2
    return POWERS[i % 3]"""

# These give one answer in any order; `tests.property.stateful_graphs` has the others.
_DRAWS = "random.seed(3)\n\ndef state_of(i):\n    return len(random.sample(range(99), i))"
_SHARED = "SEEN = []\n\ndef state_of(i):\n    SEEN.append(i)\n    return SEEN.count(i)"
_SHARED_OBJECT = """class Tally:
    def __init__(self):
        self.counts = {}

    def advance(self, i):
        self.counts[i] = self.counts.get(i, 0) + 1
        return self.counts[i]

TALLY = Tally()

def state_of(i):
    return TALLY.advance(i)"""

_WITHOUT_FILES = "def use_files(i): pass\n\ndef before(): pass\n\ndef after(): pass"

_MAIN = """if __name__ == '__main__':
    before()
    if NAP:
        with swarm.connect(OPTIONS) as mesh:
            print(on_mesh(mesh))
    else:
        print(plainly())
    after()"""

_UNREAD = _GRAPH.replace("ORDER", "NEEDS").replace(
    "    return mesh.run_graph(graph).results()['total']",
    """    graph.add_node('save', task=save)
    graph.add_edge('total', 'save')
    mesh.run_graph(graph)

def save(answer):
    Path('answer.txt').write_text(str(answer))""",
)
_UNREAD_MAIN = _MAIN.replace("print(on_mesh(mesh))", "on_mesh(mesh)").replace("print(plainly", "save(plainly")


class Style(NamedTuple):
    """How a script gives its tasks to the mesh.

    Attributes:
        is_graph: whether `swarm retry --update` promises to reuse them.
        padding_bytes: of each result. A large one lies only where its task ran.
        has_files: whether the script and its tasks share files; see `file_use`.
        options: of `swarm.connect`.
        main: its last lines.
    """

    code: str
    is_graph: bool = False
    is_nested: bool = False
    padding_bytes: int = 0
    has_files: bool = False
    options: str = ""
    main: str = _MAIN


_IN_ORDER = _GRAPH.replace("ORDER", "NEEDS")
STYLES = {
    "graph": Style(_IN_ORDER, is_graph=True),
    "heavy-graph": Style(_IN_ORDER, is_graph=True, padding_bytes=200_000),
    # As a set of names gives them, if a node has other hashes.
    "shuffled-graph": Style(_GRAPH.replace("ORDER", f"random.sample(list(NEEDS), {COUNT})"), is_graph=True),
    "two-graphs": Style(_TWO_GRAPHS, is_graph=True),
    "futures": Style(_FUTURES),
    "heavy-futures": Style(_FUTURES, padding_bytes=200_000),
    "nested": Style(_NESTED, is_nested=True),
}
STYLES |= {
    f"{name}-{form}": style._replace(code=f"{_STATEFUL}{code}\n\n{style.code}")
    for name, code in [("settings", _SETTINGS), ("seeds", _SEEDS), ("memo", _MEMO), ("draws", _DRAWS)]
    for form, style in [("graph", STYLES["graph"]), ("futures", STYLES["futures"])]
}
# Futures of one function may each change their copy, as the calls of a process pool do.
STYLES["shared-graph"] = Style(f"{_STATEFUL}{_SHARED}\n\n{_IN_ORDER}")
STYLES["object-graph"] = Style(f"{_STATEFUL}{_SHARED_OBJECT}\n\n{_IN_ORDER}")
LACKS_EDGE = "unordered-files"
FILE_STYLES = {
    "files": Style(_IN_ORDER, is_graph=True, has_files=True),
    "live-files": Style(_IN_ORDER, is_graph=True, has_files=True, options="workspace=True"),
    "shuffled-files": STYLES["shuffled-graph"]._replace(has_files=True),
    "two-file-graphs": Style(_TWO_GRAPHS, is_graph=True, has_files=True),
    "unread-files": Style(_UNREAD, is_graph=True, has_files=True, main=_UNREAD_MAIN),
    LACKS_EDGE: Style(_UNORDERED, has_files=True),
}
STYLES |= {name: Style(code, is_graph=True) for name, code in lazy_calls.PLAIN.items()}
FILE_STYLES |= {name: Style(code, True, has_files=True) for name, code in lazy_calls.WITH_FILES.items()}
PLAIN_STYLES = tuple(STYLES)
STYLES |= FILE_STYLES


class Draft(NamedTuple):
    """The first version of a script, which is edited before `swarm retry --update`.

    Attributes:
        final, first: a text of the script, and what stands for it at first.
        changed: the tasks that may differ, besides those that need them.
        has_other_inputs: whether some input files differ too.
        others: further pairs like `final` and `first`.
        files: the first content of some files in the project.
    """

    final: str = ""
    first: str = ""
    changed: tuple[int, ...] = ()
    has_other_inputs: bool = False
    others: tuple[tuple[str, str], ...] = ()
    files: tuple[tuple[str, str], ...] = ()


_ALL = tuple(range(COUNT))
DRAFTS = {
    "untouched": Draft(),
    "last-mended": Draft("[int(data", "[mistyped(data"),
    "middle-mended": Draft("2 * weight", "mistyped * weight", (_DOUBLED,)),
    "function": Draft("2 * weight", "3 * weight", (_DOUBLED,)),
    "argument": Draft("7 if i ==", "8 if i ==", (_WEIGHTED,)),
    "global": Draft("SCALE = 3", "SCALE = 4", _ALL),
    "data": Draft(changed=_ALL, has_other_inputs=True),
}
EDITED = "edited"
"""The variant of a script with files whose draft differs by a few random edits."""


def draft_of(program):
    """Return the first version of a program's script, None if it has no other."""
    if program.variant != EDITED:
        return DRAFTS.get(program.variant)
    dice, needs = random.Random(f"edits {program.steps}"), needs_of(program)
    uses = file_use.uses_of(program, needs)
    readers = partial(file_use.readers_of, uses=uses)
    task = dice.choice([i for i in needs if len(needs[i]) < i])
    further = [*needs[task], dice.choice([i for i in range(task) if i not in needs[task]])]
    edits = [
        DRAFTS["function"],
        DRAFTS["argument"],
        Draft("'level 1'", "'level 0'", readers(file_use.SETTINGS)),
        Draft("RATE = 5", "RATE = 4", readers(file_use.TUNING)),
        Draft(changed=readers(file_use.TABLE), files=((file_use.TABLE, "PRICES\n"),)),
        Draft(f"NEEDS = {needs}", f"NEEDS = { {**needs, task: further} }", (task,)),
        Draft("def before", "# a comment\ndef before"),
    ]
    cleaners = tuple(i for i, use in uses.items() if use.action == "clean")
    chosen = [*dice.sample(edits, dice.randint(1, 3)), Draft("LITTERS = False", "LITTERS = True", cleaners)]
    return Draft(
        changed=tuple(i for edit in chosen for i in edit.changed),
        others=tuple((edit.final, edit.first) for edit in chosen),
        files=tuple(pair for edit in chosen for pair in edit.files),
    )


def files_of(program):
    """Return the files that a program's folder has for its script's tasks."""
    style = STYLES.get(program.runner)
    has_files = style is not None and style.has_files
    return file_use.stale_files(file_use.uses_of(program, needs_of(program))) if has_files else {}


def needs_of(program):
    """Return the inputs of each task, in a valid order. The slow tasks form layers, so they take a while."""
    if STYLES[program.runner].is_nested:
        return {i: _TREES.get(i, []) for i in range(COUNT)}
    dice, needs = random.Random(str(program.steps)), {}
    for i in range(COUNT):
        earlier = range(i if i < _QUICK else _QUICK)
        needs[i] = dice.sample(earlier, min(len(earlier), dice.randint(0, 2)))
        if i >= _QUICK + _SLOW_WIDTH:
            needs[i].append(i - _SLOW_WIDTH)
    return needs


def blocks_of(program):
    """Return the parts of the script that follow its function `call`."""
    style, needs = STYLES[program.runner], needs_of(program)
    last = [i for i in needs if _with_dependents(needs, [i]) == {i}]
    constants = f"NEEDS = {needs}\nLAST = {last}\nPADDING = {style.padding_bytes}"
    files = _WITHOUT_FILES
    if style.has_files:
        uses = {i: tuple(use) for i, use in file_use.uses_of(program, needs).items()}
        files = f"FILES = {uses}\n\n{file_use.CODE}"
    return [constants, files, _TASKS, style.code, style.main.replace("OPTIONS", style.options)]


def _with_dependents(needs, tasks):
    found = set(tasks)
    for i, inputs in needs.items():
        if found.intersection(inputs):
            found.add(i)
    return found


class TaskRun(NamedTuple):
    """Its times are those of the laptop's clock."""

    began: float
    ended: float
    node: str


def runs_in(errors, lags_s):
    """Return the runs of each task in the order of their ends, given how far each node's clock is behind."""
    runs = defaultdict(list)
    for task, node, began, ended in set(_TIMED.findall(errors)):
        lag_s = lags_s.get(node, 0.0)
        runs[int(task)].append(TaskRun(float(began) + lag_s, float(ended) + lag_s, node))
    return {task: sorted(found, key=lambda run: run.ended) for task, found in sorted(runs.items())}


def without_runs_on(node, runs):
    """Return those of `runs_in` that other nodes have made."""
    others = {task: [run for run in found if run.node != node] for task, found in runs.items()}
    return {task: found for task, found in others.items() if found}


def repeated_without_cause(program, runs, strikes, edited_at):
    """Return the tasks that began again although they had finished.

    Args:
        runs: from `runs_in`.
        strikes: the `faults.Strike`s that the program has met.
        edited_at: when its draft was edited, else 0.
    """
    repeated = []
    for task, found in runs.items():
        for earlier, later in itertools.pairwise(found):
            if earlier.ended < edited_at < later.began:
                if _is_outdated(program, task):
                    continue
            elif later.began < earlier.ended + SETTLED_S:
                continue  # a second copy of a slow task
            between = [
                strike
                for strike in strikes
                if strike.began < later.began and earlier.ended < strike.ended + SETTLED_S
            ]
            if not any(_may_be_lost(program, task, earlier, runs, strike) for strike in between):
                repeated.append(task)
    return repeated


def unaffected_reruns(program, runs, edited_at):
    """Return the tasks that ran before and after an edit that cannot reach them, whatever the excuse."""
    affected = _with_dependents(needs_of(program), program.draft.changed)
    return [
        task
        for task, found in runs.items()
        if task not in affected and found[0].ended < edited_at < found[-1].began
    ]


def _is_outdated(program, task):
    """Return whether `swarm retry --update` may run a finished task again."""
    style, needs = STYLES[program.runner], needs_of(program)
    if style.padding_bytes and program.draft != Draft():
        return True  # the large results that a changed task needs may have been freed
    if program.variant == "middle-mended" and task >= _QUICK:
        return True  # the failure may have cancelled it as it ended
    if has_inner_graph(program, task):
        return True  # nothing records what its child has used
    return not style.is_graph or task in _with_dependents(needs, program.draft.changed)


def has_inner_graph(program, task):
    uses = file_use.uses_of(program, needs_of(program))
    return STYLES[program.runner].has_files and uses[task].action == "inner"


def _may_be_lost(program, task, run, runs, strike):
    """Return whether a fault may take the result of a run along."""
    settled_at = strike.began - SETTLED_S
    if run.ended > settled_at:
        return True
    style, users = STYLES[program.runner], _with_dependents(needs_of(program), [task])
    if style.is_nested:  # children end with their parent's attempt
        return any(user not in runs or runs[user][0].ended > settled_at for user in users)
    # A lost result takes its freed ancestors along.
    nodes = {other.node for user in users for other in runs.get(user, ()) if other.began < strike.ended}
    return bool(style.padding_bytes or style.has_files) and not nodes.isdisjoint(strike.nodes)
