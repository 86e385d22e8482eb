"""The files of many tasks, merged into one directory tree."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Container
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.cli.shared import complain
from swarm.client.management.destinations import scope_of
from swarm.client.management.result_files import file_name, output_path, stage_result, writing_into
from swarm.client.management.results import CREATED, Result
from swarm.core.ids import short
from swarm.home.directory import Home
from swarm.results.doubts import standing_doubt
from swarm.results.saver import Saver
from swarm.results.sources import Place, SaveRules, Source, Turn
from swarm.results.staging import Staged
from swarm.trees.changes import version_at
from swarm.trees.layout import PARENT, Layout, from_result_name, is_within

if TYPE_CHECKING:
    from swarm.client.steps.results import StepResults


@final
class ResultTree:
    """Saves each file under its path in its task's folder; its methods raise StorageError if they cannot.

    Args:
        root: the directory that stands for the folders of all tasks. Unless it has the user's own files,
            it is a `Place.RESULTS`.
        origins: as for `Result`.
        job: the first job of those whose results it gets.
        submitted_at: when that was, as `time.time`.
        rules: those of the saver, apart from the place.
        mtime: as for `Staged`; only the run of a schedule has one.

    Attributes:
        unrelocated: the files that work only on a node.
    """

    def __init__(
        self,
        root: Path,
        origins: tuple[str, ...],
        job: bytes,
        submitted_at: float,
        rules: SaveRules,
        mtime: float = 0,
    ) -> None:
        self.unrelocated: Final[set[str]] = set()
        self._root = root
        self._submitted_at = submitted_at
        self._mtime = mtime
        with writing_into(root, "--save"):
            self._is_users = _contains_any(root, (".", *origins))
        self._real = real = root.resolve()
        folders = list(map(Path, origins)) if origins[:1] == (str(real),) else []
        self._added = [one for one in folders if not one.is_relative_to(real) and one != one.parent]
        # A file may move between the project and an added folder, so one saver has all of them.
        around = [
            one
            for one in (Path.home().resolve(), *[one.parent for one in folders])
            if one.drive == real.drive
        ]
        self._top = Path(os.path.commonpath(around)) if self._added else root
        rules = dataclasses.replace(rules, place=Place.OWN if self._is_users else Place.RESULTS)
        with writing_into(root, "--save"):
            self._saver = Saver(self._top, complain, rules, Home(), scope_of(job, root))

    @property
    def faults(self) -> dict[str, str]:
        """As in `Saver`."""
        return self._saver.faults

    def has_saved(self, result: Result | None = None) -> bool:
        """Return whether an earlier save in this directory had the files of a task, or with None, of any."""
        return self._saver.has_saved() if result is None else self._saver.has_saved(*_identity(result))

    def save(self, *tasks: list[Result]) -> None:
        """Write the fetched files and directories of some tasks."""
        with writing_into(self._root, "--save"), self._saver.new_area([self._root]) as area:
            sources = []
            for result in [result for results in tasks for result in results]:
                staged = Staged(area, self._mtime)
                rename = self._saved_name if result.role == CREATED else self._below_root
                stage_result(result, output_path(result), staged, rename)
                self.unrelocated.update(map(from_result_name, staged.unrelocated))
                doubt = (
                    standing_doubt(staged.doubts, self._root, short(result.job)) if self._is_users else None
                )
                key, turn = _identity(result)
                label, is_repeat = file_name(result.name), self._saver.has_saved(key, turn)
                sources.append(
                    Source(staged, label, key, turn, self._submitted_at, doubt=doubt, is_repeat=is_repeat)
                )
            self._saver.save(sources)

    def save_steps(
        self, results: StepResults, steps: list[Result], skipped: Container[str], submitted_at: float
    ) -> None:
        """Do `save_steps` for a job that was submitted at a `time.time`, or at 0 if that is not known."""
        from swarm.client.steps.graph_changes import GraphFolder, save_steps

        def rename(name: str) -> str:
            return self._saved_name(Layout().result_name(name))

        folder = GraphFolder(
            self._saver, self._root, rename, submitted_at, self._submitted_at, self._is_users
        )
        with writing_into(self._root, "--save"):
            save_steps(folder, results, steps, skipped)

    def _saved_name(self, name: str) -> str:
        """Return the saver's name for one that a task has returned, "." for a folder above all."""
        if (path := self._place_outside(name)) is None:
            return self._below_root(name)
        return path.relative_to(self._top).as_posix() if path.is_relative_to(self._top) else "."

    def _below_root(self, name: str) -> str:
        return (self._real / name).relative_to(self._top).as_posix() if self._added and name != "." else name

    def _place_outside(self, name: str) -> Path | None:
        """Return where a name belongs that is in or beside an added folder, or in the home around it."""
        if not (self._added and is_within(name, PARENT)):
            return None
        path = Path(os.path.normpath(self._real / from_result_name(name)))
        home = Path.home().resolve()
        if home in path.parents[:-1] and not path.parts[len(home.parts)].startswith("."):
            return path
        for folder in [*self._added, self._real]:
            is_beside = len(folder.parts) > 2 and folder.parent in path.parents
            if path.is_relative_to(folder) or folder.is_relative_to(path):
                return path
            if is_beside and not path.parts[len(folder.parts) - 1].startswith("."):
                return path
        return None


def _identity(result: Result) -> tuple[str, Turn]:
    # Later steps build on the files of a step that has run again, so those are saved again.
    key = result.save_key if result.step else result.recomputes or result.save_key
    return key, Turn("", result.order)  # the results of earlier tries also have their order in this job


def _contains_any(root: Path, folders: tuple[str, ...]) -> bool:
    """Return whether a directory is one of some folders or above one, by whatever path."""
    paths = [Path(folder).resolve() for folder in folders if version_at(folder)]
    return any([root.samefile(above) for path in paths for above in (path, *path.parents)])
