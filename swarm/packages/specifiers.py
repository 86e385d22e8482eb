"""The lines of a requirements file, and their markers and version specifiers."""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from swarm.core.errors import ConfigError
from swarm.formats.secrets import masked

if TYPE_CHECKING:
    from packaging.requirements import Requirement

    from swarm.packages.platforms import Platform

_VARIABLE: Final = re.compile(r"\$\{([A-Z0-9_]+)\}")
_LOCATION: Final = re.compile(r"(?:(?:-e|--editable)[=\s]*)?((?:\./|[\w+]+:/)\S+?)(\[[^\[\]]*\])?\s*(;.*)?")


class Line(NamedTuple):
    """A line that names a package.

    Attributes:
        requirement: parsed; its name means nothing if the line has only a `location`.
        location: a URL or ``./FILE``, "" for none.
        options: what follows, such as hashes.
    """

    requirement: Requirement
    location: str
    options: str


def expanded(text: str) -> str:
    """Return a text with the values of the variables that it names as ``${NAME}``."""
    return _VARIABLE.sub(lambda found: os.environ.get(found[1], found[0]), text)


def parsed_line(line: str) -> Line | None:
    """Return what a line of a requirements file says; None for options and comments.

    Raises:
        ConfigError: it is malformed.
    """
    text, dashes, options = expanded(line).replace("\t", " ").partition(" --")
    place = _LOCATION.fullmatch(text.strip())
    if place is None and text.startswith(("-", "#")):
        return None
    try:
        requirement = parsed(f"any{place[2] or ''}{place[3] or ''}" if place else text)
    except (ValueError, RecursionError):
        shown = masked(line)[:200]
        raise ConfigError(f"the requirement {shown!r} is malformed; write it like numpy==2.1") from None
    return Line(requirement, place[1] if place else requirement.url or "", dashes + options)


def parsed(text: str) -> Requirement:
    """Return a requirement (PEP 508); ValueError if it is none."""
    from packaging.requirements import Requirement  # work without packages does not load it

    return Requirement(text)


def applies(requirement: Requirement, platform: Platform, extra: str = "") -> bool:
    """Return whether a platform needs a requirement of a distribution with an extra.

    Raises:
        ConfigError: its marker cannot be evaluated.
    """
    try:
        return not requirement.marker or requirement.marker.evaluate({**platform.markers(), "extra": extra})
    except (ValueError, KeyError):
        raise ConfigError(f"the marker `{requirement.marker}` cannot be evaluated; correct it") from None


def allows(specifier: str, version: str) -> bool:
    """Return whether a version meets a specifier such as ``>=1,<2``; False if either is malformed."""
    try:
        return not specifier or parsed(f"any{specifier}").specifier.contains(version, prereleases=True)
    except ValueError:
        return False
