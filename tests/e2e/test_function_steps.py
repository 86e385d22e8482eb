"""The functions of a graph share files with their script and with each other, on nodes that cannot see it."""

import json
import re
import subprocess
import sys
import textwrap

import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures
from tests.mesh_processes import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
# ruff: noqa: F811 - fixtures

HEAD = """
import glob, os, time, networkx, swarm
from pathlib import Path
graph = networkx.DiGraph()
def add(name, function, *args, after=(), on=None, into=graph, **options):
    options |= {} if on is None else {"tags": [f"name=pi{on}"]}
    into.add_node(name, task=swarm.task(function, *args, **options))
    into.add_edges_from([(other, name) for other in after], order_only=True)
def read(*names): return [Path(name).read_text() for name in names]
def write(name, text, mode="w"):
    Path(name).parent.mkdir(exist_ok=True)
    with open(name, mode) as file:
        file.write(text)
"""
WAYS = {
    "submit": (["submit", "--workspace", "dag.py"], ""),
    "submit with a live workspace": (["submit", "--workspace", "dag.py"], "workspace=True"),
    "python": ([], "workspace=True"),
}


def run(project, body, files=(), way="submit", code=0):
    words, connect = WAYS[way]
    project.write({**dict(files), "dag.py": HEAD + textwrap.dedent(body).replace("CONNECT", connect)})
    command = [sys.executable, "-m", "swarm", *words] if words else [sys.executable, "dag.py"]
    done = subprocess.run(
        command, cwd=project.folder, capture_output=True, text=True, check=False, timeout=60
    )
    assert done.returncode == code, done.stderr
    return done


def texts(project, *names):
    return [(project.folder / name).read_text() for name in names]


@pytest.mark.parametrize("way", [pytest.param("submit", marks=pytest.mark.gate), *list(WAYS)[1:]])
def test_files_pass_from_the_script_along_the_edges_and_back(project, way):
    body = """
    write("rate", "7"), os.remove("gone")
    def first(): write("out/a", read("rate")[0] * 2), write("log", "a", "a"), os.remove("old")
    def large(): write("out/b", "b" * 300_000), write("log", "b", "a")
    def last():
        return read("out/a", "log"), len(read("out/b")[0]), sorted(os.listdir("out")), glob.glob("[go]??*")
    add("first", first, on=0)
    add("idle", int, after=["first"], on=1)
    add("large", large, after=["idle"], on=0, environment={"env_vars": {"A": "1"}})
    add("last", last, after=["large"], on=1)
    with swarm.connect(CONNECT) as mesh:
        print(mesh.run_graph(graph).result(), last())
        write("rate", "8")
        again = networkx.DiGraph()
        add("again", read, "rate", "out/a", "log", into=again)
        print(mesh.run_graph(again).result())
    """
    stale = {"rate": "1", "out/a": "11", "log": "0", "old": "", "gone": ""}
    lines = run(project, body, stale, way).stdout.splitlines()
    assert lines == [" ".join([str((["77", "0ab"], 300_000, ["a", "b"], ["out"]))] * 2), "['8', '77', '0ab']"]
    assert texts(project, "rate", "out/a", "log") == ["8", "77", "0ab"]
    assert sorted(path.name for path in project.folder.iterdir()) == ["dag.py", "log", "out", "rate"]


def test_replaced_versions_are_freed_and_made_again_only_if_reuse_needs_them(project):
    body = """
    def step(number, add=1):
        print("STEP")
        state = Path("state").read_bytes()[0] + add if number else 1
        Path("state").write_bytes(bytes([state]) * 300_000), write(f"note {number}", str(state))
    def last(): return Path("state").read_bytes()[0], read("note 0", "note 2"), LAST
    for number in range(4):
        add(number, step, number, ADD if number == 3 else 1, after=[number - 1][:number], on=number % 2)
    add("last", last, after=[3], on=0)
    with swarm.connect() as mesh:
        job = mesh.run_graph(graph)
        print(job.result(), read("note 1"), Path("state").read_bytes()[0])
        rows = mesh.call("results", {"job": job.id}, 60)["results"]
        print(sum([row["size"] for row in rows]) // 300_000)
    """

    def submit(add, last, *words):
        text = textwrap.dedent(body).replace("ADD", str(add)).replace("LAST", str(last))
        project.write({"dag.py": HEAD + text})
        done = project.run("submit", *words, "dag.py")
        assert done.out == f"({3 + add}, ['1', '3'], {last}) ['2'] {3 + add}\n1\n"
        return done.err.count("STEP")

    assert [submit(1, 0), submit(1, 0, "--reuse"), submit(1, 1, "--reuse")] == [4, 0, 0]
    assert 1 <= submit(2, 1, "--reuse") <= 4  # a node may have cached the version before


