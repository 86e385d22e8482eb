"""Making a virtual environment, and adding wheels to one that is in use."""

from __future__ import annotations

import contextlib
import fcntl
import marshal
import shutil
import site
import sys
import venv
import zlib
from collections.abc import Mapping, Sequence
from importlib.machinery import PathFinder
from pathlib import Path
from types import SimpleNamespace
from typing import Final

from swarm.exec.runtime.packages import import_hook
from swarm.exec.runtime.packages.import_hook import ARRIVED, EXECUTORS, METADATA, SETTINGS, SITE
from swarm.exec.runtime.packages.kept_versions import kept_versions, providers
from swarm.exec.runtime.packages.node_wheels import NodeWheels
from swarm.exec.runtime.packages.recipe import Recipe
from swarm.packages.catalog import LOOSE, Entry
from swarm.packages.locks import Wheel
from swarm.packages.platforms import normalized
from swarm.packages.unpacking import console_scripts, link_tree, write_program

_HOOK: Final = "_swarm_imports"


class _Builder(venv.EnvBuilder):
    def setup_scripts(self, context: SimpleNamespace) -> None:
        """Write no ``activate``: it would name the folder before it is renamed."""


def build(recipe: Recipe, catalog: Mapping[str, Entry], wheels: NodeWheels, draft: Path) -> None:
    """Fill an empty folder that is then renamed to the recipe's name; raises as `NodeWheels`."""
    prefix = draft.with_name(recipe.name())
    python, catalog = prefix / "bin/python", _without_own_modules(catalog, recipe.node_path)
    roots = set() if recipe.is_named else providers(recipe.node_modules, recipe.own, recipe.node_path)
    roots |= {name for name in recipe.chosen_own if not recipe.is_named and _differs(recipe, catalog, name)}
    kept = kept_versions(roots, recipe.own, catalog) if roots else {}
    # Commands that ran the system's Python keep its packages.
    _Builder(system_site_packages=not recipe.has_packages(), symlinks=True).create(draft)
    for folder in (SITE, ARRIVED, EXECUTORS):
        (draft / folder).mkdir(parents=True, exist_ok=True)
    _write_programs(catalog, draft, python)
    if recipe.by_pip is not None:
        link_tree(recipe.by_pip, draft / SITE, python, [])
        for name in ("bin", "share", "etc"):  # `pip --target` puts these among the modules
            if not (draft / SITE / name / "__init__.py").exists():
                link_tree(draft / SITE / name, draft / name, python, [])
    add(draft, [wheel for wheel in recipe.wheels if wheel.name not in kept], wheels, python)
    there = [path.stem.split("-") for path in (draft / SITE).glob("*-*.dist-info")]
    fixed = kept | {normalized(name): version for name, version, *_ in there}
    fixed |= {name: own[0] for name, own in recipe.own.items() if recipe.is_named and name not in fixed}
    absent = _absent(recipe, catalog, fixed)
    pending: dict[str, list[str]] = {}
    for name, entry in absent.items():
        for module in {*entry.modules} - set(recipe.node_modules if name != LOOSE else ()):
            pending.setdefault(module, []).append(name)
    provided = {module for entry in catalog.values() for module in entry.modules}
    for module in pending:  # importing a namespace brings none of its parts
        if module.partition(".")[0] not in provided:
            draft.joinpath(SITE, *module.split(".")[:-1]).mkdir(parents=True, exist_ok=True)
    others = [name for name in recipe.own.keys() - kept.keys() if _differs(recipe, catalog, name)]
    replaced = {one for name in others for one in catalog[name].modules if "." not in one}
    sites = {*site.getsitepackages(), site.getusersitepackages()}
    settings = {
        "source": recipe.source,
        "is_needed": bool(absent or kept or recipe.has_packages()),
        "node_path": recipe.node_path,
        "node_sites": [entry for entry in recipe.node_path if entry in sites],
        "pending": pending,
        "editable": {one for entry in absent.values() if entry.origin == "editable" for one in entry.modules},
        "replaced": set() if recipe.is_named else replaced,
        "shared": {module.partition(".")[0] for module in provided} | {"swarm", "trio", "cryptography"},
        "listed": sorted([pair for entry in catalog.values() for pair in entry.listed.items()]),
        "fixed": fixed,
        "differing": {name: kept[name] for name in kept if _differs(recipe, catalog, name)},
    }
    texts = {
        name: {
            file: text if text is None else zlib.compress(text.encode(), 1)
            for file, text in one.files.items()
        }
        for name, one in absent.items()
        if name != LOOSE
    }
    (draft / SETTINGS).write_bytes(marshal.dumps(settings))
    (draft / METADATA).write_bytes(marshal.dumps(texts))
    shutil.copyfile(import_hook.__file__, draft / SITE / f"{_HOOK}.py")
    (draft / SITE / "00-swarm.pth").write_text(f"import {_HOOK}; {_HOOK}.start({str(prefix)!a})\n")


def _without_own_modules(catalog: Mapping[str, Entry], node_path: list[str]) -> dict[str, Entry]:
    """Let the node keep its copies of modules without metadata: systems install compiled ones so."""
    entries = dict(catalog)
    if loose := entries.pop(LOOSE, None):
        modules = [name for name in loose.modules if PathFinder.find_spec(name, node_path) is None]
        entries |= {LOOSE: loose._replace(modules=modules)} if modules else {}
    return entries


def _differs(recipe: Recipe, catalog: Mapping[str, Entry], name: str) -> bool:
    entry = catalog.get(name)
    return entry is not None and entry.version != recipe.own[name][0]


def _absent(recipe: Recipe, catalog: Mapping[str, Entry], fixed: Mapping[str, str]) -> dict[str, Entry]:
    """Return the distributions that have to come from the client."""
    lacking = {name for name in catalog if name not in recipe.own or _differs(recipe, catalog, name)}
    if lacking:  # else this is the client's own environment
        lacking |= {name for name, entry in catalog.items() if entry.origin in ("url", "editable")}
    return {name: entry for name, entry in catalog.items() if name in lacking and name not in fixed}


def _write_programs(catalog: Mapping[str, Entry], draft: Path, python: Path) -> None:
    """Write the client's console scripts, which bring their packages by importing them."""
    for entry in catalog.values():
        for name, content in (
            console_scripts(entry.files.get("entry_points.txt") or "") if entry.modules else ()
        ):
            found = shutil.which(name)  # a program of the system may only have the same name
            if found is None or Path(found).parent == Path(sys.executable).parent:
                write_program(draft / "bin" / name, content, python)


def add(prefix: Path, chosen: Sequence[Wheel], wheels: NodeWheels, python: Path) -> None:
    """Install those of some wheels that an environment lacks, all or none; raises as `NodeWheels`."""
    parts = dict(zip([wheel.name for wheel in chosen], wheels.unpacked(chosen), strict=True))
    with (prefix / "pyvenv.cfg").open("ab") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        made: list[Path] = []
        try:
            new = [name for name in parts if not (prefix / ARRIVED / name).exists()]
            for name in new:
                link_tree(parts[name], prefix, python, made)
            for name in new:
                made.append(prefix / ARRIVED / name)
                made[-1].write_text(parts[name].name)
        except OSError:
            for path in reversed(made):
                with contextlib.suppress(OSError):
                    shutil.rmtree(path) if path.is_dir() else path.unlink()
            raise
        finally:
            fcntl.flock(lock, fcntl.LOCK_UN)  # a child that was forked meanwhile would keep it
