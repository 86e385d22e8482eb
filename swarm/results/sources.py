"""What the saver is given: the tasks whose changes it saves, and the rules of the folder that gets them."""

from __future__ import annotations

import enum
import math
from collections.abc import Callable, Collection
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from swarm.results.staging import Staged


class Turn(NamedTuple):
    """The place of a task in a local run of its job, which takes the tasks in their order."""

    job: str
    task: int


class Doubt(NamedTuple):
    """Why a task may have gone wrong, after its name in a sentence; the folder of results; the job."""

    reason: str
    root: Path
    job: str

    @property
    def folder(self) -> Path:
        """Keeps the files that the task replaces or deletes."""
        return self.root / f"swarm-{self.job}" / "originals"


@dataclass(frozen=True, slots=True)
class Source:
    """The changes of one task, or of several that count as one.

    Attributes:
        staged: has them.
        label: names the task in messages, and in the names of files that are saved beside the user's.
        key: identifies it among the tasks of all jobs.
        turn: without one, the versions that several tasks have written are saved side by side.
        given_at: the `time.time` at which it was given the folder. That tells new links and databases.
        is_forced: whether a name replaces whatever the user has there, but not another task's file.
        has_seen: whether it has started from the files of a task, where `Change.found` does not tell.
        is_repeat: whether it was saved here before. Then it only makes what is missing.
    """

    staged: Staged
    label: str
    key: str
    turn: Turn | None = None
    given_at: float = math.inf
    is_forced: Callable[[str], bool] = lambda _name: False
    has_seen: Callable[[Turn], bool] = lambda _turn: False
    doubt: Doubt | None = None
    is_repeat: bool = False


class Place(enum.Enum):
    """What a folder is to the user."""

    OWN = enum.auto()
    """It has the user's files, so only the version that a task has found may go."""
    RESULTS = enum.auto()
    """It is named for results, so its files are replaced, and none is deleted."""
    COPY = enum.auto()
    """A script or task sees it in place of the user's. Its files are not opened, since that fetches them."""


@dataclass(frozen=True, slots=True)
class SaveRules:
    """Those of one folder.

    Attributes:
        keep_after: files that the user has changed after this `time.time` stay, whatever their content.
        before_change: is called with each existing file before it changes.
        sources: what the files come from, in the plural.
        is_strict: whether any conflict refuses all changes, as for work that can run again at home.
        reports_updates: whether a lost update is a fault. It is not where the edges of tasks are checked.
        run_times: the times that the runs of a schedule give their files. Such a file is no edit of the user,
            and what a run appends goes to any version.
    """

    place: Place = Place.OWN
    keep_after: float = math.inf
    before_change: Callable[[Path], object] = lambda _path: None
    sources: str = "tasks"
    is_strict: bool = False
    reports_updates: bool = False
    run_times: Collection[float] = ()


class Conflict(Exception):
    """Under `SaveRules.is_strict`: a name is not as its task has found it. Nothing has changed."""

    def __init__(self, name: str, is_in_use: bool = False) -> None:
        super().__init__(name)
        self.name = name
        self.is_in_use = is_in_use
