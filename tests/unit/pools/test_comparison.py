"""Which differences between a node's result and the client's count."""

import dataclasses
import datetime
import decimal
import json
import math
import pickle
import random
from collections import Counter
from fractions import Fraction
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarm.pools.comparison import differences, parts_of, repeated


@dataclasses.dataclass(frozen=True)
class Fit:
    score: object
    seconds: float


def judged(*runs, as_files=False):
    local, first, again = [parts_of(None, run) if as_files else parts_of(run, {}) for run in runs]
    return repeated(differences(local, first), first, again)


SHAPES = {
    "tuple": lambda value, time: (value, time),
    "dict": lambda value, time: {"a": [value], "at": time},
    "dataclass": Fit,
    "object": lambda value, time: SimpleNamespace(a=value, at=datetime.timedelta(seconds=time)),
    "rows": lambda value, time: [(value, time)] * 5000,
    "long list": lambda value, time: [0.5] * 5001 + [value, time],
    "array": lambda value, time: np.array([value, time, math.nan]),
    "columns": lambda value, time: np.array([[value, time]] * 5000),
    "scalar": lambda value, time: (np.float32(value), np.int64(time)),
    "records": lambda value, time: np.array([(value, time)], "f8,f8"),
    "frame": lambda value, time: pd.DataFrame({"a": [value] * 50, "at": time, "text": ["x", None] * 25}),
    "set": lambda value, time: {(value, int(time))},
    "line": lambda value, time: f"12:{time % 60:02.0f}:00 score={value}",
    "json": lambda value, time: json.dumps({"at": int(time), "a": value}).encode(),
    "csv": lambda value, time: f"{time:.0f},{value}\n" * 5000,
}


@pytest.mark.parametrize("name", SHAPES)
def test_a_time_passes_and_excuses_nothing_else(name):
    def runs(value):
        return SHAPES[name](1.5, 1.8e9), SHAPES[name](value, 1.8e9 + 5), SHAPES[name](value, 1.8e9 + 6)

    assert judged(*runs(1.5 + 1e-12)) == []
    found = judged(*runs(2.5))[0]
    assert ("1.5" in str(found), "2.5" in str(found), found.is_binary) == (True, True, False)


@pytest.mark.parametrize(
    ("here", "there"),
    [
        (10**5000, 10**5000 + 1),
        (1, 1.0),
        (None, "None"),
        ([1], [1, 2]),
        ({"a": 1}, {"b": 1}),
        (0.5, math.nan),
        (np.zeros(3), np.zeros(4)),
        (np.zeros(3), [0.0] * 3),
        (np.array(["a"]), np.array(["b"])),
        (np.zeros((2000, 2000), "u1"), np.ones((2000, 2000), "u1")),
        (decimal.Decimal("0." + "3" * 50), decimal.Decimal("0." + "3" * 28)),
        ("0." + "3" * 50, "0." + "3" * 28),
        (Fraction(1, 3), Fraction(1, 4)),
        (Path("a"), Path("b")),
        ("a\n", "a\nb\n"),
        ("a", "a\n"),
        ("a  b", "a b"),
        (b"\0a", b"\0b"),
        (ValueError("a"), ValueError("b")),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_repeated_difference_counts(here, there):
    assert 0 < len(str(judged(here, there, there)[0])) < 200


def test_files():
    here = {"a.png": b"\0one", "a.txt": b"caf\xe9\n1\n"}
    there = {"a.png": b"\0two", "a.txt": b"caf\xe9\n2\n"}
    text, binary = judged(here, there, there, as_files=True)
    assert (text.local, text.node, text.is_binary, binary.is_binary) == ("1", "2", False, True)
    assert "a.png" in str(binary)
    assert judged(here, {}, {}, as_files=True)
    assert not judged(*[{f"run{number}.txt": b""} for number in range(3)], as_files=True)


@pytest.mark.parametrize("form", [list, np.array, str, lambda draws: "\n".join(map(str, draws))])
def test_random_draws_that_repeat_by_chance_pass(form):
    assert judged(*[form(random.Random(seed).choices([0, 1], k=200)) for seed in range(3)]) == []


def test_the_order_of_sets_and_the_sharing_of_objects_do_not_count():
    def made(numbers, rows):
        return parts_of([set(numbers), {Fit(frozenset(numbers), 0)}, Counter(numbers), rows], {})

    assert differences(made([0, 8], [[1]] * 2), made([8, 0], [[1], [1]])) == []


def test_cycles_depth_and_broken_objects():
    class Broken:
        def __reduce_ex__(self, protocol):
            raise RuntimeError

    def made(last):
        value = [Broken(), [], last]
        for _ in range(5000):
            value[1] = [value[1], value[1], value]
        return parts_of(value, {})

    assert [one.place for one in differences(made(1), made(2))] == ["result[2]"]


def test_the_program_may_change_its_result_afterwards():
    value = [np.zeros(3), bytearray(2), [0] * 2000]
    before, parts = pickle.dumps(value), parts_of(value, {})
    for one in value:
        one[0] = 1
    assert differences(parts, parts_of(pickle.loads(before), {})) == []


VALUES = st.recursive(
    st.none() | st.integers() | st.floats() | st.text("a1.e \n,") | st.binary(),
    lambda inner: st.lists(inner) | st.dictionaries(st.booleans(), inner),
    max_leaves=5,
)


@given(VALUES, VALUES, VALUES)
def test_any_values_can_be_compared(one, two, three):
    assert judged(one, pickle.loads(pickle.dumps(one)), one) == []
    assert set(map(str, judged(one, two, three))) <= set(map(str, judged(one, two, two)))


@pytest.mark.parametrize("runs", [(b"ab|c", b"defg", b"hijk"), ("a\nb", "cd", "ef"), ("abc", "d|e", "f|g")])
def test_random_text_does_not_differ_by_its_separators(runs):
    assert not judged(*runs)
    assert judged(*runs[:2], runs[1])
