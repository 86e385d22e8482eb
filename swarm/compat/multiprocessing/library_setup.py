"""How the program has set up its installed libraries, whose state cannot be copied as a whole.

Two kinds of statement count. An assignment into a library, wherever it stands, is repeated with the value
that its target has now. A bare call into a library is repeated if it is known to have run: at the top of an
imported module, or on the way to the statement that has forked the workers.
"""

from __future__ import annotations

import ast
import contextlib
import pickle
import sys
from collections.abc import Iterator
from pathlib import Path
from traceback import walk_stack
from typing import Any, Final, NamedTuple

from swarm.adapter.workers import dump_named, own_modules
from swarm.compat.multiprocessing.calls import NeedsClient

_OF_THE_PROCESS: Final = frozenset(
    ["atexit", "logging", "multiprocessing", "os", "ray", "signal", "swarm", "sys", "time", "warnings"]
)
"""These act on the process; see `ProcessState` for what a worker gets of that."""
_VALUES_BYTES_MAX: Final = 16 * 1024
"""A call with more is at work on data."""


class Step(NamedTuple):
    """A statement with its imports, its pickled variables, and whether it needs a package."""

    imports: str
    statement: str
    values: bytes
    is_foreign: bool


def setup_steps() -> list[Step]:
    """Return the steps of all the program's modules; NeedsClient if an assignment cannot be repeated."""
    modules, calls, assignments = own_modules(), list[Step](), list[Step]()
    skipped = _OF_THE_PROCESS | {name.partition(".")[0] for name in modules}
    if sys.modules["__main__"].__name__ == "__main__":  # a fork seeds it anew
        skipped |= {"random"}
    for module in sorted(dict.fromkeys(modules.values()), key=lambda one: one.__name__.endswith("main__")):
        try:
            tree = ast.parse(_source_of(vars(module)))
        except (OSError, SyntaxError, ValueError):
            continue
        reader = _Reader(tree, vars(module), skipped)
        calls += reader.calls()
        assignments += reader.assignments()
    return calls + assignments


def _source_of(variables: dict[str, Any]) -> str | bytes:
    if variables["__name__"] == "__main__" and sys.argv[0] == "-c":
        return sys.orig_argv[-len(sys.argv)]
    return Path(variables.get("__file__") or "").read_bytes()


class _Reader:
    def __init__(self, tree: ast.Module, variables: dict[str, Any], skipped: frozenset[str]) -> None:
        self._tree, self._variables = tree, variables
        self._imports: dict[str, tuple[str, str]] = {}
        for node in ast.walk(tree):
            if isinstance(node, ast.Import) or (isinstance(node, ast.ImportFrom) and not node.level):
                home = getattr(node, "module", "")
                for alias in node.names:
                    top, name = (
                        (home or alias.name).partition(".")[0],
                        alias.asname or alias.name.partition(".")[0],
                    )
                    if top not in skipped and (home or alias.name) in sys.modules and name != "*":
                        line = f"from {home} " * bool(home) + f"import {ast.unparse(alias)}\n"
                        self._imports[name] = top, self._imports.get(name, ("", ""))[1] + line

    def calls(self) -> Iterator[Step]:
        # A forked worker still has the stack that made the pool, which tells how far the program has come.
        frames = [one for one, _ in walk_stack(sys._getframe()) if one.f_globals is self._variables]
        if not any([one.f_code.co_name == "<module>" for one in frames]):
            yield from self._calls_in(self._imported(), self._variables)
        for frame in reversed(frames):
            for scope in ast.walk(self._tree):
                name = "<module>" if scope is self._tree else getattr(scope, "name", "")
                if name == frame.f_code.co_name:
                    passed = _statements_before(scope, frame.f_lineno)
                    yield from self._calls_in(passed, {**self._variables, **frame.f_locals})

    def _imported(self) -> list[ast.stmt]:
        """Return the statements that have run; of a script that is running in another thread, its head."""
        body = self._tree.body
        if self._variables["__name__"] != "__main__":
            return body
        return body[: max([at for at, one in enumerate(body) if hasattr(one, "name")], default=0)]

    def _calls_in(self, statements: list[ast.stmt], variables: dict[str, Any]) -> Iterator[Step]:
        for node in statements:
            if (
                isinstance(node, ast.Expr)
                and isinstance(node.value, ast.Call)
                and self._is_library(node.value.func)
            ):
                names = (_names(node) & variables.keys()) - self._imports.keys()
                with contextlib.suppress(Exception):  # it takes the program's own objects
                    yield self._step(node, ast.unparse(node), {name: variables[name] for name in names})

    def assignments(self) -> Iterator[Step]:
        for node in ast.walk(self._tree):
            is_target = isinstance(node, ast.Attribute | ast.Subscript) and isinstance(node.ctx, ast.Store)
            if not (is_target and self._is_library(node)):
                continue
            target, scope = ast.unparse(node), dict[str, Any]()
            try:
                exec(f"{self._step(node, '', {}).imports}_value = {target}", scope)  # noqa: S102 - the program's own
            except Exception:  # noqa: S112 - the statement has not run yet
                continue
            try:
                yield self._step(node, f"{target} = _value", {"_value": scope["_value"]})
            except Exception:
                raise NeedsClient(f"the program sets {target} to something that cannot be sent") from None

    def _is_library(self, node: ast.AST) -> bool:
        while isinstance(node, ast.Attribute | ast.Subscript):
            node = node.value
        return isinstance(node, ast.Name) and node.id in self._imports

    def _step(self, node: ast.AST, statement: str, values: dict[str, Any]) -> Step:
        pickled = dump_named(values)
        if pickled.names or pickled.buffers or len(pickled.data) > _VALUES_BYTES_MAX:
            raise pickle.PicklingError(statement)
        used = [self._imports[name] for name in sorted(_names(node) & self._imports.keys())]
        is_foreign = any([top not in sys.stdlib_module_names for top, _ in used])
        return Step("".join([lines for _, lines in used]), statement, pickled.data, is_foreign)


def _statements_before(scope: ast.AST, line: int) -> list[ast.stmt]:
    """Return those that precede a line in the blocks around it, and so have run when it is reached."""
    for field in ("body", "orelse", "handlers", "finalbody"):
        block = getattr(scope, field, [])
        for at, one in enumerate(block):
            if one.lineno <= line <= one.end_lineno:
                return [*block[:at], *_statements_before(one, line)]
    return []


def _names(node: ast.AST) -> set[str]:
    return {one.id for one in ast.walk(node) if isinstance(one, ast.Name)}


def repeat(step: Step, without_effects: contextlib.AbstractContextManager[None]) -> None:
    """Run a step in a worker, inside a block that ends it when it reaches beyond the process."""
    scope = pickle.loads(step.values)
    exec(step.imports, scope)  # noqa: S102 - the program's own
    with without_effects:
        exec(step.statement, scope)  # noqa: S102 - likewise
