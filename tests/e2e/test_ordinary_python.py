"""Scripts get from a mesh what they get from a process pool: state, arguments, event loops, threads, logs."""

import collections
import importlib
import linecache
import logging
import sys
import time
from types import ModuleType

import pytest

import swarm
from swarm.client.specs.pickling import snapshots

WAIT_S = 120


@pytest.fixture(scope="module")
def mesh():
    with pytest.MonkeyPatch.context() as patch:
        for name in ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS"):
            patch.delenv(name, raising=False)
        with swarm.local(nodes=1, cores=2) as opened:
            yield opened


@pytest.fixture
def connect(mesh, monkeypatch):
    monkeypatch.setenv("SWARM_MESH", mesh.nodes_started.invitation.to_text())
    return swarm.connect


@pytest.fixture
def script(mesh, monkeypatch, tmp_path, request):
    """Give a function that runs text as the script, with files beside it, and returns its `found`."""

    def run(source, **files):
        for name, text in files.items():
            (tmp_path / f"{name}.py").write_text(text)
            request.addfinalizer(lambda name=name: sys.modules.pop(name, None))
        importlib.invalidate_caches()
        main, file = ModuleType("__main__"), f"<{request.node.name}>"
        monkeypatch.syspath_prepend(tmp_path)
        monkeypatch.setattr(sys, "dont_write_bytecode", True)
        monkeypatch.setitem(sys.modules, "__main__", main)
        monkeypatch.setitem(linecache.cache, file, (0, None, source.splitlines(keepends=True), file))
        main.mesh, main.folder = mesh, tmp_path
        main.call = lambda *args, **options: mesh.submit(*args, **options).result(WAIT_S)
        exec(compile(source, file, "exec"), vars(main))
        return main.found

    return run


def wait_for(capsys, text):
    heard, deadline = "", time.monotonic() + WAIT_S
    while text not in (heard := heard + capsys.readouterr().err):
        assert time.monotonic() < deadline, heard
        time.sleep(0.02)
    return heard


STATE = {
    "a global that is made by name": (
        (
            "def f():\n globals()['n'] = globals().get('n', 0) + 1\n return globals()['n']\n"
            "found = [call(f) for _ in range(3)]"
        ),
        [1, 1, 1],
    ),
    "a class attribute that is added or deleted": (
        (
            "class C: n = 5\ndef f():\n C.n = getattr(C, 'n', 0) + 1\n return C.n\n"
            "found = [call(f)]\ndel C.n\nfound += [call(f), call(f)]"
        ),
        [6, 1, 1],
    ),
    "an attribute of a member of an enumeration": (
        (
            "import enum\nclass E(enum.Enum): A = 1\nf = lambda: E.A.n\nfound = []\n"
            "for E.A.n in (1, 2): found.append(call(f))"
        ),
        [1, 2],
    ),
    "a global behind the default factory of a dataclass, also an inherited one": (
        (
            "from dataclasses import dataclass, field\n"
            "@dataclass\nclass A:\n n: int = field(default_factory=lambda: N)\n"
            "@dataclass(order=True)\nclass B(A):\n m: int = 0\n"
            "f = lambda: (A().n, B().n, B() < B(9))\nfound = []\n"
            "for N in (1, 2, 1): found += [call(f), call(lambda b: type(b)().n, B())]"
        ),
        [(1, 1, True), 1, (2, 2, True), 2, (1, 1, True), 1],
    ),
    "an object that is the default of a dataclass": (
        (
            "from dataclasses import dataclass\nclass Box: pass\nBOX = Box()\n"
            "@dataclass(frozen=True, slots=True)\nclass A:\n box: Box = BOX\n"
            "f = lambda: (A().box.n, A() in {A(BOX)})\nfound = []\n"
            "for BOX.n in (1, 2): found.append(call(f))"
        ),
        [(1, True), (2, True)],
    ),
    "the methods of a dataclass given to python -c": (
        (
            "import dataclasses\n"
            "exec('@dataclasses.dataclass\\nclass A:\\n def __repr__(self): return str(5)')\n"
            "found = call(repr, A())"
        ),
        "5",
    ),
    "code and defaults that are replaced": (
        (
            "def f(a=1, *, b=1): return a + b\nfound = [call(f)]\n"
            "f.__defaults__ = (2,)\nfound.append(call(f))\n"
            "f.__kwdefaults__['b'] = 5\nfound.append(call(f))\n"
            "f.__code__ = (lambda a, *, b: a * b).__code__\nfound.append(call(f))"
        ),
        [2, 3, 7, 10],
    ),
    "a global behind a cache, and equal values of other types": (
        (
            "import functools\n@functools.cache\ndef g(): return repr(N)\nfound = []\n"
            "for N in (1, True, 1.0): found.append(call(g))"
        ),
        ["1", "True", "1.0"],
    ),
    "a subclass that is defined later": (
        (
            "class B: pass\nf = lambda: len(B.__subclasses__())\nfound = [call(f)]\n"
            "class S(B): pass\nfound.append(call(f))"
        ),
        [0, 1],
    ),
    "a global that the function sets for the method of an argument": (
        (
            "N = 1\nclass C:\n def n(self): return N\ndef f(c):\n global N\n N += 1\n return c.n()\n"
            "big = C()\nbig.ballast = bytes(100_000)\nfound = [call(f, c) for c in (C(), C(), big)]"
        ),
        [2, 2, 2],
    ),
    "a function that a task returned has globals of its own": (
        (
            "N = 1\nold = mesh.submit(lambda: lambda: N)\nN = 2\nf = lambda g: (N, g())\n"
            "found = [call(f, old), call(f, old.result())]"
        ),
        [(2, 1), (2, 1)],
    ),
    "one snapshot for a map": (
        (
            "S = [1]\ndef items():\n for S[0] in (2, 3): yield 1\n"
            "found = mesh.gather(mesh.map(lambda x: S[0], items()))"
        ),
        [1, 1],
    ),
}


