"""`swarm dashboard`: serve the page of a mesh."""

from __future__ import annotations

import contextlib
import errno
import os
import signal
import socket
import ssl
import sys
import tempfile
import threading
import webbrowser
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from swarm.cli.dashboard.access import TOKEN_VARIABLE, Access, own_names
from swarm.cli.dashboard.feed import Feed
from swarm.cli.dashboard.retrying import MeshOptions
from swarm.cli.dashboard.server import Server
from swarm.cli.shared import complain, connect, mesh_options
from swarm.core.errors import ConfigError
from swarm.core.hosts import address_text
from swarm.home.certificate import keep_certificate, server_context
from swarm.home.directory import MODE_DIRECTORY, default_home
from swarm.net.interfaces import choose_usable, list_interfaces, own_hosts

DEFAULT_PORT: Final = 8117
LOOPBACK: Final = "127.0.0.1"
_EVERYWHERE: Final = ("0.0.0.0", "::")  # noqa: S104 - only recognised
_FILE: Final = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command("dashboard")
@click.option("--no-open", is_flag=True, help="Do not open a browser.")
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    help=f"Port to listen on (default: {DEFAULT_PORT}, or a free one if that is taken).",
)
@click.option(
    "--listen",
    metavar="HOST",
    default="",
    help="Serve other machines over TLS at this address; 0.0.0.0 means all addresses.",
)
@click.option("--cert", type=_FILE, help="With --listen: a PEM certificate instead of a self-signed one.")
@click.option("--key", type=_FILE, help="The private key of --cert, if that file lacks it.")
@click.option("--read-only", is_flag=True, help="Offer no actions: no cancelling, deploying or shell.")
@mesh_options
def dashboard_command(
    no_open: bool,
    port: int | None,
    listen: str,
    cert: Path | None,
    key: Path | None,
    read_only: bool,
    home: Path | None,
    mesh: str,
) -> None:
    """Show the mesh in a browser until Ctrl-C.

    The first line of output is the URL. Its token grants what your invitation does, so keep it private.
    SWARM_DASHBOARD_TOKEN sets a fixed token, for example for Prometheus, which reads /metrics.
    """
    if (cert and not listen) or (key and not cert):
        raise click.UsageError("--cert needs --listen, and --key needs --cert")
    listen = listen.strip("[]")
    access = Access(os.environ.get(TOKEN_VARIABLE, ""), listen, read_only)
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(_listener(listen or LOOPBACK, port))
        hosts = [listen or LOOPBACK]
        if listen in _EVERYWHERE:
            hosts = own_hosts(choose_usable(list_interfaces())) or [LOOPBACK]
        feed = Feed(connect(home, mesh, "swarm dashboard"), partial(connect, home, mesh, "swarm dashboard"))
        stack.callback(lambda: feed.mesh.close(cancel=True))
        tls, fingerprint = _tls(cert, key, home, [*hosts, *own_names(hosts[0])]) if listen else (None, "")
        folder = stack.enter_context(tempfile.TemporaryDirectory("", "swarm-", ignore_cleanup_errors=True))
        server = Server(feed, access, Path(folder), tls, MeshOptions(home, mesh))
        stack.callback(server.deployer.close)
        base = f"{access.scheme}://{address_text((hosts[0], listener.getsockname()[1]))}/"
        click.echo(f"{base}?token={access.token}")
        if tls is not None and cert is None:
            complain(f"browsers ask once about the self-signed certificate; its SHA-256 is {fingerprint}")
        complain("the dashboard runs until you press Ctrl-C")
        if not no_open and _has_screen():
            link = f"{base}?ticket={access.new_ticket()}"
            threading.Thread(target=webbrowser.open, args=(link,), daemon=True).start()
        trio.run(_serve, server, listener)


async def _serve(server: Server, listener: socket.socket) -> None:
    """Serve until a signal asks for the end, which has to stop the commands that the page has started."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(server.run, [trio.SocketListener(trio.socket.from_stdlib_socket(listener))])
        numbers = [getattr(signal, name) for name in ("SIGTERM", "SIGHUP") if hasattr(signal, name)]
        heeded = [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]  # as by nohup
        with trio.open_signal_receiver(signal.SIGINT, *heeded) as signals:
            await anext(signals)
        nursery.cancel_scope.cancel()


def _listener(host: str, port: int | None) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        both = host == "::" and socket.has_dualstack_ipv6()
        address = (host, DEFAULT_PORT if port is None else port)
        return socket.create_server(address, family=family, dualstack_ipv6=both)
    except (OSError, TypeError, ValueError) as error:
        number = getattr(error, "errno", None) or 0
        if number == errno.EADDRINUSE and port is None:
            return _listener(host, 0)
        if number in (errno.EADDRINUSE, errno.EACCES):
            why = os.strerror(number).lower()
            raise ConfigError(f"cannot listen on port {port}: {why}; choose another with --port") from None
        raise ConfigError(
            f"cannot listen on {host!r}; give --listen an address of this machine without a port, or 0.0.0.0"
        ) from None


def _tls(
    cert: Path | None, key: Path | None, home: Path | None, names: list[str]
) -> tuple[ssl.SSLContext, str]:
    if cert is None:
        cert = (home or default_home()) / "dashboard.pem"
        with contextlib.suppress(OSError):  # writing the file says why
            cert.parent.mkdir(MODE_DIRECTORY, parents=True, exist_ok=True)
        keep_certificate(cert, list(dict.fromkeys(names)))
    return server_context(cert, key)


def _has_screen() -> bool:
    """Return whether a browser would open a window; over ssh, Python would start one in the terminal."""
    return sys.platform != "linux" or any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER")))
