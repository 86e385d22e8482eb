"""A function starts from the script's state, and a job fails if its tasks would have shared some of it."""

import importlib.util
import os
import subprocess
import sys
from textwrap import dedent

import pytest

import swarm

HEAD = """
import functools, logging, random, sys, warnings
import networkx, swarm
def graph_of(*functions, edges):
    graph = networkx.DiGraph()
    for number, function in enumerate(functions):
        graph.add_node(f"n{number}", task=function)
    graph.add_edges_from(zip(list(graph), list(graph)[1:]) if edges else (), order_only=True)
    return graph
def chain(*functions, edges=True, **options):
    if sys.argv[1] == "local":
        return [function() for function in functions]
    if sys.argv[1] == "futures" and edges:
        return [mesh.submit(function).result() for function in functions]
    if sys.argv[1] == "futures":
        return mesh.gather([*map(mesh.submit, functions)])
    graph = graph_of(*functions, edges=edges)
    options["detach"] = sys.argv[1] == "detached"
    return [*mesh.run_graph(graph, keep=list(graph), **options).results().values()]
apart = functools.partial(chain, edges=False)
mesh = sys.argv[1] != "local" and swarm.connect()
"""


@pytest.fixture(scope="module")
def invitation():
    with swarm.local(nodes=1, cores=2) as mesh:
        yield mesh.nodes_started.invitation.to_text()


@pytest.fixture
def run(invitation, tmp_path):
    def run(source, form, **modules):
        for name, text in {"main": HEAD + dedent(source), **modules}.items():
            (tmp_path / f"{name}.py").write_text(text)
        words = ["-m", "swarm", "submit", "main.py", "graph"] if form == "submit" else ["main.py", form]
        variables = {**os.environ, "SWARM_MESH": invitation, "PYTHONDONTWRITEBYTECODE": "1"}
        options = {"cwd": tmp_path, "env": variables, "capture_output": True, "text": True, "timeout": 200}
        return subprocess.run([sys.executable, *words], **options, check=False)

    return run


def assert_as_local(run, source, form, **modules):
    local, ran = run(source, "local", **modules), run(source, form, **modules)
    assert local.returncode == 0, local.stderr
    assert (ran.returncode, ran.stdout) == (0, local.stdout), ran.stderr


SETTINGS = """
    import calendar, csv, decimal, json.encoder, numpy, helper
    class Odd(UserWarning): pass
    def seen():
        import numpy
        try: warnings.warn("odd", Odd); warned = "printed"
        except Odd: warned = "raised"
        try: mean = numpy.float64(1) / 0
        except FloatingPointError: mean = "raised"
        return [str(decimal.Decimal(2) / 3), repr(numpy.ones(1) / 3), str(mean), warned,
                calendar.firstweekday(),
                sys.getrecursionlimit() > 4000, csv.field_size_limit(), helper.third(), json.encoder.INFINITY]
    decimal.getcontext().prec = 4
    decimal.getcontext().rounding = decimal.ROUND_DOWN
    numpy.set_printoptions(precision=2)
    numpy.seterr(divide="raise")
    warnings.simplefilter("error", Odd)
    calendar.setfirstweekday(6)
    sys.setrecursionlimit(5000)
    csv.field_size_limit(7)
    json.encoder.INFINITY = 9.0
    print(chain(seen))
    decimal.getcontext().prec = 28
    numpy.set_printoptions(precision=8)
    calendar.setfirstweekday(0)
    warnings.resetwarnings()
    print(chain(seen, seen, seen))
"""
HELPER = "import decimal\ndecimal.getcontext().prec = 9\ndef third(): return str(decimal.Decimal(1) / 3)"


@pytest.mark.parametrize("form", ["graph", "futures", "submit"])
def test_settings_arrive_and_are_taken_back(run, form):
    assert_as_local(run, SETTINGS, form, helper=HELPER)


@pytest.mark.slow
def test_the_settings_of_packages_arrive_when_a_task_imports_them(run):
    for name in ("pandas", "matplotlib", "sklearn"):
        pytest.importorskip(name, reason="it is optional")
    source = """
    import matplotlib, pandas, sklearn
    pandas.set_option("display.precision", 2)
    matplotlib.rcParams["figure.dpi"] = 33
    sklearn.set_config(assume_finite=True)
    def seen():
        import importlib
        pandas, matplotlib, sklearn = map(importlib.import_module, ["pandas", "matplotlib", "sklearn"])
        return str(pandas.Series([1 / 3])), matplotlib.rcParams["figure.dpi"], sklearn.get_config()
    print(chain(seen))
    """
    assert_as_local(run, source, "graph")


