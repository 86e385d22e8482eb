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
from collections.abc import Collection, Mapping
from types import FunctionType, MethodType
from typing import Any, NamedTuple

from swarm.adapter.workers import dump_named
from swarm.pools.calls import NeedsClient
from swarm.state.object_graph import package_of, variables_of
from swarm.state.statements import Program, names_in, resolve


class NativeCall(NamedTuple):
    """Some statements, and their pickled variables."""

    text: str
    values: bytes

    def repeat(self, without_effects: contextlib.AbstractContextManager[None]) -> None:
        """Make the call inside a block that ends it when it reaches beyond the process."""
        scope = pickle.loads(self.values)
        with without_effects:
            exec(self.text, scope)  # noqa: S102 - the program's own


def native_calls(program: Program, packages: Collection[str]) -> list[NativeCall]:
    """Return the calls into some packages that a worker must repeat; raises NeedsClient."""
    cure = "call it at the top of the script, or in the initializer"
    for call, scope in program.possible:
        if _is_native(program.resolve(call.func, scope), packages, set()):
            raise NeedsClient(f"{ast.unparse(call.func)}() may have changed a library's C code; {cure}")
    found = [
        _packed(program, ast.unparse(call), call, scope)
        for call, scope in program.certain
        if _is_native(program.resolve(call.func, scope), packages, set())
    ]
    for target, scope in program.targets:
        kind = type(owner := program.resolve(target.value, scope))
        member = inspect.getattr_static(kind, target.attr, None)
        is_property = inspect.isdatadescriptor(member) and not inspect.ismemberdescriptor(member)
        if is_property and package_of(kind.__module__) in packages:
            value = getattr(owner, target.attr)
            found.append(_packed(program, f"{ast.unparse(target)} = _value", target, scope, _value=value))
    return found


def _packed(
    program: Program, text: str, node: ast.AST, scope: Mapping[str, Any], **values: Any
) -> NativeCall:
    lines = [text]
    for name in sorted(names_in(node) & scope.keys()):
        if source := program.sources.get(id(scope[name])):
            lines.insert(0, f"from {source} as {name}")
        else:
            values[name] = scope[name]
    with contextlib.suppress(Exception):
        if not (pickled := dump_named(values, script_by_value=True)).buffers:
            return NativeCall("\n".join(lines), pickled.data)
    raise NeedsClient(f"the values in {text!r} cannot be sent")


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
    return any([_is_native(resolve(one, function.__globals__), packages, seen) for one in _callees(function)])


@functools.cache
def _callees(function: FunctionType) -> list[ast.expr]:
    try:
        nodes = ast.walk(ast.parse(textwrap.dedent(inspect.getsource(function))))
    except (OSError, SyntaxError, TypeError):
        return []
    values = [one.value for one in nodes if isinstance(one, ast.Expr | ast.Return)]
    return [one.func for one in values if isinstance(one, ast.Call)]
