"""`swarm retry --update` of a script with a graph of functions. Each run of a task makes a random token."""

import os
import textwrap

import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
# ruff: noqa: F811 - fixtures


def script(body, connect=""):
    """Return a script that prints the name, value and token of each sink, or of the nodes in `keep`."""
    return f"""
import functools, os, subprocess, networkx, swarm
from pathlib import Path
graph, keep = networkx.DiGraph(), []
def token(value): return value, os.urandom(6).hex()
def add(name, function, *args, after=(), **options):
    graph.add_node(name, task=swarm.task(function, *args, **options))
    graph.add_edges_from([(one, name) for one in after])
{textwrap.dedent(body)}
with swarm.connect({connect}) as mesh:
    for name, result in mesh.run_graph(graph, keep=keep, on_error="continue").results().items():
        print(name, *result)
"""


def values(ran):
    return {name: rest[0] for name, rest in ran.tokens().items()}


def ran_again(later, earlier):
    return later.tokens().keys() - later.reused_from(earlier)


CHAIN = """
    def step(number, before=(0, "")):
        print("STEP", number)
        return before[0] + int(Path(f"data/{number % 2}").read_text()), "x" * 90000 * (number == 98)
    def last(before): return token(before[0] // 0)
    for number in range(99):
        add(number, step, number, after=[number - 1] if number else [])
    add("last", last, after=[98])
"""


@pytest.mark.gate
def test_only_the_mended_function_of_a_hundred_runs_again(project):
    project.write({"dag.py": script(CHAIN), "data/0": "1", "data/1": "2"})
    first = project.run("submit", "dag.py", code=1)
    assert (first.err.count("STEP"), "reused" in first.err) == (99, False)
    project.write({"dag.py": "# mended\n" + script(CHAIN.replace("// 0", "// 1")), "notes": ""})
    second = project.run("retry", "--update", first.job)
    assert (values(second), second.err.count("STEP")) == ({"last": "148"}, 0), second.err
    assert "reused 99 of 100 tasks" in second.err
    project.write({"data/1": "3"})
    third = project.run("retry", "--update", second.job)
    assert values(third) == {"last": "197"}
    assert "'data/1'" in third.err


CODE = """
    import settings
    RATE = 1
    settings.LEVEL = 1
    def helper(): return 1
    def closure(value): return lambda: token(value)
    def first(*inputs): return token(inputs[0][0])
    add("same", token, 1)
    add("twin", token, 1)
    add("other", token, 2, memory="100M")
    add("helper", lambda: token(helper()))
    add("global", lambda: token(RATE))
    add("closure", closure(1))
    add("argument", token, [1][0])
    add("assigned", lambda: token(settings.LEVEL))
    add("edges", first, after=["same", "other"])
    add("below", first, after=["helper"])
    add("beside", first, after=["same"])
    keep += list(graph)
"""
EDITS = {
    "RATE = 1": "RATE = 2",
    "LEVEL = 1": "LEVEL = 2",
    "return 1": "return 2",
    "closure(1)": "closure(2)",
    "[1][0]": "[2][0]",
    '["same", "other"]': '["other", "same"]',
    "100M": "200M",
}


def test_a_finished_graph_reruns_what_each_edit_reaches(project):
    project.write({"dag.py": script(CODE), "settings.py": "LEVEL = 0"})
    first, edited = project.run("submit", "dag.py"), CODE
    for old, new in EDITS.items():
        edited = edited.replace(old, new)
    project.write({"dag.py": script(edited)})
    second = project.run("retry", "--update", first.job)
    changed = {"helper", "global", "closure", "argument", "assigned", "edges", "below"}
    assert ran_again(second, first) == changed, second.err
    assert {values(second)[name] for name in changed} == {"2"}
    third = project.run("retry", "--update", second.job)
    assert third.out == second.out
    assert not project.run("retry", "--update", third.job, "--env", "MODE=fast").reused_from(third)


READERS = """
import functools, importlib, os, subprocess, sys, networkx, swarm
from pathlib import Path
@functools.cache
def memoized(): return Path("memo").read_text()
def optional():
    try: return importlib.import_module("extra").VALUE
    except ImportError: return 1
KINDS = {
    "steady": lambda: importlib.import_module("store").load("steady"),
    "read": lambda: Path("input").read_text(),
    "listed": lambda: len(os.listdir("parts")),
    "missed": lambda: 1 + os.path.exists("flag"),
    "imported": lambda: importlib.import_module("late").VALUE,
    "optional": optional,
    "cached": lambda: importlib.import_module("store").load("table"),
    "memoized": memoized,
    "program": lambda: int(subprocess.check_output(["solver"])),
    "outside": lambda: Path(OUTSIDE).read_text(),
}
OUTSIDE = sys.argv[1]
def read(is_first=True):
    return Path("steady").read_text() if is_first else KINDS[os.environ["KIND"]](), os.urandom(6).hex()
with swarm.connect() as mesh:
    for os.environ["KIND"] in KINDS:  # each gets its own executor, which remembers no other kind's files
        graph = networkx.DiGraph()
        for name in "abc":
            graph.add_node(name, task=swarm.task(read, name == "a", tags=["name=pi1"]))
        graph.add_edges_from(["ab", "ac"], order_only=True)
        for name, result in mesh.run_graph(graph).results().items():
            print(f"{os.environ['KIND']}-{name}", *result)
"""
STORE = """
cache = {}
def load(name):
    if name not in cache:
        with open(name) as file:
            cache[name] = file.read()
    return cache[name]
"""


