"""Saves the files of a graph's finished steps as one change to the folder that was submitted."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Container
from dataclasses import dataclass
from hashlib import blake2b
from pathlib import Path
from typing import TYPE_CHECKING

from swarm.client.management.result_files import file_name
from swarm.core.ids import DIGEST_SIZE, short
from swarm.results.doubts import standing_doubt
from swarm.results.layers import stage_layers
from swarm.results.sources import Source
from swarm.results.staging import Staged, StagingArea
from swarm.trees.originals import APPENDED, DELETED, NEW_MODE, REPLACED, Original, link_digest
from swarm.workspace.observations import digest_at
from swarm.workspace.steps import layers
from swarm.workspace.steps.layers import FILE, FOLDER, LINK, NOTE, REMOVED, TAIL, TAILS, Change

if TYPE_CHECKING:
    from swarm.client.management.results import Result
    from swarm.client.steps.results import StepResults
    from swarm.results.reports import SavedFile
    from swarm.results.saver import Saver


@dataclass(frozen=True, slots=True)
class GraphFolder:
    """Where the files of a graph go.

    Attributes:
        root: stands for the folder of its tasks.
        rename: returns the saver's name for one below that.
        submitted_at: the `time.time` at which the job was, 0 if it is not known.
        given_at: as in `Source`.
        keeps_originals: whether the folder has the user's files, which doubtful steps must not destroy.
    """

    saver: Saver
    root: Path
    rename: Callable[[str], str]
    submitted_at: float
    given_at: float
    keeps_originals: bool = True


def save_steps(
    folder: GraphFolder, results: StepResults, steps: list[Result], skipped: Container[str] = ()
) -> list[SavedFile]:
    """Save the last version of each file that some steps have changed, and what each has appended.

    The steps whose `Result.save_key` is `skipped` count only where another has changed the same name. Of any
    other that was saved here before, only what is missing is made again.

    Raises:
        SwarmError: a layer cannot be fetched.
        OSError, ValueError: as `Saver.save`.
    """
    saver = folder.saver
    saved = {step.save_key for step in steps if saver.has_saved(step.save_key)}
    wanted = [step for step in steps if step.save_key not in skipped]
    if not wanted:
        return []
    changes = dict(zip([step.save_key for step in steps], results.changes(steps), strict=True))
    every = [change for some in changes.values() for change in some]
    last = layers.combined(every)
    graph = _Graph(folder, results, steps, layers.histories(every), last)
    with saver.new_area([folder.root]) as area:
        sources, taken = [], set[str]()
        for is_repeat in (False, True):
            if some := [step for step in wanted if (step.save_key in saved) == is_repeat]:
                names = {change.name for step in some for change in changes[step.save_key]} - taken
                sources.append(graph.last_versions(area, names, some[0], is_repeat))
                taken |= names
        for step in wanted:
            own = [
                one for one in changes[step.save_key] if one.kind == TAIL and last[one.name][0].kind in TAILS
            ]
            if tails := layers.combined(own):
                originals = dict.fromkeys(tails, Original(b"", 0, APPENDED))
                stage_layers(staged := Staged(area), tails, originals, folder.rename)
                label, key = file_name(step.name), step.recomputes or step.save_key
                sources.append(
                    Source(staged, label, key, given_at=folder.given_at, is_repeat=saver.has_saved(key))
                )
        return saver.save(sources, also_saved=[step.save_key for step in wanted])


@dataclass(frozen=True, slots=True)
class _Graph:
    """The changes of all steps by name: `layers.histories`, and `layers.combined`."""

    folder: GraphFolder
    results: StepResults
    steps: list[Result]
    histories: dict[str, list[Change]]
    last: dict[str, list[Change]]

    def last_versions(self, area: StagingArea, names: set[str], first: Result, is_repeat: bool) -> Source:
        """Stage what is left at some names, apart from appends."""
        root, last = self.folder.root, self.last
        runs = {run.order: run for step in self.steps for run in self.results.records(step)}
        files, originals, doubts = {}, {}, dict[str, str]()
        for name, parts in last.items():
            if name not in names or parts[0].kind in TAILS:
                continue
            if parts[0].kind == NOTE:
                if name[:-1] not in last or layers.kind_of(last[name[:-1]]) == FOLDER:
                    files[name] = parts
                continue
            history, path = self.histories[name], root / name
            at = saved_position(history, path)
            is_saved = at == len(history) - 1 and layers.kind_of(parts) != FOLDER
            if is_saved and all([runs[part.order].is_reused for part in parts]):
                continue  # it keeps its time
            files[name] = parts
            # What a reused step has found at a name is outdated. It replaces what this job was given.
            is_given = runs[parts[0].order].is_reused and _is_older(path, self.folder.submitted_at)
            if original := _original_of(parts, path, at >= 0 or is_given):
                originals[name] = original
                doubts.update([pair for one in history if at < 0 for pair in runs[one.order].doubts.items()])
        stage_layers(staged := Staged(area), files, originals, self.folder.rename)
        doubt = standing_doubt(doubts, root, short(first.job)) if self.folder.keeps_originals else None
        label = file_name(self._first_doubtful().name) if doubt else "graph"
        given_at = self.folder.given_at
        return Source(staged, label, first.save_key, given_at=given_at, doubt=doubt, is_repeat=is_repeat)

    def _first_doubtful(self) -> Result:
        return next(step for step in self.steps if any([run.doubts for run in self.results.records(step)]))


def _is_older(path: Path, time_s: float) -> bool:
    return path.is_file() and max(path.lstat().st_mtime, path.lstat().st_ctime) < time_s


def _original_of(parts: list[Change], path: Path, is_own: bool) -> Original | None:
    """Return what some changes may replace: the submitted file, or an earlier version of their own."""
    present = LINK if path.is_symlink() else FOLDER if path.is_dir() else FILE
    kind = layers.kind_of(parts)
    if kind == present == FOLDER:
        return NEW_MODE if parts[-1].is_new_mode else None
    if not os.path.lexists(path) or not (is_own or parts[0].original):
        return None
    change = REPLACED if kind == present == FILE else DELETED
    if is_own and present == FILE:
        return Original(digest_at(path), path.stat().st_size, change, path.stat().st_mtime_ns)
    if is_own:
        return Original(link_digest(path) if present == LINK else b"", 0, change)
    digest, size, mtime_ns = parts[0].original
    return Original(digest, size, change, mtime_ns)


def saved_position(history: list[Change], path: Path) -> int:
    """Return the last of a name's changes after which it was as a path is now, -1 if there is none."""
    found, present, content = -1, -1 if os.path.lexists(path) else REMOVED, b""
    with contextlib.suppress(OSError):
        if path.is_symlink():
            present, content = LINK, layers.digest_of_pieces([os.fsencode(path.readlink())])
        elif path.is_dir() or path.is_file():
            present, content = (FOLDER, b"") if path.is_dir() else (FILE, digest_at(path))
    has_tails = present == FILE and any([one.kind in TAILS for one in history])
    digest = blake2b(digest_size=DIGEST_SIZE)
    for at, one in enumerate(history):
        digest = digest if one.kind in TAILS else blake2b(digest_size=DIGEST_SIZE)
        for piece in one.pieces() if has_tails else ():
            digest.update(piece)
        if layers.kind_of([one]) == present and content in (
            b"",
            digest.digest() if one.kind in TAILS else one.digest,
        ):
            found = at
    return found
