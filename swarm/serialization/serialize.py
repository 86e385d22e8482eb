"""How functions, arguments and results become bytes and back, on clients and in executors.

Plain pickle (protocol 5) where it suffices; by value (`swarm.serialization.by_value`) where something was
defined in ``__main__``, in a module that is not installed (`swarm.serialization.modules.local_modules`), or
cannot be pickled by reference at all. Functions that travel by value bring their source, so that every Python
can run them. Where there is none, only nodes of the same minor version can, and callers are told so.

A call is the pickle of ``(args, kwargs)``; whatever in it stands for the result of another task is a
pickle persistent id: `InputId`, the position of that result among the task's inputs. Most calls hold no such
thing and nothing of the user's own: they go through the C pickler once and are done.

Light on purpose: cloudpickle is imported when it is first needed.
"""

from __future__ import annotations

import contextlib
import functools
import io
import os
import pickle
import struct
import sys
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final

from swarm.core.errors import SerializationError, SwarmError
from swarm.serialization.buffers import Buffers, Nowhere, Piece, load_copied, load_mapped
from swarm.serialization.labels import Labelled
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.modules.needed_modules import with_needs
from swarm.serialization.pickle_errors import explain, explain_call
from swarm.serialization.private_maps import SIZE_MIN, MappingUnpickler
from swarm.wire.messages import (
    ENCODING_BUFFERS,
    ENCODING_DIRECTORY,
    ENCODING_PICKLE,
    ENCODING_RAW,
    ENCODING_RECORDS,
    ENCODING_SLICE,
    ENCODING_SLICES,
)
from swarm.wire.slices import slices_untrusted

if TYPE_CHECKING:
    from swarm.serialization.caching.repeated_values import RepeatedValues
    from swarm.serialization.caching.stable_digests import Fingerprints
    from swarm.serialization.caching.witness import Witness

PROTOCOL: Final = 5
"""The pickle protocol; every supported Python reads it."""
RECORDS_HEAD: Final = struct.Struct("<QB")
"""Size and encoding of a batch of records."""

_GLOBAL_OPCODE: Final = b"\x93"
_COPIED: Final = (b"\x06Random\x94", b"__randomstate_ctor", b"\x06object\x94\x93\x94)")
"""Plain pickle has copied what may have to stay itself: a generator of random numbers, an ``object()``."""
_FOLDER_END: Final = b"/"
"""No pickle ends so."""
_NO_LEVELS: Final = pickle.dumps((), PROTOCOL)
"""Stands where releases before 0.10 have the levels of loggers."""
_END_SIZE_BYTES: Final = 512
"""So much of each end of a plain pickle is searched for that: all of it would slow arrays down."""
_FINGERPRINTED_SIZE_MAX: Final = 256 * 1024
_SCALARS: Final = frozenset([int, float, bool, str, type(None)])

_own_folder: list[str] = []
_fingerprint: list[Callable[[object, int], bytes | None]] = []
_witness: list[Callable[[object], Witness | None]] = []
_reducer: Final[ContextVar[Callable[[Any], Any] | None]] = ContextVar("reducer", default=None)


class Reference:
    """Something that stands for the result of a task: futures, tasks not yet submitted, nodes of a graph.

    Refuses to be pickled, which is how :func:`dump_plain_call` notices that there is one.
    """

    __slots__ = ()

    def __reduce_ex__(self, protocol: object) -> Any:
        raise ReferenceInside(
            f"a {type(self).__name__} can be an argument of a task, but cannot be pickled by itself; "
            f"pickle its result()"
        )


class ReferenceInside(SerializationError):
    """Pickling met a :class:`Reference` where none can be."""


class FileOf(Reference):
    """In the arguments of a call: the result that another reference stands for, as a file.

    Attributes:
        source: the other reference.
        is_writable: the file is a copy that the function may change. None: it may not, and gets small bytes
            as they are, which saves making a file.
    """

    __slots__ = ("is_writable", "source")

    def __init__(self, source: Reference, is_writable: bool | None) -> None:
        self.source: Final = source
        self.is_writable: Final = is_writable

    def __repr__(self) -> str:
        return f"<file of {self.source!r}>"


InputOf = Callable[[Reference], Any]
"""Returns the position among the task's inputs of what a reference stands for; must answer alike twice."""

