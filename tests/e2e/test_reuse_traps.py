"""Ways in which a task can depend on something that neither its key nor its own system calls show."""

import contextlib
import os
import re
import shutil
import sqlite3
import struct
import subprocess
import sys

import pytest

from swarm.exec.runtime.reuse.recording import Places, dependencies_of
from swarm.trees.layout import Layout
from swarm.workspace.observations import unobserved
from swarm.workspace.observer import Begun
from swarm.workspace.tracing.trace import Trace
from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures
from tests.e2e.test_reuse import runs, script

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
# ruff: noqa: F811 - fixtures

ON_ONE_NODE = "tags=['name=pi0']"

HELPERS = """
LIMIT = 1
def edited(): return 1
def unrelated(): return 0
"""
LOOKUPS = {
    "globals": "globals()[name]()",
    "modules": "getattr(sys.modules[__name__], name)()",
    "text": "len(pandas.DataFrame({'n': [0, 1, 2]}).query('n < @LIMIT'))",
    "source": "open('helpers.py').read().count('= ' + '2') + 1",
    "library": "pkgutil.resolve_name(f'helpers:{name}')()",
}


@pytest.mark.parametrize("way", LOOKUPS)
def test_a_definition_that_is_found_by_its_name_counts(project, way):
    pytest.importorskip("pandas")
    imports = "import pandas" if way == "text" else "import pkgutil, sys"
    helpers = f"{imports}{HELPERS}def find(name, _): return {LOOKUPS[way]}"
    body = """
        import helpers
        add("unrelated", helpers.unrelated)
        add("user", helpers.find, "edited", after=["unrelated"])
    """
    project.write({"dag.py": script(body, ON_ONE_NODE), "helpers.py": helpers})
    assert project.run("submit", "dag.py").out == "1\n"
    project.write({"helpers.py": helpers.replace("return 1", "return 2").replace("LIMIT = 1", "LIMIT = 2")})
    again = project.run("submit", "--reuse", "dag.py")
    # Where your own code computes names, any task may.
    wanted = ["unrelated", "user"] if way in ("globals", "modules") else ["user"]
    assert (again.out, runs(again)) == ("2\n", wanted), again.err


@pytest.mark.parametrize("task", ["helpers.locked", "lambda function: function(), helpers.locked", "put"])
def test_a_function_counts_although_a_key_has_only_its_name(project, task):
    helpers = "import threading\nLOCK = threading.Lock()\ndef plain(): return 1\n"
    helpers += "def locked():\n with LOCK: return 1"
    text = script(f"import helpers\nadd('user', {task})")
    if task == "put":
        line = "    add('user', lambda function: function(), mesh.put(helpers.plain))\n"
        text = script("import helpers").replace("as mesh:\n", f"as mesh:\n{line}")
    project.write({"dag.py": text, "helpers.py": helpers})
    assert project.run("submit", "dag.py").out == "1\n"
    project.write({"helpers.py": helpers.replace("return 1", "return 2")})
    assert project.run("submit", "--reuse", "dag.py").out == "2\n"


MODEL = """
RATE = 1
TABLE = None
class Model:
    def predict(self): return RATE
    def look_up(self): return len(TABLE)
"""


def test_a_module_that_only_unpickled_data_names_has_the_scripts_variables(project):
    body = """
        import model, pickle
        model.RATE = 5
        model.TABLE = bytes(1_000_000)
        Path("saved").write_bytes(pickle.dumps(model.Model()))
        add("other", int)
        add("predict", lambda _: pickle.loads(Path("saved").read_bytes()).predict(), after=["other"])
    """
    project.write({"dag.py": script(body), "model.py": MODEL})
    assert project.run("submit", "dag.py").out == "5\n"
    assert runs(project.run("submit", "--reuse", "dag.py")) == []
    project.write({"dag.py": script(body.replace("= 5", "= 6"))})
    again = project.run("submit", "--reuse", "dag.py")
    assert (again.out, runs(again)) == ("6\n", ["predict"]), again.err
    project.write({"dag.py": script(body.replace("predict()", "look_up()"))})
    assert "model.TABLE" in project.run("submit", "dag.py", code=1).err


