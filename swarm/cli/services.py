"""Services that this node publishes: service publish, unpublish, list, info, permanent, reload.

The node as a service of its own machine is in `swarm.cli.node.autostart`.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, ClassVar

import click

from swarm.cli.fleet.lasting import ps_command, refresh_command, run_command, stop_command
from swarm.cli.help_sections import SectionedGroup
from swarm.cli.node.autostart import install_command, remove_command
from swarm.cli.shared import ask_own, complain, home_option, json_option, print_json, print_outcome
from swarm.cli.tables import print_table, wide_option
from swarm.cli.text import printable
from swarm.core.errors import ConnectFailed

group_option = click.option(
    "--group", multiple=True, metavar="GROUP", help="Apply to this multicast group only. Repeatable."
)


class _ServiceGroup(SectionedGroup):
    sections: ClassVar = {
        "Keep a command running on the mesh": "run ps refresh stop",
        "Announce what this node offers": "publish unpublish list info permanent reload",
        "Start this node at boot": "install remove",
    }


@click.group("service", cls=_ServiceGroup)
def service_command() -> None:
    """Keep commands running, announce services, or start this node at boot.

    Any node can find a running or announced service with `swarm nodes --service NAME`.
    """


for _command in (install_command, remove_command, run_command, ps_command, refresh_command, stop_command):
    service_command.add_command(_command)


@service_command.command("publish")
@click.argument("identity", metavar="ID")
@click.option("--param", multiple=True, metavar="K=V", help="Service parameter. Repeatable.")
@group_option
@click.option("--permanent", is_flag=True, help="Write a service file so that the service survives restarts.")
@click.option(
    "--user/--root",
    "is_user",
    default=True,
    help="Publish as a user service named user:ID (default), or as a system service.",
)
@home_option
@json_option
def publish_command(
    identity: str,
    param: tuple[str, ...],
    group: tuple[str, ...],
    permanent: bool,
    is_user: bool,
    home: Path | None,
    as_json: bool,
) -> None:
    """Publish the service ID until this node stops.

    Parameter values that are JSON numbers or booleans keep that type (port=80). Put a value in JSON quotes to
    make it a string.
    """
    from swarm import services

    params = parse_params(param)
    name = services.publish_service(identity, params, group, permanent, not is_user, home=home)
    print_outcome(
        as_json, {"name": name}, f"{name} is published; others find it with `swarm nodes --service {name}`"
    )


@service_command.command("unpublish")
@click.argument("name")
@group_option
@click.option("--delete-file", is_flag=True, help="Also delete its service file.")
@home_option
@json_option
def unpublish_command(
    name: str, group: tuple[str, ...], delete_file: bool, home: Path | None, as_json: bool
) -> None:
    """Stop publishing the service NAME. If it has a file, it returns at the next reload or restart."""
    from swarm import services

    services.unpublish_service(name, group, delete_file, home=home)
    print_outcome(as_json, {"name": name}, f"{name} is no longer published")


@service_command.command("list")
@click.argument("node", required=False)
@wide_option
@home_option
@json_option
def list_command(node: str | None, wide: bool, home: Path | None, as_json: bool) -> None:
    """List the services of this node, or of NODE (a name, ID or address)."""
    if node is None:
        rows = ask_own("services.list", {}, home)
        if as_json:
            print_json(rows)
            return
        print_table(
            ("name", "parameters", "groups", "file"),
            [(row["name"], params_text(row["params"]), " ".join(row["groups"]), row["file"]) for row in rows],
            drop=("file", "groups", "parameters"),
            wide=wide,
        )
        return
    from swarm import services

    names = services.services(node, home=home)
    if as_json:
        print_json(names)
    else:
        for name in names:
            click.echo(printable(name))


@service_command.command("info")
@click.argument("name")
@home_option
@json_option
def info_command(name: str, home: Path | None, as_json: bool) -> None:
    """Show the details of this node's service NAME."""
    from swarm import services

    value = services.service_info(name, home=home)
    if as_json:
        print_json(value)
        return
    for key in ("name", "published", "permanent", "disabled", "file"):
        click.echo(f"{key:10}{printable(_plain(value[key]))}")
    click.echo(f"groups    {' '.join(value['groups']) or 'all'}")
    for key, item in sorted(value["params"].items()):
        click.echo(printable(f"  {key} = {_plain(item)}"))


@service_command.command("permanent")
@click.argument("name")
@click.option(
    "--off", is_flag=True, help="Delete the service file; the service stays published until the node stops."
)
@home_option
@json_option
def permanent_command(name: str, off: bool, home: Path | None, as_json: bool) -> None:
    """Write a service file for NAME so that the service survives restarts."""
    from swarm import services

    services.set_permanent(name, not off, home=home)
    print_outcome(
        as_json,
        {"name": name, "permanent": not off},
        f"{name} {'is published until this node stops' if off else 'is permanent'}",
    )


@service_command.command("reload")
@home_option
@json_option
def reload_command(home: Path | None, as_json: bool) -> None:
    """Reload all service files, including those of unpublished services."""
    answer = ask_own("services.reload", {}, home)
    for path, reason in answer.get("skipped", {}).items():
        complain(f"skipped {path}: {reason}")
    print_outcome(
        as_json, {"published": answer["published"]}, f"{answer['published']} services are published"
    )


def parse_params(texts: tuple[str, ...]) -> dict[str, Any]:
    """Return the parameters of ``k=v`` texts: JSON scalars where a value is one, else texts.

    Raises:
        UsageError: one has no ``=``.
    """
    params: dict[str, Any] = {}
    for text in texts:
        key, equals, value = text.partition("=")
        if not equals or not key:
            raise click.UsageError(f"--param {text!r} is not of the form key=value")
        try:
            found = json.loads(value)
        except ValueError:
            found = value
        params[key] = value if isinstance(found, (dict, list)) else found
    return params


def params_text(params: dict[str, Any]) -> str:
    """Return parameters as :func:`parse_params` reads them."""
    return " ".join([f"{key}={_plain(value)}" for key, value in sorted(params.items())])


def with_service(
    rows: list[dict[str, Any]], service: str, param: tuple[str, ...], group: str, home: Path | None, mesh: str
) -> list[dict[str, Any]]:
    """Return the rows of `swarm nodes` whose nodes publish a service.

    Raises:
        BadService: the name, a parameter or the group cannot be.
        SwarmError: nobody answers.
    """
    from swarm import services
    from swarm.registry.wishes import wish_of

    params = parse_params(param)
    args = {"service": service, "params": params, "group": group, "details": bool(params or group)}
    wish_of(args)
    try:
        if mesh:
            raise ConnectFailed("another mesh is meant")
        found = ask_own("services.find", args, home)
    except ConnectFailed:
        found = services.ask_mesh("services.find", args, home, mesh)
    params_of = {row["id"]: row["params"] for row in found}
    return [{**row, "params": params_of[row["id"]]} for row in rows if row.get("id") in params_of]


def _plain(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value)
