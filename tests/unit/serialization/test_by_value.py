"""What travels by value arrives as it was, in this Python as in others (see also the integration tests)."""

from __future__ import annotations

import collections
import dataclasses
import enum
import linecache
import os
import pickle
import runpy
import subprocess
import sys
import traceback
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

import pytest

from swarm.core.errors import SerializationError
from swarm.serialization import by_value
from swarm.serialization.by_value import make_path
from swarm.serialization.serialize import dump_function, dump_value, load_value
from swarm.serialization.source import sources
from swarm.serialization.stand_ins import Sentinel

ROOT = str(Path(__file__).resolve().parents[3])


@dataclasses.dataclass(order=True)
class Point:
    x: int
    y: int = 2
    rest: list[int] = dataclasses.field(default_factory=list, compare=False)
    count: ClassVar[int] = 7
    scale: dataclasses.InitVar[int] = 1

    def __post_init__(self, scale: int) -> None:
        self.x *= scale


@dataclasses.dataclass(frozen=True, slots=True)
class Fixed:
    name: str = "a"


@dataclasses.dataclass
class Point3(Point):
    z: int = 3

    def total(self) -> int:
        return self.x + self.y + self.z


class Pair(NamedTuple):
    left: int
    right: int = 5

    def total(self) -> int:
        return self.left + self.right


class Colour(enum.Enum):
    RED = 1
    BLUE = 2

    def text(self) -> str:
        return self.name.lower()


Plain = collections.namedtuple("Plain", "only")


def there(value: object) -> Any:
    """Return what another process of this Python makes of a value's class, having none of this module."""
    data, encoding, sourceless = dump_value(value)
    assert not sourceless
    return load_value(data, encoding)


def test_dataclasses_are_made_again() -> None:
    made = there((Point(1, scale=3), type("Holder", (), {"kind": Point3, "fixed": Fixed})))
    point, holder = made
    assert (point.x, point.y, point.rest, point.count) == (3, 2, [], 7)
    assert holder.kind(1).total() == 6
    assert holder.fixed("b").name == "b"


def test_results_leave_classes_alone_that_were_defined_here() -> None:
    method = Point3.total
    assert isinstance(there(Point3(1)), Point3)
    assert Point3.total is method


def test_tuples_with_names_and_enumerations() -> None:
    assert there(Pair(1)).total() == 6
    assert there(Plain(3)).only == 3
    assert there(Colour.BLUE).text() == "blue"


SCRIPT = f"""
import sys
sys.path.insert(0, {ROOT!r})
sys.dont_write_bytecode = False  # the second run finds the modules compiled
import first
sys.dont_write_bytecode = True
from swarm.serialization.serialize import dump_function

def f(x): return first.up(x)

data, sourceless = dump_function(f)
assert not sourceless
sys.stdout.buffer.write(data)
"""


def dumped(folder: Path) -> bytes:
    folder.mkdir()
    (folder / "first.py").write_text("import second\ndef up(x): return second.down(x + 2) if x < 3 else x\n")
    (folder / "second.py").write_text("import first\ndef down(x): return first.up(x - 1)\n")
    (folder / "job.py").write_text(SCRIPT)
    command = [sys.executable, "job.py"]
    return subprocess.run(command, cwd=folder, check=True, capture_output=True).stdout


def test_modules_that_refer_to_each_other_travel_and_equal_ones_give_equal_bytes(tmp_path: Path) -> None:
    data = dumped(tmp_path / "a")
    assert pickle.loads(data)(0) == 3
    assert dumped_again(tmp_path / "a") == data


def dumped_again(folder: Path) -> bytes:
    return subprocess.run([sys.executable, "job.py"], cwd=folder, check=True, capture_output=True).stdout


LIVES = f"""
import dataclasses, enum, sys
sys.path.insert(0, {ROOT!r})
from swarm.serialization.serialize import dump_function, leave_out_folder
leave_out_folder(sys.path[1])

@dataclasses.dataclass
class Row:
    x: int

class Kind(enum.Enum):
    A = 1

def made(step):
    class Inner(Row):
        def up(self): return self.x + step
    return Inner

kinds = [made(1), made(2)]
def f(): return [kind(Kind.A.value).up() for kind in kinds]
sys.stdout.buffer.write(dump_function(f)[0])
"""


