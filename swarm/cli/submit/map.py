"""`swarm map`: one command for each of many files, numbers, lines or rows."""

from __future__ import annotations

import functools
import itertools
import math
import os
import re
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final

import click

from swarm.cli.jobs.save_options import out_dir_option
from swarm.cli.shared import complain
from swarm.cli.submit.input_files import absolute, has_piped_input, shared_inputs
from swarm.cli.submit.launch import Kept, Work, launch
from swarm.cli.submit.map_folders import NamedFolders
from swarm.cli.submit.map_items import (
    Item,
    Row,
    ShortenedPaths,
    cell_item,
    common_folder,
    file_items,
    range_items,
    task_names,
)
from swarm.cli.submit.map_tables import check_count, read_lines, read_table
from swarm.cli.submit.map_template import Template, check_syntax, split_sources
from swarm.cli.submit.options import job_options, task_options
from swarm.cli.windows_words import local_paths, with_slashes

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob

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


class _MapCommand(click.Command):
    """Keeps the words after ``--`` apart from the inputs, which click would join."""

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
swarm map photos/*.jpg --save small --tree -- convert {} -resize 25% {.}.png
swarm map --with sim.py -- python sim.py --rate {1} --seed {2} ::: 0.1 0.5 ::: 1 2 3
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
@click.option("--keep-paths", is_flag=True, help="Tasks see their files under the paths that you gave.")
@click.option("--in-place", is_flag=True, help="Save new and changed files beside the inputs, overwriting.")
@out_dir_option
@click.option(
    "--verbatim", is_flag=True, help="Replace only {}, {.}, {/}, {//}, {/.} and {#} in the command."
)
@click.option("--fail-fast", is_flag=True, help="Cancel the remaining tasks when one fails.")
@job_options
@click.pass_context
def map_command(ctx: click.Context, /, verbatim: bool, fail_fast: bool, **given: Any) -> int:
    """Run COMMAND once for each INPUT file, number of --range, or line of --lines or standard input.

    Values may also follow the command after :::; with several lists, every combination is run.

    In the arguments, {} is the item, {.} the item without its extension, {/} its base name, {//} its
    directory, {/.} its base name without the extension, {#} its position, from 1, and {%} its slot on the
    node. {1}, {2.} and so on are columns or lists. Without a placeholder the item is appended. No shell is
    involved, and in the script of `sh -c` the values stay text.

    Each task runs in its own folder with a copy of its file. Standard output is printed in input order. Files
    that a task creates or changes are saved in a new folder, or in the one given with --save. Those in a
    folder that the command names, such as out/, are saved there. Failed tasks do not stop the others; they
    are listed at the end and the exit code is 1.
    """
    from swarm.client.specs.local_inputs import read_input

    command, lists = (ctx.meta[_COMMAND], []) if verbatim else split_sources(ctx.meta[_COMMAND])
    command = with_slashes(command[:1]) + command[1:] if verbatim else with_slashes(command)
    lists = [local_paths(values) for values in lists]
    _check_command(command)
    if not verbatim:
        check_syntax(command)
    options = task_options(given)
    has_columns = bool(lists) or given["colsep"] is not None or given["is_csv"]
    rows, names = _rows(given, lists)
    template = Template(
        command, min(map(len, rows)), names, has_columns, verbatim, _first_cells(rows, given, lists)
    )
    for doubt in dict.fromkeys([*template.doubts, *template.doubts_of(rows)]):
        complain(doubt)
    _warn_of_cells(rows, template.columns, given["colsep"] is not None and not given["is_csv"])
    _choose_layout(given, rows, has_columns)
    shared = shared_inputs(given["shared"], command)
    results = [folder for folder in (given["save"], given["output"]) if folder is not None]
    is_guessed = not verbatim and not given["working_dir"]  # which has its folders already
    are_paths = has_columns and given["are_files"] is not False
    folders = NamedFolders(template, shared, given["out_dir"], results, is_guessed, are_paths)
    read = functools.lru_cache(4096)(read_input)  # combinations repeat their files

    def fill(job: ClientJob) -> Kept:
        from swarm.client.specs.program_orders import CREATED
        from swarm.client.specs.tasks import program

        kept: Kept = {}
        for number, (name, row) in enumerate(zip(task_names(rows), rows, strict=True), 1):
            argv, more, empty = folders.prepare(row, number)
            own = {item.place: read(item.file) for item in (*row, *more) if item.file}
            for place in [place for place in own if place in shared and shared[place].key != own[place].key]:
                raise click.UsageError(f"an input and a --with file are both called {place!r}")
            built = program(
                argv,
                inputs={**{folder: {} for folder in empty}, **shared, **own},  # later, they would lock files
                outputs={"files": CREATED},
                write=list(own),
                checkpoint=given["checkpoint"],
                name=name,
                **options,
            )
            if not given["word"]:  # else touching a file would make it another job
                built.times = {item.place: item.file.stat().st_mtime_ns for item in row if item.file}
            kept[name] = job.builder.add_task(built)
        return kept

    hint = _hint(rows[0], folders, given)
    on_error = "fail" if fail_fast else "continue"
    work = Work(f"map {Path(command[0]).name}", fill, on_error, is_map=True, words=command, hint=hint)
    paths = ShortenedPaths(rows, any(["//}" in word for word in command]))
    work = replace(work, folders=folders.returned, is_output=folders.is_output, origins=_origins(rows))
    return launch(replace(work, on_stdout=paths.check, was_sent=_was_sent(rows)), given)


def _origins(rows: list[Row]) -> tuple[Path, ...]:
    """Return the folder that the shortened paths of the inputs start from."""
    return tuple(
        [item.file.parents[item.place.count("/")] for item in rows[0] if item.file and item.file.name]
    )


def _was_sent(rows: list[Row]) -> Callable[[str, str, Path], bool]:
    numbers = functools.cache(lambda: {name: at for at, name in enumerate(task_names(rows))})

    def was_sent(task: str, name: str, path: Path) -> bool:
        return path.exists() and any(
            item.file / Path(name).relative_to(item.place) == absolute(path)
            for item in rows[numbers()[task]]
            if item.file and Path(name).is_relative_to(item.place)
        )

    return was_sent


def _hint(first: Row, folders: NamedFolders, given: dict[str, Any]) -> str:
    """Return the likely cure if tasks fail, judged by the first row."""
    for item in reversed(first) if given["numbers"] is None else ():
        if item.file is None and os.path.isfile(item.text):  # noqa: PTH113 - a Path may raise
            return f"{item.text!r} is a file on this computer; add --files to send the files along"
    return "" if given["working_dir"] else folders.hint(first)


def _check_command(command: list[str]) -> None:
    if not command:
        raise click.UsageError("give the command after `--`, for example: swarm map *.txt -- wc -l {}")
    if len(command) == 1 and " " in command[0] and not Path(command[0]).exists():
        raise click.UsageError(
            f"the command {command[0]!r} is one word and no shell splits it; remove the quotes, or for pipes "
            """and redirection write: -- sh -c 'sort "$1" > sorted.txt' sh {}"""
        )


def _first_cells(rows: list[Row], given: dict[str, Any], lists: list[list[str]]) -> list[str]:
    """Return what would be the names of the columns if ``--header``, and perhaps ``--csv``, were added."""
    if given["header"] or given["inputs"] or given["numbers"] is not None or (lists and not given["lines"]):
        return []
    cells = [item.text for item in rows[0]]
    if given["colsep"] is None and not given["is_csv"]:
        cells = re.split(r"[,;\t|]", cells[0])
    return [cell.strip(' "') for cell in cells]


def _warn_of_cells(rows: list[Row], columns: set[int], is_split: bool) -> None:
    """Point out signs of a misread table: totals and units leave cells empty, and only CSV has quotes."""
    for number, row in enumerate(rows, 1) if columns else ():
        if len(row) > len(rows[0]):
            complain(f"task {number} has {len(row)} columns and the first has {len(rows[0])}")
            return
        for column in sorted(columns):
            text = row[column - 1].text
            if not text or (is_split and text.startswith('"')):
                what = "keeps its quotes; --csv removes them" if text else "is empty"
                complain(f"column {column} of task {number} {what}")
                return


def _choose_layout(given: dict[str, Any], rows: list[Row], has_columns: bool) -> None:
    """Turn ``--in-place`` into ``--save`` and ``--tree``."""
    files = [item for row in rows for item in row if item.file]
    if not given["in_place"]:
        if given["save"] and any([absolute(given["save"] / item.place) == item.file for item in files[:1]]):
            given["is_tree"] = True  # the inputs have the names that the folders of tasks would have
        return
    if given["save"] or given["output"]:
        raise click.UsageError("--in-place saves beside the inputs; leave out --save and -o")
    here = Path.cwd()
    outside = [item.file for item in files if item.file != here / item.place]
    if outside and (has_columns or given["keep_paths"]):
        raise click.UsageError(
            f"--in-place needs {outside[0]} inside the current directory; run it from there"
        )
    given["save"] = common_folder([item.file for item in files if item.file]) if outside else Path()
    given["is_tree"] = True


def _rows(given: dict[str, Any], lists: list[list[str]]) -> tuple[list[Row], list[str]]:
    """Return a row for each task, and the names of the columns."""
    inputs, numbers, lines = given["inputs"], given["numbers"], given["lines"]
    is_table = given["colsep"] is not None or given["is_csv"]
    if ":::" in inputs:
        raise click.UsageError("':::' comes after the command: swarm map -- echo {} ::: a b c")
    if bool(inputs) + (numbers is not None) + (lines is not None) > 1:
        raise click.UsageError("give only one of INPUT files, --range and --lines")
    if (is_table and (inputs or numbers is not None)) or (given["header"] and not is_table):
        raise click.UsageError(
            "a table is given as --lines FILE or on standard input, with --csv or --colsep"
        )
    names: list[str] = []
    if inputs:
        first = _file_rows(inputs, given, bool(lists))
    elif numbers is not None:
        if given["are_files"]:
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
        first, names = _listed_rows(lines, given, is_table, bool(lists))
    if lists and len(set(map(len, first))) > 1:
        raise click.UsageError("the rows have different numbers of columns, so ':::' cannot add one")
    check_count(len(first) * math.prod(map(len, lists)))
    items = [[cell_item(value, given["are_files"]) for value in values] for values in lists]
    return [(*row, *more) for row in first for more in itertools.product(*items)], names


def _listed_rows(
    lines: IO[bytes] | None, given: dict[str, Any], is_table: bool, has_lists: bool
) -> tuple[list[Row], list[str]]:
    if lines is None and (sys.stdin is None or sys.stdin.isatty()):
        raise click.UsageError("give INPUT files, --range or --lines, or pipe lines to standard input")
    rows: list[Row]
    names: list[str] = []
    if is_table:
        cells, names = read_table(
            lines or sys.stdin.buffer, given["colsep"], given["is_csv"], given["header"]
        )
        rows = [tuple([cell_item(cell, given["are_files"]) for cell in row]) for row in cells]
    elif given["are_files"]:
        rows = _file_rows(read_lines(lines or sys.stdin.buffer), given, has_lists)
    else:
        rows = [(Item(line),) for line in read_lines(lines or sys.stdin.buffer)]
    if not rows:
        source = "standard input" if lines is None else lines.name
        raise click.UsageError(f"{source} has no lines, so there is nothing to run")
    return rows, names


def _file_rows(names: list[str], given: dict[str, Any], has_lists: bool) -> list[Row]:
    here = Path.cwd()
    is_here = given["in_place"] and all([here in absolute(Path(name)).parents for name in names])
    return [(item,) for item in file_items(names, given["keep_paths"] or has_lists or is_here)]
