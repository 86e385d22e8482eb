"""What a virtual environment is made of. Executors with equal recipes share one."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import NamedTuple

from swarm.exec.ipc.environment import Description, is_locked
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.packages import import_hook
from swarm.exec.runtime.packages.env_cache import PACKAGES, EnvironmentFailed
from swarm.exec.runtime.packages.pip_packages import installed_by_pip
from swarm.packages.catalog import CATALOG_VARIABLE, NAMED_VARIABLE, NODE_MODULES_VARIABLE
from swarm.packages.locks import Plan, Wheel, read_lock
from swarm.packages.platforms import installed_folders, own_platform
from swarm.wire.facts import digest_of


class Recipe(NamedTuple):
    """The client's choice, and the node as it is now.

    Attributes:
        root: the folder of all environments; their programs name it.
        source: see :func:`source_of`.
        wheels: those that were sent ahead.
        chosen_own: the distributions for which the lock counts on the node's version.
        by_pip: the folder that the node's pip has filled.
        catalog: that of the client (`swarm.packages.catalog`).
        is_named: the user has named the requirements.
        node_modules: what the work imports and the client lacks.
        own: the version and metadata folder of each of the node's distributions.
        node_path: the node's `sys.path` without the standard library.
    """

    root: Path
    source: str
    wheels: list[Wheel]
    chosen_own: list[str]
    by_pip: Path | None
    catalog: Wheel | None
    is_named: bool
    node_modules: list[str]
    own: dict[str, tuple[str, Path]]
    node_path: list[str]

    def name(self) -> str:
        """Return the name of the environment's folder."""
        python = [os.path.realpath(sys.executable), sys.version, Path(import_hook.__file__).stat().st_mtime]
        return digest_of(ascii([self, python]).encode()).hex()

    def has_packages(self) -> bool:
        """Return whether anything is installed before the first import."""
        return bool(self.wheels or self.by_pip)


def source_of(description: Description) -> str:
    """Return a text that is equal for environments that ask for the same packages."""
    return repr([description.requirements, description.variables.get(CATALOG_VARIABLE)])


def recipe_of(description: Description, given: TaskInput | None, root: Path) -> Recipe:
    """Return the recipe for an environment with its lock or its archive of wheels.

    Raises:
        EnvironmentFailed: this node cannot have the packages.
    """
    own, variables = installed_folders(sys.path), description.variables
    plan, by_pip = Plan(own_platform(), [], {}, []), None
    if given is not None and is_locked(description.requirements):
        plan = _plan_of(given.read(), {name: version for name, (version, _) in own.items()})
    elif given is not None:
        by_pip = installed_by_pip(description.requirements, given) / PACKAGES
    digest, _, size = variables.get(CATALOG_VARIABLE, "").partition(" ")
    library = Path(os.__file__).parent
    standard = (library, library / "lib-dynload", library.with_name(library.name.replace(".", "") + ".zip"))
    return Recipe(
        root,
        source_of(description),
        plan.wheels,
        sorted(plan.own),
        by_pip,
        Wheel("the list of packages", bytes.fromhex(digest), int(size)) if digest else None,
        by_pip is not None or NAMED_VARIABLE in variables,
        variables.get(NODE_MODULES_VARIABLE, "").split(),
        own,
        [entry for entry in sys.path if entry and Path(entry) not in standard],
    )


def _plan_of(data: bytes, versions: dict[str, str]) -> Plan:
    lock, node = read_lock(data), os.environ.get(NODE_VARIABLE, "")
    if node in lock.left_out:
        raise EnvironmentFailed(lock.left_out[node])
    plan = lock.plan_for(node, own_platform(), versions)
    if plan is None:
        raise EnvironmentFailed(
            "the packages were chosen without this node as it is now; submit the work again"
        )
    return plan
