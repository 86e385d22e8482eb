"""Which differences between a node's result and the client's count."""

import dataclasses
import datetime
import decimal
import json
import math
import pickle
import random
import shutil
import subprocess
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


FORMS = {
    "array": np.array,
    "widened": lambda values: values.astype(float),
    "columns": lambda values: values.reshape(-1, 4),
    "list": np.ndarray.tolist,
    "short list": lambda values: values[:500].tolist(),
    "frame": pd.DataFrame,
    "text": lambda values: "\n".join(map(str, values[:500])),
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize(("kind", "error"), [("f4", 1e-3), ("f8", 1e-6)])
@pytest.mark.parametrize("unit", [1e-20, 1, 10])
def test_another_order_of_summation_passes_and_one_wrong_element_does_not(form, kind, error, unit):
    terms = np.random.default_rng(0).standard_normal((300, 4000)) * unit
    terms[:, 7] -= terms[:, 7].mean()  # its sum is nothing but rounding
    here, there = terms.astype(kind).sum(0), terms[::-1].astype(kind).sum(0)
    assert judged(*map(FORMS[form], (here, there, there))) == []
    there[123] += error * here.std()
    assert len(judged(*map(FORMS[form], (here, there, there)))) == 1


def test_a_residual_is_judged_by_the_scale_of_the_solution():
    solution = np.linspace(0.1, 3, 80)
    for residual, is_wrong in ((9.0e-14, False), (1e-8, True)):
        there = (residual, solution * (1 + 1e-14))
        assert bool(judged((7.4e-14, solution), there, there)) is is_wrong


@pytest.mark.parametrize(
    ("here", "there"),
    [
        ((1.0, 1.6e-19), (1.0, 3.2e-19)),
        (1e9, 1e9 + 1),
        (100000.5, 100000.25),
        ("12345.67", "12345.68"),
        (0.1234567, float(np.float32(0.1234569))),
        (np.array([1e6, 0.9], "f4"), np.array([1e6 + 1, 0.89], "f4")),
        (np.array([1.8e9 + 0.1] + [0.5] * 50), np.array([1.8e9 + 0.2] + [0.6] * 50)),
        (np.array([math.inf]), np.array([1e308])),
    ],
)
def test_what_is_no_rounding(here, there):
    assert judged(here, there, there)


@pytest.mark.skipif(not shutil.which("gcc"), reason="gcc is not installed")
@pytest.mark.parametrize("name", ["a.o", "a.a"])
def test_machine_code_must_have_the_same_platform_and_compiler(tmp_path, name):
    (tmp_path / "a.c").write_text('char built[] = "at 0";')
    subprocess.run(["sh", "-ec", "gcc -c a.c; ar rc a.a a.o"], cwd=tmp_path, check=True)
    code = (tmp_path / name).read_bytes()
    at = code.index(b"ELF") + 17

    def places(other):
        runs = [code, other.replace(b"at 0", b"at 1"), other.replace(b"at 0", b"at 2")]
        return [one.place.split()[1] for one in judged(*[{name: one} for one in runs], as_files=True)]

    assert places(code) == []
    assert places(code[:at] + b"\x28" + code[at + 1 :]) == ["platform"]
    assert places(code.replace(b"GCC: ", b"TCC: ")) == ["compiler"]
    assert all(judged({name: code}, *[{name: code[:end]}] * 2, as_files=True) for end in range(len(code)))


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
