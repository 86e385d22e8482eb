"""What the commands that install swarm share: the choice of wheels and of a Python; and the install line."""

from __future__ import annotations

import contextlib
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from secrets import token_hex
from typing import TYPE_CHECKING

import click

from swarm.cli.shared import C, ask_own, complain, own_home, print_json

if TYPE_CHECKING:
    from swarm.provision.python_source import PythonSource
    from swarm.provision.wheel_choice import Platform
    from swarm.provision.wheelhouse import Wheelhouse

_LENDING = (
    "Work there cannot reach the owner's files or the mesh's secret; a system that cannot isolate it, such "
    "as a Mac, asks first.\nWork can still use their network. They become a member: they can see what you "
    "send, and submit work to the other nodes, which can read your files unless those are isolated too."
)

consent_option = click.option(
    "--allow-upgrades",
    is_flag=True,
    help="Let members upgrade the node's swarm and Python with `swarm upgrade`.",
)
sandbox_option = click.option(
    "--sandbox",
    type=click.Choice(["none", "limits", "isolated"]),
    help="Task sandbox of the new node (default: limits). isolated hides the mesh's secret from tasks.",
)
python_option = click.option(
    "--python",
    metavar="VERSION|ARCHIVE",
    help="Give Linux nodes their own Python: a version to download, e.g. 3.14, or a relocatable .tar.gz.",
)


def python_source(request: str | None, home: Path | None, offline: bool = False) -> PythonSource | None:
    """Return what ``--python`` names, if it is given; raises InstallError."""
    from swarm.provision.python_source import PythonSource

    cache = own_home(home).root / "downloads/pythons"
    return None if request is None else PythonSource(request, cache, offline)


def wheel_options(command: C) -> C:
    """Add ``--wheels`` and ``--offline``."""
    command = click.option("--offline", is_flag=True, help="Use only what was downloaded earlier.")(command)
    return click.option(
        "--wheels",
        multiple=True,
        metavar="PATH",
        type=click.Path(exists=True, path_type=Path),
        help="A wheel to install too, or a folder of them, such as dist after `make wheels`. Repeatable.",
    )(command)


@contextlib.contextmanager
def explained() -> Iterator[None]:
    """Turn the errors of the installer and of the disk into those that end a command with one line."""
    from swarm.core.errors import ConfigError, StorageError
    from swarm.provision.wheel_choice import InstallError

    try:
        yield
    except InstallError as error:
        raise ConfigError(str(error)) from None
    except OSError as error:
        raise StorageError(f"cannot write {error.filename or 'the files'}: {error.strerror}") from None


def wheels_for(
    platforms: Sequence[Platform], given: Sequence[Path], offline: bool, home: Path, scratch: Path
) -> Wheelhouse:
    """Return all wheels at hand, after trying to download those that some platforms lack.

    It names those that are still missing, except cryptography, which boards can get from apt.
    """
    from swarm.provision.wheelhouse import CACHE, complete, download_command, gather, is_indexed, missing

    wheels = gather(given, scratch)
    if not complete(wheels, filter(is_indexed, platforms), home / CACHE, download=not offline):
        complain("some wheels could not be downloaded from the package index; --offline skips the attempt")
    for platform in platforms:
        names = missing(wheels, platform)
        if "cryptography" in names:
            names.remove("cryptography")
        if names:
            complain(
                f"{platform} lacks wheels of {', '.join(names)}; for such boards, run "
                f"`{download_command(names, platform)}` and add `--wheels wheels`"
            )
    return wheels


def builds_of(wheels: Wheelhouse, platforms: Sequence[Platform]) -> dict[str, list[str]]:
    """Return which platforms get the compiled build, and which need the system's cryptography."""
    from swarm.provision.wheel_choice import PROJECT, choose

    chosen = {
        str(platform): {wheel.name: wheel for wheel in choose(wheels, platform)} for platform in platforms
    }
    return {
        "compiled": [name for name, got in chosen.items() if PROJECT in got and not got[PROJECT].is_pure],
        "needs_cryptography": [name for name, got in chosen.items() if "cryptography" not in got],
    }