InputId = int | tuple[int, bool | None] | tuple[int, int, None]
"""Stands for an input in the pickle of a call: its position, and for a file also whether it is writable.
A group is the position of its first member, their number, and None.
Numbers below 0 stand for parts of the function (`swarm.serialization.shared_parts`)."""
ALL_PARTS: Final = -1
PartOf = Callable[[object], int | None] | None
"""Returns such a number for an object that the function brings, else None."""

_IdOf = Callable[[object], InputId | None]
LoadInput = Callable[[InputId], object]
"""Returns the value of an input, or the path of its file."""


# To bytes


@contextlib.contextmanager
def reducing(reducer: Callable[[Any], Any]) -> Iterator[None]:
    """Inside the block, ask `reducer` first how to pickle each object of a function, argument or value.

    It answers as `pickle.Pickler.reducer_override` does. Other threads and other picklers are not affected.
    """
    token = _reducer.set(reducer)
    try:
        yield
    finally:
        _reducer.reset(token)


def dump_plain_call(args: tuple[object, ...], kwargs: dict[str, object]) -> bytes | None:
    """Return the bytes of a call's arguments, None when plain pickle does not suffice."""
    try:
        data = _dump_plain((args, kwargs), _refuse_read_only)
    except Exception:  # pickling runs the user's code; the long way says what is wrong
        return None
    if _GLOBAL_OPCODE not in data:
        return data
    if b"swarm.fs." in data:  # handles of the mesh's files say where the call should run, on the long way
        return None
    return data if _is_universal(data) else None


def dump_call(
    args: tuple[object, ...], kwargs: dict[str, object], input_of: InputOf, parts: PartOf = None
) -> tuple[bytes, str]:
    """Return the bytes of a call's arguments, and the Pythons that can load them.

    The latter is a value of the option `python`; see `swarm.serialization.source.python_needs`.

    Args:
        args: positional arguments, with references anywhere inside.
        kwargs: named ones, likewise.
        input_of: gives the position among the task's inputs for a reference.
        parts: objects that the function brings.

    Raises:
        SerializationError: says which argument cannot be sent and why.
        GraphError: whatever `input_of` raises about a reference.
    """
    call = (args, kwargs)
    try:
        data = _dump_plain(call, _refuse_read_only, _persistent_ids(input_of, parts))
    except SwarmError:
        raise
    except Exception:  # pickling runs the user's code; by value may work where by name did not
        data = b""
    if data and _is_universal(data):
        return data, ""
    try:
        return _dump_by_value(call, input_of, None, parts)
    except SwarmError:
        raise
    except Exception as error:  # likewise; told below in words
        raise SerializationError(explain_call(args, kwargs, error, _dump_any)) from error


def dump_value(value: object, what: str = "the value") -> tuple[bytes, int, str]:
    """Return a value without references as (bytes, encoding, the Pythons that can load it).

    Args:
        value: what a task returned, or what a client stores; bytes stay as they are.
        what: how an error calls it.

    Raises:
        SerializationError: it cannot travel, or holds a reference; names what in it is why.
    """
    pieces, encoding, python = dump_pieces(value, what)
    data = pieces[0] if len(pieces) == 1 else b"".join(pieces)
    assert isinstance(data, bytes), "a single piece is no buffer of the value"
    return data, encoding, python


def dump_pieces(value: object, what: str) -> tuple[Sequence[Piece], int, str]:
    """Do what :func:`dump_value` does, with the bytes in pieces: large buffers are not copied."""
    if type(value) is bytes:
        return [value], ENCODING_RAW, ""
    if type(value) in _SCALARS:
        return [pickle.dumps(value, PROTOCOL)], ENCODING_PICKLE, ""
    buffers = Buffers()
    data, python = _dump_tables(value, buffers) or _dump(value, what, buffers)
    if buffers.views:
        return buffers.pieces(data), ENCODING_BUFFERS, python
    return [data], ENCODING_PICKLE, python


def dump_function(function: Callable[..., object]) -> tuple[bytes, str]:
    """Return the bytes of a callable, and the Pythons that can load them.

    Raises:
        ReferenceInside: it captures one; as an argument of a call it may.
        SerializationError: names the captured variable that is to blame where it can be found.
    """
    if not callable(function):
        raise SerializationError(
            f"{function!r} is not callable; submit(function, *args) takes a function first"
        )
    from swarm.serialization.sent_modules import GRAPH, with_received_variables  # it loads hashlib

    name = function_name(function.function if isinstance(function, Labelled) else function)
    graph = GRAPH.get()
    whole = with_received_variables(function)
    if graph is not None:
        whole = graph.with_variables(whole)
    try:
        return _dump(whole, f"function {name!r}")
    except ReferenceInside:
        raise ReferenceInside(
            f"function {name!r} captures a future; pass it as an argument instead"
        ) from None
    except SerializationError as error:
        why = error if whole is function else explain(function, f"function {name!r}", _dump_any)
        raise SerializationError(f"{why}; create such things inside the function") from error.__cause__


