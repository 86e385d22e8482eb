"""From the needs of some work (`swarm.serialization.needed_modules`) to distributions and own modules."""

from __future__ import annotations

import ast
import contextlib
import importlib.util
import re
import sys
import warnings
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, final

from swarm.packages.installed import Installed, header, providers_of
from swarm.packages.platforms import normalized
from swarm.serialization.needed_modules import DYNAMIC, FEATURE, LAZY, OPTIONAL, features_among, is_foreign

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
        has_unknown: whether it imports something that this computer lacks, or by computed names.
    """

    def __init__(
        self, needs: Iterable[str], sources: Mapping[str, bytes], installed: dict[str, Installed]
    ) -> None:
        self.requirements: dict[str, str] = {}
        self.own: set[Path] = set()
        self.has_unknown = False
        self._sources, self._installed = sources, installed
        self._read: set[tuple[str, str]] = set()
        waiting = sorted(needs)
        seen = set(waiting)
        for need in waiting:
            new = sorted({*([] if need.startswith(FEATURE) else self._follow(need))} - seen)
            seen.update(new)
            waiting += new
        self.has_unknown |= DYNAMIC in seen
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
        if not files and place is not None:
            self.own.add(place)
        self.has_unknown |= not files and place is None and prefix != OPTIONAL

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


def _place_of(top: str) -> Path | None:
    """Return the file or folder of a top-level module that is not in site-packages, without importing it."""
    with contextlib.suppress(ImportError, ValueError, AttributeError):
        spec = importlib.util.find_spec(top)
        places = [*(spec.submodule_search_locations or [spec.origin or ""])] if spec else []
        if places and {"site-packages", "dist-packages"}.isdisjoint((place := Path(places[0])).parts):
            is_code = place.suffix == ".py" or (place.is_dir() and any(place.glob("*.py")))
            return place if is_code and place.stem == top and top not in sys.stdlib_module_names else None
    return None


def needs_of_source(source: str | bytes, package: str = "", prefix: str = "") -> set[str]:
    """Return the needs of a module's source; none if this Python cannot parse it."""
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(source)
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return set()
    found: set[str] = set()
    words: set[str] = set()
    waiting: list[tuple[ast.AST, str]] = [(tree, prefix)]
    for node, strength in waiting:
        found.update([strength + name for name in _names_in(node, package)])
        words.add(getattr(node, "attr", "") or getattr(node, "id", ""))
        children: list[ast.AST] = list(ast.iter_child_nodes(node))
        inner = strength
        if isinstance(node, ast.If) and "TYPE_CHECKING" in (
            vars(node.test).get("id"),
            vars(node.test).get("attr"),
        ):
            children = list(node.orelse)
        elif isinstance(node, ast.Try) and node.handlers:
            inner = OPTIONAL
        elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.If, ast.With)):
            inner = strength or LAZY
        waiting += [(child, inner) for child in children]
    return set(filter(is_foreign, found | features_among(words)))


def _names_in(node: ast.AST, package: str) -> list[str]:
    match node:
        case ast.Import():
            return [alias.name for alias in node.names]
        case ast.ImportFrom() if package or not node.level:
            base = package.rsplit(".", node.level - 1)[0] if node.level else ""
            return [".".join(filter(None, (base, node.module, alias.name))) for alias in node.names]
        case ast.Call(
            ast.Name("import_module" | "__import__") | ast.Attribute(attr="import_module"),
            [ast.Constant(str(name)), *_],
        ) if re.fullmatch(r"\w[\w.]*", name):
            return [name]
        case ast.Constant(str(text)) if text.startswith("swarm://"):
            return ["fsspec"]
    return []
