"""A function starts from the script's state, and a graph gives the answer of a serial run."""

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
    options["in_process"] = sys.argv[1] == "in_process"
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
    assert "could not finish" not in ran.stderr
    return ran.stderr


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
        print(apart(draw, int), chain(int, draw), draw())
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
    print(len({str(numbers) for numbers in apart(draw, draw)}))
    """
    assert_as_local(run, source, "graph")


DRAWING = {
    "object": "rng = random.Random(1)\nfound = apart(*[lambda: rng.random()] * 4)",
    "random": "random.seed('text')\nfound = apart(lambda: random.random(), lambda: random.random() + 0)",
    "numpy": "import numpy\nnumpy.random.seed(1)\nfound = apart(*[lambda: numpy.random.rand()] * 4)",
    "of a module": "import helper\nfound = apart(*[helper.draw] * 4)",
    "of self": "class A:\n def f(self): return self.rng.random()\n"
    "a = A()\na.rng = random.Random(1)\nfound = apart(a.f, a.f)",
    "argument": "rng = random.Random(1)\n"
    "found = apart(*[swarm.task(lambda rng: rng.random(), rng) for _ in 'ab'])",
}
DRAWER = "import random\nRNG = random.Random(2)\ndef draw(): return RNG.random()"


@pytest.mark.parametrize("name", DRAWING)
def test_unordered_tasks_draw_other_numbers_than_each_other_and_the_same_in_every_run(run, name):
    source = f"{DRAWING[name]}\nassert len(set(found)) == len(found), found\nprint(found)"
    runs = [run(source, form, helper=DRAWER) for form in ("graph", "in_process", "futures")]
    assert [ran.returncode for ran in runs] == [0, 0, 0], [ran.stderr for ran in runs]
    assert runs[0].stdout == runs[1].stdout
    assert "runs in this script" not in runs[0].stderr


@pytest.mark.parametrize("module", ["random", "numpy.random"])
def test_a_task_draws_from_the_seed_of_its_ancestor(run, module):
    source = f"import numpy\nprint(chain(lambda: {module}.seed(5), int, lambda: {module}.random()))"
    assert_as_local(run, source, "graph")


def test_a_line_of_tasks_has_the_numbers_of_a_local_run(run):
    source = """
    random.seed(3)
    def draw(): return random.random()
    print(chain(draw, draw, lambda: draw(), draw), draw())
    """
    assert_as_local(run, source, "graph")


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


def printing(source):
    return source.replace("chain(", "show(").replace("apart(", "show_apart(")


SHOW = """
def show(*functions): print(chain(*functions))
def show_apart(*functions): print(sorted(map(str, apart(*functions))))
"""


@pytest.mark.parametrize("name", MISSED)
def test_a_change_reaches_later_tasks_and_one_line_names_it(run, name):
    told = assert_as_local(run, SHOW + printing(MISSED[name]), "graph", helper=SHARING)
    assert told.count(f"runs in this script, since it changes {name}") == 1, told


CONTINUED = {
    "'PAGE'": "PAGE = 0\ndef save():\n global PAGE\n PAGE += 1\n return PAGE\napart(save, save)",
    "'SEEN'": "SEEN = set()\ndef new():\n if 1 not in SEEN: return SEEN.add(1) or 1\napart(new, new)",
}


@pytest.mark.parametrize("form", ["graph", "in_process", "submit"])
@pytest.mark.parametrize("name", CONTINUED)
def test_unordered_tasks_go_on_from_the_changes_of_each_other(run, name, form):
    assert_as_local(run, SHOW + printing(CONTINUED[name]), form)


@pytest.mark.gate
@pytest.mark.parametrize("items", ["for_each=[1, 2]", ""])
def test_the_items_of_a_fan_out_share_a_counter(run, items):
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
    print(sorted(mesh.run_graph(graph).result()), PAGE)
    """
    ran = run(source, "graph")
    assert (ran.returncode, ran.stdout) == (0, "[1, 2] 2\n"), ran.stderr