def pickled_objects(function: object) -> dict[int, tuple[int, object]]:
    """Return the objects that travel with a function that :func:`dump_function` takes, as pickle's memo."""
    pickler = _by_value_pickler(Nowhere(), no_input, None, None)
    pickler.dump(function)
    return dict(pickler.memo.copy())


def function_fingerprint(function: object) -> tuple[bytes, int] | None:
    """Return a value that is equal only if :func:`dump_function` would give the same function again.

    None if that cannot be told, or not much sooner than by pickling it.
    """
    if not _fingerprint or _reducer.get():  # nothing has travelled by value, and plain pickle is as quick
        return None
    LOCAL_MODULES.names()
    found = _fingerprint[0](function, _FINGERPRINTED_SIZE_MAX)
    return None if found is None else (found, len(sys.modules))  # imported submodules travel too


def stable_digest(
    value: object,
    input_of: InputOf,
    by_use: bool = False,
    named: dict[str, object] | None = None,
    repeated: RepeatedValues | None = None,
) -> bytes:
    """Return a digest of a value that is equal in any Python, folder and hash seed; b"" if it has none.

    It covers what would travel with the value. A reference counts by what `input_of` returns for it. For
    the other arguments, see `Fingerprints`.
    """
    try:
        return stable_fingerprints(input_of, by_use, named, repeated).of(value)
    except Exception:  # pickling runs the user's code; whoever pickles it in earnest reports the error
        return b""


def stable_fingerprints(
    input_of: InputOf,
    by_use: bool = False,
    named: dict[str, object] | None = None,
    repeated: RepeatedValues | None = None,
) -> Fingerprints:
    """Return what makes the digests of :func:`stable_digest`."""
    from swarm.serialization.caching.stable_digests import WITH_MODULES, Fingerprints  # slow

    id_of, reducer = _persistent_ids(input_of, None), _reducer.get()

    def reduce(item: object) -> Any:
        if (position := id_of(item)) is not None:
            return Reference, (position,)
        return NotImplemented if reducer is None else reducer(item)

    root = "".join(_own_folder).rstrip("/")
    return Fingerprints(
        root, WITH_MODULES, reduce, across_edits=True, by_use=by_use, named=named, repeated=repeated
    )


def digest_by_name(value: object) -> bytes:
    """Return a digest of a value in which functions and classes count by their names; b"" if it has none."""
    from swarm.serialization.caching.stable_digests import BY_NAME, Fingerprints  # slow

    root = "".join(_own_folder).rstrip("/")
    try:
        return Fingerprints(root, BY_NAME, _reducer.get(), across_edits=True, by_use=True).of(value)
    except Exception:  # as above
        return b""


def function_witness(function: object) -> Witness | None:
    """Return a quicker proof than the fingerprint that a function is unchanged, None if it has none.

    It says nothing of submodules that are imported later.
    """
    LOCAL_MODULES.names()
    return _witness[0](function) if _witness and not _reducer.get() else None


def dump_portable(value: object, what: str) -> bytes:
    """Return one pickle of a value, for any node; raises as :func:`dump_value`."""
    return _dump(value, what)[0]


def with_state(function: bytes, state: bytes) -> bytes:
    """Return the bytes of a function with a pickled `ScriptState` behind them, where pickle ignores it."""
    return function + _NO_LEVELS + state if state else function


def with_folder(function: bytes, folder: str) -> bytes:
    """Return the bytes of a function with the folder that it runs in behind them; "" adds nothing."""
    path = os.fsencode(folder)
    return function + path + len(path).to_bytes(4) + _FOLDER_END if folder else function


def split_folder(data: bytes) -> tuple[bytes, str]:
    """Return the arguments of :func:`with_folder`."""
    if not data.endswith(_FOLDER_END):
        return data, ""
    start = -5 - int.from_bytes(data[-5:-1])
    return data[:start], os.fsdecode(data[start:-5])


def function_name(function: object) -> str:
    """Return what people call a callable."""
    name = getattr(function, "__name__", None)
    if not name and hasattr(function, "func"):
        name = getattr(function.func, "__name__", None)
    return str(name or type(function).__name__)


