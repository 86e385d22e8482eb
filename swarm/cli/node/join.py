"""Becoming a node or a client: join, up, login, invite."""

from __future__ import annotations

import signal
import sys
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

import click

from swarm.cli.help_sections import SectionedCommand
from swarm.cli.node.provisioning import (
    consent_option,
    print_install_line,
    python_option,
    sandbox_option,
    wheel_options,
)
from swarm.cli.node.without_node import HOW_TO_ADD, join_without_node, new_invitation, owners_login
from swarm.cli.shared import (
    Duration,
    ask,
    ask_own,
    complain,
    home_option,
    is_given,
    json_option,
    own_home,
    print_json,
    print_outcome,
    size_option,
    words_argument,
)

if TYPE_CHECKING:
    from swarm.home.directory import Home
    from swarm.home.launch import Started
    from swarm.home.options import DaemonOptions

MEETING_S = 3.0
"""How long `swarm join INVITATION` waits for another node of the mesh before it says that none answers."""
MEETING_PAUSE_S = 0.1


class _JoinCommand(SectionedCommand):
    first_section = "Which mesh"
    sections: ClassVar = {
        "What the node offers": "--no-node --name --cores --memory --disk --keep --tag --resource",
        "What others may do": "--lend --no-service --sandbox --allow-upgrades",
        "Network": "--peer --port --listen --interface --no-multicast --scan --preset --services --marcopolo",
        "General": "--restart --home --json --foreground --log-json --ready-file --record --help",
    }


@click.command("join", cls=_JoinCommand)
@words_argument("invitation")
@home_option
@json_option
@click.option("--pair", is_flag=True, help="Show a pairing code even if no mesh is discovered nearby.")
@click.option("--code", default="", help="With --pair: the first code to wait with (default: a random one).")
@click.option(
    "--wait",
    type=Duration(3600),
    default=600.0,
    show_default=True,
    help="How long to wait for admission. With 0, exit with code 4 if a mesh is nearby.",
)
@click.option(
    "--quorum",
    metavar="KIND",
    help="With --new: `available` (default) keeps working in every partition; `strict` schedules tasks "
    "only where a majority of the voters is reachable.",
)
@click.option("--new", is_flag=True, help="Create a new mesh even if one is discovered nearby.")
@click.option(
    "--no-node", is_flag=True, help="Own the mesh and submit to it, but run no node here (always on Windows)."
)
@click.option(
    "--lend",
    is_flag=True,
    help="Lend this computer: keep work away from your files, rest on battery, and start at login.",
)
@click.option("--no-service", is_flag=True, help="Run outside the node's service; with --lend, install none.")
@consent_option
@click.option("--name", help="Node name (default: the hostname).")
@click.option(
    "--port", type=click.IntRange(1, 65535), help="TCP and UDP port (default: 7117 or the next free one)."
)
@click.option("--listen", metavar="HOST", help="Address to listen on (default: all).")
@click.option("--peer", multiple=True, metavar="HOST:PORT", help="Address of a node to contact. Repeatable.")
@click.option("--no-multicast", is_flag=True, help="Disable multicast discovery.")
@click.option("--scan", is_flag=True, help="Also probe every host in the local /24 (private networks only).")
@click.option(
    "--interface", multiple=True, metavar="NAME", help="Network interface for discovery. Repeatable."
)
@click.option(
    "--preset",
    metavar="NAME",
    help="Timeout preset: lan (default), local, wan or phone.",
)
@click.option(
    "--cores",
    metavar="N",
    help="CPU cores to offer (default: all, but at most one per 384 MiB of memory; one on a phone).",
)
@size_option("--memory", "Memory to offer, e.g. 2G (GB) or 2Gi (GiB).")
@size_option("--disk", "Disk space for stored objects, e.g. 20G or 10%.")
@click.option("--keep", metavar="DURATION", help="How long to keep results and logs of jobs (default: 7d).")
@click.option("--tag", multiple=True, metavar="KEY[=VALUE]", help="Tag that tasks can require. Repeatable.")
@click.option(
    "--resource",
    multiple=True,
    metavar="NAME=UNITS",
    help="Resource that tasks can reserve, e.g. gpu=1 or gpio:17=1. Repeatable.",
)
@click.option(
    "--services", metavar="DIR", help="Directory of system-wide service files (default: /etc/swarm/services)."
)
@click.option("--marcopolo", is_flag=True, help="Also speak the MarcoPolo service discovery protocol.")
@click.option(
    "--sandbox",
    metavar="LEVEL",
    help="Task sandbox: none, limits (default) or isolated.",
)
@click.option(
    "--ready-file",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write this JSON file once the node is ready.",
)
@click.option(
    "--restart",
    is_flag=True,
    help="If the node is running, restart it with these options, inside its service.",
)
@click.option("--foreground", is_flag=True, help="Run in the foreground and log to standard error.")
@click.option("--log-json", is_flag=True, help="With --foreground: log JSON lines.")
@click.option(
    "--record", is_flag=True, help="Record every input in the home directory, for replay when debugging."
)
def join_command(
    invitation: str,
    home: Path | None,
    as_json: bool,
    peer: tuple[str, ...],
    pair: bool,
    code: str,
    wait: float,
    no_service: bool,
    no_node: bool,
    restart: bool,
    **settings: Any,
) -> None:
    """Start a node in the background and join the mesh of INVITATION.

    Without an invitation, the node rejoins its previous mesh. If it has none and discovers one nearby, it
    shows a pairing code and waits for `swarm admit CODE` on a member. Otherwise it creates a new mesh and
    prints the invitation.

    Options are remembered for the next start, unless swarm.toml in the home directory overrides them (e.g.
    `scan = false`). If `swarm service install` has made a service for the node, it runs there.
    """
    from swarm.home.directory import CAN_RUN_NODES
    from swarm.home.launch import run_in_foreground
    from swarm.home.options import DaemonOptions

    if no_node or not CAN_RUN_NODES:
        join_without_node(invitation, settings["new"], home, as_json)
        return
    if not (invitation or settings["new"] or pair) and owners_login(own_home(home)):
        invitation = new_invitation(home)
    for address in peer:
        from swarm.client.connection.locate import parse_address  # loads trio and cryptography

        parse_address(address)
    options = DaemonOptions(home=home, invitation=invitation, peer=peer, **settings)
    if restart and _restart(options, as_json):
        return
    if options.lend:
        from swarm.cli.node.lending import with_consent

        _lend(_paired(with_consent(options), pair, code, wait, as_json), wait, as_json, not no_service)
        return
    options = _paired(options, pair, code, wait, as_json)
    if options.foreground:
        run_in_foreground(options)
    started = _start(options, wait, as_json)
    _report(started if no_service else _in_service(started), invitation, as_json)


