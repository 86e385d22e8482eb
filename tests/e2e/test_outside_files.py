"""Outside the project, a node's file stands in for the client's only if that is equal."""

from __future__ import annotations

import os
import re
import shutil
import socket
from pathlib import Path

import pytest

from tests.e2e.test_added_folders import IN_PLACE, ON_NODES, advice_in
from tests.e2e.test_files import ALONE
from tests.e2e.test_laptop_apart import tree, write
from tests.e2e.test_owners_files import BOTH, OTHER_PATH, SAME_PATH, apart  # noqa: F401 - a fixture
from tests.leaks import without_leaks
from tests.mesh_processes import Host

pytestmark = pytest.mark.slow

LARGE = 2 * 1024 * 1024
GRAPH = """
import networkx, pathlib, swarm
graph = networkx.DiGraph()
graph.add_node("rate", task=lambda: pathlib.Path("~/common/rates").expanduser().read_text())
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).results()["rate"])
"""
LOGS_IN = """
import os, socket, subprocess, sys
subprocess.run(["git", "rev-parse", "HEAD"], capture_output=True)
for name in ("~/.netrc", "~/.cache/huggingface/token"):
    os.path.exists(os.path.expanduser(name))
socket.create_connection(("127.0.0.1", int(sys.argv[1]))).close()
"""
COUNTS_QUESTIONS = """
import os, time, swarm
from swarm.workspace.findings import Finding

asked, verdict = [], Finding.verdict
Finding.verdict = lambda finding, project: asked.append(finding.shown) or verdict(finding, project)

def use(_):
    time.sleep(0.3)
    open(os.path.expanduser("~/common/rates")).close()
    return os.getpid()

with swarm.connect(workspace=True) as mesh:
    print(len(set(mesh.get([mesh.submit(use, n) for n in range(12)]))), asked.count("~/common/rates"))
"""
POOL = """
import multiprocessing, os
from pathlib import Path

def use(name):
    folder = Path.home() / ".cache"
    return {}, "SWARM_NODE" in os.environ

with multiprocessing.get_context("fork").Pool() as pool:
    print(*pool.map(use, ["a"])[0])
"""


@pytest.fixture
def both(apart, monkeypatch):  # noqa: F811
    """Give the client, in the folder `code` of its empty home, and the empty home of the node."""
    client, disk = apart
    (owner,) = [path for path in disk.iterdir() if path.name != "disk"]
    for path in [*client.project.iterdir(), *owner.iterdir()]:
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    write({client.project / "me/code/README": "text"})
    monkeypatch.setenv("HOME", str(client.project / "me"))
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    monkeypatch.chdir(client.project / "me/code")
    return client, owner


def command(laptop, line, *options, code=0):
    return laptop.run("submit", *IN_PLACE, *options, "--command", "--", "sh", "-c", line, code=code)


@pytest.mark.gate
@SAME_PATH
def test_a_stale_copy_beside_the_project_is_named_and_the_advice_helps(both):
    laptop, owner = both
    write({owner / "common/rates": "old", "../common/rates": "new"})
    line = 'cat "$(dirname "$PWD")/common/rates"'
    errors = command(laptop, line, code=1)[1]
    assert "common/rates" in errors
    assert command(laptop, line, *advice_in(errors))[0] == "new"
    assert command(laptop, line, "--allow-missing")[0] == "old"


@pytest.mark.parametrize("size", [3, LARGE])
@OTHER_PATH
def test_a_file_in_the_home_stands_in_only_if_the_client_has_an_equal_one(both, size):
    laptop, owner = both
    write({owner / "data/only": "a" * size, owner / "data/equal": "b" * size, "../data/equal": "b" * size})
    line = "cd ~/data; cat only equal | wc -c"
    assert "data/only" in command(laptop, line, code=1)[1]
    write({"../data/only": "a" * size})
    assert command(laptop, line)[0] == f"{2 * size}\n"
    status = (owner / "data/equal").stat()
    write({"../data/equal": "b" * (size - 1) + "c"})
    os.utime("../data/equal", ns=(status.st_atime_ns, status.st_mtime_ns))
    assert "data/equal" in command(laptop, line, code=1)[1]