def leave_out_folder(folder: str) -> None:
    """Write the names of files in a folder without it from now on.

    For scripts in scratch folders: what they pickle by value is then the same wherever they run.
    """
    _own_folder[:] = [folder.rstrip("/") + "/"]


def take_as_installed(folder: Path) -> None:
    """Send what modules of a folder define by its name from now on: whoever gets it has them too."""
    LOCAL_MODULES.take_as_installed(folder)


def prepare() -> None:
    """Load what by-value pickling needs and look at all modules: before a fork, so that it is done once."""
    _by_value_class()
    LOCAL_MODULES.names()


def _dump(value: object, what: str, buffers: Buffers | None = None) -> tuple[bytes, str]:
    try:
        data = _dump_plain(value, buffers.take if buffers else _refuse_read_only)
        if _is_universal(data) and not (buffers is not None and buffers.has_read_only):
            return data, ""
    except SwarmError:
        raise
    except Exception:  # pickling runs the user's code; by value may work where by name did not
        data = b""
    if buffers is not None:
        buffers.views.clear()  # of the first attempt
    try:
        return _dump_by_value(value, no_input, buffers)
    except SwarmError:
        raise
    except Exception as error:  # likewise; told below in words
        raise SerializationError(explain(value, what, _dump_any)) from error


def _dump_tables(value: object, buffers: Buffers) -> tuple[bytes, str] | None:
    """Return the same bytes for equal data frames; None for any other value."""
    if pandas := sys.modules.get("pandas"):
        from swarm.serialization.caching.tables import is_of_tables

        with contextlib.suppress(Exception):  # such as a label that refers to itself
            if is_of_tables(value, pandas):
                return _dump_by_value(value, no_input, buffers, has_memo=False)
        buffers.views.clear()
    return None


def _dump_by_value(
    value: object,
    input_of: InputOf,
    buffers: Buffers | None = None,
    parts: PartOf = None,
    has_memo: bool = True,
) -> tuple[bytes, str]:
    """Return the bytes, and the Pythons that can load them."""
    file = io.BytesIO()
    pickler = _by_value_pickler(file, input_of, buffers, parts)
    pickler.fast = not has_memo
    pickler.dump(value)
    return with_needs(file.getvalue(), pickler.needs), pickler.python


def _dump_plain(
    value: object, take: Callable[[pickle.PickleBuffer], bool], ids: _IdOf | None = None
) -> bytes:
    """Return the bytes of plain pickle; `take` is its ``buffer_callback``."""
    reducer = _reducer.get()
    if ids is None and reducer is None:
        return pickle.dumps(value, PROTOCOL, buffer_callback=take)
    file = io.BytesIO()
    pickler: Any = _PlainPickler(file, PROTOCOL, buffer_callback=take)
    if ids is not None:
        pickler.persistent_id = ids
    if reducer is not None:
        pickler.reducer_override = reducer
    pickler.dump(value)
    return file.getvalue()


def _refuse_read_only(buffer: pickle.PickleBuffer) -> bool:
    """Keep a buffer inside a plain pickle, unless it would be read-only where it is loaded."""
    if memoryview(buffer).readonly:
        raise pickle.PicklingError("a read-only buffer")
    return True


def _dump_any(value: object) -> bytes:
    """Return the bytes of what may be part of a call."""
    return _dump_by_value(value, lambda _reference: 0)[0]


def _is_universal(data: bytes) -> bool:
    """Return whether a plain pickle names nothing that only this process has."""
    if _GLOBAL_OPCODE not in data:
        return True
    ends = data if len(data) <= 2 * _END_SIZE_BYTES else data[:_END_SIZE_BYTES] + data[-_END_SIZE_BYTES:]
    return not any(map(ends.__contains__, _COPIED)) and not LOCAL_MODULES.are_named_in(data)


class _PlainPickler(pickle.Pickler):
    """Unlike its base, it takes hooks as attributes."""


def _persistent_ids(input_of: InputOf, part_of: PartOf) -> _IdOf:
    """Return the ``persistent_id`` of one call."""

    def id_of(item: object) -> InputId | None:
        if type(item) in _SCALARS:
            return None
        if type(item) is FileOf:
            return input_of(item.source), item.is_writable
        if isinstance(item, Reference) and not isinstance(item, FileOf):  # a subclass reduces itself
            position: InputId = input_of(item)
            return position
        return part_of(item) if part_of else None

    return id_of


