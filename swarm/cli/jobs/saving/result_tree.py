"""The files of many tasks, merged into one directory tree."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Container
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.cli.shared import complain
from swarm.client.management.result_files import file_name, output_path, stage_result, writing_into
from swarm.client.management.results import CREATED, Result
from swarm.trees.changes import version_at
from swarm.trees.layout import PARENT, from_result_name, is_within
from swarm.trees.staging import Staged

if TYPE_CHECKING:
    from swarm.trees.results import Turn


@final
class ResultTree:
    """Saves each file under its path in its task's folder.

    Where the user's own files are, the rules of `ResultWriter` apply. Any other directory is one for results,
    whose files are replaced unless they have changed since the job was submitted.

    Args:
        root: the directory that stands for the folders of all tasks.
        submitted_at: when the job was, as `time.time`.
        before_change, run_times: as for `ResultWriter`.
        mtime: as for `Staged`; only the run of a schedule has one.

    Attributes:
        unrelocated: the files that work only on a node.
        faults: as in `ResultWriter`.
    """

    def __init__(
        self,
        root: Path,
        submitted_at: float,
        before_change: Callable[[Path], object] = lambda _path: None,
        mtime: float = 0,
        run_times: Container[float] = (),
    ) -> None:
        from swarm.client.management.kept_originals import KeptOriginals
        from swarm.home.directory import Home
        from swarm.trees.results import ResultWriter

        self.unrelocated: Final[set[str]] = set()
        self.faults: Final[dict[str, str]] = {}
        self._root = root
        self._mtime = mtime
        self._originals = KeptOriginals(root, complain)
        log = Home().saved
        # The logs of a schedule grow on its node from an empty or older version.
        self._writer_for = functools.cache(
            lambda top: ResultWriter(
                top, complain, log, submitted_at, before_change, appends_to_any=mtime > 0, run_times=run_times
            )
        )
        self._is_users = functools.cache(functools.partial(_contains_any, root))

    def save(self, result: Result) -> None:
        """Write a fetched file or directory.

        Raises:
            StorageError: the directory cannot be written.
        """
        from swarm.trees.results import Turn

        outside: dict[str, Path] = {}
        turn = Turn("", result.order)  # also the results of earlier tries have their place in this job

        def unless_outside(name: str) -> str:
            if result.role == CREATED and (path := self._place_outside(name, result.origins)):
                outside[name] = path
                return "."
            return name

        with writing_into(self._root, "--save"), Staged(self._root, mtime=self._mtime) as staged:
            stage_result(result, output_path(result), staged, rename=unless_outside)
            is_users = self._is_users((".", *result.origins))
            self._writer_for(self._root).commit(
                staged,
                file_name(result.name),
                f"{result.job.hex()} {result.task}",
                keep=self._originals.keeper(result, staged.doubts) if is_users else None,
                deletes=is_users,
                is_forced=lambda _name: not is_users,
                turn=turn,
            )
        self.faults.update(self._writer_for(self._root).faults)
        if outside:
            self._save_outside(result, outside, turn)
        self.unrelocated.update(map(from_result_name, staged.unrelocated))

    def _place_outside(self, name: str, origins: tuple[str, ...]) -> Path | None:
        """Return where a name belongs that is in or beside an added folder, or in the home around it."""
        if not is_within(name, PARENT) or not origins or str(root := self._root.resolve()) != origins[0]:
            return None
        added = [
            origin
            for origin in map(Path, origins)
            if not origin.is_relative_to(root) and origin != origin.parent
        ]
        path = Path(os.path.normpath(root / from_result_name(name)))
        home = Path.home().resolve()
        if added and home in path.parents[:-1]:
            if not path.parts[len(home.parts)].startswith("."):
                return path
        for folder in [*added, root] if added else ():
            is_beside = len(folder.parts) > 2 and folder.parent in path.parents
            if path.is_relative_to(folder) or folder.is_relative_to(path):
                return path
            if is_beside and not path.parts[len(folder.parts) - 1].startswith("."):
                return path
        return None

    def _save_outside(self, result: Result, places: dict[str, Path], turn: Turn) -> None:
        top = Path(
            os.path.commonpath([*places.values(), *[Path(origin).parent for origin in result.origins]])
        )
        names = {name: path.relative_to(top).as_posix() for name, path in places.items()}
        with writing_into(top, "--save"), Staged(top, [self._root]) as staged:
            stage_result(result, "", staged, rename=lambda name: names.get(name, "."))
            self._writer_for(top).commit(
                staged,
                file_name(result.name),
                f"{result.job.hex()} {result.task}",
                keep=self._originals.keeper(result, staged.doubts),
                turn=turn,
            )
        self.faults.update(self._writer_for(top).faults)


def _contains_any(root: Path, folders: tuple[str, ...]) -> bool:
    """Return whether a directory is one of some folders or above one, by whatever path."""
    paths = [Path(folder).resolve() for folder in folders if version_at(folder)]
    return any([root.samefile(above) for path in paths for above in (path, *path.parents)])
