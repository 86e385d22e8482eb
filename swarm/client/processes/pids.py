"""The mesh-wide id of a process, an actor or a program."""

from __future__ import annotations

import builtins
from dataclasses import dataclass

from swarm.core.errors import ConfigError
from swarm.core.ids import JOB_ID_SIZE, parse_short, short


@dataclass(frozen=True, order=True, slots=True, repr=False)
class Pid:
    """Names a process anywhere in its mesh, also across restarts. It can be pickled, compared and hashed.

    As text it is the id of the process's job, which `swarm logs` and `swarm actors stop` take.
    """

    bytes: builtins.bytes

    def __str__(self) -> str:
        return short(self.bytes)

    def __repr__(self) -> str:
        return f"<Pid {self}>"


def pid_bytes(given: object) -> bytes:
    """Return the id in a pid, in its text, or in something that has one as `pid`.

    Raises:
        ConfigError: it is none of these.
    """
    pid = getattr(given, "_swarm_pid", None) or getattr(given, "pid", given)
    if isinstance(pid, Pid):
        return pid.bytes
    try:
        return parse_short(pid if isinstance(pid, str) else "", JOB_ID_SIZE)
    except ValueError:
        raise ConfigError(f"{given!r} is no pid; use process.pid, own_pid() or parent_pid()") from None
