"""Sets of numbers that lie next to each other."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from swarm.core.spans import Spans


@given(st.lists(st.integers(0, 40)))
def test_spans_are_a_set(numbers: list[int]) -> None:
    spans = Spans()
    for number in numbers:
        spans.add(number)
    assert spans.lists(1) == [[number] for number in sorted(set(numbers))]
    assert [number for number in range(42) if number in spans] == sorted(set(numbers))


def test_lists_are_short() -> None:
    spans = Spans()
    spans.add_untrusted([5, 3, 4, "x", -1, None, 9])
    assert spans.lists(3) == [[3, 4, 5], [9]]
    assert Spans().lists() == []
