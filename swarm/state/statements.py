"""The statements of a program that may have changed a library: calls for their effect, and assignments."""

from __future__ import annotations

import ast
import contextlib
import inspect
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from traceback import walk_stack
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import Any, Final, final

from swarm.serialization.program_image import own_modules
from swarm.state.cells import Source, cells_of, current_shell
from swarm.state.object_graph import package_of, variables_of

_FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)


@final
class Program:
    """The source of this process's own modules, and how far they have run.

    Args:
        is_whole: take all of it, as if it had run to its end.

    Attributes:
        imports: the packages that they import anywhere.
        certain, possible: the calls whose results they drop, each with its variables.
        targets: likewise, the attributes that they assign anywhere.
        sources: "MODULE import NAME" for what they import by its name, by its `id`.
    """

    def __init__(self, is_whole: bool = False) -> None:
        self.imports: Final[set[str]] = set()
        self.certain: list[tuple[ast.Call, Mapping[str, Any]]] = []
        self.possible: list[tuple[ast.Call, Mapping[str, Any]]] = []
        self._functions: dict[str, list[tuple[ast.AST, Mapping[str, Any]]]] = {}
        self.targets: list[tuple[ast.Attribute, Mapping[str, Any]]] = []
        self.sources: dict[int, str] = {}
        passed = []
        modules = dict.fromkeys(own_modules().values())
        for variables in sorted(map(vars, modules), key=lambda one: one["__name__"].endswith("main__")):
            with contextlib.suppress(OSError, SyntaxError, ValueError):
                for source in _sources_of(variables):
                    self._index(source.tree, variables)
                    known = Source(source.tree, [], True) if is_whole else source
                    passed += list(_passed_statements(known, variables))
        if (shell := current_shell()) is not None:  # `%run` and start-up files leave no cell
            for value in shell.user_ns.values():
                if type(value) is ModuleType:
                    self.imports.add(package_of(value.__name__))
                elif type(value) in (type, FunctionType, BuiltinFunctionType):
                    self.imports.add(package_of(value.__module__))
        for statement, scope, is_certain in passed:
            self._take(statement, scope, is_certain)

    def resolve(self, node: ast.expr, scope: Mapping[str, Any]) -> Any:
        """Return what a dotted name stands for if it begins with an import, else None."""
        first = node
        while isinstance(first, ast.Attribute):
            first = first.value
        start = resolve(first, scope)
        return resolve(node, scope) if isinstance(start, ModuleType) or id(start) in self.sources else None

    def package_called(self, call: ast.Call, scope: Mapping[str, Any]) -> str:
        """Return the package from which the program has imported what it calls, "" for none."""
        if self.resolve(call.func, scope) is None:
            return ""
        start = scope[ast.unparse(call.func).partition(".")[0]]
        origin = start.__name__ if isinstance(start, ModuleType) else self.sources[id(start)]
        return package_of(origin.partition(" import ")[0])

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
                        self.sources[id(imported[name])] = f"{home} import {alias.name}"
            elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
                self.targets.append((node, scope))
            elif isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
                self._functions.setdefault(node.name, []).append((node, scope))
        scope.update(imported | scope)  # a function that has returned may have had imports of its own

    def _take(self, node: ast.AST, scope: Mapping[str, Any], is_certain: bool) -> None:
        """Take a statement or an expression that has run, and all that may have run because of it."""
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
            (self.certain if is_certain else self.possible).append((node.value, scope))
        if isinstance(node, ast.If) and names_in(node.test) == {"__name__"}:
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


def names_in(node: ast.AST) -> set[str]:
    """Return the variables that a statement or an expression names."""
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


def resolve(node: ast.expr, scope: Mapping[str, Any]) -> Any:
    """Return what a dotted name stands for, None for any other expression."""
    if isinstance(node, ast.Attribute):
        return inspect.getattr_static(resolve(node.value, scope), node.attr, None)
    return scope.get(node.id) if isinstance(node, ast.Name) else None
