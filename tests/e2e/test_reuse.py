"""Reuse of a graph's results: early cutoff, the cache, and `--reuse`. Each run of a task prints its name."""

import json
import os
import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures
from tests.mesh_processes import EXAMPLES, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
# ruff: noqa: F811 - fixtures


def script(body, options=""):
    return f"""
import os, time, networkx, swarm
from pathlib import Path
graph = networkx.DiGraph()
def logged(name, function, *args):
    print("RUN", name)
    return function(*args)
def add(name, function, *args, after=()):
    graph.add_node(name, task=swarm.task(logged, name, function, *args))
    graph.add_edges_from([(one, name) for one in after])
{textwrap.dedent(body)}
with swarm.connect() as mesh:
    print(mesh.run_graph(graph, {options}).result())
"""


def runs(ran):
    return sorted(re.findall(r"RUN (\S+)", ran.err + ran.out))


def cached_files():
    return set(Path(os.environ["SWARM_HOME"]).parent.glob("*/store/cache/*"))


SWEEP = """
    def load(): return bytes(1_000_000)
    add("load", load)
    for rate in range(3):
        add(f"fit{rate}", lambda rate, data: rate * len(data), rate, after=["load"])
    add("best", max, after=[name for name in graph if name != "load"])
"""


@pytest.mark.gate
def test_a_freed_input_is_computed_again_and_its_finished_users_are_not(project):
    project.write({"dag.py": script(SWEEP)})
    first = project.run("submit", "dag.py")
    for file in cached_files():  # on a busy machine, `load` may have been slow enough for the cache
        file.unlink()
    project.write({"dag.py": script(SWEEP.replace("range(3)", "range(4)"))})
    second = project.run("retry", "--update", first.job)
    assert (second.out, runs(second)) == ("3000000\n", ["best", "fit3", "load"]), second.err
    project.write({"dag.py": script(SWEEP.replace("range(3)", "range(4)").replace("1_000_000", "1_000_001"))})
    third = project.run("retry", "--update", second.job)
    assert (third.out, len(runs(third))) == ("3000003\n", 6), third.err


CHAIN = """
    add("a", lambda: 2 + 2)
    add("b", lambda value: bytes(value * 100_000), after=["a"])
    add("c", len, after=["b"])
"""


def test_an_edit_with_an_equal_result_stops_there_and_reuse_is_asked_for(project):
    project.write({"dag.py": script(CHAIN)})
    project.run("submit", "dag.py")
    assert runs(project.run("submit", "dag.py")) == ["a", "b", "c"]
    project.write({"dag.py": script(CHAIN.replace("2 + 2", "2 * 2"))})
    planned = project.run("submit", "--reuse", "--dry-run", "dag.py")
    names = [line.strip() if line.startswith(" ") else "" for line in planned.out.splitlines()]
    assert (names, runs(planned)) == (["", "a", "", "b", "c"], [])
    edited = project.run("submit", "--reuse", "dag.py")
    assert (edited.out, runs(edited)) == ("400000\n", ["a"]), edited.err
    assert "2 of 3 tasks were reused" in edited.err
    assert runs(project.run("submit", "--reuse", "dag.py")) == []
    forced = project.run("submit", "--rerun", "[b]", "dag.py")
    assert (forced.out, runs(forced)) == ("400000\n", ["b"]), forced.err
    assert runs(project.run("retry", "--update", forced.job)) == []
    assert "'typo'" in project.run("submit", "--rerun", "typo", "dag.py", code=1).err


COSTLY = """
    def tile():
        time.sleep(0.5)
        return b"TILE" * 500_000
    add("tile", tile)
    add("count", lambda data: data.count(b"TILE") + 0, after=["tile"])
"""


def test_a_costly_result_is_cached_checked_and_removed_with_its_job(project):
    of_other_tests = cached_files()

    def own_files():
        return cached_files() - of_other_tests

    def edit(number):
        project.write({"dag.py": script(COSTLY.replace("+ 0", f"+ {number}"))})
        ran = project.run("submit", "--reuse", "dag.py")
        assert ran.out == f"{500_000 + number}\n", ran.err
        wait_for(lambda: any(file.stat().st_size > 2_000_000 - 1 for file in own_files()))
        return runs(ran)

    assert edit(0) == ["count", "tile"]
    assert edit(1) == ["count"]
    for file in own_files():
        file.chmod(0o600)
        file.write_bytes(file.read_bytes().replace(b"TILE", b"LIES", 1))
    assert edit(2) == ["count", "tile"]
    for row in json.loads(project.run("jobs", "--json").out):
        if row.get("folder") == str(project.folder):
            project.run("rm", row["job"])
    wait_for(lambda: not own_files())


