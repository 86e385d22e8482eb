"""`swarm map`, `swarm cp` and requirements, on nodes that see neither the client's folder nor its index."""

from __future__ import annotations

import functools
import http.server
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

import swarm
from swarm.client.specs.local_inputs import read_input
from swarm.core.errors import ConfigError
from swarm.deploy.sources import PIECE_BYTES
from tests.e2e.test_files import ALONE, job_in
from tests.leaks import without_leaks
from tests.mesh_processes import Host, agreed_leader, clean_environment, wait_for
from tests.wheels import make_wheel

HIDE = ["unshare", "-rm", "sh", "-c", 'mount -t tmpfs none "$0" && exec "$@"']


class Index(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


class Laptop:
    """Runs commands in a folder that is empty for the nodes. Only the node `online` has an index."""

    def __init__(self, host, project, url):
        self.host, self.project, self.url = host, project, url
        self.index = ""
        self.invitation = host.nodes[0].ask("invite", {"client": True})["invitation"]

    def start(self, *words, stdin=subprocess.DEVNULL):
        home = str(self.host.folder / "laptop")
        variables = clean_environment(SWARM_MESH=self.invitation, SWARM_HOME=home, **pip_for(self.index))
        pipes = {"stdin": stdin, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        return subprocess.Popen([sys.executable, "-m", "swarm", *words], env=variables, text=True, **pipes)

    def run(self, *words, code=0, stdin=""):
        process = self.start(*words, stdin=subprocess.PIPE)
        out, err = process.communicate(stdin, timeout=240)
        assert process.returncode == code, err
        return out, err


def pip_for(url):
    return {"PIP_CONFIG_FILE": os.devnull, "PIP_FIND_LINKS": url, "PIP_NO_INDEX": "1"}


@pytest.fixture(scope="module")
def apart(tmp_path_factory):
    project, site = tmp_path_factory.mktemp("project"), tmp_path_factory.mktemp("site")
    if not shutil.which("unshare") or subprocess.run([*HIDE, project, "true"], check=False).returncode:
        pytest.skip("hiding a folder needs a mount namespace")
    make_wheel(site, "served")
    with (
        http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Index, directory=site)) as server,
        without_leaks(Host([*HIDE, str(project)])) as host,
    ):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url, invitation = f"http://127.0.0.1:{server.server_port}/", "--new"
        for name in ("offline", "online"):
            (host.folder / f"{name}-user").mkdir()
            node = host.node(name, *ALONE, "--cores", "2" if name == "offline" else "1")
            home = str(host.folder / f"{name}-user")
            node.begin(invitation, environment={"HOME": home, **pip_for(url if name == "online" else "")})
            invitation = node.wait_ready().get("invitation")
        wait_for(lambda: agreed_leader(host.nodes), 60.0, "two nodes that agree")
        yield Laptop(host, project, url)
        server.shutdown()


@pytest.fixture
def laptop(apart, monkeypatch):
    for path in apart.project.iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    monkeypatch.chdir(apart.project)
    return apart


def write(files):
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def tree(root):
    return {str(path.relative_to(root)): path.read_text() for path in Path(root).rglob("*") if path.is_file()}


@pytest.mark.gate
def test_a_map_over_a_table_and_a_list_sees_the_folder_and_saves_there(laptop):
    write({"in/a b.txt": "A", "in/c.txt": "C", "out/old": "old"})
    words = ("--csv", "--header", "--lines", "-", "--", "cp", "{file}", "out/{name}-{3}", ":::", "1", "2")
    err = laptop.run("map", *words, stdin="file;name\r\nin/a b.txt;x\r\nin/c.txt;y\r\n")[1]
    assert tree("out") == {"old": "old", "x-1": "A", "x-2": "A", "y-1": "C", "y-2": "C"}
    assert "its results are in this folder\n" in err
    assert sorted(path.name for path in Path().iterdir()) == ["in", "out"]


def like_a_loop(laptop, top, items, script, *flags):
    """Check that a map prints and leaves below a folder what a loop does, and return its messages."""
    before = tree(top)
    printed = [subprocess.check_output(["sh", "-c", script, item], text=True) for item in items]
    right = tree(top)
    for name in right.keys() - before.keys():
        (top / name).unlink()
    write({top / name: text for name, text in before.items()})
    out, err = laptop.run("map", *flags, *items, "--", "sh", "-c", script, "{}")
    if "--detach" in flags:
        out = laptop.run("attach", out.strip())[0]
    assert (out, tree(top)) == ("".join(printed), right), err
    return err