def builds_text(builds: dict[str, list[str]], platforms: Sequence[Platform]) -> str:
    """Return the result of :func:`builds_of` for people, with the command that compiles what is pure."""
    from swarm.provision.wheelhouse import build_target

    pure = [platform for platform in platforms if str(platform) not in builds["compiled"]]
    lines = [f"Boards get the {'pure' if pure else 'compiled'} build."]
    if pure and builds["compiled"]:
        lines = [f"The build is compiled for {', '.join(builds['compiled'])}, and pure elsewhere."]
    if targets := [target for target in map(build_target, pure) if target]:
        # One target is minutes of work, so the command names the likeliest: the newest 64-bit Pi.
        target = max(targets, key=lambda name: (name.endswith("arm64"), name))
        others = ", ".join(name for name in targets if name != target)
        command = f"make wheels TARGETS={target} && swarm upgrade dist"
        lines.append(f"To give them the compiled one, run this in swarm's clone on Debian: {command}")
        lines += [f"Other systems need their own target: {others}."] if others else []
    if builds["needs_cryptography"]:
        lines.append(
            f"There is no wheel of cryptography for {', '.join(builds['needs_cryptography'])}: such boards "
            "join only once apt can fetch python3-cryptography. Without internet, use a 64-bit "
            "system, and let this command download its wheel."
        )
    return "\n".join(lines)


def _invitations_by_host(invitation: str, home: Path, listen: str) -> dict[str, str]:
    """Return the hosts that the install line tries, each with an invitation that names it first.

    Only a board can tell which address it reaches, so these are all that the owner has not ruled out.
    """
    from swarm.net.interfaces import list_interfaces, own_hosts
    from swarm.net.security.invitation import Invitation

    wildcards = ("", "0.0.0.0", "::")  # noqa: S104 - no board can connect to these
    node = ask_own("discovery", {}, home) if own_home(home).mesh.exists() else {}
    if listen not in wildcards:
        hosts = [listen]
    elif not node or (node.get("listen") in wildcards and not node["named_interfaces"]):
        hosts = own_hosts(list_interfaces())
    else:
        hosts = [host for host, _ in node["addresses"]]
    hosts = [host for host in hosts if ":" not in host] or hosts or ["127.0.0.1"]
    if not node:
        return dict.fromkeys(hosts, invitation)
    whole = Invitation.from_text(invitation)
    return {
        host: whole.placed(list(dict.fromkeys([(host, node["port"]), *whole.addresses]))).to_text()
        for host in hosts
    }


