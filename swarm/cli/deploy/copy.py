"""`swarm cp`: files to many nodes at once, or from them."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.selection import check_selection, choose_nodes, choose_sorted, node_options
from swarm.cli.shared import complain, connect, json_option, mesh_options, print_json
from swarm.cli.text import printable
from swarm.cli.windows_words import local_path, local_paths
from swarm.client.management.result_files import ResultFolder

if TYPE_CHECKING:
    from swarm.deploy.copy import NodeCopy

_REMOTE: Final = re.compile(r"([^/\\:]{2,}):(.*)" if os.name == "nt" else r"([^/:]+):(.*)", re.DOTALL)
"""NODE:PATH, as for scp; on Windows one letter is a drive."""


@click.command(
    "cp",
    epilog="""\b
swarm cp --all model.bin data
swarm cp --on pi1,pi2 -r --force site /srv/www
swarm cp pi1:logs/app.log .
swarm cp --from --all -r logs collected
""",
)
@node_options
@click.option("--from", "is_from", is_flag=True, help="Copy from the selected nodes to this computer.")
@click.option("-r", "--recursive", is_flag=True, help="Copy directories.")
@click.option("-f", "--force", is_flag=True, help="Overwrite files that differ.")
@mesh_options
@json_option
@click.argument("paths", metavar="SOURCE... DIRECTORY", nargs=-1)
def cp_command(
    everywhere: bool,
    selected: tuple[str, ...],
    is_from: bool,
    recursive: bool,
    force: bool,
    home: Path | None,
    mesh: str,
    as_json: bool,
    paths: tuple[str, ...],
) -> int:
    """Copy files into DIRECTORY on the selected nodes, or from nodes, and verify them.

    Write NODE:PATH for the directory or the sources on one node. With --from, the sources are on each
    selected node, and are copied into DIRECTORY/NODE here.

    DIRECTORY is created if needed. On a node, a relative path is below the home directory of its user. Exits
    with 1 if any node failed.
    """
    if len(paths) < 2 or not all(paths):
        raise click.UsageError("name files and a directory, for example: swarm cp --all model.bin data")
    *sources, directory = paths
    are_plain = everywhere or selected or is_from
    *on_nodes, target = [None if are_plain else _REMOTE.fullmatch(path) for path in paths]
    if any(on_nodes) and (target or not all(on_nodes)):
        raise click.UsageError("either all sources are NODE:PATH, or only the directory is")
    if target:
        selected = (target[1],)
        directory = target[2] or "."
    elif not any(on_nodes):
        check_selection(everywhere, selected)
    from swarm.deploy.copy import copy_to_nodes
    from swarm.deploy.fetch import copy_from_node

    with connect(home, mesh, "swarm cp") as opened, _progress_bars() as show:
        rows = opened.nodes()
        how: dict[str, Any] = {"recursive": recursive, "force": force, "on_progress": show}
        if any(on_nodes):
            wanted = _wanted_by_node(rows, [(found[1], found[2]) for found in on_nodes if found])
            copies = [
                copy_from_node(opened, node, own, Path(local_path(directory)), **how) for node, own in wanted
            ]
        elif is_from:
            nodes = choose_sorted(rows, selected)
            folders = ResultFolder(Path(local_path(directory)))
            copies = [
                copy_from_node(opened, node, sources, folders.folder_of(number, node["name"]), **how)
                for number, node in enumerate(nodes)
            ]
        else:
            copies = copy_to_nodes(
                opened, choose_sorted(rows, selected), local_paths(sources), directory, **how
            )
    return _report(copies, as_json)


def _report(copies: list[NodeCopy], as_json: bool) -> int:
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


def _wanted_by_node(
    rows: list[dict[str, Any]], sources: list[tuple[str, str]]
) -> list[tuple[dict[str, Any], list[str]]]:
    """Return each node that some NODE:PATH names, with its paths."""
    wanted: dict[str, tuple[dict[str, Any], list[str]]] = {}
    for name, path in sources:
        node, *others = choose_nodes(rows, (name,))
        if others:
            raise click.UsageError(f"{name!r} is several nodes; write: swarm cp --from --on {name} PATH DIR")
        wanted.setdefault(node["id"], (node, []))[1].append(path)
    return list(wanted.values())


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
