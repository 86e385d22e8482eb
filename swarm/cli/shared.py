"""What several commands share: options, asking the mesh, printing."""

from __future__ import annotations

import base64
import functools
import gc
import importlib
import json
import math
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from swarm.cli.text import printable_lines

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.home.directory import Home

C = TypeVar("C", bound=Callable[..., Any])

TEXT_SIZE_MAX = 65_536
STATUS_TIMEOUT_S = 4.0
"""A node that has not told its status by then stands still; a busy one on a small board needs a second."""
LAST_TIMEOUT_S = 15.0
"""What it is given once more where no other node can be reached."""


def with_options(options: Sequence[Callable[[C], C]], command: C) -> C:
    """Add several options, which the help lists in this order."""
    for option in reversed(options):
        command = option(command)
    return command


def home_option(command: C) -> C:
    """Add ``--home``."""
    return click.option(
        "--home",
        type=click.Path(file_okay=False, path_type=Path),
        envvar="SWARM_HOME",
        help="Node home directory (default: SWARM_HOME or ~/.local/state/swarm).",
    )(command)


def mesh_options(command: C) -> C:
    """Add ``--home`` and ``--mesh``."""
    option = click.option(
        "--mesh",
        metavar="INVITATION",
        envvar="SWARM_MESH",
        default="",
        help="Connect to this mesh as a client (default: SWARM_MESH or the last `swarm login`).",
    )
    return home_option(option(command))


def _size_with_unit(_context: click.Context, _parameter: click.Parameter, text: str | None) -> str | None:
    """Refuse a bare number of less than a million bytes: who writes 2 means 2G."""
    from swarm.core.sizes import missing_unit

    if complaint := missing_unit(text or ""):
        raise click.BadParameter(complaint)
    return text


def size_option(name: str, text: str) -> Callable[[C], C]:
    """Return an option that takes a size with its unit; `text` says of what."""
    return click.option(name, metavar="SIZE", callback=_size_with_unit, help=text)


class Duration(click.ParamType):  # type: ignore[type-arg]  # older click cannot subscript it
    """Seconds, written as in `swarm.core.durations`; from `least_s` to `limit_s`."""

    name = "duration"

    def __init__(self, limit_s: float = math.inf, least_s: float = 0.0) -> None:
        self._least_s = least_s
        self._limit_s = limit_s

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        from swarm.core.durations import duration_s
        from swarm.core.errors import ConfigError

        try:
            seconds = duration_s(value, "it")
        except ConfigError as error:
            self.fail(str(error), param, ctx)
        if not self._least_s <= seconds <= self._limit_s:
            self.fail(
                f"{value} is not between {self._least_s:.0f} and {self._limit_s:.0f} seconds", param, ctx
            )
        return seconds


def is_given(name: str) -> bool:
    """Return whether a parameter of the running command was given on the command line."""
    return click.get_current_context().get_parameter_source(name) is click.core.ParameterSource.COMMANDLINE


def words_argument(name: str, *, required: bool = False) -> Callable[[C], C]:
    """Return an argument that is one text even when it was typed or pasted with spaces in it."""
    return click.argument(
        name,
        nargs=-1,
        required=required,
        metavar=name.upper() if required else f"[{name.upper()}]",
        callback=lambda _context, _parameter, words: " ".join(words),
    )


job_argument = click.argument("identity", metavar="ID")
task_argument = click.argument("task", required=False)


def json_option(command: C) -> C:
    """Add ``--json``."""
    return click.option("--json", "as_json", is_flag=True, help="Print JSON.")(command)


def wait_option(command: C) -> C:
    """Add ``--wait`` and ``--detach``."""
    text = "Wait for the job to end (default), or print its ID and return."
    return click.option("--wait/--detach", "is_attached", default=True, help=text)(command)


def complain(message: str) -> None:
    """Say something on standard error; control characters in it are escaped."""
    click.echo(f"swarm: {printable_lines(message)}", err=True)


def connect(home: Path | None, mesh: str, name: str = "") -> Mesh:
    """Return an open session with the mesh that the options mean."""
    load_client()
    from swarm.client.mesh import connect as connect_mesh

    return connect_mesh(mesh=mesh, home=home, name=name, output=False, workspace="inherit")


