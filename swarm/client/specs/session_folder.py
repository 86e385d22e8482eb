"""Which folder the tasks of a session see: what the option ``workspace`` means in each kind of program."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, TypeAlias, final

from swarm.exec.ipc.environment import INHERITED_VARIABLE
from swarm.exec.ipc.variables import NO_WORKSPACE_VARIABLE, NODE_VARIABLE
from swarm.exec.runtime.folders.entered import entered

if TYPE_CHECKING:
    from swarm.client.specs.own_folder import OwnFolder

INHERIT: Final = "inherit"
WorkspaceOption: TypeAlias = "bool | Sequence[str | Path] | Literal['inherit'] | None"


@final
class SessionFolder:
    """The environment of a session, with the workspace that `swarm.connect` describes.

    Attributes:
        environment: of tasks that name none.
        bare: the same without a workspace that this process serves.
        own: the folder of the script or task that this process is, if its tasks run there.
        has_folder: whether tasks see the program's folder, and their files return to it.
        follows: whether the workspace changes with the current directory.
    """

    def __init__(self, option: WorkspaceOption) -> None:
        self.environment = self.bare = b""
        self.own: OwnFolder | None = None
        self.has_folder = self.follows = False
        self._option = option
        self._by_folder: dict[str, bytes] = {}

    def use(self, given: Mapping[str, Any] | None) -> None:
        """Take the environment that the program names; raises ConfigError."""
        option = self._option
        is_inside = INHERITED_VARIABLE in os.environ or entered.tree is not None
        if option in (INHERIT, False) and not (given or is_inside):
            return
        from swarm.client.specs import environments  # most commands need none of it
        from swarm.client.specs.own_folder import own_folder

        environments.forget_environments()
        named = environments.packed_environment(given, self)
        self.bare = named or environments.inherited_environment()
        self.own = None if option is False else own_folder()
        self.has_folder = self.follows = False
        if option is None and given and (given.get("working_dir") or given.get("workspace")):
            option = INHERIT
        if option is False and not named:
            self.bare = environments.with_workspace_of(b"", self.bare, self)
        elif self.own is not None and (option is None or not self.bare):
            self.bare = environments.in_own_folder(named, self.own.entered, self)
        self.environment = self.bare
        if option is None and (self.own is not None or not _has_project()):
            return
        if option not in (INHERIT, False):
            if given and given.get("working_dir"):
                raise environments.working_dir_error()
            self.has_folder = True
            self.follows = option is None or option is True
            self.environment = self._live(named, True if self.follows else option)
            self._by_folder = {os.path.realpath("."): self.environment}

    def current(self) -> bytes:
        """Return the environment for work that is submitted now, if it `follows`; raises ConfigError."""
        from swarm.client.specs.environments import pinned_folder

        try:
            folder = pinned_folder() or os.getcwd()  # noqa: PTH109 - quicker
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
            return environments.with_live_workspace({"inherit": self.bare}, option)
        if not (self.has_folder or self.own):
            return None
        bare = environments.with_workspace_of(b"", self.bare, self)
        return {"inherit": bare, "env_vars": {NO_WORKSPACE_VARIABLE: "1"}}

    def lasting(self) -> bytes:
        """Return the environment of a process that outlives this program. What it writes stays with it."""
        from swarm.client.specs import environments

        live = environments.workspace_of(self.environment)
        if live is None or not self.has_folder:
            return self.environment
        option = True if self.follows else self._option
        workspace = environments.program_workspace(live.root, is_live=False)
        workspace.send_ahead(environments.named_by_program())
        return self._on_bare(environments.with_live_workspace(None, workspace, option), self.bare)

    def _live(self, bare: bytes, option: object) -> bytes:
        from swarm.client.specs.environments import with_live_workspace

        return self._on_bare(with_live_workspace(None, option), bare)

    def _on_bare(self, folder: dict[str, Any], bare: bytes) -> bytes:
        from swarm.client.specs.environments import packed_environment, with_workspace_of

        packed = packed_environment(folder, self)
        return with_workspace_of(packed, bare, self) if bare else packed


def _has_project() -> bool:
    """Return whether the current folder exists, and is the user's or a node's copy of theirs."""
    from swarm.workspace.project import is_in_tree

    try:
        folder = Path.cwd()
    except OSError:
        return False
    return NODE_VARIABLE not in os.environ or is_in_tree(folder)
