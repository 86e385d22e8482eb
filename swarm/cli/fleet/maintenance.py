"""Looking after nodes from afar: upgrade, reboot, poweroff."""

from __future__ import annotations

import contextlib
import functools
import re
import tempfile
import time
from collections.abc import Callable
from datetime import date, datetime, timedelta
from datetime import time as time_of_day
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from swarm.cli.node.drain_report import DrainReport
from swarm.cli.node.provisioning import explained, python_option, python_source
from swarm.cli.selection import check_selection, choose_nodes, node_options
from swarm.cli.shared import C, Duration, complain, json_option, mesh_options, print_json, with_options
from swarm.cli.text import printable

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.fleet.rollout import Rollout, Row
    from swarm.provision.wheel_choice import Wheel

DAY_S = 86_400
_TIME = re.compile(
    r"(?:(?P<date>\d{4}-\d\d-\d\d|\d{8})(?:[ T_]|$))?"
    r"(?:(?P<hour>\d\d|\d(?!\d))(?P<rest>:\d\d(?::\d\d(?:\.\d+)?)?|\d\d(?:\d\d)?)?"
    r" ?(?P<half>[ap]m)? ?(?P<zone>Z|UTC|[+-]\d\d(?::?\d\d)?)?)?",
    re.IGNORECASE | re.ASCII,
)
"""Stricter than `fromisoformat`, which reads 23.30 as 23:00 and takes any character to end the date."""


def order_options(timeout_help: str) -> Callable[[C], C]:
    """Return the options that all three commands have."""
    options = [
        node_options,
        click.option(
            "--drain",
            type=Duration(DAY_S),
            default="10m",
            show_default=True,
            help="How long a node waits for its running tasks; after that they are rerun elsewhere.",
        ),
        click.option(
            "--timeout", type=Duration(DAY_S, 1), default="5m", show_default=True, help=timeout_help
        ),
        mesh_options,
        json_option,
    ]
    return lambda command: with_options(options, command)


at_option = click.option(
    "--at",
    metavar="TIME",
    help="Return now, and have all chosen nodes act at 03:00, at '2030-01-31 03:00' or in +90m.",
)


@click.command("upgrade")
@click.argument("wheels", metavar="[WHEEL]...", nargs=-1, type=click.Path(exists=True, path_type=Path))
@python_option
@order_options("How long an upgraded node has to rejoin before it switches back.")
def upgrade_command(wheels: tuple[Path, ...], python: str | None, **given: Any) -> int:
    """Upgrade the nodes one at a time, the leader last. Jobs keep running.

    Each node gets the best WHEEL for its platform; a folder stands for its wheels. Without any, the nodes get
    the release of this computer. A node that does not rejoin switches back, and the upgrade stops there.

    The owner of each node must allow it with `swarm join --restart --allow-upgrades`.
    """
    from swarm.provision.wheel_choice import PROJECT

    check_selection(given["everywhere"] or not given["selected"], given["selected"])
    with explained(), tempfile.TemporaryDirectory() as scratch:
        source = python_source(python, given["home"])
        found = _read_wheels(wheels, Path(scratch), with_own=not wheels or source is not None)
        is_named = any(
            wheel.name == PROJECT and path.parent != Path(scratch) for wheel, path in found.items()
        )
        return _roll("upgrade", given, lambda rollout, node: rollout.upgrade(node, found, is_named, source))


@click.command("reboot")
@at_option
@order_options("How long a machine has to go down and come back.")
def reboot_command(at: str | None, **given: Any) -> int:
    """Reboot the machines of the selected nodes, one at a time, and wait for each to rejoin.

    The owner of each node must allow it with `reboot = true` under [maintenance] in swarm.toml.
    """
    return _shut_down("reboot", at, given)


@click.command("poweroff")
@at_option
@order_options("How long a machine has to go down before its node starts again.")
def poweroff_command(at: str | None, **given: Any) -> int:
    """Power off the machines of the selected nodes, one at a time.

    The owner of each node must allow it with `poweroff = true` under [maintenance] in swarm.toml.
    """
    return _shut_down("poweroff", at, given)


def _shut_down(action: str, at: str | None, given: dict[str, Any]) -> int:
    check_selection(given["everywhere"], given["selected"])
    if at is None:
        return _roll(action, given, lambda rollout, node: rollout.shut_down(node))
    moment = moment_of(at, time.time())
    return _roll(action, given, lambda rollout, node: rollout.shut_down_at(node, moment))


