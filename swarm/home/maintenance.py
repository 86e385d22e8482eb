"""Orders to upgrade a node, or to reboot or power off its machine, and what its home remembers of them.

A member proves an order with the mesh's secret. The node records it before acting, and an order is valid for
one boot of one node, so no retry or replay acts twice. Every start of a node imports this first.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from swarm.home.clock import SystemClock
from swarm.home.directory import Home, read_json_file, read_or_empty, write_private

UPGRADE: Final = "upgrade"
REBOOT: Final = "reboot"
POWEROFF: Final = "poweroff"
ACTIONS: Final = (UPGRADE, REBOOT, POWEROFF)

ACCEPTED: Final = "accepted"
DONE: Final = "done"
FAILED: Final = "failed"
RECORDS_MAX: Final = 100
TRIAL_VARIABLE: Final = "SWARM_ON_TRIAL"
"""In the environment of a node whose release is being tried."""

_PACKAGE: Final = Path(__file__).resolve().parents[1]


class Order(NamedTuple):
    """What one node is to do. It travels as a JSON object, so that later releases can add fields.

    Attributes:
        id: random.
        action: one of `ACTIONS`.
        node: the id of the node.
        boot: its :func:`boot_id`.
        drain_s: how long its running tasks may still take.
        timeout_s: how long a new release has to rejoin, or the machine to go down.
        has_others: whether rejoining means meeting another node.
        release: for an upgrade, the folder of the new release.
    """

    id: str
    action: str
    node: str
    boot: str
    drain_s: float
    timeout_s: float
    has_others: bool = False
    release: str = ""

    def to_text(self) -> str:
        """Return what :func:`order_of` reads."""
        return json.dumps(self._asdict())


def order_of(text: str) -> Order:
    """Return the order in a text whose proof was checked."""
    values = json.loads(text)
    return Order(*[values[field] for field in Order._fields])


def proof_of(key: bytes, text: str) -> str:
    """Return what shows that an order comes from a member; `key` is `MeshKeys.order_key`."""
    import hmac

    return hmac.new(key, text.encode(errors="replace"), "sha256").hexdigest()


def boot_id() -> str:
    """Return what differs after every boot of this machine, "" where the system does not tell."""
    return read_or_empty(Path("/proc/sys/kernel/random/boot_id")).strip()


def boot_clock_s() -> float:
    """Return the time by a clock that nobody sets, and that runs while the machine sleeps."""
    return SystemClock().now()


def read_records(home: Home) -> dict[str, Any]:
    """Return {state, error, pid} of the latest orders, by id."""
    return read_json_file(home.root / "maintenance.json") or {}


def record(home: Home, order: Order, state: str, error: str = "") -> None:
    """Remember how far an order has come; raises StorageError."""
    records = {**read_records(home), order.id: {"state": state, "error": error, "pid": os.getpid()}}
    write_private(home.root / "maintenance.json", json.dumps(dict(list(records.items())[-RECORDS_MAX:])))


def home_prefix(home: Home) -> Path:
    """Return where upgrades go when pip installed swarm: that environment may serve others, and stays."""
    return home.root.absolute() / "installation"


def installation_stamp() -> str:
    """Return what tells the running installation from others, and from itself after pip has replaced it."""
    return f"{_PACKAGE} {(_PACKAGE / '__init__.py').stat().st_mtime_ns}"


def release_environment() -> dict[str, str]:
    """Return this process's variables for another release, without the path to this one."""
    environment = dict(os.environ)
    paths = environment.pop("PYTHONPATH", "").split(os.pathsep)
    kept = os.pathsep.join([path for path in paths if path and Path(path).resolve() != _PACKAGE.parent])
    return {**environment, "PYTHONPATH": kept} if kept else environment


def follow_upgrade(arguments: Sequence[str]) -> None:
    """Become the node of the release that has replaced this installation for a home; return if none has."""
    if "--home" not in arguments[:-1]:
        return
    prefix = home_prefix(Home(Path(arguments[arguments.index("--home") + 1])))
    with contextlib.suppress(OSError):  # such as a release whose Python the system has removed
        if (prefix / "replaces").read_bytes() == installation_stamp().encode(errors="replace"):
            python = str(prefix / "current/bin/python")
            sys.stderr.flush()
            os.execve(python, [python, "-P", "-m", "swarm.daemon", *arguments], release_environment())  # noqa: S606 - no shell is wanted
