"""Digests of values that are equal in every run of one program, whatever its Python, folder and hash seed.

Pickles are not: they hold bytecode, paths, random ids of classes, and sets in the order of their hashes. So
values are taken apart as for a pickle, but code counts by its source. An unknown difference between two
Pythons makes digests differ, never agree.
"""

from __future__ import annotations

import contextlib
import dataclasses
import dis
import enum
import functools
import hashlib
import inspect
import io
import itertools
import marshal
import os
import pickle
import re
import sys
from collections.abc import Callable, Collection, Iterable
from contextvars import ContextVar
from types import CodeType, FunctionType, GetSetDescriptorType, MemberDescriptorType, ModuleType
from typing import Any, Final, final

from swarm.serialization.bare_classes import is_installed
from swarm.serialization.by_value import ByValuePickler, name_class
from swarm.serialization.caching.bookkeeping import counted_members, counted_state
from swarm.serialization.caching.function_syntax import syntax_of
from swarm.serialization.caching.repeated_values import Encoding, RepeatedValues, Seen
from swarm.serialization.hidden_globals import global_names, overlooked_variables
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.sent_modules import GRAPH, LATE, SENT
from swarm.serialization.source.sources import piece_of
from swarm.serialization.stand_ins import ATOMS, MOVED, Called

DIGEST_BYTES: Final = 16
BY_NAME, WITHOUT_GLOBALS, WITH_GLOBALS, WITH_MODULES = range(4)
"""How the program's own functions and classes count. The last adds the variables of its own modules."""
NO_PROSE, DOCSTRINGS, ALL_TEXT, AS_STORED = range(4)
READABLE: Final = ContextVar("readable", default=DOCSTRINGS)
"""What the program whose graph is built can read of its functions and classes, besides what they do.

`AS_STORED` gives the keys under which 0.9 has stored finished tasks, for the scripts that it has submitted.
"""

_CACHED: Final = type(functools.cache(len))
_LARGE: Final = 256
_PLACES: Final = ("__file__", "__path__")
_OF_PYTHON: Final = frozenset(
    [
        *("__annotate__", "__annotate_func__", "__annotations__", "__annotations_cache__", "__builtins__"),
        *("__cached__", "__classdictcell__", "__conditional_annotations__", "__dataclass_fields__"),
        *("__dataclass_params__", "__doc__", "__firstlineno__", "__loader__", "__module__", "__name__"),
        *("__orig_bases__", "__slotnames__", "__spec__", "__static_attributes__", "__type_params__"),
        *("__warningregistry__", "_abc_impl"),
    ]
)
"""What Python derives from the program's text, differently in each version."""


def is_of_python(name: str) -> bool:
    """Return whether Python itself gives modules or classes a variable, which then does not count."""
    return name in _OF_PYTHON


def main_as_one(module: str) -> str:
    """Return the name of a module, which for the script depends on how workers are started."""
    return "__main__" if module == "__mp_main__" else module


