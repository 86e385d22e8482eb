"""Makes the `Dependencies` of some work from its trace."""

from __future__ import annotations

import functools
import os
from pathlib import Path
from typing import Final, NamedTuple

from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.runtime.reuse.node_files import (
    programs_of,
    uses_packages,
    version_at,
)
from swarm.trees.layout import Layout, is_within
from swarm.workspace.folders.library_caches import FOLLOWED
from swarm.workspace.observations import Observations, Seen
from swarm.workspace.observer import Begun
from swarm.workspace.steps.dependencies import Dependencies, digest_of_modules, digest_of_names
from swarm.workspace.steps.task_record import NodeFile
from swarm.workspace.tracing.trace import Trace

HAS_EFFECT: Final = "they write files, or have another effect"
"""An obstacle."""


class Places(NamedTuple):
    """Where some work has run: its folder, its workspace's layout, its node's folder, and its PATH."""

    folder: Path
    layout: Layout
    node_home: Path
    search: list[str]


def dependencies_of(
    trace: Trace, observed: Observations, seen: dict[str, Seen], begun: Begun, places: Places
) -> Dependencies:
    """Return those of some work that has just ended, given its `StepRecord.seen`."""
    own_name = places.layout.own_name
    obstacle = ""
    if not (trace.is_complete and observed.is_complete) or trace.unknown_calls:
        obstacle = "their node could not observe all that they did"
    # What a task appends to depends on whether the file was there. Its own folders do not count.
    files = dict.fromkeys(map(own_name, begun.files), Seen((), b"")) | seen
    for name in map(own_name, begun.folders):
        if name in files and not files[name].version:
            del files[name]
    # Programs count by their builds, and not by each place in which they were looked for.
    missed = [path for path in observed.missed if path.rpartition("/")[0] not in places.search]
    sought = {path.rpartition("/")[2] for path in missed}
    if observed.listed:
        sought.add("*")
    has_python = uses_packages(trace)
    sources = {own_name(name).rpartition("/")[0] or "." for name in observed.versions if name.endswith(".py")}
    return Dependencies(
        node=os.environ.get(NODE_VARIABLE, ""),
        obstacle=obstacle,
        uses_network=observed.uses_network,
        files=files,
        asked=tuple(map(own_name, begun.asked)),
        listed={
            own_name(name): digest_of_names(names)
            for name, names in observed.listed.items()
            if name[0] != "/"
        },
        sought=tuple(sorted(sought)),
        node_files=tuple(sorted(_node_files(trace, observed, missed, places))),
        uses_packages=has_python,
        modules={
            name: digest_of_modules(places.folder / name) for name in sorted({".", *sources}) if has_python
        },
    )


def _node_files(trace: Trace, seen: Observations, missed: list[str], places: Places) -> list[NodeFile]:
    tested = [one for one in seen.tested if one[0] == "/" and not os.path.isdir(one)]  # noqa: PTH112 - never raises
    # Work that has missed a folder and written into it would have made it, had no other process been first.
    made = {str(above) for one in seen.written if one[0] == "/" for above in Path(one).parents} & seen.missed
    own = {
        *seen.written,
        *filter(os.path.isdir, made - {*seen.listed}),
        *[one.path for one in trace.programs],
    }
    outside = {*seen.read, *seen.listed, *tested, *missed} - own
    own_folders = _own_folders(places.node_home)
    files = [
        NodeFile(_in_home(path), "", "" if path in seen.missed else version_at(path))
        for path in outside
        if path[0] == "/" and not any([is_within(_in_home(path), folder) for folder in own_folders])
    ]
    return [*programs_of(trace, places.search), *files]


def _in_home(path: str) -> str:
    """Return the path that a task has used for a file of a library that came from the client."""
    _, is_followed, rest = path.partition(f"/{FOLLOWED}/library-")
    return f"~/{rest.partition('/')[2]}" if is_followed else path


@functools.cache
def _own_folders(node_home: Path) -> set[str]:
    return {str(node_home), str(node_home.resolve()), str(Path(__file__).parents[3])}