@pytest.mark.parametrize("flags", [(), ("--detach",), ("--quorum", "2")])
def test_a_map_uses_inputs_outside_its_folder_where_they_are(laptop, monkeypatch, flags):
    top = laptop.project
    write({"code/own": "0", "data/a": "1", "data/.b": "2", "data/in/c": "3", "d": "4", "far/set/e": "5"})
    Path("link").symlink_to("far")
    monkeypatch.chdir("code")
    items = [f"{top}/code/own", f"{top}/data/a", "../data/.b", "../data/in/c", "../d", "../link/set/e"]
    like_a_loop(laptop, top, items, 'wc -c "$0"; cp "$0" "$0.copy"; echo more >> "$0"', *flags)
    (top / "link").unlink()


def test_a_detached_map_takes_along_only_the_outside_files_that_it_names(laptop, monkeypatch):
    write({"code/own": "", "data/a.txt": "1", "data/a.json": "2", "data/diary": "3"})
    monkeypatch.chdir("code")
    words = ("--detach", "../data/a.txt", "--", "cat", "{}", "{.}.json")
    files = json.loads(laptop.run("map", "--dry-run", "--json", *words)[0])["files"]
    assert files["sent"] == ["../data/a.json", "../data/a.txt"]
    assert laptop.run("attach", laptop.run("map", *words)[0].strip())[0] == "12"


@pytest.mark.parametrize("flags", [(), ("--detach",)])
def test_a_map_in_the_home_folder_gets_what_its_command_names(laptop, monkeypatch, flags):
    write({"a": "1", "in/b": "2", "in/c": "3", "gain": "4", "out/keep": "kept", "diary": "5"})
    monkeypatch.setenv("HOME", str(laptop.project))
    like_a_loop(laptop, laptop.project, ["a", "in/b"], 'cat "$0" gain; cp "$0" out/$(cat "$0")', *flags)
    like_a_loop(laptop, laptop.project, [f"{laptop.project}/in/c"], 'wc -c "$0"; mv "$0" "$0.done"', *flags)
    assert "diary" not in laptop.run("map", *flags, "--dry-run", "a", "--", "cat")[0]


def test_without_the_workspace_a_task_has_only_its_declared_inputs(laptop):
    write({"in/a": "1", "in/a.json": "2", "given": "3", "named": "4", "value": "5"})
    words = ("in/a", "--with", "given", "--", "sh", "-c", "find * -type f; touch new", "named", "{1}.json")
    out = laptop.run("map", "--no-workspace", "--save", "r", "--tree", *words, ":::", "value")[0]
    assert (out.split(), tree("r")) == (["given", "in/a"], {"new": ""})


@pytest.mark.slow
@pytest.mark.parametrize("flags", [(), ("--id", "night")])
def test_attach_saves_in_the_folder_of_the_map(laptop, monkeypatch, tmp_path, flags):
    write({"in/day 1": "A", "in/b": "B", "log": "old\n", ".swarmignore": ""})
    script = 'cp "$0" "$0.out"; echo row >> log'
    out, err = laptop.run(
        "map", "--workspace", "--detach", *flags, "in/day 1", "in/b", "--", "sh", "-c", script
    )
    assert "warning" in err, "all nodes are on this machine"
    write({"in/b.out": "mine"})
    job, before = out.strip(), tree(".")
    laptop.run("attach", job, "--save", str(tmp_path / "named"))
    assert (tree(tmp_path / "named")["in/b.out"], tree(".")) == ("B", before)
    for folder in (tmp_path, laptop.project):
        with monkeypatch.context() as patch:
            patch.chdir(folder)
            laptop.run("attach", job)
        (beside,) = Path().glob("in/b.*.out")
        assert tree(".") == before | {"in/day 1.out": "A", str(beside): "B", "log": "old\nrow\nrow\n"}


@pytest.mark.slow
def test_a_retry_inherits_the_output_folder_and_replaces_earlier_outputs(laptop, tmp_path):
    write({"out/keep": "kept"})
    laptop.run("map", "--range=1", "--", "sh", "-c", "echo old > $0", "out/{}")
    script = f"test -e {tmp_path}/mended && echo new > $0"
    err = laptop.run("map", "--range=1", "--", "sh", "-c", script, "out/{}", code=1)[1]
    (tmp_path / "mended").touch()
    laptop.run("attach", laptop.run("retry", job_in(err), "--detach")[0].strip())
    assert tree(".") == {"out/keep": "kept", "out/1": "new\n"}


