"""Arguments are grouped only by the mutable objects that they have in common."""

import datetime
import re
import threading
from pathlib import Path

import pytest

from swarm.client.specs.pickling.shared_objects import sharing_groups


def positions(*values):
    places = [id(value) for value in values]
    return [sorted(places.index(id(value)) for value in group) for group in sharing_groups(values)]


def test_groups_are_transitive():
    left, right = [], {}
    assert positions([left], "text", (right,), [], [left, right], left) == [[0, 2, 4, 5], [1], [3]]


@pytest.mark.parametrize(
    "value", ["text", (1, 2), datetime.date(2020, 1, 1), Path("a"), re.IGNORECASE, len, dict, positions, re]
)
def test_immutable_values_join_nothing(value):
    assert positions([value], {"key": value}) == [[0], [1]]


def test_arrays_of_one_dtype_stay_apart():
    numpy = pytest.importorskip("numpy")
    first, second = numpy.zeros(10), numpy.zeros(10)
    assert positions(first, second, {"x": first}) == [[0, 2], [1]]


def test_a_table_stays_apart_from_its_columns_and_slices():
    table = pytest.importorskip("pandas").DataFrame({"a": ["x", "y"], "b": [1, 2]}, index=["p", "q"])
    assert positions(table, table["a"], table[:1], table.columns, [table]) == [[0, 4], [1], [2], [3]]


def test_what_cannot_be_pickled_is_left_to_the_caller():
    assert positions([threading.Lock()], []) == [[0], [1]]
