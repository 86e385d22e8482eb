"""What a process asks for, in Constellation's units."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Any, ClassVar, Final, Self

from swarm.adapter import size_bytes
from swarm.errors import ConfigError

CORE: Final = 65_536


class _Amount(int):
    """A whole number that stays one when it is multiplied or divided, as in Rust."""

    def __mul__(self, factor: float) -> Self:
        return type(self)(int(self) * factor)

    __rmul__ = __mul__

    def __truediv__(self, divisor: float) -> Self:
        return type(self)(int(self) // divisor)


class Cpu(_Amount):
    """A share of a core in 65,536ths: ``Cpu.CORE / 4``."""

    CORE: ClassVar[Cpu]


class Mem(_Amount):
    """Bytes of memory: ``20 * Mem.MIB``."""

    B: ClassVar[Mem]
    KIB: ClassVar[Mem]
    MIB: ClassVar[Mem]
    GIB: ClassVar[Mem]


Cpu.CORE = Cpu(CORE)
Mem.B, Mem.KIB, Mem.MIB, Mem.GIB = [Mem(1024**power) for power in range(4)]


@dataclass(frozen=True, init=False)
class Resources:
    """The memory and the share of a core that a process reserves and is limited to.

    Args:
        mem: bytes, or a size such as ``"20 MiB"``.
        cpu: as an int, 65,536ths of a core; as a float, cores.

    Raises:
        ConfigError: names the faulty value.
    """

    mem: int
    cpu: int

    def __init__(self, mem: int | str = 100 * 1024**2, cpu: object = CORE // 16) -> None:
        if isinstance(cpu, bool) or not isinstance(cpu, (int, float)) or not 0 <= cpu < math.inf:
            raise ConfigError(f"cpu is a share of a core such as 0.25 or Cpu.CORE / 4, not {cpu!r}")
        object.__setattr__(self, "mem", int(size_bytes(mem, "mem")))
        object.__setattr__(self, "cpu", int(cpu * CORE if isinstance(cpu, float) else cpu))

    @classmethod
    def default(cls) -> Resources:
        """Return 100 MiB and 1/16 of a core."""
        return cls()

    def options(self) -> dict[str, Any]:
        """Return the same as options of swarm."""
        return {"cpus": self.cpu / CORE, "memory": self.mem}


RESOURCES_DEFAULT: Final = Resources()
