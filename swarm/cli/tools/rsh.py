"""`swarm rsh` and `swarm forward`: a shell and ports of a node, without sshd."""

from __future__ import annotations

import contextlib
import errno
import os
import re
import shlex
import signal
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.selection import choose_nodes
from swarm.cli.shared import complain, connect, mesh_options
from swarm.core.errors import SwarmError

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

FAILED: Final = 255
CLOSE_S: Final = 1.0
PASSING: Final = {"allow_interspersed_args": False}
"""Settings of a command whose options end at its first argument."""
_SFTP: Final = (
    "PATH=$PATH:/usr/lib/openssh:/usr/libexec/openssh:/usr/lib/ssh:/usr/libexec:$PREFIX/libexec; "
    "command -v sftp-server >/dev/null && exec sftp-server; "
    'echo "swarm: $SWARM_NODE has no sftp-server; use scp -O, or install openssh-sftp-server there" >&2; '
    f"exit {FAILED}"
)


@contextlib.contextmanager
def session(home: Path | None, mesh: str, name: str) -> Iterator[Mesh]:
    """Give a mesh whose work is cancelled in the end, also after SIGTERM; a dead mesh is not waited for."""
    if os.name != "posix":
        raise click.UsageError(f"`{name}` needs Linux, macOS or WSL")
    opened = connect(home, mesh, name)
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) == signal.SIG_DFL:
            signal.signal(number, signal.default_int_handler)
    try:
        yield opened
    finally:
        from swarm.tools.agents import in_thread

        in_thread(lambda: opened.close(cancel=True)).join(CLOSE_S)


def _one_node(mesh: Mesh, word: str) -> dict[str, Any]:
    from swarm.reservations import host_of

    rows = mesh.nodes()
    found = [row for row in rows if host_of(row) == word and row["state"] == "alive"][:1]
    found = found or choose_nodes(rows, (word,))
    if len(found) != 1:
        names = ", ".join([row["name"] for row in found])
        raise click.UsageError(f"{word!r} means {len(found)} nodes ({names}); name one, or use `swarm run`")
    return found[0]


@click.command("rsh", context_settings=PASSING)
@click.option(
    "-t/-T", "has_terminal", default=None, help="Use a terminal, or none (default: without COMMAND)."
)
@click.option("-n", "is_deaf", is_flag=True, help="Do not read standard input.")
@click.option("-l", "user", metavar="USER", default="", help="Fail unless the node runs as this user.")
@click.option("-s", "is_subsystem", is_flag=True, help="COMMAND is the subsystem sftp, as scp and sftp ask.")
@click.option("-x", "-q", "-a", "-C", "-4", "-6", is_flag=True, hidden=True, expose_value=False)
@click.option("-o", multiple=True, hidden=True, expose_value=False)
@mesh_options
@click.argument("node")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def rsh_command(
    has_terminal: bool | None,
    is_deaf: bool,
    user: str,
    is_subsystem: bool,
    home: Path | None,
    mesh: str,
    node: str,
    command: tuple[str, ...],
) -> int:
    """Run COMMAND, or a shell, on NODE as ssh does.

    NODE is a name, an ID or an address. The words of COMMAND are joined with spaces and given to the node's
    shell. Exits with the command's code, or with 255 if the node cannot be reached or is lost.
    """
    line = " ".join(command[1:] if command[:1] == ("--",) else command)
    named, _, node = node.rpartition("@")
    is_terminal = not line and not is_deaf and os.isatty(0) if has_terminal is None else has_terminal
    try:
        if is_subsystem:
            if line != "sftp":
                raise click.UsageError(
                    f"-s takes the subsystem sftp, not {line!r}; leave out -s for a command"
                )
            line = shlex.join(["exec", "sh", "-c", _SFTP])
        with session(home, mesh, "swarm rsh") as opened:
            from swarm.tools.agents import Agent
            from swarm.tools.shell import run_shell

            return run_shell(
                Agent(opened, _one_node(opened, node)), line, named or user, is_terminal, not is_deaf
            )
    except (SwarmError, TimeoutError, click.UsageError) as error:
        complain(str(error))
        return FAILED


def _ports(text: str) -> tuple[int, str, int]:
    found = re.fullmatch(r"(?:(\d{1,5}):(?:\[?(.+?)\]?:)?)?(\d{1,5})", text, re.ASCII)
    if not found or not 0 < int(found[3]) < 2**16 or int(found[1] or 0) >= 2**16:
        raise click.UsageError(f"{text!r} is not PORT, LOCAL:PORT or LOCAL:HOST:PORT with ports up to 65535")
    return int(found[1] or found[3]), found[2] or "localhost", int(found[3])


def _listen(address: str, port: int) -> socket.socket:
    try:
        return socket.create_server(
            (address, port), family=socket.AF_INET6 if ":" in address else socket.AF_INET
        )
    except OSError as error:
        reason = os.strerror(error.errno) if error.errno and error.errno > 0 else error
        is_port = error.errno in (errno.EADDRINUSE, errno.EACCES)
        cure = "0:PORT takes a free one" if is_port else "give --bind an address of this computer"
        raise click.UsageError(f"cannot listen on {address} port {port}: {reason}; {cure}") from None


@click.command("forward")
@click.option("--bind", metavar="ADDRESS", default="127.0.0.1", show_default=True, help="Listen here.")
@mesh_options
@click.argument("node")
@click.argument("ports", metavar="[LOCAL:[HOST:]]PORT...", nargs=-1, required=True)
def forward_command(bind: str, home: Path | None, mesh: str, node: str, ports: tuple[str, ...]) -> int:
    """Forward local TCP ports to NODE, until Ctrl-C.

    Connections to the port LOCAL (default: the same number; 0 for any free one) lead to PORT on the node, or
    on HOST as the node sees it.
    """
    wanted = [_ports(text) for text in ports]
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(_listen(bind, local)) for local, _, _ in wanted]
        opened = stack.enter_context(session(home, mesh, "swarm forward"))
        from swarm.tools.agents import LOOK_S, Agent, in_thread
        from swarm.tools.forwarding import forward

        agent = Agent(opened, _one_node(opened, node))
        for server, (_, host, port) in zip(servers, wanted, strict=True):
            in_thread(forward, agent, server, host, port, complain)
            click.echo(
                f"Forwarding {bind}:{server.getsockname()[1]} to {host}:{port} on {agent.node['name']}"
            )
        while agent.lost is None:
            time.sleep(LOOK_S)
        raise agent.lost
