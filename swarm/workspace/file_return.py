"""How the files that tasks write reach the client. `swarm.exec.runtime.return_choice` chooses."""

from __future__ import annotations

import enum
from typing import NamedTuple


class Route(enum.Enum):
    """What becomes of a function's files. A command or script that asks for it has its own as an output."""

    DROPPED = enum.auto()
    """They are undone after the call."""
    KEPT = enum.auto()
    """They stay in the executor's `working_dir`, where later calls find them."""
    UPLOAD = enum.auto()
    """They are sent to the program that waits for the call, as actors and pools need."""
    LAYER = enum.auto()
    """They are an output of the task, which is a step."""


class FileReturn(NamedTuple):
    """What holds for the files of all tasks that have one environment and workspace.

    Attributes:
        is_merged: whether other tasks change the same folder. Then an append returns as its new bytes, and
            it matters how each file was opened.
        has_program: whether a running program saves the files in its own folder.
        follows_earlier_calls: whether a call with inputs asks that program for what those have written.
        is_saved_in_place: whether the user's folder changes while the tasks run, so that a node which shares
            it must not read from it.
        may_be_repeated: whether the client runs a call itself if its files are in doubt, as a pool does.
        is_loss_an_error: whether a call fails, instead of warning, if a file of it is dropped.
    """

    route: Route = Route.DROPPED
    is_merged: bool = False
    has_program: bool = False
    follows_earlier_calls: bool = False
    is_saved_in_place: bool = False
    may_be_repeated: bool = False
    is_loss_an_error: bool = False

    @property
    def is_layer(self) -> bool:
        """Whether the tasks are steps."""
        return self.route is Route.LAYER

    @property
    def is_kept(self) -> bool:
        """Whether a function's files stay for later calls."""
        return self.route is Route.KEPT

    @property
    def returns_calls(self) -> bool:
        """Whether a function's files reach the client."""
        return self.route in (Route.UPLOAD, Route.LAYER)

    @property
    def returns_undeclared(self) -> bool:
        """Whether those of a command do, although it has not asked for that."""
        return self.is_layer or self.has_program

    @property
    def are_writes_effects(self) -> bool:
        """Whether a function's files outlast it without being a part of its result."""
        return self.route in (Route.KEPT, Route.UPLOAD)

    @property
    def has_tree_names(self) -> bool:
        """Whether the files are named from the top of the tree, and not from the project in it."""
        return self.has_program and not self.is_layer