def print_install_line(
    invitation: str,
    home: Path,
    as_json: bool,
    *,
    wheels: Sequence[Path],
    offline: bool,
    prefetch: bool,
    expires: float,
    listen: str,
    port: int,
    python: str | None,
    allow_upgrades: bool,
    sandbox: str | None,
    lend: bool,
) -> None:
    """Start the server of `swarm invite --install`, and print the line to paste."""
    from swarm.core.errors import ConfigError
    from swarm.provision import firewalls, offer, wheelhouse
    from swarm.provision.bootstrap import progress
    from swarm.provision.server import PORTS, Order

    if not listen and firewalls.is_behind_wsl_nat():  # with --listen, the owner knows who reaches it
        raise ConfigError(f"{firewalls.BEHIND_NAT}, and the line would fail: {firewalls.AROUND_NAT}")
    invitations = _invitations_by_host(invitation, home, listen)
    host, *others = invitations
    if others:
        host = "::" if ":" in host else "0.0.0.0"  # noqa: S104 - as the node does
    # At the end, where the owner who pastes it can see and remove them.
    options = ["--allow-upgrades"] * allow_upgrades + (["--sandbox", sandbox] if sandbox else [])
    options += ["--lend"] * lend
    home, until = home.absolute(), time.time() + expires
    with explained(), contextlib.ExitStack() as undo:
        folder = Path(tempfile.mkdtemp(prefix="swarm-offer-"))
        undo.callback(shutil.rmtree, folder, ignore_errors=True)
        (folder / "given").mkdir()
        given = [
            Path(shutil.copy(wheel, folder / "given")) for wheel in wheelhouse.given_wheels(wheels).values()
        ]
        source = python_source(python, home, offline)
        if source and (offline or prefetch):
            with progress(f"fetching Python {source.version}"):
                list(map(source.archive_for, source.machines))
        made = offer.Offer(Order(folder, home, invitations, until, offline, source, token_hex(8), host, port))
        command = " ".join([made.command, *options])
        end = "you close this window" if sys.platform == "win32" else f"`kill {made.pid}`"
        if not as_json:
            click.echo(command)
            click.echo(
                f"\nPaste this on each new machine, and keep it secret: it works until "
                f"{time.strftime('%a %H:%M', time.localtime(until))} or {end}."
                + (f"\n{_LENDING}" if lend else ""),
                err=True,
            )
        with progress("packing this installation"):
            found = wheelhouse.gather(given, folder)
        lacks = _stock(found, source, home, offline, prefetch)
        made.supply(found)
        undo.pop_all()
    if as_json:
        print_json({"command": command, "pid": made.pid, "port": made.port, "expires": until, **lacks})
    elif unserved := lacks["lacks_wheels"]:
        from swarm.trees.walk import listed

        names = listed(unserved, 3)
        cure = "run this once with --prefetch" if offline else "use another Python there, or add --wheels"
        complain(f"the line lacks wheels for {names}; for such a computer, {cure}")
    if not port and made.port not in PORTS and (order := firewalls.how_to_open(made.port)):
        complain(f"the usual ports are taken, so this line has port {made.port}; to open it, {order}")
    if host.startswith("127.") or host == "::1":
        complain(f"only this machine can reach {host}; name another address with --listen")


def _stock(
    wheels: Wheelhouse, source: PythonSource | None, home: Path, offline: bool, prefetch: bool
) -> dict[str, list[str]]:
    """Add the wheels of the cache, after filling it if `prefetch`; return what platforms get or lack."""
    from swarm.core.errors import ConnectFailed
    from swarm.provision import wheelhouse
    from swarm.provision.bootstrap import progress

    boards, laptops = wheelhouse.debian_platforms(*wheelhouse.DEBIAN_MACHINES.values()), []
    if source:
        oldest = [wheelhouse.debian_platform("3.11", machine) for machine in source.machines]
        boards = [platform._replace(python=source.version) for platform in oldest]
    else:
        laptops = [laptop for laptop in wheelhouse.laptop_platforms() if str(laptop) not in map(str, boards)]
    indexed, cache = list(filter(wheelhouse.is_indexed, boards)), home / wheelhouse.CACHE
    wheelhouse.complete(wheels, [], cache, download=False)
    for platform in [*indexed, *laptops] if prefetch else []:
        with progress(f"downloading wheels for {platform}"):
            is_whole = wheelhouse.complete(wheels, [platform], cache, download=True)
        if not is_whole and platform in indexed:  # the index may lack some for a laptop, never for a board
            raise ConnectFailed(f"cannot download wheels for {platform}; check pip's index")
    builds = builds_of(wheels, boards)
    later = [] if offline or prefetch else [*indexed, *laptops]  # downloaded when such a machine asks
    lacking = (
        [] if source else [target for target in builds["needs_cryptography"] if target not in map(str, later)]
    )
    unserved = [
        target
        for target in (*indexed, *laptops)
        if target not in later and wheelhouse.missing(wheels, target)
    ]
    return builds | {"needs_cryptography": lacking, "lacks_wheels": list(map(str, unserved))}