@OTHER_PATH
def test_listings_and_settings_are_confirmed_for_detached_work_too(both):
    laptop, owner = both
    write({owner / "data/a": "1", "../data/a": "1", "../data/b": "2", "../.config/tool.ini": "fast"})
    write({owner / "stale": "old", "../stale": "new", "../.toolrc": "fast"})
    lines = {
        "data": "ls ~/data",
        "tool.ini": "cat ~/.config/tool.ini || echo slow",
        ".toolrc": "test -e ~/.toolrc || echo slow > ~/.toolrc; cat ~/.toolrc",
        "stale": "ln -s ~ link; cat link/stale; rm link",
    }
    for name, line in lines.items():
        job = laptop.run("submit", "--detach", "--command", "--", "sh", "-c", line)[0].strip()
        assert name in laptop.run("attach", job, code=1)[1]


@pytest.mark.gate
@OTHER_PATH
def test_the_project_is_found_by_way_of_the_home(both):
    laptop, owner = both
    write({owner / "code/README": "stale", "out/old": ""})
    laptop.run("map", "--workspace", "--range", "1-2", "--", "sh", "-c", "cp ~/code/README $HOME/code/out/{}")
    assert (tree("out"), tree(owner)) == ({"1": "text", "2": "text", "old": ""}, {"code/README": "stale"})


@OTHER_PATH
def test_a_write_is_lost_unless_only_the_nodes_have_its_folder(both):
    laptop, owner = both
    write({owner / "logs/old": "", owner / "results/old": "", "../results/old": ""})
    command(laptop, "echo 1 > ~/logs/new; mkdir -p ~/.config/tool; echo > ~/draft; rm ~/draft")
    assert (owner / "logs/new").read_text() == "1\n"
    errors = command(laptop, "echo 1 > ~/results/new", "--retries=0", code=1)[1]
    assert "results/new" in errors
    assert "swarm cp" in errors
    assert ".cache/torch/a" in command(laptop, "mkdir -p ~/.cache/torch; echo > ~/.cache/torch/a", code=1)[1]


@OTHER_PATH
def test_a_file_that_others_write_outside_is_not_blamed_on_the_task(both):
    laptop, owner = both
    write({owner / "logs/old": ""})
    line = "[ -e ~/logs/other ]; echo begun >&2; until [ -e ~/logs/other ]; do sleep 0.1; done; : {}"
    process = laptop.start("map", "--range=1", "--", "sh", "-c", line)
    assert any("begun" in text for text in process.stderr)
    (owner / "logs/other").touch()
    assert ("swarm cp" in process.communicate(timeout=240)[1], process.returncode) == (False, 0)
    assert "swarm cp" in laptop.run("map", "--range=1", "--", "sh", "-c", "echo {} > ~/logs/own")[1]


@OTHER_PATH
def test_a_file_of_the_owner_is_not_replaced_in_silence(both):
    laptop, owner = both
    write({owner / "results/old": "theirs", "../results/old": "mine"})
    for line in ("echo > ~/results/old", "echo >> ~/results/old", "rm -r ~/results", "cd; mv results gone"):
        assert "~/results" in command(laptop, line, code=1)[1]
        assert tree(owner) == {"results/old": "theirs"}
    # The client of a plain map is not asked. It learns of the loss even if it has the new content.
    line = "printf mine > ~/results/old # {}"
    assert "results/old" in laptop.run("map", "--range=1", "--", "sh", "-c", line, code=1)[1]
    command(laptop, "printf accepted > ~/results/old", "--allow-missing")
    assert tree(owner) == {"results/old": "accepted"}


@OTHER_PATH
def test_a_plain_map_follows_the_same_rule(both):
    laptop, owner = both
    write({owner / "common/rates": "old", owner / "common/only": "1", "../common/rates": "new"})
    write({"../common/only": "1"})
    assert laptop.run("map", "--range=1", "--", "sh", "-c", "cat ~/common/only # {}")[0] == "1"
    line = "cat ~/common/rates # {}"
    assert "common/rates" in laptop.run("map", "--range=1", "--", "sh", "-c", line, code=1)[1]