@pytest.mark.parametrize("case", STATE)
def test_a_call_sees_its_function_as_it_was_submitted(script, case):
    source, wanted = STATE[case]
    assert script(source) == wanted


def test_a_module_is_seen_as_it_is_after_changes_and_reloads(script):
    source = """
import importlib, own_helper
from swarm.adapter.serialization import dump_function
f = lambda: own_helper.get()
found = [call(f)]
own_helper.TABLE["n"] = 2
found.append(call(f))
(folder / "own_helper.py").write_text("def get(): return 'edited'")
importlib.reload(own_helper)
found += [call(f), call(own_helper.get), int(bool(dump_function(own_helper.get)[1]))]
"""
    helper = "TABLE = {'n': 1}\ndef get(): return TABLE['n']"
    assert script(source, own_helper=helper) == [1, 2, "edited", "edited", 0]


def test_what_a_module_caches_stays_for_its_session_only(script, connect, tmp_path):
    source = """
import dataclasses, swarm, own_counter
@dataclasses.dataclass
class Options:
    n: int = 0
    def scale(self): return SCALE
SCALE = 1
def sent(options): return Options().scale() and options.scale() and own_counter.count()
def imported(_):
    import own_counter
    return own_counter.count()
found = []
with (
    swarm.connect(environment={"working_dir": str(folder)}) as one,
    swarm.connect(environment={"working_dir": str(folder)}) as two,
):
    for f in (sent, imported):
        found += [(m is one, *m.submit(f, Options()).result(120)) for m in (one, one, two, one, two)]
"""
    counter = (
        "import os\nSEEN = {}\ndef count():\n SEEN.setdefault(len(SEEN))\n return os.getpid(), len(SEEN)"
    )
    calls = collections.Counter()  # both functions use the one module that a session imports
    for caller, pid, count in script(source, own_counter=counter):
        calls[caller, pid] += 1
        assert count == calls[caller, pid]
    assert calls.total() == 10


