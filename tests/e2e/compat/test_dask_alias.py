"""Under `swarm python`, Dask's calls that change shared state give the local answer or an error."""

import sys

import pytest

from tests.e2e.compat.test_pools import SWARM, rig  # noqa: F401 - a fixture

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

START = """
import dask, dask.array as da, functools, numpy as np, threading
from dask import delayed
def each(function, *args): return dask.compute(*[delayed(function)(*args, n) for n in range(6)])
"""
CHANGING = """
rows, bound, memo, last, array, blocks = [], [], {}, None, np.zeros(6), []
def add(n):
    rows.append(n)
    with open("calls", "a") as file: file.write("x")
def assign(n):
    global last
    last = "set"
def fill(target, n): target[n] = n + 1
def remember(n): return memo.setdefault(n, n)
def closure():
    seen = set()
    each(lambda n: seen.add(n))
    return len(seen)
class Tally:
    of_class = []
    def __init__(self): self.lock, self.items = threading.Lock(), []
    def add(self, n):
        with self.lock: self.items.append(n)
    def note(self, n): type(self).of_class.append(n)
def block(x):
    blocks.append(x.size)
    return x
table = {}
def fib(n):
    if n > 1 and n not in table: table[n] = fib(n - 1) + fib(n - 2)
    return table.get(n, n)
def median(values):
    values.sort()
    return values[1]
lists = [[1, 2, 3]] * 9 + [[9, 7, 8]]
print(dask.compute(*map(delayed(fib), [0] * 9 + [9])), dask.compute(*map(delayed(median), lists)), lists[-1])
tally, made = Tally(), delayed(list)()
for call in [add], [bound.append], [assign], [fill, array], [remember], [remember], [tally.add], [tally.note]:
    each(*call)
da.ones(6, chunks=2).map_blocks(block, meta=array).sum().compute()
print(len(rows), len(bound), last, array, len(memo), closure(), len(tally.items), len(Tally.of_class), blocks)
print(len(dask.compute(made, made.append(1), made.append(2))[0]), open("calls").read())
"""
READING = """
import dataclasses, enum, logging, pandas as pd
@dataclasses.dataclass
class Settings: factor: int
class Unit(enum.Enum): ONE = 1
settings, log, table, rare = Settings(2), logging.getLogger("job"), pd.DataFrame({"a": range(6)}), []
@functools.cache
def double(n): return n * settings.factor * Unit(1).value
@delayed
def load(n): return [double(n)]
@delayed
def extend(own, given):
    log.debug("extending")
    own.append(int(table.a.sum() + given.sum()))
    return sum(own), os.getpid()
sums, pids = zip(*dask.compute(*[extend(load(n), np.ones(2)) for n in range(6)]))
print(sums, pids.count(os.getpid()))
pid = os.getpid()
def late(n):
    same = rare
    if os.getpid() != pid: same.append(n)
each(late)
"""


def test_calls_that_change_shared_state_give_the_local_answer(rig):  # noqa: F811
    code, expected, errors = rig.run([sys.executable, "job.py"], START + CHANGING)
    assert code == 0, errors
    code, output, errors = rig.run([*SWARM, "python", "job.py"], START + CHANGING)
    assert (code, output) == (0, expected), errors
    assert "'rows'" in errors


def test_calls_that_only_read_use_the_nodes_and_a_late_change_is_an_error(rig):  # noqa: F811
    code, output, errors = rig.run([*SWARM, "python", "job.py"], START + READING)
    assert (code, output) == (1, "(17, 19, 21, 23, 25, 27) 1\n"), errors
    assert ("SharedStateChanged" in errors, "'rare'" in errors) == (True, True), errors
