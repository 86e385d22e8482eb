"""Executors share the imports of a template, and no task can tell that from importing by itself."""

import importlib
import os
import signal
import sys

import psutil
import pytest
import trio

from swarm.exec.ipc.environment import Description
from swarm.exec.ipc.node_requests import is_stop_announced
from swarm.exec.ipc.withdrawal import withdraw
from swarm.exec.isolation import sandbox
from swarm.exec.isolation.limits import ISOLATED, Limits
from swarm.exec.runtime.templates.handover import found_in
from swarm.serialization.serialize import load_value
from tests.integration.exec.executor_harness import PATIENCE_S, run_with_pool

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has templates")


class Module:
    """Unpickles as a module."""

    def __init__(self, name):
        self.name = name

    def __reduce__(self):
        return importlib.import_module, (self.name,)


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Write a module of the node, or of the project; `PID` in it is the process that has imported it."""
    folders = [tmp_path / "project", tmp_path / "site-packages"]
    for folder in folders:
        folder.mkdir()
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(map(str, folders)))
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")

    def write(name, text="", is_installed=True):
        (folders[is_installed] / f"{name}.py").write_text(
            f"import os, sys\n{text}\nPID = int(os.readlink('/proc/self'))\n"
        )

    return write


def start(h, expression, *modules, count=1, variables=None, **options):
    """Give new executors an expression, in which `m` is the last of some modules."""
    tasks, environment = [], Description(variables, b"", [], []).packed() if variables else b""
    text = f"(lambda os, sys, m: ({expression}))(__import__('os'), __import__('sys'), modules[-1])"
    for _ in range(count):
        task = h.call(eval, text, {"modules": list(map(Module, modules))}, environment=environment, **options)
        h.pool.spawn_nowait(task.handle)
        h.pool.run_nowait(task.handle, [task])
        tasks.append(task)
    return tasks


async def values(h, *arguments, **options):
    tasks = start(h, *arguments, **options)
    await h.wait(lambda: all(task.handle in h.results for task in tasks))
    results = [h.results[task.handle] for task in tasks]
    assert all(isinstance(one, list) for one in results), results
    return [load_value(one.data, one.encoding) for (one,) in results]


async def until(condition):
    with trio.fail_after(PATIENCE_S):
        while not condition():  # noqa: ASYNC110 - it is about other processes
            await trio.sleep(0.02)


OBSTACLE = "sys.modules['swarm.exec.runtime.templates.handover'].handover.obstacle"


def test_executors_share_one_import_and_nothing_of_their_tasks(tmp_path, install):
    install("a", "os.environ['OF_A'] = 'set'\nSEEN = []\ndef say(file=sys.stdout): print('b', file=file)")
    install("b")

    async def test(h):
        text = "m.PID, os.getpid(), os.getppid(), os.environ['OF_A'], m.SEEN.append(1) or len(m.SEEN)"
        rows = await values(h, text, "a", count=3) + await values(h, text, "a")
        ((template, *rest),) = {(row[0], *row[2:]) for row in rows}
        assert rest == [h.pool.server_pid(), "set", 1]
        await until(lambda: {row[1] for row in rows} == set(h.pool.pids().values()))
        await values(h, "print('a', end=''), m.say(), print('c')", "a")
        assert h.output[5][1] == b"ab\nc\n"
        assert await values(h, "m.PID", "a", "b") == [template], "it adds what follows its modules"
        assert await values(h, "'b' in sys.modules", "a") == [False]
        assert await values(h, "m.PID", "b", "a") != [template]
        await until(lambda: not psutil.pid_exists(template))
        assert await h.value(h.call(os.getpid), 1) == rows[0][1], "a fork outlives its template"
        h.pool.kill_nowait(1, "asked")
        await h.wait(lambda: h.exits)
        assert not psutil.pid_exists(rows[0][1])

    run_with_pool(tmp_path, test, 0)


def test_tasks_that_wait_behind_the_first_one_run_once(tmp_path, install):
    install("a", "SEEN = []")

    async def test(h):
        tasks = [h.call(eval, "m.SEEN.append(n)", {"m": Module("a"), "n": n}) for n in range(50)]
        h.pool.run_nowait(0, tasks)
        last = h.call(eval, "m.SEEN, m.PID != m.os.getpid()", {"m": Module("a")})
        assert await h.value(last) == (list(range(50)), True)

    run_with_pool(tmp_path, test)


def test_a_task_that_was_withdrawn_before_the_handover_does_not_run(tmp_path, install):
    install("a")

    async def test(h):
        await until(lambda: list(tmp_path.rglob("scratch/*")))
        (home,) = tmp_path.rglob("scratch/*")
        assert withdraw(home, is_starting=True)
        ran = tmp_path / "ran"
        await h.failure(h.call(eval, f"open({str(ran)!r}, 'w').close()", {"m": Module("a")}))
        assert not ran.exists()
        assert not is_stop_announced(home)
        assert await h.value(h.call(eval, "m.PID != m.os.getpid()", {"m": Module("a")}))

    run_with_pool(tmp_path, test)


def test_what_an_import_reads_is_never_outdated(tmp_path, install):
    absent = tmp_path / "settings"
    install("a", f"V = os.environ.get('MODE'), os.path.exists({str(absent)!r})")
    install("b", "try: from extra import V\nexcept ImportError: V = None")
    install("late", "os.environ['MODE'] = 'late'\nfrom a import V", is_installed=False)
    install("early", "import a", is_installed=False)

    async def test(h):
        text = "m.V, m.PID != os.getpid()"
        assert await values(h, text, "a") == [((None, False), True)]
        assert await values(h, text, "a", variables={"MODE": "x"}) == [(("x", False), True)]
        assert await values(h, text, "late", "a") == [(("late", False), False)]
        assert await values(h, "m.a.PID != m.PID == os.getpid()", "early") == [True]
        absent.touch()
        assert await values(h, text, "a") == [((None, True), False)]
        install("a", "V = 'upgraded'")
        assert await values(h, text, "a") == [("upgraded", True)]
        assert await values(h, text, "b") == [(None, True)]
        install("extra", "V = 'installed'")
        assert await values(h, text, "b") == [("installed", True)]
        install("extra", "V = 'own'", is_installed=False)
        assert await values(h, text, "b") == [("own", False)]

    run_with_pool(tmp_path, test, 0)


@pytest.mark.parametrize("later_s", [2, -3600], ids=["next day", "same day"])
def test_a_template_does_not_keep_the_time_of_its_imports(tmp_path, install, later_s):
    clock, midnight = tmp_path / "site-packages/clock", 20_000 * 86_400
    clock.write_text(str(midnight - 1))
    template = "sys.modules.get('swarm.exec.runtime.templates.template')"
    install(
        "sitecustomize",
        "import pathlib, time\n"
        f"time.time = lambda real=time.time: float(pathlib.Path({str(clock)!r}).read_text()) "
        f"if sys._getframe(1).f_globals is getattr({template}, '__dict__', None) else real()",
    )
    install("a")

    async def test(h):
        first = await values(h, "m.PID", "a")
        assert await values(h, "m.PID", "a") == first
        clock.write_text(str(midnight + later_s))
        assert await values(h, f"m.PID in (os.getpid(), *{first})", "a") == [False]

    run_with_pool(tmp_path, test, 0)


def test_an_executor_looks_for_a_project_among_the_folders_of_the_system(tmp_path, install):
    install("a", "os.path.exists(PATH := '/usr/src/app/absent.ini')")

    async def test(h):
        paths = "__import__('swarm.adapter.workers').adapter.workers.shared_lookups().paths"
        assert await values(h, f"m.PATH in {paths}", "a") == [True]

    run_with_pool(tmp_path, test, 0)


def test_a_name_that_an_import_tests_is_looked_for_in_the_folder_of_the_call(tmp_path, install):
    install("a", "V = os.path.exists('a-name')")

    async def test(h):
        lookups = "__import__('swarm.adapter.workers').adapter.workers.shared_lookups()"
        ((exists, is_shared, found),) = await values(h, f"m.V, m.PID != os.getpid(), {lookups}", "a")
        assert (exists, is_shared, found_in([], found, tmp_path)) == (False, True, "")
        (tmp_path / "a-name").touch()
        assert found_in([], found, tmp_path) == "a-name exists"

    run_with_pool(tmp_path, test, 0)


UNSHARED = [
    "import threading; threading.Thread(target=threading.Event().wait, daemon=True).start()",
    "import random; R = random.Random(1)",
    "import random; random.seed(1)",
    "import numpy; numpy.random.seed(1)",
    "import uuid; ID = uuid.uuid4().hex",
    "import tempfile; T = tempfile.gettempdir()",
    "import mmap; M = mmap.mmap(-1, 8)",
    "import logging; logging.basicConfig()",
    "import pkgutil; list(pkgutil.iter_modules())",
    "import ctypes; ctypes.CDLL(None).open(b'settings.ini', 0)",
    "import ctypes; c = ctypes.CDLL(None); c.srand(c.getpid())",
    "import socket; socket.setdefaulttimeout(500)",
    "import time; os.environ['TZ'] = 'XYZ-9'; time.tzset()",
    "import tempfile; tempfile.tempdir = '/'",
    "sys.stdout.reconfigure(encoding='latin1')",
    "NAME = f'part-{os.getpid()}'",
    "E = os.environ.copy()",
    "E = dict(os.environb)",
    "P = os.path.join(sys.path[0], 'data')",
    "from sys import path",
    "import swarm.pools.options",
    "F = open(__file__)",
    "D = os.getcwd()",
    "A = sys.argv[1:]",
    "from sys import argv",
    "P = list(filter(os.path.isdir, sys.path))",
    "print('hello')",
    "os.system('true')",
    "os.umask(0)",
    "sys.setrecursionlimit(5000)",
    "with open(LOG, 'a') as file: file.write('x')",
]


def test_each_executor_imports_what_a_fork_would_get_wrong(tmp_path, install):
    install("a")
    for number, text in enumerate(UNSHARED):
        install(f"m{number}", f"import a\nLOG = {str(tmp_path / 'log')!r}\n{text}")
    install("broken", "raise KeyError('broken')")

    async def test(h):
        for number, text in enumerate(UNSHARED):
            assert await values(h, "m.a.PID != m.PID == os.getpid()", "a", f"m{number}") == [True], text
        assert (tmp_path / "log").read_text() == "x"
        assert (await h.failure(h.call(id, Module("broken")))).type_name == "KeyError"
        assert await values(h, "m.PID == os.getpid()", "a", memory_bytes=10**9) == [True]

    run_with_pool(tmp_path, test)


@pytest.mark.parametrize(
    "package", ["sklearn.ensemble", "swarm.compat.dask, swarm.compat.joblib, dask.array"]
)
def test_real_packages_are_shared_and_forks_draw_different_numbers(tmp_path, install, package):
    install("a", f"import random, numpy.random, threadpoolctl, {package}")

    async def test(h):
        threads = "max(one['num_threads'] for one in m.threadpoolctl.threadpool_info())"
        text = f"{OBSTACLE}, m.PID, {threads}, m.random.random(), m.numpy.random.rand()"
        obstacles, pids, counts, *drawn = map(set, zip(*await values(h, text, "a", count=2), strict=True))
        assert (obstacles, len(pids), counts, list(map(len, drawn))) == ({""}, 1, {1}, [2, 2])

    run_with_pool(tmp_path, test, 0)


def test_a_template_works_on_a_node_that_was_started_with_blocked_signals(tmp_path, install):
    install("a")

    async def test(h):
        assert await values(h, "m.PID != os.getpid()", "a") == [True]

    before = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGWINCH])
    try:
        run_with_pool(tmp_path, test, 0)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def test_an_executor_goes_on_when_its_template_is_killed(tmp_path, install):
    install(
        "a",
        "import pathlib, time\nwhile 'templ' in pathlib.Path('/proc/self/comm').read_text(): time.sleep(1)",
    )

    async def test(h):
        def templates():
            return [one for one in psutil.Process(h.pool.server_pid()).children() if "templ" in one.name()]

        (task,) = start(h, "1", "a")
        await until(templates)
        templates()[0].send_signal(signal.SIGKILL)
        await h.wait(lambda: task.handle in h.results)
        assert isinstance(h.results[task.handle], list)

    run_with_pool(tmp_path, test)


def test_a_template_ends_when_memory_is_short(tmp_path, install):
    install("a", "DATA = b'x' * 100_000_000")

    async def test(h):
        (template,) = await values(h, "m.PID", "a")
        h.pool.kill_nowait(1, "done")
        await h.wait(lambda: h.exits)
        assert psutil.pid_exists(template)
        h.pool.run_nowait(0, [h.call(signal.pause)])
        h.pool.bound_memory_nowait(80_000_000)
        await until(lambda: not psutil.pid_exists(template))
        assert 0 in h.ready

    run_with_pool(tmp_path, test)


def test_an_isolated_node_imports_only_inside_the_sandbox(tmp_path, install):
    if reason := sandbox.refusal():
        pytest.skip(reason)
    install("a")

    async def test(h):
        assert await values(h, "m.PID == os.getpid()", "a") == [True]

    run_with_pool(tmp_path, test, 0, limits=Limits(ISOLATED))