def test_a_change_of_anything_that_a_task_has_read_reaches_its_result(project, tmp_path):
    files = {"input": "1", "memo": "1", "table": "1", "late.py": "VALUE = 1", tmp_path / "outside": "1"}
    project.write({**files, "dag.py": READERS, "store.py": STORE, "steady": "1", "parts/a": ""})
    project.install("solver", "echo 1")
    first = project.run("submit", "dag.py", str(tmp_path / "outside"))
    project.write({name: text.replace("1", "2") for name, text in files.items()})
    project.write({"parts/b": "", "flag": "", "extra.py": "VALUE = 2"})
    project.install("solver", "echo 2")
    second = project.run("retry", "--update", first.job)
    assert second.reused_from(first) == {"steady-b", "steady-c"}, second.err
    assert {values(second)[name] for name in ran_again(second, first)} == {"2"}


CHILDREN = """
    import sys
    def child(folder, setup, module):
        lines = ["import sys", setup, f"try: from {module} import VALUE", "except ImportError: VALUE = 1"]
        code = os.linesep.join([*lines, "print(VALUE)"])
        return token(int(subprocess.check_output([sys.executable, "-c", code], cwd=folder)))
    add("child", child, *sys.argv[1:])
"""


@pytest.mark.parametrize(
    ("arguments", "created"),
    [
        (("lib", "pass", "side"), "lib/side/__init__.py"),
        (("lib", "pass", "inner"), "lib/inner.py"),
        ((".", "sys.path.insert(0, 'lib')", "deep"), "lib/deep.py"),
        ((".", "pass", "app.fast"), "app/fast/__init__.py"),
    ],
)
def test_a_task_runs_again_if_a_module_appears_that_its_python_has_missed(project, arguments, created):
    project.write({"dag.py": script(CHILDREN), "lib/README": "", "app/__init__.py": ""})
    first = project.run("submit", "dag.py", *arguments)
    assert project.run("submit", "--reuse", "dag.py", *arguments).reused_from(first) == {"child"}
    project.write({created: "VALUE = 2"})
    assert values(project.run("submit", "--reuse", "dag.py", *arguments)) == {"child": "2"}


TWO_GRAPHS = """
import os, pathlib, networkx, swarm, tuning
tuning.RATE = int(pathlib.Path("rate").read_text())
def use(name):
    if name == "tuned":
        import tuning
        return tuning.RATE, os.urandom(6).hex()
    return 0, os.urandom(6).hex()
def first(name): return use(name)[0]
with swarm.connect() as mesh:
    for function in (first, use):
        graph = networkx.DiGraph()
        for name in ("tuned", "plain"):  # one after the other, in one executor
            graph.add_node(name, task=swarm.task(function, name, tags=["name=pi0"]))
        graph.add_node("gate", task=swarm.task(lambda _: 0, tags=["name=pi0"]))
        graph.add_edge("tuned", "gate")
        graph.add_edge("gate", "plain", order_only=True)
        results = mesh.run_graph(graph, keep=["tuned"]).results()
for name, result in results.items():
    print(name, *result)
"""


def test_a_module_that_a_second_graph_imports_again_counts_only_for_its_users(project):
    project.write({"dag.py": TWO_GRAPHS, "tuning.py": "RATE = 1", "rate": "2"})
    first = project.run("submit", "dag.py")
    project.write({"rate": "3"})
    second = project.run("submit", "--reuse", "dag.py")
    assert (values(second)["tuned"], second.reused_from(first)) == ("3", {"plain"}), second.err


TIMES = """
    Path("made").write_text("1")
    def dated(name): return token(Path(name).read_text() + time.ctime(os.path.getmtime(name))[-4:])
    add("given", dated, "given", tags=["name=pi0"])
    add("made", lambda: token(Path("made").read_text()), tags=["name=pi1"])
"""


def test_the_time_of_a_file_counts_unless_the_script_has_written_it(project):
    project.write({"dag.py": "import time" + script(TIMES, "workspace=True"), "given": "1"})
    first = project.run("submit", "dag.py")
    os.utime(project.folder / "given", (10**9, 10**9))
    second = project.run("retry", "--update", first.job)
    assert (values(second)["given"], second.reused_from(first)) == ("12001", {"made"}), second.err


FILES = """
    def write(): return token(Path("made").write_text("12"))
    def use(_): return token(Path("made").read_text())
    def outside(path):
        with open(path, "a") as file: return token(file.write("x"))
    def large(): return os.urandom(90000)
    def last(data): return token(len(data) + 1)
    add("pure", lambda: token(Path("input").read_text()), tags=["name=pi0"])
    add("write", write, tags=["name=pi1"])
    add("use", use, after=["write"], tags=["name=pi1"])
    add("outside", outside, OUTSIDE, tags=["name=pi1"])
    add("large", large, tags=["name=pi0"])
    add("last", last, after=["large"], tags=["name=pi0"])
"""


def test_a_task_runs_again_if_it_writes_outside_its_folder_or_its_needed_result_was_freed(project, tmp_path):
    body = FILES.replace("OUTSIDE", repr(str(tmp_path / "log")))
    project.write({"dag.py": script(body, "workspace=True"), "input": "1"})
    first = project.run("submit", "dag.py")
    project.write({"dag.py": script(body.replace("+ 1", "+ 2"), "workspace=True")})
    second = project.run("retry", "--update", first.job, "--save=.", "--tree")
    assert values(second) == {"pure": "1", "use": "12", "outside": "1", "last": "90002"}
    assert second.reused_from(first) == {"pure", "use"}, second.err
    assert ((project.folder / "made").read_text(), (tmp_path / "log").read_text()) == ("12", "xx")
