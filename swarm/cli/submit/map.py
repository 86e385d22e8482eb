"""`swarm map`: one command for each of many files, numbers, lines or rows."""

from __future__ import annotations

import itertools
import math
import os
import re
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import IO, Any, Final

import click

from swarm.cli.shared import complain
from swarm.cli.submit.arguments import MapArguments
from swarm.cli.submit.input_files import has_piped_input
from swarm.cli.submit.launch import launch
from swarm.cli.submit.map_items import (
    cell_item,
    file_items,
    range_items,
    table_rows,
)
from swarm.cli.submit.map_tables import check_count, read_lines, read_table
from swarm.cli.submit.map_tasks import MapTasks
from swarm.cli.submit.options import JobCommand, job_options, task_options, with_destination, with_project
from swarm.cli.windows_words import local_paths, with_slashes
from swarm.client.shrinking import ShrunkList
from swarm.exec.placeholders.template import Item, Row, Template, check_syntax, split_sources

_COMMAND: Final = "swarm.map.command"
_INSTEAD: Final = {
    ("-j", "--jobs", "-P"): "every free slot of the mesh is used, and --cpus reserves more for each task",
    ("-k", "--keep-order"): "output is always in input order",
    ("-0", "--null"): "NUL separators are detected",
    ("-a", "--arg-file"): "use --lines",
    ("-q", "--quote"): "no shell is involved, so nothing needs quoting",
    ("--halt",): "use --fail-fast",
    ("--bar", "--eta", "--progress"): "a terminal always shows the progress",
    ("--results",): "use --save",
    ("--resume", "--joblog"): "use --id, or `swarm retry`",
}
"""What to do in place of GNU parallel's usual options."""


class _MapCommand(JobCommand):
    """Keeps the words after ``--`` apart from the inputs, which click would join."""

    first_section = "Inputs"

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        at = args.index("--") if "--" in args else len(args)
        ctx.meta[_COMMAND] = args[at + 1 :]
        pairs = zip(["", *args], args[:at], strict=False)
        try:
            return super().parse_args(ctx, [pair[1] for pair in pairs if pair != ("--header", ":")])
        except click.NoSuchOption as error:
            cures = [cure for names, cure in _INSTEAD.items() if error.option_name in names]
            if at < len(args) and not cures:
                raise
            cure = cures[0] if at < len(args) else "put the command after `--`"
            raise click.UsageError(f"unknown option {error.option_name}; {cure}", ctx) from None


@click.command(
    "map",
    cls=_MapCommand,
    epilog="""\b
swarm map photos/*.jpg -- convert {} -resize 25% {.}.png
swarm map -- python sim.py --rate {1} --seed {2} ::: 0.1 0.5 ::: 1 2 3
swarm map --lines runs.csv --csv --header -- ./fit.sh {input} out/{name}.json
find logs -name '*.gz' | swarm map --files -- zgrep -c ERROR {}
""",
)
@click.argument("inputs", metavar="[INPUT]... -- COMMAND...", nargs=-1, type=click.Path(readable=False))
@click.option("--range", "numbers", metavar="RANGE", help="One task per number: 1-200, 0-100:10 or 1,5,7-9.")
@click.option("--lines", type=click.File("rb"), metavar="FILE", help="One task per line of FILE.")
@click.option("-C", "--colsep", metavar="REGEX", help="Split the lines into columns {1}, {2} and so on.")
@click.option("--csv", "is_csv", is_flag=True, help="The lines are a CSV table.")
@click.option("--header", is_flag=True, help="The table's first row names its columns, for use as {name}.")
@click.option(
    "--files/--no-files",
    "are_files",
    default=None,
    help="The lines are paths of files to send. By default only columns and ::: values are sent, if they "
    "name a file below the current directory.",
)
@click.option(
    "--verbatim", is_flag=True, help="Replace only {}, {.}, {/}, {//}, {/.} and {#} in the command."
)
@click.option("--fail-fast", is_flag=True, help="Cancel the remaining tasks when one fails.")
@click.option(
    "--unchecked",
    is_flag=True,
    help="Do not compare the first results of other nodes with this computer's.",
)
@job_options
@click.pass_context
def map_command(ctx: click.Context, /, **values: Any) -> int:
    """Run COMMAND once for each INPUT file, number of --range, or line of --lines or standard input.

    Values may also follow the command after :::; with several lists, every combination is run.

    In the arguments, {} is the item, {.} the item without its extension, {/} its base name, {//} its
    directory, {/.} its base name without the extension, {#} its position, from 1, and {%} its slot on the
    node. {1}, {2.} and so on are columns or lists. Without a placeholder the item is appended. No shell is
    involved, and in the script of `sh -c` the values stay text.

    Tasks see the current folder, and what they write is saved in it, or in the folder of --save. With
    --no-workspace, each has an empty folder with its input files and those of --with.

    Standard output is printed in input order. Failed tasks do not stop the others; they are listed at the end
    and the exit code is 1.
    """
    from swarm.client.project.options import project_options

    args = with_project(MapArguments(**values), bool(values["workspace"] or values["working_dir"]))
    verbatim = args.verbatim
    command, lists = (ctx.meta[_COMMAND], []) if verbatim else split_sources(ctx.meta[_COMMAND])
    command = with_slashes(command[:1]) + command[1:] if verbatim else with_slashes(command)
    lists = [local_paths(source) for source in lists]
    _check_command(command)
    if not verbatim:
        check_syntax(command)
    args = with_destination(args)
    if not (args.workspace or args.working_dir):  # a value is a file only if the user says so
        args = replace(args, are_files=bool(args.are_files))
    if args.reuse and not (args.workspace or args.working_dir):
        raise click.UsageError("--reuse and --rerun need to see what tasks read; leave out --no-workspace")
    options = task_options(args)
    if args.reuse and isinstance(duration := project_options().reuse, str):
        options["reuse"] = duration
    has_columns = bool(lists) or args.colsep is not None or args.is_csv
    rows, names = _rows(args, lists)
    template = Template(
        command, min(map(len, rows)), names, has_columns, verbatim, _first_cells(rows, args, lists)
    )
    for doubt in dict.fromkeys([*template.doubts, *template.doubts_of(rows)]):
        complain(doubt)
    _warn_of_cells(rows, template.columns, args.colsep is not None and not args.is_csv)
    return launch(MapTasks(template, rows, options, args).work(), args)


