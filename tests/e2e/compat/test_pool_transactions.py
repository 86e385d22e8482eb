"""A batch on a node takes effect once or not at all.

Most tests run single batches and change the disk between two steps, as a local worker may at any time.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import pickle
import select
import shutil
import socket
import sqlite3
import struct
import subprocess
import sys
import time
from pathlib import Path

import pytest

import swarm
from swarm.adapter.files import Workspace, holding_writes, with_version
from swarm.adapter.workers import discard_writes
from swarm.pools.calls import Conflict, NeedsClient, UnfitNode
from swarm.pools.commit import Committer, why_failed
from swarm.pools.worker.transaction import Transaction
from tests.e2e.test_laptop_apart import write
from tests.e2e.test_workspace import apart, laptop, state  # noqa: F401 - fixtures

pytestmark = pytest.mark.slow
# ruff: noqa: F811 - fixtures

BITS = 8 * struct.calcsize("P")
START = """
import fcntl, os, shutil, socket, sqlite3, sys, tempfile, time
from pathlib import Path
from os import system as sh
def add(name, text):
    with open(name, "a") as file:
        file.write(text)
"""
FILES = {"a": "1", "log": "old\n", "d/b": "2", ".env": "3", ".git/HEAD": "4", "data/x/1": "5", "data/2": "6"}


class Batches:
    """Runs code in transactions, on the version of the folder at its creation."""

    def __init__(self, mesh):
        self.mesh, self.workspace = mesh, Workspace(in_place=True, live=True)
        self.version, self.committer = self.workspace.refresh(), Committer(self.workspace)
        self.given_at = time.time()

    def run(self, code, is_checked=True, bits=BITS, watches="1"):
        def batch():
            sys.transaction, names = getattr(sys, "transaction", None) or Transaction(str(Path.cwd())), {}
            try:
                with sys.transaction.running(is_checked, bits):
                    exec(START + code, names)
                return sys.transaction.record(pickle.dumps(names.get("result")))
            except NeedsClient as verdict:
                discard_writes()
                return verdict

        environment = self.workspace.environment({"env_vars": {"SWARM_WATCH_OPENS": watches}})
        with with_version(self.workspace, self.version), holding_writes() as writes:
            future = self.mesh.submit(batch, environment=environment)
        if error := future.exception(timeout=240):
            raise why_failed(error) from error
        if isinstance(record := future.result(), NeedsClient):
            if record.outside and type(record) is UnfitNode:  # the client decides whom that concerns
                raise self.committer.refusal(str(record), record.outside, True)
            raise record
        return record, writes

    def commit(self, code, **options):
        self.committer.commit(*self.run(code, **options), False, self.given_at)

    def refusal(self, code, **options):
        before = state(Path())
        with pytest.raises(NeedsClient) as caught:
            self.commit(code, **options)
        assert state(Path()) == before
        return caught.value


@pytest.fixture(scope="module")
def mesh(apart):
    with swarm.connect(home=apart.host.nodes[0].home.root) as mesh:
        yield mesh


@pytest.fixture
def batches(laptop, mesh):
    write(FILES | {".swarmignore": "data/", "module.py": "", "large": "x" * 300_000})
    with contextlib.closing(sqlite3.connect("db")) as database:
        database.execute("create table t (x)")
    return Batches(mesh)


@pytest.mark.parametrize(
    "code",
    [
        "Path('a').write_text(Path('a').read_text() * 2); add('log', 'x'); add('n', 'y'); os.remove('d/b')",
        "os.rename('d', 'e'); os.remove('a'); os.mkdir('a'); os.symlink('log', 'l'); os.chmod('log', 0o700)",
        "shutil.rmtree('d'); Path('d').touch(); os.replace(tempfile.mkstemp(dir='.')[1], 'a')",
        "sh('cp a c; gzip -n c; sed -i s/2/3/ d/b; mkdir -p x/y; echo z >>log 2>/dev/null; id >/dev/stderr')",
        "sh('timeout 0.1 sleep 99; echo $? > code')",
        "with tempfile.TemporaryDirectory() as t: shutil.copy('a', t); shutil.move(t + '/a', 'moved')",
        "c = sqlite3.connect; c('db').execute('select * from t'); c('own').execute('create table t (x)')",
        "import multiprocessing as m; m.get_context('fork').Lock(); Path('a').resolve(); add('data/new', '')",
    ],
)
def test_a_batch_shows_nothing_until_its_commit_and_then_equals_a_local_run(batches, tmp_path, code):
    before = state(Path())
    with contextlib.chdir(shutil.copytree(".", tmp_path / "local")):
        subprocess.run([sys.executable, "-c", START + code], check=True)
    record, writes = batches.run(code)
    assert (state(Path()), record.has_writes, record.must_not_write) == (before, True, False)
    batches.committer.commit(record, writes, False)
    assert state(Path()) == state(tmp_path / "local")


@pytest.mark.parametrize(
    ("code", "changed"),
    [
        ("sh('cat a')", "a"),
        ("Path('large').read_text()", "large"),
        ("os.path.exists('stop')", "stop"),
        ("import module; os.listdir(os.getcwd())", "new"),
        ("sh('echo *; exec ' + sys.executable + ' -c pass')", "new"),
        ("sh('ls')", "new"),
        ("shutil.rmtree('d')", "d/new"),
        ("os.mkdir('first'); os.mkdir('out')", "out/x"),
        ("os.path.exists('out') or os.makedirs('out', exist_ok=True)", "out/x"),
        ("open('claim', 'x').close()", "claim"),
        ("with open('rows', 'a') as file: file.tell() or file.write('head\\n')", "rows"),
        ("while not os.path.exists('go'): time.sleep(0.05)", "go"),
    ],
)
@pytest.mark.gate
def test_an_outdated_observation_is_a_conflict(batches, code, changed):
    write({changed: "head\n"})
    assert type(batches.refusal(f"add('log', 'x')\n{code}")) is Conflict


@pytest.mark.parametrize("name", ["a", "new", "data/2"])
@pytest.mark.gate
def test_a_file_that_has_changed_meanwhile_is_neither_replaced_nor_deleted(batches, name):
    write({name: "final"})
    for code in [f"Path({name!r}).write_text('draft')", *["os.remove('a')"] * (name == "a")]:
        verdict = batches.refusal(code)
        assert (type(verdict), repr(name) in str(verdict)) == (NeedsClient, True), verdict


def test_a_file_that_a_local_worker_has_open_is_neither_replaced_nor_deleted(batches):
    with Path("a").open("a") as file:
        worker = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=file)
    with worker:
        for code in ("Path('a').write_text('2')", "os.remove('a')"):
            assert type(batches.refusal(code)) is NeedsClient
        batches.commit("add('a', '3')")
    assert Path("a").read_text() == "13"


def test_appends_ensured_folders_and_imports_are_no_conflicts(batches):
    code = """
