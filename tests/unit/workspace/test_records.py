"""The record of a step: its two packed parts, and what earlier releases have stored."""

import zlib

import msgpack
import pytest

from swarm.workspace.observations import Seen
from swarm.workspace.steps.dependencies import UNKNOWN, Dependencies
from swarm.workspace.steps.edges import missing_edges
from swarm.workspace.steps.ended_tasks import as_items
from swarm.workspace.steps.layers import FILE, REMOVED
from swarm.workspace.steps.old_records import graph_record_untrusted
from swarm.workspace.steps.records import (
    BLANK,
    packed_dependencies,
    packed_records,
    record_untrusted,
    rows_behind,
    step_records_untrusted,
)

READ = Seen((0o100644, 3, 10, 20), b"digest", is_read=True)
MISSED = Seen((), b"", is_missed=True)
ROW = BLANK._replace(
    seen={"table.csv": READ, "own folder": MISSED, "tested": READ._replace(is_read=False)},
    changes={"out": (FILE, b"new", True)},
)
DEPENDENCIES = Dependencies("pi", files={"table.csv": READ, "tested": READ, "module.py": READ})


def test_a_file_is_stored_once_and_both_parts_give_the_whole_record():
    first = packed_dependencies(DEPENDENCIES, ROW.seen)
    row = packed_records([ROW])
    assert b"table.csv" not in zlib.decompress(first)
    whole = ROW._replace(dependencies=DEPENDENCIES)
    assert record_untrusted(first + row) == record_untrusted(first, row) == whole


def test_the_row_is_the_same_on_every_node():
    assert packed_records([ROW._replace(dependencies=DEPENDENCIES)]) == packed_records([ROW])


def test_dependencies_count_without_their_row_only_if_they_have_all_files():
    assert record_untrusted(packed_dependencies(DEPENDENCIES, ROW.seen)) is None
    assert record_untrusted(packed_dependencies(DEPENDENCIES, {})).dependencies == DEPENDENCIES


def test_a_record_of_release_0_10_shows_edges_and_allows_no_reuse():
    of_task = zlib.compress(
        msgpack.packb(["pi", "", ["a"], [], [], [], {"a": [1, 2]}, {}, {}, [], [], False, {}])
    )
    row = zlib.compress(msgpack.packb([ROW[:24]]))
    assert step_records_untrusted(rows_behind(of_task + row)) == [ROW]
    assert record_untrusted(of_task + row).dependencies is UNKNOWN
    assert record_untrusted(of_task) is None


def of_release_0_10(written):
    first = [
        "pi",
        "",
        ["a"],
        written,
        [],
        [],
        {"a": [1, 2], "b": []},
        {"a": b"digest"},
        {},
        [],
        [],
        False,
        {},
    ]
    return zlib.compress(msgpack.packb([*first, {}, {}, {}, False, [], [], [], {}, b"", [], False, ["b"]]))


def test_a_graph_s_task_of_release_0_10_keeps_its_dependencies_unless_it_has_written_files():
    files = {"a": Seen((1, 2), b"digest", is_read=True), "b": Seen((), b"")}
    expected = Dependencies("pi", files=files, packages={}, of_worker=("b",))
    assert graph_record_untrusted(of_release_0_10([])).dependencies == expected
    assert graph_record_untrusted(of_release_0_10(["out"])) is None


NEW = BLANK._replace(made=("d/a",), changes={"d/a": (FILE, b"1", True)})
REPLACED = BLANK._replace(changes={"d/a": (FILE, b"1", False)})
GONE = BLANK._replace(changes={"d/a": (REMOVED, b"", True)})
LISTER = BLANK._replace(listed={"d": {}}, wildcards={"d": ("*",)})
BEGUN = NEW._replace(seen={"d/a": MISSED}, begun=("d/a",))


@pytest.mark.parametrize(
    ("first", "second", "use"),
    [
        (LISTER, NEW, "lists the folder of"),
        (LISTER, GONE, "lists the folder of"),
        (LISTER, REPLACED, None),
        (LISTER._replace(wildcards={"d": ("*.txt",)}), NEW, None),
        (BLANK._replace(has_more_reads=True), REPLACED, "may read"),
        (BLANK._replace(has_more_reads=True), GONE, "may read"),
        (BLANK._replace(has_more_reads=True), NEW, None),
        (BEGUN, BEGUN, None),
        (BEGUN._replace(changes={"d/a": (FILE, b"2", True)}), BEGUN, "writes"),
        (NEW._replace(changes={"d/a": (FILE, b"2", True)}), NEW, None),
    ],
)
def test_the_tasks_of_a_map_are_checked_as_one_fan_out(first, second, use):
    edges = missing_edges(as_items({0: ("first", first), 1: ("second", second)}))
    assert [(edge.user.name, edge.use) for edge in edges] == [("first", use)] * bool(use)
