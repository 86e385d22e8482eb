"""Making a fresh release a member that starts at boot, with the commands that a person would type.

The install script runs this module with the release's Python, and gives it an order on standard input:

``user``
    After a pasted line: join, and install a service for the user who pasted it.
``card``
    As root, early in the first boot, perhaps without a network: make an account, take the secret off the
    card, and leave the rest to a unit.
``system``
    In that unit, which systemd repeats until it succeeds: join or pair, and install the system unit.
"""

from __future__ import annotations

import argparse
import compileall
import getpass
import json
import os
import re
import secrets
import shlex
import shutil
import socket
import subprocess
import sys
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from swarm.core.errors import ConfigError, SwarmError
from swarm.home.directory import Home, read_json_file, running_pid, write_private
from swarm.home.launch import ready_of
from swarm.net.fsync import full_fsync
from swarm.provision.boot_units import add_step, start_step
from swarm.provision.installer import LAUNCHER, activate, script_shell
from swarm.provision.removal import COMMAND_MARK, command_path, remove_program
from swarm.provision.wheel_choice import InstallError, this_platform
from swarm.provision.wheelhouse import build_target
from swarm.version import is_compiled

ACCOUNT: Final = "swarm"
ACCOUNT_HOME: Final = Path("/var/lib/swarm")
SETTINGS: Final = "enrollment.json"
"""On a card: {invitation or code, name, is_shared, config, and perhaps allow_upgrades and sandbox}."""

_KEPT_ORDER: Final = Path("/etc/swarm/enrollment.json")
_STEP: Final = "swarm-enrollment"
_HARDWARE_GROUPS: Final = ("gpio", "spi", "i2c", "video", "render", "audio", "dialout", "plugdev")
_STOCK_NAMES: Final = ("raspberrypi", "debian", "ubuntu", "localhost")


def enroll_user(release: Path, invitation: str, words: Sequence[str], answers: int | None = None) -> int:
    """Join with the options of `swarm join` in `words`, and start at boot; return the exit code.

    `answers` is the descriptor from which a lender's answers are read.
    """
    parser = argparse.ArgumentParser(prog="swarm", add_help=False, allow_abbrev=False)
    parser.add_argument("--home", type=Path)
    parser.add_argument("--no-service", action="store_true")
    own, options = parser.parse_known_args(words)
    home = Home(own.home)
    if running_pid(home) is not None:
        raise ConfigError(
            f"a node already runs in {home.root}; use `swarm upgrade`, or `swarm stop` it first"
        )
    prefix = release.parent.parent
    is_first = not (prefix / "current").is_symlink()
    swarm = _activated(release)
    is_phone = this_platform().system == "android"
    command = command_path()
    if not _write_command(command, _launched(release, swarm)):
        print(f"{command} is another installation; this one is {swarm}", flush=True)
    elif shutil.which("swarm") != str(command):
        print(f"the command is {command}; add its folder to PATH if a new login does not", flush=True)
    place = ["--home", str(home.root)]
    preset = ["--preset", "phone"] if is_phone else []
    join = [swarm, "join", invitation, *place, *preset, *options]
    if "--lend" in options:  # it installs its own service, and has the last word
        join += ["--no-service"] if own.no_service else []
        try:
            code = subprocess.run(join, stdin=answers, check=False).returncode
        finally:
            if is_first and not home.mesh.exists():
                remove_program(prefix)
                print("swarm: the program was removed again", file=sys.stderr)
        if not code and (read_json_file(home.options) or {}).get("sandbox") == "isolated":
            _add_bytecode(release)
        return code
    code = subprocess.run([*join, "--no-service"], check=False).returncode
    if not code and not own.no_service:
        _start_at_boot(swarm, place, is_phone)
    if not code and (ready := ready_of(home)):
        print(_build_text(str(ready["name"])), file=sys.stderr)
    return code


