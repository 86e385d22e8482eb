"""What an executor has besides the node's Python: packages, modules, a working directory, variables.

An *environment* is described by `TaskOptions.environment`, equal bytes for equal ones, and an executor serves
one for as long as it lives. What must be there for it comes as the last inputs of each task: an archive of
the working directory, one of each module, and a lock that names the wheels
(`swarm.exec.runtime.packages.task_packages`).

Packages and modules are in folders that all executors of the node share
(`swarm.exec.runtime.packages.env_cache`). The working directory is a copy of the executor's own
(`swarm.exec.runtime.folders`).
"""

from __future__ import annotations

import importlib
import os
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final

from swarm.exec.ipc.cached_files import BASE_BYTES_MIN, cache, mark_used
from swarm.exec.ipc.environment import (
    IMPORT_FOLDERS_VARIABLE,
    INHERITED_VARIABLE,
    Description,
    attached,
    described,
    note_entered,
)
from swarm.exec.ipc.submitter import SUBMITTER_VARIABLE, enter_submitter
from swarm.exec.ipc.time_zones import enter_zone
from swarm.exec.ipc.variables import PASSES_FILES_VARIABLE, POOL_VARIABLE
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.isolation.usage import cpu_seconds
from swarm.exec.runtime import listing_order
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.current import current
from swarm.exec.runtime.data.relocated import given_text
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.folders.entered import entered
from swarm.exec.runtime.folders.plain_folder import PlainFolder
from swarm.exec.runtime.folders.task_folder import TaskFolder
from swarm.exec.runtime.packages.env_cache import EnvironmentFailed, MadeFolders, remove_unmarked
from swarm.exec.runtime.packages.pip_packages import build_failure, collect_wheels
from swarm.exec.runtime.packages.task_packages import TaskPackages
from swarm.exec.runtime.preload import (
    unload_shadowed,
    want_commands,
    want_graphs,
    want_pools,
    want_steps,
    want_workspaces,
)
from swarm.exec.runtime.programs.scripts import tell_scripts
from swarm.exec.runtime.return_choice import file_return_for
from swarm.exec.runtime.templates.handover import handover
from swarm.packages.catalog import PLUGINS_VARIABLE
from swarm.serialization import serialize
from swarm.serialization.folders.archives import unpack_files
from swarm.wire.facts import digest_of
from swarm.wire.messages import ENCODING_RAW, KIND_PROGRAM
from swarm.wire.orders import without_attachment
from swarm.workspace.packs import MAGIC

if TYPE_CHECKING:
    from swarm.exec.runtime.folders.task_tree import TaskTree

__all__ = ["ExecutorEnvironment", "collect_wheels"]  # clients of all releases name the latter here

_LIBRARY: Final = str(Path(os.__file__).parent)
_PRELOADED: Final = (
    (POOL_VARIABLE, want_pools),
    (listing_order.STEP_VARIABLE, want_steps),
    (PASSES_FILES_VARIABLE, want_graphs),
)
_REPEATED_MAX_S: Final = 1.0
"""The fork of a template makes the working directory again, which must take less CPU than imports do."""