@OTHER_PATH
def test_fonts_follow_the_work_and_have_a_list_of_their_own(both):
    laptop, owner = both
    line = "f=~/.cache/fontconfig/list; test -e $f || ls ~/.fonts > $f; cat $f"
    write({"../.fonts/own.ttf": "font", owner / ".fonts/theirs.ttf": "font"})
    assert command(laptop, line)[0] == "own.ttf\n"
    write({"../.fonts/second.ttf": "font"})
    assert command(laptop, line)[0] == "own.ttf\nsecond.ttf\n"
    assert tree(owner) == {".fonts/theirs.ttf": "font"}


@OTHER_PATH
def test_logins_count_only_where_they_would_be_used(both):
    laptop, _ = both
    write({"../.gitconfig": "[user]\nname = Ada\n[core]\neditor = vi\n", "../.cache/huggingface/token": "a"})
    write({"../.netrc": "machine 127.0.0.2 login ada password made-up\n", "job.py": LOGS_IN})
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = str(server.getsockname()[1])
        assert "warning" not in laptop.run("submit", "job.py", port)[1]
        assert ".gitconfig" in command(laptop, "git config user.name || true", code=1)[1]
        write({"../.netrc": "machine localhost login ada password made-up\n"})
        assert ".netrc" in laptop.run("submit", "job.py", port, code=1)[1]
    write({"../.gitconfig": "[core]\nabbrev = 12\n"})
    assert ".gitconfig" in command(laptop, "git rev-parse HEAD || true", code=1)[1]


@OTHER_PATH
def test_the_executors_of_a_node_ask_about_a_file_once(both):
    laptop, owner = both
    write({owner / "common/rates": "old", "../common/rates": "old", "job.py": COUNTS_QUESTIONS})
    assert laptop.run("python", "job.py")[0] == "2 2\n"  # about its size, and about its digest


@OTHER_PATH
def test_a_function_of_a_submitted_graph_fails_by_name(both):
    laptop, owner = both
    write({owner / "common/rates": "old", "dag.py": GRAPH})
    assert "if you have none" in laptop.run("submit", "dag.py", code=1)[1]
    write({"../common/rates": "old"})
    assert laptop.run("submit", "dag.py")[0] == "old\n"
    write({"../common/rates": "new"})
    assert "~/common/rates" in laptop.run("submit", "dag.py", code=1)[1]
    (owner / "common/rates").unlink()
    write({"dag.py": GRAPH.replace("read_text", "exists")})
    assert "~/common/rates" in laptop.run("submit", "dag.py", code=1)[1]


@pytest.mark.parametrize("path", ["../common/rates", "~/common/rates"])
@pytest.mark.parametrize("way", ["submit", "python"])
@OTHER_PATH
def test_reuse_does_not_hide_that_a_function_has_missed_a_file(both, way, path):
    laptop, _ = both
    script = GRAPH.replace("read_text", "exists").replace('"~/common/rates"', f"{path[::-1]!r}[::-1]")
    script = script.replace("(graph)", "(graph, reuse=True)")
    if way == "python":
        script = script.replace("connect()", "connect(workspace=True)")
    write({"../common/rates": "new", "dag.py": script})
    for _ in range(2):
        assert "common/rates" in laptop.run(way, "dag.py", code=1)[1]


@OTHER_PATH
def test_reuse_does_not_hide_that_a_nodes_copy_has_become_stale(both):
    laptop, owner = both
    write({owner / "common/rates": "old", "../common/rates": "old", "dag.py": GRAPH})
    assert laptop.run("submit", "dag.py")[0] == "old\n"
    write({"../common/rates": "new"})
    assert "~/common/rates" in laptop.run("submit", "--reuse", "dag.py", code=1)[1]
    assert laptop.run("submit", "--reuse", "--with", "../common", "dag.py")[0] == "new\n"


