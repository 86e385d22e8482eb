"""Imports of the main program that may only register something with another package, as hdf5plugin does.

A function does not refer to such a module, so nothing would import it on the node.
"""

from __future__ import annotations

import ast
import contextlib
import functools
import re
import sys
from collections import Counter
from collections.abc import Collection
from pathlib import Path
from types import ModuleType
from typing import Final

from swarm.packages.installed import Installed, header, installed_here, providers_of
from swarm.packages.platforms import required_name
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.thread_warnings import suppress_warnings

_MODULES_MAX: Final = 50
"""So many of the user's modules are read for a hint."""


def unused_plugins(script: Path | None, hosts: Collection[str], installed: dict[str, Installed]) -> list[str]:
    """Return the modules that a script imports, never uses, and that build on one of some distributions."""
    found = _bare_imports(_source_of(script)) if hosts else {}
    return [name for name, calls in found.items() if not calls and _builds_on(name, hosts, installed)]


def plugin_hint(traceback: str) -> str:
    """Return the end of an error's message, if this program may have extended the package that raised it."""
    tops = frozenset(re.findall(r"-packages/(\w+)", traceback)) - {"swarm"}
    return _hint(tops, len(sys.modules)) if tops else ""


@functools.lru_cache(maxsize=64)
def _hint(tops: frozenset[str], _module_count: int) -> str:
    own = [getattr(sys.modules.get(name.decode()), "__dict__", {}) for name in LOCAL_MODULES.names()]
    cells = own[0].get("_ih") or []  # IPython's
    files = [
        one.get("__file__") for one in own[1:_MODULES_MAX] if LOCAL_MODULES.is_local(one.get("__name__", ""))
    ]
    names = {name for name, calls in _bare_imports(_source_of(own[0].get("__file__"))).items() if calls}
    names.update(_bare_imports(*cells), *[_bare_imports(_source_of(file)) for file in files])
    installed = installed_here() if names else {}
    hosts = {name for top in tops for name in providers_of(top, installed)}
    others = sorted({name.partition(".")[0] for name in names} - tops)
    found = [name for name in others if _builds_on(name, hosts, installed)]
    cure = "import it inside the function, and make any call that registers it there"
    return f"; if {' or '.join(found)} registers what is missing, {cure}" if found else ""


def _source_of(file: str | Path | None) -> bytes:
    with contextlib.suppress(OSError):
        return Path(file).read_bytes() if file else b""
    return b""


def _bare_imports(*sources: str | bytes) -> dict[str, int]:
    """Return the imports that are used at most for one call whose result is dropped, with that count."""
    nodes: list[ast.AST] = []
    for source in sources:
        with (
            contextlib.suppress(SyntaxError, ValueError, RecursionError),
            suppress_warnings(),
        ):
            nodes += ast.walk(ast.parse(source))
    uses = Counter([node.id for node in nodes if isinstance(node, ast.Name)])
    calls = [node.value for node in nodes if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call)]
    called = {ast.unparse(call.func).partition(".")[0] for call in calls}
    return {
        ".".join(filter(None, [getattr(node, "module", ""), alias.name])): uses[name]
        for node in nodes
        if isinstance(node, (ast.Import, ast.ImportFrom))
        for alias in node.names
        if uses[name := alias.asname or alias.name.partition(".")[0]] <= (name in called)
    }


def _builds_on(name: str, hosts: Collection[str], installed: dict[str, Installed]) -> bool:
    top = name.partition(".")[0]
    if name not in sys.modules or top in sys.stdlib_module_names or top == "swarm":
        return False
    own = providers_of(name, installed)
    lines = [line for one in own for line in header(installed[one].metadata, "Requires-Dist")]
    bases = {required_name(line) for line in lines if "extra" not in line}
    for value in list(vars(sys.modules[name]).values()) if own else []:
        if type(value) is ModuleType and value.__name__.partition(".")[0] not in (
            top,
            *sys.stdlib_module_names,
        ):
            bases.update(providers_of(value.__name__, installed))
    return not bases.union(own).isdisjoint(hosts)
