"""The packages of one executor."""

from __future__ import annotations

import os
import site
import sys
from collections.abc import Callable
from pathlib import Path
from typing import final

from swarm.exec.ipc.environment import Description, is_locked
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.packages.env_cache import PACKAGES, MadeFolders
from swarm.exec.runtime.packages.pip_packages import installed_by_pip, use_folders
from swarm.exec.runtime.preload import unload_shadowed
from swarm.serialization import serialize


@final
class TaskPackages:
    """Installs the packages of an environment, and makes them importable."""

    def __init__(self, made: MadeFolders, store: Path, fetch: Callable[[list[object]], str]) -> None:
        self._made, self._store, self._fetch = made, store, fetch
        self._folder: Path | None = None
        use_folders(made)

    def install(self, description: Description, wheels: TaskInput | None) -> None:
        """Install them, given the lock or the archive of wheels; raises EnvironmentFailed."""
        if wheels is not None and is_locked(description.requirements):
            from swarm.exec.runtime.packages.locked_packages import install_locked  # few executors need it

            self._folder = install_locked(wheels.read(), self._made, self._store, self._fetch)
        elif wheels is not None:
            self._folder = installed_by_pip(description.requirements, wheels) / PACKAGES

    def activate(self) -> None:
        """Let this process and its children use them."""
        if self._folder is not None:
            for name, first in (("PYTHONPATH", self._folder), ("PATH", self._folder / "bin")):
                os.environ[name] = os.pathsep.join(filter(None, [str(first), os.environ.get(name)]))
            sys.path.insert(0, str(self._folder))
            unload_shadowed([self._folder])
            serialize.take_as_installed(self._folder)
            site.addsitedir(str(self._folder))  # some packages work by their .pth files only
