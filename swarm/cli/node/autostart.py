"""Having the node of this machine started by itself: service install, remove."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

import click

from swarm.cli.shared import home_option, json_option, own_home, print_json, print_outcome

if TYPE_CHECKING:
    from swarm.home.directory import Home
    from swarm.home.launch import Started
    from swarm.home.supervisors import Supervisor

name_option = click.option(
    "--name", default="", metavar="NAME", help="Service name, needed only if one user runs several nodes."
)
system_option = click.option(
    "--system", "is_system", is_flag=True, help="Use a system unit, which needs no login. Calls sudo."
)


@click.command("install")
@name_option
@system_option
@click.option("--user", default="", metavar="NAME", help="With --system: the account (default: the home's).")
@click.option("--print", "is_print", is_flag=True, help="Print the service files without installing them.")
@home_option
@json_option
def install_command(
    name: str, is_system: bool, user: str, is_print: bool, home: Path | None, as_json: bool
) -> None:
    """Start this node at boot and restart it if it crashes.

    Installs a systemd unit or a launchd agent with your present PATH, or a termux-services entry with a wake
    lock on a phone. The node uses the options of the last `swarm join`. If it is running, it is restarted.
    """
    from swarm.core.errors import ConfigError
    from swarm.home.launch import check_can_run_nodes
    from swarm.home.supervisors import account_for, find_supervisor

    check_can_run_nodes()
    if user and not is_system:
        raise click.UsageError(f"--user {user} needs --system")
    place = own_home(home)
    supervisor = find_supervisor(name, place, os.environ, account_for(place, user) if is_system else "")
    files = {str(path): text for path, text in supervisor.files().items()}
    if is_print:
        if as_json:
            print_json(files)
        else:
            click.echo("\n".join([f"# {path}\n{text}" for path, text in files.items()]), nl=False)
        return
    if not place.mesh.exists():
        cure = ", or leave out sudo" if "SUDO_USER" in os.environ else ""
        raise ConfigError(f"the node in {place.root} has no mesh yet; start it once with `swarm join`{cure}")
    supervisor.write()
    ready = start_service(supervisor, place)
    print_outcome(
        as_json,
        {**ready, "files": list(files)},
        f"node {ready['name']} is ready at {ready['host']}:{ready['port']}\n{supervisor.advice()}",
    )


@click.command("remove")
@name_option
@system_option
@home_option
@json_option
def remove_command(name: str, is_system: bool, home: Path | None, as_json: bool) -> None:
    """Stop this node and no longer start it at boot. Its home directory is kept."""
    from swarm.core.errors import ConfigError
    from swarm.home.supervisors import find_supervisor

    supervisor = find_supervisor(name, own_home(home), os.environ, "root" if is_system else "")
    files = [str(path) for path in supervisor.files()]
    if not supervisor.is_installed():
        cure = "" if is_system else "; for a system unit, add --system"
        raise ConfigError(f"no such service is installed: {files[0]} does not exist{cure}")
    supervisor.remove()
    print_outcome(
        as_json,
        {"removed": files},
        "the node has stopped and no longer starts at boot; `swarm join` starts it",
    )


def start_service(supervisor: Supervisor, home: Home) -> dict[str, object]:
    """Let an installed service take over the node, and return what that says of itself when it is ready.

    Raises:
        StartFailed: it is not in time.
        SwarmError: the service cannot be started.
    """
    from swarm.home.directory import running_pid
    from swarm.home.launch import stop_daemon, wait_ready

    if running_pid(home) is not None:
        stop_daemon(home)
    supervisor.start()
    return wait_ready(home)


def hand_over(supervisor: Supervisor, started: Started) -> None:
    """Move a node that was started by hand into its service, and update `started`.

    Raises:
        SwarmError: the service cannot be started; the node then runs without it.
    """
    from swarm.home.directory import running_pid
    from swarm.home.launch import ready_of, start_daemon
    from swarm.home.options import DaemonOptions

    try:
        start_service(supervisor, started.home)
    finally:
        if running_pid(started.home) is None:
            start_daemon(DaemonOptions(home=started.home.root))
        started.ready.update(ready_of(started.home) or {})
