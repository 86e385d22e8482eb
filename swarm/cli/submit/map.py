"""`swarm map`: one command for each of many files, numbers or lines."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final

import click

from swarm.cli.submit.input_files import read_input, shared_inputs, unsent_hint
from swarm.cli.submit.launch import Kept, Work, launch
from swarm.cli.submit.map_items import (
    Item,
    check_count,
    command_for,
    file_items,
    range_items,
    read_lines,
    task_names,
)
from swarm.cli.submit.options import job_options, task_options

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob

_COMMAND: Final = "swarm.map.command"


class _MapCommand(click.Command):
    """Keeps the words after ``--`` apart from the inputs, which click would join."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        at = args.index("--") if "--" in args else len(args)
        ctx.meta[_COMMAND] = args[at + 1 :]
        try:
            return super().parse_args(ctx, args[:at])
        except click.NoSuchOption as error:
            if at < len(args):
                raise
            raise click.UsageError(
                f"unknown option {error.option_name}; put the command after `--`", ctx
            ) from None


@click.command(
    "map",
    cls=_MapCommand,
    epilog="""\b
swarm map photos/*.jpg --save small -- convert {} -resize 25% {.}.png
swarm map --range 1-200 --with sim.py -- python sim.py --seed {}
find logs -name '*.gz' | swarm map --files -- zgrep -c ERROR {}
""",
)
@click.argument("inputs", metavar="[INPUT]... -- COMMAND...", nargs=-1, type=click.Path(readable=False))
@click.option("--range", "numbers", metavar="RANGE", help="One task per number: 1-200, 0-100:10 or 1,5,7-9.")
@click.option("--lines", type=click.File("rb"), metavar="FILE", help="One task per line of FILE.")
@click.option("--files", "are_files", is_flag=True, help="The lines are paths of files to send.")
@click.option("--fail-fast", is_flag=True, help="Cancel the remaining tasks when one fails.")
@job_options
@click.pass_context
def map_command(
    ctx: click.Context,
    /,
    inputs: tuple[str, ...],
    numbers: str | None,
    lines: IO[bytes] | None,
    are_files: bool,
    fail_fast: bool,
    **given: Any,
) -> int:
    """Run COMMAND once for each INPUT file, number of --range, or line of --lines or standard input.

    In the arguments, {} is the item, {.} the item without its extension, {/} its base name, {//} its
    directory, {/.} its base name without the extension, and {#} its position, from 1. Without a placeholder
    the item is appended. No shell is involved.

    Each task runs in its own folder with a copy of its file. Standard output is printed in input order. Files
    that a task creates or changes are saved in a new folder, or in the one given with --save. Failed tasks
    do not stop the others; they are listed at the end and the exit code is 1.
    """
    from swarm.client.specs.program_orders import CREATED
    from swarm.client.specs.tasks import program

    command: list[str] = ctx.meta[_COMMAND]
    _check_command(command)
    options = task_options(given)
    items = _items(inputs, numbers, lines, are_files)
    shared = shared_inputs(given["shared"], command)

    def fill(job: ClientJob) -> Kept:
        kept: Kept = {}
        for number, (name, item) in enumerate(zip(task_names(items), items, strict=True), 1):
            own = {} if item.file is None else {item.text: read_input(item.file)}
            if any([path in shared and shared[path].key != data.key for path, data in own.items()]):
                raise click.UsageError(
                    f"the input {item.file} and a --with file are both called {item.text!r}"
                )
            built = program(
                command_for(command, item, number),
                inputs={**shared, **own},
                outputs={"files": CREATED},
                write=list(own),
                checkpoint=given["checkpoint"],
                name=name,
                **options,
            )
            kept[name] = job.builder.add_task(built)
        return kept

    hint = "" if given["working_dir"] else unsent_hint(command, shared)
    if numbers is None and items[0].file is None and os.path.isfile(items[0].text):  # noqa: PTH113 - a Path may raise
        hint = f"{items[0].text!r} is a file on this computer; add --files to send the files along"
    on_error = "fail" if fail_fast else "continue"
    return launch(Work(f"map {Path(command[0]).name}", fill, on_error, is_map=True, hint=hint), given)


def _check_command(command: list[str]) -> None:
    if not command:
        raise click.UsageError("give the command after `--`, for example: swarm map *.txt -- wc -l {}")
    if len(command) == 1 and " " in command[0] and not Path(command[0]).exists():
        raise click.UsageError(
            f"the command {command[0]!r} is one word and no shell splits it; remove the quotes, or for pipes "
            """and redirection write: -- sh -c 'sort "$1" > sorted.txt' sh {}"""
        )


def _items(
    inputs: tuple[str, ...], numbers: str | None, lines: IO[bytes] | None, are_files: bool
) -> list[Item]:
    if bool(inputs) + (numbers is not None) + (lines is not None) > 1:
        raise click.UsageError("give only one of INPUT files, --range and --lines")
    if inputs:
        return file_items(inputs)
    if numbers is not None:
        if are_files:
            raise click.UsageError("--files applies to --lines and standard input, not to --range")
        return range_items(numbers)
    if lines is None and (sys.stdin is None or sys.stdin.isatty()):
        raise click.UsageError("give INPUT files, --range or --lines, or pipe lines to standard input")
    found = read_lines(lines or sys.stdin.buffer)
    if not found:
        source = "standard input" if lines is None else lines.name
        raise click.UsageError(f"{source} has no lines, so there is nothing to run")
    check_count(len(found))
    return file_items(found) if are_files else [Item(line) for line in found]
