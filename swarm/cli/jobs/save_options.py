"""The options that say where results are saved."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Final

import click

from swarm.cli.jobs.detached.missed_data import allow_missing_option
from swarm.cli.jobs.retrying.submissions import running_update
from swarm.cli.shared import C

_REMOVED: Final = {
    "--in-place": "leave it out, since files are saved in the current folder unless you pass --save DIR",
    "--keep-paths": "leave it out, since tasks see their files under the paths that you gave",
    "--out-dir": "leave it out, since tasks see your folders and save into them; make the folder first",
}


def save_options(command: C) -> C:
    """Add ``--save``, ``--tree``, ``-o`` and ``--allow-missing``."""
    command = allow_missing_option(command)
    for name in _REMOVED:
        refused = click.option(
            name,
            is_flag=name != "--out-dir",
            hidden=True,
            expose_value=False,
            is_eager=True,
            callback=_refuse,
        )
        command = refused(command)
    folder = click.Path(file_okay=False, path_type=Path)
    elsewhere = "Save the files as DIR/FILE; without the workspace, as DIR/TASK/FILE."
    save = click.option("--save", type=folder, metavar="DIR", help=elsewhere)
    flat = "Save each output as one numbered file in DIR; directories are tar archives."
    merged = "Without the workspace, save the files of all tasks in one tree too."
    tree = click.option("--tree", "is_tree", is_flag=True, help=merged)
    return save(tree(click.option("-o", "--output", type=folder, metavar="DIR", help=flat)(command)))


def keep_newer_option(command: C) -> C:
    """Add ``--keep-newer``; the command gets `submitted_at` as `time.time`, by default the present."""
    return click.option(
        "--keep-newer",
        "submitted_at",
        type=click.DateTime(),
        callback=lambda _ctx, _option, moment: time.time() if moment is None else moment.timestamp(),
        metavar="TIME",
        help="In a tree, do not replace files that changed after TIME (2026-05-01T14:30:00).",
    )(command)


def _refuse(_ctx: click.Context, option: click.Parameter, value: object) -> None:
    if value and not running_update():  # which repeats a stored command line
        raise click.UsageError(f"{option.opts[0]} is gone; {_REMOVED[option.opts[0]]}")
