"""The task option `reuse`, and reuse of plain calls. A token is new whenever its task runs."""

import http.server
import json
import subprocess
import sys
import textwrap
import threading

import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
# ruff: noqa: F811 - fixtures

HEAD = """
import os, time, urllib.request, networkx, swarm
from pathlib import Path
def token(*_): return os.urandom(6).hex()
def download(url): return token(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url).read())
def graph_of(**tasks):
    graph = networkx.DiGraph()
    graph.add_nodes_from([(name, {"task": task}) for name, task in tasks.items()])
    return graph
def same(first, second): return {name for name in first if first[name] == second[name]}
mesh = swarm.connect()
"""


def python(project, body, *words):
    head = f"import helpers{HEAD}" if (project.folder / "helpers.py").exists() else HEAD
    project.write({"main.py": head + textwrap.dedent(body) + "\nmesh.close()\n"})
    command = [sys.executable, "main.py", *words]
    done = subprocess.run(command, cwd=project.folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.mark.gate
def test_the_option_forbids_reuse_or_allows_it_despite_the_network(project, url, tmp_path):
    body = f"""
        def litter(url):
            return download(url), Path({str(tmp_path / "outside")!r}).write_text("")
        def parent():
            with swarm.connect() as mesh:
                return mesh.submit(token).result()
        def run(**options):
            found = {{}}
            for name, task in tasks.items():  # apart: later tasks may inherit a connection
                found |= mesh.run_graph(graph_of(**{{name: task}}), **options).results()
            return found
        tasks = dict(
            plain=token,
            never=swarm.task(token, reuse=False),
            fresh=swarm.task(download, {url!r}),
            always=swarm.task(download, {url!r}, reuse=True),
            daily=swarm.task(download, {url!r}, reuse="1d"),
            brief=swarm.task(download, {url!r}, reuse="1ms"),
            litter=swarm.task(litter, {url!r}, reuse=True),
            parent=swarm.task(parent, reuse=True),
        )
        first, second, third = run(), run(), run(reuse=True)
        assert same(first, second) == {{"always", "daily"}}, same(first, second)
        assert same(second, third) == {{"always", "daily", "plain"}}, same(second, third)
    """
    errors = python(project, body).stderr
    for reason in ("have reuse=False", "use the network", "are too old", "have another effect"):
        assert reason in errors


def test_workflows_and_projects_have_the_option(project, url):
    fetch = f"curl -s --noproxy '*' {url}; head -c 6 /dev/urandom | od -An -tx1 | sed 's/^/NAME/'"
    options = {"unsaid": {}, "daily": {"reuse": "1d"}, "never": {"reuse": False}}
    tasks = [{"id": name, "command": fetch.replace("NAME", name), **more} for name, more in options.items()]
    project.write({"flow.json": json.dumps({"tasks": tasks})})
    first, second = project.run("submit", "flow.json"), project.run("submit", "flow.json")
    assert second.reused_from(first) == {"daily"}, second.err
    project.write({"pyproject.toml": '[tool.swarm]\nreuse = "1d"\n'})
    third = project.run("submit", "flow.json")
    assert third.reused_from(second) == {"daily", "unsaid"}, third.err
    project.write({"dag.py": HEAD + f"print('x', mesh.run_graph(swarm.task(download, {url!r})).result())"})
    outputs = [project.run("submit", *words, "dag.py").out for words in ([], [], ["--no-reuse"])]
    assert outputs[0] == outputs[1] != outputs[2]


def test_records_are_kept_unasked_and_outlast_many_graphs(project):
    body = """
        from swarm.client.reuse import earlier_runs
        earlier_runs.READ_MIN = 1000
        graph = graph_of(only=token, **{f"t{n}": swarm.task(token, n) for n in range(40)})
        for name in ("left", "right"):  # which get their inputs as a group
            graph.add_node(name, task=token)
            graph.add_edges_from([(f"t{n}", name) for n in range(40)])
        first = mesh.run_graph(graph).results()
        for number in range(12):
            mesh.run_graph(graph_of(only=swarm.task(pow, 2, number))).wait()
        assert mesh.run_graph(graph, reuse=True).results() == first
    """
    python(project, body)


def test_an_expression_is_a_graph(project):
    body = """
        import dataclasses, sys
        @dataclasses.dataclass
        class Box:
            content: object
        @swarm.remote
        def load(city, password): return city, token()
        @swarm.remote
        def fit(box): return *box.content, token()
        @swarm.remote
        def report(fits): return fits
        fits = {city: fit(Box(load(city, "hunter2"))) for city in sys.argv[1:]}
        run = mesh.run_graph(report(fits), reuse=True)
        print(*run.result()["Rome"])
        assert run.result(fits["Rome"]) == run.result("report")["Rome"]
        assert "load(&#x27;Rome&#x27;" in run._repr_html_().replace("'", "&#x27;")
        assert "hunter2" not in run._repr_html_()
        assert mesh.run_graph(report(fits), targets=fits["Rome"], reuse=True).result() == run.result()["Rome"]
        mesh.run_graph(report(fits), rerun=["report"], dry_run=True)
        twins = [swarm.task(token), swarm.task(token)]
        assert len(set(mesh.run_graph(twins, reuse=True).results().values())) == 2
    """
    first, second = python(project, body, "Oslo", "Rome"), python(project, body, "Oslo", "Paris", "Rome")
    assert first.stdout.splitlines()[0] == second.stdout.splitlines()[0]
    assert "reused 4 of 7 tasks" in second.stderr
    _, heading, name = second.stdout.splitlines()
    assert "asked to rerun" in heading
    assert name.startswith("  report(")


def test_submit_and_map_reuse_when_asked(project):
    body = """
        def read(name): return Path(name).read_text(), token()
        def results(futures): return [future.result() for future in futures]
        for name in "abc":
            Path(name).write_text("old")
        first = results(mesh.map(read, "ac", reuse=True))
        Path("c").write_text("newer")
        second = results(mesh.map(read, "bac", reuse=True))
        assert second[1] == first[0] and second[2][0] == "newer"
        assert mesh.submit(read, "a", reuse=True).result() == first[0] != mesh.submit(read, "a").result()
        assert mesh.submit(lambda **given: given, reuse=True).result() == {"reuse": True}
        assert mesh.map(read, [], reuse=True) == []
        failed, good = mesh.map(read, "za", reuse=True)
        assert isinstance(failed.exception(), swarm.TaskError) and good.result() == first[0]

        def write(name): return time.sleep(0.3) or Path(name).write_text("made") and name
        assert mesh.submit(read, mesh.submit(write, "d"), reuse=True).result()[0] == "made"
        assert mesh.submit(read, mesh.submit(write, "e", reuse=True)).result()[0] == "made"
        cached, pair = swarm.remote(token, reuse="1h"), swarm.remote(lambda value: (value, token()))
        before, after = (mesh.submit(pair(cached(1))).result() for _ in range(2))
        assert before[0] == after[0] and before[1] != after[1]
        large = mesh.submit(lambda: bytes(1_000_000), reuse=True)
        mesh.close()
        assert len(large.result()) == 1_000_000
    """
    python(project, body)


def test_prose_reruns_nothing_and_a_dry_run_names_what_differs(project):
    helpers = '''"""Helpers."""
import os, swarm
LIMIT = 1
@swarm.remote
def limited():
    """Old."""
    return LIMIT, os.urandom(6).hex()
@swarm.remote
def other(): return 1
class Box:  # old
    pass
'''
    body = """
        import dataclasses, inspect, sys
        @dataclasses.dataclass
        class Row:
            size: int
            def doubled(self): return 2 * self.size  # old
        def make(): return Row(2)
        def use(row): return token(row.doubled())
        def shown():
            return 1  # old
        def source(): return getattr(inspect, "get" + "source")(shown)
        calls = [helpers.limited(), swarm.task(use, swarm.task(make))]
        run = mesh.run_graph(calls, reuse=True, dry_run="dry" in sys.argv)
        if "dry" not in sys.argv:
            print([run.result(call) for call in calls])
            print(mesh.run_graph(swarm.task(source), reuse=True).result())
    """
    project.write({"helpers.py": helpers})
    first = python(project, body).stdout
    helpers = helpers.replace("Old", "New").replace("Helpers", "Tools").replace("return 1", "return 2")
    project.write({"helpers.py": helpers})
    body = "\n\n" + body.replace("# old", "# new")
    second = python(project, body)
    assert second.stdout == first.replace("# old", "# new"), second.stderr
    project.write({"helpers.py": helpers.replace("LIMIT = 1", "LIMIT = 2")})
    plan = python(project, body.replace("Row(2)", "Row(3)"), "dry").stdout
    assert "because the variable 'helpers.LIMIT' has changed:\n  limited()" in plan
    assert "because the function 'make' has changed:\n  make()" in plan
    body = "print(mesh.run_graph(swarm.task(token, swarm.task(helpers.Box)), reuse=True).result())"
    first = python(project, body).stdout
    project.write({"helpers.py": helpers.replace("LIMIT = 1", "LIMIT=2").replace("# old", "# new")})
    second = python(project, body)
    assert second.stdout == first, second.stderr