import module
assert not sh(sys.executable + ' -c "import module"')
os.makedirs('out/deep', exist_ok=True); Path('p/q').mkdir(parents=True, exist_ok=True)
Path('out/deep/last').write_text('3'); add('log', 'N'); add('out/rows', 'N')
"""
    for number in "123":
        batches.commit(code.replace("N", number))
    assert [Path(one).read_text() for one in ("out/deep/last", "log", "out/rows")] == ["3", "old\n123", "123"]


@pytest.mark.parametrize(
    ("code", "named"),
    [
        ("sh('cat .env')", "--with .env"),
        ("os.path.exists('.git/HEAD')", "--with .git"),
        ("open('data/x/1')", "'data'"),
        ("sh('flock a true')", "'a'"),
        ("fcntl.lockf(open('lock', 'w'), fcntl.LOCK_EX)", "'lock'"),
        ("open('lock', 'x').close(); os.remove('lock')", "'lock'"),
        ("with open('a', 'r+') as file: file.write('x')", "'a'"),
        ("with sqlite3.connect('db') as db: db.execute('insert into t values (1)')", "'db'"),
        ("with tempfile.NamedTemporaryFile(dir='..'): pass", "outside the workspace"),
        ("kept = tempfile.NamedTemporaryFile(); result = kept.name", "temporary"),
    ],
)
def test_what_works_only_at_home_is_named(batches, code, named):
    verdict = batches.refusal(code)
    assert (type(verdict), named in str(verdict)) == (NeedsClient, True), verdict


@pytest.mark.parametrize(
    "code", ["Path('a').write_text(Path('a').read_text() + '1')", "os.mkdir('lock'); os.rmdir('lock')"]
)
def test_a_file_or_lock_that_two_batches_share_keeps_them_at_home(batches, code):
    batches.commit(code)
    assert type(batches.refusal(code)) is NeedsClient


@pytest.mark.parametrize(
    "line",
    [
        "echo > @/new",
        "rm @/old",
        "mv @/old .",
        "ln a @/new",
        "ln -s a @/new",
        "mkdir @/new",
        "cat @/old",
        "ls @",
        "ln -s @ link; echo > link/new",
    ],
)
@pytest.mark.gate
def test_a_child_is_stopped_before_it_uses_a_file_outside(batches, tmp_path, line):
    (tmp_path / "old").write_text("1")
    assert type(batches.refusal(f"sh({line.replace('@', str(tmp_path))!r})")) is NeedsClient
    assert state(tmp_path) == {"old": b"1"}


@pytest.mark.parametrize("line", ["cat {}", "test -e {}", "echo >> {}"])
def test_a_file_that_only_the_node_has_stops_no_other_node(batches, laptop, line):
    (own := laptop.host.folder / "user/own.conf").write_text("1")
    batches.run("assert not Path('~/own.conf').expanduser().exists()")
    verdict = batches.refusal(f"sh({line.format(own)!r})")
    assert (type(verdict), "--with" in str(verdict), own.read_text()) == (UnfitNode, False, "1")


@pytest.mark.parametrize("name", ["/dev/stdout", "/dev/fd/1", "/proc/self/fd/1", "/dev/stderr"])
def test_captured_output_is_not_overwritten_through_its_name(batches, name):
    code = (
        "from swarm.pools.worker.output import Capture\n"
        "with Capture().capturing() as output: sh('exec >&{}; echo a; echo b {}; echo c')\n"
        "assert output[0][1].split() == [b'a', b'b', b'c'], output"
    )
    number = 2 if "err" in name else 1
    batches.run(code.format(number, f">> {name}"))
    assert name in str(batches.refusal(code.format(number, f"> {name}")))


def test_a_shell_and_common_packages_depend_on_nothing_outside(batches):
    pytest.importorskip("sklearn")
    assert batches.run("sh('bash -c true')")[0].footprint.outside == ()
    # Importing SciPy 1.18 tests for "odr" in the current folder, which only a tracer can check.
    for options in ({"watches": "0", "is_checked": False}, {}):
        assert batches.run("import sklearn.svm", **options)[0].footprint.outside == ()


def test_what_only_the_client_has_is_noticed(batches, tmp_path, monkeypatch):
    looks = [f"os.path.exists({name!r})" for name in (f"{tmp_path}/x", os.path.relpath(tmp_path / "x"))]
    replies = [batches.run(code) for code in (*looks, "sh('x')")]
    for reply in replies:
        batches.committer.screen(*reply)
    (tmp_path / "x").touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    for reply, kind in zip(replies, [NeedsClient, NeedsClient, UnfitNode], strict=True):
        with pytest.raises(NeedsClient) as caught:
            batches.committer.screen(*reply)
        assert caught.type is kind


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_UNIX])
@pytest.mark.parametrize("options", [{}, {"is_checked": False, "watches": "0"}])
def test_a_loop_that_retries_a_connection_ends_without_one(batches, family, options):
    address = ("127.0.0.1", 0) if family == socket.AF_INET else f"\0swarm-test-{os.getpid()}"
    with socket.create_server(address, family=family) as server:
        code = f"""
