"""Which of the node's own versions must stay: picamera2 works only with the NumPy that it was built for."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Mapping
from importlib import metadata
from importlib.machinery import PathFinder
from pathlib import Path

from swarm.packages.catalog import Entry
from swarm.packages.installed import Installed, providers_of
from swarm.packages.platforms import normalized


def providers(modules: Iterable[str], own: Mapping[str, tuple[str, Path]], path: list[str]) -> set[str]:
    """Return the node's distributions that have some top-level modules, or that those without one import."""
    installed = {name: Installed(name, *found) for name, found in own.items()}
    found: set[str] = set()
    for module in modules:
        names = providers_of(module, installed)
        spec = None if names else PathFinder.find_spec(module, path)
        found.update(names)
        if spec is not None and spec.origin and spec.origin.endswith(".py"):  # systems omit some metadata
            with contextlib.suppress(OSError):
                source = Path(spec.origin).read_text("utf-8", "replace")
                for top in set(re.findall(r"(?m)^\s*(?:import|from) +(\w+)", source)):
                    found.update(providers_of(top, installed))
    return found


def with_dependencies(names: Iterable[str], own: Mapping[str, tuple[str, Path]]) -> dict[str, str]:
    """Return the versions of some of the node's distributions, and of all that they require there."""
    kept: dict[str, str] = {}
    waiting = sorted(names)
    for name in waiting:
        if name in own and name not in kept:
            kept[name] = own[name][0]
            for line in metadata.Distribution.at(own[name][1]).requires or ():
                if not re.search(r"\bextra\s*==", line):
                    waiting += map(normalized, re.findall(r"^[\w.-]+", line))
    return kept


def kept_versions(
    names: set[str], own: Mapping[str, tuple[str, Path]], catalog: Mapping[str, Entry]
) -> dict[str, str]:
    """Return :func:`with_dependencies`, and the node's versions wherever the client's conflict with those."""
    from swarm.packages.conflicts import conflict  # it loads `packaging`

    while True:
        kept = with_dependencies(names, own)
        others = (own.keys() & catalog.keys()) - kept.keys()
        more = {name for name in others if conflict(catalog[name].files.get("METADATA") or "", kept)}
        if not more:
            return kept
        names = names | more
