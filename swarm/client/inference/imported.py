"""From the needs of some work (see `needed_modules`) to distributions and own modules."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, final

from swarm.client.specs.source.source_needs import needs_of_source
from swarm.packages.active import active
from swarm.packages.installed import Installed, header, providers_of
from swarm.packages.platforms import normalized, required_name
from swarm.serialization.modules.needed_modules import DYNAMIC, LAZY, OPTIONAL

_STRENGTHS: Final = ("", LAZY, OPTIONAL)
_IMPLIED: Final = {
    "swarm.compat.dask": "dask",
    "swarm.compat.joblib": "joblib",
    "swarm.fs.protocol": "fsspec",
    "pyspark.ml": "numpy",
}
OF_ADAPTERS: Final = ("swarm", "sims", "rain", "ray", "pyspark", "py4j", "streamparse", "pystorm")
"""Adapters stand in for these, or send the parts that tasks need."""


@final
class Imported:
    """What some work imports, directly or through the Python files that are sent with it.

    Args:
        needs: of the work.
        sources: those files, by their relative paths.
        installed: the distributions of this computer.

    Attributes:
        requirements: names of distributions, and the prefix of each one's need.
        own: the files and folders of the user's modules that it needs, and that the sources lack at the top.
        missing: the top-level modules that this computer lacks, each with its prefix; and `DYNAMIC`.
        elsewhere: the same modules and the optional ones, without prefixes. A node may have them.
    """

    def __init__(
        self, needs: Iterable[str], sources: Mapping[str, bytes], installed: dict[str, Installed]
    ) -> None:
        self.requirements: dict[str, str] = {}
        self.own: set[Path] = set()
        self.missing: set[str] = set()
        self.elsewhere: set[str] = set()
        self._sources, self._installed = sources, installed
        self._read: set[tuple[str, str]] = set()
        waiting = sorted(needs)
        seen = set(waiting)
        for need in waiting:
            new = sorted({*([] if need == DYNAMIC else self._follow(need))} - seen)
            seen.update(new)
            waiting += new
        self.missing |= {DYNAMIC} & seen

    def _follow(self, need: str) -> Iterator[str]:
        name = need.lstrip(LAZY + OPTIONAL)
        prefix, parts = need.removesuffix(name), name.split(".")
        if parts[0] in OF_ADAPTERS:
            yield from [prefix + other for start, other in _IMPLIED.items() if name.startswith(start)]
            return
        files = self._files_of(parts, "")
        found = [] if files else providers_of(name, self._installed)
        places = [] if files else places_of(parts[0])
        folders = {self._installed[one].folder.parent for one in found}
        if found and (not places or places[0].parent in folders):
            for one in found:
                self._add(one, prefix)
            return
        # A file in a subfolder is not importable by being sent, but the program may extend `sys.path`.
        files = files or self._files_of(parts, "/")
        for file, package in files:
            if (file, prefix) not in self._read:
                self._read.add((file, prefix))
                yield from needs_of_source(self._sources[file], package, prefix)
                if re.search(rb"importlib.*metadata|pkg_resources", self._sources[file]):
                    self.own.update(self._metadata_of(parts[0]))  # a package often asks for its own version
        self.own.update(places)
        if not files and not places:
            self.elsewhere.add(parts[0])
            self.missing.update([] if prefix == OPTIONAL else [prefix + parts[0]])

    def _metadata_of(self, top: str) -> list[Path]:
        """Return the metadata folders of the editable installs that have a module."""
        place = next(iter(places_of(top)), None)
        address = place.resolve().as_uri() if place else ""
        editable = [one for one in self._installed.values() if one.origin[1] and one.name != "swarm-mesh"]
        return [one.folder for one in editable if address.startswith(f"{one.origin[0]}/")]

    def _files_of(self, parts: list[str], below: str) -> list[tuple[str, str]]:
        """Return the sent files that an import runs, with their packages; with "/", those in subfolders."""
        found: list[tuple[str, str]] = []
        for count in range(1, len(parts) + 1):
            path = "/".join(parts[:count])
            for file, package in ((f"{path}.py", parts[: count - 1]), (f"{path}/__init__.py", parts[:count])):
                names = [one for one in self._sources if one.endswith(below + file)] if below else [file]
                found += [(one, ".".join(package)) for one in names if one in self._sources]
        return found

    def _add(self, requirement: str, prefix: str) -> None:
        known = self.requirements.get(requirement, OPTIONAL)
        self.requirements[requirement] = min(known, prefix, key=_STRENGTHS.index)

    def companions(self) -> dict[str, str]:
        """Return the installed extras and plugins of the requirements, for work that cannot ask for them."""
        found: set[str] = set()
        for name in self.requirements:
            lines = header(self._installed[name].metadata, "Requires-Dist")
            found.update([required_name(line) for line in lines if "extra" in line])
        for name, one in self._installed.items():
            groups = map(normalized, re.findall(r"(?m)^\[(.+)\]", one.text("entry_points.txt")))
            if any([group.startswith(tuple(self.requirements)) for group in groups]):
                found.add(name)
        names = sorted((found & self._installed.keys()) - {*OF_ADAPTERS, "swarm-mesh"})
        return {name: OPTIONAL for name in names if not self._installed[name].origin[1]}


def places_of(top: str) -> list[Path]:
    """Return the file or folders outside site-packages of a top-level module, without importing it."""
    places = [] if top in sys.stdlib_module_names else map(Path, active().places_of(top))
    return [
        place
        for place in dict.fromkeys(places)
        if place.stem == top
        and {"site-packages", "dist-packages"}.isdisjoint(place.parts)
        and (place.suffix == ".py" or any(place.glob("*.py")) or any(place.glob("*/*.py")))
    ]