def _add_bytecode(release: Path) -> None:
    """Compile what tasks import. Isolated ones cannot save bytecode, so each would spend seconds on that."""
    unused = re.compile(r"site-packages/(sims|pip|networkx|rich|pygments|markdown_it|swarm/cli|.*/_tests)/")
    compileall.compile_dir(release / "lib", rx=unused, quiet=2)


def _build_text(name: str) -> str:
    """Return which build this is, and how the node gets the compiled one if `make wheels` has it."""
    if is_compiled():
        return "it runs the compiled build"
    if not (target := build_target(this_platform())):
        return "it runs the pure build"
    return (
        "it runs the pure build; for the compiled one, run this in swarm's clone on a Debian PC: "
        f"make wheels TARGETS={target} && swarm upgrade dist --on {name}"
    )


def _start_at_boot(swarm: str, place: list[str], is_phone: bool) -> None:
    """Install the service that needs the fewest rights; where there is none, the node just keeps running."""
    is_root = os.geteuid() == 0 and not is_phone
    trouble = _trouble_of(swarm, "service", "install", *place, *(["--system"] if is_root else []))
    if trouble:
        _trouble_of(swarm, "join", "--no-service", *place)  # in case it was stopped for the service
        print(f"swarm: the node runs, but will not start at boot: {trouble}", file=sys.stderr)
    elif is_phone:
        print("it starts with Termux; the app Termux:Boot starts that at boot (docs/operations/phones.md)")
    elif sys.platform == "darwin":
        print("it starts when you log in; if macOS asks, allow Python to use the local network")
    elif is_root or _lingers():
        print("it starts at boot")
    else:
        print(
            f"it starts when you log in; to start it at boot: sudo loginctl enable-linger {getpass.getuser()}"
        )


def _lingers() -> bool:
    command = ["loginctl", "--no-ask-password", "enable-linger", getpass.getuser()]
    return not _trouble_of(*command) or not _trouble_of("sudo", "-n", *command)


def take_over_card(release: Path, card: Path, is_later: bool) -> None:
    """Prepare this system from the folder on a card, and empty that folder.

    Args:
        release: what was installed from it.
        card: the folder.
        is_later: the system reboots next, so the unit is not started now.
    """
    settings = json.loads((card / SETTINGS).read_text(encoding="utf-8"))
    swarm = _activated(release)
    if _trouble_of("id", ACCOUNT):
        options = ["--system", "--user-group", "--create-home", "--shell", shutil.which("bash") or "/bin/sh"]
        _run("useradd", *options, "--home-dir", str(ACCOUNT_HOME), ACCOUNT)
    for group in _HARDWARE_GROUPS:
        if not _trouble_of("getent", "group", group):
            _run("usermod", "--append", "--groups", group, ACCOUNT)
    # The account will own the code, to upgrade it, so nobody else may run that code with their own rights.
    # The account itself, as in `swarm rsh`, may not use sudo.
    switch = f'$([ "$(id -un)" = {ACCOUNT} ] || echo sudo -H -u {ACCOUNT})'
    _write_command(Path("/usr/local/bin/swarm"), f"{switch} {_launched(release, swarm)}")
    allowed = tomllib.loads(settings["config"]).get("maintenance", {})
    programs = [f"/usr/sbin/{name}" for name in ("reboot", "poweroff") if allowed.get(name) is True]
    if programs and Path("/etc/sudoers.d").is_dir():
        write_private(Path("/etc/sudoers.d/swarm"), f"{ACCOUNT} ALL=(root) NOPASSWD: {', '.join(programs)}\n")
    _KEPT_ORDER.parent.mkdir(exist_ok=True)
    write_private(
        _KEPT_ORDER,
        json.dumps({**settings, "step": "system", "card": str(card), "suffix": secrets.token_hex(2)}),
    )
    # Once the order is gone the account may own the code, which root must then not run.
    enroll = f"[ ! -f {_KEPT_ORDER} ] || {release}/bin/python -I -m swarm.provision.enrollment <{_KEPT_ORDER}"
    add_step(_STEP, f"{enroll}\nsync\nchown -R {ACCOUNT}: {release.parent.parent}", pause_s=10)
    _empty(card)
    if not is_later:
        start_step(_STEP)
    print(f"installed; `journalctl -u {_STEP}` shows the rest")