def _in_service(started: Started) -> Started:
    """Hand a node to its service, if it has one. By starting, it has checked and saved its options."""
    from swarm.cli.node.autostart import hand_over
    from swarm.core.errors import SwarmError
    from swarm.home.supervisors import supervisor_of

    if supervisor := supervisor_of(started.home):
        try:
            hand_over(supervisor, started)
        except SwarmError as error:
            raise SwarmError(
                f"the node runs outside its service, so nothing restarts it before the next boot: {error}"
            ) from None
    return started


def _restart(options: DaemonOptions, as_json: bool) -> bool:
    """Restart the running node with other options; return False if it is yet to be started."""
    from swarm.daemon.config.config_file import settings_in
    from swarm.home.launch import Started, StartFailed, restart_daemon, start_daemon, wait_ready
    from swarm.home.options import DaemonOptions

    if options.invitation or options.new or options.lend or options.foreground:
        raise click.UsageError(
            "--restart takes no invitation, --new, --lend or --foreground; run `swarm stop` first"
        )
    home = own_home(options.home)
    settings_in(home, options)  # a typo must not stop the node
    try:
        if not restart_daemon(options):
            return False
    except StartFailed:
        _in_service(start_daemon(DaemonOptions(home=home.root)))  # as it was
        raise
    _report(Started(home, wait_ready(home), ask_own("status", {}, home.root)["mesh"], False, ""), "", as_json)
    return True


def _lend(options: DaemonOptions, wait_s: float, as_json: bool, wants_service: bool) -> None:
    from swarm.cli.node.lending import print_terms, start_at_login
    from swarm.home.launch import run_in_foreground

    if options.foreground:
        print_terms(options, starts_at_login=False, to_stderr=True)
        run_in_foreground(options)
    started = _start(options, wait_s, as_json)
    starts_at_login = wants_service and start_at_login(started)
    _report(started, options.invitation, as_json)
    print_terms(options, starts_at_login, to_stderr=as_json)


