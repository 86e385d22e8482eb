"""Makes the `TaskRecord` of some work from its trace."""

from __future__ import annotations

import functools
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.runtime.reuse.node_files import (
    programs_of,
    uses_packages,
    version_at,
)
from swarm.trees.layout import Layout, is_within
from swarm.workspace.folders.library_caches import FOLLOWED
from swarm.workspace.observations import (
    UNREADABLE,
    Observations,
    digest_of_version,
    unobserved,
)
from swarm.workspace.steps.task_record import NodeFile, TaskRecord, digest_of_modules, digest_of_names
from swarm.workspace.tracing.trace import Trace

_HASHED_BYTES_MAX: Final = 256 * 1024
"""Such a file may be restored with its content and time. For a larger one, the ctime counts too."""


def record_of(
    trace: Trace,
    observed: Observations | None,
    folder: Path,
    given: Layout | None,
    node_home: Path,
    search: list[str],
) -> TaskRecord:
    """Return that of a command that has just ended in a folder, given its workspace's layout and its PATH."""
    seen, layout = observed or unobserved(), given or Layout()

    def inside(names: Iterable[str]) -> tuple[str, ...]:
        return tuple(sorted([layout.own_name(name) for name in names if name[0] != "/"]))

    obstacle = ""
    if not (trace.is_complete and seen.is_complete) or trace.unknown_calls:
        obstacle = "their node could not observe all that they did"
    versions = {layout.own_name(name): one for name, one in seen.versions.items()}
    small = [
        one
        for one in inside(seen.read - seen.written)
        if 0 < sum(versions.get(one, ())[1:2]) <= _HASHED_BYTES_MAX
    ]
    digests = {name: digest_of_version(folder / name, versions[name]) for name in small}
    # Programs count by their builds, and not by each place in which they were looked for.
    missed = [one for one in seen.missed if one.rpartition("/")[0] not in search]
    tested = [one for one in seen.tested if one[0] == "/" and not os.path.isdir(one)]  # noqa: PTH112 - never raises
    # Work that has missed a folder and written into it would have made it, had no other process been first.
    made = {str(above) for one in seen.written if one[0] == "/" for above in Path(one).parents} & seen.missed
    own = {
        *seen.written,
        *filter(os.path.isdir, made - {*seen.listed}),
        *[one.path for one in trace.programs],
    }
    outside = {*seen.read, *seen.listed, *tested, *missed} - own
    files = [
        NodeFile(_in_home(path), "", "" if path in seen.missed else version_at(path))
        for path in outside
        if path[0] == "/" and not any([is_within(_in_home(path), one) for one in _own_folders(node_home)])
    ]
    sources = {".", *[name.rpartition("/")[0] or "." for name in versions if name.endswith(".py")]}
    return TaskRecord(
        os.environ.get(NODE_VARIABLE, ""),
        obstacle,
        inside(trace.read),
        inside(trace.written),
        inside(trace.replaced),
        inside(seen.created),
        dict(sorted(versions.items())),
        {name: digest for name, digest in digests.items() if digest != UNREADABLE},
        {layout.own_name(name): digest_of_names(one) for name, one in seen.listed.items() if name[0] != "/"},
        tuple(sorted({*[one.rpartition("/")[2] for one in missed], *["*"] * bool(seen.listed)})),
        tuple(sorted([*programs_of(trace, search), *files])),
        uses_packages(trace),
        {name: digest_of_modules(folder / name) for name in sorted(sources) if uses_packages(trace)},
        uses_network=seen.uses_network,
    )


def _in_home(path: str) -> str:
    """Return the path that a task has used for a file of a library that came from the client."""
    _, is_followed, rest = path.partition(f"/{FOLLOWED}/library-")
    return f"~/{rest.partition('/')[2]}" if is_followed else path


@functools.cache
def _own_folders(node_home: Path) -> set[str]:
    return {str(node_home), str(node_home.resolve()), str(Path(__file__).parents[3])}