def _empty(card: Path) -> None:
    (card / "install.py").unlink(missing_ok=True)
    settings = card / SETTINGS
    if settings.exists():
        with settings.open("r+b") as file:  # deleting it would leave the secret in the free space
            file.write(bytes(settings.stat().st_size))
            file.flush()
            full_fsync(file.fileno())
        settings.unlink()
    shutil.rmtree(card / "wheels", ignore_errors=True)


def enroll_system(release: Path, order: dict[str, Any]) -> None:
    """Join as the account, and install the system unit."""
    _empty(Path(order["card"]))  # the power may have failed before that
    swarm = _activated(release)
    home = Home(ACCOUNT_HOME / ".local/state/swarm")
    as_account = ["runuser", "-u", ACCOUNT, "--"]
    place = ["--home", str(home.root)]
    if not home.mesh.exists():
        if order["config"]:
            write = 'umask 077; mkdir -p "${0%/*}" && printf %s "$1" > "$0"'
            _run(*as_account, "sh", "-c", write, str(home.config), order["config"])
        name = order["name"] or socket.gethostname()
        if not order["name"] and (order["is_shared"] or name in _STOCK_NAMES):
            name = f"{name}-{order['suffix']}"
        way_in = (
            ["--pair", "--wait", "1h", "--code", order["code"]] if "code" in order else [order["invitation"]]
        )
        way_in += ["--allow-upgrades"] if order.get("allow_upgrades") else []
        way_in += ["--sandbox", order["sandbox"]] if "sandbox" in order else []
        if subprocess.run(
            [*as_account, swarm, "join", *way_in, *place, f"--name={name}"], check=False
        ).returncode:
            raise SwarmError("the node has not joined yet; trying again")
    _run(swarm, "service", "install", "--system", *place)
    os.sync()  # the unit and the node's keys must outlast a power cut before the order goes
    _KEPT_ORDER.unlink()


def _activated(release: Path) -> str:
    """Make a release the current one; return the command `swarm` of whichever release is current."""
    activate(release.parent.parent, release)
    return str(release.parent.parent / "current/bin/swarm")


def _launched(release: Path, swarm: str) -> str:
    return shlex.join([str(release.parent.parent / LAUNCHER), swarm])


def _write_command(path: Path, command: str) -> bool:
    """Write a script that runs `command`, unless something else has its name; return whether it did."""
    if os.path.lexists(path) and (path.is_symlink() or COMMAND_MARK.encode() not in path.read_bytes()):
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f'#!{script_shell()}\n{COMMAND_MARK}\nexec {command} "$@"\n', encoding="utf-8")
    path.chmod(0o755)
    return True


def _trouble_of(*command: str) -> str:
    """Run a command; return why it failed, "" if it did not."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    except OSError as error:
        return f"{command[0]}: {error.strerror}"
    said = done.stderr.strip().splitlines() or [f"exit code {done.returncode}"]
    return said[-1].removeprefix("swarm: ") if done.returncode else ""


def _run(*command: str) -> None:
    if trouble := _trouble_of(*command):
        raise SwarmError(f"{command[0]} failed: {trouble}")


def main() -> int:
    """Carry out the order on standard input; return the exit code."""
    order, release = json.load(sys.stdin), Path(sys.prefix).resolve()
    try:
        if order["step"] == "user":
            return enroll_user(release, order["invitation"], order["words"], order.get("answers"))
        if order["step"] == "card":
            take_over_card(release, Path(order["card"]), order["later"])
        else:
            enroll_system(release, order)
    except (SwarmError, InstallError, OSError, subprocess.CalledProcessError) as error:
        print(f"swarm: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
