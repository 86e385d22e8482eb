"""What Rain's clients and tasks share, and the arguments of its command; no cluster is needed."""

from __future__ import annotations

import importlib
import io
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from click.testing import CliRunner

import tests.rain_clusters  # noqa: F401 - for `rain`
from swarm.cli.rain.command import _Address, rain_command
from swarm.cli.rain.nodes import read_executors
from swarm.cli.rain.start import read_hosts
from swarm.compat.rain.model import directories
from swarm.core.errors import ConfigError

# isort: split
from rain.client import Input, InputDir, Output, Program, RainException, Session, blob, remote, tasks
from rain.common import DataInstance, DataType, LabeledList
from rain.common.content_type import decode_value, encode_value, is_type_instance, merge_content_types


def test_module_paths_are_aliases():
    assert importlib.import_module("rain.client.tasks") is tasks
    assert tasks.__name__ == "swarm.compat.rain.client.tasks"
    assert importlib.import_module("rain").client.rpc.common.TaskState.finished == "finished"


def test_a_labeled_list_keeps_its_labels_through_changes():
    items = LabeledList([1, 2, 3], labels=["a", None, "c"])
    items.insert(0, 0, label="first")
    items.append(4, label="last")
    items.set_label(2, "b")
    items.set(-1, 40, label="end")
    items[1] = 10
    del items[3]
    items._check()
    assert items == LabeledList(pairs=[("first", 0), (None, 10), ("b", 2), ("end", 40)]) == LabeledList(items)
    assert (items["end"], items[1:3], items.get_label(2)) == (40, [10, 2], "b")
    assert ("b" in items, "a" in items, "last" in items) == (True, False, False)
    items[:2] = [7]
    assert list(items.items()) == [(None, 7), ("b", 2), ("end", 40)]
    for change in (
        lambda: items.append(0, "b"),
        lambda: items.insert(0, 0, "b"),
        lambda: items.set(0, 0, "b"),
    ):
        with pytest.raises(KeyError):
            change()
    with pytest.raises(TypeError):
        items.append(0, label=1)
    assert items.data == [7, 2, 40]


@pytest.mark.parametrize(
    ("name", "value", "data"),
    [
        ("text", "ž", b"\xc5\xbe"),
        ("text", "", b""),
        ("text-latin2", "ž", b"\xbe"),
        ("text-utf-16-le", "a", b"a\0"),
        ("json", {"a": [1, None]}, b'{"a": [1, null]}'),
        ("cbor", [1, b"x"], b"\x82\x01Ax"),
        ("pickle", {1, 2}, None),
        ("cloudpickle", (1, 2), None),
    ],
)
def test_encoding(name, value, data):
    encoded = encode_value(value, name)
    assert encoded == (encoded if data is None else data)
    assert DataInstance(DataType.BLOB, data=encoded, content_type=name).load() == value


@pytest.mark.slow
def test_arrow_takes_tables_and_other_values():
    table = pytest.importorskip("pyarrow").table({"x": [1, 2]})
    for value in (table, {"a": [1, "b"]}):
        assert decode_value(encode_value(value, "arrow"), "arrow") == value


@pytest.mark.parametrize("name", [None, "", "mime/image/png", "user/mine", "protobuf/Message", "dir"])
def test_types_without_an_encoder(name):
    with pytest.raises(RainException, match="unsupported"):
        encode_value("x", name)
    with pytest.raises(RainException, match="unsupported" if name else "can't decode None"):
        decode_value(b"x", name)


def test_subtypes():
    pairs = [(None, "json"), ("text-latin2", "text"), ("pickle", "cloudpickle"), (None, None)]
    assert [merge_content_types(*pair) for pair in pairs] == ["json", "text-latin2", "cloudpickle", None]
    assert [is_type_instance(*pair) for pair in pairs] == [False, True, True, True]
    with pytest.raises(RainException, match="Incompatible"):
        merge_content_types("json", "text")


@pytest.mark.parametrize(
    ("build", "error"),
    [
        (lambda: blob(123), RainException),
        (lambda: blob("text", content_type="json"), RainException),
        (lambda: blob(b"", content_type="json", encode="json"), RainException),
        (lambda: blob(1, encode="text"), RainException),
        (lambda: blob(1, encode="yaml"), ValueError),
        (lambda: tasks.Concat(["bare"]), RainException),
        (lambda: tasks.Concat([tasks.Execute("true")]), RainException),
        (lambda: tasks.Execute("true").output, RainException),
        (lambda: tasks.Execute(["cat", 1]), TypeError),
        (lambda: tasks.Execute(["cat", Input("no data")]), ValueError),
        (lambda: tasks.SliceDirectory(blob(""), "a"), TypeError),
        (lambda: tasks.MakeDirectory([blob("")]), TypeError),
        (lambda: InputDir("a", dataobj=blob("")), RainException),
        (lambda: Output(content_type="json", encode="text"), ValueError),
        (lambda: Program(["cat", Input("a", dataobj=blob(""))]), ValueError),
        (lambda: Program("cat", stdin="a")(b=blob("")), KeyError),
        (lambda: remote()(print), RainException),
        (lambda: remote()(lambda ctx: None)(1), TypeError),
        (lambda: remote()(lambda ctx: None)(outputs=["a", "b"]), ValueError),
        (lambda: remote()(lambda ctx, a: None)(tasks.Execute("true")), RainException),
    ],
)
def test_wrong_use_raises_while_the_graph_is_built(build, error):
    with Session(None, 1, None).bind_only(), pytest.raises(error):
        build()


