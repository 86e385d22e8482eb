"""What a function gets from the script besides its variables, and what its task reports in return."""

from __future__ import annotations

import pickle
from typing import Any, Final, NamedTuple

from swarm.state.generators import Draw
from swarm.state.loggers import LoggerState
from swarm.state.settings import Filter

RULES_MARK: Final = b"\x80\x05\x88\x88\x860B"
"""Begins a call that has `CallRules`. To pickle, they are bytes that it loads and drops."""
_SIZE_END: Final = len(RULES_MARK) + 4


class ScriptState(NamedTuple):
    """It travels behind a function.

    Attributes:
        loggers: by name.
        log_threshold: the argument of `logging.disable`.
        is_of_user: False for a function of swarm itself, such as an adapter's, which gets only `loggers`.
        is_attended: whether the script waits for the reports and the log records of tasks.
        settings: by module, the pickle of the values that differ from the defaults of `LIBRARIES`.
        assigned: by module, the pickles of the attributes that the script assigns, by their paths.
        seeds: by module, the state of its generator if the script has seeded that.
        unchanged, undrawn: empty, except in a detached graph of release 0.10.
    """

    loggers: dict[str, LoggerState]
    log_threshold: int
    is_of_user: bool
    is_attended: bool
    filters: list[Filter]
    settings: dict[str, bytes]
    assigned: dict[str, dict[str, bytes]]
    seeds: dict[str, Any]
    unchanged: dict[Any, str] = {}  # noqa: RUF012 - a default
    undrawn: dict[Any, str] = {}  # noqa: RUF012


class LibraryChange(NamedTuple):
    """A `swarm.state.library_changes.Change` in a module, its name for people, and its pickle, if any."""

    module: str
    name: str
    data: bytes


class GraphRules(NamedTuple):
    """It travels behind the `ScriptState`, where release 0.10 does not look.

    Attributes:
        is_graph: whether the names of tasks choose their random streams.
        is_checked: whether a task that changes the script's state has to run in the script.
        own: the variables that each worker has for itself.
        salt: tells the streams of graphs apart that have started from the same state.
        bases: for the digest of a generator's state, that of the state from which its streams follow.
        libraries: what the script has changed in them by calls.
    """

    is_graph: bool = False
    is_checked: bool = False
    own: tuple[str, ...] = ()
    salt: bytes = b""
    bases: tuple[tuple[bytes, bytes], ...] = ()
    libraries: tuple[LibraryChange, ...] = ()


class CallRules(NamedTuple):
    """What holds for one task. Generators are named by the digests of their states.

    Attributes:
        arguments: the positions and keywords of those that it must not change.
        own: the variables of its function that nothing else refers to.
        exact: the generators that go on from the script's state. Any other gives a stream of the task's own,
            except one among the arguments, which has to be `streamed` for that.
        salt: chooses those streams in place of the task's name.
    """

    arguments: tuple[int | str, ...] = ()
    own: tuple[str, ...] = ()
    exact: tuple[bytes, ...] = ()
    streamed: tuple[bytes, ...] = ()
    salt: bytes = b""

    def behind_function(self) -> CallRules:
        """Return those for `operator.call`, whose first argument is the function."""
        moved = [place + 1 if isinstance(place, int) else place for place in self.arguments]
        return self._replace(arguments=(0, *moved))

    def added_to(self, payload: bytes) -> bytes:
        """Return the bytes of a call that has these rules."""
        if self == NO_RULES:
            return payload
        data = pickle.dumps(tuple(self), 3)
        return RULES_MARK + len(data).to_bytes(4, "little") + data + pickle.POP + payload


NO_RULES: Final = CallRules()


def packed_rules(payload: bytes) -> bytes:
    """Return the bytes of the rules in those of a call, b"" if it has none."""
    if not payload.startswith(RULES_MARK):
        return b""
    return payload[_SIZE_END : _SIZE_END + int.from_bytes(payload[len(RULES_MARK) : _SIZE_END], "little")]


class Report(NamedTuple):
    """What a task has done that does not keep its result from leaving its node.

    Generators are named by their modules, or else by the hexadecimal digests of their states.

    Attributes:
        changed: variables; only release 0.10 lets such a task succeed.
        draws: from the generators that went on from the script's state.
        seeded, drawn_from: the generators that it has seeded, and has used as they were.
        streamed: the digests of those from whose streams it has drawn.
        loaded: the names of the variables that have gone from None to a model.

    All but `draws` is told only once for each function in an executor.
    """

    changed: list[Any]
    draws: dict[Any, Draw]
    seeded: list[str]
    drawn_from: list[str]
    streamed: tuple[bytes, ...] = ()
    loaded: tuple[str, ...] = ()
