"""From installed distributions to the entries of a catalog (`swarm.packages.catalog`)."""

from __future__ import annotations

import contextlib
import os
import pkgutil
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from swarm.client.inference.imported import OF_ADAPTERS
from swarm.packages.active import active
from swarm.packages.catalog import LOOSE, Entry, packed_catalog
from swarm.packages.installed import OF_SWARM, Installed

_MODULE: Final = r"(?m)^{0}([^\W\d]\w*)(?:/|(?:\.[\w-]+)?\.(?:py|pyc|so|pyd),)"
_SMALL: Final = ("entry_points.txt", "top_level.txt", "INSTALLER", "REQUESTED", "requires.txt")


def catalog_of(installed: Mapping[str, Installed]) -> bytes:
    """Return a catalog. It leaves out what swarm runs on and what adapters stand in for."""
    listed = [one for one in installed.values() if one.name not in OF_SWARM and one.name not in OF_ADAPTERS]
    modules: dict[str, list[str]] = {one.name: _unlisted_modules(one) for one in listed}
    _assign("", [one for one in listed if not one.origin[1]], modules)
    present = _present_modules()
    entries = {one.name: _entry_of(one, modules[one.name], present) for one in listed}
    owned = {name for names in modules.values() for name in names} | {
        *OF_ADAPTERS,
        "sitecustomize",
        "usercustomize",
    }
    for one in [one for one in installed.values() if one.name not in modules]:
        owned.update(_modules_in(one, ""), _unlisted_modules(one))
    loose = {name: present[name] for name in sorted(present.keys() - owned) if name.isidentifier()}
    return packed_catalog({**entries, LOOSE: Entry("", list(loose), {}, "editable", loose)})


def _present_modules() -> dict[str, bool]:
    """Return the modules in site folders and behind ``.pth`` files, and whether each is a package."""
    sites = [Path(entry) for entry in active().path if str(entry).endswith("-packages")]
    named = [site / line for site in sites for file in site.glob("*.pth") for line in _lines_of(file)]
    folders = [str(folder) for folder in (*sites, *named) if os.path.isdir(folder)]  # noqa: PTH112 - it never raises
    return {module.name: module.ispkg for module in pkgutil.iter_modules(folders)}


def _lines_of(file: Path) -> list[str]:
    with contextlib.suppress(OSError, ValueError):
        return [line.rstrip() for line in os.fsdecode(file.read_bytes()).splitlines() if line.strip()]
    return []


def _assign(package: str, sharing: list[Installed], modules: dict[str, list[str]]) -> None:
    """Add the modules of a package, such as ``google/``, to the distributions that have them."""
    owners: dict[str, list[Installed]] = {}
    for one in sharing:
        for name in _modules_in(one, package):
            owners.setdefault(package + name, []).append(one)
    for path, found in owners.items():
        whole = [
            one for one in found if f"\n{path}/__init__." in one.record or f"\n{path}/" not in one.record
        ]
        for one in whole if len(found) > 1 else found:
            modules[one.name].append(path.replace("/", "."))
        if len(found) > 1:
            _assign(f"{path}/", [one for one in found if one not in whole], modules)


def _modules_in(one: Installed, folder: str) -> set[str]:
    return set(re.findall(_MODULE.format(re.escape(folder)), one.record)) - {"__pycache__"}


def _unlisted_modules(one: Installed) -> list[str]:
    """Return the modules that its list of files does not show: it has none, or it has a ``.pth`` file."""
    found: list[str] = []
    if one.origin[1] or not one.record.strip():
        found = one.text("top_level.txt").split() or [one.name.replace("-", "_")]
    for name in re.findall(r"(?m)^([^/\n]+\.pth),", one.record):
        with contextlib.suppress(OSError, ValueError):
            for line in _lines_of(one.folder.parent / name):
                if not one.origin[1]:
                    found += _modules_in(one, f"{Path(line).as_posix()}/")
                elif (folder := one.folder.parent / line).is_dir():
                    found += [module.name for module in pkgutil.iter_modules([str(folder)])]
                    found += [path.parts[-3] for path in folder.glob("*/*/__init__.py")]
    return found


def _entry_of(one: Installed, modules: list[str], present: Mapping[str, bool]) -> Entry:
    modules = sorted({name for name in modules if name.replace(".", "").isidentifier()} - {*OF_ADAPTERS})
    files: dict[str, str | None] = {}
    for path in one.folder.rglob("*"):
        name = path.relative_to(one.folder).as_posix()
        if name in _SMALL:
            files[name] = one.text(name)
        elif name.isascii() and name != "direct_url.json" and not one.origin[1]:  # a URL may hold a password
            files[name] = None
    head = one.metadata.replace("\r", "").partition("\n\n")[0] or f"Name: {one.name}\nVersion: {one.version}"
    # Without top_level.txt, `packages_distributions` would bring every package for its list of files.
    tops = "".join(sorted({f"{name.partition('.')[0]}\n" for name in modules}))
    files |= {"METADATA": f"{head}\n", "top_level.txt": (files.get("top_level.txt") or "").lstrip() or tops}
    origin = "editable" if one.origin[1] else "url" if one.origin[0] else ""
    return Entry(
        one.version, modules, files, origin, {name: present[name] for name in modules if name in present}
    )
