"""Work on a node that cannot see the project folder gives what it gives at home, or names a file."""

from __future__ import annotations

import gzip
import io
import json
import logging
import os
import random
import re
import shlex
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

import swarm
from swarm.client.specs.program_orders import CREATED
from swarm.errors import TaskFailed
from swarm.exec.isolation import namespaces, sandbox
from swarm.results.saver import Saver
from swarm.results.sources import Source
from swarm.results.staging import Staged
from swarm.serialization.folders.directories import stage_directory
from swarm.workspace import project
from swarm.workspace.project import Workspace
from swarm.workspace.source import CHUNKS
from tests.e2e.test_files import ALONE, job_in
from tests.e2e.test_laptop_apart import HIDE, Laptop, tree, write
from tests.leaks import without_leaks
from tests.mesh_processes import Host, new_invitation, wait_for

pytestmark = pytest.mark.slow

STEPS = [
    ("find . | sort", "print(sorted(glob.glob('**', recursive=True)))"),
    ("ls {d}", "print(sorted(os.listdir({d})))"),
    ("stat -Lc '%s %a' {a}", "print(os.path.getsize({a}), os.access({a}, os.X_OK))"),
    ("[ -f {b} ] && echo there", "print(os.path.exists({b}))"),
    ("cat {a} | cksum", "print(zlib.crc32(Path({a}).read_bytes()))"),
    ("grep -rc a {d} | sort", "with open({a}) as f: print(mmap.mmap(f.fileno(), 0, prot=1)[-9:])"),
    ("echo more >> {b}", "with open({b}, 'a') as f: f.write('more')"),
    ("echo more >> {a}; tail -c 9 {a} | cksum", "with open({a}, 'r+') as f: f.write('x')"),
    ("echo new > {b}", "Path({b}).write_text('new')"),
    ("truncate -s 3 {a}", "os.truncate({a}, 3)"),
    ("mv {a} {b}", "os.rename({a}, {b})"),
    ("mv {d} moved", "os.rename({d}, 'moved')"),
    ("rm {a}; head -c 5000 /dev/zero > zeros; cksum zeros", "os.remove({a})"),
    ("rm -r {d}; echo file > {d}", "shutil.rmtree({d}); os.mkdir({d})"),
    ("rm {a}; mkdir {a}", "os.makedirs('out/empty')"),
    ("gzip -n {a}", "shutil.copyfile({a}, {b})"),
    ("zcat log.gz | wc -l", "with gzip.open('log.gz') as f: print(f.read())"),
    ("tar c --sort=name {d} | tar xO | cksum", "os.link({a}, 'second')"),
]
NAMES = ["a.txt", "b c.csv", "ü.bin", "data/1.txt", "data/2.txt", "data/deep/3.txt", "more/4", "kept.secret"]


