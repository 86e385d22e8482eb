"""The variables and module versions that a submitted script was given, whichever node it runs on."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import sys
import time
import zlib
from pathlib import Path
from typing import Final

from swarm.exec.ipc.environment import INHERITED_VARIABLE, Description, described, is_locked
from swarm.exec.runtime.packages.import_hook import METADATA, SETTINGS, read_marshalled
from swarm.packages.catalog import CATALOG_VARIABLE, NAMED_VARIABLE
from swarm.packages.installed import OF_SWARM, Installed, header
from swarm.packages.platforms import installed_folders
from swarm.wire.facts import digest_of

ANY_MODULE: Final = "*"
"""Stands for the imports of a child process, which are not known."""
_OF_SWARM: Final = frozenset(
    ["attr", "mypy_extensions", "sitecustomize", "swarm", "trio_websocket", *OF_SWARM]
)


def given_variables() -> list[tuple[str, str]]:
    """Return the user's variables that came with the job."""
    return sorted([one for one in _description().variables.items() if not one[0].startswith("SWARM_")])


def is_written_by_script(mtime_ns: int) -> bool:
    """Return whether the time of a file shows that it was written since this attempt has begun."""
    folder = os.environ.get(INHERITED_VARIABLE)
    return bool(folder) and Path(f"{folder}/description").stat().st_mtime_ns <= mtime_ns <= time.time_ns()


def is_inferred(given: Description) -> bool:
    """Return whether the catalog alone decides the versions of an environment's packages.

    Its lock then only repeats them for the nodes that were there, so it changes when a node leaves.
    """
    is_named = NAMED_VARIABLE in given.variables or (given.requirements and not is_locked(given.requirements))
    return CATALOG_VARIABLE in given.variables and not is_named


@functools.cache
def module_version(name: str) -> str | None:
    """Return the version of a module's distribution, or a digest of the user's own module; it loads neither.

    It is "" if there is no such module, and None for what swarm itself runs on.
    """
    if name == ANY_MODULE:
        given = _description()
        packages = given.variables.get(CATALOG_VARIABLE) or sorted(_versions().items())
        requirements = [] if is_inferred(given) else given.requirements
        return digest_of(ascii((packages, requirements, given.modules)).encode()).hex()
    version, place = _versions().get(name.partition(".")[0], ""), name.replace(".", "/")
    for folder in [one for one in map(str, sys.path) if version is not None and "-packages" not in one]:
        for path in (Path(folder, place, "__init__.py"), Path(folder, f"{place}.py")):
            with contextlib.suppress(OSError):
                return digest_of(path.read_bytes()).hex()
    return version


def package_version(name: str) -> str:
    """Return the version of a top-level module's package; "" if there is none, or swarm needs it."""
    if name.startswith("_") or name in sys.stdlib_module_names or name in _OF_SWARM:
        return ""  # most tasks import no others, and finding all versions takes long
    return _versions().get(name) or ""


def forget_versions() -> None:
    """Look at the installed packages again when a version is next needed."""
    module_version.cache_clear()
    _versions.cache_clear()
    _modules_of.cache_clear()


def read_distributions() -> None:
    """Read ahead which modules the installed packages have. A template ends when those change."""
    if CATALOG_VARIABLE not in os.environ:  # else few scripts ask
        for name, (version, folder) in installed_folders(sys.path).items():
            _modules_of(name, version, folder)


@functools.cache
def _modules_of(name: str, version: str, folder: Path) -> dict[str, str]:
    """Return the version for each top-level module of a distribution."""
    one = Installed(name, version, folder)
    # What is built from a folder changes without its version.
    sources = re.findall(r"(?m)^\w.*\.py,.*$", one.record) if one.text("direct_url.json") else []
    content = digest_of(ascii(sorted(sources)).encode()).hex() if sources else ""
    modules = {*re.findall(r"(?m)^(\w+)[/.]", one.record), *one.text("top_level.txt").split()}
    return dict.fromkeys(modules, version + content)


@functools.cache
def _description() -> Description:
    folder = os.environ.get(INHERITED_VARIABLE)
    return described(Path(folder, "description").read_bytes()) if folder else Description({}, b"", [], [])


@functools.cache
def _versions() -> dict[str, str | None]:
    """Return those of the top-level modules that are installed, or that arrive when they are imported."""
    owners: dict[str, dict[str, str]] = {}
    for name, (version, folder) in installed_folders(sys.path).items():
        for module, exact in _modules_of(name, version, folder).items():
            owners.setdefault(module, {})[name] = exact
    with contextlib.suppress(FileNotFoundError):  # the node has all that the client has
        settings, texts = read_marshalled(sys.prefix, SETTINGS), read_marshalled(sys.prefix, METADATA)
        for module, names in settings["pending"].items():
            for name in names:
                files, version = texts.get(name, {}), settings["source"]
                if files.get("METADATA") and not (
                    module in settings["editable"] or "direct_url.json" in files
                ):
                    version = "".join(header(zlib.decompress(files["METADATA"]).decode(), "Version"))
                owners.setdefault(module.partition(".")[0], {})[name] = version
    return {
        module: None if any([name in OF_SWARM for name in some]) else " ".join(sorted(some.values()))
        for module, some in owners.items()
    }
