"""From the needs of some work (see `needed_modules`) to distributions and own modules."""

from __future__ import annotations

import contextlib
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, final

from swarm.client.specs.source_needs import needs_of_source
from swarm.packages.active import active
from swarm.packages.installed import Installed, header, installed_here, providers_of
from swarm.packages.platforms import normalized
from swarm.serialization.modules.needed_modules import DYNAMIC, FEATURE, LAZY, OPTIONAL

_STRENGTHS: Final = ("", LAZY, OPTIONAL)
_IMPLIED: Final = {
    "swarm.compat.dask": "dask",
    "swarm.compat.joblib": "joblib",
    "swarm.fs.protocol": "fsspec",
    "pyspark.ml": "numpy",
}
_OF_ADAPTERS: Final = ("swarm", "sims", "rain", "ray", "pyspark", "py4j", "streamparse", "pystorm")
"""Adapters stand in for these, or send the parts that tasks need."""
_FOR_DEVELOPERS: Final = frozenset(["all", "dev", "doc", "docs", "test", "tests", "testing", "typing"])


@final
class Imported:
    """What some work imports, directly or through the Python files that are sent with it.

    Args:
        needs: of the work.
        sources: those files, by their relative paths.
        installed: the distributions of this computer.

    Attributes:
        requirements: names of distributions, perhaps with an extra, and the prefix of each one's need.
        own: the files and folders of the user's modules that it needs, and that are not among the sources.
        missing: the top-level modules that this computer lacks, each with its prefix; and `DYNAMIC`.
    """

    def __init__(
        self, needs: Iterable[str], sources: Mapping[str, bytes], installed: dict[str, Installed]
    ) -> None:
        self.requirements: dict[str, str] = {}
        self.own: set[Path] = set()
        self.missing: set[str] = set()
        self._sources, self._installed = sources, installed
        self._read: set[tuple[str, str]] = set()
        waiting = sorted(needs)
        seen = set(waiting)
        for need in waiting:
            new = sorted({*([] if need.startswith(FEATURE) else self._follow(need))} - seen)
            seen.update(new)
            waiting += new
        self.missing |= {DYNAMIC} & seen
        features = {need[1:].replace("hdf", "hdf5") for need in seen if need.startswith(FEATURE)}
        for name in [name for name in self.requirements if name in installed]:
            self._add_extras(name, features, OPTIONAL)

    def _follow(self, need: str) -> Iterator[str]:
        name = need.lstrip(LAZY + OPTIONAL)
        prefix, parts = need.removesuffix(name), name.split(".")
        if parts[0] in _OF_ADAPTERS:
            yield from [prefix + other for start, other in _IMPLIED.items() if name.startswith(start)]
            return
        files = self._files_of(parts, "")
        found = [] if files else providers_of(name, self._installed)
        place = None if files else _place_of(parts[0])
        if found and (
            place is None or any([place.parent == self._installed[one].folder.parent for one in found])
        ):
            for one in found:
                self._add(one, prefix)
                self._add_extras(one, set(parts[1:2]), prefix or LAZY)  # as in dask.dataframe
            return
        files = files or self._files_of(parts, "/")
        for file, package in files:
            if (file, prefix) not in self._read:
                self._read.add((file, prefix))
                yield from needs_of_source(self._sources[file], package, prefix)
                if re.search(rb"importlib.*metadata|pkg_resources", self._sources[file]):
                    self.own.update(self._metadata_of(parts[0]))  # a package often asks for its own version
        if not files and place is not None:
            self.own.add(place)
        if not files and place is None and prefix != OPTIONAL:
            self.missing.add(prefix + parts[0])

    def _metadata_of(self, top: str) -> list[Path]:
        """Return the metadata folders of the editable installs that have a module."""
        place = _place_of(top)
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

    def _add_extras(self, name: str, words: set[str], prefix: str) -> None:
        for extra in header(self._installed[name].metadata, "Provides-Extra") if words else []:
            if normalized(extra) in words - _FOR_DEVELOPERS:
                self._add(f"{name}[{extra}]", prefix)


def package_hint(error: str) -> str:
    """Return the cure if the text of an error names a missing module that is installed here, else ""."""
    for module in re.findall(r"No module named '([\w.]+)'", error)[-1:]:
        for name in providers_of(module, installed_here()):
            cure = f"add `import {module}` to the script, or name it in the file of --requirements"
            return f"the package {name} is on this computer but was not sent; {cure}"
    return ""


def _place_of(top: str) -> Path | None:
    """Return the file or folder of a top-level module that is not in site-packages, without importing it."""
    with contextlib.suppress(ImportError, ValueError, AttributeError):
        places = active().places_of(top)
        if places and {"site-packages", "dist-packages"}.isdisjoint((place := Path(places[0])).parts):
            is_code = place.suffix == ".py" or (place.is_dir() and any(place.glob("*.py")))
            return place if is_code and place.stem == top and top not in sys.stdlib_module_names else None
    return None