@pytest.mark.slow
def test_functions_of_finished_calls_do_not_add_up(script, mesh):
    source = """
import os
def resident_mb():
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") >> 20
def closure(ballast):
    def cyclic(): return cyclic and ballast and resident_mb()
    return cyclic
found = [call(closure(os.urandom(3 << 20))) for _ in range(20)]
"""
    found = script(source)
    assert max(found) - found[0] < 40
    assert len(mesh._jobs.current().builder._data._functions._entries) == 4
    assert mesh._jobs.current().builder.snapshots._size <= snapshots.CACHE_BYTES_MAX


@pytest.mark.parametrize("count", [10, 20_000])
def test_arguments_are_the_tasks_own(script, count):
    source = f"""
import numpy as np
def change(a, b):
    a += 1
    np.random.default_rng(0).shuffle(a)
    return a[0], b[0]
zeros, fixed = np.zeros({count}), np.zeros({count})
fixed.flags.writeable = False
stored, made = mesh.put(zeros), mesh.submit(np.zeros, {count})
pairs = [(zeros, zeros.copy()), (zeros, zeros), (fixed, zeros), *[(stored, made), (made, stored)] * 2]
found = [call(change, *pair) for pair in pairs] + [call(lambda: change(fixed, zeros))]
found.append((stored.result().sum(), made.result().sum()))
"""
    assert script(source) == [(1, 0), (1, 1), *[(1, 0)] * 6, (0, 0)]


LOOPS = """
import asyncio, functools, trio
from trio import sleep
async def nap(): await sleep(0)
class Sleeper:
    async def rest(self): await trio.sleep(0)
async def plain(trio_count=0): return trio_count.real and plain.trio or await asyncio.sleep(0, 0)
async def gathered():
    async with asyncio.timeout(100):
        return sum(await asyncio.gather(asyncio.sleep(0, 1), asyncio.to_thread(abs, -1)))
async def late():
    import asyncio as loop
    return await loop.sleep(0, 3)
async def indirect(): return await nap() or 4
async def of_argument(sleeper): return await sleeper.rest() or 5
async def items():
    await asyncio.sleep(0)
    yield 6
async def trio_items():
    await nap()
    yield 7
calls = [plain, gathered, late, indirect, functools.partial(of_argument, Sleeper()), items, trio_items]
found = [call(f) for f in (*calls, lambda: asyncio.run(late()), lambda: late())]
"""


def test_coroutines_run_under_the_library_they_are_written_for(script):
    assert script(LOOPS) == [0, 2, 3, 4, 5, [6], [7], 3, 3]


POOLS = """
import concurrent.futures, dataclasses, multiprocessing, own_sums
OFFSET = 0
@dataclasses.dataclass
class Box:
    n: int
def start(offset):
    global OFFSET
    OFFSET = offset
def shift(box): return Box(box.n + OFFSET)
def pooled(method, given):
    context = multiprocessing.get_context(method)
    with concurrent.futures.ProcessPoolExecutor(1, context, start, (10,)) as pool:
        boxes = list(pool.map(shift, [Box(1), Box(2)]))
        return boxes == [Box(11), Box(12)], [pool.submit(f, 3).result() for f in (given, own_sums.double)]
def locked(n):
    with LOCK:
        return n
def with_lock():
    global LOCK
    LOCK = multiprocessing.Lock()
    with multiprocessing.get_context("fork").Pool(1) as pool:
        return pool.map(locked, [1, 2])
found = [call(pooled, method, lambda n: -n) for method in ("fork", "spawn")] + [call(with_lock)]
"""


def test_multiprocessing_works_inside_a_task(script):
    assert script(POOLS, own_sums="def double(n): return 2 * n") == [(True, [-3, 6])] * 2 + [[1, 2]]