@pytest.mark.gate
def test_a_setting_and_a_seed_count_for_reuse(run):
    source = """
    import decimal
    decimal.getcontext().prec = %d
    random.seed(%d)
    print(apart(lambda: str(decimal.Decimal(1) / 3), lambda: random.random(), reuse=True), random.random())
    """
    for numbers, is_reused in [((3, 1), False), ((3, 1), True), ((4, 1), False), ((4, 2), False)]:
        ran = run(source % numbers, "graph")
        assert ran.stdout == run(source % numbers, "local").stdout, ran.stderr
        assert ("reused 2 of 2" in ran.stderr) == is_reused


@pytest.mark.gate
@pytest.mark.parametrize("form", ["graph", "futures", "submit"])
def test_log_records_reach_the_handlers_of_the_script(run, tmp_path, form):
    source = """
    logging.basicConfig(level=logging.INFO, filename="run.log", filemode="w", format="%(name)s %(message)s")
    logging.getLogger("loud").addHandler(logging.StreamHandler(sys.stdout))
    def fit():
        logging.getLogger("model").debug("hidden")
        logging.getLogger("model").info("%d steps", 3)
        logging.getLogger("loud").warning("did not converge")
    chain(fit)
    logging.info("end")
    """
    ran = run(source, form)
    assert (ran.returncode, ran.stdout) == (0, "did not converge\n"), ran.stderr
    assert (tmp_path / "run.log").read_text() == "model 3 steps\nloud did not converge\nroot end\n"


@pytest.mark.parametrize("options", ["", "workspace=False"])
def test_nothing_of_an_earlier_program_remains(run, options):
    source = f"""
    import json, os, time
    mesh = mesh and swarm.connect({options})
    print(apart(*[lambda: (time.sleep(0.2), %s)] * 4))
    """
    assert run(source % "setattr(json, 'left', 1), os.environ.update(LEFT='1')", "futures").returncode == 0
    assert_as_local(run, source % "hasattr(json, 'left'), os.getenv('LEFT')", "futures")


@pytest.mark.parametrize("form", ["graph", "futures"])
def test_generators_give_the_numbers_of_a_local_run(run, form):
    source = """
    import numpy
    from random import seed as reseed
    def seed_all(seed):
        reseed(seed)
        numpy.random.seed(seed)
    def draw(): return random.random(), numpy.random.rand(), rng.random()
    def seeded():
        seed_all(5)
        return random.random(), numpy.random.rand()
    rng = numpy.random.default_rng(3)
    for _ in range(2):
        seed_all(1)
        print(apart(int, draw), chain(draw), draw())
    equal = [functools.partial(lambda rng: rng.random(), random.Random(1)) for _ in "abc"]
    print(apart(seeded, seeded, *equal))
    """
    assert_as_local(run, source, form)


def test_a_seed_of_one_task_or_one_that_was_skipped_repeats_no_numbers(run):
    source = """
    import numpy, time
    if len(sys.argv) > 5: random.seed(1)
    def seed():
        random.seed(1), numpy.random.seed(1), time.sleep(0.3)
    def draw():
        return time.sleep(0.1) or random.random(), numpy.random.rand()
    apart(seed, seed)
    print(len({number for pair in apart(*[draw] * 4) for number in pair}))
    """
    ran = run(source, "futures")
    assert ran.stdout == "8\n", ran.stderr


def test_the_seed_of_pytorch_arrives_and_is_not_shared(run):
    if not importlib.util.find_spec("torch"):
        pytest.skip("PyTorch is not installed")
    source = """
    import torch
    def draw(): return torch.rand(2).tolist()
    def seeded(): return torch.manual_seed(1) and draw()
    print(len({str(numbers) for numbers in apart(draw, draw, draw)}))
    torch.manual_seed(1)
    print(chain(draw), draw(), chain(draw), apart(seeded, seeded), flush=True)
    torch.manual_seed(1)
    apart(draw, draw)
    """
    ran = run(source, "graph")
    assert (ran.returncode, ran.stdout) == (1, run(source, "local").stdout), ran.stderr
    assert "the same numbers from torch" in ran.stderr