@pytest.mark.parametrize("reader", ["function", "import", "command", "untraced"])
@OTHER_PATH
def test_reuse_does_not_hide_new_settings_in_the_home(both, reader):
    laptop, _ = both
    tasks = {
        "function": "lambda: os.path.exists(os.path.expanduser('~/.toolrc'))",
        "import": "lambda: __import__('tool').IS_SET",
        "command": "lambda: not subprocess.call('test -e ~/.toolrc', shell=True)",
    }
    tasks["untraced"] = tasks["function"] + ", environment={'env_vars': {'SWARM_WATCH_OPENS': '0'}}"
    script = re.sub("task=.*", f"task={tasks[reader]})", GRAPH).replace("pathlib", "os, subprocess")
    write(
        {"dag.py": script, "tool.py": "import os\nIS_SET = os.path.exists(os.path.expanduser('~/.toolrc'))"}
    )
    assert laptop.run("submit", "dag.py")[0] == "False\n"
    assert "reused 1 of 1" in laptop.run("submit", "--reuse", "dag.py")[1]
    write({"../.toolrc": "fast"})
    assert ".toolrc" in laptop.run("submit", "--reuse", "dag.py", code=1)[1]
    if reader != "untraced":  # added folders need a trace
        assert laptop.run("submit", "--reuse", "--with", "../.toolrc", "dag.py")[0] == "True\n"


@pytest.mark.parametrize("before", [None, "slow"])
@OTHER_PATH
def test_a_node_that_cannot_trace_vouches_for_no_stale_settings(both, before):
    laptop, owner = both
    script = GRAPH.replace('"~/common/rates"', '"crloot./~"[::-1]')
    write({"dag.py": script if before else script.replace("read_text", "exists")})
    if before:
        write({owner / ".toolrc": before, "../.toolrc": before})
    line = ("submit", "--reuse", "--env", "SWARM_WATCH_OPENS=0", "dag.py")
    assert laptop.run(*line)[0] == f"{before or False}\n"
    assert "reused 1 of 1" in laptop.run(*line)[1]
    write({"../.toolrc": "fast"})
    assert ".toolrc" in laptop.run(*line, code=1)[1]


WIDTH = """
import networkx, swarm

def width():
    import matplotlib
    return matplotlib.rcParams["lines.linewidth"]

graph = networkx.DiGraph()
graph.add_node("width", task=width, cpus=2)
with swarm.connect(workspace=True) as mesh:
    for _ in range(2):
        print(mesh.run_graph(graph).results(return_exceptions=True)["width"])
"""
WIDTH_OF_FUTURES = WIDTH.replace(
    'run_graph(graph).results(return_exceptions=True)["width"]', "submit(width).result()"
)


@OTHER_PATH
@pytest.mark.parametrize("script", [WIDTH, WIDTH_OF_FUTURES], ids=["graph", "futures"])
def test_a_library_keeps_no_settings_of_an_earlier_program(both, script):
    laptop, _ = both
    for width in (7.0, 8.0, 9.0):
        write({"dag.py": script, "matplotlibrc": f"lines.linewidth: {width}"})
        assert laptop.run("python", "dag.py")[0].split() == [str(width)] * 2


@OTHER_PATH
def test_the_clients_settings_are_found_where_it_keeps_them(both, monkeypatch):
    laptop, _ = both
    write({"dag.py": WIDTH, "../settings/matplotlib/matplotlibrc": "lines.linewidth: 6"})
    monkeypatch.setenv("XDG_CONFIG_HOME", str(Path("../settings").resolve()))
    assert laptop.run("python", "dag.py")[0].split() == ["6.0"] * 2


@OTHER_PATH
def test_the_clients_settings_replace_those_of_the_node(both):
    laptop, owner = both
    name = ".config/matplotlib/matplotlibrc"
    write({"dag.py": WIDTH, owner / name: "lines.linewidth: 2", f"../{name}": "lines.linewidth: 4"})
    assert laptop.run("python", "dag.py")[0].split() == ["4.0"] * 2
    write({f"../{name}": "lines.linewidth: 5"})
    assert laptop.run("python", "dag.py")[0].split() == ["5.0"] * 2