def _report(started: Started, invitation: str, as_json: bool) -> None:
    from swarm.cli.node.host_warnings import host_warnings

    if started.damage:
        click.echo(f"swarm: {started.damage}", err=True)
    for warning in host_warnings(started.home):
        complain(warning)
    printed = (
        ask_own("invite", {"client": False}, started.home.root)["invitation"] if started.is_founded else ""
    )
    if as_json:
        founded = {"invitation": printed} if printed else {}
        print_json({**started.ready, "mesh": started.mesh, "founded": started.is_founded, **founded})
        return
    ready = started.ready
    click.echo(f"node {ready['name']} is ready in mesh {started.mesh} at {ready['host']}:{ready['port']}")
    if printed:
        click.echo(f"\n{HOW_TO_ADD}")
        click.echo(
            f"One that already has swarm joins with this; treat it like a password:\n\n  swarm join {printed}"
        )
    elif invitation and _names_nodes(invitation) and _is_alone(started.home):
        complain(
            f"no other node of mesh {started.mesh} answers yet; this one keeps looking. "
            "If one is running, check the invitation, or run `swarm doctor` to check the network"
        )


def _names_nodes(invitation: str) -> bool:
    """Return False for the invitation of a mesh's first node, which has nobody to meet."""
    from swarm.net.security.invitation import Invitation

    return bool(Invitation.from_text(invitation).addresses)


def _is_alone(home: Home) -> bool:
    """Return whether a node that has just started meets nobody of its mesh for `MEETING_S`."""
    from swarm.core.errors import SwarmError
    from swarm.home.api_client import call_local

    until = time.monotonic() + MEETING_S
    while True:
        try:
            if call_local(home, "status")["members"]["alive"] > 1:
                return False
        except SwarmError:
            return False  # it has stopped again: there are other things to say
        if time.monotonic() >= until:
            return True
        time.sleep(MEETING_PAUSE_S)  # a daemon answers questions and tells nothing by itself


def _paired(options: DaemonOptions, pair: bool, code: str, wait_s: float, as_json: bool) -> DaemonOptions:
    """Return options with the invitation of the mesh that admits this device, if it has to ask at once."""
    from dataclasses import replace

    from swarm.cli.node.pairing import is_mesh_near, wait_for_admission

    if code and not pair:
        raise click.UsageError("--code needs --pair")
    if pair and (options.invitation or options.new or own_home(options.home).mesh.exists()):
        raise click.UsageError("--pair is for a device without a mesh: leave out the invitation and --new")
    if pair or (options.foreground and wait_s > 0 and is_mesh_near(options)):
        return replace(options, invitation=wait_for_admission(options, wait_s, as_json, code))
    return options


def _start(options: DaemonOptions, wait_s: float, as_json: bool) -> Started:
    """Start a node; when it finds a mesh nearby that it was not told of, ask to be admitted to it."""
    from dataclasses import replace

    from swarm.cli.node.pairing import wait_for_admission
    from swarm.home.launch import StartFailed, start_daemon

    try:
        return start_daemon(options)
    except StartFailed as error:
        if not error.mesh_is_near or not wait_s:
            raise
    return start_daemon(replace(options, invitation=wait_for_admission(options, wait_s, as_json)))


@click.command("up")
@click.option("--nodes", type=click.IntRange(1, 64), default=2, show_default=True, help="Number of nodes.")
@click.option(
    "--cores",
    type=click.FloatRange(min=0, min_open=True),
    help="CPU cores per node (default: an equal share).",
)
@click.option("--tag", multiple=True, metavar="KEY[=VALUE]", help="Tag for every node. Repeatable.")
@json_option
def up_command(nodes: int, cores: float | None, tag: tuple[str, ...], as_json: bool) -> None:
    """Run a temporary mesh on this host until interrupted."""
    from swarm.client.local import LocalNodes

    ended = threading.Event()

    before = {
        number: signal.signal(number, lambda *_: ended.set()) for number in (signal.SIGINT, signal.SIGTERM)
    }
    local = LocalNodes(nodes, cores, tag)
    try:
        local.start()
        text = local.invitation.to_text()
        if as_json:
            print_json({"invitation": text, "mesh": local.invitation.mesh, "nodes": local.ready})
        elif not ended.is_set():
            click.echo(f"{nodes} nodes are up in mesh {local.invitation.mesh}; in another terminal:\n")
            click.echo(f"  export SWARM_MESH={text}\n  swarm nodes\n  swarm submit job.py\n")
            click.echo("Interrupt (Ctrl-C) to end it.")
        sys.stdout.flush()
        while not ended.wait(1.0):
            continue
    finally:
        local.stop()
        for number, handler in before.items():
            signal.signal(number, handler)
    raise KeyboardInterrupt


