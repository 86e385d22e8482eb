"""Finding or making the virtual environment of a recipe, and turning a running Python into one of it."""

from __future__ import annotations

import contextlib
import os
import shutil
import site
import sys
import sysconfig
from functools import partial
from pathlib import Path

from swarm.exec.runtime.packages.env_cache import EnvironmentFailed
from swarm.exec.runtime.packages.import_hook import ARRIVED, SITE, ImportHook
from swarm.exec.runtime.packages.late_imports import ask_for
from swarm.exec.runtime.packages.node_wheels import NodeWheels
from swarm.exec.runtime.packages.recipe import Recipe
from swarm.exec.runtime.preload import note_preloaded, unload_shadowed
from swarm.packages.catalog import CATALOG_TOPIC, Entry, read_catalog
from swarm.serialization import serialize


def environment_of(recipe: Recipe, wheels: NodeWheels) -> Path:
    """Return the prefix of an environment, which stays while this process lives; raises as `NodeWheels`."""
    made = wheels.made
    prefix = made.folder(recipe.name(), partial(_build, recipe, wheels))
    wheels.touch([*recipe.wheels, *filter(None, [recipe.catalog])])
    # Its files count where they were unpacked, so those folders must not be evicted before it.
    parts = [path.read_text() for path in (prefix / ARRIVED).iterdir()]
    for name in filter(None, [*parts, recipe.by_pip.parent.name if recipe.by_pip else ""]):
        made.keep(name)
    return prefix


class NoCatalog(EnvironmentFailed):
    """Neither a peer nor the client can give this node the catalog."""


def _build(recipe: Recipe, wheels: NodeWheels, draft: Path) -> None:
    catalog = _catalog_of(recipe, wheels)
    from swarm.exec.runtime.packages.building import build  # most executors find it made

    build(recipe, catalog, wheels, draft)


def _catalog_of(recipe: Recipe, wheels: NodeWheels) -> dict[str, Entry]:
    if recipe.catalog is None:
        return {}
    with contextlib.suppress(EnvironmentFailed):
        return read_catalog(wheels.read(recipe.catalog))
    try:
        return read_catalog(ask_for(CATALOG_TOPIC, [recipe.catalog.digest], recipe.catalog.file))
    except EnvironmentFailed as error:
        raise NoCatalog(str(error)) from None


def enter(prefix: Path, hook: ImportHook, has_packages: bool) -> None:
    """Make this process and its children Pythons of an environment."""
    packages, programs = prefix / SITE, str(prefix / "bin")
    serialize.take_as_installed(packages)
    note_preloaded("installer")
    note_preloaded("packaging")
    unload_shadowed([packages], hook.settings["pending"])
    path = [*os.get_exec_path(), str(Path(sys.executable).parent)]
    # If the system has another Python, commands may want the packages of that one.
    is_first = has_packages or Path(shutil.which("python3") or sys.executable).samefile(sys.executable)
    os.environ["PATH"] = os.pathsep.join([programs, *path] if is_first else [*path[:-1], programs, path[-1]])
    os.environ["VIRTUAL_ENV"] = str(prefix)
    if has_packages:  # for programs that name another Python in their first line
        os.environ["PYTHONPATH"] = os.pathsep.join(
            filter(None, [str(packages), os.environ.get("PYTHONPATH")])
        )
    sys.prefix = sys.exec_prefix = str(prefix)
    sys.executable = f"{programs}/python"
    site.PREFIXES.insert(0, sys.prefix)
    sysconfig.get_config_vars().update(
        dict.fromkeys(("prefix", "exec_prefix", "base", "platbase"), sys.prefix)
    )
    if spawning := sys.modules.get("multiprocessing.spawn"):
        spawning.set_executable(sys.executable)
    hook.install()
    site.addsitedir(str(packages))