@pytest.fixture(scope="module")
def apart(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    if not shutil.which("unshare") or subprocess.run([*HIDE, folder, "true"], check=False).returncode:
        pytest.skip("hiding a folder needs a mount namespace")
    with without_leaks(Host([*HIDE, str(folder)])) as host:
        node = host.node("board", *ALONE, "--cores", "2")
        (host.folder / "user").mkdir()
        node.begin("--new", environment={"HOME": str(host.folder / "user")})
        node.wait_ready()
        yield Laptop(host, folder, "")


@pytest.fixture
def laptop(apart, monkeypatch):
    empty(apart.project)
    monkeypatch.chdir(apart.project)
    monkeypatch.setenv("SWARM_MESH", apart.invitation)
    monkeypatch.setenv("SWARM_HOME", str(apart.host.folder / "laptop"))
    return apart


def empty(folder):
    for path in folder.iterdir():
        shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()


def state(root):
    return {
        str(path.relative_to(root)): path.readlink()
        if path.is_symlink()
        else path.is_dir() or path.read_bytes()
        for path in root.rglob("*")
    }


def generated(rng):
    """Fill the current folder, and return a command that works on it."""
    for name in NAMES:
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(rng.randbytes(rng.choice([0, 10, 3000, 250_000])))
        Path(name).chmod(rng.choice([0o644, 0o755]))
    Path("log.gz").write_bytes(gzip.compress(b"line\n" * 7))
    Path("link").symlink_to("data/1.txt")
    os.link("data/2.txt", "twin")
    Path(".gitignore").write_text("*.secret\n")
    is_python, lines = rng.random() < 0.5, []
    for step in rng.choices(STEPS, k=6):
        names = {
            "a": rng.choice(NAMES),
            "b": rng.choice([*NAMES, "new", "link"]),
            "d": rng.choice(["data", "more"]),
        }
        lines.append(
            step[is_python].format(**{k: (repr if is_python else shlex.quote)(v) for k, v in names.items()})
        )
    if not is_python:
        return ["sh", "-c", "export LC_ALL=C; stat -c %Y a.txt data; " + "; ".join(lines) + "; true"]
    start = "import glob, gzip, mmap, os, shutil, zlib\nfrom pathlib import Path\n"
    guarded = [f"try:\n {line}\nexcept Exception as error: print(error)\n" for line in lines]
    return [sys.executable, "-c", start + "".join(guarded)]


@pytest.mark.gate
@pytest.mark.parametrize("watches", ["1", "0"])
def test_a_program_gives_the_output_and_files_of_a_local_run_or_names_a_file(laptop, tmp_path, watches):
    seeds, equal = range(int(os.environ.get("SWARM_WORKSPACE_SEEDS", "25"))), 0
    with swarm.connect() as mesh:
        for seed in seeds:
            rng, local = random.Random(seed), tmp_path / f"local{seed}"
            empty(laptop.project)
            command = generated(rng)
            subprocess.run(["cp", "-a", ".", local], check=True)
            expected = subprocess.run(command, cwd=local, capture_output=True, check=True).stdout
            workspace = Workspace(detached=rng.random() < 0.15, in_place=rng.random() < 0.3)
            workspace.send_ahead(rng.sample(NAMES, 3))
            environment = workspace.environment({"env_vars": {"SWARM_WATCH_OPENS": watches}})
            future = mesh.submit(swarm.program(command, outputs={"files": CREATED}, environment=environment))
            if error := future.exception():
                missing = ["kept.secret", *workspace.listing()[1] * workspace.is_detached]
                assert any(f"needs {name!r}" in str(error) for name in missing), (seed, command, str(error))
                continue
            assert future.result() == expected, (seed, command)
            if packed := future["files"].fetched()[0]:
                saver = Saver(laptop.project, print)
                with saver.new_area() as area:
                    stage_directory(io.BytesIO(packed), staged := Staged(area))
                    saver.save([Source(staged, "task", "task")])
            got, wanted = state(laptop.project), state(local)
            assert not [name for name in {*got, *wanted} if got.get(name) != wanted.get(name)], (
                seed,
                command,
            )
            equal += 1
    assert equal > len(seeds) / 2


def test_a_script_and_its_tasks_open_computed_names_and_rm_leaves_none_of_them(laptop):
    script = """
import os, sys, swarm
from pathlib import Path
name = bytes.fromhex("646174612f61").decode()
print(sorted(os.listdir(os.fsdecode(b"."))), len(Path(sys.argv[1], name).read_text()), os.getcwd())
with swarm.connect() as mesh:
    print(mesh.submit(lambda path: len(path.read_text()), Path(__file__).parent / (name + "b")).result())
"""
    secrets = [os.urandom(20).hex() for _ in range(3)]
    write({"job.py": script, "data/a": secrets[0], "data/ab": secrets[1], "unread": secrets[2], ".env": "x"})

    def on_node():
        command = [
            "grep",
            "-rlF",
            "-D",
            "skip",
            *[f"-e{one}" for one in secrets],
            laptop.host.nodes[0].home.root,
        ]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    out, err = laptop.run("submit", "job.py", "--", str(laptop.project))
    assert out == f"['.env', 'data', 'job.py', 'unread'] 40 {laptop.project}\n40\n"
    assert ".env" in err
    assert "data/a" in on_node()
    assert "unread" not in on_node()
    laptop.run("rm", job_in(err))
    assert not list(laptop.host.nodes[0].home.root.rglob(f"files-*{job_in(err)}*"))
    wait_for(lambda: not on_node(), 60.0, "executors that drop their trees")


def test_a_private_file_stops_a_script_and_its_output_so_far_is_saved(laptop):
    script = """
from pathlib import Path
Path("part.txt").write_text("half")
for path in sorted(Path().glob("*.json")):
    try:
        print(path.read_text())
    except OSError:
        print("went on")
"""
    write({"job.py": script, "a.json": "1", "token.json": "2"})
    Path("token.json").chmod(0o600)
    out, err = laptop.run("submit", "job.py", code=1)
    assert out == "1\n"
    assert re.search(r"failed.*--with token.json", err)
    assert tree(f"swarm-{job_in(err)}-failed") == {"job.py/part.txt": "half"}
    assert laptop.run("submit", "job.py", "--with", "token.json")[0] == "1\n2\n"


def test_the_same_id_is_the_same_job_although_the_folder_has_more_files(laptop):
    write(
        {
            "job.py": "import os\nfrom pathlib import Path\nPath('out').write_text(Path('in').read_text())",
            "in": "1",
        }
    )
    first, second = [job_in(laptop.run("submit", "job.py", "--id", "once")[1]) for _ in range(2)]
    write({"in": "2"})
    assert first == second != job_in(laptop.run("submit", "job.py", "--id", "once")[1])


def test_a_call_sees_the_files_of_its_submission_and_its_writes_are_in_place(laptop):
    here = Path.cwd()

    def double(path):
        target = here / "out" / path.name
        target.write_text(path.read_text() * 2)
        with Path("log").open("a") as log:
            log.write(f"{path.name}\n")
        return target, str(target)

    def query():
        database = sqlite3.connect("a.db")
        database.execute("create table if not exists t (x)")
        database.executescript("insert into t values (1)")
        (count,) = database.execute("select count(*) from t").fetchone()
        database.close()
        return count

    write({f"in/{number}": str(number) for number in range(50)} | {".gitignore": "out\n"})
    Path("out").mkdir()
    with swarm.MeshExecutor(workspace=True) as pool:
        for target, text in pool.map(double, sorted(here.glob("in/*"))):
            assert (target.read_text(), text) == (target.name * 2, str(here / "out" / target.name))
        assert sorted(map(int, Path("log").read_text().split())) == list(range(50))
        assert pool.submit(Path("out/7").read_text).result() == "77"
        futures = []
        for number in range(9):
            Path("setting").write_text(str(number))
            futures.append(pool.submit(subprocess.check_output, ["cat", "setting"]))
        assert [int(future.result()) for future in futures] == list(range(9))
        assert [pool.submit(query).result() for _ in range(3)] == [1, 2, 3]


def test_only_the_accepted_attempt_writes_and_a_log_may_stay_open(laptop):
    def append(number):
        if not (logger := logging.getLogger("kept")).handlers:
            logger.addHandler(logging.FileHandler("log"))
        logger.warning(number)
        assert swarm.this_task().attempt > number % 2

    write({"log": "-1\n", "large": "x" * 300_000})
    with swarm.connect(workspace=True) as mesh:
        for number in range(6):
            mesh.submit(append, number, retries=1)
        mesh.map(lambda number: number > 1490 and Path(f"n{number}").touch(), range(1500))
    assert sorted(map(int, Path("log").read_text().split())) == list(range(-1, 6))
    assert len(list(Path().glob("n*"))) == 9
    write({"log": "edited\n"})
    with swarm.connect(workspace=True) as mesh:  # its executors must not keep the open file of that job
        assert set(mesh.gather([mesh.submit(Path("log").read_text) for _ in range(20)])) == {"edited\n"}


def test_a_log_that_stays_open_is_read_whole_or_not_at_all(laptop):
    def append(is_read):
        if not (logger := logging.getLogger("read later")).handlers:
            logger.addHandler(logging.FileHandler("log"))
        logger.warning("more")
        return is_read and Path("log").read_text()

    write({"log": "first\n"})
    with swarm.connect(workspace=True) as mesh:
        for _ in range(6):
            mesh.submit(append, False).result()
        future = mesh.submit(append, True)
        if error := future.exception():
            assert "'log'" in str(error)
        else:
            assert future.result().startswith("first\n")


def test_a_file_that_has_changed_fails_a_call_that_catches_the_error(laptop):
    def read():
        try:
            return Path("data").read_text()
        except OSError:
            return ""

    write({"data": "old"})
    with swarm.connect(environment=Workspace().environment()) as mesh:
        write({"data": "newer"})
        with pytest.raises(TaskFailed, match=r"'data'.*changed"):
            mesh.submit(read).result()
        assert mesh.submit(os.listdir).result() == ["data"]


def test_after_an_edit_only_the_chunks_around_it_are_sent_again(laptop):
    content, sizes = random.Random("table").randbytes(3_000_000), []
    for edit in (b"", b"a new line\n"):
        Path("table").write_bytes(content[:1_000_000] + edit + content[1_000_000:])
        workspace = Workspace()
        workspace.send_ahead(["table"])
        with swarm.connect(environment=workspace.environment()) as mesh:
            sizes.append(mesh.files.pack_of(workspace, workspace.entries(), False)[0].size)
            mesh.desk.handlers.clear()
            assert mesh.submit(Path("table").read_bytes).result() == Path("table").read_bytes()
    assert sizes[1] < 200_000 < len(content) < sizes[0]


def test_of_an_edited_package_only_the_changed_file_is_sent_again(laptop):
    Path("weights").mkdir()
    Path("weights/model").write_bytes(os.urandom(1_500_000))
    node, sizes = laptop.host.nodes[0], []
    for number in range(2):
        write({"weights/__init__.py": f"VERSION = {number}"})
        before = node.count("objects", "bytes_in")
        with swarm.connect(environment={"py_modules": ["weights"]}) as mesh:
            assert mesh.submit(eval, "__import__('weights').VERSION", {}).result() == number
        sizes.append(node.count("objects", "bytes_in") - before)
    assert sizes[1] < 100_000 < sizes[0]


def test_a_working_dir_beyond_the_limit_arrives_on_demand(laptop, monkeypatch):
    monkeypatch.setattr(project, "AHEAD_BYTES_MAX", 5)
    write({".small": "1", "large": "2" * 9})
    with swarm.connect(environment={"working_dir": "."}) as mesh:
        assert mesh.submit(swarm.program(["cat", ".small", "large"])).result() == b"1" + b"2" * 9


def test_commands_and_functions_of_one_session_get_their_files(laptop):
    contents = {name: os.urandom(5_000_000) for name in ("moved", "read", "counted")}
    for name, data in contents.items():
        Path(name).write_bytes(data)
    with swarm.connect() as mesh:
        move = swarm.program(["sh", "-c", "mv m* out"], outputs=["out"])
        assert mesh.submit(move)["out"].result() == contents["moved"]
        assert mesh.submit(lambda: next(Path().glob("r*")).read_bytes()).result() == contents["read"]
        assert mesh.submit(swarm.program(["sh", "-c", "cat c*"])).result() == contents["counted"]


def test_hidden_files_are_listed_and_fail_by_name(laptop):
    write({".done/1": "", ".env": "secret", ".DS_Store": "x", ".gitignore": "*.log"})
    with swarm.connect(workspace=True) as mesh:
        assert sorted(mesh.submit(os.listdir).result()) == [".done", ".env", ".gitignore"]
        assert mesh.submit(Path(".done/1").read_text).result() == ""
        with pytest.raises(TaskFailed, match=r"'\.env'.*hidden"):
            mesh.submit(Path(".env").read_text).result()


LISTINGS = """
import glob, os, pathlib
with os.scandir(b"d") as entries:
    print([one.name for one in entries], os.listdir(), list(os.walk(".")), [one[:3] for one in os.fwalk("d")])
print(glob.glob("*/*"), list(pathlib.Path().rglob("*")), list(pathlib.Path("d").iterdir()))
"""


def test_python_lists_folders_in_the_clients_order(laptop, monkeypatch):
    def listings(*_):
        text = io.StringIO()
        exec(LISTINGS, {"print": lambda *values: print(*values, file=text)})
        return text.getvalue(), subprocess.check_output([sys.executable, "-c", LISTINGS], text=True)

    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:  # another file system than the node's
        monkeypatch.chdir(folder)
        write({f"d/{name}": "x" for name in "qwertzuiop"} | {"job.py": LISTINGS})
        script = subprocess.check_output([sys.executable, "job.py"], text=True)
        assert script.splitlines()[1] in laptop.run("submit", "job.py")[0]
        with swarm.connect(workspace=True) as mesh:
            assert mesh.submit(listings).result() == listings()
            write({"d/new": "", "d/e.tmp": "", "more/2": "", "more/3": "", "more/1": ""})
            Path("d/e.tmp").replace("d/e")
            Path("d/w").unlink()
            assert mesh.submit(listings).result() == listings()
            written = mesh.submit(Path("d/by-task").write_text, "x")
            assert mesh.submit(listings, written).result() == listings()


def test_a_name_in_another_case_is_found_if_the_clients_disk_finds_it(laptop, monkeypatch):
    write({"Photos/IMG.JPG": "pixels"})
    with swarm.connect(workspace=True) as mesh:
        assert not mesh.submit(os.path.exists, "photos/img.jpg").result()
    monkeypatch.setattr(project, "_folds_case", lambda *_: True)
    script = "cat photos/img.jpg; [ -e photos/none ] || echo new > PHOTOS/Out; cd photos; cat OUT"
    with swarm.connect(workspace=True) as mesh:
        assert mesh.submit(subprocess.check_output, ["sh", "-c", script]).result() == b"pixelsnew\n"
        assert Path("Photos/Out").read_text() == "new\n"
        with pytest.raises(TaskFailed, match=r"Photos/IMG\.JPG"):
            mesh.submit(os.rename, "Photos/IMG.JPG", "Photos/img.jpg").result()
    with swarm.connect(workspace=True, environment={"env_vars": {"SWARM_WATCH_OPENS": "0"}}) as mesh:
        assert not mesh.submit(os.path.exists, "Photos/none").result()
        with pytest.raises(TaskFailed, match=r"Photos/IMG\.JPG"):
            mesh.submit(os.path.exists, "photos/img.jpg").result(120)


def test_a_cell_sends_no_private_file_and_names_an_ignored_one(laptop):
    files = {".env": "SECRET", ".ssh/id": "SECRET", "closed": "SECRET", "data/a": "ignored", "b": "plain"}
    write({**files, "t.csv": "".join(f"{name},1\n" for name in files), ".gitignore": "data"})
    Path("closed").chmod(0o600)
    words = ("--lines", "t.csv", "--csv", "--", "sh", "-c", "cat {1} 2>/dev/null; echo")
    output, errors = laptop.run("map", *words, code=1)[:2]
    assert output.split() == ["ignored", "plain"]
    assert all(name in errors for name in (".env", ".ssh/id", "closed", "data/a", "--files"))
    assert laptop.run("map", "--files", *words)[0].split() == [*files.values()]
    write({"lines": "closed\n"})
    assert "--with closed" in laptop.run("map", "--lines", "lines", "--", "wc", "{}", code=1)[1]


@pytest.mark.parametrize("words", ["d -- ls {}", "--workspace d -- ls {}", "-- ls {} ::: d"])
def test_a_map_names_the_private_files_inside_its_folders(laptop, words):
    write(dict.fromkeys(["d/.env", "d/deep/a.log", "d/closed", "d/plain"], "1") | {".gitignore": "*.log"})
    Path("d/closed").chmod(0o600)
    errors = laptop.run("map", *words.split())[1]
    assert all(name in errors for name in ("d/.env", "d/closed"))
    assert "d/plain" not in errors


def test_the_pool_of_a_submitted_script_works_in_the_scripts_folder(laptop):
    script = """
import shutil, swarm
with swarm.MeshExecutor(workspace=True) as pool:
    pool.submit(shutil.copy, chr(120), chr(121)).result()
"""
    write({"job.py": script, "x": "1", "y": "old", "secret": "2", ".gitignore": "secret\ny"})
    laptop.run("submit", "job.py", "--save=.", "--tree")
    assert Path("y").read_text() == "1"


@pytest.mark.parametrize("means", ["landlock", "namespaces"])
def test_an_isolated_node_fetches_and_returns_files(host, tmp_path, monkeypatch, means):
    if reason := sandbox.refusal() or (means == "namespaces" and namespaces.refusal()):
        pytest.skip(reason)
    node = host.node("isolated", *ALONE, "--cores", "1", "--sandbox", "isolated")
    without = {"PYTHONPATH": str(Path(__file__).parents[1] / "no_landlock")}
    node.begin("--new", environment=without if means == "namespaces" else {})
    node.wait_ready()
    monkeypatch.chdir(tmp_path)
    write({"a": "content"})
    with swarm.connect(home=node.home.root, workspace=True) as mesh:
        mesh.submit(subprocess.check_call, ["gzip", str(tmp_path / "a")]).result()
    assert (gzip.decompress(Path("a.gz").read_bytes()), Path("a").exists()) == (b"content", False)


@pytest.mark.parametrize("watches", ["1", "0"])
@pytest.mark.gate
def test_a_file_that_is_written_anew_with_its_old_beginning_is_no_append(laptop, watches):
    write({"moved": "a", "rewritten": "a", "removed": "a"})
    line = "printf ab > new; mv new moved; printf ab > rewritten; rm removed; printf ab >> removed"
    environment = Workspace(in_place=True).environment({"env_vars": {"SWARM_WATCH_OPENS": watches}})
    with swarm.connect(environment=environment) as mesh:
        futures = mesh.map(os.system, [f"cat * > /dev/null; {line}"] * 3)
        errors = [str(error) for future in futures if (error := future.exception())]
    # Without a trace, `printf b >> rewritten` in each call would look the same.
    assert bool(errors) == (watches == "0")
    assert all("cannot tell an append from a new version" in error for error in errors)
    assert tree(".") == dict.fromkeys(["moved", "rewritten", "removed"], "ab")


def test_a_file_that_several_calls_create_exclusively_is_named(laptop):
    with swarm.connect(environment=Workspace(in_place=True).environment()) as mesh:
        for name in ("single", "claim"):
            mesh.submit(Path(name).touch, exist_ok=False).result()
        with pytest.raises(TaskFailed, match="'claim' was created as a new file more than once"):
            mesh.submit(Path("claim").touch, exist_ok=False).result()
    assert tree(".") == {"single": "", "claim": ""}


@pytest.mark.parametrize("name", [".count", "node_modules/a/count"])
def test_later_calls_see_a_hidden_file_that_a_call_wrote(laptop, name):
    count = ["sh", "-c", f"mkdir -p $(dirname {name}); echo >> {name}; wc -l < {name}"]
    with swarm.connect(workspace=True) as mesh:
        assert [int(mesh.submit(subprocess.check_output, count).result()) for _ in range(3)] == [1, 2, 3]


def test_a_call_sees_what_its_dependencies_wrote_and_else_its_own_version(laptop, tmp_path):
    def run(line, *_after):
        return subprocess.check_output(line, shell=True, text=True)

    write({"setting": "early", "old": "", "log": "0"})
    wait = f"until [ -e {tmp_path}/go ]; do sleep 0.1; done"
    with swarm.connect(workspace=True) as mesh:
        first = mesh.submit(run, f"{wait}; mkdir d; printf made > d/a; rm old; printf 1 >> log")
        second = mesh.submit(run, "printf 2 >> log", mesh.submit(len, first))
        last = mesh.submit(run, "echo *; cat d/a log setting", second)
        write({"setting": "late"})
        (tmp_path / "go").touch()
        assert last.result() == "d log setting\nmade012early"


def test_an_actor_keeps_its_files_and_returns_them_with_each_call(laptop):
    class Shell:
        def run(self, line):
            return subprocess.check_output(line, shell=True, text=True)

    write({"log": "0", "old": "x"})
    with swarm.connect(workspace=True) as mesh:
        actor = mesh.actor(Shell)
        for number, log in enumerate(["01", "012", "0123"], 1):
            actor.run(f"printf {number} >> log; mkdir -p d; printf {number} > d/last; rm -f old").result()
            assert tree(".") == {"log": log, "d/last": str(number)}
        assert actor.run("cat log d/last; rm -r d").result() == "01233"
    assert state(Path()) == {"log": b"0123"}


def test_a_task_fails_with_the_name_of_a_file_once_its_client_is_killed(laptop):
    write({"a": "1", "b": "2"})
    line = "cat $(echo A | tr A-Z a-z); kill -9 $0; cat $(echo B | tr A-Z a-z)"
    start = 'exec "$0" -m swarm submit --no-stdin --name orphan --command -- sh -c "$1" $$'
    assert subprocess.run(["sh", "-c", start, sys.executable, line], check=False).returncode == -9
    (job,) = [row["job"] for row in json.loads(laptop.run("jobs", "--json")[0]) if row["name"] == "orphan"]
    assert "--with b" in laptop.run("attach", job, code=1)[1]


def test_content_comes_from_a_peer_unless_its_copy_is_damaged(host, tmp_path, monkeypatch):
    nodes = [host.node(name, *ALONE, "--cores", "1") for name in "ab"]
    nodes[0].join(new_invitation(secret=(secret := os.urandom(32))))
    nodes[1].join(new_invitation(addresses=[nodes[0].address], secret=secret))
    monkeypatch.chdir(tmp_path)
    for name in "xy":
        Path(name).write_bytes(os.urandom(600_000))
    with swarm.connect(home=nodes[0].home.root, workspace=True) as mesh:
        wait_for(lambda: len(mesh.engine.session.peers) == 2)
        mesh.files._local_nodes = list  # a node on the client's host always gets its chunks from the client
        answers, answer = [], mesh.files._chunks
        mesh.desk.handlers[CHUNKS] = lambda request: answers.append(answer(request)) or answers[-1]

        def copies_sent(name, node):
            answers.clear()
            future = mesh.options(tags=[f"node={node}"]).submit(Path(name).read_bytes)
            assert future.result() == Path(name).read_bytes()
            return len(b"".join(answers)) // 600_000

        assert [copies_sent("x", "a"), copies_sent("x", "b"), copies_sent("y", "a")] == [1, 0, 1]
        (log,) = nodes[0].home.root.glob("environments/files-*/chunks")
        log.write_bytes(log.read_bytes()[:-9] + bytes(9))
        assert copies_sent("y", "b") == 1


def test_hard_links_are_one_file(laptop):
    write({"a": "1"})
    os.link("a", "b")
    line = "[ a -ef b ] && printf 2 >> b && cat a"
    assert laptop.run("submit", "--save=.", "--tree", "--command", "--", "sh", "-c", line)[0] == "12"
    assert tree(".") == {"a": "12", "b": "12"}
    assert "'c' is a hard link" in laptop.run("submit", "--command", "ln", "a", "c")[1]


def test_an_absolute_path_in_a_data_file_can_be_read_and_written(laptop):
    script = """
import gzip, os, sys
path = gzip.open(sys.argv[1].strip("+"), "rt").read()
print(os.path.getsize(path), os.path.exists(path + "b"), os.listdir(path[:-2]), open(path).read(), flush=True)
open(path + "b", "w")
"""
    write({"job.py": script, "d/e": "content"})
    Path("list").write_bytes(gzip.compress(f"{laptop.project}/d/e".encode()))
    for word in (f"{laptop.project}/list", "+list"):
        out, err = laptop.run("submit", "--save", f"saved{len(word)}", "--tree", "job.py", word)
        assert (out, tree(f"saved{len(word)}")) == ("7 False ['e'] content\n", {"d/eb": ""})
        assert "not sending" not in err


def test_without_the_filter_python_cannot_hide_that_a_file_is_locked(laptop):
    code = "try: open(chr(120))\nexcept OSError: pass"
    write({"x": "1"})
    environment = Workspace(detached=True).environment({"env_vars": {"SWARM_WATCH_OPENS": "0"}})
    with swarm.connect(environment=environment) as mesh:
        for future in (mesh.submit(exec, code, {}), mesh.submit(swarm.program([sys.executable, "-c", code]))):
            with pytest.raises(TaskFailed, match="needs 'x'"):
                future.result()
        assert mesh.submit(os.listdir).result() == ["x"]


def test_a_decomposed_name_keeps_its_form_and_a_mac_hears_of_the_other(laptop, monkeypatch):
    composed, decomposed = "caf\xe9", "cafe\u0301"
    write({decomposed: "1"})
    monkeypatch.setattr(project, "sys", SimpleNamespace(platform="darwin"))
    with swarm.connect(workspace=True) as mesh:
        mesh.submit(os.system, "for f in *; do cat $f $f > $f.out; done").result()
        assert tree(".") == {decomposed: "1", f"{decomposed}.out": "11"}
        with pytest.raises(TaskFailed, match="accents"):
            mesh.submit(os.path.exists, composed).result()


def test_a_script_has_the_index_that_it_had_without_a_workspace(laptop, tmp_path):
    write({"job.py": "print(1)", "data": "2"})
    laptop.run("submit", "-o", str(tmp_path), "job.py")
    laptop.run("submit", "-o", str(tmp_path), "--command", "cat", "data")
    assert {path.name.partition(".")[0] for path in tmp_path.iterdir()} == {"0-job", "1-cat"}
