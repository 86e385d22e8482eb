"""A function as it is at the moment of submission: pickled, with all that it can reach."""

from __future__ import annotations

import contextlib
import functools
import pickle
import sys
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from types import FunctionType
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias, final

from swarm.client.specs.parts import Data
from swarm.client.specs.pickling.capture import NO_STATE, Captured, capture
from swarm.client.specs.pickling.shared_arguments import NOT_SHARED, SharedArguments
from swarm.client.specs.sendable import checked_text
from swarm.client.specs.tasks import Preset, numbered
from swarm.core.errors import SerializationError
from swarm.serialization.labels import Labelled
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.sent_modules import SENT, SentModules, assignments
from swarm.serialization.serialize import (
    ALL_PARTS,
    ReferenceInside,
    dump_call,
    dump_function,
    function_fingerprint,
    function_name,
    function_witness,
    no_input,
    with_folder,
    with_state,
)
from swarm.state.generators import may_have_generator
from swarm.state.script_state import GraphRules
from swarm.wire.messages import ENCODING_PICKLE

if TYPE_CHECKING:
    from swarm.serialization.caching.witness import Witness
    from swarm.serialization.shared_parts import Objects

CACHE_BYTES_MAX: Final = 4 * 1024 * 1024
"""Of the pickles that are kept for functions which are submitted again unchanged."""
_ENTRY_BYTES: Final = 500
_END_OF_NAME: Final = pickle.STACK_GLOBAL + pickle.MEMOIZE + pickle.STOP
"""How the pickle of something ends that is imported where it is loaded."""
_WITNESSED_MAX: Final = 64
_CACHED: Final = type(functools.lru_cache(len))
_EXTENDED_BYTES_MAX: Final = 64 * 1024
"""A larger function takes no definitions along: it would be pickled again for each call."""

_Setting: TypeAlias = tuple[Captured, str, SentModules | None, int]
"""What the bytes of a function depend on besides itself: the script's state, its folder, the sent modules."""
_folder: Final = ContextVar("folder", default="")


class Snapshot(NamedTuple):
    """A pickled function.

    Attributes:
        data: its bytes; None if it captures a future, and so has to travel among the arguments.
        python: which Pythons can load it, "" for all.
        is_constant: nothing in it can be changed in place.
        has_functions: whether, if so, functions that travel by value are in it.
        state: that of the script, which is behind it in `data`.
        has_generator: False if no random generator is in it.
    """

    data: Data | None
    python: str
    is_constant: bool = False
    has_functions: bool = False
    state: Captured = NO_STATE
    has_generator: bool = False


class Sharing(NamedTuple):
    """A function pickled with its parts; see `swarm.serialization.shared_parts`.

    Attributes:
        parts: the list of them.
        ids: what stands for each in a call.
    """

    snapshot: Snapshot
    parts: list[object]
    ids: dict[int, int]

    def part_of(self, item: object) -> int | None:
        """Return what stands for an object in a call, None if it is no part."""
        return self.ids.get(id(item))


@final
class Definitions:
    """Collects the functions and classes that would travel by value inside the arguments of one call.

    They become parts of the call's function instead, which is sent once and stays loaded in executors.

    Args:
        snapshots, function, outputs: as for `Snapshots.take`.
        data: the bytes that it has returned.
    """

    def __init__(
        self, snapshots: Snapshots, function: Callable[..., Any], outputs: tuple[str, ...], data: bytes
    ) -> None:
        self.parts: list[object] = []
        self._ids: dict[int, int] = {}
        self._snapshots, self._function, self._outputs, self._data = snapshots, function, outputs, data

    def part_of(self, item: Any) -> int | None:
        """Return what stands for an object in the call, None if it is pickled as usual."""
        if not callable(item) or len(self._data) > _EXTENDED_BYTES_MAX:
            return None
        if id(item) not in self._ids and self._is_definition(item):
            self._ids[id(item)] = ALL_PARTS - 1 - len(self.parts)
            self.parts.append(item)
        return self._ids.get(id(item))

    def inside(self, value: object) -> list[object]:
        """Return what would be collected from one argument, which holds no reference."""

        def search() -> list[object]:
            found = Definitions(self._snapshots, self._function, self._outputs, self._data)
            dump_call((value,), {}, no_input, found.part_of)
            return found.parts

        return self._snapshots.shared().once(value, self._data, search)

    def with_function(self, arguments: Sequence[object]) -> Sharing | None:
        """Return the function with what was collected, None if that is nothing or has to stay in the call.

        It has to if it captures a future, cannot be pickled, or has an object in common with the arguments.
        """
        if not self.parts:
            return None
        from swarm.serialization.shared_parts import WithParts, candidates_of  # need cloudpickle

        candidates = candidates_of(tuple(self.parts))
        # A bound method among the arguments finds its function in its class again.
        inner = {
            key for key, item in candidates.items() if type(item) is not FunctionType or _is_closure(item)
        }
        inner -= self._ids.keys()
        if inner and self._snapshots.shared().hold_any(arguments, inner):
            return None
        whole = WithParts(_labelled(self._function, self._outputs), self.parts)
        try:
            snapshot = self._snapshots.take(whole, (), None)
        except SerializationError:
            return None
        if snapshot.data is None:
            return None
        return Sharing(snapshot, self.parts, {**self._ids, id(self.parts): ALL_PARTS})

    def _is_definition(self, item: Any) -> bool:
        if type(item) not in (FunctionType, _CACHED) and not isinstance(item, type):
            return False
        LOCAL_MODULES.names()
        if not LOCAL_MODULES.is_local(str(item.__module__)):
            return False
        if isinstance(item, type):  # else a function would load its model once for each class of argument
            return not LOCAL_MODULES.are_named_in(self._data)
        return type(item) is _CACHED or not _is_closure(item)


