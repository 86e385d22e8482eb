"""`swarm image`: a card that joins at its first boot, or a minimal system that boots into a node."""

from __future__ import annotations

import difflib
import os
import re
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from swarm.cli.node.provisioning import (
    builds_of,
    builds_text,
    consent_option,
    explained,
    sandbox_option,
    wheel_options,
    wheels_for,
)
from swarm.cli.node.without_node import new_invitation
from swarm.cli.shared import complain, home_option, json_option, own_home, print_outcome, size_text

if TYPE_CHECKING:
    from swarm.provision.wheel_choice import Platform
    from swarm.provision.wheelhouse import Wheelhouse

_Report = tuple[dict[str, Any], list[str]]
"""What was done: as JSON, and in lines for people."""

_FOR_CARDS = ("pair", "platforms", "packages", "allow_upgrades", "sandbox")
_FOR_MINIMAL = ("arch", "suite", "mirror", "module")
_MACHINES = ("aarch64", "armv7l", "armv6l", "x86_64", "i686", "riscv64")


@click.command("image")
@click.argument("path", type=click.Path(path_type=Path))
@click.option("--name", default="", help="Node name (default: the board's hostname).")
@click.option(
    "--config",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="A file that becomes the node's swarm.toml.",
)
@click.option("--pair", is_flag=True, help="Keep the secret off the card; print a code for `swarm admit`.")
@click.option(
    "--platform",
    "platforms",
    multiple=True,
    metavar="PLATFORM",
    help="Of the board, e.g. 3.13-linux-aarch64 (default: Raspberry Pi OS 12 and 13). Repeatable.",
)
@click.option(
    "--package",
    "packages",
    multiple=True,
    metavar="NAME",
    help="A system package that the board installs with apt, e.g. openmpi-bin; needs internet. Repeatable.",
)
@consent_option
@sandbox_option
@wheel_options
@click.option("--minimal", is_flag=True, help="Build a kernel and an initramfs in the folder PATH.")
@click.option(
    "--arch",
    type=click.Choice(["x86_64", "amd64", "aarch64", "arm64"]),
    help="With --minimal: the architecture (default: this machine's).",
)
@click.option(
    "--suite",
    type=click.Choice(["bookworm", "trixie"]),
    help="With --minimal: the Debian release (default: bookworm on Python 3.11, else trixie).",
)
@click.option("--mirror", metavar="URL", help="With --minimal: a Debian mirror (default: the one apt uses).")
@click.option("--module", multiple=True, metavar="NAME", help="With --minimal: a kernel module. Repeatable.")
@home_option
@json_option
def image_command(path: Path, minimal: bool, config: Path | None, home: Path | None, **options: Any) -> None:
    """Prepare a Raspberry Pi card, so that the board joins this mesh at its first boot.

    PATH is the mounted boot partition or an image file. The settings of Raspberry Pi Imager are kept. The
    board needs no keyboard and no internet. Unless you use --pair, the card holds the mesh's secret until
    the first boot.

    With --minimal, PATH is a folder for a kernel and an initramfs that boot straight into a node, without
    a disk. The initramfs always holds the secret.
    """
    for name in _FOR_CARDS if minimal else _FOR_MINIMAL:
        if options[name]:
            option = next(each.opts[0] for each in image_command.params if each.name == name)
            raise click.UsageError(f"{option} {'excludes' if minimal else 'needs'} --minimal")
    with explained(), tempfile.TemporaryDirectory(prefix="swarm-image-") as scratch:
        options.update(
            home=own_home(home).root,
            scratch=Path(scratch),
            config=_checked_config(config, options["name"], Path(scratch)),
        )
        fields, lines = (_build_minimal if minimal else _prepare_card)(path, options)
    # In one write, which a reader of only the first line cannot break.
    print_outcome(options["as_json"], fields, "\n".join(lines))


def _checked_config(config: Path | None, name: str, scratch: Path) -> str:
    """Return the text of the node's swarm.toml. Nobody would see a mistake in it at the first boot."""
    from swarm.daemon.config.config_file import load_settings
    from swarm.home.options import DaemonOptions

    load_settings(
        DaemonOptions(name=name or None), {}, config or scratch / "swarm.toml", scratch, is_here=False
    )
    return config.read_text(encoding="utf-8-sig") if config else ""


def _platform(text: str) -> Platform:
    from swarm.core.machines import architecture
    from swarm.provision.wheelhouse import DEBIAN_MACHINES, debian_platform

    found = re.fullmatch(r"(3\.1[1-9])-linux-([\w-]+)", text)
    if found is None:
        raise click.UsageError(f"--platform is {text!r}; write for example 3.13-linux-aarch64")
    machine = architecture(DEBIAN_MACHINES.get(found[2], found[2]))
    if machine not in _MACHINES:
        raise click.UsageError(f"--platform is {text!r}; it must end in one of {', '.join(_MACHINES)}")
    return debian_platform(found[1], machine)