def test_a_module_that_a_function_may_import_counts_only_for_the_tasks_that_do(project):
    body = """
        import model
        model.RATE = 5
        def work(uses, *_):
            if uses == "model":
                import model
                return model.RATE + len(Path("table").read_text())
            return Path("link").read_text() if uses else 0
        add("first", work, "model"), add("idle", work, "", after=["first"])
        add("linked", work, "link", after=["idle"]), add("last", work, "model", after=["linked"])
    """

    def run(text):
        project.write({"dag.py": script(text, ON_ONE_NODE)})
        ran = project.run("submit", "--reuse", "dag.py")
        return ran.out, runs(ran)

    project.write({"model.py": MODEL, "table": "1", "target": "1"})
    (project.folder / "link").symlink_to("target")
    assert run(body) == ("6\n", ["first", "idle", "last", "linked"])
    body = body.replace("= 5", "= 6")
    assert run(body) == ("7\n", ["first", "idle", "last"])  # `idle` has another input
    project.write({"table": "2"})
    assert run(body) == ("7\n", ["first", "last"])
    writes = body.replace('add("idle", work, ""', 'add("idle", lambda _: Path("target").write_text("2") * 0')
    assert run(writes) == ("7\n", ["idle", "last", "linked"])


def test_modules_that_import_each_other_get_the_scripts_variables(project):
    modules = {
        "kinds/__init__.py": "from kinds import linear",
        "kinds/base.py": "KINDS = {}\nRATE = 1",
        "kinds/linear.py": "from kinds import base\nclass Linear: pass\nbase.KINDS['linear'] = Linear",
    }
    body = """
        import kinds, pkgutil
        kinds.base.RATE = 5
        add("find", lambda: [pkgutil.resolve_name(f"kinds.base:{name}") for name in ("RATE", "KINDS")])
    """
    project.write({"dag.py": script(body), **modules})
    assert project.run("submit", "dag.py").out == "[5, {'linear': <class 'kinds.linear.Linear'>}]\n"


@pytest.mark.parametrize("library", ["dateutil", "linecache"])
def test_a_file_that_a_library_has_cached_counts_for_later_tasks(project, library):
    pytest.importorskip("dateutil")
    uses = {
        "dateutil": "dateutil.tz.gettz(os.path.abspath(name)).utcoffset(datetime.datetime.now()).seconds",
        "linecache": "len(linecache.getline(name, 1))",
    }
    body = f"""
        import datetime, dateutil.tz, linecache
        def look(name, *_): return {uses[library]}
        add("first", look, "other")
        add("fills", lambda _: look("zone") * 0, after=["first"])
        add("cached", look, "zone", after=["fills"])
    """
    project.write({"dag.py": script(body, ON_ONE_NODE)})
    answers = []
    for hours in (1, 2):
        for name in ("zone", "other")[: 3 - hours]:
            (project.folder / name).write_bytes(zone_file(hours) if library == "dateutil" else b"x" * hours)
        answers.append(int(project.run("submit", "--reuse", "dag.py").out))
    assert answers == {"dateutil": [3600, 7200], "linecache": [2, 3]}[library]


def zone_file(hours):
    """Return a time zone with one fixed offset, in the format of RFC 8536."""
    return (
        b"TZif"
        + bytes(16)
        + struct.pack(">6l", 0, 0, 0, 0, 1, 4)
        + struct.pack(">lbb4s", 3600 * hours, 0, 0, b"ABC")
    )


