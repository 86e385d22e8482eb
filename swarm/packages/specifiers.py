"""The parser of requirements: the library `packaging`, or else the copy of it in pip."""

from __future__ import annotations

import importlib
import sys
from typing import TYPE_CHECKING, Any

from swarm.core.errors import ConfigError
from swarm.packages.pip import bundled_pip

if TYPE_CHECKING:
    from packaging.requirements import Requirement

    from swarm.packages.platforms import Platform

_parser: list[Any] = []


def parsed(text: str) -> Requirement:
    """Return a requirement (PEP 508).

    Raises:
        ValueError: it is none.
        ConfigError: there is no parser.
    """
    if not _parser:
        _parser.append(_find_parser())
    found: Requirement = _parser[0](text)
    return found


def applies(requirement: Requirement, platform: Platform, extra: str = "") -> bool:
    """Return whether a platform needs a requirement of a distribution with an extra."""
    return requirement.marker is None or requirement.marker.evaluate({**platform.markers(), "extra": extra})


def allows(specifier: str, version: str) -> bool:
    """Return whether a version meets a specifier such as ``>=1,<2``; False if either is malformed."""
    try:
        return not specifier or parsed(f"any{specifier}").specifier.contains(version, prereleases=True)
    except ValueError:
        return False


def _find_parser() -> Any:
    for package, more in (("packaging", []), ("pip._vendor.packaging", bundled_pip())):
        sys.path += more
        try:
            return importlib.import_module(f"{package}.requirements").Requirement
        except ImportError:
            continue
        finally:
            for entry in more:
                sys.path.remove(entry)
    raise ConfigError(
        "sending packages to the nodes needs the library packaging; run `pip install packaging`"
    )
