"""What no task uses and may be private is on no node's disk, whichever way work is sent."""

import os
import re
import shutil
import subprocess
import sys
import zipfile
import zlib
from pathlib import Path

import pytest

import swarm
from swarm.workspace.manifest import ON_DEMAND, ON_OPEN
from tests.canaries import canaries_below, canaries_in, new_canary
from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
# ruff: noqa: F811 - fixtures

SETTINGS = """
import os
SHOP = os.environ.get("SHOP_TOKEN", "")
HEADERS = {"Authorization": f"Bearer {SHOP}"}
DATABASE = {"password": os.environ.get("of_database".upper())}
SAME_PASSWORD = "as imported"
RATE = 3
def log_in(): return SHOP
"""
TASKS = """
import networkx, swarm, config
def rate(): return config.RATE
def late_rate():
    import config as late
    return late.RATE
def computed(name): return getattr(config, name).upper()
def direct(): return len(config.SHOP)
def helped(): return len(config.log_in())
def alone(function):
    graph = networkx.DiGraph()
    graph.add_node("only", task=function)
    return graph
"""


class Canaries(dict):
    def __missing__(self, name):
        return self.setdefault(name, new_canary())

    def on_nodes(self):
        found = canaries_below(Path(os.environ["SWARM_HOME"]).parent)
        return sorted(name for name, text in self.items() if text in found)

    def files(self, folder=""):
        names = [f"{folder}{name}" for name in (".env", "credentials.json", "secrets/db", "db.yaml")]
        return {name: "a: b\n" * 99 + f"password: {self[name]}" for name in names}


