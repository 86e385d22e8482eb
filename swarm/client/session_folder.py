"""Which folder the tasks of a session see: what the option ``workspace`` means in each kind of program."""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, TypeAlias, final

from swarm.client.processes.mailbox import process_box
from swarm.client.project.options import ProjectOptions, project_options, project_paths
from swarm.exec.ipc.environment import INHERITED_VARIABLE, PACKAGES_VARIABLE
from swarm.exec.ipc.variables import IN_PLACE_VARIABLE, NO_WORKSPACE_VARIABLE, NODE_VARIABLE
from swarm.exec.runtime.folders.entered import entered

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.specs.own_folder import OwnFolder

INHERIT: Final = "inherit"
WorkspaceOption: TypeAlias = "bool | Sequence[str | Path] | Literal['inherit'] | None"

_path_buffer: Final = ctypes.create_string_buffer(4096)


@final
class SessionFolder:
    """The environment of a session, with the workspace that `swarm.connect` describes.

    Attributes:
        environment: of tasks that name none.
        bare: the same without a workspace that this process serves.
        own: the folder of the script or task that this process is, if its tasks run there.
        has_folder: whether tasks see the program's folder, and their files return to it.
        is_implicit: whether the program has not passed the option.
        follows: whether the workspace changes with the current directory.
        project: the options of the program's project; an adapter's session has none.
    """

    def __init__(self, option: WorkspaceOption, given: Mapping[str, Any] | None = None) -> None:
        self.project: Final = ProjectOptions() if option == INHERIT else _project_of(option, given)
        self.environment = self.bare = b""
        self.own: OwnFolder | None = None
        self.has_folder = self.follows = False
        self._takes_layers = False
        self._pinned_folder: Callable[[], str] = str
        self.is_implicit: Final = option is None
        self._option = option
        self._by_folder: dict[str, bytes] = {}

    def use(self, given: Mapping[str, Any] | None) -> None:
        """Take the environment that the program names; raises ConfigError."""
        option = self._option
        own_variables = _variables_in(given)
        if self.project.variables and own_variables is not None:
            given = {**(given or {}), "env_vars": {**self.project.variables, **own_variables}}
        is_inside = INHERITED_VARIABLE in os.environ or entered.tree is not None
        if option in (INHERIT, False) and not (given or is_inside):
            return
        from swarm.client.specs import environments  # most commands need none of it
        from swarm.client.specs.own_folder import own_folder

        self._pinned_folder = environments.pinned_folder
        environments.forget_environments()
        named = environments.packed_environment(given, self)
        self.bare = named or environments.inherited_environment()
        self.own = None if option is False else own_folder()
        self.has_folder = self.follows = self._takes_layers = False
        if given and (given.get("working_dir") or given.get("workspace")) and option not in (INHERIT, False):
            if option is not None:
                raise environments.working_dir_error()
            option = INHERIT
        is_plain = option is None or option is True
        if option is False and not named:
            self.bare = environments.with_workspace_of(b"", self.bare, self)
        elif self.own is not None and (is_plain or not self.bare):
            self.bare = environments.in_own_folder(named, self.own.entered, self)
        if option in (INHERIT, False):
            self.bare = self.without_saving()
        self.environment = self.bare
        if is_plain and self.own is not None and not process_box:  # a process may submit without end
            self.has_folder = self._takes_layers = True
        elif option not in (INHERIT, False) and (option is not None or _has_project(self.own)):
            self.has_folder = True
            self.follows = is_plain
            self.environment = self._live(self.bare if self.own else named, is_plain or option)
            self._by_folder = dict.fromkeys([os.path.realpath("."), _current_folder()], self.environment)

    def without_saving(self) -> bytes:
        """Return `bare` for tasks whose files nobody expects, so that losing one is no failure."""
        if not os.environ.get(IN_PLACE_VARIABLE):
            return self.bare
        from swarm.client.specs.environments import with_variables

        return with_variables(self.bare, {IN_PLACE_VARIABLE: ""}, self)

    def take_files_of(self, job: ClientJob) -> None:
        """Have what the futures of a new job write saved in the folder of this script or task."""
        if self.own is not None and self._takes_layers:
            from swarm.client.jobs.returned_files import ReturnedFiles

            job.builder.retention.stop_checkpoints()
            job.builder.files.returned = ReturnedFiles(job, self.own)

    def as_now(self) -> contextlib.AbstractContextManager[None]:
        """Return a block whose tasks see the folder as it is now."""
        if not self.has_folder:
            return contextlib.nullcontext()
        from swarm.client.specs.environments import pinned_folder, seeing, workspace_of

        live = workspace_of(self.environment)
        if live is not None:
            return contextlib.nullcontext() if pinned_folder() else seeing(live, live.refresh())
        assert self.own is not None, "it has a folder"
        return self.own.pinned(self.environment)

    def refuse_missed_changes(self) -> None:
        """Raise StorageError if calls were given an earlier version of a file than the program had."""
        if self._by_folder:
            from swarm.client.specs.allowed_misses import refuse_faults
            from swarm.client.specs.environments import workspace_of
            from swarm.workspace.project import why_missed

            workspaces = filter(None, map(workspace_of, set(self._by_folder.values())))
            refuse_faults([why_missed(names) for one in workspaces if (names := one.missed_changes())])

    def current(self) -> bytes:
        """Return the environment with a live workspace of the current folder; raises ConfigError."""
        try:
            folder = self._pinned_folder() or _current_folder()
        except OSError:  # it was deleted
            return self.environment
        if folder not in self._by_folder:
            self._by_folder[folder] = self._live(self.bare, True)
        return self._by_folder[folder]

    def for_calls(self, option: object) -> dict[str, Any] | None:
        """Return the environment of calls with an option of their own, None if it is the session's."""
        if option in (None, INHERIT) or (option is True and self.has_folder):
            return None
        from swarm.client.specs import environments

        if option is not False:
            return environments.with_live_workspace(
                {"inherit": self.bare}, option, of_project=_paths_beside(option)
            )
        if not (self.has_folder or self.own):
            return None
        bare = environments.with_workspace_of(b"", self.bare, self)
        return {"inherit": bare, "env_vars": {NO_WORKSPACE_VARIABLE: "1", IN_PLACE_VARIABLE: ""}}

    def for_process(self, is_lasting: bool) -> bytes:
        """Return the environment of a process. One that outlives this program keeps what it writes."""
        if not self.has_folder or (is_lasting and self._takes_layers):
            return self.environment
        from swarm.client.specs import environments

        if self._takes_layers:  # an actor has no layer before it ends, so this program serves its folder
            return self.current()
        live = environments.workspace_of(self.environment)
        if live is None or not is_lasting:
            return self.environment
        workspace = environments.program_workspace(live.root, is_live=False)
        workspace.send_ahead(environments.named_by_program())
        paths = self.follows or self._option
        folder = environments.with_live_workspace(None, workspace, paths, _paths_beside(paths))
        return self._on_bare(folder, self.bare)

    def _live(self, bare: bytes, option: object) -> bytes:
        from swarm.client.specs.environments import with_live_workspace

        return self._on_bare(with_live_workspace(None, option, of_project=_paths_beside(option)), bare)

    def _on_bare(self, folder: dict[str, Any], bare: bytes) -> bytes:
        from swarm.client.specs.environments import packed_environment, with_workspace_of

        packed = packed_environment(folder, self)
        return with_workspace_of(packed, bare, self) if bare else packed


