"""`swarm cp`: files to many nodes at once."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from swarm.cli.selection import check_selection, choose_nodes, node_options
from swarm.cli.shared import complain, connect, json_option, mesh_options, print_json
from swarm.cli.text import printable

if TYPE_CHECKING:
    from swarm.deploy.copy import NodeCopy


@click.command(
    "cp",
    epilog="""\b
swarm cp --all model.bin data
swarm cp --on pi1,pi2 -r --force site /srv/www
""",
)
@node_options
@click.option("-r", "--recursive", is_flag=True, help="Copy directories.")
@click.option("-f", "--force", is_flag=True, help="Overwrite files that differ.")
@mesh_options
@json_option
@click.argument("paths", metavar="SOURCE... DIRECTORY", nargs=-1)
def cp_command(
    everywhere: bool,
    selected: tuple[str, ...],
    recursive: bool,
    force: bool,
    home: Path | None,
    mesh: str,
    as_json: bool,
    paths: tuple[str, ...],
) -> int:
    """Copy files into DIRECTORY on the selected nodes, and verify them there.

    DIRECTORY is created if needed. A relative one is below the home directory of each node's user. Exits with
    1 if any node failed.
    """
    if len(paths) < 2 or not all(paths):
        raise click.UsageError("name files and a directory, for example: swarm cp --all model.bin data")
    check_selection(everywhere, selected)
    from swarm.deploy.copy import copy_to_nodes

    with connect(home, mesh, "swarm cp") as opened, _progress_bars() as show:
        nodes = sorted(choose_nodes(opened.nodes(), selected), key=lambda row: str(row["name"]))
        copies = copy_to_nodes(
            opened, nodes, paths[:-1], paths[-1], recursive=recursive, force=force, on_progress=show
        )
    if as_json:
        print_json([dataclasses.asdict(copy) for copy in copies])
    for copy in copies:
        if copy.error:
            complain(f"{printable(copy.node)}: {copy.error}")
        elif not as_json:
            click.echo(
                printable(f"{copy.node}: {'copied to' if copy.is_changed else 'already in'} {copy.path}")
            )
    return int(any([copy.error for copy in copies]))


@contextlib.contextmanager
def _progress_bars() -> Iterator[Callable[[list[NodeCopy]], None] | None]:
    """Give what draws a bar for each node; None without a terminal."""
    from swarm.client.progress import is_wanted

    if not is_wanted():
        yield None
        return
    from rich.console import Console
    from rich.progress import BarColumn, Progress, TaskID, TaskProgressColumn, TextColumn

    name, state = TextColumn("{task.description}", markup=False), TextColumn("{task.fields[state]}")
    columns = (name, BarColumn(), TaskProgressColumn(), state)
    with Progress(*columns, console=Console(stderr=True), transient=True) as bars:
        reading = bars.add_task("this computer", total=None, state="reading")
        rows: dict[str, TaskID] = {}

        def show(copies: list[NodeCopy]) -> None:
            bars.update(reading, visible=False)
            for copy in copies:
                if copy.id not in rows:
                    rows[copy.id] = bars.add_task(printable(copy.node), total=1.0, state="")
                bars.update(rows[copy.id], completed=copy.fraction, state=copy.state)

        yield show
