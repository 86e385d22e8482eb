"""Tells which edits of the project's modules can matter only to the tasks whose keys they change.

A key covers the functions, classes and constants that its task reaches. It does not cover what importing a
module does. That is the module's *skeleton*: all statements except those that only define a plain function, a
plain class or a constant, and all definitions which those statements may use. While no skeleton changes, a
module's file does not count.
"""

from __future__ import annotations

import ast
import functools
import re
import sys
from pathlib import Path
from typing import Final, NamedTuple

from swarm.serialization.caching.function_syntax import mentioned_by
from swarm.serialization.caching.stable_digests import ALL_TEXT, DOCSTRINGS, NO_PROSE
from swarm.serialization.modules.local_modules import loaded_modules
from swarm.wire.facts import digest_of

_LITERALS: Final = (ast.Constant, ast.Tuple, ast.List, ast.Set, ast.Dict, ast.UnaryOp, ast.unaryop, ast.Load)
_NAMING: Final = (ast.Name, ast.Attribute, ast.Constant, ast.alias, ast.Import, ast.ImportFrom)
_REMOTE: Final = r"swarm\.remote(\([^()]*\))?"


_WITHOUT_DOCSTRINGS: Final = (
    sys.stdlib_module_names
    - {"cmd", "doctest", "importlib", "inspect", "pkgutil", "pydoc", "runpy", "unittest", "xmlrpc"}
    | {"joblib", "matplotlib", "networkx", "numpy", "pandas", "PIL", "polars", "pyarrow", "scipy", "sklearn"}
    | {"swarm", "tqdm"}
)
"""Libraries that make no result of the docstring of a function or class that they are given."""
_TO_DOCSTRINGS: Final = (
    "__dict__",
    "__import__",
    "attrgetter",
    "co_consts",
    "dir",
    "getattr",
    "help",
    "vars",
)


class Sources(NamedTuple):
    """What the text of a program and its modules tells.

    Attributes:
        digests: of the modules' skeletons and of all their statements, with a colon between; "" if a task
            may use any part of their files.
        readable: the value of `swarm.serialization.caching.stable_digests.READABLE` for it and its libraries.
    """

    digests: str = ""
    readable: int = DOCSTRINGS


def read_sources(script: Path) -> Sources:
    """Return those of a script and the modules that it has loaded, as they are now."""
    modules = loaded_modules()
    try:
        files = [(path, path.read_bytes()) for path in (*modules.values(), script) if path.is_file()]
        cells = str(vars(sys.modules["__main__"]).get("_ih"))  # of a notebook
        if "getsource" in cells or any([b"getsource" in text for _, text in files]):
            return Sources(readable=ALL_TEXT)
        return _sources_of(tuple(files), tuple(modules), script)
    except (OSError, SyntaxError, ValueError):
        return Sources()


@functools.lru_cache(1)
def _sources_of(files: tuple[tuple[Path, bytes], ...], modules: tuple[str, ...], script: Path) -> Sources:
    trees = {path: ast.parse(text) for path, text in files}
    nodes = [node for tree in trees.values() for node in ast.walk(tree) if isinstance(node, _NAMING)]
    if any(map(_reflects, nodes)):
        return Sources()
    known = _WITHOUT_DOCSTRINGS | {name.partition(".")[0] for name in modules}
    is_whole = trees.pop(script, None) is not None and "IPython" not in sys.modules  # cells are in no file
    is_blind = is_whole and all(_ignores_docstrings(node, known) for node in nodes)
    for tree in trees.values() if is_blind else ():
        _drop_docstrings(tree)
    whole = ascii([(path.name, ast.unparse(tree)) for path, tree in trees.items()])
    return Sources(
        f"{_digest_of_skeletons(trees)}:{digest_of(whole.encode()).hex()}",
        NO_PROSE if is_blind else DOCSTRINGS,
    )


def _ignores_docstrings(node: ast.AST, known: frozenset[str]) -> bool:
    match node:
        case ast.Import(names=names):
            return {alias.name.partition(".")[0] for alias in names} <= known
        case ast.ImportFrom(module=module):
            return str(module).partition(".")[0] in known
        case ast.Name(id="__doc__"):  # the module's own, which counts as a variable
            return True
        case _:
            word = mentioned_by(node)
            return "__doc__" not in word and word not in _TO_DOCSTRINGS


def _drop_docstrings(tree: ast.Module) -> None:
    """Remove those of the functions and classes."""
    for node in ast.walk(tree):
        if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            node.body = node.body[ast.get_docstring(node) is not None :]


def _digest_of_skeletons(trees: dict[Path, ast.Module]) -> str:
    statements = [(path, node) for path, tree in trees.items() for node in tree.body]
    definitions: dict[str, list[ast.stmt]] = {}
    skeleton: list[ast.stmt] = []
    for _, statement in statements:
        name = _defined_by(statement)
        # Python itself uses a module's `__getattr__`, `__all__` and the like.
        is_definition = name == "__doc__" or (name and not name.startswith("__"))
        (definitions.setdefault(name, []) if is_definition else skeleton).append(statement)
    for statement in skeleton:  # it grows meanwhile
        for node in ast.walk(statement):
            skeleton += definitions.pop(mentioned_by(node), [])
    kept = set(skeleton)
    texts = [(path.name, ast.unparse(statement)) for path, statement in statements if statement in kept]
    return digest_of(ascii([[path.name for path in trees], texts]).encode()).hex()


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
        case ast.Expr(value=ast.Constant(value=str())):
            return "__doc__"
        case ast.FunctionDef(name=name, decorator_list=decorators):
            has_call = any([isinstance(node, ast.Call) for node in ast.walk(statement.args)])
            is_plain = all([re.fullmatch(_REMOTE, ast.unparse(decorator)) for decorator in decorators])
            return name if is_plain and not has_call else ""
        case ast.ClassDef(name=name, bases=[], keywords=[], decorator_list=[], body=body):
            return name if all(map(_defined_by, body)) else ""
        case ast.Assign(targets=[ast.Name(id=name)]):
            return name if all([isinstance(node, _LITERALS) for node in ast.walk(statement.value)]) else ""
        case _:
            return ""
