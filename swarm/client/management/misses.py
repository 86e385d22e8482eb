"""The data of this computer that the tasks of an ended job have looked for in vain."""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import TYPE_CHECKING

from swarm.client.management.queries import ASK_TIMEOUT_S, asker, job_row, task_rows
from swarm.client.specs.allowed_misses import allows_missing, may_miss
from swarm.core.ids import short
from swarm.wire.live import STREAM_NOTES

if TYPE_CHECKING:
    from swarm.client.management.results import Listing
    from swarm.client.management.session import Session
    from swarm.exec.ipc.missed_files import Miss


def misses_of(
    opened: Session, results: Listing, heard: Iterable[str] = (), origins: tuple[str, ...] = ()
) -> list[Miss]:
    """Return the misses of a job, and of the jobs that it retries.

    Args:
        opened, results: the mesh, and the results of those jobs.
        heard: the notes that this program has got while the job ran.
        origins: the folders that its files came from, if the job does not store them.
    """
    from swarm.exec.ipc.missed_files import OUTSIDE_MARK, Miss, misses_in

    misses, notes = list[Miss](), list(heard)
    for age, (job, stored) in enumerate([] if allows_missing() else results.jobs()):
        rows = opened.call("logs", {"job": job, "missed": True, "last": 1}, ASK_TIMEOUT_S)
        notes += [row["data"].decode(errors="replace") for row in rows if row["stream"] == STREAM_NOTES]
        row = job_row(asker(opened), short(job)) if notes else {}
        since = row.get("submitted_at") or time.time()
        if "script" in row:  # its results arrive only at its end, so it has missed what came meanwhile
            since += row["wall_s"] or 0.0
        found = [miss for note in dict.fromkeys(notes) for miss in misses_in(note, origins or stored, since)]
        if found := [miss for miss in found if miss.is_data and not may_miss(miss.path)]:
            # A task that has failed for want of a path may have run again on a node that has it.
            tasks = task_rows(opened, short(job))
            nodes = {row["node"] for row in tasks if not age or row["state"] == "done"}
            is_repeated = age or any([row["attempts"] > 1 for row in tasks])
            if is_repeated and all([row["state"] == "done" for row in tasks]):  # a doubtful run may not count
                doubts = {name for _, name in results.unstarted(job)}
                found = [miss for miss in found if not miss.is_doubt or OUTSIDE_MARK + miss.pattern in doubts]
            misses += [miss for miss in found if miss.node in nodes or not is_repeated]
        notes = []
    return misses


def sought_names(opened: Session, results: Listing) -> frozenset[str]:
    """Return the last part of the pattern of each miss, for `Present.missed`."""
    patterns = [miss.pattern.partition("\0")[0] for miss in misses_of(opened, results)]
    return frozenset([pattern.rpartition("/")[2] for pattern in patterns])