@click.command("login")
@words_argument("invitation", required=True)
@home_option
@json_option
def login_command(invitation: str, home: Path | None, as_json: bool) -> None:
    """Save INVITATION so that later commands use that mesh, without starting a node."""
    from swarm.client.connection.locate import keep_login

    kept = keep_login(invitation, home)
    print_outcome(
        as_json,
        {"mesh": kept.mesh, "client": kept.is_client},
        f"commands on this computer now talk to mesh {kept.mesh}",
    )


@click.command("invite")
@click.option(
    "--client", is_flag=True, help="Create a client invitation, which can submit jobs but not join."
)
@click.option("--qr", is_flag=True, help="Also print it as a QR code.")
@click.option("--install", is_flag=True, help="Print a line that installs swarm on a new machine and joins.")
@click.option(
    "--expires",
    type=Duration(7 * 86400, least_s=1),
    default=3600.0,
    help="With --install: how long the line works (default: 1h).",
)
@click.option("--listen", default="", metavar="HOST", help="With --install: this machine's address to use.")
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=0,
    help="With --install: TCP port (default: 7118 or the next free one).",
)
@click.option(
    "--lend",
    is_flag=True,
    help="With --install: for somebody else's computer, whose files work cannot reach.",
)
@click.option(
    "--prefetch", is_flag=True, help="With --install: download the wheels of all systems now, for --offline."
)
@wheel_options
@python_option
@consent_option
@sandbox_option
@home_option
@json_option
def invite_command(
    client: bool, qr: bool, install: bool, home: Path | None, as_json: bool, **serving: Any
) -> None:
    """Print an invitation to this computer's mesh.

    With --install, print a line to paste on a machine that has only Python. It installs swarm from this
    one, joins, and starts at boot. Until the line expires, a background process downloads the wheels that
    each machine needs, and reports on this terminal.

    Give invitations, including client invitations, only to people you trust. Unless every node joined with
    --sandbox isolated, tasks can read whatever the node's user can, including the mesh secret.
    """
    if install and (client or qr):
        raise click.UsageError(f"--install excludes {'--client' if client else '--qr'}")
    for name in () if install else serving:
        if is_given(name):
            raise click.UsageError(f"--{name.replace('_', '-')} needs --install")
    if serving["prefetch"] and serving["offline"]:
        raise click.UsageError("--prefetch downloads; leave out --offline")
    if serving["lend"] and serving["sandbox"] not in (None, "isolated"):
        raise click.UsageError(f"--lend isolates tasks; leave out --sandbox {serving['sandbox']}")
    text = new_invitation(home, client)
    if install:
        print_install_line(text, own_home(home).root, as_json, **serving)
        return
    exposed = _unisolated_nodes(home) if client else []
    if as_json:
        print_json({"invitation": text, "client": client, **({"not_isolated": exposed} if client else {})})
        return
    click.echo(text)
    if exposed:
        complain(
            f"this client's tasks could read the mesh's secret and act as the owner on {', '.join(exposed)}; "
            "to prevent that, run `swarm join --restart --sandbox isolated` there, "
            "or `--cores 0` on a Mac or phone"
        )
    if qr:
        try:
            import segno
        except ImportError:
            raise click.UsageError("--qr needs the package segno; install it, or copy the text") from None
        segno.make(text.upper()).terminal(compact=True)


def _unisolated_nodes(home: Path | None) -> list[str]:
    """Return the nodes that run tasks without isolation, also those that are away and may return."""
    from swarm.core.machines import ISOLATES

    nodes = ask("nodes", {}, home, "")
    return sorted([node["name"] for node in nodes if node["slots"] != 0 and not node.get(ISOLATES)])
