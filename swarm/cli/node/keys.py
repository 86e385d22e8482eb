"""The key of the mesh: what there is, and going over to a new one."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Final

import click

from swarm.cli.deploy.install_key import install_command
from swarm.cli.node.daemons import Daemon, own_daemon, remote_daemon
from swarm.cli.node.sign_with import sign_with_command
from swarm.cli.node.without_node import owners_login
from swarm.cli.shared import ask, home_option, json_option, own_home, print_json
from swarm.cli.tables import print_table
from swarm.cli.text import absent_text
from swarm.client.management.queries import ENDED

WAIT_S: Final = 900.0
_POLL_S: Final = 0.5
_LEADER_WAIT_S: Final = 5.0
_TITLES: Final = ("job", "kind", "name", "submitter")


@click.group("key")
def key_command() -> None:
    """Manage mesh keys, signing keys and SSH keys.

    The mesh key encrypts all traffic between nodes, and anyone who has it can join. Rotating it revokes all
    earlier invitations.
    """


key_command.add_command(install_command)
key_command.add_command(sign_with_command)


@key_command.command("list")
@home_option
@json_option
def list_command(home: Path | None, as_json: bool) -> None:
    """List this node's keys, with the number of nodes that hold and use each."""
    said = _key_holder(home, ()).ask("key_list", {})
    if as_json:
        print_json(said)
        return
    rows = [
        [
            key["fingerprint"],
            key["state"],
            key["number"],
            f"{key['holders']} of {key['members']}",
            f"{key['switched']} of {key['members']}",
        ]
        for key in said["keys"]
    ]
    print_table(["KEY", "STATE", "NUMBER", "KNOWN TO", "USED BY"], rows)
    if said["rotating"]:
        click.echo("a rotation is under way")


@key_command.command("rotate")
@click.option(
    "--without",
    multiple=True,
    metavar="NODE",
    help="Remove this device, online or not, given by name, ID or ID prefix. Repeatable.",
)
@click.option("--detach", is_flag=True, help="Do not wait for all nodes to switch.")
@home_option
@json_option
def rotate_command(without: tuple[str, ...], detach: bool, home: Path | None, as_json: bool) -> None:
    """Replace the mesh key without interrupting jobs.

    The new key is distributed to all nodes, they switch to it, and the old key is retired. Earlier node and
    client invitations stop working. The absent devices are named: they get the key if they return within 30
    days and at most two rotations.

    Jobs, services and schedules of former clients keep running, so all that still run are listed.
    """
    node = _key_holder(home, without)
    running = _running(home, None)  # in case the leader is expelled, and there is none to ask afterwards
    started = node.ask("key_rotate", {"without": list(without)})
    if not node.is_local:
        from swarm.client.connection.locate import keep_login, read_login
        from swarm.net.security.invitation import Invitation

        addresses = read_login(own_home(home)).addresses
        keep_login(Invitation.from_text(started.pop("invitation")).placed(addresses).to_text(), home)
    said = node.ask("key_list", {})
    give_up = time.monotonic() + WAIT_S
    while not detach and said["rotating"] and time.monotonic() < give_up:
        time.sleep(_POLL_S)  # a daemon answers questions and tells nothing by itself
        said = node.ask("key_list", {})
    newest = said["keys"][0]
    running = running if detach else _running(home, running)
    if as_json:
        print_json({**started, **said, "running": running})
        return
    if said["rotating"]:
        click.echo(f"the mesh is switching to key {started['fingerprint']}; see `swarm key list`")
    else:
        click.echo(f"the mesh has switched to key {newest['fingerprint']}")
        click.echo("Earlier invitations no longer work; `swarm invite` prints a new one.")
    click.echo("Each client must run `swarm login` again, with an invitation from `swarm invite --client`.")
    if absent := said.get("absent"):
        click.echo("\nThese devices are absent, and get the new key when they return:")
        for row in absent:
            click.echo(f"  {absent_text(row)}")
        click.echo("Remove any that is no longer yours with `swarm key rotate --without NAME`.")
    if running is None:
        click.echo("No leader answered; see `swarm jobs` and `swarm actors` for what clients left running.")
    elif running:
        click.echo("\nThese keep running, and can still use the mesh:")
        print_table(_TITLES, [[row[title] for title in _TITLES] for row in running])
        click.echo(
            "Stop those of a client that you no longer trust with `swarm cancel JOB`, and rotate again."
        )


def _key_holder(home: Path | None, without: tuple[str, ...]) -> Daemon:
    """Return this machine's daemon or, for an owner without a node, that of a node that stays."""
    from swarm.client.node_rows import feature_level, is_present
    from swarm.core.errors import ConnectFailed

    if owners_login(own_home(home)) is None:
        return own_daemon(home)
    rows = [
        row
        for row in ask("nodes", {"absent": True}, home, "")
        if is_present(row)
        and not any(row["name"] == text or row["id"].startswith(text.lower()) for text in without)
    ]
    if not rows:
        raise ConnectFailed("no node that stays in the mesh is running; start one, and repeat this")
    return remote_daemon(max(rows, key=feature_level), home, "")


def _running(home: Path | None, default: list[dict[str, str]] | None) -> list[dict[str, str]] | None:
    """Return the jobs, services, schedules and actors that have not ended; `default` without a leader."""
    from swarm.client.views.scripts import folded
    from swarm.core.errors import SwarmError
    from swarm.wire.processes import LIST, LIVING, LOST

    try:
        jobs, processes = [ask(op, {}, home, "", _LEADER_WAIT_S) for op in ("jobs", LIST)]
    except SwarmError:
        return default
    submitters = {row["job"]: row["submitter"] for row in jobs}
    found = {row["job"]: ("job", row["name"]) for row in folded(jobs) if row["state"] not in ENDED}
    for row in processes:
        if row["state"] in (*LIVING, LOST):
            found[row["pid"]] = (row["namespace"] or row["kind"], row["name"] or row["class"])
    return [
        {"job": job, "kind": kind, "name": name, "submitter": submitters.get(job, "")}
        for job, (kind, name) in found.items()
    ]
