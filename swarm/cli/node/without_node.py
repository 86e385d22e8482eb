"""Owning a mesh from a computer that runs no node. Its login holds the mesh's secret."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from swarm.cli.shared import ask_own, connect, is_given, own_home, print_json

if TYPE_CHECKING:
    from swarm.home.directory import Home
    from swarm.net.security.invitation import Invitation

HOW_TO_ADD: Final = "This created the mesh. To add another machine, run:\n\n  swarm invite --install\n"
_WITHOUT_NODE: Final = ("invitation", "home", "as_json", "no_node", "new", "name")
"""The options of `swarm join` that need no node. With --name, one command suits all laptops."""


def owners_login(home: Home) -> Invitation | None:
    """Return the login of a home that has no node, if it holds the mesh's secret."""
    if home.mesh.exists() or not home.login.exists():
        return None
    from swarm.client.connection.locate import read_login

    login = read_login(home)
    return None if login.is_client else login


def join_without_node(invitation: str, is_new: bool, home: Path | None, as_json: bool) -> None:
    """Create a mesh, or take that of an invitation, and keep it as this computer's login.

    Raises:
        ConfigError: the invitation is faulty, or the home already has a mesh.
        StorageError: the home cannot be written.
    """
    from swarm.client.connection.locate import keep_login, read_login
    from swarm.core.errors import ConfigError
    from swarm.home.mesh_file import choose_mesh

    _refuse_options_of_nodes()
    place = own_home(home)
    is_founded = is_new and not invitation
    if place.mesh.exists():
        raise ConfigError(f"{place.root} is the home of a node; leave out --no-node, or name another --home")
    if is_founded and place.login.exists():
        raise ConfigError(
            f"this computer already uses mesh {read_login(place).mesh!r}, and --new creates another: "
            f"name another --home, or remove {place.login} to give up that mesh"
        )
    if is_founded:
        invitation = choose_mesh(place, "", found_new=True).invitation.to_text()
    if not invitation and not place.login.exists():
        raise ConfigError("name the mesh: --new creates one, and an INVITATION selects one that exists")
    login = keep_login(invitation, home) if invitation else read_login(place)
    if as_json:
        secret = {"invitation": invitation} if is_founded else {}
        print_json({"mesh": login.mesh, "founded": is_founded, "node": False, **secret})
        return
    click.echo(f"this computer submits to mesh {login.mesh}, and runs no node itself")
    if is_founded:
        click.echo(f"\n{HOW_TO_ADD}")


def _refuse_options_of_nodes() -> None:
    for option in click.get_current_context().command.params:
        if is_given(str(option.name)) and option.name not in _WITHOUT_NODE:
            raise click.UsageError(
                f"{option.opts[0]} is for a node, and this computer runs none (on Windows, a node needs WSL)"
            )


def new_invitation(home: Path | None, for_client: bool = False) -> str:
    """Return an invitation to the mesh of a home, from its node or from its login.

    Raises:
        ConnectFailed: the node does not run, or the mesh has replaced the login's key.
        NotAllowed: the login is a client's.
    """
    place = own_home(home)
    if place.mesh.exists() or not place.login.exists():
        return str(ask_own("invite", {"client": for_client}, home)["invitation"])
    from swarm.client.connection.locate import find_reach
    from swarm.core.errors import ConnectFailed
    from swarm.home.mesh_file import NotAllowed
    from swarm.net.dial import KeyRetired

    login = owners_login(place)
    if login is None:
        raise NotAllowed("this computer has a client's invitation, which cannot invite; ask the mesh's owner")
    try:
        connect(home, login.to_text(), "swarm invite").close()  # this remembers where the nodes are now
    except KeyRetired:
        raise
    except ConnectFailed:
        pass  # it may have no node yet
    known = find_reach(mesh=login.placed([]).to_text(), home=home).addresses
    placed = login.placed(list(dict.fromkeys([*known, *login.addresses])))
    return (placed.for_client() if for_client else placed).to_text()
