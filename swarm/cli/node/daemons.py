"""Whose daemon a command asks: this machine's, or those that ``--on`` names."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import click

from swarm.cli.shared import C, ask, is_given, mesh_options, own_home
from swarm.cli.text import printable


class Daemon(NamedTuple):
    """One node's daemon.

    Attributes:
        name: of the node, for messages.
        ask: takes an operation, its arguments and optionally a timeout in seconds, and returns the answer.
        is_local: it is the node of this machine.
    """

    name: str
    ask: Callable[..., Any]
    is_local: bool


def on_options(command: C) -> C:
    """Add ``--on``, ``--home`` and ``--mesh``."""
    text = "Act on these nodes instead of this machine's: comma-separated names, IDs or tags."
    return click.option("--on", "selected", multiple=True, metavar="SEL", help=text)(mesh_options(command))


def chosen_daemons(selected: tuple[str, ...], home: Path | None, mesh: str) -> list[Daemon]:
    """Return the daemons that :func:`on_options` mean. A lost node can be named: its disk may have failed."""
    from swarm.cli.selection import check_selection, choose_nodes
    from swarm.home.launch import ready_of

    local = own_daemon(home)
    if not selected:
        if is_given("mesh"):
            raise click.UsageError("--mesh needs --on")
        return [local]
    check_selection(False, selected)
    own_id = (ready_of(own_home(home)) or {}).get("id")
    rows = choose_nodes(ask("nodes", {"absent": True}, home, mesh), selected, may_be_absent=True)
    return [
        local._replace(name=row["name"]) if row["id"] == own_id else remote_daemon(row, home, mesh)
        for row in rows
    ]


def own_daemon(home: Path | None) -> Daemon:
    """Return the daemon of this machine's node."""
    from swarm.home.api_client import call_local

    return Daemon("this node", functools.partial(call_local, own_home(home)), True)


def remote_daemon(row: dict[str, Any], home: Path | None, mesh: str) -> Daemon:
    """Return the daemon of a row of `swarm nodes`."""
    from swarm.client.connection.locate import find_reach
    from swarm.client.control import ask_daemon

    def ask_there(*request: Any) -> Any:
        return ask_daemon(find_reach("", mesh, home), row, *request)  # each time: the key may change

    return Daemon(printable(row["name"]), ask_there, False)


def with_headings(daemons: list[Daemon], as_json: bool) -> Iterator[Daemon]:
    """Yield daemons; if there are several, print the name of each before what is printed for it."""
    for daemon in daemons:
        if len(daemons) > 1 and not as_json:
            click.echo(f"== {daemon.name}")
        yield daemon
