"""Which Pythons know the syntax of a submitted script, and meet its `requires-python`."""

from __future__ import annotations

import ast
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from swarm.client.console.stderr import say
from swarm.client.packages.newer_syntax import parsed_for_imports, python_for_newer
from swarm.client.packages.required_python import is_allowed, required_python, unmet_python
from swarm.client.specs.scripts import imported_names
from swarm.core.errors import ConfigError
from swarm.serialization.source.python_needs import (
    explain_need,
    note_cause,
    note_explanation,
    stricter_python,
)
from swarm.serialization.source.syntax import python_for_syntax, undefined_in_annotation


def python_for_script(
    payload: Mapping[str, Any],
    list_nodes: Callable[[], list[dict[str, Any]]],
    path: Path | None = None,
    is_placed: bool = False,
) -> str:
    """Return the option `python` for the payload of a script.

    A `requires-python` chooses among the nodes, but only warns if none suits or the script `is_placed` by
    tags: tools write the author's own version there, and most such scripts run on older ones.

    Raises:
        ConfigError: the Python of every node that runs tasks is too old.
    """
    python = ""
    for name, source, statements in _surely_loaded(payload):
        what, need = name, python_for_newer(source) or python_for_syntax(source)
        if sys.version_info >= (3, 14) and (early := undefined_in_annotation(statements)):
            what = f"{name} (line {early.lineno}: {early.id} without quotes, before it is defined)"
            need = "3.14+"
        if need:
            note_cause(need, what)
            python = stricter_python(python, need)
    specifier, where = required_python(payload.get("source", ""), path)
    nodes = list_nodes() if python or specifier else []
    present = sorted(
        {str(row["python"]) for row in nodes if row["slots"] and row["state"] in ("alive", "suspect")}
    )
    if present and present[-1] < python.removesuffix("+"):
        raise ConfigError(f"the nodes run Python {' and '.join(present)}, but {explain_need(python)}")
    usable = [one for one in present if one >= python.removesuffix("+")]
    suiting = [one for one in usable if is_allowed(specifier, one)]
    if suiting != usable and (is_placed or not suiting):
        others = " and ".join([one for one in usable if one not in suiting])
        say(f"swarm: warning: nodes run Python {others}, but {unmet_python(specifier, where)}\n")
    elif suiting != usable:
        python = f"{suiting[0]}+" if suiting == usable[-len(suiting) :] else suiting[-1]
        note_explanation(python, unmet_python(specifier, where))
    return python


def _surely_loaded(payload: Mapping[str, Any]) -> Iterator[tuple[str, str, list[ast.stmt]]]:
    """Yield name, source and statements of the script, and of the modules that it always imports."""
    files = dict(payload.get("files") or {})
    found = [(payload.get("name", ""), payload.get("source", ""))]
    for name, source in found:
        try:
            statements = parsed_for_imports(source).body
        except (SyntaxError, ValueError):  # the node reports it, unless its Python is newer
            continue
        yield name, source, statements
        for parts in imported_names(statements, name.split("/")[:-1]):
            stems = ["/".join(parts[: count + 1]) for count in range(len(parts))]
            paths = [stem + end for stem in stems for end in (".py", "/__init__.py")]
            found.extend(
                [(path, files.pop(path).decode(errors="replace")) for path in paths if path in files]
            )