@pytest.mark.parametrize("name", ["../outside", "a/../../outside", "ABSOLUTE"])
def test_an_archive_cannot_write_outside_of_its_directory(name, tmp_path):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.addfile(tarfile.TarInfo(name.replace("ABSOLUTE", str(tmp_path / "outside"))))
    with pytest.raises(RainException, match="leads out"):
        DataInstance(DataType.DIRECTORY, data=data.getvalue()).write(tmp_path / "inside")
    assert not (tmp_path / "outside").exists()


def test_links_inside_a_directory_stay_and_others_are_replaced(tmp_path):
    source, copy, data = tmp_path / "source", tmp_path / "copy", io.BytesIO()
    (source / "sub").mkdir(parents=True)
    (tmp_path / "far").write_text("far")
    (source / "out").symlink_to(tmp_path / "far")
    (source / "near").write_text("near")
    (source / "sub" / "in").symlink_to(source / "near")
    directories.pack(source, data)
    DataInstance(DataType.DIRECTORY, data=data.getvalue()).write(copy)
    assert ((copy / "sub" / "in").readlink(), (copy / "out").is_symlink()) == (Path("../near"), False)
    assert (copy / "out").read_text() == "far"


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("7300", ("", 7300)),
        ("10.0.0.1", ("10.0.0.1", 7210)),
        ("attic:7300", ("attic", 7300)),
        ("0.0.0.0:7300", ("", 7300)),
        ("::1", ("::1", 7210)),
        ("[::1]:7300", ("::1", 7300)),
    ],
)
def test_forms_of_an_address(text, address):
    assert _Address(7210).convert(text, None, None) == address


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        ("server --listen host:http", "'host:http'"),
        ("governor localhost --cpus many", "'many'"),
        ("governor localhost --cpus=-9999", "leaves none"),
        ("start", "no governors"),
        ("start --simple --local-governors=[1]", "mutually exclusive"),
        ("start --local-governors=4", "'4'"),
        ("start --autoconf=pbs", "PBS_NODEFILE"),
    ],
)
def test_wrong_usage(arguments, complaint):
    result = CliRunner().invoke(rain_command, arguments, env={"PBS_NODEFILE": None})
    assert (result.exit_code, complaint in result.output) == (2, True)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_from_any_editor(encoding, tmp_path):
    (tmp_path / "hosts").write_text("# boards\r\n pi@attic \r\n\r\nshed # slow\r\nshed", encoding)
    (tmp_path / "config").write_text("[executors.a]\r\ncommand = \"/bin/a 'b c'\"\r\n", encoding)
    assert read_hosts(tmp_path / "hosts") == ["pi@attic", "shed"]
    assert read_executors(tmp_path / "config") == {"a": ["/bin/a", "b c"]}


@pytest.mark.parametrize(
    ("read", "data"),
    [
        (read_hosts, b"-oProxyCommand=x"),
        (read_hosts, b"attic \x00\x01"),
        (read_executors, b"[executors"),
        (read_executors, b"executors = 1"),
        (read_executors, b'[executor.a]\ncommand = "a"'),
        (read_executors, b'[executors.a]\ncommand = "a"\nargs = ["b"]'),
        (read_executors, b"[executors.a]\ncommand = 1"),
        (read_executors, b'[executors.a]\ncommand = "\'"'),
    ],
)
def test_a_faulty_file_is_named(read, data, tmp_path):
    (tmp_path / "faulty").write_bytes(data)
    with pytest.raises(ConfigError, match="faulty"):
        read(tmp_path / "faulty")


def test_a_graph_is_built_in_a_session_without_a_server():
    with Session(None, 1) as session:
        task = tasks.Concat([blob("a"), remote()(lambda ctx: b"b")()])
        task.output.keep()
        task.output.unkeep()
        assert (task.id.session_id, session.task_count) == (1, 2)
        assert "digraph" in session.make_graph().make_dot()
        for needs_server in (session.submit, session.wait_all):
            with pytest.raises(RainException, match="has no server"):
                needs_server()
    assert not session.active


def test_cloudpickle_brings_the_classes_of_the_project_along(tmp_path, monkeypatch):
    (tmp_path / "rain_shapes.py").write_text("class Square:\n    sides = 4\n")
    monkeypatch.syspath_prepend(tmp_path)
    data = encode_value([importlib.import_module("rain_shapes").Square()], "cloudpickle")
    program = "import pickle, sys; print(pickle.load(sys.stdin.buffer)[0].sides)"
    assert subprocess.check_output([sys.executable, "-c", program], input=data) == b"4\n"
