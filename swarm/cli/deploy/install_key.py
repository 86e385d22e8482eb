"""`swarm key install`: an SSH public key on chosen nodes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from swarm.cli.selection import check_selection, choose_sorted, node_options
from swarm.cli.shared import complain, connect, json_option, mesh_options, print_json
from swarm.cli.text import printable


@click.command("install")
@node_options
@click.option(
    "-i",
    "--identity",
    type=click.Path(dir_okay=False, path_type=Path),
    metavar="FILE",
    help="The public key (default: the newest ~/.ssh/id_*.pub).",
)
@click.option("-n", "--dry-run", is_flag=True, help="Show what would be added, and change nothing.")
@mesh_options
@json_option
def install_command(
    everywhere: bool,
    selected: tuple[str, ...],
    identity: Path | None,
    dry_run: bool,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> int:
    """Add an SSH public key on the selected nodes.

    It goes into ~/.ssh/authorized_keys of the user who runs each node, unless it is there already. Exits with
    1 if any node failed.
    """
    check_selection(everywhere, selected)
    from swarm.client.node_calls import call_on_each
    from swarm.deploy.ssh_keys import authorize, find_identity, read_keys

    keys = read_keys(find_identity(identity))
    with connect(home, mesh, "swarm key install") as opened:
        nodes = choose_sorted(opened.nodes(), selected)
        outcomes = call_on_each(opened, nodes, "key install", authorize, keys, dry_run)
    rows: list[dict[str, Any]] = []
    for node in nodes:
        value, error = outcomes[node["id"]]
        path, added = value or ("", [])
        rows.append({"node": node["name"], "path": path, "added": added, "dry_run": dry_run, "error": error})
        if error:
            complain(f"{printable(node['name'])}: {error}")
        for key in [] if error or as_json else keys:
            verb = "would add {} to" if dry_run else "added {} to"
            words = (verb if key.fingerprint in added else "{} is already in").format(key.fingerprint)
            click.echo(printable(f"{node['name']}: {words} {path}"))
    if as_json:
        print_json(rows)
    return int(any([row["error"] for row in rows]))
