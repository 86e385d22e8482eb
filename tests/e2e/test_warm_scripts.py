"""A submitted script that is a fork of a template behaves as under `python`."""

import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.e2e.test_laptop_apart import write
from tests.e2e.test_workspace import apart, laptop  # noqa: F401 - fixtures
from tests.mesh_processes import has_ended, wait_for

pytestmark = pytest.mark.slow

HEAD = """import os, sys, swarm
SIZE = 3
import numpy, numpy.random
print("is a fork:", "trio" in sys.modules, file=sys.stderr)
"""
ALIKE = {
    "surroundings": """
import inspect, psutil
print(__name__, __file__, __spec__, type(__loader__), sorted(globals()), sys.argv, sys.path[0], os.getcwd())
print(len(inspect.stack()), sys.flags.safe_path, sys.stdout.seekable(), "networkx" in sys.modules)
print(sorted(os.listdir("/proc/self/fd")), psutil.Process().cmdline().count("job.py"))
print(open("data.txt").read())
""",
    "end": """
import atexit, threading, time
left = open("left.txt", "w")
left.write("never closed")
class Last:
    def __del__(self):
        print("freed")
last = Last()
atexit.register(print, "at exit")
threading.Thread(target=lambda: (time.sleep(0.2), print("thread"))).start()
""",
    "pool": """
import multiprocessing
def square(number):
    return int(numpy.square(number))
if __name__ == "__main__":
    for method in ("fork", "spawn"):
        with multiprocessing.get_context(method).Pool(1) as pool:
            print(pool.map(square, range(SIZE)))
""",
}


def submitted(laptop, source, *words, code=0, is_fork=True):  # noqa: F811
    write({"job.py": source})
    out, err = laptop.run("submit", "--no-stdin", "job.py", *words, code=code)
    assert f"is a fork: {is_fork}" in err, err
    return out, err


def local(*words):
    return subprocess.run([sys.executable, "job.py", *words], capture_output=True, text=True, check=False)


def templates(laptop):  # noqa: F811
    below = psutil.Process(laptop.host.nodes[0].pid).children(recursive=True)
    found = [
        process for process in below if process.name() == "swarm-template" and not has_ended(process.pid)
    ]
    return [process.pid for process in found if process.parent().name().startswith("swarm-exec")]


@pytest.mark.parametrize("case", ["surroundings", pytest.param("end", marks=pytest.mark.gate), "pool"])
def test_a_fork_prints_and_writes_what_python_does(laptop, case):  # noqa: F811
    write({"data.txt": "of the laptop"})
    out, _ = submitted(laptop, HEAD + ALIKE[case], "--", "a b")
    assert case != "end" or Path("left.txt").read_text() == "never closed"
    assert out == local("a b").stdout


def test_a_failure_has_the_traceback_and_the_status_of_python(laptop):  # noqa: F811
    _, err = submitted(laptop, HEAD + "def divide():\n    1 / 0\ndivide()\n", code=1)
    assert local().stderr.partition("\n")[2] in err
    assert "exited with 7" in submitted(laptop, HEAD + "sys.exit(7)", code=1)[1]
    assert "killed by SIGTERM" in submitted(laptop, HEAD + "os.kill(os.getpid(), 15)", code=1)[1]


def test_runs_share_their_template_and_nothing_else(laptop):  # noqa: F811
    source = """
import random
print(os.environ["SWARM_JOB"], random.random(), numpy.random.random(), input(), sys.argv[1])
assert not hasattr(numpy, "mark")
numpy.mark = 1
assert list(sys.modules).index("numpy") < list(sys.modules).index("colorsys"), "the template has numpy"
"""
    write({"job.py": "import colorsys\n" + HEAD + source})
    rows, used = [], []
    for word in ("first", "second"):
        write({"input": word})
        with Path("input").open() as file:
            command = [sys.executable, "-m", "swarm", "submit", "job.py", "--", word]
            done = subprocess.run(command, stdin=file, capture_output=True, text=True, check=True)
        assert "is a fork: True" in done.stderr
        rows.append(done.stdout.split())
        used.append(templates(laptop))
        assert rows[-1][-2:] == [word, word]
    assert not {*rows[0]} & {*rows[1]}
    assert set() < {*used[1]} <= {*used[0]}


def test_what_follows_other_code_is_imported_after_it(laptop):  # noqa: F811
    source = HEAD.replace(
        "SIZE = 3", "os.environ['NPY_DISABLE_CPU_FEATURES'] = 'none'; print('numpy' in sys.modules)"
    )
    assert submitted(laptop, source)[0] == "False\n"


@pytest.mark.parametrize(("path", "module"), [("secrets.py", "secrets"), ("lib/shlex.py", "shlex")])
def test_a_module_of_the_project_is_not_hidden(laptop, path, module):  # noqa: F811
    write({path: "WHOSE = 'own'"})
    source = (
        HEAD.replace(", numpy.random", "") + f"sys.path.insert(0, 'lib')\nprint(__import__({module!r}).WHOSE)"
    )
    assert submitted(laptop, source, is_fork=False)[0] == "own\n"


def test_a_fork_is_paused_and_interrupted_and_outlives_its_template(laptop):  # noqa: F811
    write({"job.py": HEAD + "import time\nprint(os.getpid())\ntry: time.sleep(600)\nfinally: print('clean')"})
    home = ("--home", str(laptop.host.nodes[0].home.root))
    with laptop.start("submit", "--no-stdin", "job.py") as command:
        script = psutil.Process(int(command.stdout.readline()))
        assert script.parent().name().startswith("swarm-exec")
        (template,) = {*templates(laptop)} & {child.pid for child in script.parent().children()}
        psutil.Process(template).kill()
        laptop.run("pause", *home)
        try:
            wait_for(lambda: script.status() in (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP))
        finally:
            laptop.run("resume", *home)
        command.send_signal(signal.SIGINT)
        assert "is a fork: True" in command.communicate(timeout=120)[1]
    wait_for(lambda: has_ended(script.pid))
    submitted(laptop, HEAD)