@final
class Fingerprints:
    """Digests values that do not change while it lives.

    Args:
        root: the program's folder, whose path does not count; "" if all paths do.
        depth: `BY_NAME`, `WITHOUT_GLOBALS`, `WITH_GLOBALS` or `WITH_MODULES`.
        reduce: is asked first how to take an object apart.
        across_edits: whether the program's text may differ between the runs. Line numbers then do not count,
            while docstrings, the annotations of classes and the options of dataclasses do.
        by_use: whether only that counts which a function can use: the attributes that it reads of a module,
            and its syntax instead of its text.
        named: under `by_use`, gets the program's functions, classes and variables, by what people call them.
        repeated: remembers some values from one instance to the next.
    """

    def __init__(
        self,
        root: str,
        depth: int,
        reduce: Callable[[Any], Any] | None = None,
        across_edits: bool = False,
        by_use: bool = False,
        named: dict[str, object] | None = None,
        repeated: RepeatedValues | None = None,
    ) -> None:
        self._repeated = repeated
        self._repeated_ids: Collection[int] = () if repeated is None else repeated.encodings
        self._recalled: set[int] = set()  # the repeated values that were met
        self._met_again: list[int] = []  # the objects that were named by their numbers since then
        self._reduced_count = 0
        self._named = {} if named is None else named
        self._has_docstrings = not by_use or READABLE.get() != NO_PROSE
        self._by_syntax = by_use and READABLE.get() != AS_STORED
        self._called: dict[int, Called] = {} if repeated is None else repeated.called
        self._by_use = by_use
        self._across_edits = across_edits
        LOCAL_MODULES.names()
        self._root, self._mark, self._depth = root, os.fsencode(root), depth
        self._reduce = reduce
        self._array_type = getattr(sys.modules.get("numpy"), "ndarray", None)
        # Both keep their objects, so that no other gets the same id.
        self._large: dict[int, tuple[bytes, object]] = {}
        self._seen: Seen = {}

    @functools.cached_property
    def _pickler(self) -> ByValuePickler:
        """It takes objects apart. Most arguments have none, and making it costs as much as their digest."""
        pickler = ByValuePickler(io.BytesIO(), 5, "", None)
        pickler.first_reducer = self._reduce
        return pickler

    def of(self, value: object, key: bytes = b"") -> bytes:
        """Return the digest of a value and of an earlier digest; raises whatever pickling does."""
        self._seen = {}
        return self.finish(key + self.encode(value))

    def finish(self, encoded: bytes) -> bytes:
        """Return the digest of what :meth:`encode` has given."""
        return _digest(encoded)

    def number(self, item: object) -> None:
        """Count an object as met, as :meth:`encode` does."""
        self._seen[id(item)] = len(self._seen), item

    def is_flat(self, item: tuple[object, ...]) -> bool:
        """Return whether a tuple is encoded in one step."""
        return _is_flat(item)

    def of_each(self, values: Iterable[object]) -> list[bytes]:
        """Return a digest of each value, which also tells what it shares with the earlier ones."""
        self._seen = {}
        return [_digest(self.encode(one)) for one in values]

    def encode(self, item: Any) -> bytes:
        """Return the bytes that stand for a part of a value; raises whatever pickling does."""
        kind = type(item)
        if kind in ATOMS and kind is not str and kind is not bytes:
            return marshal.dumps(item, 2)  # later versions of the format depend on reference counts
        address = id(item)  # each call is an audit event, and a submitted script has a hook for those
        if address in self._repeated_ids and address not in self._recalled:
            return self._encode_repeated(item)
        if kind not in ATOMS and kind is not tuple and kind is not frozenset:
            if address in self._seen:
                if self._recalled:
                    self._met_again.append(address)
                return b"@%d" % self._seen[address][0]
            self._seen[address] = len(self._seen), item
        if address in self._large:
            return self._large[address][0]
        if kind is pickle.PickleBuffer:
            return b"&" + _digest(item.raw())
        if kind in (str, bytes, tuple, list, dict) and _is_flat(item):
            data = marshal.dumps(item, 2)
            if kind is bytes or not self._mark or self._mark not in data:
                return data if len(data) < _LARGE else self._remember(item, b"=" + _digest(data))
        label, *parts = self._parts(item)
        data = digest_of_parts([label, *[self.encode(one) for one in parts]])
        return self._remember(item, data) if kind is self._array_type and not item.dtype.hasobject else data

    def _encode_repeated(self, item: object) -> bytes:
        assert self._repeated is not None, "it has the ids"
        address = id(item)
        self._recalled.add(address)
        place = len(self._seen)
        encoding = self._repeated.encodings[address].get(place)
        if encoding is not None and encoding.fits(self._seen):
            self._seen.update(encoding.own)
            self._met_again += encoding.earlier
        else:
            reduced_count = self._reduced_count
            encoding = self._record(item)
            if self._reduced_count == reduced_count:  # what a reference stands for may change
                self._repeated.keep(item, place, encoding)
        for name, part in encoding.named.items():
            if part is not None or name not in self._named:
                self._named[name] = part
        return encoding.data

    def _record(self, item: object) -> Encoding:
        place = len(self._seen)
        met_count = len(self._met_again)
        outer_named = self._named
        named = self._named = {}
        data = self.encode(item)
        self._named = outer_named
        own = dict(itertools.islice(self._seen.items(), place, None))
        met = self._met_again[met_count:]
        earlier = {at: self._seen[at] for at in met if at in self._seen and at not in own}
        return Encoding(data, own, earlier, named)

    def _remember(self, item: object, data: bytes) -> bytes:
        self._large[id(item)] = data, item
        return data

    def _apart(self, item: object) -> bytes:
        """Encode something without numbering the objects in it."""
        count, data = len(self._seen), self.encode(item)
        while len(self._seen) > count:
            self._seen.popitem()
        return data

    def _parts(self, item: Any) -> tuple[Any, ...]:
        """Return a label that `marshal` can write, and the values that something consists of."""
        kind = type(item)
        if kind is str:
            return (("path", *item.split(self._root)),)
        if kind in (tuple, list, dict):
            return kind.__name__, *(itertools.chain.from_iterable(item.items()) if kind is dict else item)
        if kind in (set, frozenset):
            return kind.__name__, *sorted(item, key=self._apart)
        if kind is self._array_type and not item.dtype.hasobject:  # its pickle depends on NumPy's version
            content = _digest(item.ravel().view("u1"))
            return (("array", repr(item.dtype.descr), item.shape, item.flags.f_contiguous, content),)
        if kind is CodeType:
            if piece := piece_of(item):
                return (("source", piece.text, 0 if self._across_edits else piece.line, piece.class_name),)
            return "code", item.co_code, item.co_consts, item.co_names, item.co_varnames, item.co_argcount
        if kind is object and self._depth != WITHOUT_GLOBALS:
            raise pickle.PicklingError("an `object()` has nothing but its identity")
        if kind is object or item is os.environ:  # workers have their own variables
            return (kind.__name__,)
        if isinstance(item, enum.Enum):
            return "member", kind, item.value, {key: one for key, one in vars(item).items() if key[-1] != "_"}
        if isinstance(item, ModuleType):
            return "module", main_as_one(item.__name__), self._variables(item)
        if isinstance(item, (type, FunctionType, _CACHED)) and id(item) not in MOVED:
            return self._definition(item)
        return self._reduced(item)

    def _variables(self, module: ModuleType) -> object:
        """Return the variables of a module, None if it counts by its name."""
        if self._depth == WITH_MODULES and _is_own_module(module.__name__):
            variables = _counted({name: value for name, value in vars(module).items() if name not in _PLACES})
            return (variables, _words_of(module)) if self._by_syntax and self._has_docstrings else variables
        is_named = sys.modules.get(module.__name__) is module
        is_copied = not is_named or (self._depth == WITH_GLOBALS and module.__name__ == "__main__")
        return _counted(vars(module)) if is_copied else None

    def _reduced(self, item: Any) -> tuple[Any, ...]:
        if type(item) is Called:
            is_function = type(item.function) in (FunctionType, _CACHED) and id(item.function) not in MOVED
            return self._definition(item.function, is_called=True) if is_function else ("any", item.function)
        if (counted := counted_state(item)) is not None:
            return "state", type(item), counted
        reduced = NotImplemented if self._reduce is None else self._reduce(item)
        if reduced is not NotImplemented:  # so references need no pickler
            self._reduced_count += 1
        elif (reduced := self._pickler.reducer_override(item)) is NotImplemented:
            reduce = self._pickler.dispatch_table.get(type(item))
            reduced = reduce(item) if reduce else item.__reduce_ex__(5)
        if isinstance(reduced, str):
            return "global", pickle.whichmodule(item, reduced), reduced  # type: ignore[attr-defined]  # no stub
        make, arguments, state, items, pairs, *_ = list[Any](reduced) + [None] * 3
        return "object", make, arguments, state, tuple(items or ()), tuple(pairs or ())

    def _definition(self, item: Any, is_called: bool = False) -> tuple[Any, ...]:
        label: tuple[str, ...] = "definition", main_as_one(str(item.__module__)), item.__qualname__
        is_own = type(item) is FunctionType and _is_own(item)
        is_given = not is_own and (is_installed(item) or item.__module__ == "builtins")
        is_given = is_given and not (self._depth == WITH_MODULES and _is_own_module(str(item.__module__)))
        if is_given or (self._depth == BY_NAME and "<" not in item.__qualname__):
            return (label,)
        if isinstance(item, type):
            if GRAPH.get() and ("<" in item.__qualname__ or not _is_sent(item.__module__)):
                label += (name_class(item, is_of_script=bool(self._root)),)  # a result may hold an instance
            declared = _declared(item, self._has_docstrings) if self._across_edits else ()
            parts = (type(item), item.__bases__, _members(item), *declared)
            self._named[f"the class {_full_name(item)!r}"] = parts
            return label, *parts
        if type(item) is _CACHED:
            return label, self._as_called(item.__wrapped__) if is_called else item.__wrapped__
        known, used = item.__globals__, {}
        is_of_module = getattr(sys.modules.get(known.get("__name__")), "__dict__", None) is known
        is_of_module |= known.get("__name__") == "__mp_main__"  # a spawned worker's module is a copy of them
        if not is_of_module or (is_own and self._depth >= WITH_GLOBALS):
            used = {name: known[name] for name in global_names(item.__code__) if name in known}
            used |= overlooked_variables(item, used)
        if graph := GRAPH.get():
            used = {
                name: value
                for name, value in used.items()
                if not (name.startswith(LATE) and graph.counts_apart(value))
            }
        if self._by_use and is_of_module and _is_sent(known["__name__"]):
            used |= {word: known[word] for word in _words_in(item.__code__, item.__doc__) if word in known}
        code = item.__code__ if is_own or not is_of_module else (known["__name__"], item.__code__.co_qualname)
        cells = dict(zip(item.__code__.co_freevars, item.__closure__ or (), strict=True))
        if self._by_syntax:
            return label, *self._used_by(item, code, cells, used, is_called)
        if self._by_use:
            used = {name: _stored_part(item.__code__, name, value) for name, value in used.items()}
        return label, code, item.__defaults__, item.__kwdefaults__, *map(_counted, (vars(item), cells, used))

    def _used_by(
        self, item: FunctionType, code: object, cells: dict[str, Any], used: dict[str, Any], is_called: bool
    ) -> tuple[object, ...]:
        """Return the parts of a function under `by_use`, given its code, closure and globals."""
        name = _full_name(item)
        piece = piece_of(item.__code__) if code is item.__code__ else None
        syntax = syntax_of(piece) if piece and READABLE.get() != ALL_TEXT else None
        own = (syntax.text if syntax else code, item.__defaults__, item.__kwdefaults__)
        has_docstring = self._has_docstrings and not is_called
        docstring = (syntax and syntax.docstring, _words_of(item)) if has_docstring else None
        if "<lambda>" not in name:
            self._named[f"the function {name!r}"] = own
            self._named[f"the docstring of {name!r}"] = (
                self._named.get(f"the docstring of {name!r}") or docstring
            )
        variables: dict[str, object] = {}
        for variable, value in used.items():
            variables |= _used_parts(item.__code__, variable, value)
        module = name.removesuffix(item.__qualname__)
        for variable, value in variables.items():
            if not isinstance(value, FunctionType | type):
                self._named[f"the variable {variable if '.' in variable else module + variable!r}"] = value
            if syntax and variable.rpartition(".")[2] in syntax.only_called:
                variables[variable] = self._as_called(value)
        return *own, docstring, _counted(vars(item)), _counted(cells), sorted(variables.items())

    def _as_called(self, function: object) -> Called:
        """Return the same object each time, so that a recursive function ends."""
        return self._called.setdefault(id(function), Called(function))


