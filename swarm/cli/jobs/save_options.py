"""The options that say where results are saved."""

from __future__ import annotations

import time
from pathlib import Path

import click

from swarm.cli.jobs.detached.missed_data import allow_missing_option
from swarm.cli.shared import C
from swarm.trees.walk import absolute


def save_options(command: C) -> C:
    """Add ``--save``, ``--tree``, ``-o`` and ``--allow-missing``."""
    command = allow_missing_option(command)
    folder = click.Path(file_okay=False, path_type=Path)
    save = click.option("--save", type=folder, metavar="DIR", help="Save the results as DIR/TASK/FILE.")
    flat = "Save each output as one numbered file in DIR; directories are tar archives."
    merged = "Save the files of all tasks in one tree, as DIR/FILE."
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
        help="With --tree or --out-dir, do not replace files that changed after TIME (2026-05-01T14:30:00).",
    )(command)


def out_dir_option(command: C) -> C:
    """Add ``--out-dir``; the command gets relative paths with slashes."""

    def relative(_ctx: click.Context, _option: click.Parameter, folders: tuple[str, ...]) -> list[str]:
        paths = [absolute(folder) for folder in folders]
        for path in paths:
            if Path.cwd() not in path.parents:
                cure = f"let the command write to '.' and add --save {path} --tree"
                raise click.UsageError(f"--out-dir {path} is not inside the current directory; {cure}")
        return [path.relative_to(Path.cwd()).as_posix() for path in paths]

    text = (
        "An output folder of the tasks: what they write there is saved in the same folder here. Repeatable."
    )
    folder = click.Path(file_okay=False)
    return click.option("--out-dir", multiple=True, type=folder, callback=relative, help=text)(command)
