"""How code that a task calls finds its executor, since the task passes nothing to it.

This is for `this_task()`, `progress()`, adapters and the like. What the runner calls gets the `Attempt` and
the `TaskFolder` as arguments instead. Clients import this module too, and find it empty.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol, final

if TYPE_CHECKING:
    from swarm.exec.runtime.attempt import Attempt
    from swarm.exec.runtime.packages.env_cache import MadeFolders
    from swarm.exec.runtime.teller import Teller
    from swarm.workspace.steps.dependencies import Dependencies

OF_GRAPHS: Final = frozenset(
    ["again", "close", "fetched", "job", "jobs", "locate", "logs", "nodes", "offer", "outcomes", "results"]
)
"""The questions by which a graph is planned, followed and saved."""


class AskNode(Protocol):
    """Sends a frame to the node, and returns the fields of its answer; none if the node is stopping."""

    def __call__(self, kind: int, *fields: object) -> list[Any]: ...


@final
class OwnWork:
    """What a task has done through a mesh. If it has only run graphs, its record includes theirs.

    Attributes:
        has_connected: whether it has opened a mesh.
        is_unrecorded: whether it has done anything else there.
        graph_count: how many graphs it has submitted.
        ended: for each of those that is done, the different dependencies of its tasks.
    """

    def __init__(self) -> None:
        self.has_connected = False
        self.is_unrecorded = False
        self.graph_count = 0
        self.ended: list[list[Dependencies]] = []

    def lacks_records(self) -> bool:
        """Return whether it has done something through a mesh that `ended` does not show."""
        is_incomplete = self.is_unrecorded or len(self.ended) != self.graph_count
        return is_incomplete or (self.has_connected and not self.graph_count)


@final
class Executor:
    """This process as an executor.

    Attributes:
        attempt: the one in progress, or the last.
        teller: sends progress and notes to the node.
        ask_node: is set only in an executor.
        made_folders: likewise; keeps what pip downloads and installs.
        return_files: in a workspace, gives the client what an actor has written so far.
        is_traced: whether a watcher sees the system calls of its functions.
        untraced: in a function's thread, calls something so that the watcher does not take it for the task's.
        ticket: admits the attempt to its client's desk; b"" if no client waits for it.
        is_retiring: whether it ends after the attempt.
        has_late_source: whether it has fetched a module of an editable install, whose edits no record shows.
        own_work: of the attempt, if it leaves a record.
        cut_off: the last attempt whose futures the mesh has cancelled, with the text of their error.
        guest_home: where a function finds the login to the mesh that runs it.
        restarts: how often the standalone process that it runs had started before; 0 after hibernation.
    """

    ask_node: AskNode
    made_folders: MadeFolders

    def __init__(self) -> None:
        self.attempt: Attempt | None = None
        self.teller: Teller | None = None
        self.return_files: Callable[[], None] | None = None
        self.is_traced = False
        self.untraced: Callable[..., Any] = operator.call
        self.ticket = b""
        self.is_retiring = False
        self.has_late_source = False
        self.own_work = OwnWork()
        self.cut_off: tuple[Attempt | None, str] = (None, "")
        self.guest_home: Path | None = None
        self.restarts = 0


current: Final = Executor()
