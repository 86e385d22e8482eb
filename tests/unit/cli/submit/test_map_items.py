"""The items of `swarm map` and their place in the command."""

from __future__ import annotations

import io
from pathlib import Path

import click
import pytest

from swarm.cli.submit import map_tables
from swarm.cli.submit.map_items import Item, file_items, range_items, task_names
from swarm.cli.submit.map_tables import read_lines, read_table
from swarm.core.errors import ConfigError
from swarm.exec.placeholders.template import Template, check_syntax, split_sources
from tests.shortcuts import command_for


@pytest.mark.parametrize(
    ("command", "item", "expected"),
    [
        (["{}", "{.}.png", "n{#}"], Item("a b.tar.gz"), ["a b.tar.gz", "a b.tar.png", "n7"]),
        (["{/}", "{//}", "{/.}", "{.}"], Item("x.d/ü"), ["ü", "x.d", "ü", "x.d/ü"]),
        (["echo", "{}"], Item("{#} $(id); \\1"), ["echo", "{#} $(id); \\1"]),
        (["awk", "{print}"], Item("a"), ["awk", "{print}", "a"]),
        (["rm"], Item("-rf", Path("-rf")), ["rm", "./-rf"]),
        (["echo"], Item("-5"), ["echo", "-5"]),
        (["echo", "x{1}.out", "{1/.}"], Item("d/a.b"), ["echo", "xd/a.b.out", "a"]),
        (["grep", "[0-9]{1}-(a){3}"], Item("f"), ["grep", "[0-9]{1}-(a){3}", "f"]),
        (["grep", "a{2}", "{}"], Item("f"), ["grep", "a{2}", "f"]),
        (
            ["sh", "-c", "cat ${1} ${1%.*}", "sh", "{}"],
            Item("f"),
            ["sh", "-c", "cat ${1} ${1%.*}", "sh", "f"],
        ),
    ],
)
def test_placeholders(command, item, expected):
    assert command_for(Template(command), (item,), 7) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [("1-3", "1 2 3"), ("0-20:10", "0 10 20"), ("1, 5,7..8", "1 5 7 8"), ("08-10", "08 09 10"), ("4", "4")],
)
def test_ranges(text, expected):
    assert [item.text for item in range_items(text)] == expected.split()


@pytest.mark.parametrize("text", ["", "a-b", "1-", "1-5:0", "1.5", "-3", "1 5", "1-2 00", "5-1", "1,"])
def test_what_is_not_a_range(text):
    with pytest.raises(click.UsageError, match="1-200"):
        range_items(text)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r", "\0"])
def test_lines_in_their_ordinary_variants(encoding, end):
    assert read_lines(io.BytesIO(end.join(["a b", "", "ü", ""]).encode(encoding))) == ["a b", "ü"]


def test_files_keep_their_paths(tmp_path, monkeypatch):
    for name in ("2023/data.csv", "2024/data.csv"):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).touch()
    both = [f"{tmp_path}/2023/data.csv", f"{tmp_path}/2023/../2024/data.csv"]
    monkeypatch.chdir(tmp_path)
    assert [item.text for item in file_items(both)] == ["2023/data.csv", "2024/data.csv"]
    assert [item.spelled for item in file_items(both)] == both


def test_every_task_has_a_name_of_its_own():
    names = task_names([(Item(text),) for text in ("a", "a", "a-2", "x" * 500, "x" * 501)])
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


def test_columns_by_number_and_by_name():
    template = Template(["run", "{2/.}", "-s={seed}", "{-1}", "{}", "echo {}"], 2, ["Seed", "file"], True)
    expected = ["run", "b", "-s=1", "d/b.c", "1", "d/b.c", "echo 1 d/b.c"]
    assert command_for(template, (Item("1"), Item("d/b.c")), 1) == expected
    with pytest.raises(click.UsageError, match="no column is called 'sed'; the header has seed"):
        Template(["run", "out/{sed}.txt"], 1, ["seed"], True)


@pytest.mark.parametrize(
    "line",
    ["echo {2}", "echo x{2}.out {1}", "echo {=s/a//=}", "echo {..}", "echo {##}", "sort {} > out", "-j4 echo",
     "echo ::: a :::+ b", "echo :::: list", "echo :::"],
)  # fmt: skip
def test_the_rest_of_parallels_syntax_is_refused_unless_verbatim(line):
    def parse():
        command, _ = split_sources(line.split())
        check_syntax(command)
        Template(command)

    with pytest.raises(click.UsageError, match=r"--verbatim|before `--`"):
        parse()
    words = command_for(Template(line.split(), is_verbatim=True), (Item("{}"),), 1)
    assert words in (line.split(), [*line.split(), "{}"])


