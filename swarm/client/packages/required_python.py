"""The `requires-python` of a script or of its project."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping
from pathlib import Path

from swarm.client.console.stderr import say_once
from swarm.client.packages.project_files import header_table, project_file, read_table
from swarm.core.errors import ConfigError
from swarm.packages.specifiers import allows, parsed
from swarm.serialization.source.python_needs import PYTHON_VERSION


def required_python(source: str, script: Path | None) -> tuple[str, str]:
    """Return the `requires-python` of a script, else of its project, and the name of that file.

    Both are "" if there is none that can be read.
    """
    with contextlib.suppress(ConfigError, OSError, ValueError, AttributeError):
        table, where = header_table(source, ""), script.name if script else "the script"
        if not table and script and (path := project_file(script.absolute().parent)):
            table, where = read_table(path).get("project", {}), path.name
        if (specifier := table.get("requires-python", "").strip()) and parsed(f"any{specifier}").specifier:
            return specifier, where
    return "", ""


def is_allowed(specifier: str, python: str) -> bool:
    """Return whether some patch release of a Python such as ``3.11`` meets a `requires-python`."""
    named = re.findall(rf"{re.escape(python)}\.\d+", specifier)
    return any([allows(specifier, version) for version in (f"{python}.0", f"{python}.99", *named)])


def unmet_python(specifier: str, where: str) -> str:
    """Return why nodes do not suit a `requires-python`, and the cure."""
    versions = [PYTHON_VERSION, *[f"3.{minor}" for minor in range(11, 20)]]
    cures = [f", or run `swarm upgrade --python {one}`" for one in versions if is_allowed(specifier, one)]
    return f"{where} requires Python {specifier}; relax its requires-python{next(iter(cures), '')}"


def warn_of_pythons(script: Path | None, minors: Mapping[str, int]) -> None:
    """Name the nodes that do not meet the `requires-python` of a program, given their minor versions."""
    with contextlib.suppress(OSError):
        if script and script.suffix == ".py":
            specifier, where = required_python(script.read_text("utf-8", "replace"), script)
            if names := [name for name, minor in minors.items() if not is_allowed(specifier, f"3.{minor}")]:
                say_once(
                    f"warning: tasks may run on {', '.join(names)}, but {unmet_python(specifier, where)}"
                )
