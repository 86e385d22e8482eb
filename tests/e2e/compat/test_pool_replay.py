"""Which calls of a submitted script `swarm retry` computes again. Each run of a call has a random token."""

import json
import subprocess
import sys

import pytest

from tests.apart import mesh_apart
from tests.mesh_processes import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

SCRIPT = """
import dataclasses, decimal, functools, json, multiprocessing, os, random, socket, sys, time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
import joblib, numpy.random

fork, JOB, TABLE = multiprocessing.get_context("fork"), os.environ["SWARM_JOB"], numpy.arange(300_000)
IS_RETRY, RNG, LOADED = os.path.exists(sys.argv[1]), random.Random(1), None

@dataclasses.dataclass
class Point:
    x: int

def token(*_): return os.urandom(6).hex()
def show(name, values): print(json.dumps([name, list(values)]))
def writes(n):
    os.makedirs("out", exist_ok=True)
    Path(f"out/{n}").write_bytes(os.urandom(8000))
    with open("rows", "a") as file: file.write("header\\n" * (not file.tell()) + f"{n}\\n")
    print(json.dumps(["printed", [made := token()]]))
    return made, os.path.abspath(f"out/{n}")
def reads(name): return token() + Path(name).read_text()
def large(point): return Point(token(TABLE[point.x]))
def small(point): return Point(token())
def reseeds(n): return token(numpy.random.seed(n), numpy.random.rand(), random.seed(n))
def draws(n): return token(numpy.random.seed(numpy.random.randint(99) + 100 * n))
def own_generator(n): return token(RNG.random())
def by_default(n, rng=random.Random(1)): return token(rng.random())
def stdlib_generator(n): return token(random.random())
def network(n): return token(socket.socket(type=socket.SOCK_DGRAM).close())
def of_job(n): return token(JOB)
def setting(n): return token(decimal.Decimal(n))
def grows(shared): return token(shared.append(1))
@functools.cache
def text(): return Path("differs").read_text()
def cached(n): return token() + text()
@functools.cache
def model(): return Path("model").read_text()
def predicts(n): return token() + model()
def loads(n):
    global LOADED
    LOADED = LOADED or Path("same").read_text()
    return token()

Path("same").write_text("same"), Path("differs").write_text(JOB)
with fork.Pool() as pool:
    size, numbers = 7 if IS_RETRY else 40, range(40)
    made = pool.map(writes, numbers, size)
    assert all(os.path.getsize(path) == 8000 and path.startswith(os.getcwd()) for _, path in made)
    first, *rows = Path("rows").read_text().split()
    assert (first, sorted(map(int, rows))) == ("header", list(numbers))
    show("files", [one + Path(path).read_bytes()[-4:].hex() for one, path in made])
    show("equal calls", pool.map(token, [0] * 40, size) + list(pool.imap(token, (0 for _ in numbers))))
    step = -1 if IS_RETRY else 1
    show("other order", pool.map(token, [(str(n), Path.cwd()) for n in numbers][::step])[::step])
    show("same file", pool.map(reads, ["same"] * 9))
    show("large global", [one.x for one in pool.map(large, list(map(Point, numbers)), size)])
    show("seeded calls", pool.map(reseeds, range(9)))
    show("timeout", [pool.apply_async(token, ["late"]).get(600)])
    show("other argument", pool.map(token, [JOB] * 9))
    show("shared argument", pool.map(grows, [[]] * 8, size))
    show("inherited generator", pool.map(draws, range(9)))
    show("network", pool.map(network, range(9), 1))
    show("lazy global", pool.map(loads, numbers))
    show("default generator", pool.map(by_default, range(9)))
    show("own generator", pool.map(own_generator, range(9)))
with fork.Pool() as pool:
    show("cached file", pool.map(cached, numbers))
    show("other file", pool.map(reads, ["differs"] * 9))
for case, content in ("first model", "one"), ("other model", "two" if IS_RETRY else "one"):
    Path("model").write_text(content)
    with fork.Pool() as pool:
        show(case, pool.map(predicts, range(9), 1))
with ProcessPoolExecutor(None, fork, random.seed, [1]) as pool:
    show("executor", pool.map(token, numbers))
    show("seeded worker", pool.map(stdlib_generator, range(9)))
    show("other global", pool.map(of_job, range(9)))
decimal.getcontext().prec = 5 + IS_RETRY
with fork.Pool() as pool:
    show("other setting", pool.map(setting, range(4)))
points = joblib.Parallel(-1)(joblib.delayed(small)(Point(n)) for n in numbers)
show("joblib", [one.x for one in points if type(one) is Point])
show("joblib's global", joblib.Parallel(-1)(joblib.delayed(of_job)(n) for n in range(4)))
sys.exit(not IS_RETRY)
"""


@pytest.fixture(scope="module")
def attempts(tmp_path_factory):
    """Give the mesh, the tokens of each case in both attempts, and what those have said."""
    folder, flag = tmp_path_factory.mktemp("replay"), tmp_path_factory.mktemp("flag") / "retry"
    (folder / "job.py").write_text(SCRIPT)
    said = []

    def run(code, *words):
        command, found = [sys.executable, "-m", "swarm", *words], {}
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        assert (done.returncode, "joblib's global" in done.stdout) == (code, True), done.stderr
        said.append(done.stderr)
        for name, values in map(json.loads, done.stdout.splitlines()):
            found.setdefault(name, []).extend(values)
        return found | {"printed": sorted(found["printed"])}

    with mesh_apart(folder) as mesh:
        first = run(1, "submit", "--no-stdin", "--spread", "job.py", "--", str(flag))
        flag.touch()
        second = run(0, "retry", next(row["job"] for row in mesh.jobs() if "script" in row))
        yield mesh, first, second, "".join(said)


@pytest.mark.parametrize(
    "case",
    [
        "files",
        "printed",
        "equal calls",
        "other order",
        "same file",
        "large global",
        "seeded calls",
        "timeout",
        "executor",
        "first model",
        "joblib",
    ],
)
def test_a_finished_call_is_not_computed_again(attempts, case):
    _, first, second, said = attempts
    assert first[case] == second[case] != [], said


@pytest.mark.parametrize(
    "case",
    [
        *("other argument", "other file", "other global", "other setting", "cached file", "shared argument"),
        *("inherited generator", "own generator", "seeded worker", "network", "joblib's global"),
        *("other model", "default generator"),
    ],
)
def test_a_call_that_may_give_something_else_runs_again(attempts, case):
    _, first, second, _ = attempts
    assert len(first[case]) == len(second[case]) > 0
    assert set(first[case]).isdisjoint(second[case])


def test_only_the_calls_that_have_loaded_a_global_run_again(attempts):
    _, first, second, said = attempts
    assert 0 < len(set(second["lazy global"]) - set(first["lazy global"])) <= 2, said


def test_the_records_go_when_the_script_has_succeeded(attempts):
    def journals():
        return [row["parent"] for row in attempts[0].jobs() if row["name"] == "finished calls"]

    failed = [row["job"] for row in attempts[0].jobs() if "script" in row and row["state"] == "failed"]
    wait_for(lambda: journals() == failed, 60.0)
