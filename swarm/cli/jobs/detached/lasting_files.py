"""`swarm results NAME`: fetch the files of a schedule or service from every node that has some."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from swarm.cli.jobs.detached.schedule_jobs import SUBMITS, save_runs
from swarm.cli.jobs.service_names import living_jobs
from swarm.cli.shared import complain, print_json
from swarm.cli.text import counted, printable
from swarm.client.management.queries import asker, job_row
from swarm.client.management.result_files import ResultFolder, file_name
from swarm.core.ids import short
from swarm.deploy.fetch import fetch_listed
from swarm.fleet.requests import was_started_here
from swarm.fleet.written_files import list_written
from swarm.folders import LastingFolder
from swarm.wire.processes import COMMAND_NAMESPACES, LIVING

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh


class LastingCommand(NamedTuple):
    """A schedule or service, with its folder and the ids of the nodes on which it is known to have run.

    Attributes:
        project: the folder of this computer in which it was added, if its runs are jobs; else "".
        age_s: since it was added or refreshed.
    """

    name: str
    folder: LastingFolder
    nodes: set[str]
    project: str = ""
    age_s: float = 0.0


def find_command(opened: Mesh, name: str, with_ended: bool) -> LastingCommand | None:
    """Return the schedule or service of a name, None if there is none."""
    rows = [
        row for row in opened.processes() if row["name"] == name and row["namespace"] in COMMAND_NAMESPACES
    ]
    rows = [row for row in rows if row["state"] in LIVING] or (rows if with_ended else [])
    if not rows:
        is_known = with_ended and was_started_here(opened.name, name)
        return LastingCommand(name, LastingFolder(), set()) if is_known else None
    ask, pid = asker(opened), rows[-1]["pid"]
    jobs = living_jobs(ask, name) or [pid]
    nodes = {short(row["node"]) for job in jobs for row in ask("logs", {"job": job}) if row["node"]}
    folder = LastingFolder(job_row(ask, pid)["submitter"])
    meta = rows[-1]["meta"]
    project = meta["folder"] if SUBMITS in meta and was_started_here(opened.name, name) else ""
    return LastingCommand(name, folder, nodes, project, rows[-1].get("age_s") or 0.0)


def save_files(opened: Mesh, command: LastingCommand, given: dict[str, Any]) -> int:
    """Save the files of its runs' jobs, or of each node in a folder of its name; return the exit code.

    Args:
        opened, command: the mesh, and whose files.
        given: the parameters of `swarm results`; its TASK names a node.
    """
    is_plain = not any([given[option] for option in ("task", "save", "output", "as_json")])
    if is_plain and os.path.isdir(command.project):  # noqa: PTH112 - a Path takes "" for "."
        return save_runs(opened, command.name, Path(command.project), command.age_s)
    return _save_folders(opened, command, given)


def _save_folders(opened: Mesh, command: LastingCommand, given: dict[str, Any]) -> int:
    name, only = command.name, given["task"]
    if given["is_tree"] or given["output"]:
        raise click.UsageError(f"the files of {name!r} are saved as DIR/NODE/FILE; use only --save DIR")
    root = given["save"] or Path(f"swarm-{file_name(name)}")
    members = sorted(opened.nodes(), key=lambda row: (row["name"], row["id"]))
    nodes = [row for row in members if only in (None, row["name"])]
    if not nodes:
        raise click.UsageError(f"no node is named {only!r}; see `swarm nodes`")
    gone = [] if only else sorted(command.nodes - {row["id"] for row in members})
    for one in gone:
        complain(f"the files on node {one} are missing: it is no member of the mesh now")
    folders, rows, is_complete = ResultFolder(root), [], not gone
    for number, node in enumerate(nodes):
        if (node["slots"] == 0 or node["state"] == "left") and not only and node["id"] not in command.nodes:
            if node["slots"]:
                complain(
                    f"skipping {printable(node['name'])}, which has left the mesh and has no run in the log"
                )
            continue
        place, label = folders.folder_of(number, node["name"]), printable(node["name"])
        made = [folder for folder in (place, root) if not os.path.lexists(folder)]
        copy, files = fetch_listed(
            opened, node, f"results {name}", (list_written, command.folder.name), place, force=True
        )
        for folder in made:
            with contextlib.suppress(OSError):  # it has files
                folder.rmdir()
        rows.append({"node": node["name"], "path": str(place), "files": sorted(files), "error": copy.error})
        if copy.error:
            complain(f"any files on {label} are missing: {copy.error}")
            is_complete = False
        elif files and not given["as_json"]:
            click.echo(f"saved {counted(len(files), 'file')} from {label} in {place}")
    if given["as_json"]:
        print_json({"name": name, "nodes": rows})
    elif not gone and not any([row["files"] or row["error"] for row in rows]):
        complain(f"{name} has written no files; `swarm logs {name}` shows its output")
    return 0 if is_complete else 1
