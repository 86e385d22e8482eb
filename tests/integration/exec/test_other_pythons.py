"""Functions of one Python run in another: with closures, classes and modules of their project, and back.

Needs another Python of a minor version that swarm supports, on the path or among pyenv's; the libraries that
executors need come from the Python that runs the tests, without their compiled parts.
"""

from __future__ import annotations

import importlib.util
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.netns.household_cache import python_of

OWN = f"{sys.version_info[0]}.{sys.version_info[1]}"
VERSIONS = ("3.11", "3.12", "3.13", "3.14", "3.15")
LIBRARIES = ("swarm", "cloudpickle", "msgpack")

PROJECT = {
    "tools_of_mine/__init__.py": "from tools_of_mine.areas import area\nUNIT = 'm²'\n",
    "tools_of_mine/areas.py": """
import abc, math
class Shape(abc.ABC):
    @abc.abstractmethod
    def area(self): ...
    def __lt__(self, other): return self.area() < other.area()
class Circle(Shape):
    def __init__(self, r): self.__r = r
    @property
    def r(self): return self.__r
    def area(self): return round(math.pi * self.r ** 2, 3)
    @classmethod
    def unit(cls): return cls(1)
    @staticmethod
    def name(): return "circle"
def area(shape): return shape.area()
""",
    "job.py": """
import collections, dataclasses, enum, functools, pathlib, pickle, re, subprocess, sys, typing
import tools_of_mine
from tools_of_mine.areas import Circle
from swarm.serialization.serialize import dump_call, dump_function, load_value

T = typing.TypeVar("T")

@dataclasses.dataclass(order=True)
class Point:
    x: int
    y: int | None = 0
    tags: list = dataclasses.field(default_factory=list, compare=False)
    kind: typing.ClassVar[str] = "point"
    def moved(self, dx): return dataclasses.replace(self, x=self.x + dx)

@dataclasses.dataclass(frozen=True)
class Named(typing.Generic[T]):
    größe: T
    point: Point = dataclasses.field(default_factory=lambda: Point(1))

class Row(typing.NamedTuple):
    left: int
    right: typing.Optional[str] = "r"
    def both(self): return f"{self.left}{self.right}"

class Colour(enum.Enum):
    RED = "r"
    BLUE = "b"
    @property
    def long(self): return self.name.title()

class Bits(enum.IntFlag):
    A = 1
    B = 2

class Trouble(Exception):
    def __init__(self, text, code): super().__init__(text, code); self.code = code

Plain = collections.namedtuple("Plain", "a b", defaults=[4])

def counted(function):
    @functools.wraps(function)
    def around(*args, **kwargs):
        return function(*args, **kwargs), len(args)
    return around

@functools.cache
def fib(n): return n if n < 2 else fib(n - 1) + fib(n - 2)

@functools.singledispatch
def said(value): return "something"

@said.register
def _(value: int): return "a number"

class Grid:
    __slots__ = ("rows", "__dict__")
    def __init__(self, rows): self.rows = rows
    @functools.cached_property
    def size(self): return len(self.rows)

class Walker(typing.Protocol):
    def walk(self): ...

class Keys(typing.TypedDict, total=False):
    size: typing.Required[int | None]
    tags: list[typing.Union[str, "Keys"]]

class MoreKeys(Keys):
    name: typing.Literal["a"] | None

class Limits:
    most: typing.Annotated[int | None, "m"] = 3

class Unit: pass

parent = super  # this and the repeated import change the method's bytecode since Python 3.12
class Words(list):
    def add(self):
        import re
        super().append(re.escape("a"))

def annotated(value: int | None = None) -> typing.Callable[[int], str] | None:
    @dataclasses.dataclass
    class Inner:
        unit: Unit | None = None
    hints = [typing.get_type_hints(one) for one in (annotated, Limits, Row, Inner)]
    keys = list(MoreKeys.__annotations__), MoreKeys.__required_keys__, Keys.__annotations__["size"]
    return hints, keys, repr(Inner()), dataclasses.fields(Point)[1].type, typing.Union[int, str]

class Traced:
    def __init__(self, function): functools.update_wrapper(self, function)
    def __call__(self, *args): return self.__wrapped__(*args)

@Traced
def halved(value: int, unit: Unit | None = None) -> float: return value / 2

class Scale:
    @Traced
    def double(value: int) -> "Scale": return 2 * value
    triple = functools.wraps(annotated)(functools.partial(int.__mul__, 3))

def fresh():
    @dataclasses.dataclass(slots=True)
    class Fresh:
        note: str | None
    return Fresh("a")

def even(n): return True if n == 0 else odd(n - 1)
def odd(n): return False if n == 0 else even(n - 1)

def main():
    seen = {"calls": 2}
    @counted
    def everything(point, circle, *, colour=Colour.RED, scale: "int" = 3):
        parts = [p * scale for p in range(seen["calls"])]
        big = max([circle, Circle.unit(), Circle(0.5)])
        try:
            raise Trouble("text", 7)
        except Trouble as error:
            code = error.code
        return {
            "point": point.moved(scale), "circle": circle, "row": Row(1), "both": Row(1, "x").both(),
            "colour": colour, "long": colour.long, "bits": Bits.A | Bits.B, "plain": Plain(3), "code": code,
            "named": Named(größe=2), "parts": parts, "even": even(10), "name": Circle.name(),
            "area": tools_of_mine.area(big), "unit": tools_of_mine.UNIT,
            "fib": fib(50), "said": (said(1), said("")), "grid": Grid([1, 2]), "size": Grid([1]).size,
            "path": pathlib.Path("a") / "b", "walker": Walker.__name__,
            "annotated": annotated(), "fresh": fresh(), "words": Words(),
            "wrapped": Scale.double(halved(Scale.__dict__["triple"](4))),
        }
    return everything

python, folder, call, result = sys.argv[1:]
arguments = ((Point(4, tags=["t"]), Circle(2)), {"colour": Colour.BLUE})
made = [dump_function(main()), dump_call(*arguments, len), dump_function(lambda x, y=2: x * y)]
assert not any(sourceless for _, sourceless in made), "all have source"
pickle.dump([data for data, _ in made], open(call, "wb"))
subprocess.run([python, "node.py", call, result], cwd=folder, check=True)
data, encoding, plain = pickle.load(open(result, "rb"))
assert type(load_value(*plain[0])) is re.error and load_value(*plain[1]) == int | None
(found, count), doubled = load_value(data, encoding)
assert found["annotated"] == annotated(), found["annotated"]
assert dataclasses.fields(found["fresh"])[0].type == str | None
assert (count, doubled, found["wrapped"]) == (2, 14, 12)
assert found["point"] == Point(7) and type(found["point"]) is Point and found["point"].tags == ["t"]
assert type(found["circle"]) is Circle and found["circle"].r == 2
assert found["row"] == (1, "r") and found["both"] == "1x" and found["plain"] == (3, 4)
assert found["colour"].value == "b" and found["long"] == "Blue" and found["bits"] == 3
assert found["named"].größe == 2 and found["parts"] == [0, 3] and found["even"] and found["code"] == 7
assert found["fib"] == 12586269025 and found["said"] == ("a number", "something")
assert type(found["grid"]) is Grid and found["grid"].rows == [1, 2] and found["size"] == 1
assert found["path"] == pathlib.Path("a/b") and found["walker"] == "Walker"
assert found["area"] == 12.566 and found["unit"] == "m²" and found["name"] == "circle"
""",
}