@final
class _Taken:
    """What a batch knows of a function; it keeps the function, so that no other gets its id."""

    __slots__ = ("candidates", "function", "sharing", "snapshot")

    def __init__(self, function: object, snapshot: Snapshot) -> None:
        self.function, self.snapshot = function, snapshot
        self.candidates: Objects | None = None
        self.sharing: Sharing | None = None


Batch: TypeAlias = dict[tuple[int, tuple[str, ...]], _Taken]
"""The snapshots of one submission of many calls, such as a map or a graph: each function is pickled once."""


@final
class LazyBatch(Batch):
    """A batch between whose calls the user's code runs, and may change what is in the next arguments."""


@final
class Snapshots:
    """Pickles the functions of one job; safe in any thread.

    Attributes:
        shows_output: whether what tasks print appears here, so that they may print log records too.
        is_attended: as in `ScriptState`.
        rules: of the job; set before the first function is taken.
    """

    def __init__(self, shows_output: bool = False, is_attended: bool = True) -> None:
        self.shows_output = shows_output
        self.is_attended = is_attended
        self._recent: dict[object, Snapshot] = {}
        self._size = 0
        self.rules = GraphRules()
        self._with_rules = (NO_STATE, NO_STATE)  # the last state, and what is sent for it
        self._witnessed: dict[int, tuple[object, Witness, Snapshot]] = {}  # by the `id` of the code
        self._shared: dict[SentModules | None, SharedArguments] | None = None

    @contextlib.contextmanager
    def sharing_arguments(self) -> Iterator[None]:
        """Remember the arguments of the calls inside the block, between which no user's code may run."""
        self._shared = {}
        try:
            yield
        finally:
            self._shared = None

    def shared(self) -> SharedArguments:
        """Return what is remembered for the next call."""
        if self._shared is None:
            return NOT_SHARED
        sent = SENT.get()
        if sent not in self._shared:
            self._shared[sent] = SharedArguments(is_on=True)
        return self._shared[sent]

    def forget(self, batch: Batch | None) -> None:
        """Have the functions of a batch and the shared arguments pickled anew."""
        if batch:
            batch.clear()
        if self._shared:
            self._shared.clear()

    def take(self, function: Callable[..., Any], outputs: tuple[str, ...], batch: Batch | None) -> Snapshot:
        """Return a function as it is now, or as it was when the batch first met it.

        Raises:
            SerializationError: it cannot travel.
            ConfigError: its name is no UTF-8 text.
        """
        if isinstance(function, Preset):
            function = function.function
        if batch is None:
            return self._take(function, outputs)
        key = (id(function), outputs)
        if key not in batch:
            batch[key] = _Taken(function, self._take(function, outputs))
        return batch[key].snapshot

    def sharing(
        self,
        function: Callable[..., Any],
        outputs: tuple[str, ...],
        batch: Batch | None,
        arguments: Sequence[object],
    ) -> Sharing | None:
        """Return a function that was just taken with its parts, None if none of them is in the arguments."""
        from swarm.serialization.shared_parts import candidates_of, with_parts  # need cloudpickle

        taken = _Taken(function, Snapshot(None, "")) if batch is None else batch[id(function), outputs]
        candidates = taken.candidates = taken.candidates or candidates_of(function)
        if not candidates or not self.shared().hold_any(arguments, candidates.keys()):
            return None
        if taken.sharing is None or isinstance(batch, LazyBatch):
            whole, ids = with_parts(_labelled(function, outputs), candidates)
            content, python = dump_function(whole)
            data = Data(
                _completed(content, self._setting(function)), ENCODING_PICKLE, function_name(function)
            )
            taken.sharing = Sharing(Snapshot(data, python), whole.parts, ids)
        return taken.sharing

    def _setting(self, function: Any) -> _Setting:
        if type(function) is not FunctionType:
            function = _innermost(function)
        module = str(getattr(function, "__module__", ""))
        if not module.startswith("swarm."):
            state = capture(True, self.is_attended)
            if (last := self._with_rules)[0] is not state:
                last = self._with_rules = state, state.with_rules(self.rules)
            state = last[1]
        elif self.shows_output and not module.startswith("swarm.pools."):  # which bring a state of their own
            state = capture(False, False)
        else:
            state = NO_STATE
        return state, _folder.get(), SENT.get(), assignments[0]

    def _take(self, function: Callable[..., Any], outputs: tuple[str, ...]) -> Snapshot:
        setting = self._setting(function)
        if type(function) is not FunctionType:
            return self._pickled(function, outputs, setting)
        key, context = id(function.__code__), (outputs, setting, len(sys.modules))
        known = self._witnessed.get(key)
        if known is not None and known[0] == context and known[1].holds(function):
            return known[2]
        self._witnessed.pop(key, None)
        witness = function_witness(function)
        snapshot = self._pickled(function, outputs, setting)
        is_small = snapshot.data is not None and len(snapshot.data.data) <= _EXTENDED_BYTES_MAX
        if witness is not None and is_small and witness.holds(function):  # no thread changed it meanwhile
            if len(self._witnessed) >= _WITNESSED_MAX:
                self._witnessed.clear()
            snapshot = snapshot._replace(is_constant=True, has_functions=witness.has_functions)
            self._witnessed[key] = (context, witness, snapshot)
        return snapshot

    def _pickled(self, function: Callable[..., Any], outputs: tuple[str, ...], setting: _Setting) -> Snapshot:
        before = function_fingerprint(function)
        known = self._recent.get((before, outputs, setting))
        if known is not None:
            return known
        name = checked_text(function_name(function), "the function's name")
        try:
            content, python = dump_function(_labelled(function, outputs))
        except ReferenceInside:
            return Snapshot(None, "")
        data = Data(_completed(content, setting), ENCODING_PICKLE, name)
        is_named = content.endswith(_END_OF_NAME)
        snapshot = Snapshot(data, python, is_named, False, setting[0], may_have_generator(content))
        if before is not None and function_fingerprint(function) == before:  # no thread changed it meanwhile
            self._size += len(content) + _ENTRY_BYTES
            if self._size > CACHE_BYTES_MAX:
                self._recent, self._size = {}, 0
            else:
                self._recent[before, outputs, setting] = snapshot
        return snapshot


@contextlib.contextmanager
def running_in(folder: str) -> Iterator[None]:
    """Have the functions that this thread submits inside the block run in a folder; "" is the task's own."""
    token = _folder.set(folder)
    try:
        yield
    finally:
        _folder.reset(token)


def _completed(content: bytes, setting: _Setting) -> bytes:
    return with_folder(with_state(content, setting[0].data), setting[1])


def _is_closure(function: Any) -> bool:
    """Return whether a function is a lambda or a nested one, which may differ from call to call."""
    return "<" in function.__qualname__


def _labelled(function: Callable[..., Any], outputs: tuple[str, ...]) -> Callable[..., Any]:
    return Labelled(function, outputs) if outputs and outputs != numbered(len(outputs)) else function


def _innermost(function: object) -> object:
    while type(function) is not FunctionType and (inner := _inside(function)) is not None:
        function = inner
    return function


def _inside(function: object) -> object:
    """Return the callable in a partial, in `WithParts` or in `Labelled`; None for any other."""
    if isinstance(function, Labelled):
        return function.function
    is_wrapper = isinstance(function, functools.partial) or type(function).__name__ == "WithParts"
    return getattr(function, "func", None) if is_wrapper else None