def _project_of(option: WorkspaceOption, given: Mapping[str, Any] | None) -> ProjectOptions:
    project = project_options(_paths_in(option), map(str, _variables_in(given) or ()))
    return project if NODE_VARIABLE in os.environ else project.passing_defaults()  # there tasks inherit them


def _paths_in(option: object) -> list[str]:
    return list(map(str, option)) if isinstance(option, list | tuple) else []


def _paths_beside(option: object) -> tuple[Path, ...]:
    """Return those of the project around the current folder, which the program may have changed."""
    return project_paths(_paths_in(option))


def _variables_in(environment: object) -> Mapping[str, Any] | None:
    """Return those of an environment; None if it has a fault, which packing names."""
    if not isinstance(environment, Mapping):
        return None if environment else {}
    variables = environment.get("env_vars") or {}
    return variables if isinstance(variables, Mapping) else None


def _current_folder() -> str:
    """Do `os.getcwd`, which would let the session's thread in after each submit, to send many small parts."""
    if os.name != "posix":
        return os.getcwd()  # noqa: PTH109
    path = _getcwd()(_path_buffer, len(_path_buffer))
    return os.getcwd() if path is None else os.fsdecode(path)  # noqa: PTH109 - it raises the error


@functools.cache
def _getcwd() -> Callable[..., bytes | None]:
    function = ctypes.PyDLL(None).getcwd
    function.restype = ctypes.c_char_p
    function.argtypes = (ctypes.c_char_p, ctypes.c_size_t)
    return function


def _has_project(own: OwnFolder | None) -> bool:
    """Return whether the current folder exists, and is the user's, a lasting one or a copy of a workspace."""
    from swarm.workspace.project import is_in_tree

    if (entered.tree and entered.tree.header.is_whole) or (own is None and INHERITED_VARIABLE in os.environ):
        return False  # it is a `working_dir`
    try:
        folder = Path.cwd()
    except OSError:
        return False
    return NODE_VARIABLE not in os.environ or PACKAGES_VARIABLE in os.environ or is_in_tree(folder)
