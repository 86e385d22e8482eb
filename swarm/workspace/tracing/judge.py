"""Decides whether what work has done on a node is known to mean the same at home. It does no I/O.

=====================  ====================================================================================
Fact of a `Trace`      Allowed
=====================  ====================================================================================
A child has ended      With 0 or by SIGPIPE. With a status that home has confirmed for that build, if the
                       work has deleted and replaced nothing. A command's Python worker, by SIGTERM
A child is left alive  A command's Python worker
A program is missing   If home lacks it too
A denied permission    For the system's descriptions of the machine and its caches, a terminal, and bytecode
A system call          Those of `swarm.workspace.tracing.system_calls`, and those that the tracer follows
A probe of an import   Always
=====================  ====================================================================================

Everything else is a doubt. What follows from one is up to the caller. Untraced work has no facts, and so no
doubts: see `Trace.is_complete`.
"""

from __future__ import annotations

from collections.abc import Container
from typing import Final, NamedTuple

from swarm.workspace.tracing.trace import HARD_LINKS, Child, Trace

_SIGINT, _SIGPIPE, _SIGTERM = 2, 13, 15  # of Linux, whatever system judges
_FAULTS: Final = (4, 6, 7, 8, 11)
"""SIGILL, SIGABRT, SIGBUS, SIGFPE and SIGSEGV. Any other signal may be the work's own, as for a timeout."""
_GOOD_ENDS: Final = (0, -_SIGPIPE, 128 + _SIGPIPE)
_GOOD_ENDS_OF_WORKERS: Final = (*_GOOD_ENDS, -_SIGTERM, None)
_MAY_BE_DENIED: Final = (
    "/proc/",
    "/sys/",
    "/dev/tty/",
    "/dev/__properties__/",
    "/linkerconfig/",
    "/var/cache/",
    "/tmp/hsperfdata_",  # noqa: S108 - the statistics of Java
)
_BYTECODE: Final = "__pycache__"

MISSING: Final = "missing"
FAILED: Final = "failed"
DENIED: Final = "denied"
LEFT_ALIVE: Final = "left_alive"
UNKNOWN_CALL: Final = "unknown_call"
OUTSIDE: Final = "outside"


class Doubt(NamedTuple):
    """A reason not to believe some work. It is hashable, and has only text and numbers.

    Attributes:
        kind: `MISSING`, `FAILED`, `DENIED`, `LEFT_ALIVE`, `UNKNOWN_CALL` or `OUTSIDE`.
        subject: the name of the program or system call, or the path.
        build, status: of a program that has failed.
    """

    kind: str
    subject: str
    build: str = ""
    status: int = 0

    @property
    def is_crash(self) -> bool:
        """Whether a program could not be loaded or was killed, rather than exited or asked to stop."""
        return self.status in (126, 127) or (self.status < 0 and -self.status not in (_SIGINT, _SIGTERM))

    @property
    def text(self) -> str:
        """A clause for the user, which "on NODE" can follow."""
        end = f"exited with {self.status}" if self.status > 0 else f"was killed by signal {-self.status}"
        return {
            MISSING: f"the program {self.subject!r} is missing",
            FAILED: f"{self.subject!r} {end}",
            DENIED: f"permission for {self.subject!r} was denied",
            LEFT_ALIVE: f"{self.subject!r} was left running",
            OUTSIDE: f"{self.subject!r} differs from yours",
        }.get(self.kind, f"the system call {self.subject} was used")


def judge(
    trace: Trace, absent_at_home: Container[str] = (), confirmed: Container[Doubt] = ()
) -> tuple[Doubt, ...]:
    """Return the doubts about some work, the likeliest cause first. Work without any is clean.

    Args:
        trace: of the work.
        absent_at_home: the names in `Trace.missing` that home is known to lack too.
        confirmed: the `FAILED` doubts that home has confirmed for a few inputs, and never contradicted.
    """
    odd = [one for one in trace.children if not _has_ended_well(one)]
    failures = [Doubt(FAILED, one.program.name, one.program.build, one.status) for one in odd if one.status]
    doubts = [
        *[Doubt(OUTSIDE, path) for path in trace.outside],
        *[Doubt(MISSING, one.name) for one in trace.missing if one.name not in absent_at_home],
        *[Doubt(DENIED, path) for path in trace.denied if not _may_be_denied(path)],
        *[one for one in failures if trace.replaced or one not in confirmed],
        *[Doubt(LEFT_ALIVE, one.program.name) for one in odd if one.status is None],
        *[Doubt(UNKNOWN_CALL, name) for name in trace.unknown_calls],
    ]
    return tuple(dict.fromkeys(doubts))


def unstarted(trace: Trace) -> list[str]:
    """Return the programs that the work could not start."""
    names = [one.name for one in trace.missing if one.was_tried]
    if HARD_LINKS in trace.denied and not all(map(_has_ended_well, trace.children)):
        names.append("ln")  # a phone has that program, but it cannot work there
    return names


def crashes(trace: Trace) -> list[Doubt]:
    """Return the doubts about programs that have crashed, or whose libraries could not be loaded."""
    ends = [-signal for signal in _FAULTS]
    if not any([one.was_tried for one in trace.missing]):  # for which `env` and shells exit with 127
        ends.append(127)
    return [one for one in judge(trace) if one.status in ends]


def _has_ended_well(child: Child) -> bool:
    return child.status in (_GOOD_ENDS_OF_WORKERS if child.is_worker else _GOOD_ENDS)


def _may_be_denied(path: str) -> bool:
    return f"{path}/".startswith(_MAY_BE_DENIED) or _BYTECODE in path.split("/")