def test_classes_of_a_script_are_equal_in_all_its_lives(tmp_path: Path) -> None:
    seen: list[bytes] = []
    for life in ("one", "two"):
        (tmp_path / life).mkdir()
        (tmp_path / life / "job.py").write_text(LIVES)
        environment = {**os.environ, "SWARM_JOB": "abc", "PYTHONHASHSEED": "0"}
        command = [sys.executable, "job.py"]
        done = subprocess.run(command, cwd=tmp_path / life, env=environment, check=True, capture_output=True)
        seen.append(done.stdout)
    assert seen[0] == seen[1]
    assert pickle.loads(seen[0])() == [2, 3]


def test_tracebacks_show_the_source_of_what_came_from_elsewhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "gone.py"
    seen: list[str] = []
    for text in ("1 / 0", "[][1]"):  # the second time the file was edited
        file.write_text(f"import os\n\ndef f():\n    # why\n    {text}\n")
        linecache.cache.pop(str(file), None)
        data, _ = dump_function(runpy.run_path(str(file), run_name="__main__")["f"])
        linecache.checkcache(str(file))
        file.unlink()
        linecache.checkcache(str(file))
        monkeypatch.setattr(sources, "_found", {})  # as in a process that did not send it
        with pytest.raises((ZeroDivisionError, IndexError)) as raised:
            pickle.loads(data)()
        seen.append("".join(traceback.format_exception(raised.value)))
    assert "line 5, in f\n    1 / 0\n" in seen[0]
    assert "line 5, in f\n    [][1]\n" in seen[1]


def test_functions_that_cut_arrive_as_they_were() -> None:
    """Python 3.14 has slices among the constants of their bytecode."""

    def cut(text: str) -> list[Any]:
        class Table:
            def __getitem__(self, place: object) -> object:
                return place

        return [text[1:3], text[::-1], Table()[1:, :2], [text[:2] for _ in range(1)]]

    data, _ = dump_function(cut)
    made = pickle.loads(data)
    assert made.__code__ == cut.__code__
    assert made("abcd") == cut("abcd")


def test_another_python_compiles_the_source(monkeypatch: pytest.MonkeyPatch) -> None:
    step = 2
    data, sourceless = dump_function(lambda x: x + step)
    assert not sourceless
    monkeypatch.setattr(by_value, "BYTECODE", "another")
    assert pickle.loads(data)(1) == 3


def test_a_function_without_source_says_so_in_another_python(monkeypatch: pytest.MonkeyPatch) -> None:
    space: dict[str, Any] = {"__name__": "__main__"}
    exec(compile("def lost(): return 1", "<typed>", "exec"), space)
    data, sourceless = dump_function(space["lost"])
    assert sourceless
    assert pickle.loads(data)() == 1
    monkeypatch.setattr(by_value, "BYTECODE", "cpython-399")
    with pytest.raises(
        SerializationError, match=r"'lost' of <typed> came without source.*this is cpython-399"
    ):
        pickle.loads(data)


def test_a_path_from_windows_arrives_as_a_path_of_this_system() -> None:
    assert make_path("WindowsPath", r"data\a.csv") == Path("data/a.csv")


def test_a_named_sentinel_stays_itself_in_another_process_and_on_its_way_back() -> None:
    missing = Sentinel("MISSING", repr="<missing>")
    data, encoding, _ = dump_value([missing] * 2)
    there = (
        "import copy, sys; from swarm.serialization.serialize import *; "
        f"a, b = load_value(sys.stdin.buffer.read(), {encoding}); "
        "sys.stdout.buffer.write(dump_value([a is b is copy.deepcopy(a), repr(a), a])[0])"
    )
    back = subprocess.check_output([sys.executable, "-c", there], input=data)
    assert load_value(back, encoding) == [True, "<missing>", missing]
