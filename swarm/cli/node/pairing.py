"""Pairing: waiting to be let in (`swarm join`), and letting somebody in (`swarm admit`)."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.node.without_node import new_invitation, owners_login
from swarm.cli.shared import (
    ask_own,
    complain,
    home_option,
    json_option,
    own_home,
    print_json,
    print_outcome,
    words_argument,
)
from swarm.cli.tables import print_table

if TYPE_CHECKING:
    from swarm.core.ids import Address
    from swarm.home.options import DaemonOptions

ADMIT_TIMEOUT_S: Final = 120.0


@click.command("admit")
@words_argument("code")
@click.option("--peer", metavar="HOST[:PORT]", help="Address of the device, if multicast does not reach it.")
@home_option
@json_option
def admit_command(code: str, peer: str | None, home: Path | None, as_json: bool) -> None:
    """Admit the device that shows the pairing code CODE.

    A device shows a code when it runs `swarm join` without an invitation. Without CODE, list the devices
    waiting nearby.
    """
    place = _place(peer) if peer else None
    has_node = owners_login(own_home(home)) is None
    if not code:
        waiting = ask_own("waiting", {}, home) if has_node else _admit_without_node("", None, home)
        if as_json:
            print_json(waiting)
        elif waiting:
            rows = [[device["name"], f"{device['plate']}-…", device["host"]] for device in waiting]
            print_table(["DEVICE", "CODE", "HOST"], rows)
        else:
            click.echo("no device is waiting nearby")
        return
    args: dict[str, Any] = {"code": code}
    if place:
        args["host"], args["port"] = place
    admitted = (
        ask_own("admit", args, home, ADMIT_TIMEOUT_S) if has_node else _admit_without_node(code, place, home)
    )
    print_outcome(
        as_json, admitted, f"{admitted['name']} at {admitted['host']} is admitted to mesh {admitted['mesh']}"
    )


def _admit_without_node(code: str, place: Address | None, home: Path | None) -> Any:
    """Answer as a node would: with the admitted device, or without a code with those that wait."""
    import trio

    from swarm.client.connection.engine import single_error
    from swarm.daemon.discovery.pairing_client import CALL_INTERVAL_S
    from swarm.daemon.discovery.pairing_server import Admission
    from swarm.home.logs import Log
    from swarm.net.security.identity import NodeKey
    from swarm.net.security.invitation import Invitation
    from swarm.net.security.pairing import Code
    from swarm.net.sockets import open_sockets
    from swarm.net.udp import UdpEndpoint

    typed = Code.from_text(code) if code else None
    invitation = Invitation.from_text(new_invitation(home))

    def ignore(*_: object) -> None:
        """No device needs an answer to its call, and no keyring is kept here."""

    async def listen() -> object:
        admission = Admission(NodeKey.generate(), lambda: invitation, ignore, ignore, Log(None))
        endpoint = UdpEndpoint(sockets, admission.on_datagram, ignore, use_multicast=place is None)
        async with trio.open_nursery() as nursery:
            await nursery.start(endpoint.run)
            if typed is None:
                await trio.sleep(CALL_INTERVAL_S + 1)
            answer = admission.waiting() if typed is None else await admission.admit(typed, place)
            nursery.cancel_scope.cancel()
        return answer

    with contextlib.closing(open_sockets(0)) as sockets:
        try:
            return trio.run(listen)
        except BaseExceptionGroup as raised:
            raise single_error(raised) from None


def wait_for_admission(options: DaemonOptions, timeout_s: float, as_json: bool, first_code: str = "") -> str:
    """Show a code, by default a random one, wait until a member lets this device in; return the invitation.

    Raises:
        SwarmError: nobody did in time, or the home or the port cannot be used.
    """
    import trio

    from swarm.core.ids import short
    from swarm.daemon.config.config_file import settings_in
    from swarm.daemon.discovery.pairing_client import Waiting
    from swarm.net.security.identity import NodeKey
    from swarm.net.security.pairing import Code

    home = own_home(options.home)
    home.create()
    settings = settings_in(home, options)

    def show(code: Code, addresses: list[Address]) -> None:
        host, port = addresses[0]
        if as_json:
            print_json({"code": code.to_text(), "host": host, "port": port, "timeout_s": timeout_s})
            return
        click.echo(
            f"On any node of the mesh that this device should join, run:\n\n  swarm admit {code.to_text()}\n"
        )
        click.echo(f"The code is good for one attempt. Waiting at {host}:{port}; Ctrl-C ends it.")

    waiting = Waiting(
        NodeKey.load_or_create(home.root),
        settings.name,
        show,
        complain,
        port=settings.port,
        listen=settings.listen,
        use_multicast=settings.use_multicast,
        interfaces=settings.interfaces,
        code=Code.from_text(first_code) if first_code else None,
    )
    invitation = trio.run(waiting.wait, timeout_s)
    if not as_json:
        click.echo(f"Admitted to mesh {invitation.mesh} by node {short(waiting.member)}.")
    return invitation.to_text()


def is_mesh_near(options: DaemonOptions) -> bool:
    """Return whether a start with these options should ask to be admitted: no mesh is named, one is heard."""
    import trio

    from swarm.daemon.discovery.pairing_client import hosts_nearby

    home = own_home(options.home)
    if options.invitation or options.new or options.no_multicast or home.mesh.exists():
        return False
    return bool(trio.run(hosts_nearby, options.interface))


def _place(text: str) -> Address:
    from swarm.client.connection.locate import parse_address
    from swarm.net.sockets import PORT

    has_port = text.rpartition("]")[2].count(":") == 1
    if not has_port and text.count(":") > 1 and not text.startswith("["):
        return (text, PORT)  # an IPv6 address as it is
    return parse_address(text if has_port else f"{text}:{PORT}")