def test_a_chain_that_was_sent_ahead_waits_for_the_files(project):
    body = """
    def step(number):
        print("STEP")
        if number % 50 == 49:
            write("count", str(number))
        elif number % 50 == 0:
            assert read("count") == [str(number - 1)]
    for number in range(151):
        add(number, step, number, after=[number - 1] if number else [], retries=0)
    with swarm.connect() as mesh:
        mesh.run_graph(graph).result()
    """
    assert run(project, body, {"count": "-1"}).stderr.count("STEP") == 151
    assert texts(project, "count") == ["149"]


@pytest.mark.parametrize("way", ["submit", "python"])
@pytest.mark.parametrize("stale", [{}, {"data": "old"}], ids=["absent", "stale"])
def test_a_missing_edge_names_both_tasks(project, stale, way):
    body = """
    add("wait", time.sleep, 1)
    add("maker", write, "data", "new", after=["wait"])
    add("user", read, "data", retries=0)
    with swarm.connect(CONNECT) as mesh:
        try:
            mesh.run_graph(graph).results()
        except swarm.TaskError as error:
            print(error.failure_code, error)
    """
    printed = run(project, body, stale, way).stdout
    assert re.match(r"missing_edge .*'user'.*'data'.*'maker'", printed)
    assert [path.read_text() for path in project.folder.glob("data")] == list(stale.values())


def test_scratch_files_are_no_error_and_are_saved_as_in_a_local_run(project):
    body = """
    def work(number):
        write("tmp.txt", str(number)), write("new.txt", str(number)), write("staged.txt", "result")
        assert glob.glob("*.csv") == ["a.csv"]
        return swarm.stage("staged.txt") if number else read("tmp.txt")
    for number in range(4):
        add(number, work, number + 1)
    add("own", lambda: (write("tmp.txt", "own"), read("tmp.txt"))[1])
    with swarm.connect() as mesh:
        results = mesh.run_graph(graph).results()
    print(results[0], results["own"])
    """
    done = run(project, body, {"tmp.txt": "mine", "staged.txt": "mine", "a.csv": ""})
    assert done.stdout == "b'result' ['own']\n"
    assert texts(project, "tmp.txt", "staged.txt") == ["own", "mine"]


def test_reading_what_two_unordered_ancestors_write_is_a_missing_edge(project):
    body = """
    add("a", write, "data", "a"), add("b", write, "data", "b"), add("user", read, "data", after="ab")
    with swarm.connect() as mesh:
        mesh.run_graph(graph).result()
    """
    assert re.search(r"'a' writes 'data', which step 'b' writes", run(project, body, code=1).stderr)


@pytest.mark.parametrize("way", ["submit", "python"])
def test_a_value_and_its_files_are_there_when_its_task_ends(project, way):
    body = """
    add("first", write, "early", "1", on=0), add("second", write, "early", "2", "a", after=["first"], on=0)
    add("slow", time.sleep, 600, on=1)
    with swarm.connect(CONNECT) as mesh:
        job = mesh.run_graph(graph)
        job.futures["second"].result()
        print(read("early"), job.state)
        job.cancel()
        job.wait()
    """
    assert run(project, body, {"early": "0"}, way).stdout == "['12'] running\n"


def test_a_missing_edge_behind_an_early_value_fails_the_script(project):
    body = """
    add("wait", time.sleep, 2, on=0), add("maker", write, "data", "new", after=["wait"])
    add("user", read, "data", on=1)
    with swarm.connect() as mesh:
        mesh.run_graph(graph).futures["user"].result()
    """
    assert re.search(
        r"'user' reads 'data', which step 'maker'", run(project, body, {"data": "old"}, code=1).stderr
    )