@functools.cache
def load_client() -> None:
    """Import the client unseen by the garbage collector, which would take a fifth of a command's time."""
    gc.disable()
    try:
        # The libraries come first: deep in nested imports, CPython keeps mapping and unmapping stack memory.
        for name in ("trio", "trio_websocket", "cryptography.x509", "swarm.client.mesh"):
            importlib.import_module(name)
        gc.freeze()
    finally:
        gc.enable()


def own_home(home: Path | None) -> Home:
    """Return the home directory that ``--home`` names, else the usual one."""
    from swarm.home.directory import Home

    return Home(home)


def ask_own(op: str, args: dict[str, Any], home: Path | None, timeout_s: float = 30.0) -> Any:
    """Return the answer of the node of the home directory."""
    from swarm.home.api_client import call_local

    return call_local(own_home(home), op, args, timeout_s)


def ask(op: str, args: dict[str, Any], home: Path | None, mesh: str, timeout_s: float = 30.0) -> Any:
    """Return the mesh's answer: from the node of the home directory, else over a session with any node.

    The node is first asked for its status. So what changes something is never left with one that stands
    still, which would do it when it goes on.

    Raises:
        ConfigError: an argument cannot be sent.
        ConnectFailed: no mesh is known, or none can be reached.
        CallRefused: the node says no.
        Refused: likewise, over a session.
    """
    from swarm.client.specs.sendable import packed
    from swarm.core.errors import ConnectFailed, ConnectionLost
    from swarm.home.api_client import call_local

    packed(args, f"the request {op!r}")
    place = own_home(home)
    trouble = ""
    if not mesh:
        try:
            status = call_local(place, "status", timeout_s=STATUS_TIMEOUT_S)
        except ConnectFailed:
            pass  # this host is no member, or its node is down: any other node will do
        except ConnectionLost:
            trouble = "does not answer"
        else:
            if op == "status":
                return status
            if not status.get("stands_aside"):
                return call_local(place, op, args, timeout_s)
            trouble = str(status["reason"])
    try:
        opened = connect(home, mesh, "swarm command")
    except ConnectFailed:
        if not trouble:
            raise
        # There is no other: this one may only be slow, or says what is wrong.
        call_local(place, "status", timeout_s=LAST_TIMEOUT_S)
        return call_local(place, op, args, timeout_s)
    with opened:
        if trouble:
            other = opened.engine.session.node_name
            complain(f"the node in {place.root} {trouble}; node {other} is asked instead")
        return opened.call(op, args, timeout=timeout_s)


def print_json(value: object) -> None:
    """Print a value as one line of JSON."""
    click.echo(json.dumps(to_json(value), ensure_ascii=False))


def print_outcome(as_json: bool, value: object, text: str) -> None:
    """Print what a command has done: `value` with ``--json``, else `text`."""
    if as_json:
        print_json(value)
    else:
        click.echo(text)


def to_json(value: object) -> Any:
    """Return a value as JSON can hold it: bytes as text where they are text, anything odd as its repr."""
    if value is None or isinstance(value, (bool, int, str)):
        return value
    if isinstance(value, float):
        return value if math.isfinite(value) else repr(value)
    if isinstance(value, (bytes, bytearray)):
        if len(value) > TEXT_SIZE_MAX:
            return {"bytes": len(value)}
        try:
            return bytes(value).decode()
        except UnicodeDecodeError:
            return {"base64": base64.b64encode(value).decode("ascii")}
    if isinstance(value, (list, tuple)):
        return [to_json(item) for item in value]
    if isinstance(value, dict):
        return {str(key): to_json(item) for key, item in value.items()}
    text = repr(value)
    return text if len(text) <= TEXT_SIZE_MAX else text[:TEXT_SIZE_MAX] + "…"


def size_text(size: object) -> str:
    """Return bytes as people read them."""
    if not isinstance(size, (int, float)) or isinstance(size, bool):
        return ""
    value = float(size)
    for unit in ("B", "kB", "MB", "GB"):
        if value < 1000:
            return f"{value:.0f} {unit}" if unit == "B" or value >= 100 else f"{value:.1f} {unit}"
        value /= 1000
    return f"{value:.1f} TB"
