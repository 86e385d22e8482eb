"""What the source of a function says, without its comments and layout, in the same form on every Python."""

from __future__ import annotations

import ast
import functools
from typing import NamedTuple

from swarm.serialization.source.sources import Piece, tree_of


class Syntax(NamedTuple):
    """That of one function.

    Attributes:
        text: stands for all but the docstring.
        only_called: the names and attributes that it calls, and uses in no other way.
    """

    text: str
    docstring: str | None
    only_called: frozenset[str]


@functools.lru_cache(4096)
def syntax_of(piece: Piece) -> Syntax:
    """Return that of a function's source."""
    function = tree_of(piece)
    docstring = None
    if not isinstance(function, ast.Lambda):
        docstring = ast.get_docstring(function, clean=False)
        function.body = function.body if docstring is None else function.body[1:]
    nodes = list(ast.walk(function))
    callees = {node.func for node in nodes if isinstance(node, ast.Call)}
    called = set(map(mentioned_by, callees))
    others = {mentioned_by(node) for node in nodes if node not in callees}
    has_computed_names = not called.isdisjoint(["eval", "exec", "globals", "locals", "vars"])
    return Syntax(
        ascii([piece.class_name, *map(_described, nodes)]),
        docstring,
        frozenset() if has_computed_names else frozenset(called - others),
    )


def mentioned_by(node: ast.AST) -> str:
    """Return the name that a node may stand for, else ""."""
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name) | ast.Constant(value=str(name)):
            return name
        case ast.alias(name=name, asname=str()):
            return name
        case _:
            return ""


def _described(node: ast.AST) -> tuple[object, ...]:
    """Return a node without its children. Empty fields are left out, since newer Pythons add some."""
    fields = [(name, value) for name, value in ast.iter_fields(node) if name != "kind"]  # the u of u""
    return type(node).__name__, [(name, _shape(value)) for name, value in fields if value not in (None, [])]


def _shape(value: object) -> object:
    if isinstance(value, list):
        return list(map(_shape, value))
    return () if isinstance(value, ast.AST) else value