def test_plain_python_reuses_when_asked_and_sees_a_changed_file_on_the_node(project, tmp_path):
    def run(options):
        body = f'add("read", lambda: Path({str(tmp_path / "n")!r}).read_text())\n'
        body += 'add("twice", lambda n: n * 2, after=["read"])'
        project.write({"dag.py": script(body, options)})
        done = subprocess.run(
            [sys.executable, "dag.py"], cwd=project.folder, capture_output=True, text=True, check=False
        )
        return done.stdout.splitlines()[-1:], re.findall(r"reused (\d) of 2", done.stderr), done.returncode

    (tmp_path / "n").write_text("1")
    assert run("reuse=True") == (["11"], ["0"], 0)
    assert run("reuse=True") == (["11"], ["2"], 0)
    assert run("rerun=['tw*']") == (["11"], ["1"], 0)
    assert run("dry_run=True")[1:] == (["2"], 1)
    assert run("rerun=['typo']")[2] == 1
    (tmp_path / "n").write_text("22")
    assert run("reuse=True") == (["2222"], ["0"], 0)


def test_a_task_before_may_change_a_file_of_the_node(project, tmp_path):
    body = f"""
        PLACE = Path({str(tmp_path / "shared")!r})
        add("write", lambda: PLACE.write_text("1"))
        add("read", lambda _: PLACE.read_text(), after=["write"])
    """
    project.write({"dag.py": script(body)})
    project.run("submit", "dag.py")
    project.write({"dag.py": script(body.replace('"1"', '"2"'))})
    assert project.run("submit", "--reuse", "dag.py").out == "2\n"


def test_settings_that_an_import_has_missed_on_the_node_do_not_stop_a_cutoff(project, tmp_path):
    library = f"import os; os.path.exists({str(tmp_path / '.absent.cfg')!r})\ndef twice(n): return 2 * n"
    body = 'import library\nadd("a", lambda: 2 + 2)\nadd("b", library.twice, after=["a"])'
    project.write({"dag.py": script(body), "library.py": library})
    project.run("submit", "dag.py")
    project.write({"dag.py": script(body.replace("2 + 2", "len('four')"))})
    edited = project.run("submit", "--reuse", "dag.py")
    assert (edited.out, runs(edited)) == ("8\n", ["a"]), edited.err


CLASSES = """
    import dataclasses, enum, model
    class Color(enum.Enum):
        RED = 1
    @dataclasses.dataclass
    class Point:
        x: int
        def size(self): return self.x + 1
    add("make", lambda: (Color.RED, Point(1), model.Model()))
    add("use", lambda made: (made[0] is Color.RED, made[1] == Point(1), 0), after=["make"])
    add("call", lambda made: (made[1].size(), made[2].predict()), after=["make"])
    add("all", lambda *both: both, after=["use", "call"])
    alone = networkx.DiGraph()
    alone.add_node("color", task=lambda: Color.RED)
"""


