"""Choosing nodes on the command line: ``--all`` and ``--on``."""

from __future__ import annotations

import math
from typing import Any, Final

import click

from swarm.cli.shared import C, complain
from swarm.cli.text import printable, state_text
from swarm.client.node_rows import is_present
from swarm.core.errors import ConnectFailed
from swarm.core.machines import CPU_TAG, machine_tags, usual_tag
from swarm.core.node_names import long_name
from swarm.core.tags import tag_of

LEAST_LOADED: Final = "least-loaded:"


only_on_option = click.option(
    "--on", "selected", multiple=True, metavar="SEL", help="Use only these nodes: names, IDs or tags."
)


def node_options(command: C) -> C:
    """Add ``--all`` and ``--on``; see :func:`check_selection`."""
    text = "Choose nodes: comma-separated names, IDs or tags, or least-loaded:N."
    command = click.option("--on", "selected", multiple=True, metavar="SEL", help=text)(command)
    return click.option("--all", "everywhere", is_flag=True, help="Choose every live node.")(command)


def check_selection(everywhere: bool, selected: tuple[str, ...]) -> None:
    """Raise UsageError unless exactly one of ``--all`` and ``--on`` names nodes."""
    if everywhere == bool(selected) or (selected and not "".join(selected).strip(", \t")):
        raise click.UsageError("choose nodes: either --all, or --on NAME")


def _least_loaded(living: list[dict[str, Any]], word: str) -> list[dict[str, Any]]:
    """Return the nodes with the largest share of free slots; of equal ones, with the least load for each."""
    from swarm.client.node_rows import why_unavailable

    count = word.removeprefix(LEAST_LOADED)
    if not count.isdecimal() or len(count) > 9 or not int(count):
        raise click.UsageError(f"{word!r} needs a number of nodes, as in {LEAST_LOADED}3")

    def strain(row: dict[str, Any]) -> tuple[float, float]:
        load = math.inf if row.get("load") is None else row["load"]
        return (-(row.get("slots_free") or 0) / row["slots"], load / row["slots"])

    working = [row for row in living if not why_unavailable(row)]
    if not working:
        raise click.UsageError(f"{word!r} finds no node that runs tasks at present; see `swarm nodes`")
    return sorted(working, key=strain)[: int(count)]


def choose_nodes(
    rows: list[dict[str, Any]], selected: tuple[str, ...], may_be_absent: bool = False
) -> list[dict[str, Any]]:
    """Return the living nodes that are meant, each once; all of them for no selection.

    Those that are meant but lost or stopped are named on standard error.

    Args:
        rows: the answer to "nodes".
        selected: names, beginnings of ids, tags, or ``least-loaded:N``; several in one text with commas.
        may_be_absent: a word that means only one node chooses it, whatever its state.

    Raises:
        ConnectFailed: one that is meant is not alive, or nobody is.
        UsageError: a word matches no node, or is the name of several.
    """
    living = [row for row in rows if is_present(row)]
    if not selected:
        if not living:
            raise ConnectFailed("no node of the mesh is alive; see `swarm nodes`")
        _tell_skipped(rows, living)
        return living
    chosen: dict[str, dict[str, Any]] = {}
    for word in [part.strip() for text in selected for part in text.split(",") if part.strip()]:
        is_ranked = word.startswith(LEAST_LOADED)
        meant = _least_loaded(living, word) if is_ranked else [row for row in rows if _matches(row, word)]
        if "=" not in word and not is_ranked and len(names := [r["name"] for r in meant if r in living]) > 1:
            raise click.UsageError(
                f"{word!r} means {len(names)} nodes ({', '.join(names)}); name one, "
                f"or write node={word} for all of that name"
            )
        meant = meant or [row for row in rows if word in (row.get("tags") or [])]  # a node's name wins
        if not meant:
            known = ", ".join([str(row.get("name")) for row in living])
            raise click.UsageError(f"no node has the name, ID or tag {word!r}; the live nodes are {known}")
        if may_be_absent and len(meant) == 1:
            chosen[meant[0]["id"]] = meant[0]
            continue
        found = [row for row in meant if row in living]
        if not found:
            raise ConnectFailed(f"node {word!r} is {state_text(meant[0].get('state'))}; see `swarm nodes`")
        _tell_skipped(meant, living)
        chosen.update({str(row["id"]): row for row in found})
    return list(chosen.values())


def choose_sorted(rows: list[dict[str, Any]], selected: tuple[str, ...]) -> list[dict[str, Any]]:
    """Return the nodes of :func:`choose_nodes` in the order of their names."""
    return sorted(choose_nodes(rows, selected), key=lambda row: str(row["name"]))


def _tell_skipped(meant: list[dict[str, Any]], living: list[dict[str, Any]]) -> None:
    names = set(map(_own_name, living))  # a node that was set up anew has replaced its namesake
    for row in meant:
        if _own_name(row) not in names:
            why = "has left the mesh" if row.get("state") == "left" else "is lost"
            complain(f"{printable(row.get('name'))} {why} and was skipped")


def _own_name(row: dict[str, Any]) -> str:
    return str(row.get("name")).removesuffix(long_name("", str(row.get("id"))))


def _matches(row: dict[str, Any], word: str) -> bool:
    if "=" in word:
        tags = [
            *(row.get("tags") or []),
            *machine_tags(row),
            *[CPU_TAG + name for name in row.get("cpu_features") or []],
            f"node={row.get('name')}",
            f"id={row.get('id')}",
        ]
        return usual_tag(tag_of(word, "--on")) in tags
    name, node = _own_name(row), str(row.get("id", ""))
    return word in (name, long_name(name, node)) or (len(word) >= 4 and node.startswith(word.lower()))
