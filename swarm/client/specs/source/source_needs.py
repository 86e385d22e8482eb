"""The needs (`swarm.serialization.modules.needed_modules`) of Python source."""

from __future__ import annotations

import ast
import re

from swarm.client.packages.newer_syntax import parsed_for_imports
from swarm.serialization.modules.needed_modules import LAZY, OPTIONAL, dynamic_among, is_foreign
from swarm.thread_warnings import suppress_warnings


def needs_of_source(source: str | bytes, package: str = "", prefix: str = "") -> set[str]:
    """Return the needs of a module's source; none if this Python cannot parse it."""
    return set(filter(is_foreign, _imports_of(source, package, prefix)))


def imports_swarm(source: str | bytes) -> bool:
    """Return whether a module's source does so anywhere."""
    return "swarm" in {name.lstrip(LAZY + OPTIONAL).partition(".")[0] for name in _imports_of(source, "", "")}


def _imports_of(source: str | bytes, package: str, prefix: str) -> set[str]:
    try:
        with suppress_warnings():
            tree = parsed_for_imports(source)
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return set()
    found: set[str] = set()
    words: set[str] = set()
    waiting: list[tuple[ast.AST, str]] = [(tree, prefix)]
    for node, strength in waiting:
        found.update([strength + name for name in _names_in(node, package)])
        words.add(getattr(node, "attr", "") or getattr(node, "id", ""))
        children: list[ast.AST] = list(ast.iter_child_nodes(node))
        inner = strength
        if isinstance(node, ast.If) and "TYPE_CHECKING" in (
            vars(node.test).get("id"),
            vars(node.test).get("attr"),
        ):
            children = list(node.orelse)
        elif isinstance(node, ast.Try) and node.handlers:
            inner = OPTIONAL
        elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.If, ast.With)):
            inner = strength or LAZY
        waiting += [(child, inner) for child in children]
    return found.union(dynamic_among(words))


def _names_in(node: ast.AST, package: str) -> list[str]:
    match node:
        case ast.Import():
            return [alias.name for alias in node.names]
        case ast.ImportFrom() if package or not node.level:
            base = package.rsplit(".", node.level - 1)[0] if node.level else ""
            return [".".join(filter(None, (base, node.module, alias.name))) for alias in node.names]
        case ast.Call(
            ast.Name("import_module" | "__import__") | ast.Attribute(attr="import_module"),
            [ast.Constant(str(name)), *_],
        ) if re.fullmatch(r"\w[\w.]*", name):
            return [name]
        case ast.Constant(str(text)) if text.startswith("swarm://"):
            return ["fsspec"]
    return []
