"""The items of `swarm map` and their place in the command."""

from __future__ import annotations

import io
from pathlib import Path

import click
import pytest

from swarm.cli.submit.map_items import Item, command_for, file_items, range_items, read_lines, task_names


@pytest.mark.parametrize(
    ("command", "item", "expected"),
    [
        (["{}", "{.}.png", "n{#}"], Item("a b.tar.gz"), ["a b.tar.gz", "a b.tar.png", "n7"]),
        (["{/}", "{//}", "{/.}", "{.}"], Item("x.d/ü"), ["ü", "x.d", "ü", "x.d/ü"]),
        (["echo", "{}"], Item("{#} $(id); \\1"), ["echo", "{#} $(id); \\1"]),
        (["awk", "{print}"], Item("a"), ["awk", "{print}", "a"]),
        (["rm"], Item("-rf", Path("-rf")), ["rm", "./-rf"]),
        (["echo"], Item("-5"), ["echo", "-5"]),
    ],
)
def test_placeholders(command, item, expected):
    assert command_for(command, item, 7) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [("1-3", "1 2 3"), ("0-20:10", "0 10 20"), ("1, 5,7..8", "1 5 7 8"), ("08-10", "08 09 10"), ("4", "4")],
)
def test_ranges(text, expected):
    assert [item.text for item in range_items(text)] == expected.split()


@pytest.mark.parametrize("text", ["", "a-b", "1-", "1-5:0", "1.5", "-3"])
def test_what_is_not_a_range(text):
    with pytest.raises(click.UsageError, match="1-200"):
        range_items(text)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r", "\0"])
def test_lines_in_their_ordinary_variants(encoding, end):
    assert read_lines(io.BytesIO(end.join(["a b", "", "ü", ""]).encode(encoding))) == ["a b", "ü"]


def test_files_keep_their_path_below_what_they_have_in_common(tmp_path):
    for name in ("2023/data.csv", "2024/data.csv"):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).touch()
    both = [f"{tmp_path}/2023/data.csv", f"{tmp_path}/2023/../2024/data.csv"]
    assert [item.text for item in file_items(both)] == ["2023/data.csv", "2024/data.csv"]
    assert [item.text for item in file_items(both[:1])] == ["data.csv"]


def test_every_task_has_a_name_of_its_own():
    names = task_names([Item(text) for text in ("a", "a", "a-2", "x" * 500, "x" * 501)])
    assert names[:3] == ["a", "a-2", "a-2-3"]
    assert len(set(names)) == 5
    assert max(len(name) for name in names) < 130


def test_a_name_in_a_legacy_encoding_is_refused_with_its_cure(tmp_path):
    path = tmp_path / "caf\udce9.txt"
    try:
        path.touch()
    except OSError:
        pytest.skip("this file system takes only UTF-8")
    with pytest.raises(click.UsageError, match=r"caf.*is not UTF-8; rename it"):
        file_items([str(path)])