@pytest.mark.slow
def test_pytest_under_a_map_leaves_one_cache(laptop):
    write({f"test_{name}.py": "def test(): pass" for name in "ab"})
    for _ in range(2):
        err = laptop.run("map", "--workspace", "test_a.py", "test_b.py", "--", "python", "-m", "pytest")[1]
        assert ".pytest_cache" not in err
        assert "warning" not in err
        assert [path.name for path in Path().rglob("nodeids*")] == ["nodeids"]


def test_files_are_changed_in_place_as_by_a_loop(laptop):
    write({"d/1/a": "one\n", "d/2/a": "two\n"})
    Path("d/1/a").chmod(0o600)
    os.utime("d/1/a", (1e9, 1e9))
    script = 'stat -c "%n %Y" "$1"; echo more >> "$1"; cp "$1" "$1.bak"; echo "$1" > log'
    out, _ = laptop.run("map", "d/1/a", "d/2/a", "--", "sh", "-c", script, "sh", "{}")
    assert out.startswith("d/1/a 1000000000\nd/2/a ")
    assert tree("d/1") == {"a": "one\nmore\n", "a.bak": "one\nmore\n"}
    assert Path("d/1/a").stat().st_mode & 0o777 == 0o600
    assert [path.read_text() for path in Path().glob("log*")] == ["d/2/a\n"]
    before = tree("d")
    laptop.run("map", "d/1/a", "d/2/a", "--save", "again", "--", "sh", "-c", 'echo last >> "$0"')
    assert tree("again/d") == {"1/a": "one\nmore\nlast\n", "2/a": "two\nmore\nlast\n"}
    assert tree("d") == before


def test_what_is_written_outside_arrives(laptop):
    far = laptop.host.folder / "far.txt"
    words = ("touch", "../up", f"{laptop.project}/{{}}.here", str(far))
    err = laptop.run("map", "--range", "1", "--tag", "node=online", "--save", "r", "--", *words)[1]
    assert sorted(tree("r")) == ["1.here", "_parent/up"]
    assert (far.exists(), far.name in err) == (True, False), "it is on the client's own disk"


def test_the_output_of_a_failed_task_is_whole_or_said_to_be_cut(laptop):
    script = "head -c $1 /dev/zero; exit 1"
    out, err = laptop.run("map", "--", "sh", "-c", script, "sh", "{}", ":::", "900000", "5000000", code=1)
    assert len(out) == 900_000 + 4 * 1024 * 1024
    assert "'5000000' failed, so its standard output is cut" in err
    assert "'900000' failed, so" not in err


def test_results_are_saved_while_the_job_runs_and_slots_differ(laptop):
    held = laptop.host.folder / "held"
    script = f"echo $2 | tee slot > {held}$1; until [ $1 = 2 -a -s {held}1 ]; do sleep 0.1; done"
    words = (
        "--range",
        "1-2",
        "--tag",
        "node=offline",
        "--save",
        "r",
        "--",
        "sh",
        "-c",
        script,
        "sh",
        "{}",
        "{%}",
    )
    with laptop.start("map", *words) as running:
        try:
            wait_for(lambda: Path("r/slot").exists() and tree("r")["slot"], 60.0, "the second task's file")
        finally:
            running.send_signal(signal.SIGTERM)
            running.communicate()
    assert {tree("r")["slot"], Path(f"{held}1").read_text()} == {"1\n", "2\n"}
    with swarm.connect(mesh=laptop.invitation) as mesh:
        for job in [row for row in mesh.jobs() if row["state"] == "running" and row["name"] == "map sh"]:
            mesh.call("cancel", {"job": job["job"]})


def test_a_large_input_is_read_from_its_file_and_must_not_change(laptop):
    Path("large").write_bytes(b"x" * 3_000_000)
    with swarm.connect(mesh=laptop.invitation) as mesh:
        count = swarm.program(["wc", "-c"], stdin=read_input(Path("large")))
        assert mesh.submit(count).result(60) == b"3000000\n"
        Path("large").write_bytes(b"y" * 3_000_000)
        stale = swarm.program(["wc", "-c"], stdin=read_input(Path("large")))
        Path("large").write_bytes(b"z" * 3_000_001)
        with pytest.raises(ConfigError, match="large' changed"), mesh.open_job("stale") as job:
            job.submit(stale).result(60)


