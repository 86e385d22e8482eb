"""What `swarm join --lend` asks and tells the owner of the computer."""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import sys
from dataclasses import replace
from pathlib import Path
from typing import Final

import click

from swarm.cli.node.autostart import hand_over
from swarm.cli.shared import complain, size_text
from swarm.core.errors import ConfigError, SwarmError
from swarm.daemon.config.config_file import settings_in
from swarm.exec.isolation import sandbox
from swarm.exec.isolation.limits import ISOLATED, LIMITED
from swarm.home.directory import Home, default_home, write_private
from swarm.home.launch import Started
from swarm.home.options import DaemonOptions
from swarm.home.supervisors import find_supervisor, supervisor_of
from swarm.provision.installer import own_prefix
from swarm.provision.removal import command_of

DISPOSABLE: Final = "made-for-lending"
"""A file in a home that held nothing before it was lent, so that `swarm uninstall` need not ask."""


def with_consent(options: DaemonOptions) -> DaemonOptions:
    """Return the options with the sandbox that the owner has agreed to, and mark a new home.

    Raises:
        ConfigError: tasks cannot be isolated here, and the owner did not accept that.
        StorageError: the home cannot be written.
    """
    level = options.sandbox or ISOLATED
    if not options.sandbox and (reason := sandbox.why_not_isolated(is_lent=True)):
        complain(
            f"this computer cannot isolate work: {reason}. Anyone in the mesh could read, change and delete "
            "your files"
        )
        if not agrees("Lend it anyway?"):
            raise ConfigError(
                "this computer has not joined; to lend it without isolation, add --sandbox limits"
            )
        level = LIMITED
    home = Home(options.home)
    if not any(path != home.config for path in home.root.glob("*")):
        home.create()
        write_private(
            home.root / DISPOSABLE, "`swarm uninstall` deletes this folder with all that is in it.\n"
        )
    return replace(options, sandbox=level)


def agrees(question: str) -> bool:
    """Ask on standard error; anything but a yes is a no, as is the end of the input."""
    click.echo(f"{question} [y/N] ", nl=False, err=True)
    answer = b""
    with contextlib.suppress(OSError):  # as under nohup
        answer = sys.stdin.buffer.readline() if sys.stdin else b""
    if not (answer and sys.stdin.isatty()):
        click.echo(err=True)
    return answer.strip().lower() in (b"y", b"yes")


def start_at_login(started: Started) -> bool:
    """Hand a running node to a service of the user, and return whether that worked; it runs either way."""
    home = started.home
    try:
        supervisor = supervisor_of(home) or find_supervisor("", home, os.environ)
        if supervisor.is_installed() and not supervisor.serves_home():  # that of another node of this user
            supervisor = find_supervisor(f"lent-{started.ready['id'][:8]}", home, os.environ)
        supervisor.write()
        hand_over(supervisor, started)
    except SwarmError as error:
        complain(f"the node runs, but will not start at login: {error}")
        return False
    return True


def print_terms(options: DaemonOptions, starts_at_login: bool, to_stderr: bool) -> None:
    """Say in three lines what a lent node allows, by its real settings, and how to end that."""
    home = Home(options.home)
    settings = settings_in(home, options)
    is_isolated = settings.limits.sandbox == ISOLATED
    if is_isolated and not settings.limits.has_namespaces:
        complain(
            "this system forbids user namespaces, so work can still change the permissions and dates of your "
            "files, and use /dev/shm; see docs/operations/lending.md"
        )
    if is_isolated and os.geteuid() == 0:
        complain("work on a node of root can read all of /etc; lend from an ordinary account instead")
    files = (
        "Work here cannot read, write or delete your files or the mesh's secret"
        if is_isolated
        else "Work here is NOT isolated: it can read, write and delete your files and the mesh's secret"
    )
    habits = ["yields to you"]
    habits += [] if settings.policy.battery else ["rests on battery"]
    habits += ["starts at login"] if starts_at_login else []
    swarm = _own_command()
    place = "" if home.root == default_home() else f" --home {shlex.quote(str(home.root.absolute()))}"
    click.echo(
        f"{files}. It can use your network, and every member can submit work to the others.\n"
        f"The node {', '.join(habits)} and keeps at most {size_text(settings.store_bytes_max)} on disk.\n"
        f"Pause it with `{swarm} pause{place}`, and remove it with `{swarm} uninstall{place}`.",
        err=to_stderr,
    )


def _own_command() -> str:
    """Return what the owner types to run this installation."""
    prefix = own_prefix()
    path = (command_of(prefix) if prefix else None) or Path(sys.executable).with_name("swarm")
    if shutil.which("swarm") == str(path):
        return "swarm"
    return shlex.join([str(path)] if path.exists() else [sys.executable, "-m", "swarm"])