def _full_name(item: type | FunctionType) -> str:
    return f"{main_as_one(str(item.__module__))}.{item.__qualname__}".removeprefix("__main__.")


def _words_of(item: object) -> list[str]:
    """Return the words of a docstring, whose indentation depends on the Python."""
    return str(item.__doc__).split()


def _stored_part(code: CodeType, variable: str, value: object) -> object:
    """Return the `_used_parts` of a global in the form of `AS_STORED`."""
    parts = _used_parts(code, variable, value)
    if variable in parts or not isinstance(value, ModuleType):
        return value
    return value.__name__, [(name.rpartition(".")[2], parts[name]) for name in sorted(parts)]


def _used_parts(code: CodeType, variable: str, value: object) -> dict[str, object]:
    """Return a global by its name, or only the attributes that some code reads if it is an own module."""
    if variable in _OF_PYTHON:
        return {variable: str(value).split()} if variable == "__doc__" else {}
    if isinstance(value, ModuleType) and _is_own_module(value.__name__):
        names = _attributes_read(code, variable)
        if names and names <= vars(value).keys() - _OF_PYTHON - {*_PLACES}:
            return {f"{variable}.{name}": vars(value)[name] for name in names}
    return {variable: value}


@functools.lru_cache(1024)
def _attributes_read(code: CodeType, variable: str) -> frozenset[str]:
    """Return the attributes that some code reads of a global; "" is among them if it uses that otherwise."""
    steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
    names = {
        after.argval if after.opname in ("LOAD_ATTR", "LOAD_METHOD") else ""
        for step, after in itertools.pairwise(steps)
        if step.argval == variable and step.opname.endswith(("_GLOBAL", "_GLOBALS", "_NAME"))
    }
    inner = [constant for constant in code.co_consts if isinstance(constant, CodeType)]
    return frozenset(names).union(*[_attributes_read(constant, variable) for constant in inner])


