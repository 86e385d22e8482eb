"""The steps of an upgrade, reboot or power-off that run on the node concerned, as tasks.

Each takes the node's home, or None in a task, and returns (value, error text). Other releases call them by
name, so their names and arguments stay as they are.
"""

from __future__ import annotations

import sys
import sysconfig
import time
from pathlib import Path
from typing import Any, Final

from swarm.core.errors import SwarmError
from swarm.deploy.receiving import error_text
from swarm.home import maintenance as orders
from swarm.home.api_client import CallRefused, call_local
from swarm.home.directory import Home
from swarm.home.own_node import node_home
from swarm.provision.installer import own_prefix
from swarm.provision.interpreters import PythonArchive
from swarm.provision.successor import make_successor
from swarm.provision.wheel_choice import InstallError, normalized, this_platform
from swarm.version import __version__, is_compiled

LATE_S: Final = 600.0
"""An order for a set time lapses so long after it."""
REFUSED: Final = "it refuses: "
"""Begins the error of :func:`deliver` when the node has certainly not acted."""


def inspect(home: Home | None) -> tuple[dict[str, Any] | None, str]:
    """Return the answer to "maintenance.state", with the platform and facts about the installation."""
    try:
        state = call_local(home or node_home(), "maintenance.state")
    except SwarmError as error:
        return None, str(error)
    build = {"version": __version__, "compiled": is_compiled(), "has_prefix": own_prefix() is not None}
    listed = [path.stem for folder in sys.path for path in Path(folder).glob("*.*-info")]
    packages = sorted({normalized(name.partition("-")[0]) for name in listed})
    return {**state, **build, "packages": packages, "platform": tuple(this_platform())}, ""


def deliver(home: Home | None, text: str, proof: str) -> tuple[None, str]:
    """Give the node an order; it ignores one that it has had before."""
    try:
        call_local(home or node_home(), "maintenance.order", {"order": text, "proof": proof})
    except SwarmError as error:
        return None, f"{REFUSED if isinstance(error, CallRefused) else ''}{error}"
    return None, ""


def deliver_at(text: str, proof: str, clock_s: float) -> None:
    """As a process: give the node an order when its `boot_clock_s` reaches a time."""
    if orders.order_of(text).boot != orders.boot_id():
        return
    while (left_s := clock_s - orders.boot_clock_s()) > 0:
        time.sleep(min(left_s, 1.0))
    error = "its time is long past" if left_s < -LATE_S else deliver(None, text, proof)[1]
    if error:
        sys.stderr.write(f"swarm: the order is dropped: {error}\n")


def stage(
    home: Home | None, wheels: dict[str, bytes], python: tuple[list[Any], bytes] | None = None
) -> tuple[str | None, str]:
    """Install wheels, by file name, as a release beside the running one; return its folder.

    The dependencies that are not among them are taken from the running installation. Optionally,
    `python` can have the fields and the content of a `PythonArchive` for the release.
    """
    prefix = own_prefix() or orders.home_prefix(home or node_home())
    archive = (PythonArchive(*python[0]), python[1]) if python else None
    try:
        return str(make_successor(prefix, Path(sysconfig.get_path("purelib")), wheels, archive).resolve()), ""
    except InstallError as error:
        return None, str(error)
    except OSError as error:
        return None, error_text(error)
