"""Tells which edits of the project's modules can matter only to the tasks whose keys they change.

A key covers the functions and constants that its task reaches. It does not cover what importing a module
does. That is the module's *skeleton*: all statements except those that only define a plain function or a
constant, and all definitions which those statements may use. While no skeleton changes, a module's file does
not count.
"""

from __future__ import annotations

import ast
import functools
from pathlib import Path
from typing import Final

from swarm.wire.facts import digest_of

_LITERALS: Final = (ast.Constant, ast.Tuple, ast.List, ast.Set, ast.Dict, ast.UnaryOp, ast.unaryop, ast.Load)


@functools.lru_cache(1)
def digest_of_skeletons(sources: tuple[Path, ...], script: Path) -> str:
    """Return a digest of the skeletons of some modules; "" if a task may use any of their definitions."""
    try:
        trees = {path: ast.parse(path.read_bytes()) for path in (*sources, script) if path.is_file()}
    except (OSError, SyntaxError, ValueError):
        return ""
    if any([_reflects(node) for tree in trees.values() for node in ast.walk(tree)]):
        return ""
    statements = [(path, node) for path, tree in trees.items() if path != script for node in tree.body]
    definitions: dict[str, list[ast.stmt]] = {}
    skeleton: list[ast.stmt] = []
    for _, statement in statements:
        name = _defined_by(statement)
        (definitions.setdefault(name, []) if name else skeleton).append(statement)
    for statement in skeleton:  # it grows meanwhile
        for node in ast.walk(statement):
            skeleton += definitions.pop(_mentioned_by(node), [])
    kept = set(skeleton)
    texts = [(path.name, ast.unparse(statement)) for path, statement in statements if statement in kept]
    return digest_of(ascii([[path.name for path in sources], texts]).encode()).hex()


def _reflects(node: ast.AST) -> bool:
    """Return whether an expression is one of Python's ways to a global whose name is computed."""
    match node:
        case (
            ast.Name(id="eval" | "exec" | "globals")
            | ast.Attribute(attr="__globals__" | "f_globals" | "getmodule")
        ):
            return True
        case ast.Attribute(value=ast.Name(id="sys"), attr="modules") | ast.alias(name="modules"):
            return True
        case _:
            return False


def _defined_by(statement: ast.stmt) -> str:
    """Return the name that a statement defines without running any code; else ""."""
    match statement:
        case ast.FunctionDef(name=name, decorator_list=[]) if not name.startswith("__"):
            has_call = any([isinstance(node, ast.Call) for node in ast.walk(statement.args)])
            return "" if has_call else name
        case ast.Assign(targets=[ast.Name(id=name)]) if not name.startswith("__"):
            return name if all([isinstance(node, _LITERALS) for node in ast.walk(statement.value)]) else ""
    return ""


def _mentioned_by(node: ast.AST) -> str:
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name) | ast.Constant(value=str(name)):
            return name
        case ast.alias(name=name, asname=str()):
            return name
        case _:
            return ""
