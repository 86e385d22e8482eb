"""The runs of a schedule whose script uses the mesh. Each is a job, which the schedule's node submits.

That node takes the place of the user's computer: the workspace is the lasting folder, so a run sees what
earlier ones wrote. The user gets the files from the jobs, as those of any detached submission.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from swarm.cli.jobs.detached.schedule_jobs import has_succeeded, runs_of, save_run
from swarm.cli.shared import connect
from swarm.client.management.destinations import destination_of, record_destination
from swarm.client.management.queries import ENDED
from swarm.core.errors import SwarmError
from swarm.exec.ipc.environment import DUE_VARIABLE

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh


def submitting_words(opened: Mesh, argv: Sequence[str], sources: Iterable[bytes]) -> list[str]:
    """Return what follows `swarm submit` for a command; nothing if it is to run directly.

    Any other script gains nothing by a job, which would cost a client and writes to cards at each run.
    """
    from swarm.client.specs.source.source_needs import imports_swarm  # other commands need no parser

    words = [word for word in argv[1:2] if word != "-u"] + list(argv[2:])
    count = 2 if words[:1] == ["-m"] else 1
    is_script = len(words) >= count and (count == 2 or words[0].endswith(".py"))
    is_python = re.fullmatch(r"python[\d.]*", argv[0])
    if not (is_python and is_script and any(map(imports_swarm, sources))) or opened.signing_key:
        return []
    return [*words[:count], "--", *words[count:]]


def project_of_runs(opened: Mesh, argv: Sequence[str]) -> tuple[Path, list[Path]]:
    """Return the folder that the lasting folder stands for, and the files to send from it in any case.

    A script in a subfolder gets the project around it, as under `swarm submit`. Other commands get the
    current folder.
    """
    from swarm.workspace.folders.added import project_around
    from swarm.workspace.project import Workspace

    if (project := project_around(Path.cwd())) is not None:
        workspace = Workspace(detached=True, relocate=False)
        workspace.scan(argv)
        named = list(workspace.snapshot().files.values())
        if submitting_words(opened, argv, workspace.python_sources().values()):
            # By that file the run's own submission finds the project.
            return project, [project / "pyproject.toml", *map(Path.absolute, named)]
    return Path.cwd(), []


def _finish_last_run(opened: Mesh, name: str) -> bool:
    """End a run whose client was stopped or lost, and save its files; return False if those are lost."""
    runs = runs_of(opened, name)
    if running := [row for row in runs if row["state"] not in ENDED]:  # runs must not overlap
        for row in running:
            with contextlib.suppress(SwarmError):  # it has just ended
                opened.call("cancel", {"job": row["job"]})
        runs = runs_of(opened, name)
    if not runs or not has_succeeded(last := runs[-1]):
        return True
    destination = destination_of(last["job"])  # only the node that has submitted it has one
    if destination is None or destination.is_saved or destination.folder != str(Path.cwd()):
        return True
    is_saved = save_run(opened, last, runs, Path.cwd())
    record_destination(last["job"], destination._replace(is_saved=True))
    return is_saved


@click.command("submit", hidden=True, context_settings={"allow_interspersed_args": False})
@click.option("--start", default=".", help="The subfolder in which it starts.")
@click.argument("name")
@click.argument("words", nargs=-1, type=click.UNPROCESSED)
@click.pass_context
def submit_run_command(ctx: click.Context, start: str, name: str, words: tuple[str, ...]) -> int:
    """On a node: submit a run of the schedule NAME, and wait for it."""
    from swarm.cli.submit.command import submit_command

    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that a stop cancels the job
    os.chdir(start)
    with connect(None, "", "swarm cron") as opened:
        if not _finish_last_run(opened, name):
            return 1
    options = ["--no-stdin", f"--name={name} {os.environ[DUE_VARIABLE]}", *words]
    with submit_command.make_context("submit", options, ctx) as inner:
        return int(submit_command.invoke(inner))
