"""The jobs that a schedule has submitted, and saving their files; see `swarm.cli.fleet.scheduled_runs`."""

from __future__ import annotations

import contextlib
import re
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from swarm.cli.shared import complain
from swarm.cli.text import counted
from swarm.client.management.queries import ENDED
from swarm.home.directory import Home

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.results.save_log import SaveLog

SUBMITS: Final = "submits"
"""Marks the metadata of such a schedule."""
_KEPT_S: Final = 7 * 86_400


def runs_of(opened: Mesh, name: str) -> list[dict[str, Any]]:
    """Return the jobs of a schedule's runs, the oldest first."""
    rows = [row for row in opened.jobs() if "script" in row and row["name"].startswith(f"{name} ")]
    return [row for row in rows if time_of_run(row["name"])]


def time_of_run(job_name: str) -> float:
    """Return the `time.time` for which a job runs, 0 if it is no run of a schedule.

    Its files get that time on the node and here, since a later run may know a file only by size and time.
    """
    with contextlib.suppress(ValueError):
        if found := re.fullmatch(r"\S+ (\d{4}-\d\d-\d\dT\S+)", job_name):
            return datetime.fromisoformat(found[1]).timestamp()
    return 0


def _saved_runs() -> SaveLog:
    from swarm.results.save_log import SaveLog  # it loads SQLite

    return SaveLog(Home().saved)


def forget_runs(opened: Mesh, name: str) -> None:
    """Keep the runs of an earlier schedule with that name out of the new one's folder; raises OSError."""
    log = _saved_runs()
    for row in runs_of(opened, name):
        log.add("runs", row["job"])


def has_succeeded(run: dict[str, Any]) -> bool:
    """Return whether the files of an ended run count. It may be cancelled while its result is copied."""
    return bool(run["state"] == "done" or (run["state"] == "cancelled" and run["tasks"]["done"]))


def save_run(opened: Mesh, run: dict[str, Any], runs: list[dict[str, Any]], folder: Path) -> bool:
    """Save the files of one of a schedule's runs; return False if the mesh has lost them."""
    from swarm.cli.jobs.saving.delivery import Delivery
    from swarm.client.management.results import list_results
    from swarm.workspace.folders.added import project_around

    project = project_around(folder)
    delivery = Delivery(
        folder,
        None,
        False,
        is_tree=True,
        mtime=time_of_run(run["name"]),
        run_times={time_of_run(row["name"]) for row in runs},
        origins=(str(folder), str(project)) if project else (),  # the job has those of its node
    )
    delivery.prepare()
    delivery.deliver(opened, list(list_results(opened, run["job"], say=complain)[1]))
    return not delivery.lost


def save_runs(opened: Mesh, name: str, folder: Path, age_s: float) -> int:
    """Save the files of the runs that have succeeded since the last call, in order; return the exit code."""
    log = _saved_runs()
    runs = runs_of(opened, name)
    new = [row for row in runs if row["state"] in ENDED and not log.has("runs", row["job"])]
    if age_s > _KEPT_S and runs[:1] == new[:1]:
        cure = f"`swarm results {name} --save DIR` fetches the files that the nodes have"
        complain(f"the jobs of earlier runs have expired; {cure}")
    done = 0
    for row in new:
        if has_succeeded(row):
            if not save_run(opened, row, runs, folder):  # later runs have built on its files
                return 1
            done += 1
        else:
            complain(f"the run {row['name']} has not succeeded; `swarm job {row['job']}` says why")
        log.add("runs", row["job"])
    complain(f"saved the files of {counted(done, 'new run')} in {folder}")
    return int(any([row["state"] == "failed" for row in new]))