@OTHER_PATH
def test_reuse_does_not_hide_new_settings_beside_an_added_folder(both):
    laptop, _ = both
    script = GRAPH.replace("read_text", "exists").replace("common/rates", ".toolrc")
    write({"dag.py": script, "../common/rates": "new"})
    line = ("submit", "--reuse", "--with", "../common", "dag.py")
    assert laptop.run(*line)[0] == "False\n"
    assert "reused 1 of 1" in laptop.run(*line)[1]
    write({"../.toolrc": "fast"})
    assert ".toolrc" in laptop.run(*line, code=1)[1]


@pytest.mark.parametrize(
    "work",
    [
        "import sklearn.svm",
        "import io; from matplotlib import pyplot; pyplot.savefig(io.BytesIO())",
        "import joblib; return joblib.Parallel(2)([joblib.delayed(abs)(-1)] * 2)",
    ],
)
@OTHER_PATH
def test_what_libraries_set_up_on_a_new_node_does_not_stop_a_reuse(both, work):
    laptop, _ = both
    write({"dag.py": f"def work():\n    {work}\n" + re.sub("task=.*", "task=work)", GRAPH)})
    laptop.run("submit", "dag.py")
    assert "reused 1 of 1" in laptop.run("submit", "--reuse", "dag.py")[1]


@OTHER_PATH
def test_what_python_opens_is_confirmed_on_a_node_that_cannot_trace(both):
    laptop, owner = both
    script = GRAPH.replace('"~/common/rates"', '"setar/nommoc/~"[::-1]')
    script = script.replace(
        '"rate", task', '"rate", environment={"env_vars": {"SWARM_WATCH_OPENS": "0"}}, task'
    )
    write({owner / "common/rates": "old", "../common/rates": "old", "dag.py": script})
    assert laptop.run("submit", "dag.py")[0] == "old\n"
    write({"../common/rates": "new"})
    assert "~/common/rates" in laptop.run("submit", "dag.py", code=1)[1]


MISSES = """
import networkx, os, swarm
graph = networkx.DiGraph()
graph.add_node("rate", WORK)
with swarm.connect(workspace=True) as mesh:
    print(mesh.run_graph(graph).results()["rate"])
"""


@pytest.mark.parametrize(
    "work", ['command="cat ../common/rates || true"', 'task=lambda: os.path.exists("../common/rates")']
)
@OTHER_PATH
def test_a_programs_graph_fails_if_a_task_misses_the_users_data(both, work):
    laptop, _ = both
    write({"../common/rates": "new", "dag.py": MISSES.replace("WORK", work)})
    output, errors = laptop.run("python", "dag.py", code=1)
    assert (output, "looked in vain" in errors, "common/rates" in errors) == ("", True, True), errors
    write({"dag.py": "import os; os.environ['SWARM_ALLOW_MISSING'] = '1'" + MISSES.replace("WORK", work)})
    laptop.run("python", "dag.py")


@OTHER_PATH
def test_allow_missing_can_name_one_path(both):
    laptop, _ = both
    script = "import os; print(*map(os.path.exists, ['../common/rates', '../other/names']))"
    write({"../common/rates": "new", "../other/names": "new", "look.py": script})
    errors = laptop.run("submit", "--allow-missing=../common/rates", "look.py", code=1)[1]
    last = next(line for line in errors.splitlines() if "looked in vain" in line)
    assert ("other" in last, "rates" in last) == (True, False), errors
    words = ["--allow-missing=../common/rates", "--allow-missing=../other", "look.py"]
    assert laptop.run("submit", *words)[0] == "False False\n"
    assert laptop.run("submit", "--allow-missing", "look.py")[0] == "False False\n"


@pytest.mark.parametrize(
    "use", ['"~/.toolrc").expanduser().exists()', '"~/common/rates").expanduser().write_text("")']
)
@OTHER_PATH
def test_the_settings_and_writes_of_a_function_are_confirmed(both, use):
    laptop, owner = both
    script = GRAPH.replace('"~/common/rates").expanduser().read_text()', use)
    write({owner / "common/a": "", "../common/a": "", "../.toolrc": "fast", "dag.py": script})
    name = use.split('"')[1].removeprefix("~/")
    assert name in laptop.run("submit", "dag.py", code=1)[1]
    (owner / name).unlink(missing_ok=True)
    assert name in laptop.run("attach", laptop.run("submit", "--detach", "dag.py")[0].strip(), code=1)[1]
    laptop.run("submit", "--allow-missing", "dag.py")