def _by_value_pickler(file: object, input_of: InputOf, buffers: Buffers | None, parts: PartOf) -> Any:
    """Return a pickler by value, with references as persistent ids."""
    LOCAL_MODULES.names()
    pickler = _by_value_class()(file, PROTOCOL, _own_folder[0] if _own_folder else "", buffers)
    pickler.persistent_id, pickler.first_reducer = _persistent_ids(input_of, parts), _reducer.get()
    return pickler


@functools.cache
def _by_value_class() -> Any:
    from swarm.serialization.bare_classes import is_installed  # costs 2 MB that many processes never need
    from swarm.serialization.by_value import ByValuePickler
    from swarm.serialization.caching.fingerprint import fingerprint
    from swarm.serialization.caching.witness import witness_of

    _fingerprint.append(fingerprint)
    _witness.append(lambda function: witness_of(function, is_installed))
    return ByValuePickler


def no_input(reference: Reference) -> int:
    """Raise ReferenceInside: the `InputOf` of what has no inputs."""
    raise ReferenceInside(f"a {type(reference).__name__} cannot be inside a value that is sent by itself")


# And back


def load_function_and_state(data: bytes) -> tuple[Callable[..., Any], bytes]:
    """Return what :func:`dump_function` and :func:`with_state` made bytes of; loading may raise."""
    file = io.BytesIO(data)
    function = pickle.load(file) if len(data) < SIZE_MIN else MappingUnpickler(file).load()
    if not callable(function):
        raise TypeError(f"a {type(function).__name__} is not callable")
    return function, file.read() if file.read(len(_NO_LEVELS)) == _NO_LEVELS else b""


def load_call(data: bytes, load_input: LoadInput | None) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Return the (args, kwargs) that were made bytes of; raises whatever their unpickling raises.

    Args:
        data: from :func:`dump_call` or :func:`dump_plain_call`.
        load_input: called once for each input, when the arguments first refer to it; None without inputs.
    """
    if load_input is None:
        args, kwargs = pickle.loads(data)
    else:
        args, kwargs = _Unpickler(io.BytesIO(data), load_input).load()
    return args, kwargs


def load_value(data: bytes, encoding: int) -> Any:
    """Return the value of an object: the bytes themselves, what was pickled, or the files of a directory."""
    if encoding == ENCODING_DIRECTORY:
        return _read_directory(io.BytesIO(data))
    if encoding == ENCODING_BUFFERS:
        return load_copied(data)
    if encoding == ENCODING_SLICES:
        return [load_value(*one) for one in slices_untrusted(data)]
    if encoding == ENCODING_SLICE:
        return load_value(data[1:], data[0])
    if encoding == ENCODING_RECORDS:
        return list(load_records(io.BytesIO(data)))
    return data if encoding == ENCODING_RAW else pickle.loads(data)


def load_records(file: IO[bytes]) -> Iterator[Any]:
    """Yield the records of a slice, with one batch of them in memory."""
    while head := file.read(RECORDS_HEAD.size):
        size, encoding = RECORDS_HEAD.unpack(head)
        yield from load_value(file.read(size), encoding)


def load_value_file(path: Path, encoding: int, opener: Callable[[str, int], int] | None = None) -> Any:
    """Return the value of an object in a file; large arrays in it are mapped copy-on-write."""
    with open(path, "rb", opener=opener) as file:
        if encoding in (ENCODING_RAW, ENCODING_SLICE, ENCODING_SLICES):
            return load_value(file.read(), encoding)
        if encoding == ENCODING_BUFFERS:
            return load_mapped(file)
        return _read_directory(file) if encoding == ENCODING_DIRECTORY else pickle.load(file)


def _read_directory(file: IO[bytes]) -> dict[str, bytes]:
    from swarm.serialization.folders.directories import read_directory  # most processes never meet one

    return read_directory(file)


def load_exception(data: bytes) -> BaseException | None:
    """Return a remote exception, None when it cannot be rebuilt here."""
    if not data:
        return None
    try:
        error = pickle.loads(data)
    except Exception:  # a class of the task's host that is not here, or anything else
        return None
    return error if isinstance(error, BaseException) else None


class _Unpickler(pickle.Unpickler):
    """Plain unpickling with persistent ids as inputs."""

    def __init__(self, file: io.BytesIO, load_input: LoadInput) -> None:
        super().__init__(file)
        self._load_input = load_input
        self._loaded: dict[InputId, object] = {}

    def persistent_load(self, pid: Any) -> object:
        if pid not in self._loaded:
            self._loaded[pid] = self._load_input(pid)
        return self._loaded[pid]