@pytest.mark.slow
def test_cp_copies_from_nodes(laptop):
    for name in ("offline", "online"):
        write({f"{laptop.host.folder}/{name}-user/logs/{file}": name for file in ("a é.log", "sub/b")})
    large = "x" * (PIECE_BYTES + 1)
    write({f"{laptop.host.folder}/online-user/large": large, "got/a é.log": "mine"})
    assert "--force" in laptop.run("cp", "online:logs/*.log", "online:large", "got", code=1)[1]
    laptop.run("cp", "-f", "online:logs/*.log", "online:large", "got")
    assert tree("got") == {"a é.log": "online", "large": large}
    laptop.run("cp", "--from", "--all", "-r", "logs", "all")
    assert tree("all/offline") == {"logs/a é.log": "offline", "logs/sub/b": "offline"}


SCRIPT = """
import swarm, house, helper, pinned, served
def work():
    return house.double(helper.N), pinned.VERSION, served.VERSION
with swarm.connect() as mesh:
    print(*mesh.submit(work, tags=["node=offline"]).result())
with open("large", "wb") as file:
    file.write(bytes(range(256)) * 9000)
"""


@pytest.mark.slow
@pytest.mark.parametrize("downloader", ["client", "node"])
def test_an_offline_node_gets_packages_from_whoever_has_an_index(laptop, downloader):
    source = "import threading\nstate = threading.local()\ndef double(x):\n    return state and 2 * x\n"
    wheel = make_wheel(Path("dist"), "house", source=source)
    for version in ("1.0", "2.0"):
        make_wheel(Path("wheels"), "pinned", version)
    write({"job.py": SCRIPT, "lib/helper.py": "N = 21", "pins.txt": "pinned<2", "base.txt": "served\npinned"})
    write({"requirements.txt": f"-r base.txt\n-c pins.txt\n--find-links wheels\n{wheel}\n"})
    words = ("--requirements", "requirements.txt", "--py-module", "lib/helper.py", "--tag", "node=offline")
    laptop.index = laptop.url if downloader == "client" else ""
    out, err = laptop.run("submit", *words, "job.py")
    assert out == laptop.run("attach", job_in(err), "--save", "again", "--tree")[0] == "42 1.0 1.0\n"
    assert Path("again/large").read_bytes() == bytes(range(256)) * 9000
    assert downloader == "node" or list((laptop.host.folder / "laptop/wheels").glob("*/served-*.whl"))


def test_files_that_a_map_appends_to_or_that_change_meanwhile_keep_their_content(laptop):
    write({"in/a": "a\n", "out/log": "old\n", "out/a.log": "older\n"})
    laptop.run("map", "in/a", "--", "sh", "-c", "md5sum {}; cat {} >> out/log; cat {} >> out/{/}.log")
    assert tree("out") == {"log": "old\na\n", "a.log": "older\na\n"}
    started, edited = laptop.host.folder / "started", laptop.host.folder / "edited"
    script = f"echo task > $1; touch {started}; until [ -e {edited} ]; do sleep 0.1; done"
    with laptop.start("map", "in/a", "--", "sh", "-c", script, "sh", "{}") as running:
        try:
            wait_for(started.exists, 60.0, "the task")
            write({"in/a": "edited\n"})
        finally:
            edited.touch()
        err = running.communicate()[1]
    assert tree("in") == {"a": "edited\n", "a.in_a": "task\n"}
    assert "in/a has changed since the job was submitted" in err
    laptop.run("results", job_in(err), "--save", ".", "--tree", "--keep-newer", "2020-01-01T00:00:00")
    assert tree("in") == {"a": "edited\n", "a.in_a": "task\n"}


def test_a_map_replaces_its_earlier_outputs_and_no_file_that_tasks_lacked(laptop):
    write({"out/1.log": "old\n"})
    for text in ("first", "new"):
        laptop.run("map", "--range", "1", "--", "sh", "-c", f"echo {text} > $0; echo new > $0.log", "out/{}")
    assert tree("out") == {"1": "new\n", "1.log": "new\n"}
    words = ("--no-workspace", "--save", ".", "--tree", "--range", "1")
    laptop.run("map", *words, "--", "sh", "-c", "mkdir out; echo blind > out/{}.log", code=1)
    assert tree("out") == {"1": "new\n", "1.log": "new\n", "1.1.log": "blind\n"}