def _check_command(command: list[str]) -> None:
    if not command:
        raise click.UsageError("give the command after `--`, for example: swarm map *.txt -- wc -l {}")
    if len(command) == 1 and " " in command[0] and not Path(command[0]).exists():
        raise click.UsageError(
            f"the command {command[0]!r} is one word and no shell splits it; remove the quotes, or for pipes "
            """and redirection write: -- sh -c 'sort "$1" > sorted.txt' sh {}"""
        )


def _first_cells(rows: Sequence[Row], args: MapArguments, lists: list[list[str]]) -> list[str]:
    """Return what would be the names of the columns if ``--header``, and perhaps ``--csv``, were added."""
    if args.header or args.inputs or args.numbers is not None or (lists and not args.lines):
        return []
    cells = [item.text for item in rows[0]]
    if args.colsep is None and not args.is_csv:
        cells = re.split(r"[,;\t|]", cells[0])
    return [cell.strip(' "') for cell in cells]


def _warn_of_cells(rows: Sequence[Row], columns: set[int], is_split: bool) -> None:
    """Point out signs of a misread table: totals and units leave cells empty, and only CSV has quotes."""
    width = len(rows[0])
    for number, row in enumerate(rows, 1) if columns else ():
        if len(row) > width:
            complain(f"task {number} has {len(row)} columns and the first has {width}")
            return
        for column in sorted(columns):
            text = row[column - 1].text
            if not text or (is_split and text.startswith('"')):
                what = "keeps its quotes; --csv removes them" if text else "is empty"
                complain(f"column {column} of task {number} {what}")
                return


def _rows(args: MapArguments, lists: list[list[str]]) -> tuple[Sequence[Row], list[str]]:
    """Return a row for each task, and the names of the columns."""
    inputs, numbers, lines = args.inputs, args.numbers, args.lines
    is_table = args.colsep is not None or args.is_csv
    if ":::" in inputs:
        raise click.UsageError("':::' comes after the command: swarm map -- echo {} ::: a b c")
    if bool(inputs) + (numbers is not None) + (lines is not None) > 1:
        raise click.UsageError("give only one of INPUT files, --range and --lines")
    if (is_table and (inputs or numbers is not None)) or (args.header and not is_table):
        raise click.UsageError(
            "a table is given as --lines FILE or on standard input, with --csv or --colsep"
        )
    names: list[str] = []
    if inputs:
        first = _file_rows(inputs)
    elif numbers is not None:
        if args.are_files:
            raise click.UsageError("--files applies to --lines and standard input, not to --range")
        first = [(item,) for item in range_items(numbers)]
    elif lists and lines is None:
        if is_table or has_piped_input():
            raise click.UsageError(
                "':::' leaves standard input unread; add --lines - to combine both, or redirect it from "
                f"{os.devnull}"
            )
        first = [()]
    else:
        first, names = _listed_rows(lines, args, is_table)
    if lists and len(set(map(len, first))) > 1:
        raise click.UsageError("the rows have different numbers of columns, so ':::' cannot add one")
    check_count(len(first) * math.prod(map(len, lists)))
    items = [[cell_item(value, args.are_files) for value in values] for values in lists]
    return ShrunkList((*row, *more) for row in first for more in itertools.product(*items)), names


def _listed_rows(lines: IO[bytes] | None, args: MapArguments, is_table: bool) -> tuple[list[Row], list[str]]:
    if lines is None and (sys.stdin is None or sys.stdin.isatty()):
        raise click.UsageError("give INPUT files, --range or --lines, or pipe lines to standard input")
    file = lines or sys.stdin.buffer
    rows: list[Row]
    names: list[str] = []
    if is_table:
        cells, names = read_table(file, args.colsep, args.is_csv, args.header)
        rows = table_rows(cells, args.are_files, args.shared)
    elif args.are_files:
        rows = _file_rows(read_lines(file))
    else:
        rows = [(Item(line),) for line in read_lines(file)]
    if not rows:
        source = "standard input" if lines is None else lines.name
        raise click.UsageError(f"{source} has no lines, so there is nothing to run")
    return rows, names


def _file_rows(names: Sequence[str]) -> list[Row]:
    return [(item,) for item in file_items(names)]
