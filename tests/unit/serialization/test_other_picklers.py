"""Classes travel as before when another library has pickled and loaded them in this process."""

import subprocess
import sys

SCRIPT = """
import abc, dataclasses, enum, pickle, sys, typing
import cloudpickle as other
from swarm.serialization.serialize import dump_function

T = typing.TypeVar("T")
class Colour(enum.Enum):
    RED = 1
    def shout(self): return self.name
class Rights(enum.IntFlag):
    READ = 1
    WRITE = 2
class Pair(typing.NamedTuple):
    left: int
    right: int = 2
class Shape(abc.ABC):
    @abc.abstractmethod
    def area(self): ...
@dataclasses.dataclass(frozen=True, order=True)
class Square(Shape, typing.Generic[T]):
    side: int
    sides: typing.ClassVar[int] = 4
    tags: tuple = dataclasses.field(default_factory=tuple)
    def area(self): return self.side**2
@dataclasses.dataclass(slots=True)
class Row:
    number: int
    scale: dataclasses.InitVar[int] = 1
    names: list = dataclasses.field(default_factory=list, kw_only=True)
    def __post_init__(self, scale): self.number *= scale
@dataclasses.dataclass
class Wide(Row):
    more: int = 5
class Sized(typing.Protocol):
    def size(self): ...

def work():
    square = dataclasses.replace(Square(2), side=3)
    return (Colour(1).shout(), int(Rights(3)), Pair(1)._asdict(), square, square.area(), square < Square(4),
            dataclasses.asdict(Row(2, 3)), Wide(1), Sized.__name__)

print(work())
for _ in range(2):
    pickle.loads(other.dumps(work))
open(sys.argv[1], "wb").write(dump_function(work)[0])
"""
LOAD = "import pickle, sys; print(pickle.load(open(sys.argv[1], 'rb'))())"


def test_classes_after_a_round_trip(tmp_path):
    script, dumped = tmp_path / "script.py", tmp_path / "dumped"
    script.write_text(SCRIPT)
    here = subprocess.check_output([sys.executable, script, dumped])
    assert subprocess.check_output([sys.executable, "-c", LOAD, dumped]) == here