@functools.lru_cache(1024)
def _words_in(code: CodeType, docstring: str | None = None) -> frozenset[str]:
    """Return the names in some code's strings, which may be globals to a library such as pandas' `query`."""
    words = set[str]()
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            words |= _words_in(constant)
        elif isinstance(constant, str) and constant != docstring:
            words.update(re.findall(r"\w+", constant))
    return frozenset(words)


def digest_of_parts(parts: list[Any]) -> bytes:
    """Return the encoding of a value, given a label and the encodings of what it consists of."""
    return b"#" + _digest(marshal.dumps(parts, 2))


def _digest(data: Any) -> bytes:
    return hashlib.blake2b(data, digest_size=DIGEST_BYTES).digest()


def _is_own(function: FunctionType) -> bool:
    return _is_own_module(main_as_one(str(function.__globals__.get("__name__"))))


def _is_own_module(name: str) -> bool:
    return name == "__main__" or _is_sent(name) or LOCAL_MODULES.is_local(name)


def _is_sent(module: str) -> bool:
    return (sent := SENT.get()) is not None and sent.subfolder_of(module) is not None


def _is_flat(item: Any) -> bool:
    """Return whether something holds only atoms and tuples of them."""
    values: Collection[Any] = () if type(item) in ATOMS else item.items() if type(item) is dict else item
    while kinds := set(map(type, values)) - ATOMS:
        if kinds != {tuple}:
            return False
        values = [inner for one in values if type(one) is tuple for inner in one]
    return True