def test_a_thousands_separator_is_not_read_as_a_list():
    with pytest.raises(click.UsageError, match="write 1000 for one number, or '1, 000' for two"):
        range_items("1-1,000")


@pytest.mark.parametrize(
    "text",
    [
        'name,rate\r\n"a, b",1\r\n\r\nc,2\r\n',
        "\ufeffname;rate\na, b;1\n;\nc;2;\n",
        "name\trate\na, b\t1\nc\t2",
        'sep=;\n"name"; "rate"\n"a, b"; 1\nc ; 2\n',
    ],
)
def test_csv_in_its_usual_dialects(text):
    table = read_table(io.BytesIO(text.encode()), None, True, True)
    assert table == ([["a, b", "1"], ["c", "2"]], ["name", "rate"])


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a,b\n1,2\n1,2,3\n", "line 3 has 3 cells"),
        ("Title\na,b\n1,2\n", "line 2 has 2 cells"),
        ('a,b\n"1,2\n', "is not CSV"),
        ("1,5;2\n2,5;3\n", "name it with --colsep"),
        ("a,a\n1,2\n", "two columns are called 'a'"),
    ],
)
def test_faulty_tables(text, message):
    with pytest.raises(ConfigError, match=message):
        read_table(io.BytesIO(text.encode()), None, True, True)


def test_an_endless_list_is_refused_while_it_is_read(monkeypatch):
    class Endless:
        count = 0

        def read(self, _size):
            self.count += 1
            return b"y\r\n\n"

    monkeypatch.setattr(map_tables, "ITEMS_MAX", 100)
    endless = Endless()
    with pytest.raises(click.UsageError, match="at most 100"):
        read_lines(endless)
    assert 100 < endless.count < 120


def test_a_columns_name_may_end_like_a_part():
    template = Template(["echo", "{No.}", "{no..}", "{file.}", "{in/}"], 3, ["No.", "file", "in/"], True)
    row = (Item("1.5"), Item("a.b"), Item("c/d"))
    assert command_for(template, row, 1) == ["echo", "1.5", "1", "a", "c/d"]


def test_misspelt_names_and_a_forgotten_header_are_reported():
    with pytest.raises(click.UsageError, match="'nmae'"):
        Template(["sh", "-c", "echo {nmae} | cat"], 1, ["name"], True)
    with pytest.raises(click.UsageError, match="add --header"):
        Template(["sh", "-c", "echo '{name}' | cat"], 1, [], True, first=["Name"])
    for script in ["echo '{nmae}' | cat", "echo {title} | cat", "echo '{first nmae}'"]:
        assert len(Template(["sh", "-c", script], 2, ["name", "first name"], True).doubts) == 1
    for script in [
        "awk '{print}' {name}",
        "awk '{n++} {print $1}'",
        "echo ${nmae} {a,b}",
        "curl -w %{size} x",
    ]:
        assert not Template(["sh", "-c", script], 1, ["name"], True).doubts


def test_a_row_may_not_have_more_cells_than_the_header():
    assert read_table(io.BytesIO(b"a,b\n1,2,\n"), ",", False, True).rows == [["1", "2", ""]]
    with pytest.raises(ConfigError, match=r"row 2, .* has 3 cells"):
        read_table(io.BytesIO(b"a,b\n1,2\nLee, Ann,3\n"), ",", False, True)


@pytest.mark.parametrize(("byte", "message"), [(b"\0", "blank"), (b"\n", "blank"), (b"x", "more than 1 MiB")])
def test_endless_lines_are_refused_early(byte, message):
    file = io.BytesIO(byte * 20_000_000)
    with pytest.raises(ConfigError, match=message):
        read_lines(file)
    assert file.tell() < 6_000_000


def test_the_limit_of_columns():
    names = ",".join(map(str, range(map_tables.COLUMNS_MAX)))
    assert len(read_table(io.BytesIO(names.encode()), None, True, True).names) == map_tables.COLUMNS_MAX
    with pytest.raises(ConfigError, match="100001 columns"):
        read_table(io.BytesIO(f"{names},x".encode()), None, True, True)


def test_blank_lines_between_others_are_reported(capsys):
    assert read_lines(io.BytesIO(b"a\nb\n\n")) == ["a", "b"]
    assert not capsys.readouterr().err
    assert read_lines(io.BytesIO(b"\na\n \nb\n")) == ["a", "b"]
    assert "2 blank lines" in capsys.readouterr().err