def python(project, source, **variables):
    project.write({"main.py": source})
    command = [sys.executable, "main.py"]
    done = subprocess.run(
        command, cwd=project.folder, env=os.environ | variables, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_the_search_looks_into_compressed_data(tmp_path):
    text = new_canary()
    with zipfile.ZipFile(tmp_path / "a.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("a", text * 99)
    data = b"x" + zlib.compress((tmp_path / "a.zip").read_bytes() * 9, 1) + b"x"
    assert (text.encode() in data, canaries_in(data)) == (False, {text})


@pytest.mark.parametrize("words", [["submit", "job.py"], ["submit", "--with", "data", "job.py"]])
def test_detached_work_takes_no_secrets(project, words):
    canaries = Canaries()
    script = "print(open('data/a').read())\nif False: open('credentials.json'), open('db.yaml')"
    files = {"job.py": script, "pyproject.toml": "", "data/a": canaries["control"]}
    project.write(files | canaries.files() | canaries.files("data/"))
    job = project.run(words[0], "--detach", *words[1:]).out.strip()
    assert project.run("attach", job).out == canaries["control"] + "\n"
    assert canaries.on_nodes() == ["control"]


@pytest.mark.parametrize("options", [[], ["--no-workspace"]])
def test_the_input_folder_of_a_map_goes_without_its_secrets(project, options):
    canaries = Canaries()
    project.write({"data/a": canaries["control"]} | canaries.files("data/"))
    assert "data/.env" in project.run("map", *options, "data", "--", "cat", "{}/a").err
    assert canaries.on_nodes() == ["control"]
    if not options:
        assert canaries["data/.env"] in project.run("map", "data", "--", "cat", "{}/.env").out


def test_a_working_dir_and_packages_keep_the_secrets_that_no_task_opens(project):
    canaries = Canaries()
    project.write(canaries.files("work/") | canaries.files("named/") | canaries.files("../lib/found/"))
    project.write({"named/__init__.py": "A = 1", "../lib/found/__init__.py": "B = 2"})
    source = """
import swarm, found
def task():
    import named
    return named.A + found.B, len(open("credentials.json").read()) > 0
with swarm.connect(environment={"working_dir": "work", "py_modules": ["named"]}) as mesh:
    print(mesh.submit(task).result())
"""
    assert python(project, source, PYTHONPATH=str(project.folder.parent / "lib")) == "(3, True)\n"
    assert canaries.on_nodes() == ["work/credentials.json"]


def test_a_module_keeps_the_secrets_that_no_task_names(project):
    canaries = Canaries()
    project.write({"config.py": SETTINGS})
    variables = {name: canaries[name] for name in ("SHOP_TOKEN", "OF_DATABASE")}
    unnamed = """
with swarm.connect() as mesh:
    print(mesh.submit(rate).result(), mesh.submit(late_rate).result(), mesh.run_graph(alone(rate)).result())
    print(mesh.run_graph(alone(rate), reuse=True).result(), mesh.submit(computed, "SAME_PASSWORD").result())
    future = mesh.submit(computed, "SHOP")  # which only the owner's node can answer
    print("config.SHOP to a secret" in str(future.exception()) or future.result() == config.SHOP.upper())
"""
    assert python(project, TASKS + unnamed, **variables) == "3 3 3\n3 AS IMPORTED\nTrue\n"
    assert canaries.on_nodes() == []
    named = """
with swarm.connect() as mesh:
    print(*[mesh.submit(task).result() for task in (rate, direct, rate, helped, lambda: rate() + direct())])
    print(mesh.run_graph(alone(helped), reuse=True).result())
"""
    assert python(project, TASKS + named, **variables) == "3 24 3 24 27\n24\n"
    assert canaries.on_nodes() == ["SHOP_TOKEN"]


def test_a_module_that_is_copied_keeps_the_secrets_that_no_task_names(project):
    canaries = Canaries()
    project.write({"config.py": SETTINGS})
    variables = {"SHOP_TOKEN": canaries["SHOP_TOKEN"], "SWARM_SEND_PACKAGES": "0"}
    source = """
with swarm.connect(workspace=False) as mesh:
    error = mesh.submit(computed, "SHOP").exception()
    print(mesh.submit(rate).result(), "config.SHOP to a secret" in str(error))
"""
    assert (python(project, TASKS + source, **variables), canaries.on_nodes()) == ("3 True\n", [])
    source = """
def through(functions): return [function() for function in functions]
with swarm.connect(workspace=False) as mesh:
    print(mesh.submit(helped).result(), mesh.submit(through, [rate, direct]).result())
"""
    assert python(project, TASKS + source, **variables) == "24 [3, 24]\n"


@pytest.mark.parametrize("start", [[], ["-m", "swarm", "submit"]])
def test_a_secret_that_a_task_holds_is_named_and_not_shown(project, start):
    source = "import os, swarm\nTOKEN = os.environ['SHOP_TOKEN']\n"
    source += "with swarm.connect() as mesh: print(mesh.submit(lambda: len(TOKEN)).result())"
    project.write({"job.py": source})
    options = {"cwd": project.folder, "env": {**os.environ, "SHOP_TOKEN": "made-up-1"}, "text": True}
    ran = subprocess.run([sys.executable, *start, "job.py"], capture_output=True, check=False, **options)
    assert (ran.stdout, "made-up" in ran.stderr) == ("9\n", False), ran.stderr
    assert ran.stderr.count("a task holds the value of SHOP_TOKEN") == 1


def test_a_pool_keeps_the_secrets_that_no_call_names(project, monkeypatch):
    canaries = Canaries()
    monkeypatch.setenv("SHOP_TOKEN", canaries["SHOP_TOKEN"])
    source = """
import multiprocessing, sys, config
def rate(_): return config.RATE
def direct(_): return len(config.SHOP)
if __name__ == "__main__":
    with multiprocessing.Pool(2) as pool:
        print(set(pool.map(rate, range(9))))
        if sys.argv[1:]:
            print(len(pool.apply(config.log_in)), set(pool.map(direct, range(9))))
"""
    project.write({"config.py": SETTINGS, "main.py": source})
    ran = project.run("python", "--remote", "main.py")
    assert (ran.out, "of the work" in ran.err, canaries.on_nodes()) == ("{3}\n", True, []), ran.err
    assert project.run("python", "--remote", "main.py", "more").out == "{3}\n24 {24}\n"


def test_a_node_that_cannot_trace_fetches_no_secrets(project):
    canaries = Canaries()
    project.write(canaries.files() | {"a": canaries["control"]})
    project.run("submit", "--env", "SWARM_WATCH_OPENS=0", "--command", "--", "true")
    assert canaries.on_nodes() == ["control"]


@pytest.mark.parametrize("words", [["cron", "add", "hourly", "0 * * * *"], ["service", "run", "server"]])
def test_a_schedule_or_a_service_takes_no_secrets_and_shows_none(project, words):
    canaries = Canaries()
    files = {"pyproject.toml": "", "data/a": canaries["control"], "run.sh": "sleep 999"}
    project.write(files | canaries.files() | canaries.files("data/"))
    project.run(*words, "--with", "data", "--", "sh", "run.sh", "--password", "hunter22")
    listing = project.run(words[0], "list" if words[0] == "cron" else "ps", "--json").out
    assert (canaries.on_nodes(), "--password" in listing, "hunter22" in listing) == (["control"], True, False)
    project.run(words[0], "remove" if words[0] == "cron" else "stop", words[2])


def test_a_password_is_not_listed(project):
    source = """
import networkx, swarm
def log_in(user, password, tries=1): return len(password) + tries
graph = networkx.DiGraph()
graph.add_node("placed", task=swarm.task(log_in, "ana", "hunter22", 2))
graph.add_node("named", task=swarm.task(log_in, "bob", password="hunter22"))
with swarm.connect() as mesh:
    run = mesh.run_graph(graph, name="logins", detach=True)
    assert run.results() == {"placed": 10, "named": 9}
"""
    python(project, source)
    (job,) = re.findall(r"(?m)^([a-z2-7]{8,16}) .*logins", project.run("jobs").out)
    for shown in (project.run("job", job).out, project.run("job", "--json", job).out):
        assert ("'ana'" in shown, "hunter22" in shown) == (True, False)


def test_nodes_store_no_password_of_an_index(project, monkeypatch):
    canaries = Canaries()
    for name, value in {"CONFIG_FILE": os.devnull, "INDEX_URL": "http://127.0.0.1:9", "RETRIES": "0"}.items():
        monkeypatch.setenv(f"PIP_{name}", value)
    wanted = f"--extra-index-url http://ana:{canaries['index']}@127.0.0.1:9/simple\nnot-installed\n"
    project.write({"job.py": "", "wanted.txt": wanted, "pyproject.toml": ""})
    errors = project.run("submit", "--detach", "--requirements", "wanted.txt", "job.py", code=2).err
    assert ("~/.netrc" in errors, canaries["index"] in errors, canaries.on_nodes()) == (True, False, [])


@pytest.mark.skipif(not shutil.which("mpirun"), reason="no MPI is installed")
def test_mpirun_sends_a_secret_only_to_a_rank_that_opens_it(project):
    canaries = Canaries()
    project.write(canaries.files() | {".gitignore": "notes\n", "notes": canaries["ignored"]})
    project.write({"read.sh": "cat .env; echo new > made"})
    assert canaries[".env"] in project.run("mpirun", "-n", "1", "sh", "read.sh").out
    assert ((project.folder / "made").read_text(), canaries.on_nodes()) == ("new\n", [".env"])


def test_a_client_in_a_task_knows_which_placeholders_may_be_secrets(tmp_path, monkeypatch):
    def states():
        from swarm.workspace.project import Workspace

        return {name: one.state for name, one in Workspace(live=True).entries().items()}

    monkeypatch.chdir(tmp_path)
    for name, text in {"credentials.json": "[]", "db.yaml": "password: hunter22\n", "a.yaml": "a: 1"}.items():
        Path(name).write_text(text)
    with swarm.local(1) as mesh:
        found = mesh.submit(states).result(120)
    assert found == {"credentials.json": ON_OPEN, "db.yaml": ON_OPEN, "a.yaml": ON_DEMAND}