def moment_of(text: str, now: float) -> float:
    """Return the future time that ``--at`` means, in seconds since 1970; raises UsageError or ConfigError."""
    from swarm.core.durations import duration_s

    words = " ".join(text.split())
    if re.fullmatch(r"\+ ?[0-9.]*[1-9][0-9.]*", words):
        raise click.UsageError(
            f"--at {text!r} needs a unit; write {words}m for minutes or {words}s for seconds"
        )
    try:
        if words.startswith("+"):
            moment = now + duration_s(words[1:], "what follows --at +")
        else:
            read = _read_time(words, now)
            moment = read.timestamp()
            if moment != read.replace(fold=1).timestamp():
                raise click.UsageError(
                    f"--at {text!r} is in the hour that summer time skips or repeats; add the offset "
                    f"from UTC, as in '{read.astimezone().isoformat(' ', 'minutes')}'"
                )
    except (ValueError, OverflowError):
        raise click.UsageError(
            f"--at {text!r} is not a time; write 03:00, '2030-01-31 03:00' or +90m"
        ) from None
    if not now <= moment <= now + 366 * DAY_S:
        raise click.UsageError(f"--at {text!r} is {'past' if moment < now else 'more than a year away'}")
    return moment


def _read_time(words: str, now: float) -> datetime:
    """Return a date, the next occurrence of a time of day, or both together; raises ValueError."""
    match = _TIME.fullmatch(words)
    if match is None or not (match["date"] or ":" in words[:3] or match["half"]):
        raise ValueError(words)
    hour, rest = int(match["hour"] or 0), match["rest"] or ""
    if match["half"]:
        if not 1 <= hour <= 12:
            raise ValueError(words)
        hour = hour % 12 + 12 * (match["half"].lower() == "pm")
    clock = time_of_day.fromisoformat(f"{hour:02}{rest}{(match['zone'] or '').upper().replace('UTC', 'Z')}")
    if match["date"]:
        return datetime.combine(date.fromisoformat(match["date"]), clock)
    today = datetime.combine(datetime.fromtimestamp(now, clock.tzinfo).date(), clock)
    return today if today.timestamp() > now else today + timedelta(days=1)


def _read_wheels(given: tuple[Path, ...], scratch: Path, with_own: bool) -> dict[Wheel, Path]:
    """Return the given wheels, and `with_own` those of this installation, unless swarm itself is given."""
    from swarm.core.errors import ConfigError
    from swarm.provision.wheel_choice import PROJECT, describe
    from swarm.provision.wheelhouse import gather

    paths = [path for place in given for path in (sorted(place.glob("*.whl")) if place.is_dir() else [place])]
    found = {describe(path): path for path in paths}
    if with_own:
        named = {wheel.name for wheel in found} & {PROJECT}
        found |= {wheel: path for wheel, path in gather(given, scratch).items() if wheel.name not in named}
    if all([wheel.name != PROJECT for wheel in found]):
        place = ", ".join(map(str, given)) or "this installation"
        raise ConfigError(f"there is no wheel of swarm in {place}; `make wheels` puts them into dist")
    return found


def _show_drain(report: DrainReport, mesh: Mesh, node: dict[str, Any]) -> None:
    from swarm.client.monitor import Monitor
    from swarm.core.errors import SwarmError

    if report.is_due():
        with contextlib.suppress(SwarmError, TimeoutError, OSError):  # it may have just gone
            if work := Monitor(mesh).ask_node(node["id"], "tasks"):
                report.show({"tasks": [task["name"] for task in work["tasks"]]})


def _roll(action: str, given: dict[str, Any], act: Callable[[Rollout, Row], str]) -> int:
    """Act on one node after the other until one fails; return the exit code."""
    from swarm.fleet.rollout import Failed, Rollout, Skipped

    rollout = Rollout(action, given["home"], given["mesh"], given["drain"], given["timeout"])
    rows: dict[str, dict[str, str]] = {}
    with contextlib.closing(rollout):
        nodes = choose_nodes(rollout.nodes(), given["selected"])
        for node in rollout.in_turn(nodes):
            name = node["name"]
            rollout.on_drain = functools.partial(_show_drain, DrainReport(name))
            try:
                state, text = "done", act(rollout, node)
            except Skipped as reason:
                state, text = "skipped", str(reason)
            except Failed as reason:
                state, text = "failed", str(reason)
            rows[node["id"]] = {"node": name, "state": state, "message": text}
            if state != "done":
                complain(f"{name} {'is skipped' if state == 'skipped' else state}: {text}")
            elif not given["as_json"]:
                click.echo(printable(f"{name} {text}"))
            if state == "failed":
                break
    left = [node["name"] for node in nodes if node["id"] not in rows]
    if left:
        complain(f"the {action} stops here; not touched: {', '.join(left)}")
    if given["as_json"]:
        print_json([*rows.values(), *[{"node": name, "state": "untouched", "message": ""} for name in left]])
    return int(any([row["state"] != "done" for row in rows.values()]))