SAME_NUMBERS = {
    "'rng'": "rng = random.Random()\napart(*[lambda: rng.random()] * 4)",
    "random, which": "random.seed('text')\napart(lambda: random.random(), lambda: random.gauss())",
    "numpy.random, which": "import numpy\nnumpy.random.seed(1)\napart(*[lambda: numpy.random.rand()] * 4)",
    "'helper.RNG'": "import helper\napart(*[helper.draw] * 4)",
    "'self.rng'": "class A:\n def f(self): return self.rng.random()\n"
    "a = A()\na.rng = random.Random(1)\napart(a.f, a.f)",
    "their arguments": "rng = random.Random(1)\n"
    "apart(*[swarm.task(lambda rng: rng.random(), rng) for _ in 'ab'])",
}


@pytest.mark.parametrize("form", ["graph", "futures"])
@pytest.mark.parametrize("name", SAME_NUMBERS)
def test_tasks_that_draw_the_same_numbers_fail(run, name, form):
    # Futures that wait for each other get the numbers of a local run, so these all have to be sent first.
    source = "import time\nbusy = mesh.map(time.sleep, [0.3] * 2)\n"
    ran = run(
        source + SAME_NUMBERS[name],
        form,
        helper="import random\nRNG = random.Random()\ndef draw(): return RNG.random()",
    )
    assert ran.returncode == 1
    assert name in ran.stderr.partition("draw the same numbers")[2], ran.stderr


@pytest.mark.parametrize("module", ["random", "numpy.random"])
def test_a_task_that_draws_after_its_ancestors_seed_fails(run, module):
    ran = run(f"import numpy\nchain(lambda: {module}.seed(5), int, lambda: {module}.random())", "graph")
    assert ran.returncode == 1
    assert f"draws from {module}, which 'n0' has seeded" in ran.stderr, ran.stderr


CLASS = """
class Model:
    def __init__(self): self.rows, self.other, self.memo, self.big = None, 1, {}, None
    def load(self): self.rows = [1]
    def count(self): return len(self.rows or ())
    def rest(self): return self.other
    def square(self):
        if 2 not in self.memo: self.memo[2] = 4
        return self.memo[2]
    def lazy(self):
        if self.big is None: self.big = [5]
        return self.big
model = Model()
"""
MISSED = {
    "'ROWS'": "ROWS = []\nchain(lambda: ROWS.append(1), int, lambda: sum(ROWS))",
    "'N'": "N = 0\ndef add():\n global N\n N += 1\nchain(add, lambda: N)",
    "'helper.ROWS'": "import helper\nchain(helper.add, helper.total)",
    "'helper.TOTALS'": "import helper\nhelper = None\ndef put():\n import helper\n helper.TOTALS['a'] = 1\n"
    "def get():\n from helper import TOTALS\n return len(TOTALS)\nchain(put, get)",
    "'self.rows'": CLASS + "chain(model.load, model.count)",
    "'model.rows'": CLASS + "chain(lambda: model.load(), model.count)",
    "'rows'": "def main():\n rows = []\n chain(lambda: rows.append(1), lambda: len(rows))\nmain()",
    "'os.environ.MODE'": "import os\ndef f(): os.environ['MODE'] = '1'\nchain(f, lambda: os.getenv('MODE'))",
    "'Config.rate'": "class Config: rate = 1\ndef tune(): Config.rate = 2\nchain(tune, lambda: Config.rate)",
}
SHARING = "ROWS, TOTALS = [], {}\ndef add(): ROWS.append(1)\ndef total(): return sum(ROWS)"


@pytest.mark.parametrize("form", ["graph", "futures"])
@pytest.mark.parametrize("name", MISSED)
def test_a_change_that_a_later_task_reads_fails_with_its_name(run, name, form):
    ran = run(MISSED[name], form, helper=SHARING)
    assert ran.returncode == 1
    assert f"reads {name}" in ran.stderr, ran.stderr


CONTINUED = {
    "'PAGE'": "PAGE = 0\ndef save():\n global PAGE\n PAGE += 1\n return PAGE\napart(save, save)",
    "'SEEN'": "SEEN = set()\ndef new():\n if 1 not in SEEN: return SEEN.add(1) or 1\napart(new, new)",
    "'LINES'": "LINES = []\napart(lambda: LINES.append(1), lambda: len(LINES))",
}


@pytest.mark.parametrize("name", CONTINUED)
def test_a_change_that_an_unordered_task_goes_on_from_fails(run, name):
    ran = run(CONTINUED[name], "graph")
    assert (ran.returncode, f"reads {name}" in ran.stderr) == (1, True), ran.stderr


