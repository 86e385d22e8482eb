"""Finding and reading a script's header (PEP 723) and the files of its project; all raise ConfigError."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any, Final

from swarm.core.errors import ConfigError
from swarm.formats.text import read_text

_HEADER: Final = re.compile(r"(?m)^# /// script[ \t]*\n((?:#(?! /// script)(?: .*)?\n)*?)# ///[ \t]*$")


def header_table(source: str, where: str) -> dict[str, Any]:
    """Return the header of a script, empty if it has none."""
    found = _HEADER.search(source.removeprefix("\ufeff").replace("\r\n", "\n"))
    return parsed_table(re.sub(r"(?m)^# ?", "", found[1]), where) if found else {}


def header_lines(source: str, script: Path | None) -> list[str]:
    """Return the dependencies in the header of a script; ConfigError if it is malformed."""
    where = f"the header of {script.name if script else 'the script'}"
    return dependencies_in(header_table(source, where), where)


def parsed_table(text: str, where: str) -> dict[str, Any]:
    """Return the content of a TOML text."""
    import tomllib  # many scripts have neither a header nor a project

    try:
        return tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        raise ConfigError(f"{where} is not valid TOML: {error}") from None


def read_table(path: Path) -> dict[str, Any]:
    """Return the content of a TOML file, empty if there is none."""
    return parsed_table(read_text(path), str(path)) if path.is_file() else {}


def subtable(table: object, dotted: str) -> dict[str, Any]:
    """Return a table such as ``tool.uv``, empty if there is none."""
    for key in dotted.split("."):
        table = table.get(key) if isinstance(table, dict) else None
    return table if isinstance(table, dict) else {}


def dependencies_in(table: dict[str, Any], where: str) -> list[str]:
    """Return the dependencies of a header or of a ``[project]``, without swarm itself."""
    found = table.get("dependencies", [])
    if not isinstance(found, list) or not all([isinstance(line, str) for line in found]):
        raise ConfigError(f'{where} has the dependencies {found!r:.200}; write a list such as ["numpy>=2"]')
    return [line for line in found if not re.match(r"(?i)swarm[-_.]mesh\b", line)]


def project_file(folder: Path) -> Path | None:
    """Return the nearest ``pyproject.toml`` at or above a folder."""
    return next(filter(Path.is_file, [place / "pyproject.toml" for place in (folder, *folder.parents)]), None)


def project_folders(folder: Path) -> list[Path]:
    """Return a folder and those above it, up to the root of its project or else the current folder."""
    home = Path(os.path.expanduser("~"))  # noqa: PTH111 - never raises
    places = [folder, *[one for one in folder.parents if not home.is_relative_to(one)]]
    roots = [one for one in places if (one / "pyproject.toml").exists() or (one / ".git").exists()]
    root = roots[0] if roots else Path.cwd()
    return places[: places.index(root) + 1] if root in places else [folder]