while True:
    try: socket.socket({family}).connect({server.getsockname()!r})
    except Exception: time.sleep(1000)
"""
        assert type(batches.refusal(code, **options)) is NeedsClient
        assert not select.select([server], [], [], 0)[0]


def test_only_unchecked_calls_may_use_the_network(batches):
    code = "socket.socket(type=socket.SOCK_DGRAM).close()"
    assert "--unchecked" in str(batches.refusal(code))
    batches.commit(code, is_checked=False)


def test_a_node_that_cannot_trace_only_computes_unless_unchecked(batches):
    batches.commit("import module, decimal; tempfile.TemporaryFile().close()", watches="0")
    for code in (
        "os.path.isfile('.env')",
        "sh('true')",
        "import ctypes; ctypes.CDLL(None).creat(b'c', 0o644)",
    ):
        assert type(batches.refusal(code, watches="0")) is UnfitNode
    for number in "12":
        code = f"os.makedirs('out', exist_ok=True); add('out/log', '{number}'); sh('cp a {number}')"
        batches.commit(code, watches="0", is_checked=False)
    assert (Path("out/log").read_text(), Path("2").read_text()) == ("12", "1")
    assert "--with .env" in str(batches.refusal("open('.env')", watches="0", is_checked=False))


def test_another_word_size_rules_out_compiled_packages(batches):
    pytest.importorskip("numpy")
    batches.commit("import math, zlib", bits=96 - BITS)
    assert type(batches.refusal("import numpy", bits=96 - BITS)) is UnfitNode


def test_a_record_tells_sizes_and_open_files_and_writes_can_be_discarded(batches):
    record, writes = batches.run(
        "Path('large').read_text(); sys.log = open('log', 'ab', 0); sys.log.write(b'abc')"
    )
    ((path, is_append),) = writes.files().values()
    assert (record.footprint.size_bytes, record.footprint.holds_files, path.read_text(), is_append) == (
        300_003,
        True,
        "abc",
        True,
    )
    writes.discard()
    writes.discard()
    assert (path.parent.exists(), Path("log").read_text()) == (False, "old\n")


POOL = """
import multiprocessing
def work(n):
    exec(sys.argv[1])