@OTHER_PATH
def test_naming_a_folder_is_not_listing_it(both):
    laptop, owner = both
    script = GRAPH.replace(
        'pathlib.Path("~/common/rates").expanduser().read_text()', "FOLDER.expanduser().is_dir()"
    )
    script = script.replace("graph = ", 'FOLDER = pathlib.Path("~/common")\ngraph = ')
    write({owner / "common/theirs": "", "../common/mine": "", "dag.py": script})
    assert laptop.run("submit", "dag.py")[0] == "True\n"


@pytest.mark.parametrize(
    ("own", "printed"), [("m" * LARGE, "m True"), ("n" * LARGE, "n False")], ids=["equal", "other"]
)
@BOTH
def test_a_pool_uses_the_download_of_a_node_if_it_is_equal(both, own, printed):
    laptop, owner = both
    write({owner / ".cache/torch/model": "m" * LARGE, "../.cache/torch/model": own})
    write({"job.py": POOL.format('(folder / "torch/model").read_text()[0]')})
    out, errors = laptop.run(*ON_NODES, "job.py")
    assert out.strip() == printed, errors


@pytest.mark.parametrize(("cache", "is_on_node"), [("huggingface", False), ("numba", True)])
@OTHER_PATH
def test_a_pool_leaves_only_disposable_caches_on_a_node(both, cache, is_on_node):
    laptop, _ = both
    fill = f'(folder / "{cache}").mkdir(parents=True) or (folder / "{cache}" / name).write_text("rows")'
    write({"job.py": POOL.format(fill.replace("parents=True", "parents=True, exist_ok=True"))})
    out, errors = laptop.run(*ON_NODES, "job.py")
    assert out.split() == ["4", str(is_on_node)], errors
    assert Path(f"../.cache/{cache}/a").exists() != is_on_node


@OTHER_PATH
def test_a_pool_that_uses_fonts_needs_those_of_the_client(both):
    laptop, owner = both
    write({"job.py": POOL.format('(folder / "matplotlib/fontlist.json").exists()')})
    assert laptop.run(*ON_NODES, "job.py")[0] == "False True\n"
    write({"../.local/share/fonts/own.ttf": "font"})
    out, errors = laptop.run(*ON_NODES, "job.py")
    assert (out, "fonts" in errors) == ("False False\n", True)
    write({owner / ".fonts/own.ttf": "font"})
    assert laptop.run(*ON_NODES, "job.py")[0] == "False True\n"


@OTHER_PATH
def test_settings_that_only_the_clients_node_has_used_are_not_missed_on_a_board(both):
    laptop, _ = both
    script = GRAPH.replace('"~/common/rates"', '"crloot./~"[::-1]')
    script = script.replace('"rate", task', '"rate", tags=["node=own"], task')
    write({"dag.py": script, "../.toolrc": "fast", "../common/rates": "new"})
    line = ("submit", "--reuse", "--with", "../common", "dag.py")
    with without_leaks(Host()) as host:
        node = host.node("own", *ALONE, "--cores", "2")
        node.begin(laptop.host.nodes[0].ask("invite")["invitation"], environment={"HOME": os.environ["HOME"]})
        node.wait_ready()
        assert laptop.run(*line)[0] == "fast\n"
        output, errors = laptop.run(*line)
        assert (output, "reused 1 of 1" in errors) == ("fast\n", True), errors


@OTHER_PATH
def test_storing_a_large_result_is_no_use_of_files_by_the_task(both):
    laptop, _ = both
    script = """
import swarm
from swarm.client.specs.workspaces import SessionFiles
SessionFiles._missed = lambda _self, question: print(question) or b""
with swarm.connect() as mesh:
    print(len(mesh.submit(lambda: bytes(10**6)).result()))
"""
    write({"dag.py": script})
    assert laptop.run("python", "dag.py")[0] == "1000000\n"