def test_only_the_packages_that_a_task_has_imported_count(project, tmp_path, monkeypatch):
    site = tmp_path / "site-packages"

    def install(name, version):
        for old in site.glob(f"{name}-*"):
            shutil.rmtree(old)
        about = f"{name}-{version}.dist-info"
        texts = {
            f"{name}.py": f"VERSION = {version}",
            f"{about}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n",
            f"{about}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        }
        texts[f"{about}/RECORD"] = "".join(f"{path},,\n" for path in [*texts, f"{about}/RECORD"])
        project.write({site / path: text for path, text in texts.items()})

    def run():
        ran = project.run("submit", "--reuse", "dag.py")
        return ran.out, runs(ran)

    monkeypatch.setenv("PYTHONPATH", str(site), prepend=os.pathsep)
    body = """
        def version(_):
            import swarmtest_used
            return swarmtest_used.VERSION
        add("plain", int)
        add("user", version, after=["plain"])
    """
    project.write({"dag.py": script(body)})
    install("swarmtest_used", 1), install("swarmtest_unused", 1)
    assert run() == ("1\n", ["plain", "user"])
    install("swarmtest_unused", 22)
    assert run() == ("1\n", [])
    install("swarmtest_used", 22)
    assert run() == ("22\n", ["user"])


def causes(project):
    """Return why each task of `dag.py` would run."""
    plan = project.run("submit", "--reuse", "--dry-run", "dag.py").out
    groups = re.findall(r"because (.*):\n((?:  .*\n)+)", plan)
    return {name: why for why, names in groups for name in names.split()}


KEEPERS = {
    "cache": "import functools\n@functools.cache\ndef load(): return open('c.txt').read()",
    "import": "TEXT = open('c.txt').read()\ndef load(): return TEXT",
}


@pytest.mark.parametrize("way", KEEPERS)
def test_a_file_that_a_worker_has_kept_reaches_a_task_that_names_no_module(project, way):
    helpers = f"{KEEPERS[way]}\nimport codecs\ncodecs.register_error('own', lambda _: (load(), 1))"
    body = """
        import helpers
        add("keeps", lambda: len(helpers.load()))
        add("later", lambda _: bytes([255]).decode(errors="own"), after=["keeps"])
    """
    project.write({"dag.py": script(body, ON_ONE_NODE), "helpers.py": helpers, "c.txt": "1"})
    assert project.run("submit", "dag.py").out == "1\n"
    project.write({"c.txt": "2"})
    assert causes(project)["later"] == "their worker had loaded 'c.txt', which has changed"
    assert project.run("submit", "--reuse", "dag.py").out == "2\n"


def test_a_saved_figure_counts_only_for_a_task_that_asks_for_it(project):
    pytest.importorskip("matplotlib")
    body = """
        def draw(name, *_):
            from matplotlib.figure import Figure
            if name != "asks" or not os.path.exists("asks.png"):
                Figure().savefig(f"{name}.png")
        add("first", draw, "first")
        add("second", draw, "second", after=["first"])
        add("asks", draw, "asks", after=["second"])
    """
    project.write({"dag.py": script(body, ON_ONE_NODE)})
    project.run("submit", "dag.py")
    assert causes(project) == {"asks": "'asks.png' has changed"}
    project.run("submit", "dag.py")
    project.write({"first.png": "edited"})
    assert causes(project) == {"first": "'first.png' has changed"}


def test_a_folder_that_another_process_has_made_first_is_no_miss(tmp_path):
    missed = frozenset([str(tmp_path / name) for name in ("used", "other", "absent")])
    written = frozenset([str(tmp_path / name / "library") for name in ("used", "absent")])
    (tmp_path / "used").mkdir()
    (tmp_path / "other").mkdir()
    seen = unobserved()._replace(missed=missed, written=written)
    folders = Places(tmp_path / "work", Layout(), tmp_path / "node", [])
    record = dependencies_of(Trace(), seen, {}, Begun([], [], []), folders)
    assert [file.name for file in record.node_files] == [f"{tmp_path}/absent", f"{tmp_path}/other"]


def test_a_file_that_a_module_reads_and_does_not_keep_counts_only_for_that_task(project):
    body = """
        import helpers
        add("reads", lambda: len(helpers.load()))
        add("later", lambda _: Path("other").read_text(), after=["reads"])
    """
    helpers = "def load(): return open('c.txt').read()"
    project.write({"dag.py": script(body, ON_ONE_NODE), "helpers.py": helpers, "c.txt": "1", "other": ""})
    project.run("submit", "dag.py")
    project.write({"c.txt": "2"})
    assert list(causes(project)) == ["reads"]


def test_a_plain_class_of_a_module_counts_only_for_its_users(project):
    helpers = "class Model:\n def __call__(self): return 1\nclass Other:\n SIZE = 3"
    body = """
        import helpers
        add("make", lambda: helpers.Model())
        add("idle", int)
        graph.add_edge("make", "idle", order_only=True)
        add("other", lambda _: helpers.Other.SIZE, after=["idle"])
        add("call", lambda model, size: model() + size, after=["make", "other"])
    """
    project.write({"dag.py": script(body, ON_ONE_NODE), "helpers.py": helpers})
    assert project.run("submit", "dag.py").out == "4\n"
    project.write({"helpers.py": helpers.replace("return 1", "return 2")})
    again = project.run("submit", "--reuse", "dag.py")
    assert (again.out, runs(again)) == ("5\n", ["call", "make"]), again.err


@pytest.mark.parametrize(("use", "wanted"), [("rate", []), ("__doc__", ["tax"])])
def test_the_docstring_of_a_subclass_counts_only_if_it_is_read(project, use, wanted):
    helpers = 'class Base:\n rate = 19\nclass Tax(Base):\n """One."""'
    project.write({"dag.py": script(f"import helpers\nadd('tax', lambda: helpers.Tax.{use})")})
    for text in (helpers, helpers.replace("One", "Two")):
        project.write({"helpers.py": text})
        ran = project.run("submit", "--reuse", "dag.py")
    assert runs(ran) == wanted, ran.err


def test_a_kept_file_counts_below_what_an_ancestor_has_appended(project):
    helpers = "import functools\n@functools.cache\ndef load(): return open('log').read()"
    body = """
        import helpers
        def append():
            with open("log", "a") as log: log.write("!")
        add("append", append)
        add("keeps", lambda _: len(helpers.load()), after=["append"])
        add("later", lambda _: helpers.load(), after=["keeps"])
    """
    project.write({"dag.py": script(body, ON_ONE_NODE), "helpers.py": helpers})
    for text in "12":
        project.write({"log": text})
        assert project.run("submit", "--reuse", "--save", "elsewhere", "dag.py").out == f"{text}!\n"


INNER = """
    def write(*_): return Path("b.txt").write_text("made")
    def read(*_): return Path("b.txt").read_text()
    def parent(*steps):
        inner = networkx.DiGraph()
        inner.add_nodes_from([(step.__name__, {"task": step}) for step in steps])
        inner.add_edge(*inner)
        with swarm.connect() as mesh:
            return mesh.run_graph(inner, keep=["read"]).results()["read"]
    add("parent", parent, write, read)
"""


def test_a_file_that_the_graph_of_a_task_makes_for_itself_is_no_input(project):
    project.write({"dag.py": script(INNER)})
    results = [project.run("submit", "--reuse", "dag.py") for _ in range(2)]
    assert [(ran.out, runs(ran)) for ran in results] == [("made\n", ["parent"]), ("made\n", [])]


def test_a_file_that_the_graph_of_a_task_reads_and_then_replaces_is_an_input(project):
    appends = 'with open("b.txt", "a") as file: file.write("!")\n        inner = net'
    project.write(
        {"dag.py": script(INNER.replace("write, read", "read, write").replace("inner = net", appends))}
    )
    for text in "12":
        project.write({"b.txt": text})
        assert project.run("submit", "--reuse", "dag.py").out == f"{text}!\n"


def test_a_file_that_a_task_overwrites_and_then_tests_is_no_input(project):
    body = """
        add("write", lambda: (Path("b.txt").write_text("new"), os.path.getsize("b.txt")))
        add("remove", lambda sizes: os.remove("b.txt") or sizes, after=["write"])
    """
    project.write({"dag.py": script(body), "b.txt": "stale"})
    assert project.run("submit", "dag.py").out == "(3, 3)\n"
    again = project.run("submit", "--reuse", "dag.py")
    assert (again.out, runs(again)) == ("(3, 3)\n", []), again.err


def test_a_link_through_which_a_task_writes_is_an_input(project):
    project.write({"dag.py": script('add("write", lambda: Path("link").write_text("new"))')})
    for name in ("first", "second"):
        project.write({name: name})
        (project.folder / "link").unlink(missing_ok=True)
        (project.folder / "link").symlink_to(name)
        project.run("submit", "--reuse", "dag.py")
        assert (project.folder / name).read_text() == "new"


BOTH_WAYS = """
    import dataclasses, helpers
    @dataclasses.dataclass
    class Point:
        x: int
    HERE = os.getcwd()
    def const(): return Point(1)
    add("const", const)
    add("write", lambda point: Path("made").write_text(helpers.read() * point.x), after=["const"])
    add("where", lambda: os.path.abspath("made"))
    add("given", lambda: HERE)
    add("all", lambda *values: (Path("made").read_text(), *values), after=["write", "where", "given"])
"""


@pytest.mark.parametrize("order", [1, -1], ids=["python first", "submit first"])
def test_python_and_submit_reuse_each_others_results(project, order):
    def run(words):
        command = [sys.executable, "-B", *words, "dag.py"]
        done = subprocess.run(command, cwd=project.folder, capture_output=True, text=True, check=False)
        assert done.stdout.endswith(f"{wanted}\n"), done.stderr
        return done.stderr

    wanted = ("ab", 2, f"{project.folder}/made", str(project.folder))
    helpers = "def read(): return open('table').read()"
    project.write({"dag.py": script(BOTH_WAYS, "reuse=True"), "helpers.py": helpers, "table": "ab"})
    first, second = [[], ["-m", "swarm", "submit"]][::order]
    run(first)
    told = run(second)
    assert "1 not, because the variable 'HERE' has changed, or they name the script's folder" in told
    assert "4 of 5 tasks were reused" in told
    wanted = ("xy", *wanted[1:])
    project.write({"table": "xy"})
    run(first)


UNTRACED = ["--env", "SWARM_WATCH_OPENS=0"]
PARENT = """
    def child(name): return Path(name).read_text()
    def parent():
        inner = networkx.DiGraph()
        inner.add_node("child", task=lambda: child(Path("which").read_text()))
        with swarm.connect() as mesh:
            return mesh.run_graph(inner).result() + Path("afterwards").read_text()
    add("parent", parent)
    add("later", lambda text: text, after=["parent"])
"""


@pytest.mark.parametrize("options", [[], UNTRACED], ids=["traced", "untraced"])
def test_a_task_with_a_graph_uses_what_it_reads_and_not_what_its_planner_compares(project, options):
    def run(files, body=PARENT):
        project.write({"dag.py": script(body, ON_ONE_NODE), **files})
        ran = project.run("submit", "--reuse", *options, "dag.py")
        return ran.out, runs(ran)

    assert run({"which": "old", "old": "a", "new": "b", "afterwards": "1"}) == ("a1\n", ["later", "parent"])
    assert run({}) == ("a1\n", [])
    assert run({"afterwards": "2"}) == ("a2\n", ["later", "parent"])
    (project.folder / "old").unlink()
    writer = """
    add("writer", lambda: Path("old").write_text("c"))
    graph.add_edge("writer", "later", order_only=True)
    """
    assert run({"which": "new"}, PARENT + writer)[0] == "b2\n"


@pytest.mark.parametrize("options", [[], UNTRACED], ids=["traced", "untraced"])
@pytest.mark.parametrize("place", ["'.'", "None"], ids=["in the project", "temporary"])
def test_what_a_function_uses_through_a_link_that_it_removes_counts(project, place, options):
    body = f"""
        import os, tempfile
        def staged():
            with tempfile.TemporaryDirectory(dir={place}) as folder:
                link = Path(folder, "link")
                link.symlink_to(Path("data").resolve())
                return (link / "rate").read_text() + str(len(os.listdir(link)))
        add("staged", staged)
    """
    project.write({"dag.py": script(body, ON_ONE_NODE)})
    for files, wanted in [({"data/rate": "a"}, "a1"), ({"data/rate": "b"}, "b1"), ({"data/new": ""}, "b2")]:
        project.write(files)
        assert project.run("submit", "--reuse", *options, "dag.py").out == f"{wanted}\n"


@pytest.mark.parametrize("options", [[], UNTRACED], ids=["traced", "untraced"])
def test_a_file_that_a_function_reads_through_a_hard_link_counts(project, options):
    body = """
        import os
        def staged():
            os.link("rate", "link")
            text = Path("link").read_text()
            os.remove("link")
            return text
        add("staged", staged)
    """
    project.write({"dag.py": script(body, ON_ONE_NODE)})
    for rate in "12":
        project.write({"rate": rate})
        os.utime(project.folder / "rate", (10**9, 10**9))
        assert project.run("submit", "--reuse", *options, "dag.py").out == f"{rate}\n"


def test_a_cache_without_a_frame_of_its_own_keeps_a_file_for_later_tasks(project):
    body = """
        import helpers
        def rate(*_): return helpers.load(Path("rate"))
        add("first", lambda: rate() * 0), add("second", rate, after=["first"])
    """
    helpers = "import functools, pathlib\nload = functools.cache(pathlib.Path.read_text)"
    project.write({"dag.py": script(body, ON_ONE_NODE), "helpers.py": helpers})
    for rate in "12":
        project.write({"rate": rate})
        assert project.run("submit", "--reuse", "dag.py").out == f"{rate}\n"


def test_a_database_that_sqlite_attaches_counts_on_a_node_that_cannot_trace(project):
    body = """
        import sqlite3
        def total():
            database = sqlite3.connect(":memory:")
            database.execute("attach 'rows.db' as other")
            return database.execute("select sum(n) from other.t").fetchone()[0]
        add("total", total)
    """
    project.write({"dag.py": script(body, ON_ONE_NODE)})
    for total in "12":
        with contextlib.closing(sqlite3.connect(project.folder / "rows.db")) as rows:
            rows.executescript("create table if not exists t (n); insert into t values (1)")
        assert project.run("submit", "--reuse", *UNTRACED, "dag.py").out == f"{total}\n"