if __name__ == "__main__":
    with multiprocessing.Pool() as pool:
        pool.map(work, range(6), 1)
        pool.map(work, range(6, 12), 1)
"""


@pytest.mark.gate
def test_the_calls_of_a_pool_take_effect_once(laptop):
    code = """
os.makedirs('out/deep', exist_ok=True)
with tempfile.TemporaryDirectory() as folder:
    sh(f'cat a > {folder}/x; cp {folder}/x out/deep/{n}')
add('log', f'{n} ')
try: n < 6 or os.mkdir(f'group{n % 3}') or add('log', 'first ')
except FileExistsError: pass
"""
    write({"job.py": START + POOL, "a": "1"})
    _, err = laptop.run("python", "--remote", "job.py", code)
    assert "% of the work" in err, err
    assert sorted(Path("log").read_text().split()) == sorted([*map(str, range(12)), *["first"] * 3])
    assert state(Path("out/deep")) == dict.fromkeys(map(str, range(12)), b"1")


@pytest.mark.parametrize("options", [[], ["--unchecked"]])
def test_a_pool_with_a_locked_counter_stays_at_home(laptop, options):
    code = """
with open('lock', 'w') as lock:
    fcntl.flock(lock, fcntl.LOCK_EX)
    Path('count').write_text(str(int(Path('count').read_text()) + 1))
"""
    write({"job.py": START + POOL, "count": "0"})
    _, err = laptop.run("python", "--remote", *options, "job.py", code)
    assert (Path("count").read_text(), "'lock'" in err) == ("12", True), err


def test_a_file_that_the_program_maps_for_writing_is_read_at_home(batches, mesh):
    with Path("a").open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        memory[:] = b"2"
        batches = Batches(mesh)
        memory[:] = b"3"  # the page is dirty already, so the file keeps its time
        assert "'a'" in str(batches.refusal("shutil.copy('a', 'copy')"))
    assert "'a'" in str(batches.refusal("shutil.copy('a', 'copy')"))
    with Path("log").open("r+b") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ):
        batches.commit("shutil.copy('log', 'copy')")
    assert Path("copy").read_text() == "old\n"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files to any group")
def test_saved_files_have_the_group_and_attributes_of_a_local_write(batches, mesh):
    try:
        os.setxattr("a", "user.tag", b"red")
    except OSError:
        pytest.skip("the disk has no extended attributes")
    os.chown("a", 51, 50)
    os.chown("d", -1, 52)
    Path("d").chmod(0o2775)
    Batches(mesh).commit("sh('echo > a; echo > d/new; echo >> d/log'); open('d/only', 'x').close()")
    assert (Path("a").read_text(), Path("a").stat()[4:6], os.getxattr("a", "user.tag")) == (
        "\n",
        (51, 50),
        b"red",
    )
    assert {Path("d", name).stat().st_gid for name in ("new", "log", "only")} == {52}
