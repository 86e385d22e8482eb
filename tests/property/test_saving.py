"""The saver loses no byte, leaves no half file and applies nothing twice; see `tests.saving.cases`."""

import sys

import pytest

from tests.saving import kinds
from tests.saving.cases import check_edits, check_interruptions

needs_linux = pytest.mark.skipif(sys.platform != "linux", reason="the imitated power cut reads /proc")

ROWS = "".join([f"append {row}\n" for row in range(1000)])
MIXED = [
    [("move_and_link", "d/deep", "-", ""), ("rotate", "a.txt", "top", "new\n")],
    [("append", "run.log", "-", ROWS), ("move", "b c.jpg", "e/new", "")],
]


@pytest.mark.parametrize("kind", [*kinds.KINDS, kinds.inner_graph])
def test_a_save_beside_the_edits_of_the_user_equals_a_local_run(kind):
    for seed in range(20):
        check_edits(kind, seed)


@pytest.mark.parametrize(
    ("kind", "seed"),
    [(kinds.script, 307455), (kinds.graph, 308767), (kinds.adapter, 300480)],
    ids=["to a moved file", "to a rotated file", "in place of an empty file"],
)
def test_a_new_link_of_the_user_stays_and_stands_for_no_file(kind, seed):
    check_edits(kind, seed)


@needs_linux
@pytest.mark.slow
@pytest.mark.parametrize("kind", kinds.KINDS)
def test_a_save_that_is_stopped_at_any_system_call_keeps_each_file_in_sight_and_is_completed(kind):
    steps = (
        [[("edit", "a.txt", "-", "more\n"), ("write", "new", "-", "new\n")]]
        if kind is kinds.adapter
        else MIXED
    )
    assert check_interruptions(kind, 1, steps, may_hide=False) > 20


@needs_linux
@pytest.mark.slow
def test_swapped_names_and_changed_types_are_completed():
    steps = [[("swap", "a.txt", "top", ""), ("nest", "ü.bin", "-", ""), ("unnest", "e/4", "-", "")]]
    assert check_interruptions(kinds.future, 1, steps) > 20