@pytest.mark.gate
@pytest.mark.parametrize("items", ["for_each=[1, 2]", ""])
def test_the_items_of_a_fan_out_do_not_share_a_counter(run, items):
    source = f"""
    PAGE = 0
    def number(_):
        global PAGE
        PAGE += 1
        return PAGE
    graph = networkx.DiGraph()
    graph.add_node("number", task=number, {items})
    if not {items!r}:
        graph.add_node("items", task=lambda: [1, 2])
        graph.add_edge("items", "number", each=True)
    print(mesh.run_graph(graph).result())
    """
    ran = run(source, "graph")
    assert (ran.returncode, "reads 'PAGE'" in ran.stderr) == (1, True), ran.stderr


def test_a_command_reads_no_variable_of_the_function_before_it(run):
    source = """
    SEEN = []
    graph = graph_of(lambda: SEEN.append(1) or len(SEEN), edges=False)
    graph.add_nodes_from(["beside", "behind"], command="true")
    graph.add_edge("n0", "behind", order_only=True)
    print(mesh.run_graph(graph, keep=["n0"]).results()["n0"])
    """
    ran = run(source, "graph")
    assert (ran.returncode, ran.stdout) == (0, "1\n"), ran.stderr


@pytest.mark.parametrize("form", ["graph", "detached"])
def test_unordered_tasks_may_each_set_a_variable_for_themselves(run, form):
    source = """
    import numpy
    CITY, OPTIONS, ROWS, ARRAY, CALLS, MEMO = "", {"city": ""}, [], numpy.zeros(2), 0, {}
    def show(): return CITY, OPTIONS["city"], [*ROWS], int(ARRAY.sum())
    def fit(city):
        global CITY, CALLS
        CITY = city
        CALLS += 1
        OPTIONS["city"] = city
        ROWS.clear()
        ROWS.append(city)
        ARRAY[:] = len(city)
        if city not in MEMO: MEMO[city] = city * 2
        return show(), MEMO[city]
    print(apart(lambda: fit("Rome"), lambda: fit("Paris")))
    """
    assert_as_local(run, source, form)


@pytest.mark.gate
@pytest.mark.parametrize(("reader", "code"), [("make", 1), ("tidy", 0)])
def test_a_change_to_an_input_fails_if_a_descendant_gets_that_input_too(run, reader, code):
    source = f"""
    graph = networkx.DiGraph()
    graph.add_node("make", task=lambda: [3, 1, 2])
    graph.add_node("tidy", task=lambda rows: rows.sort() or rows)
    graph.add_node("first", task=lambda rows: rows[0])
    graph.add_edges_from([("make", "tidy"), ("make", "first"), ("tidy", "first")], order_only=True)
    graph.add_edges_from([("make", "tidy"), ({reader!r}, "first")], order_only=False)
    print(mesh.run_graph(graph).result())
    """
    ran = run(source, "graph")
    assert (ran.returncode, ran.stdout) == (code, "" if code else "1\n"), ran.stderr
    assert ("'first' gets the same argument as 'tidy'" in ran.stderr) == bool(code)


@pytest.mark.parametrize("name", MISSED | SAME_NUMBERS | CONTINUED)
def test_a_detached_graph_fails_although_its_program_has_ended(run, name):
    leaving = """
def chain(*functions, edges=True):
    print(mesh.run_graph(graph_of(*functions, edges=edges), detach=True).id, flush=True)
apart = functools.partial(chain, edges=False)
"""
    helper = f"import random\nRNG = random.Random()\ndef draw(): return RNG.random()\n{SHARING}"
    job = run(leaving + (MISSED | SAME_NUMBERS | CONTINUED)[name], "graph", helper=helper).stdout.strip()
    attach = (
        f"import subprocess; sys.exit(subprocess.call([sys.executable, '-m', 'swarm', 'attach', {job!r}]))"
    )
    ran = run(attach, "local")
    assert (ran.returncode, name in ran.stderr) == (1, True), ran.stderr