@pytest.mark.parametrize("way", ["submit", "python"])
def test_results_with_the_users_classes_are_reused_and_follow_their_edits(project, way):
    def run(body):
        # The script compares a result with its own class.
        check = "    assert mesh.run_graph(alone, reuse=True).result() is Color.RED\n"
        project.write({"dag.py": script(body, "reuse=True") + check})
        command = [sys.executable, "-B", *(["-m", "swarm", "submit"] if way == "submit" else []), "dag.py"]
        done = subprocess.run(command, cwd=project.folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip(), re.findall(r"reused (\d) of", done.stderr)

    project.write({"model.py": "class Model:\n def predict(self): return 5"})
    assert run(CLASSES) == ("((True, True, 0), (2, 5))", ["0", "0"])
    edited = CLASSES.replace("Point(1), 0", "Point(1), 7")
    assert run(edited) == ("((True, True, 7), (2, 5))", ["2", "1"])
    edited = edited.replace("x + 1", "x + 2")
    assert run(edited)[0] == "((True, True, 7), (3, 5))"
    project.write({"model.py": "class Model:\n def predict(self): return 66"})
    assert run(edited)[0] == "((True, True, 7), (3, 66))"


VOCABULARY = """
WORDS, DIGITS = {}, list(range(20_000))
class Model:
    def words(self): return len(WORDS)
    def digits(self): return len(DIGITS)
"""


def test_a_large_variable_that_the_script_has_filled_is_never_seen_empty(project):
    def run(method, code):
        body = "import model; model.WORDS.update(dict.fromkeys(range(20_000)))\n"
        body += "Path('stored').write_bytes(pickle.dumps(model.Model()))\n"
        body += f"add('use', lambda: pickle.loads(Path('stored').read_bytes()).{method}())"
        project.write({"dag.py": script(f"import pickle\n{body}"), "model.py": VOCABULARY})
        return project.run("submit", "dag.py", code=code)

    assert run("digits", 0).out == "20000\n"
    assert "model.WORDS" in run("words", 1).err


COMMANDS = """
    def command(name, line, after=(), **options):
        line = f"echo RUN {name} >&2; {line}"
        graph.add_node(name, task=swarm.program(line, shell=True, name=name, **options))
        graph.add_edges_from([(one, name) for one in after])
    command("sort", "sort table > sorted")
    command("first", "head -1 sorted > best; cp best out", after=["sort"], outputs=["out"])
    command("solve", "solver")
    add("all", lambda *_: (Path("best").read_text(), _[-1]), after=["first", "solve"])
"""


def test_a_command_is_reused_as_a_function_is(project):
    def run():
        ran = project.run("submit", "--reuse", "dag.py")
        return ran.out.strip(), runs(ran)

    project.write({"dag.py": script(COMMANDS), "table": "b\na\n"})
    project.install("solver", "echo 1")
    assert run() == (r"('a\n', b'1\n')", ["all", "first", "solve", "sort"])
    assert run() == (r"('a\n', b'1\n')", [])
    project.write({"table": "a\nb\n"})
    assert run() == (r"('a\n', b'1\n')", ["sort"])
    project.write({"table": "c\nb\n"})
    project.install("solver", "echo 2")
    assert run() == (r"('b\n', b'2\n')", ["all", "first", "solve", "sort"])


def test_equal_graphs_of_one_script_keep_their_own_random_results(project):
    text = script('add("draw", lambda: os.urandom(8).hex())')
    repeated = "    print(mesh.run_graph(graph).result())\n"
    project.write({"dag.py": text + repeated})
    first = project.run("submit", "dag.py").out.split()
    assert project.run("submit", "--reuse", "dag.py").out.split() == first
    project.write({"dag.py": text + repeated * 2})
    third = project.run("submit", "--reuse", "dag.py").out.split()
    assert (third[:2], len(set(third))) == (first, 3)


def test_a_workflow_reuses_its_steps_when_asked(project):
    steps = [{"id": name, "command": f"od -N8 -An -tx8 /dev/urandom > {name}.txt"} for name in "ab"]
    project.write({"flow.json": json.dumps({"tasks": steps})})

    def run(*options):
        project.run("submit", "--workspace", *options, "flow.json")
        return [(project.folder / f"{name}.txt").read_text() for name in "ab"]

    first = run("--reuse")
    assert run("--reuse") == first
    assert [old == new for old, new in zip(first, run("--rerun", "b"), strict=True)] == [True, False]
    project.run("submit", "--workspace", "--rerun", "c", "flow.json", code=2)


MIXED = """
import os, sys, networkx, swarm, settings
from pathlib import Path
TOKEN = "od -N8 -An -tx8 /dev/urandom"
def total():
    import settings
    size = sum(int(path.read_text()) for path in Path().glob("*.n"))
    Path("total").write_text(str(size * settings.RATE))
    Path("total.run").write_text(os.urandom(8).hex())
settings.RATE = int(sys.argv[1])
graph = networkx.DiGraph()
graph.add_node("count", command="wc -c < {} > {.}.n; " + TOKEN + " > {.}.run", for_files="*.txt")
graph.add_node("total", task=total)
graph.add_node("show", command=f"cat total; {TOKEN} > show.run")
networkx.add_path(graph, graph.nodes, order_only=True)
with swarm.connect(workspace=True) as mesh:
    print(mesh.run_graph(graph, reuse=True, rerun=sys.argv[2:]).result().decode())
"""


def test_plain_python_reuses_commands_and_the_functions_between_them(project):
    tokens = {}

    def run(*words):
        command = [sys.executable, "dag.py", *words]
        done = subprocess.run(command, cwd=project.folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        before = dict(tokens)
        tokens.update({path.stem: path.read_text() for path in project.folder.glob("*.run")})
        return int(done.stdout), sorted(name for name in tokens if before.get(name) != tokens[name])

    project.write({"dag.py": MIXED, "settings.py": "RATE = 0", "a.txt": "a", "b.txt": "bb"})
    assert run("1") == (3, ["a", "b", "show", "total"])
    assert run("1") == (3, [])
    assert run("2") == (6, ["show", "total"])
    project.write({"b.txt": "cc"})
    assert run("2") == (6, ["b"])
    project.write({"c.txt": "c"})
    assert run("2") == (8, ["c", "show", "total"])
    assert run("2", "to*") == (8, ["total"])


FILES = """
    def split():
        Path("parts").mkdir(exist_ok=True)
        for number, line in enumerate(Path("table").read_text().split()):
            Path(f"parts/{number}").write_text(line * 100_000)
    def size(number):
        Path(f"size{number}").write_text(str(len(Path(f"parts/{number}").read_text())))
    Path("unit").write_text("B")
    add("split", split)
    for number in range(2):
        add(f"size{number}", lambda number, _: size(number), number, after=["split"])
    add("count", lambda _: len(os.listdir("parts")), after=["split"])
    def total(*results):
        return results[0], sum(int(Path(f"size{n}").read_text()) for n in range(2)), Path("unit").read_text()
    add("total", total, after=["count", "size0", "size1"])
"""


@pytest.mark.parametrize("options", [(), pytest.param(("--workspace",), marks=pytest.mark.gate)])
def test_a_task_runs_again_if_a_file_that_it_uses_has_changed(project, options):
    def run(table, body=FILES):
        project.write({"dag.py": script(body), **({"table": table} if table else {})})
        ran = project.run("submit", *options, "--reuse", "dag.py")
        return ran.out.strip(), runs(ran)

    assert run("a b")[0] == "(2, 200000, 'B')"
    assert run("") == ("(2, 200000, 'B')", [])
    assert run("a c") == ("(2, 200000, 'B')", ["size1", "split"])
    assert run("aa c d") == ("(3, 300000, 'B')", ["count", "size0", "split", "total"])
    assert run("", FILES.replace('"B"', '"bytes"')) == ("(3, 300000, 'bytes')", ["total"])
    if options:
        assert (project.folder / "parts/0").read_text() == "aa" * 100_000
        (project.folder / "size0").unlink()
        (project.folder / "size1").write_text("edited")
        assert run("")[0] == "(3, 300000, 'B')"
        assert [(project.folder / f"size{number}").read_text() for number in range(2)] == ["200000", "100000"]


def test_a_file_that_an_ancestor_writes_anew_or_no_longer_reaches_its_reader(project):
    body = """
        add("write", lambda: Path("other").write_text("new") * 0)
        add("between", lambda _: 0, after=["write"])
        add("read", lambda _: Path("data").read_text(), after=["between"])
    """
    project.write({"data": "old"})
    for name, wanted in (("other", "old"), ("data", "new"), ("other2", "old")):
        project.write({"dag.py": script(body.replace("other", name))})
        ran = project.run("submit", "--reuse", "--save", "elsewhere", "dag.py")
        assert (ran.out, "between" in runs(ran)) == (f"{wanted}\n", name == "other"), ran.err


def test_a_removal_that_has_been_saved_is_no_change(project):
    body = """
        Path("old").unlink(missing_ok=True)
        add("test", os.path.exists, "old")
    """
    project.write({"dag.py": script(body), "old": ""})
    results = [project.run("submit", "--workspace", "--reuse", "dag.py") for _ in range(2)]
    assert [(ran.out, runs(ran)) for ran in results] == [("False\n", ["test"]), ("False\n", [])]


HELPERS = """
import random
FACTOR = 2
def seed(): random.seed(1)
def double(x): return FACTOR * x
def negate(x): return -x
def shift(x): return x + 1
seed()
"""
MODULES = """
    import helpers
    from helpers import negate
    add("double", lambda: helpers.double(5))
    add("negate", negate, 5)
    add("give", lambda: helpers.shift)
    add("take", lambda function: function(5), after=["give"])
    add("all", lambda *values: values, after=["double", "negate", "take"])
"""


def test_a_module_counts_by_what_a_task_uses_of_it(project):
    def run(old, new):
        nonlocal text
        text = text.replace(old, new)
        project.write({"dag.py": script(MODULES), "helpers.py": text})
        ran = project.run("submit", "--reuse", "dag.py")
        return ran.out.strip(), set(runs(ran)) - {"take"}  # which has got a function of the module

    text = HELPERS
    assert run("", "")[0] == "(10, -5, 6)"
    assert run("import random", "# a comment\nimport random") == ("(10, -5, 6)", set())
    assert run("FACTOR = 2", "FACTOR = 3") == ("(15, -5, 6)", {"double", "all"})
    assert run("x + 1", "x + 2") == ("(15, -5, 7)", {"give", "all"})
    assert run("seed(1)", "seed(2)")[1] >= {"double", "negate", "give"}


def test_a_temporary_folder_outside_the_node_counts_only_if_it_is_left(project):
    body = """
        import shutil, tempfile
        def work(is_tidy):
            folder = tempfile.mkdtemp(dir="/dev/shm", prefix=PREFIX)
            Path(folder, "file").write_text("1")
            if is_tidy:
                shutil.rmtree(folder)
        add("tidy", work, True)
        add("untidy", lambda _: work(False), after=["tidy"])
    """
    prefix = f"swarm-test-{project.folder.name}"
    project.write({"dag.py": script(body.replace("PREFIX", repr(prefix)))})
    try:
        assert [runs(project.run("submit", "--reuse", "dag.py")) for _ in range(2)][1] == ["untidy"]
    finally:
        for folder in Path("/dev/shm").glob(f"{prefix}*"):
            shutil.rmtree(folder)


@pytest.mark.gate
def test_the_example_of_a_pandas_pipeline_follows_its_edits(project):
    def run():
        ran = project.run("submit", "--workspace", "--reuse", "sales.py")
        local = subprocess.run(
            [sys.executable, "-c", SERIAL], cwd=project.folder, capture_output=True, check=True
        )
        assert ran.out.encode() == local.stdout
        return sorted(re.findall(r"(?:cleaned|added up) \S+|reported", ran.err))

    pytest.importorskip("pandas")
    source = (EXAMPLES / "sales.py").read_text()
    project.write({"sales.py": source})
    assert len(run()) == 9
    project.write({"sales.py": source.replace("TOP = 3", "TOP = 2")})
    assert run() == ["reported"]
    assert len((project.folder / "sales/report.csv").read_text().splitlines()) == 3
    with (project.folder / "sales/raw/2026-02.csv").open("a") as file:
        file.write("Tea,1,\n")  # an incomplete order
    assert run() == ["cleaned 2026-02"]
    with (project.folder / "sales/raw/2026-03.csv").open("a") as file:
        file.write("Milk,9000,5\n")
    assert run() == ["added up 2026-03", "cleaned 2026-03", "reported"]


SERIAL = """
import contextlib, io, os, shutil, tempfile
source = open("sales.py").read().partition("with swarm.connect")[0]
with tempfile.TemporaryDirectory() as folder, contextlib.redirect_stdout(io.StringIO()):
    shutil.copytree("sales/raw", f"{folder}/sales/raw")
    os.chdir(folder)
    exec(source)
    for month in MONTHS:
        clean(month), add_up(month)
    table = report()
print(table, end="")
"""


def test_a_fan_out_over_made_files_is_reused_until_it_has_a_new_match(project):
    flow = {
        "nodes": [
            {"id": "first", "command": "echo 1 > first.in"},
            {"id": "each", "command": "cp {} out/{.}", "for_files": "*.in", "needs": ["first"]},
            {"id": "join", "command": "cat out/*", "needs": ["each"]},
        ]
    }
    project.write({"flow.json": json.dumps(flow), "out/0": "0\n"})
    assert project.run("submit", "--reuse", "flow.json").out == "0\n1\n"
    assert "reused 4 of 4 tasks" in project.run("submit", "--reuse", "flow.json").err
    project.write({"second.in": "2\n"})
    assert project.run("submit", "--reuse", "flow.json").out == "0\n1\n2\n"
