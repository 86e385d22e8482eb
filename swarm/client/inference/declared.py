"""The dependencies that a script declares: in its header (PEP 723), or in the files of its project."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path
from typing import Any, Final

from swarm.client.packages.requirements import Requirements, read_requirements
from swarm.core.errors import ConfigError
from swarm.formats.text import read_text

_HEADER: Final = re.compile(r"(?m)^# /// script\n((?:#(?: .*)?\n)*?)# ///$")


def header_lines(source: str, name: str) -> list[str]:
    """Return the dependencies in the header of a script; ConfigError if it is malformed."""
    found = _HEADER.search(source.replace("\r\n", "\n"))
    where = f"the header of {name}"
    return _dependencies(_table(re.sub(r"(?m)^# ?", "", found[1]), where), where) if found else []


def project_requirements(folder: Path) -> Requirements:
    """Return those of ``requirements.txt`` in a folder, else of the nearest ``pyproject.toml``.

    Raises:
        ConfigError: the file is malformed.
    """
    if (folder / "requirements.txt").is_file():
        return read_requirements(folder / "requirements.txt", builds=False)
    for path in [place / "pyproject.toml" for place in (folder, *folder.parents)]:
        if path.is_file():
            project = _table(read_text(path), str(path)).get("project", {})
            return read_requirements(_dependencies(project, str(path)), builds=False)
    return Requirements()


def _table(text: str, where: str) -> dict[str, Any]:
    try:
        return tomllib.loads(text)
    except (tomllib.TOMLDecodeError, RecursionError) as error:
        raise ConfigError(f"{where} is not valid TOML: {error}") from None


def _dependencies(table: object, where: str) -> list[str]:
    found = table.get("dependencies", []) if isinstance(table, dict) else table
    if not isinstance(found, list) or not all([isinstance(line, str) for line in found]):
        raise ConfigError(f'{where} has the dependencies {found!r}; write a list such as ["numpy>=2"]')
    return [line for line in found if not re.match(r"(?i)swarm[-_.]mesh\b", line)]