@pytest.mark.gate
def test_a_dependent_future_a_function_after_itself_and_a_reused_task_fail_too(run):
    source = "ROWS = []\nfirst = mesh.submit(lambda: ROWS.append(1))\n"
    source += "print(mesh.submit(lambda _: len(ROWS), first).result())"
    assert "reads 'ROWS'" in run(source, "futures").stderr
    source = "STATE = {'n': 0}\ndef step():\n STATE['n'] += 1\n return STATE['n']\nchain(step, step)"
    assert "reads 'STATE'" in run(source, "graph").stderr
    source = "ROWS = []\nchain(lambda: ROWS.append(1), lambda: %s, reuse=True)"
    assert run(source % "1", "graph").returncode == 0
    assert "reads 'ROWS'" in run(source % "len(ROWS)", "graph").stderr


@pytest.mark.parametrize("form", ["graph", "futures", "detached"])
def test_changes_that_no_later_task_needs_are_allowed(run, form):
    source = CLASS + dedent("""
    import helper
    MEMO, LOG, CALLS, MODEL, STATS, SCRATCH = {}, [], 0, None, {"calls": 0}, 0
    def square(n):
        global CALLS
        CALLS += 1
        STATS["calls"] += 1
        LOG.append(n)
        if n not in MEMO: MEMO[n] = n * n
        return MEMO[n]
    def loaded():
        global MODEL
        if MODEL is None: MODEL = [1]
        return MODEL
    def scratch():
        global SCRATCH
        SCRATCH = 5
        return SCRATCH
    print(chain(lambda: square(2), lambda: square(3), loaded, lambda: loaded()[0]))
    print(chain(scratch, lambda: scratch(), model.lazy, lambda: model.lazy()))
    print(chain(helper.total, helper.add))
    import os
    def threads():
        os.environ["THREADS"] = "1"
    def other():
        os.environ["THREADS"] = "2"
        return os.environ["THREADS"]
    def own(seed):
        random.seed(seed)
        return random.random()
    print(chain(threads, lambda: threads() or os.environ["THREADS"], other, lambda: {"THREADS": 1}))
    print(chain(lambda: own(1), lambda: own(2), lambda: random.Random(3).random()))
    print(chain(model.load, model.rest, Model().count, model.square, lambda: model.square()))
    """)
    assert_as_local(run, source, form, helper=SHARING)


def test_values_keep_their_types_along_edges(run):
    source = """
    import array
    def lines(): yield from "abc"
    async def slowly(): yield 1
    async def first(items): return await anext(items)
    def view(count): return [memoryview(array.array("d", [1.5] * count)).cast("B").cast("d", (2, count // 2))]
    def then(function, *call): return mesh.submit(function, mesh.submit(*call)).result()
    assert then(lambda rows: (next(rows), [*rows]), lines) == ("a", ["b", "c"])
    assert (mesh.submit(lines).result(), then(first, slowly)) == (["a", "b", "c"], 1)
    for count in (4, 20_000):
        assert then(lambda views: views[0].tolist(), view, count) == view(count)[0].tolist()
    with_gaps = memoryview(array.array("i", range(6)))[::2]
    assert mesh.submit(lambda view: view.tolist(), with_gaps).result() == [0, 2, 4]
    """
    ran = run(source, "futures")
    assert ran.returncode == 0, ran.stderr


@pytest.mark.parametrize("form", ["graph", "submit"])
def test_a_large_variable_counts_by_its_content(run, form):
    helper = "WEIGHTS, WORDS = [0.5] * 5000, set(map(str, range(5000)))\n"
    helper += "class Model:\n def score(self): return sum(WEIGHTS) + len(WORDS)"
    source = """
    import helper, pathlib, pickle
    mesh = mesh and swarm.connect()  # with the modules that are imported by now
    pathlib.Path("model").write_bytes(pickle.dumps(helper.Model()))
    helper.WEIGHTS[0] = %s
    print(chain(lambda: pickle.loads(pathlib.Path("model").read_bytes()).score()))
    """
    assert_as_local(run, source % 0.5, form, helper=helper)
    ran = run(source % 9.5, form, helper=helper)
    assert (ran.returncode, "helper.WEIGHTS" in ran.stderr) == (1, True), ran.stdout


def test_a_tasks_own_graph_gets_the_variables_of_a_module_that_is_imported_late(run):
    source = """
        def rate():
            import tuning
            return tuning.RATE
        def outer():
            graph = networkx.DiGraph()
            graph.add_node("inner", task=rate)
            with swarm.connect() as own:
                return own.run_graph(graph).result()
        __import__("tuning").RATE = 5
        print(chain(outer))
    """
    assert run(source, "submit", tuning="RATE = 1").stdout == "[5]\n"