def test_results_of_a_detached_map_keep_what_its_tasks_lacked(laptop, monkeypatch):
    write({"in/a": "a", "in/b": "b", "in/table": "rows"})
    monkeypatch.chdir("in")
    words = ("a", "b", "--no-workspace", "--detach", "--", "sh", "-c", "printf + | tee -a {} table")
    job = laptop.run("map", *words)[0].strip()
    monkeypatch.chdir(laptop.host.folder)
    for command in ("attach", "results"):
        laptop.run(command, job, "--save", str(laptop.project / "in"), "--tree", code=1)
        assert tree(laptop.project / "in") == {
            "a": "a+",
            "b": "b+",
            "table": "rows",
            "table.a": "+",
            "table.b": "+",
        }


def test_an_input_does_not_hide_its_neighbours(laptop):
    write({"runs/a": "a", "runs/gain": "10"})
    words = ("runs/a", "--working-dir", ".", "--", "sh", "-c", "cat {//}/*")
    assert laptop.run("map", *words)[0] == "a10"


def test_a_script_writes_into_its_folder_and_to_a_shared_disk_by_their_paths(laptop, tmp_path):
    write({"job.py": f"open('{tmp_path}/made.txt', 'w').close(); open('{laptop.project}/back', 'w').close()"})
    assert "made.txt" not in laptop.run("submit", "job.py", "--save=.", "--tree")[1]
    assert (tmp_path / "made.txt").exists()
    assert Path("back").exists()


SETTINGS = """
import datetime, os, sys, swarm
def seen():
    return os.getenv("LIMIT"), os.getenv("API_KEY"), datetime.datetime.fromtimestamp(1767322800).hour
with swarm.connect() as mesh:
    print(*mesh.submit(seen).result(), len(sys.stdin.read()))
"""


def test_variables_the_time_zone_and_piped_input_follow(laptop, monkeypatch):
    write({"job.py": SETTINGS, "run.sh": "echo $((LIMIT * $1)) $API_KEY; env | grep -c ^OTHE[R]; date +%z"})
    for name, value in {"LIMIT": "7", "API_KEY": "made-up", "OTHER": "1", "TZ": "JST-9"}.items():
        monkeypatch.setenv(name, value)
    out, err = laptop.run("submit", "job.py", stdin="x" * 100_000)
    assert (out, err.count("--env API_KEY")) == ("7 made-up 12 100000\n", 1)  # the nodes are on this host
    out, err = laptop.run("map", "--range", "2", "--env", "API_KEY", "--with", "run.sh", "--", "sh", "run.sh")
    assert (out.split(), "API_KEY" in err) == (["14", "made-up", "0", "+0900"], False)
    variables = clean_environment(SWARM_MESH=laptop.invitation, SWARM_HOME=str(laptop.host.folder / "laptop"))
    assert (
        subprocess.check_output([sys.executable, "job.py"], env=variables, input=b"") == b"7 made-up 12 0\n"
    )


def test_a_detached_map_gets_the_files_and_modules_that_its_command_names(laptop):
    write({"in/a b.txt": "1", "in/a b.json": "2", "reads/a b_R1": "3", ".key": "4", "a b.json": "no"})
    write({"out/a b": "edited", "util.py": "N = 6", "run.py": "import util; print(util.N)"})
    script = 'cat {} {.}.json "reads/{/.}_R1"; python3 run.py; [ -e out/{/.} ] || cat .key; cp {} out/'
    job, err = laptop.run("map", "--detach", "in/a b.txt", "--", "sh", "-c", script)
    out = laptop.run("attach", job.strip())[0]
    assert (out, tree("out")) == ("1236\n", {"a b": "edited", "a b.txt": "1"})
    assert "not sending .key" in err


def test_the_outputs_of_a_map_do_not_change_its_id(laptop):
    write({"a": "A", "out/keep": ""})
    runs = [laptop.run("map", "a", "--id", "once", "--", "cp", "{}", "out/{}")[1] for _ in range(2)]
    assert (job_in(runs[0]), tree("out")) == (job_in(runs[1]), {"a": "A", "keep": ""})


