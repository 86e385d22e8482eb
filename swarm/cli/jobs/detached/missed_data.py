"""Fails a command whose tasks have looked in vain for data or programs that this computer has."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import TYPE_CHECKING

import click

from swarm.cli.shared import C, complain
from swarm.client.management.misses import misses_of
from swarm.client.management.queries import task_rows
from swarm.client.specs.allowed_misses import allowed_paths, allows_missing
from swarm.exec.ipc.variables import ALLOW_MISSING_VARIABLE
from swarm.trees.walk import absolute, listed

if TYPE_CHECKING:
    from swarm.client.management.results import Listing
    from swarm.client.mesh import Mesh


def allow_missing_option(command: C) -> C:
    """Add ``--allow-missing``, which :func:`allows_missing` reads, and its form with a path."""
    command = click.option(
        "--allow-missing-path", multiple=True, hidden=True, expose_value=False, callback=_allow_paths
    )(command)
    return click.option(
        "--allow-missing",
        is_flag=True,
        expose_value=False,
        callback=lambda _ctx, _option, value: value and os.environ.update({ALLOW_MISSING_VARIABLE: "1"}),
        help="Succeed even if tasks looked in vain for files or programs that only this computer has, "
        "hid a crash, or stored a path that only their node has. "
        "--allow-missing=PATH accepts only that file or folder.",
    )(command)


def _allow_paths(_ctx: click.Context, _option: click.Parameter, paths: tuple[str, ...]) -> None:
    if "" in paths:
        raise click.UsageError("--allow-missing= needs a path; without the =, it accepts everything")
    if paths and not allows_missing():
        whole = [str(absolute(os.path.expanduser(path))) for path in paths]  # noqa: PTH111 - a Path may raise
        os.environ[ALLOW_MISSING_VARIABLE] = os.pathsep.join([*allowed_paths(), *whole])


def report_missed(
    opened: Mesh, results: Listing, heard: Iterable[str] = (), origins: tuple[str, ...] = ()
) -> list[str]:
    """Name the user's files and programs that a job has missed, with the remedy, and return them.

    Args:
        opened, results: the mesh, and the results of the job with those of the jobs that it retries.
        heard: the notes that this command has got while the job ran.
        origins: the folders that its files came from, if the job does not store them.
    """
    from swarm.exec.ipc.missed_files import advice_for

    misses = misses_of(opened, results, heard, origins)
    names = sorted({miss.name for miss in misses})
    for deed in sorted({miss.deed for miss in misses}):
        alike = [miss for miss in misses if miss.deed == deed]
        shown = listed(sorted({miss.name for miss in alike}), 3)
        what = (deed or "looked in vain for {}, which swarm has not sent").format(shown)
        complain(f"tasks {what}; {advice_for(alike)}; --allow-missing accepts the results as they are")
    # An update may reuse the result of a task that has lacked a program.
    jobs = {} if allows_missing() else {own[0].job: own[0].origins for own in results}
    programs = {
        one
        for job, stored in jobs.items()
        for one in _unstarted(opened, results, job, (*origins, *stored, ".")[0])
    }
    if lacked := sorted({name for name, _ in programs}):
        nodes_text = ", ".join(sorted({node for _, node in programs}))
        what = f"tasks on {nodes_text} could not start {listed(lacked, 3)}, which this computer has"
        complain(f"{what}; install it there; --allow-missing accepts the results as they are")
    return list(dict.fromkeys(names + lacked))


def _unstarted(opened: Mesh, results: Listing, job: bytes, folder: str) -> set[tuple[str, str]]:
    """Return this computer's programs that the accepted runs of a job could not start, with their nodes."""
    from swarm.core.ids import short
    from swarm.workspace.tracing.builds import absent_here

    tries = results.unstarted(job)
    absent = absent_here({name for _, name in tries}, folder)
    if not (tries := [one for one in tries if one[1] not in absent]):
        return set()
    tasks = task_rows(opened, short(job))
    counted = {own[0].task for own in results if own[0].job == job}  # a retry may have run others again
    nodes = {row["task"]: row["node"] for row in tasks}
    return {(name, nodes.get(task) or "a node") for task, name in tries if task in counted}
