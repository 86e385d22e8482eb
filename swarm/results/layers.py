"""Stages the changes that the layers of steps have (`swarm.workspace.steps.layers`)."""

from __future__ import annotations

import dataclasses
import itertools
import stat
from collections.abc import Callable, Container, Mapping

from swarm.results.saver import Saver
from swarm.results.sources import Source
from swarm.results.staging import Staged
from swarm.trees.originals import APPENDED, DELETED, NEW_MODE, UPDATED, Original
from swarm.workspace.steps import layers
from swarm.workspace.steps.layers import FILE, FOLDER, LINK, NOTE, TAILS, Change

_TYPES = {FILE: stat.S_IFREG | 0o600, LINK: stat.S_IFLNK, FOLDER: stat.S_IFDIR}


def stage_layers(
    staged: Staged,
    files: Mapping[str, list[Change]],
    originals: Mapping[str, Original],
    rename: Callable[[str], str] = str,
) -> None:
    """Stage the `combined` changes of some names, given what those may displace.

    `rename` returns the name under which to stage one, or "." to leave it out.

    Raises:
        OSError, ValueError: as `Staged.add`.
    """
    times_ns = {name[:-1]: parts[-1].mtime_ns for name, parts in files.items() if parts[-1].kind == NOTE}
    dated = {name: [Change((0, 0), name, FOLDER)] for name, time_ns in times_ns.items() if time_ns}
    for name, parts in {**dated, **files}.items():
        kind = layers.kind_of(parts)
        if kind in _TYPES and (new := rename(name)) != ".":
            pieces = itertools.chain.from_iterable([part.pieces() for part in parts])
            mtime_ns = times_ns.get(name, 0) if kind == FOLDER else parts[-1].mtime_ns
            staged.add(new, _TYPES[kind] | parts[-1].mode & 0o777, pieces, mtime_ns)
    staged.originals = {new: original for name, original in originals.items() if (new := rename(name)) != "."}


def save_in_copy(
    saver: Saver,
    files: Mapping[str, list[Change]],
    source_of: Callable[[Staged], Source],
    updated: Container[str] = (),
) -> None:
    """Apply `combined` changes to a `Place.COPY`; raises as `Saver.save`.

    Args:
        saver: of that folder.
        files: by name.
        source_of: describes the task.
        updated: the names that it has read before it changed them.
    """
    whole = {name: parts for name, parts in files.items() if parts[0].kind not in (*TAILS, NOTE)}
    originals = {}
    for name, parts in whole.items():
        kind = layers.kind_of(parts)
        _, size, _ = parts[0].original or (b"", 0, 0)
        if kind not in _TYPES:
            originals[name] = Original(b"", size, DELETED)
        elif parts[-1].is_new_mode:
            originals[name] = NEW_MODE
        elif name in updated:
            originals[name] = Original(b"", size, UPDATED)
    with saver.new_area() as area:
        stage_layers(first := Staged(area), whole, originals)
        sources = [source_of(first)]
        # Each has a source of its own, so that a repeated header shows.
        for tail in [part for parts in files.values() if parts[0].kind in TAILS for part in parts]:
            stage_layers(staged := Staged(area), {tail.name: [tail]}, {tail.name: Original(b"", 0, APPENDED)})
            sources.append(dataclasses.replace(source_of(staged), key=f"{sources[0].key} {tail.order}"))
        saver.save(sources)