@pytest.mark.parametrize("flags", [(), ("--detach",)])
def test_a_map_in_the_workspace_leaves_the_folder_as_a_local_run_does(laptop, tmp_path, flags):
    write({"in/a": "A", "in/b": "B", "in/gain": "2", "set/c": "C", "log": "old\n", ".swarmignore": ""})
    script = 'cat $(dirname "$1")/ga?n set/*; echo row >> log; echo row >> new; mv "$1" "$1.done"'
    local = shutil.copytree(".", tmp_path / "local")
    right = [
        subprocess.check_output(["sh", "-c", script, "sh", name], cwd=local, text=True)
        for name in ("in/a", "in/b")
    ]
    words = ("map", "--workspace", *flags, "--with", "set", "in/a", "in/b", "--", "sh", "-c", script, "sh")
    out, err = laptop.run(*words)
    assert flags or out == "".join(right)
    laptop.run("attach", job_in(err), "--save", ".", "--tree")
    assert tree(".") == tree(local)


def test_a_dry_run_lists_what_detached_work_takes_and_lacks(laptop):
    write({"a.txt": "A", "b.txt": "B"})
    out = laptop.run("submit", "--dry-run", "--detach", "--json", "--command", "--", "cat", "a.txt")[0]
    assert json.loads(out)["files"] == {"sent": ["a.txt"], "not_sent": ["b.txt"]}


@pytest.mark.slow
def test_joblib_and_dask_use_the_workspace_of_their_mesh(laptop):
    joblib, bag = pytest.importorskip("joblib"), pytest.importorskip("dask.bag")
    from swarm.compat.dask import get
    from swarm.compat.joblib import SwarmBackend

    write({"names": "a", "a": "A"})
    with swarm.connect(mesh=laptop.invitation):
        joblib.Parallel(2, backend=SwarmBackend(workspace=True))(
            joblib.delayed(shutil.copy)("a", name) for name in "bc"
        )
        assert tree(".") == {"names": "a", "a": "A", "b": "A", "c": "A"}
    with swarm.connect(mesh=laptop.invitation, workspace=True):
        assert bag.read_text("names").map(Path).map(Path.read_text).compute(scheduler=get) == ["A"]


def test_the_inputs_of_a_map_keep_their_modes_and_times_in_the_workspace(laptop):
    write({"d/x": "x", "own": "y"})
    Path("own").chmod(0o600)
    os.utime("d/x", (1e9, 1e9))
    command = ["sh", "-c", 'find "$0" -type f -printf "%m %T@\n"']
    right = "".join(subprocess.check_output([*command, name], text=True) for name in ("d", "own"))
    assert laptop.run("map", "--workspace", "d", "own", "--", *command)[0] == right


def test_returned_files_have_the_modes_and_times_that_the_command_gave_them(laptop):
    write({"photo": "p", "run": "r"})
    os.utime("photo", (1e9, 1e9))
    script = "mv photo moved; chmod +x run; seq 999999 > z.o; sleep 0.1; echo > app"
    laptop.run("submit", "--save", ".", "--tree", "--command", "--", "sh", "-c", script)
    assert (Path("moved").stat().st_mtime, os.access("run", os.X_OK)) == (1e9, True)
    assert Path("z.o").stat().st_mtime_ns <= Path("app").stat().st_mtime_ns


def test_a_script_runs_beside_an_open_pipe_and_cannot_take_it_for_empty(laptop):
    write({"job.py": "print('began')\nprint(len(open(0).read()))"})
    source, sink = os.pipe()
    with os.fdopen(source) as stdin, os.fdopen(sink, "w"):
        os.write(sink, b"first line\n")
        process = laptop.start("submit", "--retries", "0", "job.py", stdin=stdin)
        out, err = process.communicate(timeout=240)
    assert (process.returncode, out, "--stdin" in err) == (1, "began\n", True)


def test_a_header_that_each_task_adds_to_a_new_table_is_named(laptop):
    write({"old.csv": "n\n"})
    script = (
        "for f in new.csv old.csv; do [ -s $f ] || echo n >> $f; echo {} >> $f; done; echo {} >> rows.csv"
    )
    err = laptop.run("map", "--workspace", "--", "sh", "-c", script, stdin="0\n1\n2\n", code=1)[1]
    assert "missing edge: step '0' misses 'new.csv', which step '1' writes" in err
    assert ["new.csv" in line for line in err.splitlines() if "header" in line] == [True], err
    assert sorted(Path("old.csv").read_text().split()) == ["0", "1", "2", "n"]
