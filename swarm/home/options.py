"""What somebody who starts a node may ask for, and its way through the command line of the daemon.

The `join` command fills in :class:`DaemonOptions`; `swarm.home.launch` turns it into the arguments of
``python -m swarm.daemon``, and the daemon reads them back. An option that is not given is None (or empty)
and is then looked for in the environment and in swarm.toml (see `swarm.daemon.config.config_file`).
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NoReturn

from swarm.home.directory import default_home

NEXT_NODE: Final = "--next-node"
"""Stands between the arguments of nodes that one command starts."""

RESTING_CODES: Final = (0, 2, 4)
"""Exit codes of a node after which its supervisor does not start it again."""
LAUNCHD_VARIABLE: Final = "SWARM_UNDER_LAUNCHD"
"""Makes a node exit with 0 for all of those, since launchd only tells 0 from the rest."""

_TEXTS: Final = (
    "name",
    "listen",
    "preset",
    "cores",
    "memory",
    "disk",
    "keep",
    "services",
    "sandbox",
    "quorum",
)
_LISTS: Final = ("peer", "interface", "tag", "resource")
_SWITCHES: Final = (
    "no_multicast",
    "scan",
    "marcopolo",
    "allow_upgrades",
    "lend",
    "record",
    "new",
    "foreground",
    "log_json",
    "temporary",
)
_DESCRIPTORS: Final = ("mesh", "status", "lifeline")
_READERS: Final[dict[str, Callable[[str], object]]] = {
    "home": Path,
    "port": int,
    "ready_file": Path,
    **dict.fromkeys([*_TEXTS, *_LISTS], str),
    **dict.fromkeys([f"{field}_fd" for field in _DESCRIPTORS], int),
}
"""What makes the value of an option of its text."""


@dataclass(frozen=True, kw_only=True)
class DaemonOptions:
    """Options of one start, as texts: they are checked together with the other sources of settings.

    Attributes:
        home: the home directory; None for the default one.
        invitation: the mesh to join, "" for the one the home belongs to, or a new one.
        name: what people call the node.
        port: TCP and UDP port; taken if and only if it is free. None: 7117 or the next free one.
        listen: the address to listen on; None for all.
        peer: addresses ``host:port`` to try.
        interface: interfaces for discovery; none: all usable ones.
        no_multicast: reach others by addresses only.
        scan: ask every host of the own /24, in private networks.
        preset: times of gossip that suit the network: ``lan``, ``local``, ``wan`` or ``phone``.
        cores, memory, disk: what the mesh may use (``2``, ``1.5G``).
        keep: how long results and logs are kept (``7d``).
        tag: texts ``key=value``.
        resource: texts ``name=units``.
        services: folder of the services of this machine, where service files are looked for.
        marcopolo: answer and ask in MarcoPolo's way as well.
        allow_upgrades: let members run `swarm upgrade` on it.
        lend: protect the owner's files, battery and disk from the mesh.
        sandbox: how tasks are kept to their limits: ``none``, ``limits`` or ``isolated``.
        quorum: ``strict`` or ``available``: what a mesh that is founded shall be, or a joined one is.
        new: found a mesh even when one is heard nearby.
        ready_file: is written like ``ready.json`` of the home when the node is ready.
        foreground: stay, and say on stderr what happens.
        log_json: say it as JSON lines.
        record: keep a file of every input in the home, for developers.
        temporary: the home is removed when the node ends; only for homes made for this start.
    """

    home: Path | None = None
    invitation: str = ""
    name: str | None = None
    port: int | None = None
    listen: str | None = None
    peer: tuple[str, ...] = ()
    interface: tuple[str, ...] = ()
    no_multicast: bool = False
    scan: bool = False
    preset: str | None = None
    cores: str | None = None
    memory: str | None = None
    disk: str | None = None
    keep: str | None = None
    tag: tuple[str, ...] = ()
    resource: tuple[str, ...] = ()
    services: str | None = None
    marcopolo: bool = False
    allow_upgrades: bool = False
    lend: bool = False
    sandbox: str | None = None
    quorum: str | None = None
    new: bool = False
    ready_file: Path | None = None
    foreground: bool = False
    log_json: bool = False
    record: bool = False
    temporary: bool = False

    def to_arguments(self) -> list[str]:
        """Return the arguments for the daemon; the invitation, a secret, is not among them."""
        arguments = ["--home", str((self.home or default_home()).absolute())]
        if self.port is not None:
            arguments += ["--port", str(self.port)]
        if self.ready_file is not None:
            arguments += ["--ready-file", str(self.ready_file.absolute())]
        for field in _TEXTS:
            value = getattr(self, field)
            if value is not None:
                arguments.append(f"--{field}={value}")
        for field in _LISTS:
            arguments += [f"--{field}={value}" for value in getattr(self, field)]
        for field in _SWITCHES:
            if getattr(self, field):
                arguments.append("--" + field.replace("_", "-"))
        return arguments


@dataclass(frozen=True, kw_only=True)
class Descriptors:
    """Open files that the daemon inherits from whoever started it; -1 for none.

    Attributes:
        mesh: gives the invitation.
        status: gets one line of JSON about the start.
        lifeline: ends when whoever started the daemon does, and the daemon with it.
    """

    mesh: int = -1
    status: int = -1
    lifeline: int = -1


def parse_arguments(arguments: Sequence[str]) -> tuple[DaemonOptions, Descriptors]:
    """Return the options, and the descriptors that were passed on.

    An option's value stands behind ``=`` or in the next argument.

    Raises:
        SystemExit: code 2, with a line on stderr, when the arguments are wrong.
    """
    given: dict[str, Any] = {}
    waiting = list(reversed(arguments))
    while waiting:
        argument = waiting.pop()
        option, has_value, value = argument.partition("=")
        field = option.removeprefix("--").replace("-", "_")
        if option.startswith("--") and field in _SWITCHES and not has_value:
            given[field] = True
            continue
        if not option.startswith("--") or field not in _READERS or not (has_value or waiting):
            _refuse(argument)
        try:
            read = _READERS[field](value if has_value else waiting.pop())
        except ValueError:
            _refuse(argument)
        given[field] = (*given.get(field, ()), read) if field in _LISTS else read
    descriptors = {field: given.pop(f"{field}_fd") for field in _DESCRIPTORS if f"{field}_fd" in given}
    return DaemonOptions(**given), Descriptors(**descriptors)


def _refuse(argument: str) -> NoReturn:
    sys.stderr.write(f"python -m swarm.daemon: {argument!r} is no option; people use `swarm join`\n")
    sys.exit(2)