class ExecutorEnvironment:
    """The environment of this executor, entered with its first task.

    Args:
        home: the executor's scratch folder.
        store: the objects of the node; what its executors share is beside that folder.
        fetch: has the node copy wheels into it; see `NodeWheels`.

    Attributes:
        folder: where its tasks run.
        tree: that folder, if it is a workspace.
        project: the working directory and the folders of `py_modules`.
        packages: its virtual environment.
    """

    def __init__(self, home: Path, store: Path, fetch: Callable[[list[object]], str]) -> None:
        self._plain = PlainFolder(home)
        self.folder: TaskFolder = self._plain
        self.project: Final[list[Path]] = []
        self.tree: TaskTree | None = None
        self._home, self._store, self._fetch = home, store, fetch
        self._cached: list[str] = []
        self._marks: list[Path] = []
        self._made = MadeFolders(store.parent / ENVIRONMENTS)
        current.made_folders = self._made
        self._entered = b""
        self._archives: list[TaskInput] = []  # as the last job has brought them
        self.packages: Final = TaskPackages(home, self._made, store, fetch, handover.once)
        self._input_count, self._unpacking_s = 0, 0.0
        self._last: tuple[bytes, str, list[object]] = (b"", "", [])  # environment, job and its inputs

    def enter(self, attempt: Attempt, inputs: list[TaskInput]) -> list[TaskInput]:
        """Prepare for a task, and return its inputs without those of its environment.

        Raises:
            AttemptFailed: the environment cannot be made here.
        """
        packed = attempt.environment
        if self.tree is not None:
            self.tree.link.attempt = attempt
        (known, job, given), own_count = self._last, len(inputs) - self._input_count
        if packed != known or attempt.job != job or _contents(inputs[own_count:]) != given:
            self._last = (b"", "", [])
            self._input_count = self._change_to(attempt, inputs)
            own_count = len(inputs) - self._input_count
            self._last = (packed, attempt.job, _contents(inputs[own_count:]))
        if self.tree is not None and (own_count or self.tree.is_newer):
            self.tree.catch_up(own_count > 0)
        return inputs[:own_count]

    def _change_to(self, attempt: Attempt, inputs: list[TaskInput]) -> int:
        """Take what a job brings, as that of an earlier one goes with it; return how many inputs that is."""
        packed = attempt.environment
        key, description, attachment = without_attachment(packed), described(packed), attached(packed)
        current.ticket = (
            attachment.ticket if attachment.job in ("", attempt.job) else b""
        )  # else it is a retry
        count = archive_count = description.archive_count()
        if description.workspace and not attachment.files:
            count += 1 if inputs[-1].read(len(MAGIC)) == MAGIC else 2
        archives = inputs[len(inputs) - count :]
        if files := attachment.files:
            archives.append(TaskInput([digest_of(files), ENCODING_RAW, files, None], self._store))
        self._archives = archives
        self._update_files(attempt, description, archives[archive_count:], attachment.is_nested)
        if key != self._entered:
            assert not self._entered, "an executor serves one environment"
            try:
                self._enter(description, archives)
            except EnvironmentFailed as error:
                raise build_failure(error) from None
            self._entered = key
        if self.tree is not None:
            self.tree.check_folders()
        self._keep_for_scripts(key, archives)
        return count

    def patches(self) -> list[Callable[[], object]] | None:
        """Return what patches another Python as this one was patched, None if none is to take over."""
        tree = self.tree
        if self._unpacking_s + (cpu_seconds(tree.helper_pids()) if tree else 0.0) > _REPEATED_MAX_S:
            return None
        if os.environ.get(PLUGINS_VARIABLE) or (tree and (tree.header.is_of_windows or tree.is_locked())):
            return None
        return [partial(listing_order.install, "")] if tree else []

    def is_outdated(self, attempt: Attempt) -> bool:
        """Return whether an attempt needs a new executor."""
        is_command = attempt.kind == KIND_PROGRAM
        groups = (*_PRELOADED, (SUBMITTER_VARIABLE, want_commands)) if is_command else _PRELOADED
        if not self._entered and any(
            [mark.encode() in attempt.environment and want() for mark, want in groups]
        ):
            return True  # all slots start together, and each would import the same
        is_reserved = self.tree is not None and not attempt.stem.startswith(self.tree.only_job)
        return is_reserved or self.packages.is_outdated(attempt.stem)

    def is_removed(self) -> bool:
        """Return whether a job whose files this executor has was removed; it has to end then."""
        if all([mark.exists() for mark in self._marks]):
            return False
        self._made.release()
        remove_unmarked(self._store, self._cached)
        return True

    def _update_files(
        self, attempt: Attempt, description: Description, files: list[TaskInput], is_nested: bool
    ) -> None:
        self._cached = [
            one.hex() for one in (description.working_dir, description.workspace, *description.modules) if one
        ]
        self._marks = [mark_used(self._store, attempt.job, name) for name in self._cached]
        if description.workspace:
            from swarm.exec.runtime.folders.task_tree import TaskTree  # most executors have none

            want_workspaces()
            self.tree = self.tree or TaskTree(
                attempt,
                description.workspace,
                files[0],
                self._home,
                self._store,
                self._fetch,
                description.variables,
            )
            self.tree.update(files[0], files[-1], is_nested)
        else:
            self.folder.file_return = file_return_for(description.variables, None)

    def _use_tree(self, tree: TaskTree) -> None:
        """Let tasks import from the tree."""
        from swarm.exec.runtime.folders.client_paths import order_listings  # as `TaskTree`

        importable = [*self.project]
        self.project.insert(0, tree.folder)
        if tree.header.is_importable:
            _put_first("PYTHONPATH", [tree.folder])
            _put_behind_library([tree.folder, *importable])
        elif not (tree.header.is_live and tree.header.why_partial):  # listing that counts as a miss
            sys.path.append(str(tree.folder))
        unload_shadowed([tree.folder] * tree.header.is_importable)
        serialize.take_as_installed(tree.folder)
        self.folder = entered.tree = tree
        current.return_files = tree.return_so_far
        order_listings(tree.home, tree.header)
        tree.watch()
        tree.watch_variables()

    def _keep_for_scripts(self, packed: bytes, archives: list[TaskInput]) -> None:
        folder = self._home / "environment"
        folder.mkdir(exist_ok=True)
        (folder / "description").write_bytes(packed)
        (folder / "ticket").write_bytes(current.ticket)
        (folder / str(len(archives))).unlink(missing_ok=True)  # the later manifest of another task
        for number, archive in enumerate(archives):
            place = folder / str(number)
            place.unlink(missing_ok=True)
            if archive.path is None:
                place.write_bytes(archive.read())
            else:
                place.symlink_to(archive.path)
        tell_scripts(INHERITED_VARIABLE, str(folder))
        note_entered(str(folder))

    def _enter(self, description: Description, archives: list[TaskInput]) -> None:
        remaining = iter(archives)
        importable: list[Path] = []
        if description.working_dir:
            next(remaining)
            importable.append(self._home / f"working_dir-{description.working_dir[:4].hex()}")
        for digest in description.modules:
            with next(remaining).open() as archive:
                importable.append(self._made.folder(digest.hex(), partial(unpack_files, archive)))
        for one in archives[: len(importable)]:
            if one.path is not None and one.path.stat().st_size >= BASE_BYTES_MIN:
                cache(one.path, one.digest)
        self.project[:] = importable
        self.packages.install(description, next(remaining) if description.requirements else None)
        # After pip has run, and before the paths get their folders.
        enter_submitter(description.variables)
        os.environ.update({name: given_text(value) for name, value in description.variables.items()})
        if "PYTHONHASHSEED" in description.variables:
            tell_scripts("PYTHONHASHSEED", description.variables["PYTHONHASHSEED"])
        enter_zone()
        if description.working_dir:  # now that the umask and the variables are the submitter's
            began_s = time.thread_time()
            self._plain.load_archive(importable[0], self._open_working_dir)
            self._unpacking_s = time.thread_time() - began_s
        self.packages.activate()
        if importable:
            _put_first("PYTHONPATH", importable)
            sys.path[:0] = [str(path) for path in importable]
            importlib.invalidate_caches()
            unload_shadowed(importable)
            for path in importable:
                serialize.take_as_installed(path)
        if self.tree is not None:
            self._use_tree(self.tree)
        if self.folder.has_files and IMPORT_FOLDERS_VARIABLE in description.variables:
            self._import_from(self.project[0], description.variables[IMPORT_FOLDERS_VARIABLE])
        if self.tree is not None:
            self.tree.use_client_paths()
            self.project.insert(0, self.tree.seen_folder)
            serialize.take_as_installed(self.tree.seen_folder)

    def _open_working_dir(self) -> IO[bytes]:
        """Open its archive. That of an earlier job may have left the store."""
        return self._archives[0].open()

    def _import_from(self, root: Path, names: str) -> None:
        """Put folders of the project before the modules and packages."""
        import json  # most executors need none

        is_importable = self.tree is None or self.tree.header.is_importable
        first = [root] if is_importable else []
        folders = list(
            dict.fromkeys([*first, *[Path(os.path.normpath(root / name)) for name in json.loads(names)]])
        )
        _put_first("PYTHONPATH", folders)
        if self.tree is None or is_importable or not self.tree.header.why_partial:  # as in `_use_tree`
            _put_behind_library(folders)
            unload_shadowed(folders)


def _contents(inputs: list[TaskInput]) -> list[object]:
    return [one.data or one.file for one in inputs]


def _put_behind_library(folders: list[Path]) -> None:
    """Move folders to the front of `sys.path`. They may have any names, so they follow the library."""
    places = list(map(str, folders))
    others = [place for place in sys.path if place not in places]
    library = [place for place in others if place.startswith(_LIBRARY) and "-packages" not in place]
    sys.path[:] = [*library, *places, *[place for place in others if place not in library]]


def _put_first(variable: str, folders: list[Path]) -> None:
    known = os.environ.get(variable, "")
    os.environ[variable] = os.pathsep.join([*map(str, folders), *([known] if known else [])])