NODE = """
import pickle, re, sys
from swarm.serialization.serialize import dump_value, load_call, load_function_and_state
load_function = lambda data: load_function_and_state(data)[0]
function, call, other = pickle.load(open(sys.argv[1], "rb"))
args, kwargs = load_call(call, None)
data, encoding, sourceless = dump_value((load_function(function)(*args, **kwargs), load_function(other)(7)))
assert not sourceless, "what came with source goes on with it"
plain = [dump_value(value)[:2] for value in (re.error("bad"), int | None)]
pickle.dump((data, encoding, plain), open(sys.argv[2], "wb"))
"""


def run(python: str, libraries: Path, folder: Path, *words: str) -> None:
    environment = {
        **os.environ,
        "PYTHONPATH": str(libraries),
        "PYTHONUTF8": "0",
        "LC_ALL": "C",
    }
    done = subprocess.run(
        [python, *words],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr


@pytest.fixture
def libraries(tmp_path: Path) -> Path:
    folder = tmp_path / "libraries"
    folder.mkdir()
    for name in LIBRARIES:
        found = importlib.util.find_spec(name)
        assert found is not None
        assert found.origin is not None
        (folder / name).symlink_to(Path(found.origin).parent)
    return folder


def find(version: str) -> str:
    """Return an interpreter of a minor version that runs, "" for none."""
    pyenv = Path(os.environ.get("PYENV_ROOT") or Path.home() / ".pyenv")
    named = [shutil.which(f"python{version}"), *sorted(pyenv.glob(f"versions/{version}.*/bin/python"))]
    named.append(shutil.which(python_of(version)))
    for python in [str(one) for one in named if one]:
        if subprocess.run([python, "-c", ""], capture_output=True, timeout=20, check=False).returncode == 0:
            return python
    return ""


@pytest.mark.parametrize("version", [version for version in VERSIONS if version != OWN])
@pytest.mark.slow
def test_functions_and_results_travel_both_ways(tmp_path: Path, libraries: Path, version: str) -> None:
    other = find(version)
    if not other:
        pytest.skip(f"there is no Python {version} here")
    client, node = tmp_path / "client", tmp_path / "node"
    for name, text in PROJECT.items():
        (client / name).parent.mkdir(parents=True, exist_ok=True)
        (client / name).write_text(text, encoding="utf-8")
    node.mkdir()
    (node / "node.py").write_text(NODE)
    files = [str(tmp_path / "call"), str(tmp_path / "result")]
    for submitter, runner in ((sys.executable, other), (other, sys.executable)):
        run(submitter, libraries, client, "job.py", runner, str(node), *files)
