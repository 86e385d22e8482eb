"""Reads what release 0.10 has recorded of a graph's tasks.

A script that starts again during a live upgrade finds its finished tasks by these records.
"""

from __future__ import annotations

import contextlib
import zlib
from typing import Any, Final

from swarm.workspace.observations import Seen
from swarm.workspace.steps.dependencies import UNKNOWN, Dependencies
from swarm.workspace.steps.records import (
    StepRecord,
    packed_dependencies,
    record_untrusted,
    rows_behind,
    unpacked,
)
from swarm.workspace.steps.task_record import NodeFile

_FIELDS: Final = (
    *(
        "node",
        "obstacle",
        "read",
        "written",
        "replaced",
        "created",
        "versions",
        "digests",
        "listed",
        "sought",
    ),
    *("node_files", "uses_packages", "modules", "inherited", "packages", "sources", "loads_code", "imported"),
    *("of_imports", "read_back", "wildcards", "report", "asked", "uses_network", "of_worker"),
)


def graph_record_untrusted(data: bytes, rows: bytes = b"") -> StepRecord | None:
    """Do what `record_untrusted` does, also for a task of 0.10 that has written and inherited no file."""
    record = record_untrusted(data, rows)
    if record is None or record.dependencies is UNKNOWN:
        with contextlib.suppress(zlib.error, ValueError, TypeError, LookupError, AttributeError):
            old = dict(zip(_FIELDS, unpacked(data), strict=True))
            if not (old["written"] or old["replaced"] or old["created"] or old["inherited"]):
                return record_untrusted(packed_dependencies(_converted(old), {}) + rows_behind(data), rows)
    return record


def _converted(old: dict[str, Any]) -> Dependencies:
    files = {
        name: Seen(version, old["digests"].get(name, b""), is_read=name in old["read"])
        for name, version in old["versions"].items()
    }
    changed = {"files": files, "node_files": tuple(map(NodeFile._make, old["node_files"]))}
    return Dependencies._make([(old | changed)[name] for name in Dependencies._fields])