def test_blas_threads_follow_cpus_unless_the_user_set_them(mesh):
    def threads():
        import numpy  # noqa: F401 - it loads BLAS
        import threadpoolctl

        return {pool["num_threads"] for pool in threadpoolctl.threadpool_info()}

    assert [mesh.submit(threads, cpus=cpus).result(WAIT_S) for cpus in (1, 2, 0.5)] == [{1}, {2}, {1}]
    own = {"env_vars": {"OPENBLAS_NUM_THREADS": "1"}}
    assert [mesh.submit(threads, cpus=cpus, environment=own).result(WAIT_S) for cpus in (1, 2)] == [{1}] * 2
    program = swarm.program(["sh", "-c", "echo $OMP_NUM_THREADS"], cpus=2)
    assert mesh.submit(program).result(WAIT_S) == b"2\n"


def test_log_records_arrive_at_the_submitters_levels(connect, caplog, capsys):
    def talk(word):
        logging.getLogger("library").addHandler(logging.NullHandler())
        for name in ("library", "chatty.part"):
            logging.getLogger(name).debug("debug-%s", word)
            logging.getLogger(name).info("info-%s", word)
        print("end", word, file=sys.stderr)

    caplog.set_level(logging.INFO)
    caplog.set_level(logging.DEBUG, "chatty")
    with connect(output=True) as opened:
        opened.submit(talk, "a").result(WAIT_S)
        caplog.set_level(logging.WARNING)
        caplog.set_level(logging.NOTSET, "chatty")
        opened.submit(talk, "b").result(WAIT_S)
        heard = wait_for(capsys, "end b")
    assert heard.splitlines() == ["talk | end a", "talk | end b"]
    records = [(record.name, record.message) for record in caplog.records if record.funcName == "talk"]
    assert records == [("library", "info-a"), ("chatty.part", "debug-a"), ("chatty.part", "info-a")]


@pytest.mark.slow
def test_compiled_code_writes_to_large_arguments(script):
    for name in ("pandas", "scipy", "sklearn"):
        pytest.importorskip(name, reason="it is optional")
    source = """
import numpy as np, pandas as pd
def change(frame, matrix, table):
    import scipy.linalg, sklearn.preprocessing
    frame.iloc[0, 0] = 5.0
    scipy.linalg.cholesky(matrix, overwrite_a=True)
    sklearn.preprocessing.normalize(table, copy=False)
    return frame.iloc[0, 0], matrix[0, 0], table[0, 0]
given = [pd.DataFrame(np.ones((9000, 4))), 4 * np.eye(100, order="F"), np.ones((9000, 4))]
stored = [mesh.put(value) for value in given]
found = [call(change, *stored, memory="1GB"), call(change, *given), call(lambda m: m[0, 0], stored[1])]
"""
    assert script(source) == [(5, 2, 0.5), (5, 2, 0.5), 4]


def test_a_missing_file_or_module_names_the_cure(mesh, connect):
    with connect(workspace=False) as bare:
        assert "workspace=True" in str(bare.submit(open, "table.csv").exception(WAIT_S))
    assert "py_modules" in str(mesh.submit(importlib.import_module, "own_absent").exception(WAIT_S))


def test_plain_pickle_of_a_class_of_the_project_names_the_cure(script):
    source = "import pickle, own_rows\nfound = str(mesh.submit(pickle.dumps, own_rows.Row()).exception())"
    assert "py_modules" in script(source, own_rows="class Row: pass")


@pytest.mark.parametrize("with_working_dir", [False, True])
def test_files_left_behind_cause_one_warning_per_function(connect, capsys, tmp_path, with_working_dir):
    def save(n):
        with open(f"out-{n}.txt", "w") as file:  # noqa: PTH123
            file.write("precious")

    def staged():
        save("staged")
        return swarm.stage("out-staged.txt")

    (tmp_path / "given.txt").write_text("")
    options = {"environment": {"working_dir": str(tmp_path)}} if with_working_dir else {"workspace": False}
    with connect(**options) as opened:
        opened.gather([opened.submit(abs, 1), opened.submit(staged), *opened.map(save, range(4))], WAIT_S)
        opened.submit(lambda: save("last")).result(WAIT_S)
        heard = wait_for(capsys, "<lambda>")
    assert [line.split("'")[1] for line in heard.splitlines()] == ["save", "<lambda>"]
    assert "swarm.stage('out-last.txt')" in heard
