"""The files that a task has left, as the changes in its record and its layer."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path

from swarm.trees.layout import from_result_name
from swarm.trees.originals import APPENDED, CLAIMED, DELETED, NEW_MODE, Original
from swarm.trees.walk import walk
from swarm.workspace.steps import layers
from swarm.workspace.steps.layers import FILE, FOLDER, LINK, REMOVED, TAIL, Change


def changes_in(
    folder: Path, given: Mapping[str, Original], is_compared: bool = False, only_originals: bool = False
) -> Iterator[Change]:
    """Yield what `TaskTree.gather` has moved to a folder and has returned, from the oldest file on.

    If the step `is_compared` with another run, its files have no times. With `only_originals`, new files are
    left out.
    """
    originals = dict(given)
    for entry in sorted(
        walk(folder), key=lambda one: one.status.st_mtime_ns * (one.is_file and not is_compared)
    ):
        status, original = entry.status, originals.pop(entry.name, None)
        if only_originals and original is None:
            continue
        change = Change((0, 0), from_result_name(entry.name), FOLDER, stat.S_IMODE(status.st_mode))
        if entry.is_link:
            target = os.fsencode(entry.path.readlink())
            change = change._replace(kind=LINK, size=len(target), source=target)
        elif entry.is_file:
            mtime_ns = 0 if is_compared else status.st_mtime_ns
            kind = TAIL if original and original.change == APPENDED else FILE
            change = change._replace(kind=kind, mtime_ns=mtime_ns, size=status.st_size, source=entry.path)
        if change.kind == FOLDER and original == NEW_MODE:
            yield change.as_new_mode()
        else:
            yield change._replace(digest=layers.digest_of_pieces(change.pieces()))
    for name in [name for name, one in originals.items() if one.change == DELETED]:
        yield Change((0, 0), from_result_name(name), REMOVED)


def claimed_in(originals: Mapping[str, Original]) -> tuple[str, ...]:
    """Return `StepRecord.claimed`, given what `TaskTree.gather` has returned."""
    return tuple([from_result_name(name) for name in sorted(originals) if originals[name].change == CLAIMED])
