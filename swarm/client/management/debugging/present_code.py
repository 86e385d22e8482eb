"""Gives loaded functions the code that their files have now, without running a script's own statements.

The functions keep their identity, so closures, decorators, methods and arguments all get the new code.
Constants follow the file too. Other variables keep the job's values, since the script has computed them.
"""

from __future__ import annotations

import ast
import gc
import linecache
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from importlib.util import decode_source
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Final, final

from swarm.client.management.queries import Say
from swarm.core.errors import SwarmError

_CONSTANT_TYPES: Final = (bool, int, float, complex, str, bytes, tuple, type(None))


def update_modules(modules: list[ModuleType], shown: Callable[[str], str], say: Say) -> None:
    """Update the functions and constants of loaded modules; `shown` gives the real path of a file.

    Raises:
        SwarmError: a file cannot be read or compiled, or no longer has one of the functions.
    """
    sources = [_PresentSource(module, shown, say) for module in modules]
    assignments = Counter([name for source in sources for name in source.assigned])
    for source in sources:
        source.apply(assignments)


@final
class _PresentSource:
    """The file of a loaded module as it is now.

    Attributes:
        assigned: the variable or attribute of each assignment in it.
    """

    def __init__(self, module: ModuleType, shown: Callable[[str], str], say: Say) -> None:
        self._variables: Final = vars(module)
        self._say: Final = say
        self._file: Final[str] = shown(self._variables["__file__"])
        try:
            tree = ast.parse(decode_source(Path(self._file).read_bytes()), self._file)
            whole = compile(tree, self._file, "exec", dont_inherit=True)
        except (OSError, SyntaxError) as error:
            raise SwarmError(f"cannot load {self._file} as it is now: {error}") from None
        linecache.cache.pop(self._file, None)
        stores = [node for node in ast.walk(tree) if isinstance(getattr(node, "ctx", None), ast.Store)]
        self.assigned: Final = [getattr(node, "id", getattr(node, "attr", "")) for node in stores]
        self._codes: Final = defaultdict[str, list[CodeType]](list)
        for code in _codes_in(whole):
            self._codes[code.co_qualname].append(code)
        self._bindings: Final = defaultdict[str, list[ast.stmt]](list)
        for statement in tree.body:
            for name in _names_bound(statement):
                self._bindings[name].append(statement)

    def apply(self, assignments: Counter[str]) -> None:
        functions = [
            item
            for item in gc.get_referrers(self._variables)
            if isinstance(item, FunctionType) and item.__globals__ is self._variables
        ]
        for name in sorted(self._variables.keys() & self._bindings.keys()):
            self._update_constant(name, is_assigned_once=assignments[name] == 1)
        for function in functions:
            if not function.__code__.co_filename.startswith("<"):  # else it is generated, as by dataclasses
                self._update_function(function)

    def _update_function(self, function: FunctionType) -> None:
        old = function.__code__
        found = [code for code in self._codes[old.co_qualname] if code.co_freevars == old.co_freevars]
        if len(found) > 1:  # such as lambdas
            unchanged = [code for code in found if _content_of(code) == _content_of(old)]
            found = unchanged[:1] or [code for code in found if _place_of(code) == _place_of(old)]
        if len(found) != 1:
            raise SwarmError(
                f"{old.co_qualname} of line {old.co_firstlineno} is not found in {self._file} as it is now; "
                "run the job again with `swarm retry --update`"
            )
        function.__code__ = found[0]
        self._define([name for code in _codes_in(found[0]) for name in code.co_names])
        for statement in self._bindings.get(old.co_qualname, []):
            if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef):
                parameters = statement.args
                function.__defaults__ = tuple(map(self._value_of, parameters.defaults))
                keywords = zip(parameters.kwonlyargs, parameters.kw_defaults, strict=True)
                function.__kwdefaults__ = {key.arg: self._value_of(node) for key, node in keywords if node}

    def _update_constant(self, name: str, is_assigned_once: bool) -> None:
        statement = self._bindings[name][0]
        node = statement.value if isinstance(statement, ast.Assign | ast.AnnAssign) else None
        if node is None or _names_used(node):
            return
        old = self._variables[name]
        new = self._value_of(node)
        if repr(new) == repr(old):
            return
        if is_assigned_once and isinstance(new, _CONSTANT_TYPES):
            self._variables[name] = new
            self._say(f"{name} is {new!r:.80}, as in {self._file}; the job had {old!r:.80}")
        elif new:  # the script may have changed it, or a list or a dict in place
            self._say(f"{name} keeps the job's value {old!r:.80}, which differs from that in {self._file}")

    def _define(self, names: Iterable[str]) -> None:
        """Run the statements that bind names which the job did not need."""
        for name in names:
            for statement in [] if name in self._variables else self._bindings.pop(name, []):
                self._define(_names_used(statement))
                code = compile(ast.Module([statement], []), self._file, "exec", dont_inherit=True)
                exec(code, self._variables)  # noqa: S102 - the user's own file

    def _value_of(self, node: ast.expr) -> object:
        self._define(_names_used(node))
        return eval(compile(ast.Expression(node), self._file, "eval"), self._variables)  # noqa: S307


def _content_of(code: CodeType) -> object:
    return code.co_code, code.co_consts, code.co_names, code.co_varnames


def _place_of(code: CodeType) -> object:
    return code.co_firstlineno, code.co_varnames[: code.co_argcount]


def _codes_in(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes_in(constant)


def _names_used(tree: ast.AST) -> list[str]:
    return [node.id for node in ast.walk(tree) if isinstance(node, ast.Name)]


def _names_bound(statement: ast.stmt) -> list[str]:
    """Return the names that a simple statement at the top of a file binds."""
    if isinstance(statement, ast.Import | ast.ImportFrom):
        return [(alias.asname or alias.name).partition(".")[0] for alias in statement.names]
    if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        return [statement.name]
    targets = statement.targets if isinstance(statement, ast.Assign) else []
    if isinstance(statement, ast.AnnAssign | ast.AugAssign):
        targets = [statement.target]
    return [target.id for target in targets if isinstance(target, ast.Name)]
