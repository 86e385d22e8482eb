"""`--save`: every task gets a folder of its own inside the directory, whatever it is called."""

from __future__ import annotations

import pickle

from swarm.client.management.result_files import ResultFolder
from swarm.client.management.results import FILE, STDOUT, VALUE, Result
from swarm.wire.messages import ENCODING_PICKLE, ENCODING_RAW


def result(name, role, data, path="", encoding=ENCODING_RAW):
    return Result(b"j", 0, 0, 0, name, role, path, len(data), encoding, data)


def saved(root):
    return {
        path.relative_to(root).as_posix(): path.read_bytes() for path in root.rglob("*") if path.is_file()
    }


def test_names_of_tasks_stay_apart_and_inside(tmp_path):
    folder = ResultFolder(tmp_path / "out")
    names = ["ü b", "a", "A", "..", "x/y", "x_y", "new\nline", "ö" * 300, "ö" * 301]
    for name in names:
        folder.save([result(name, STDOUT, name.encode())])
    found = saved(tmp_path / "out")
    assert sorted(found.values()) == sorted(name.encode() for name in names)
    assert {f"{name}/stdout" for name in ("ü b", "a", "A-2", "_..", "x_y", "x_y-2", "new_line")} < set(found)


def test_what_each_kind_of_result_is_called(tmp_path):
    folder = ResultFolder(tmp_path)
    folder.save([result("a", STDOUT, b""), result("a", FILE, b"", "./deep/empty.txt")])
    folder.save([result("b", STDOUT, b"printed"), result("b", FILE, b"written", "stdout")])
    folder.save([result("c", VALUE, pickle.dumps(7), encoding=ENCODING_PICKLE)])
    assert saved(tmp_path) == {
        "a/deep/empty.txt": b"",
        "b/_stdout": b"printed",
        "b/stdout": b"written",
        "c/result.pickle": pickle.dumps(7),
    }