def _counted(variables: Any) -> tuple[tuple[str, Any], ...]:
    return tuple([(name, variables[name]) for name in sorted(variables.keys() - _OF_PYTHON)])


def _declared(kind: Any, has_docstring: bool) -> tuple[object, ...]:
    """Return what `_members` leaves out, and only an edit can change."""
    options, fields = vars(kind).get("__dataclass_params__"), vars(kind).get("__dataclass_fields__", {})
    text, annotations = vars(kind).get("__doc__"), dict[str, Any]()
    with contextlib.suppress(NameError):  # Python 3.14 evaluates them only now
        annotations = inspect.get_annotations(kind)
    is_written = has_docstring and isinstance(text, str) and not text.startswith(f"{kind.__name__}(")
    return (
        text.split() if is_written else None,
        # Only words, since the modules of the standard library's types differ between Pythons.
        [(name, re.sub(r"\b[a-z_]\w*\.| at 0x\w+", "", repr(one))) for name, one in annotations.items()],
        [getattr(options, name, None) for name in ("init", "repr", "eq", "order", "unsafe_hash", "frozen")],
        [
            (one.init, one.repr, one.hash, one.compare, one.kw_only is True, dict(one.metadata))
            for one in fields.values()
        ],
    )


def _members(kind: Any) -> object:
    """Return what the program has put into a class, without what the standard library makes of that."""
    members, is_enum = dict[str, Any](), issubclass(kind, enum.Enum)
    is_generated = is_enum or not vars(kind).keys().isdisjoint(["__dataclass_fields__", "_field_defaults"])
    for name, value in counted_members(kind).items():
        function = getattr(value, "__func__", value)
        if is_generated and name[0] == "_" and type(function) is FunctionType:
            if not _is_own(function) or function.__code__.co_filename.startswith("<"):
                continue
        elif is_enum and (name[0] == name[-1] == "_" or name in kind.__members__):
            continue
        if not isinstance(value, MemberDescriptorType | GetSetDescriptorType):
            members[name] = None if is_generated and name in vars(kind).get("_fields", ()) else value
    fields = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ()
    return (
        _counted(members),
        [(one.name, one.default, one.default_factory) for one in fields],
        dict(kind.__members__) if is_enum else getattr(kind.__new__, "__defaults__", None),
    )