@pytest.mark.gate
@pytest.mark.parametrize("form", ["graph", "submit"])
def test_the_files_and_results_of_other_tasks_survive_many_that_need_the_script(run, form):
    source = """
    import pathlib
    COUNT = 0
    def count(_):
        global COUNT
        COUNT += 1
        return int(pathlib.Path("unit").read_text())
    graph = networkx.DiGraph()
    graph.add_node("items", task=lambda: pathlib.Path("unit").write_text("2") and [*range(1500)])
    graph.add_node("count", task=count)
    graph.add_node("total", task=lambda counts: sum(counts))
    graph.add_edge("items", "count", each=True)
    graph.add_edge("count", "total")
    print(mesh.run_graph(graph).result(), COUNT)
    """
    ran = run(source, form)
    assert (ran.returncode, ran.stdout) == (0, "3000 1500\n"), ran.stderr
    assert "cancelled" not in ran.stderr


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


def test_unordered_tasks_may_each_set_a_variable_for_themselves(run):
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
    assert_as_local(run, source, "graph")


@pytest.mark.gate
@pytest.mark.parametrize("reader", ["make", "tidy"])
def test_a_change_to_an_input_reaches_a_descendant_that_gets_that_input_too(run, reader):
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
    assert (ran.returncode, ran.stdout) == (0, "1\n"), ran.stderr
    assert ("runs in this script" in ran.stderr) == (reader == "make")


@pytest.mark.parametrize("name", MISSED | CONTINUED)
def test_a_detached_graph_fails_with_the_name_of_the_variable(run, name):
    leaving = """
def chain(*functions, edges=True):
    print(mesh.run_graph(graph_of(*functions, edges=edges), detach=True).id, flush=True)
apart = functools.partial(chain, edges=False)
"""
    job = run(leaving + (MISSED | CONTINUED)[name], "graph", helper=SHARING).stdout.strip()
    attach = (
        f"import subprocess; sys.exit(subprocess.call([sys.executable, '-m', 'swarm', 'attach', {job!r}]))"
    )
    ran = run(attach, "local")
    assert (ran.returncode, name in ran.stderr) == (1, True), ran.stderr


@pytest.mark.gate
def test_a_reused_task_does_not_hide_its_change(run):
    source = "ROWS = []\nprint(chain(lambda: ROWS.append(1), lambda: %s, reuse=True), ROWS)"
    for second in ("1", "len(ROWS) + 1", "len(ROWS) + 1"):
        assert_as_local(run, source % second, "graph")


def test_the_changes_of_a_future_stay_its_own(run):
    source = "ROWS = []\nfirst = mesh.submit(lambda: ROWS.append(1))\n"
    ran = run(source + "print(mesh.submit(lambda _: len(ROWS), first).result(), ROWS)", "futures")
    assert ran.stdout == "0 []\n", ran.stderr


def test_a_declared_variable_and_a_loaded_model_leave_their_tasks_on_the_nodes(run):
    source = """
    import numpy, os
    MEMO, MODEL, SCRIPT = {}, None, os.getpid()
    swarm.per_worker("MEMO")
    @functools.cache
    def cube(n): return n ** 3
    def square(n):
        global MODEL
        if MODEL is None: MODEL = numpy.ones(3)
        return MEMO.setdefault(n, n * n), cube(n), int(MODEL.sum()), os.getpid() != SCRIPT
    print(apart(*[functools.partial(square, n) for n in (1, 2, 2)]))
    """
    ran = run(source, "graph")
    assert ran.stdout == "[(1, 1, 3, True), (4, 8, 3, True), (4, 8, 3, True)]\n", ran.stderr


