"""Deciding which wheels would hide a better package that a Python already has.

Part of the install script, so it imports only the standard library.
"""

from __future__ import annotations

import importlib.metadata
import operator
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from swarm.provision.wheel_choice import PROJECT, name_in, normalized, release_numbers, requirements_of

_COMPARISONS: Final = {
    "<": operator.lt,
    "<=": operator.le,
    "==": operator.eq,
    "!=": operator.ne,
    ">=": operator.ge,
    ">": operator.gt,
}


def outdone(wheels: Sequence[Path], search_path: list[str]) -> list[Path]:
    """Return the wheels of which a Python has a newer version, or machine code where the wheel is pure.

    Only a version that the other wheels accept counts, and swarm itself is always installed.

    Args:
        wheels: at most one of each distribution.
        search_path: the `sys.path` of that Python.
    """
    requirements = [line for path in wheels for line in requirements_of(path)]
    worse = []
    for path in wheels:
        name, version = normalized(path.name.split("-")[0]), path.name.split("-")[1]
        own = next(iter(importlib.metadata.distributions(name=name, path=search_path)), None)
        if name == PROJECT or own is None or not (own.read_text("METADATA") or own.read_text("PKG-INFO")):
            continue
        is_faster = path.name.endswith("-any.whl") and any(Path(str(own.locate_file(name))).glob("*.so"))
        is_accepted = all(_accepts(line, own.version) for line in requirements if name_in(line) == name)
        if is_accepted and (is_faster or _padded(own.version) > _padded(version)):
            worse.append(path)
    return worse


def _padded(version: str) -> tuple[int, ...]:
    return (*release_numbers(version), 0, 0, 0, 0)[:4]


def _accepts(requirement: str, version: str) -> bool:
    """Return whether a version meets a requirement; when in doubt it does not, and the wheel is used."""
    bounds, _, marker = requirement.partition(";")
    system = re.search(r"sys_platform\s*==\s*.(\w+)", marker)
    if system and system[1] != sys.platform and " or " not in marker:
        return True
    for sign, bound in re.findall(r"([<>=!~]+)\s*([\w.*]+)", bounds):
        if sign == "~=":
            series = release_numbers(bound)[:-1]
            is_met = _padded(version)[: len(series)] == series and _padded(version) >= _padded(bound)
        else:
            digits = len(release_numbers(bound)) if bound.endswith("*") else None
            is_met = _COMPARISONS.get(sign, operator.eq)(_padded(version)[:digits], _padded(bound)[:digits])
        if not is_met:
            return False
    return True