def test_futures_see_what_the_script_wrote_before_each(project):
    body = """
    os.replace("twin", "same")
    with swarm.connect() as mesh:
        futures = []
        for number in range(10):
            write("new/rate", str(number)), write("run.log", ".", "a")
            futures.append(mesh.submit(read, "new/rate", "same"))
        os.remove("new/rate")
        futures.append(mesh.submit(os.listdir, "new"))
        print(mesh.gather(futures))
    """
    project.write({"same": "1", "twin": "2", ".gitignore": "*.log", "run.log": "old"})
    subprocess.run(["touch", "-r", "same", "twin"], cwd=project.folder, check=True)
    assert run(project, body).stdout == f"{[*[[str(number), '2'] for number in range(10)], []]}\n"
    assert texts(project, "run.log") == ["old" + "." * 10]


def test_a_graph_fetches_large_files_from_its_script(project):
    body = """
    write("large", "x" * 40_000_000)
    add("first", lambda: write("size", str(len(read("large")[0]))), on=0)
    add("last", read, "size", after=["first"], on=1)
    with swarm.connect() as mesh:
        print(mesh.run_graph(graph).result(), read("size"))
    os.remove("large")
    """
    assert run(project, body, {"size": "0"}).stdout == "['40000000'] ['40000000']\n"


def test_a_program_takes_part(project):
    body = """
    add("first", write, "a", "1", on=0)
    graph.add_node("copy", task=swarm.program("cat a a | tee b > kept", shell=True, outputs=["kept"]))
    graph.add_edge("first", "copy")
    add("last", lambda: (read("b"), os.path.exists("kept")), after=["copy"], on=1)
    with swarm.connect() as mesh:
        print(mesh.run_graph(graph).result())
    """
    assert run(project, body, {"a": "0", "b": "0"}).stdout == "(['11'], True)\n"


@pytest.mark.parametrize("way", ["submit", "python"])
def test_the_tasks_of_a_task_see_its_files(project, way):
    body = """
    write("a", "script")
    def parent():
        write("c", "parent")
        inner = networkx.DiGraph()
        inner.add_node("child", task=lambda: write("d", "+".join(read("a", "b", "c"))))
        with swarm.connect() as mesh:
            mesh.run_graph(inner).result()
            return mesh.submit(read, "d").result()
    add("first", write, "b", "first"), add("parent", parent, after=["first"])
    add("last", read, "d", after=["parent"])
    with swarm.connect(CONNECT) as mesh:
        print(*mesh.run_graph(graph, keep=["parent"]).results().values())
    """
    done = run(project, body, dict.fromkeys("abcd", "stale"), way)
    assert done.stdout == "['script+first+parent'] ['script+first+parent']\n"


def test_the_graph_of_a_task_counts_in_the_job_and_is_cancelled_with_it(project):
    body = """
    def parent():
        inner = networkx.DiGraph()
        inner.add_node("child", task=swarm.task(time.sleep, 600))
        with swarm.connect() as mesh:
            mesh.run_graph(inner).result()
    add("parent", parent)
    with swarm.connect() as mesh:
        mesh.run_graph(graph).result()
    """
    project.write({"dag.py": HEAD + textwrap.dedent(body)})
    job = project.run("submit", "--detach", "dag.py").out.strip()

    def running():
        return [row for row in json.loads(project.run("jobs", "--json").out) if row["state"] == "running"]

    def total():
        return json.loads(project.run("job", job, "--json").out).get("work", {}).get("tasks", {}).get("total")

    wait_for(lambda: total() == 2)
    project.run("cancel", job)
    wait_for(lambda: not running())


