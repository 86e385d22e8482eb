"""A program's calls that may have changed the native state of an installed package, which cannot be read.

They are its statements that drop the result of a package's C function, as ``cv2.setNumThreads(0)`` does,
directly or through the package's Python functions. A worker repeats those that have certainly run. One that
only may have run keeps the pool on this computer. A property that the program assigns is read and set again.
"""

from __future__ import annotations

import ast
import contextlib
import functools
import inspect
import pickle
import sys
import textwrap
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from traceback import walk_stack
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType
from typing import Any, Final, NamedTuple, final

from swarm.adapter.workers import dump_named, own_modules
from swarm.pools.calls import NeedsClient
from swarm.pools.snapshot.libraries.cells import Source, cells_of
from swarm.pools.snapshot.libraries.object_graph import package_of, variables_of
from swarm.pools.snapshot.shell import current_shell

_FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)


class NativeCall(NamedTuple):
    """Some statements, and their pickled variables."""

    text: str
    values: bytes

    def repeat(self, without_effects: contextlib.AbstractContextManager[None]) -> None:
        """Make the call inside a block that ends it when it reaches beyond the process."""
        scope = pickle.loads(self.values)
        with without_effects:
            exec(self.text, scope)  # noqa: S102 - the program's own


@final
class Program:
    """The source of this process's own modules, and how far they have run.

    Attributes:
        imports: the packages that they import anywhere.
    """

    def __init__(self) -> None:
        self.imports: Final[set[str]] = set()
        self._certain: list[tuple[ast.Call, Mapping[str, Any]]] = []
        self._possible: list[tuple[ast.Call, Mapping[str, Any]]] = []
        self._functions: dict[str, list[tuple[ast.AST, Mapping[str, Any]]]] = {}
        self._targets: list[tuple[ast.Attribute, Mapping[str, Any]]] = []
        self._sources: dict[int, str] = {}
        passed = []
        modules = dict.fromkeys(own_modules().values())
        for variables in sorted(map(vars, modules), key=lambda one: one["__name__"].endswith("main__")):
            with contextlib.suppress(OSError, SyntaxError, ValueError):
                for source in _sources_of(variables):
                    self._index(source.tree, variables)
                    passed += list(_passed_statements(source, variables))
        if (shell := current_shell()) is not None:  # `%run` and start-up files leave no cell
            for value in shell.user_ns.values():
                if type(value) is ModuleType:
                    self.imports.add(package_of(value.__name__))
                elif type(value) in (type, FunctionType, BuiltinFunctionType):
                    self.imports.add(package_of(value.__module__))
        for statement, scope, is_certain in passed:
            self._take(statement, scope, is_certain)

    def native_calls(self, packages: Collection[str]) -> list[NativeCall]:
        """Return the calls into some packages that a worker must repeat; raises NeedsClient."""
        cure = "call it at the top of the script, or in the initializer"
        for call, scope in self._possible:
            if _is_native(self._resolve(call.func, scope), packages, set()):
                raise NeedsClient(f"{ast.unparse(call.func)}() may have changed a library's C code; {cure}")
        found = [
            self._packed(ast.unparse(call), call, scope)
            for call, scope in self._certain
            if _is_native(self._resolve(call.func, scope), packages, set())
        ]
        for target, scope in self._targets:
            kind = type(owner := self._resolve(target.value, scope))
            member = inspect.getattr_static(kind, target.attr, None)
            is_property = inspect.isdatadescriptor(member) and not inspect.ismemberdescriptor(member)
            if is_property and package_of(kind.__module__) in packages:
                value = getattr(owner, target.attr)
                found.append(self._packed(f"{ast.unparse(target)} = _value", target, scope, _value=value))
        return found

    def _packed(self, text: str, node: ast.AST, scope: Mapping[str, Any], **values: Any) -> NativeCall:
        lines = [text]
        for name in sorted(_names_in(node) & scope.keys()):
            if source := self._sources.get(id(scope[name])):
                lines.insert(0, f"from {source} as {name}")
            else:
                values[name] = scope[name]
        with contextlib.suppress(Exception):
            if not (pickled := dump_named(values, script_by_value=True)).buffers:
                return NativeCall("\n".join(lines), pickled.data)
        raise NeedsClient(f"the values in {text!r} cannot be sent")

    def _resolve(self, node: ast.expr, scope: Mapping[str, Any]) -> Any:
        """Return what a dotted name stands for if it begins with an import, else None."""
        first = node
        while isinstance(first, ast.Attribute):
            first = first.value
        start = _resolve(first, scope)
        return _resolve(node, scope) if isinstance(start, ModuleType) or id(start) in self._sources else None

    def _index(self, tree: ast.Module, variables: Mapping[str, Any]) -> None:
        imported: dict[str, Any] = {}
        scope = {**variables}
        for node in ast.walk(tree):
            if isinstance(node, ast.Import) or (isinstance(node, ast.ImportFrom) and not node.level):
                home = getattr(node, "module", "")
                for alias in node.names:
                    self.imports.add(package_of(home or alias.name))
                    name = alias.asname or package_of(alias.name)
                    value = sys.modules.get(home or (alias.name if alias.asname else name))
                    imported[name] = variables_of(value).get(alias.name) if home else value
                    if home and imported[name] is not None:
                        self._sources[id(imported[name])] = f"{home} import {alias.name}"
            elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
                self._targets.append((node, scope))
            elif isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
                self._functions.setdefault(node.name, []).append((node, scope))
        scope.update(imported | scope)  # a function that has returned may have had imports of its own

    def _take(self, node: ast.AST, scope: Mapping[str, Any], is_certain: bool) -> None:
        """Take a statement or an expression that has run, and all that may have run because of it."""
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
            (self._certain if is_certain else self._possible).append((node.value, scope))
        if isinstance(node, ast.If) and _names_in(node.test) == {"__name__"}:
            for one in node.body if eval(ast.unparse(node.test), {**scope}) else node.orelse:  # noqa: S307
                self._take(one, scope, is_certain)
            return
        if isinstance(node, ast.Call):
            name = getattr(node.func, "id", "") or getattr(node.func, "attr", "")
            for definition, variables in self._functions.pop(name, []):
                for one in _body_of(definition):
                    self._take(one, variables, False)
        for child in node.decorator_list if isinstance(node, _FUNCTIONS) else ast.iter_child_nodes(node):
            self._take(child, scope, is_certain and isinstance(node, ast.With | ast.ClassDef))


