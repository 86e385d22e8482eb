"""`swarm nodes`: the members of the mesh."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from swarm.cli.shared import (
    ask,
    json_option,
    mesh_options,
    print_json,
    size_text,
)
from swarm.cli.status.machines import battery_text, heat_text, known_text, resources_text
from swarm.cli.tables import print_table, wide_option

_DETAILS = ("tags", "network", "heat", "arch", "python", "speed")
"""The columns that go first in a narrow terminal."""


@click.command(
    "nodes",
    epilog="""\b
for host in $(swarm nodes --sh); do ssh $host uptime; done
mpirun --hostfile <(swarm nodes --mpi) ./program
swarm nodes --ansible > inventory.json
swarm nodes --service ana:web --param port=8080 --sh
""",
)
@click.option("--sh", "as_sh", is_flag=True, help="Print the addresses of live nodes, separated by spaces.")
@click.option("--mpi", "as_mpi", is_flag=True, help="Print an MPI hostfile of the live nodes.")
@click.option("--ansible", "as_ansible", is_flag=True, help="Print an Ansible inventory (JSON).")
@click.option("--service", metavar="NAME", default="", help="List only nodes that publish this service.")
@click.option(
    "--param",
    multiple=True,
    metavar="K=V",
    help="With --service: require this parameter. Repeatable.",
)
@click.option("--group", metavar="GROUP", default="", help="With --service: search this multicast group.")
@wide_option
@mesh_options
@json_option
def nodes_command(
    as_sh: bool,
    as_mpi: bool,
    as_ansible: bool,
    service: str,
    param: tuple[str, ...],
    group: str,
    wide: bool,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> None:
    """List the nodes of the mesh, or export the live ones for other tools."""
    if as_sh + as_mpi + as_ansible + as_json > 1:
        raise click.UsageError("--json, --sh, --mpi and --ansible exclude each other: give one")
    if (param or group) and not service:
        raise click.UsageError("--param and --group need --service")
    rows = ask("nodes", {}, home, mesh)
    if service:
        from swarm.cli.services import with_service

        rows = with_service(rows, service, param, group, home, mesh)
    if as_json:
        print_json(rows)
    elif as_sh or as_mpi or as_ansible:
        from swarm.cli.status import inventories

        made = inventories.hosts_of(rows)
        if as_ansible:
            print_json(inventories.ansible(made))
        else:
            click.echo(inventories.shell_words(made) if as_sh else inventories.mpi_hostfile(made))
    else:
        _print_nodes(rows, wide)


def _print_nodes(rows: list[dict[str, Any]], wide: bool) -> None:
    titles = (
        "name",
        "id",
        "address",
        "state",
        "",
        "slots",
        "free",
        "speed",
        "load",
        "memory",
        "battery",
        "heat",
        "network",
        "python",
        "arch",
        "tags",
        "resources",
        "reason",
    )
    print_table(
        titles,
        [
            (
                row.get("name"),
                str(row.get("id", ""))[:8],
                row.get("address"),
                row.get("state"),
                "leader" if row.get("leader") else "",
                known_text(row.get("slots")),
                known_text(row.get("slots_free")),
                known_text(row.get("speed")),
                known_text(row.get("load")),
                size_text(row.get("memory")),
                battery_text(row),
                heat_text(row.get("temperature")),
                known_text(row.get("network")),
                row.get("python"),
                row.get("arch"),
                " ".join([str(tag) for tag in row.get("tags") or []]),
                resources_text(row),
                row.get("reason"),
            )
            for row in rows
        ],
        drop=(*_DETAILS, "resources", "battery", "memory", "load", "id", "reason", "free", "slots"),
        prose="reason",
        wide=wide,
    )