@pytest.mark.parametrize("way", ["submit", "python"])
def test_a_writer_that_targets_leaves_out_is_a_missing_edge_once_it_has_run(project, way):
    body = """
    add("maker", write, "data", "new"), add("user", read, "data"), add("other", read, "table")
    add("later", write, "table", "2", after=["other"])
    with swarm.connect(CONNECT) as mesh:
        print(mesh.run_graph(graph, targets=TARGETS).results())
    """
    run(project, body.replace("TARGETS", "['maker', 'later']"), {"table": "1"}, way)
    assert run(project, body.replace("TARGETS", "['other']"), way=way).stdout == "{'other': ['2']}\n"
    failed = run(project, body.replace("TARGETS", "['user']"), way=way, code=1)
    assert re.search(r"'user' reads 'data', which step 'maker'", failed.stderr)


@pytest.mark.parametrize("use", ["read('data')", "glob.glob('*.new')", "glob.glob('*.other')"])
def test_the_reads_of_a_tasks_graph_count_against_the_outer_writers(project, use):
    body = f"""
    def parent():
        inner = networkx.DiGraph()
        inner.add_node("child", task=lambda: {use})
        with swarm.connect() as mesh:
            return mesh.run_graph(inner).result()
    add("parent", parent), add("maker", lambda: (write("data", "new"), write("a.new", "")))
    with swarm.connect() as mesh:
        mesh.run_graph(graph).results()
    """
    is_missing = "other" not in use
    done = run(project, body, {"data": "old"}, code=int(is_missing))
    assert bool(re.search(r"'parent' .*, which step 'maker'", done.stderr)) == is_missing


POLLING = """
def poll():
    print("POLLS", flush=True)
    give_up_at = time.time() + 6
    while not os.path.exists(FLAG) and time.time() < give_up_at:
        time.sleep(0.1)
    return os.path.exists(FLAG) and read(FLAG)
add("poll", poll)
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result())
"""


def submit_and_add_flag(folder):
    """Return the exit code and streams of a graph that waits for a file, which appears when it has begun."""
    (folder / "dag.py").write_text(HEAD + f"FLAG = {str(folder / 'flag')!r}" + POLLING)
    command = [sys.executable, "-m", "swarm", "submit", "dag.py"]
    with subprocess.Popen(
        command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as job:
        assert any("POLLS" in line for line in job.stderr)
        (folder / "draft").write_text("go")
        (folder / "draft").rename(folder / "flag")
        printed, errors = job.communicate(timeout=60)
    return job.returncode, printed, errors


def test_a_file_that_appears_too_late_for_a_node_is_an_error(project):
    code, printed, errors = submit_and_add_flag(project.folder)
    assert (code, printed, "flag" in errors) == (1, "False\n", True), errors


@pytest.mark.usefixtures("places")
def test_a_node_that_sees_the_folder_finds_a_file_that_appears_at_a_named_path(tmp_path):
    code, printed, errors = submit_and_add_flag(tmp_path)
    assert (code, printed) == (0, "['go']\n"), errors


def test_the_disk_option_counts_only_what_a_task_writes(project):
    body = """
    def measure(name):
        write(name, "small")
        size = len(read("big")[0])
        time.sleep(1)
        return size
    add("make", lambda: write("big", "x" * 12_000_000))
    for name in "ab":
        add(name, measure, name, after=["make"], disk="3M")
    with swarm.connect(CONNECT) as mesh:
        print(*mesh.run_graph(graph).results().values())
    """
    assert run(project, body).stdout == "12000000 12000000\n"
    greedy = body.replace(
        'write(name, "small")', '[write(f"{name}{at}", "x" * 2_000_000) for at in range(3)]'
    )
    assert "more than its disk" in run(project, greedy, code=1).stderr


@pytest.mark.gate
def test_tasks_with_many_parents_in_common_see_their_files(project):
    body = """
    def part(number):
        write(f"parts/{number}", "x")
        return bytes(100_000 if number % 2 else 1)
    def count(*parts): return len(os.listdir("parts")), sum(map(len, parts))
    for number in range(20):
        add(number, part, number)
    for name in "abc":
        add(name, count)
        graph.add_edges_from([(number, name) for number in range(20)])
    with swarm.connect() as mesh:
        print(set(mesh.run_graph(graph).results().values()))
    """
    assert run(project, body, way="python").stdout == "{(20, 1000010)}\n"