def _packages(given: Sequence[str]) -> list[str]:
    """Return the names in the values of ``--package``, and warn of those that this machine's apt lacks."""
    from swarm.provision.debian import known_packages

    packages = list(dict.fromkeys(" ".join(given).replace(",", " ").split()))
    for package in packages:
        if not re.fullmatch(r"[a-z0-9][a-z0-9+.-]*[a-z0-9+](:[a-z0-9]+)?", package):
            raise click.UsageError(f"--package is {package!r}; write a Debian package, such as openmpi-bin")
    known = known_packages() if packages else set()
    for name in [package.partition(":")[0] for package in packages if known]:
        if name not in known:  # no error: the board has other sources, and perhaps another release
            close = difflib.get_close_matches(name, known, 1, 0.8)
            cure = f"did you mean {close[0]}?" if close else "look for its name with `apt search`."
            complain(f"apt on this machine has no package {name}; {cure} The board skips it if it has none")
    return packages


def _prepare_card(path: Path, options: dict[str, Any]) -> _Report:
    from swarm.net.security.pairing import Code
    from swarm.provision.card import Card
    from swarm.provision.wheel_choice import choose
    from swarm.provision.wheelhouse import debian_platforms

    platforms = [_platform(text) for text in options["platforms"]]
    card = Card(path)
    platforms = platforms or debian_platforms(*card.machines)
    packages = _packages(options["packages"])
    code = {"code": Code.generate().to_text()} if options["pair"] else {}
    way_in = code or {"invitation": new_invitation(options["home"])}
    found = _wheels_for(platforms, options)
    chosen = {wheel for platform in platforms for wheel in choose(found, platform)}
    wheels = {wheel: file for wheel, file in found.items() if wheel in chosen or wheel.is_pure}
    is_shared = path.is_file() and not options["name"]  # an image file may go onto many cards
    settings = {**way_in, "name": options["name"], "is_shared": is_shared, "config": options["config"]}
    if options["allow_upgrades"]:
        settings["allow_upgrades"] = True
    if options["sandbox"]:
        settings["sandbox"] = options["sandbox"]
    size = card.write(wheels, settings, packages)
    builds = builds_of(wheels, platforms)
    lines = [
        f"{path} is ready: {size_text(size)} in its folder swarm, started by {next(iter(card.hooks))}.",
        builds_text(builds, platforms),
    ]
    if not options["allow_upgrades"] and "upgrade" not in options["config"]:
        lines.append("Run this again with --allow-upgrades, or `swarm upgrade` will skip the board.")
    if not options["sandbox"] and "sandbox" not in options["config"]:
        lines.append("With --sandbox isolated, the board's tasks could not read the mesh's secret.")
    if code:
        lines.append(
            f"When the board has booted, run this here or on any member:\n\n  swarm admit {code['code']}"
        )
    else:
        until = "for as long as you keep it" if path.is_file() else "until the first boot"
        lines.append(f"It holds the mesh's secret {until}: anyone who reads it can join. --pair avoids that.")
    return {"path": str(path), "bytes": size, "changed": list(card.hooks), **code, **builds}, lines


def _build_minimal(out: Path, options: dict[str, Any]) -> _Report:
    from swarm.core.errors import ConfigError
    from swarm.core.quorums import STRICT
    from swarm.net.security.invitation import Invitation
    from swarm.provision import debian, minimal
    from swarm.provision.wheel_choice import this_platform

    if out.exists() and not out.is_dir():
        raise ConfigError(f"{out} is not a folder; --minimal writes two files into one")
    nearest = next(folder for folder in (out, *out.parents) if folder.exists())
    if not (nearest.is_dir() and os.access(nearest, os.W_OK)):  # say so before minutes of work
        raise ConfigError(f"cannot write to {nearest}; choose another folder")
    invitation = new_invitation(options["home"])
    if Invitation.from_text(invitation).quorum == STRICT:
        raise ConfigError("this mesh is strict, and a node without a disk would forget its votes; use a card")
    arch = "amd64" if (options["arch"] or this_platform().machine) in ("x86_64", "amd64") else "arm64"
    suite = options["suite"] or ("bookworm" if sys.version_info[:2] == (3, 11) else "trixie")
    name = options["name"] or "minimal"
    recipe = minimal.Recipe(suite, arch, invitation, name, options["config"], options["module"])
    cache = options["home"] / "downloads/debian"
    archive = debian.Archive(suite, arch, cache, options["mirror"] or "", update=not options["offline"])
    platforms = [recipe.platform]
    wheels = _wheels_for(platforms, options)
    if not minimal.build_image(recipe, wheels, archive, out):
        complain(
            f"the image will boot slowly: its bytecode needs python{recipe.platform.python} on this machine"
        )
    files = {"kernel": out / minimal.KERNEL, "initramfs": out / minimal.INITRAMFS}
    compiled = builds_of(wheels, platforms)["compiled"]
    return {**{what: str(file) for what, file in files.items()}, "compiled": compiled}, [
        *[f"{what:9}  {file} ({size_text(file.stat().st_size)})" for what, file in files.items()],
        f"It has the {'compiled build' if compiled else 'pure build; see --wheels'}.",
        "The initramfs holds the mesh's secret: anyone who reads it can join.",
    ]


def _wheels_for(platforms: list[Platform], options: dict[str, Any]) -> Wheelhouse:
    return wheels_for(platforms, options["wheels"], options["offline"], options["home"], options["scratch"])