def test_only_the_task_that_needs_the_script_runs_there_also_in_the_next_run(run):
    source = """
    import os, threading
    SCRIPT, LOCK, ROWS = os.getpid(), threading.Lock(), []
    def away(): return os.getpid() != SCRIPT, len(ROWS)
    def locked():
        with LOCK: return away()
    def add(): return ROWS.append(1) or away()
    print(chain(away, add, away), chain(away, locked, away))
    """
    for _ in range(2):
        ran = run(source, "graph")
        assert ran.stdout == "[(True, 0), (False, 1), (True, 1)] [(True, 1), (False, 1), (True, 1)]\n", (
            ran.stderr
        )


@pytest.mark.parametrize("form", ["graph", "futures"])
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


@pytest.mark.parametrize("form", ["graph", "futures"])
def test_what_the_script_has_registered_with_a_library_arrives(run, form):
    source = """
    import json, sqlite3
    sqlite3.register_converter("json", json.loads)
    def stops():
        database = sqlite3.connect(":memory:", detect_types=sqlite3.PARSE_COLNAMES)
        return database.execute('select \\'[10, 20]\\' as "stops [json]"').fetchone()
    print(chain(stops))
    """
    assert "runs in this script" not in assert_as_local(run, source, form)


def test_a_task_whose_pickle_cannot_be_loaded_runs_in_the_script(run):
    source = """
    class Font:
        def __reduce__(self): return open, ("/no/such/font",)
    FONT = Font()
    print(chain(int, lambda: type(FONT).__name__, float))
    """
    assert "cannot be loaded" in assert_as_local(run, source, "graph")


@pytest.mark.slow
def test_the_open_figure_of_the_script_and_a_variable_in_a_query_reach_their_tasks(run):
    source = """
    import pandas
    from matplotlib import pyplot
    LIMIT, (_, axes) = 1, pyplot.subplots()
    def draw(): return len(axes.plot([1, 2]))
    def count(): return len(pyplot.gca().lines)
    print(chain(lambda: len(pandas.DataFrame({"a": [1, 2]}).query("a > @LIMIT"))), chain(draw, count))
    """
    assert_as_local(run, source, "graph")


def test_an_object_that_a_module_makes_on_import_is_made_again_on_the_node(run):
    source = """
    from db import link
    mesh = mesh and swarm.connect()  # with the modules that are imported by now
    print(chain(lambda: link.execute("select 2").fetchone()))
    """
    told = assert_as_local(run, source, "graph", db="import sqlite3\nlink = sqlite3.connect(':memory:')")
    assert "runs in this script" not in told


@pytest.mark.gate
def test_a_file_whose_content_a_library_keeps_counts_for_later_tasks(run, tmp_path):
    source = """
    import mimetypes
    def kind(_):
        if ".ride" not in mimetypes.types_map: mimetypes.add_type(open("my.types").read(), ".ride")
        return mimetypes.types_map[".ride"]
    print(apart(*[functools.partial(kind, number) for number in range(6)], reuse=True))
    """
    for text in ("text/old", "text/new"):
        (tmp_path / "my.types").write_text(text)
        assert_as_local(run, source, "graph")


@pytest.mark.gate
@pytest.mark.parametrize("form", ["graph", "submit"])
def test_unordered_tasks_that_update_one_file_run_one_after_another(run, form):
    source = """
    import sqlite3
    def add(number):
        with open("table.csv", "a") as table:
            table.write("name\\n" * (table.tell() == 0) + f"{number}\\n")
    def insert(number):
        database = sqlite3.connect("rows.db", isolation_level=None)
        database.execute("create table if not exists rows (number)")
        database.execute("insert into rows values (?)", [number])
        database.close()
    for function in (add, insert):
        apart(*[functools.partial(function, number) for number in range(3)])
    total = sqlite3.connect("rows.db").execute("select sum(number) from rows").fetchone()
    print(sorted(open("table.csv")), total)
    """
    ran = run(source, form)
    assert ran.stdout == "['0\\n', '1\\n', '2\\n', 'name\\n'] (3,)\n", ran.stderr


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
    assert "helper.WEIGHTS" in assert_as_local(run, source % 9.5, form, helper=helper)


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