def _sources_of(variables: Mapping[str, Any]) -> list[Source]:
    # A forked worker still has the stack that made the pool, which tells how far the program has come.
    frames = [one for one, _ in walk_stack(sys._getframe()) if one.f_globals is variables]
    if (shell := current_shell()) is not None and shell.user_global_ns is variables:
        return cells_of(shell, frames)
    # Without a frame, the script is running in another thread.
    return [Source(ast.parse(_source_of(variables)), frames, variables["__name__"] != "__main__")]


def _source_of(variables: Mapping[str, Any]) -> str | bytes:
    if variables["__name__"] == "__main__" and sys.argv[0] == "-c":
        return sys.orig_argv[-len(sys.argv)]
    return Path(variables.get("__file__") or "").read_bytes()


def _body_of(definition: Any) -> list[ast.stmt]:
    """Return what a call of a function or class runs."""
    if isinstance(definition, _FUNCTIONS):
        return definition.body
    return [
        one for method in definition.body if getattr(method, "name", "") == "__init__" for one in method.body
    ]


def _names_in(node: ast.AST) -> set[str]:
    return {part.id for part in ast.walk(node) if isinstance(part, ast.Name)}


def _passed_statements(
    source: Source, variables: dict[str, Any]
) -> Iterator[tuple[ast.stmt, Mapping[str, Any], bool]]:
    """Yield the statements before this point of the program, their variables, and whether each has run."""
    tree, frames, has_ended = source
    if not any([one.f_code.co_name == "<module>" for one in frames]):
        head = max([at for at, one in enumerate(tree.body) if hasattr(one, "name")], default=0)
        yield from [(one, variables, at < head or has_ended) for at, one in enumerate(tree.body)]
    for frame in reversed(frames):
        for scope in ast.walk(tree):
            if frame.f_code.co_name == ("<module>" if scope is tree else getattr(scope, "name", "")):
                known = {**variables, **frame.f_locals}
                yield from [(one, known, has_run) for one, has_run in _before(scope, frame.f_lineno)]


def _before(scope: ast.AST, line: int) -> Iterable[tuple[ast.stmt, bool]]:
    """Return what precedes a line in the blocks around it, and what loops and `with` blocks add."""
    for field in ("body", "orelse", "handlers", "finalbody"):
        block = getattr(scope, field, [])
        for at, one in enumerate(block):
            if one.lineno <= line <= one.end_lineno:
                later = block[at + 1 :] if isinstance(scope, ast.For | ast.While) else []
                earlier = [(statement, True) for statement in block[:at]]
                entered = [
                    item.context_expr for item in getattr(scope, "items", []) if not item.optional_vars
                ]
                later = [*later, *map(ast.Expr, entered)]
                return [*[(statement, False) for statement in later], *earlier, *_before(one, line)]
    return []


def _resolve(node: ast.expr, scope: Mapping[str, Any]) -> Any:
    """Return what a dotted name stands for, None for any other expression."""
    if isinstance(node, ast.Attribute):
        return inspect.getattr_static(_resolve(node.value, scope), node.attr, None)
    return scope.get(node.id) if isinstance(node, ast.Name) else None


def _is_native(callee: Any, packages: Collection[str], seen: set[int]) -> bool:
    """Return whether calling something for its effect leads to a C function of some packages."""
    if isinstance(callee, type):
        return any([_is_native(vars(callee).get(name), packages, seen) for name in ("__init__", "__enter__")])
    if not inspect.isroutine(callee) or id(callee) in seen:
        return False
    seen.add(id(callee))
    function = inspect.unwrap(callee.__func__ if isinstance(callee, MethodType) else callee)
    home = getattr(getattr(function, "__objclass__", function), "__module__", None)
    if home is None:  # an extension need not say
        return any([one is function for name in packages for one in variables_of(sys.modules[name]).values()])
    # The registries are all the state that `codecs` has.
    if package_of(home) not in packages or (home == "_codecs" and "register" not in function.__name__):
        return False
    if type(function) is not FunctionType:
        return type(inspect.getattr_static(function, "__call__", None)) is not FunctionType
    return any(
        [_is_native(_resolve(one, function.__globals__), packages, seen) for one in _callees(function)]
    )


@functools.cache
def _callees(function: FunctionType) -> list[ast.expr]:
    try:
        nodes = ast.walk(ast.parse(textwrap.dedent(inspect.getsource(function))))
    except (OSError, SyntaxError, TypeError):
        return []
    values = [one.value for one in nodes if isinstance(one, ast.Expr | ast.Return)]
    return [one.func for one in values if isinstance(one, ast.Call)]
