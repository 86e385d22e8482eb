"""Pickling by value what other machines do not have, for every minor version of Python.

cloudpickle takes functions, classes and modules apart. Three of its parts are replaced here. Code objects
bring their source (`swarm.serialization.source.sources`) beside their bytecode, which nodes of the same
version use as it is. Dataclasses bring their fields, and the decorator makes their methods again. Modules are
filled after they are made, so that they may refer to each other in circles. Annotations that are texts stay
texts. Classes are made empty (`swarm.serialization.bare_classes`), and are whole before their instances
(`swarm.serialization.deferred_state`).

What this module's functions are called stands in pickles: they keep their names.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import io
import marshal
import os
import pathlib
import pickle
import sys
import typing
import weakref
from collections.abc import Callable
from operator import methodcaller, setitem
from types import CodeType, FunctionType, MemberDescriptorType, ModuleType
from typing import Any, Final, ForwardRef

import cloudpickle
from cloudpickle import cloudpickle as tracking

from swarm.core.errors import SerializationError
from swarm.serialization.annotations import reduce_annotate, with_annotation_values, with_readable_annotations
from swarm.serialization.bare_classes import (
    is_installed,
    key_of_class,
    make_class,
    make_enum,
    members_of,
    outline_of,
)
from swarm.serialization.buffers import Buffers
from swarm.serialization.class_fields import (
    FieldState,
    dataclass_state,
    has_constant_defaults,
    remove_generated,
)
from swarm.serialization.deferred_state import Unfinished
from swarm.serialization.hidden_globals import overlooked_variables
from swarm.serialization.imports import Imports
from swarm.serialization.instances import reduce_instance
from swarm.serialization.lazy_imports import resolve_for, resolve_variables
from swarm.serialization.modules.needed_modules import needs_of_function
from swarm.serialization.modules.secret_variables import CopiedSecrets
from swarm.serialization.namespaces import is_shared, is_special, note_class, shared_module
from swarm.serialization.sent_modules import GRAPH, LATE, SENT, imported_class
from swarm.serialization.source.python_needs import PYTHON_VERSION, note_cause, stricter_python
from swarm.serialization.source.sources import Piece, compiled, note_piece, piece_of, python_for
from swarm.serialization.stand_ins import (
    MOVED,
    EmptyCells,
    EmptyModules,
    Sentinel,
    StandIn,
    itself,
    leave_environ,
    reduce_sentinel,
    shared_generator,
    variables_of,
)
from swarm.serialization.stores import reduce_store

BYTECODE: Final = sys.implementation.cache_tag or sys.version
"""Which interpreters read the bytecode of this one: those with an equal tag."""

_MARSHAL_VERSION: Final = 2
"""Later ones write what depends on how often a constant is referred to: equal code would give other bytes."""
_HAS_SLICES: Final = sys.version_info >= (3, 14)
"""Whether ``x[1:]`` has a slice among its constants: that version of marshal knows none, so it is written as
a list, which no constant is otherwise."""
_UNION: Final[object] = typing.Union
_MODULE_ONLY_HERE: Final = ("__annotate__", "__builtins__", "__cached__", "__loader__", "__spec__")
_named: Final[dict[str, int]] = {}
"""How many classes of a script have a name: functions may make several."""

_is_own: Final[weakref.WeakKeyDictionary[type, bool]] = weakref.WeakKeyDictionary()
"""Of each class that travelled, whether it was defined in this process."""
_born: Final[weakref.WeakKeyDictionary[type, frozenset[str]]] = weakref.WeakKeyDictionary()
"""Of each class from elsewhere, the attributes that it had before it was first filled."""


_OF_TYPING: Final = ("__init__", "__subclasshook__", "__class_getitem__")
_OF_PROTOCOLS: Final = (
    "__callable_proto_members_only__",
    "__firstlineno__",
    "__non_callable_proto_members__",
    "__protocol_attrs__",
    "__static_attributes__",
    "__type_params__",
)
"""What some versions put into a protocol: others would ask its instances for these."""


class ByValuePickler(cloudpickle.Pickler):
    """Pickles by value where names would mean nothing elsewhere.

    Args:
        file: takes the bytes.
        protocol: of pickle.
        own_folder: is left out of the names of files.
        buffers: takes large buffers; without it they are inside the pickle. Those of classes and their
            methods always are: the class outlives the task, and would keep the file mapped.

    Attributes:
        python: which Pythons can load the bytes; see `swarm.serialization.source.python_needs`.
        needs: what loading and running it imports; see `swarm.serialization.modules.needed_modules`.
        first_reducer: is asked about each object before this pickler's own `reducer_override`.
    """

    def __init__(self, file: io.BytesIO, protocol: int, own_folder: str, buffers: Buffers | None) -> None:
        self._unfinished = unfinished = Unfinished()
        take = buffers and (lambda buffer: unfinished.is_in_class() or buffers.take(buffer))
        super().__init__(file, protocol=protocol, buffer_callback=take)
        self.python = ""
        self.first_reducer: Callable[[Any], Any] | None = None
        self.needs: set[str] = set()
        self._own_folder = own_folder
        self._buffers = buffers
        self._array_type = getattr(sys.modules.get("numpy"), "ndarray", None)
        self._file_names: dict[str, str] = {}
        self._modules = EmptyModules(make_module)
        self._cells = EmptyCells()
        self._secrets = CopiedSecrets()
        self._sent = (sent := SENT.get()) and Imports(sent, self.dump_apart, self.needs)

    def reducer_override(self, item: Any) -> Any:
        """Return how to take something apart; NotImplemented leaves it to pickle."""
        if self.first_reducer and (reduced := self.first_reducer(item)) is not NotImplemented:
            return reduced
        if self._sent is not None and (reduced := self._sent.reduce(item)) is not NotImplemented:
            return reduced
        reduce = REDUCERS.get(type(item))
        if reduce is not None:
            return reduce(self, item)
        if type(item) is self._array_type and not item.flags.writeable:  # the receiver's copy is its own
            if self._buffers is None or self._unfinished.is_in_class():
                return item.copy(order="K").__reduce_ex__(5)
            return self._buffers.reduce_read_only(item)
        if type(item) is object or (type(item) is Sentinel and not is_installed(item)):
            return reduce_sentinel(item, os.environ.get("SWARM_JOB", "") if self._own_folder else None)
        if id(item) in MOVED:
            return MOVED[id(item)].__reduce__()
        if not isinstance(item, (type, FunctionType)):
            return shared_generator(item) or reduce_store(item) or reduce_instance(item)
        is_builtin = item in tracking._BUILTIN_TYPE_NAMES  # noqa: SLF001 - such as NoneType
        # Each function that travels by value names several of cloudpickle's, and looking them up is slow.
        is_helper = type(item) is FunctionType and item.__globals__ is vars(tracking)
        if is_builtin or is_helper or is_installed(item):
            # Since Python 3.14 cloudpickle calls it `types.UnionType`, which older ones cannot subscript.
            return super().reducer_override(item) if is_builtin and item is not _UNION else NotImplemented
        if isinstance(item, FunctionType):
            return reduce_annotate(item) or self._reduce_function(item)
        name_class(item, is_of_script=bool(self._own_folder))
        return self._unfinished.ended(item, _reduce_class(item, self._unfinished))

    def reduce_module(self, module: ModuleType) -> Any:
        """Return how to make a module again: by its name, or with all that is in it."""
        if is_installed(module):
            self.needs.add(module.__name__)
            return MOVED[id(module)].__reduce__() if id(module) in MOVED else NotImplemented
        variables = module_state(vars(module))
        self._secrets.withhold_from(module, variables)
        state = self._unfinished.without_waiting(variables, setattr, module)
        return itself, (self._modules.having(vars(module)),), state, None, None, fill_module

    def _reduce_function(self, function: FunctionType) -> Any:
        """Return how to make a function again: as cloudpickle would, but as a part of its module."""
        unimportable = resolve_for(function)
        function = with_readable_annotations(function)
        make, (code, first, name, defaults, _), state, *rest = self._dynamic_function_reduce(function)
        used = state[1]["__globals__"]
        used |= overlooked_variables(function, used)
        for variable in unimportable:
            used.pop(variable, None)
        cells = function.__closure__ and tuple([self._cells.like(cell) for cell in function.__closure__])
        if self._sent is not None and (imported := self._sent.globals_of(function)) is not None:
            state[1]["__globals__"] = {}
            return make, (code, imported, name, defaults, cells), state, *rest
        self.needs |= needs_of_function(function, used)
        leave_environ(used)
        if self._sent is not None:
            used |= {key: made for key, value in used.items() if (made := self._sent.made_on_import(value))}
        if late := [variable for variable in used if variable.startswith(LATE)]:
            used |= dict.fromkeys(late, self._sent and self._sent.late_variables_of(function))
        if self._sent is not None and (secrets := self._sent.secrets_named_by(function)):
            used[LATE] = secrets
        if setters := self._secrets.settle(function, used):
            used[f"secrets of {function.__qualname__}"] = setters
        if self._own_folder and isinstance(first.get("__file__"), str):
            first["__file__"] = first["__file__"].removeprefix(self._own_folder)
        if first.get("__name__") != "__main__" or is_shared(function.__globals__):
            first = StandIn(variables_of, self._modules.having(function.__globals__), first)
        state[1]["__globals__"] = self._unfinished.without_waiting(used, setitem, first)
        return make, (code, first, name, defaults, cells), state, *rest

    def dump_apart(self, value: object) -> bytes:
        """Return a variable of a sent module as a pickle of its own."""
        pickler = ByValuePickler(file := io.BytesIO(), 5, self._own_folder, None)
        pickler._sent = self._sent and Imports(self._sent.modules, None, self.needs)
        pickler.needs = self.needs
        pickler.dump(value)
        self.python = stricter_python(self.python, pickler.python)
        return file.getvalue()

    def reduce_cached(self, cached: Any) -> Any:
        """Return how to make a function with a cache again, an empty one."""
        reduced = self.reducer_override(cached.__wrapped__)
        if not isinstance(reduced, tuple) or len(reduced) < 3:
            return NotImplemented
        make, arguments, state, _, _, fill = reduced
        parameters = cached.cache_parameters()
        return make_cached, (parameters, make, arguments), (fill, state), None, None, fill_cached

    def reduce_code(self, code: CodeType) -> Any:
        """Return how to make the code of a function again, here or in another Python."""
        piece = piece_of(code)
        if python := PYTHON_VERSION if piece is None else python_for(piece):
            self.python = stricter_python(self.python, python)
            note_cause(python, f"{code.co_qualname!r} ({code.co_filename}, line {code.co_firstlineno})")
        if self._own_folder:
            code = self._with_short_file(code)
        if _HAS_SLICES:
            code = _with_constants(code, _slice_to_list)
        data = marshal.dumps(code, _MARSHAL_VERSION)
        # Pickle writes once what is one object, and this name is `__file__` itself unless there was a .pyc.
        file_name = self._file_names.setdefault(code.co_filename, "".join(list(code.co_filename)))
        return load_code, (BYTECODE, data, file_name, code.co_qualname, piece and tuple(piece))

    def _with_short_file(self, code: CodeType) -> CodeType:
        constants = tuple(
            [self._with_short_file(item) if isinstance(item, CodeType) else item for item in code.co_consts]
        )
        return code.replace(co_filename=code.co_filename.removeprefix(self._own_folder), co_consts=constants)


# Code


def load_code(bytecode: str, data: bytes, file: str, name: str, source: tuple[Any, ...] | None) -> CodeType:
    """Return code that came from another process.

    Args:
        bytecode: the `BYTECODE` of that process.
        data: the code as it has it.
        file, name: of the function; the name is qualified.
        source: the fields of its `Piece`, None when it has none.

    Raises:
        SerializationError: there is no source, or this Python does not understand it.
    """
    piece = None if source is None else Piece(*source)
    if bytecode == BYTECODE:
        code = marshal.loads(data)  # noqa: S302 - whoever submits runs code here anyway
        assert isinstance(code, CodeType), "what was written was code"
        if _HAS_SLICES:
            code = _with_constants(code, _list_to_slice)
    elif piece is None:
        raise SerializationError(
            f"{name!r} of {file} came without source, as bytecode of {bytecode}; this is {BYTECODE}"
        )
    else:
        try:
            code = compiled(piece, file, name)
        except SyntaxError as error:
            raise SerializationError(
                f"{name!r} of {file} was written for {bytecode}, and this is {BYTECODE}: {error.msg}"
            ) from None
    if piece is not None:
        note_piece(code, piece, file)
    return code


def _with_constants(code: CodeType, change: Callable[[Any], Any]) -> CodeType:
    """Return code whose constants, and those of the functions in it, are changed."""
    constants = tuple(
        [
            _with_constants(item, change) if isinstance(item, CodeType) else change(item)
            for item in code.co_consts
        ]
    )
    return code.replace(co_consts=constants)


def _slice_to_list(constant: Any) -> Any:
    if isinstance(constant, tuple):  # of x[1:, :2]
        return tuple([_slice_to_list(item) for item in constant])
    return [constant.start, constant.stop, constant.step] if isinstance(constant, slice) else constant


def _list_to_slice(constant: Any) -> Any:
    if isinstance(constant, tuple):
        return tuple([_list_to_slice(item) for item in constant])
    return slice(*constant) if isinstance(constant, list) else constant


# Functions with caches


def make_cached(parameters: dict[str, Any], make: Any, arguments: tuple[Any, ...]) -> Any:
    """Return a function with a cache around it; both are filled later, as it may refer to itself."""
    return functools.lru_cache(**parameters)(make(*arguments))


def fill_cached(cached: Any, state: tuple[Any, Any]) -> None:
    """Give the function inside what it had elsewhere."""
    fill, inside = state
    fill(cached.__wrapped__, inside)
    functools.update_wrapper(cached, cached.__wrapped__)


# Modules


def module_state(variables: dict[str, Any]) -> dict[str, Any]:
    """Return what travels of the variables of a module."""
    left_out = {*_MODULE_ONLY_HERE, *resolve_variables(variables, variables)}
    state = {key: value for key, value in variables.items() if key not in left_out}
    if "__path__" in state:  # of a package without a file it is an object of the import system
        state["__path__"] = list(state["__path__"])
    leave_environ(state)
    return state


def make_module(name: str) -> ModuleType:
    """Return the module to load variables into, which is not among those that can be imported."""
    return shared_module(name)


def fill_module(module: ModuleType, state: dict[str, Any]) -> None:
    """Give a module what it had elsewhere."""
    module.__dict__.update(state)


# Classes


def name_class(kind: type, is_of_script: bool) -> str:
    """Return the key under which a class travels. It gets one when it first does.

    In a graph whose results may be reused, that follows from its definition, so that a result of an earlier
    job holds an instance of this very class. Otherwise a script's classes have one key in all its lives.
    """
    if kind not in tracking._DYNAMIC_CLASS_TRACKER_BY_CLASS:  # noqa: SLF001 - nothing else tells what came from elsewhere
        graph = GRAPH.get()
        digest = graph and graph.digest_of_class(kind)
        if digest or is_of_script:
            name = f"{digest or os.environ.get('SWARM_JOB', '')}:{kind.__module__}.{kind.__qualname__}"
            _named[name] = number = _named.get(name, 0) + 1
            tracking._lookup_class_or_track(f"{name}:{number}", kind)  # noqa: SLF001 - as if it had come from elsewhere
    return key_of_class(kind)


def _reduce_class(kind: type, unfinished: Unfinished) -> Any:
    """Return how to make a class again: as cloudpickle would, but with its slots, too."""
    members, more = tracking._dynamic_class_reduce(kind)[2]  # noqa: SLF001 - its public way asks its registry
    if len(kind.__bases__) > 1 and not issubclass(kind, enum.Enum):
        # cloudpickle leaves out what one of the bases has too, though an earlier one may inherit another.
        members |= {
            name: value
            for name, value in vars(kind).items()
            if name not in members and any([vars(base).get(name, kind) is value for base in kind.__bases__])
        }
    members = {name: value for name, value in members.items() if not _is_made_with_class(name, value)}
    members.pop("__builtins__", None)  # of a module that was copied into the class; they are this process's
    members = with_annotation_values(kind, members)
    if vars(kind).get("_is_protocol"):
        members = {name: value for name, value in members.items() if name not in _OF_PROTOCOLS}
    unfinished.begin(kind)
    if not issubclass(kind, enum.Enum):  # whose members are made with it
        plain = {name: value for name, value in members.items() if not is_special(name)}
        members = {name: value for name, value in members.items() if is_special(name)}
        members |= unfinished.without_waiting(plain, set_member, kind)
    _is_own.setdefault(kind, True)
    reduced = (make_class, outline_of(kind), (members, more), None, None, fill_class)
    if issubclass(kind, enum.Enum):
        return _reduce_enum(kind, reduced)
    if "__dataclass_params__" in kind.__dict__:
        return *reduced[:2], (fill_class, *dataclass_state(kind, reduced[2])), None, None, fill_dataclass
    return reduced


def fill_class(kind: type, state: tuple[dict[str, Any], Any]) -> None:
    """Give a class what it had elsewhere, unless it was defined here: results bring back old copies."""
    if not _is_own.setdefault(kind, imported_class(kind.__module__, kind.__qualname__) is kind):
        note_class(kind)
        born = _born.setdefault(kind, frozenset(vars(kind)))
        for name in vars(kind).keys() - born - state[0].keys():  # the sender deleted it, or a task added it
            if not is_special(name):
                delattr(kind, name)
        tracking._class_setstate(kind, state)  # noqa: SLF001 - it knows what classes of each sort need
        if vars(kind).get("_is_protocol"):
            _count_members(kind)


def set_member(kind: type, name: str, value: object) -> None:
    """Give a class one more of what it had elsewhere, as `fill_class` does."""
    if not _is_own[kind]:
        setattr(kind, name, value)


def _count_members(protocol: Any) -> None:
    """Have a protocol note what it asks for: since Python 3.12 it does so when it is made, and was empty."""
    maker: Any = type(typing.Protocol)
    maker.__init__(protocol, protocol.__name__, protocol.__bases__, {})
    if vars(protocol).get("_is_runtime_protocol"):
        typing.runtime_checkable(protocol)


def _is_made_with_class(name: str, value: object) -> bool:
    """Return whether slots or `typing` put this into a class when it was made, as they will again."""
    function = value.__func__ if isinstance(value, classmethod) else value
    # The first is in the outline. Named tuples have the second since Python 3.14: all they were made of.
    # Pickle itself adds the third when it first meets an instance.
    is_left = name in ("__name__", "__classdictcell__", "__slotnames__")
    return (
        is_left
        or isinstance(value, MemberDescriptorType)
        or (name == "__extra_items__" and value is getattr(typing, "NoExtraItems", ...))  # from Python 3.15
        or (name in _OF_TYPING and isinstance(function, FunctionType) and function.__module__ == "typing")
    )


# Enumerations


def _reduce_enum(kind: type[enum.Enum], reduced: tuple[Any, ...]) -> Any:
    """Return how to make an enumeration again: with all names of its members, and their attributes."""
    _, outline, (members, more), *_ = reduced
    named = kind.__members__
    members = {name: value for name, value in members.items() if name not in named and name != "_value_repr_"}
    attributes = {
        name: {key: value for key, value in vars(member).items() if _is_given(kind, key)}
        for name, member in named.items()
    }
    arguments = (vars(kind)["_member_type_"], members_of(kind), *outline)
    known = {} if issubclass(kind, enum.Flag) else vars(kind)["_value2member_map_"]
    others = {value: one for value, one in known.items() if value is not vars(one)["_value_"]}
    return make_enum, arguments, ((members, more), attributes, others), None, None, fill_enum


def _is_given(kind: type, name: str) -> bool:
    """Return whether members must be given this attribute: `enum` and cached properties make theirs again."""
    is_cached = any([isinstance(vars(base).get(name), functools.cached_property) for base in kind.__mro__])
    return not is_cached and not name[0] == name[-1] == "_"


def fill_enum(kind: type[enum.Enum], state: tuple[Any, dict[str, dict[str, Any]], Any]) -> None:
    """Give an enumeration what it had elsewhere, and its members what their ``__init__`` gave them."""
    inside, attributes, other_values = state
    fill_class(kind, inside)
    if not _is_own[kind]:
        vars(kind)["_value2member_map_"].update(other_values)
        for name, own in attributes.items():
            vars(kind[name]).update(own)


# Dataclasses


def fill_dataclass(kind: Any, state: tuple[Any, Any, dict[str, bool], list[FieldState]]) -> None:
    """Give a class its members, and have the decorator of dataclasses add what it adds."""
    fill, members, parameters, fields = state
    is_known = "__dataclass_params__" in kind.__dict__
    fill(kind, members)
    if is_known:
        if _is_own[kind] or has_constant_defaults(kind):
            return
        remove_generated(kind)  # `__init__` holds the defaults and factories that came the first time
    annotations = members[0].get("__annotations__", {})
    slots: dict[str, object] = {}
    wanted: dict[str, object] = {}
    for name, sort, keywords in fields:
        if sort == "_FIELD_CLASSVAR":
            continue
        if isinstance(kind.__dict__.get(name), MemberDescriptorType):
            slots[name] = kind.__dict__[name]
        annotation = annotations.get(name, object)
        if sort == "_FIELD_INITVAR":
            wanted[name] = dataclasses.InitVar[object]
        else:  # the decorator would look a text up in the module of the class, which is not here
            wanted[name] = object if isinstance(annotation, str) else annotation
        setattr(kind, name, dataclasses.field(**keywords))
    kind.__annotations__ = wanted
    dataclasses.dataclass(**parameters)(kind)
    kind.__annotations__ = annotations
    for name in wanted:
        kind.__dataclass_fields__[name].type = annotations.get(name, object)
    for name, descriptor in slots.items():
        setattr(kind, name, descriptor)


# What is taken apart in a way of its own


def make_path(kind: str, path: str) -> pathlib.PurePath:
    """Return a path by the name of its class: where that stands differs between versions."""
    if kind in ("PosixPath", "WindowsPath") and kind != type(pathlib.Path()).__name__:
        return pathlib.Path(getattr(pathlib, f"Pure{kind}")(path).as_posix())  # it comes from another system
    made: pathlib.PurePath = getattr(pathlib, kind)(path)
    return made


def _reduce_alias(_pickler: ByValuePickler, alias: Any) -> Any:
    """Return how to subscript again, without the argument that Python 3.13 adds to ``ContextManager[T]``."""
    make, (generic, arguments) = alias.__reduce__()
    if generic in (typing.ContextManager, typing.AsyncContextManager) and arguments[1] == bool | None:
        arguments = arguments[0]
    return make, (generic, arguments)


def _reduce_view(_pickler: ByValuePickler, view: memoryview) -> Any:
    """Return how to make a memoryview again. cloudpickle would give bytes, without format and shape."""
    data = pickle.PickleBuffer(view if view.c_contiguous else bytearray(view.tobytes()))
    cast = (
        methodcaller("cast", view.format) if view.ndim == 1 else methodcaller("cast", view.format, view.shape)
    )
    cast(data.raw())  # it refuses a format that only an exporter such as NumPy can give
    return cast, (StandIn(memoryview, data),)


def _unless_installed(reduce: Callable[[Any], Any]) -> Callable[[ByValuePickler, Any], Any]:
    """Return what takes apart a thing that pickle would look for in its module, where others lack that."""
    return lambda _pickler, item: NotImplemented if is_installed(item) else reduce(item)


REDUCERS: Final[dict[type, Callable[[Any, Any], Any]]] = {
    CodeType: ByValuePickler.reduce_code,
    ModuleType: ByValuePickler.reduce_module,
    type(functools.lru_cache(len)): ByValuePickler.reduce_cached,
    memoryview: _reduce_view,
    ForwardRef: lambda _, text: (ForwardRef, (text.__forward_arg__,)),
    typing.NewType: _unless_installed(lambda item: (typing.NewType, (item.__name__, item.__supertype__))),
    typing.TypeVar: _unless_installed(
        lambda item: (tracking._make_typevar, tracking._decompose_typevar(item))  # noqa: SLF001 - as it would
    ),
    typing.ParamSpec: _unless_installed(lambda item: (typing.ParamSpec, (item.__name__,))),
    typing.ParamSpecArgs: lambda _, item: (getattr, (item.__origin__, "args")),
    typing.ParamSpecKwargs: lambda _, item: (getattr, (item.__origin__, "kwargs")),
    typing.TypeVarTuple: _unless_installed(lambda item: (typing.TypeVarTuple, (item.__name__,))),
    weakref.WeakKeyDictionary: lambda _, table: (weakref.WeakKeyDictionary, (dict(table),)),
    functools.singledispatchmethod: lambda _, item: (
        functools.singledispatchmethod,
        (item.func,),
        {"dispatcher": item.dispatcher},
    ),
    functools.partialmethod: lambda _, item: (
        functools.partial(functools.partialmethod, **item.keywords),
        (item.func, *item.args),
    ),
    functools.cached_property: lambda _, item: (
        functools.cached_property,
        (item.func,),
        {"attrname": item.attrname},
    ),
    **{
        kind: lambda _, path: (make_path, (type(path).__name__, str(path)))
        for kind in (pathlib.PurePosixPath, pathlib.PosixPath, pathlib.PureWindowsPath, pathlib.WindowsPath)
    },
}
if sys.version_info >= (3, 12):  # older ones have no such aliases, so they arrive as annotations in quotes do
    REDUCERS[typing.TypeAliasType] = _unless_installed(lambda item: (ForwardRef, (item.__name__,)))
if sys.version_info >= (3, 13):
    REDUCERS[type(typing.ContextManager[int])] = _reduce_alias
