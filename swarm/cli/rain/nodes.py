"""Running a server or a governor. The node runs in this very process, so that a signal reaches it.

Scripts send SIGTERM, clean up and start again without waiting, as they could with Rain. So the process then
ends at once, and the next start removes its home.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import shlex
import socket
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from swarm.cli.rain.events_api import EventsServer
from swarm.client.local_nodes import HOME_PREFIX, sweep_homes
from swarm.client.node_rows import is_present
from swarm.compat.rain.cluster.event_log import EventLog
from swarm.compat.rain.executor.external import COMMANDS_VARIABLE
from swarm.compat.rain.executor.runner import EXECUTOR_TAG, run_task
from swarm.core.errors import ConfigError, ConnectFailed, SwarmError
from swarm.core.ids import Address
from swarm.daemon import daemon
from swarm.exec.isolation.priority import set_process_name
from swarm.formats.documents import parse_toml
from swarm.formats.text import read_text
from swarm.home import rain_registry as registry
from swarm.home.api_client import call_local
from swarm.home.directory import Home, read_json_file
from swarm.home.options import DaemonOptions

JOIN_TIMEOUT_S: Final = 30.0
MEMBERS_INTERVAL_S: Final = 2.0
_POLL_S: Final = 0.02

_written: Final[list[Path]] = []
"""The entry of this process in the registry, once it has one."""


def run_server(listen: Address, http_port: int, logdir: Path, ready_file: Path | None) -> int:
    """Be a server until stopped, and return the exit code.

    Raises:
        ConfigError: the user has a node on that port, or the HTTP port is taken.
    """
    if registry.has_node(listen[1]):
        raise ConfigError(f"Rain already runs on port {listen[1]}; use `rain stop`, or change --listen")
    home = _new_home(logdir, logdir / "server.log")
    events = logdir / "events.jsonl"
    log, known, noting = EventLog(events), set[str](), threading.Lock()

    def note_governors() -> None:
        with noting, contextlib.suppress(SwarmError):
            nodes = call_local(home, "nodes")
            now = {node["address"] for node in nodes if node["slots"] and is_present(node)}
            for governor in sorted(now - known):
                log.add("GovernorNew", governor=governor)
            for governor in sorted(known - now):
                log.add("GovernorRemoved", governor=governor, error_msg="")
            known.clear()
            known.update(now)

    def accompany() -> None:
        _wait_until(home, lambda status: bool(status["leader"]))
        _announce(home, listen[1], events, listen[0], ready_file)
        while True:
            note_governors()
            time.sleep(MEMBERS_INTERVAL_S)

    with EventsServer(http_port, log, note_governors) as server:
        threading.Thread(target=server.serve_forever, args=(3600.0,), daemon=True).start()
        options = DaemonOptions(name="server", listen=listen[0] or None, port=listen[1], cores="0")
        return _run(home, options, registry.server_invitation(listen[1]), accompany)


def run_governor(
    server: Address,
    listen: Address,
    cpus: int,
    config: Path | None,
    folders: tuple[Path, Path],
    ready_file: Path | None,
) -> int:
    """Be a governor until stopped, and return the exit code. `folders` are for work and for logs.

    Raises:
        SwarmError: the configuration is invalid, the server does not answer, or its secret is not known.
    """
    commands = read_executors(config) if config else {}
    try:
        node = registry.find_node(*server)
    except ConnectFailed as error:
        raise ConnectFailed(f"cannot connect to {server[0]}:{server[1]}: {error}") from None
    invitation = node.invitation or _known_invitation()
    host = listen[0] or (node.listen if registry.is_loopback(node.listen) else "")
    home = _new_home(folders[0], folders[1] / "governor.log")

    def accompany() -> None:
        if not _wait_until(home, _has_joined, JOIN_TIMEOUT_S):
            sys.stderr.write(
                f"rain: the server at {node.address} has not accepted this governor; it goes on trying."
                " Is the secret that of this cluster (`rain invite` there), and is UDP open?\n"
            )
            _wait_until(home, _has_joined)
        _announce(home, server[1], node.events, host, ready_file)

    os.environ[COMMANDS_VARIABLE] = json.dumps(commands)
    options = DaemonOptions(
        name="governor",
        listen=host or None,
        port=listen[1] or None,
        peer=(node.address,),
        cores=str(cpus),
        tag=tuple([EXECUTOR_TAG + name for name in commands]),
    )
    return _run(home, options, invitation, accompany)


def _has_joined(status: dict[str, Any]) -> object:
    return status["leader"] and status["members"]["alive"] > 1


def read_executors(path: Path) -> dict[str, list[str]]:
    """Return the commands in the tables ``[executors.NAME]`` of a governor's configuration.

    Raises:
        ConfigError: the file cannot be read, or is no such configuration.
    """
    document = parse_toml(read_text(path), str(path))
    for key in [key for key in document if key != "executors"]:
        raise ConfigError(f"{path}: unknown key {key!r}; there are only tables [executors.NAME]")
    tables = document.get("executors", {})
    commands = {}
    for name, table in tables.items() if isinstance(tables, dict) else [("NAME", None)]:
        for key in [key for key in table if key != "command"] if isinstance(table, dict) else ():
            raise ConfigError(f"{path}: unknown key {key!r} in [executors.{name}]; there is only `command`")
        command = table.get("command") if isinstance(table, dict) else None
        try:
            words = shlex.split(command) if isinstance(command, str) and "\0" not in command else []
        except ValueError:
            words = []
        if not words:
            raise ConfigError(
                f'{path}: [executors.{name}] needs command = "PROGRAM ARGUMENTS", not {command!r}'
            )
        commands[name] = [str(Path(words[0]).absolute()) if "/" in words[0] else words[0], *words[1:]]
    return commands


def _known_invitation() -> str:
    """Return the invitation that swarm's own commands would use here."""
    if invitation := os.environ.get(registry.MESH_VARIABLE):
        return invitation
    home = Home()
    for path in (home.mesh, home.login):
        with contextlib.suppress(FileNotFoundError):
            return path.read_text(encoding="ascii")
    raise ConfigError(
        "the secret of that cluster is not known here: run `rain invite` on the server's machine, and give "
        f"what it prints to `swarm login` or in {registry.MESH_VARIABLE}"
    )


def _new_home(folder: Path, log: Path) -> Home:
    """Return a home for this process alone, whose log outlives it."""
    sweep_homes(folder)
    registry.remove_ended(HOME_PREFIX)
    home = Home(Path(tempfile.mkdtemp(prefix=HOME_PREFIX, dir=folder)))
    home.log.symlink_to(log)
    return home


def _run(home: Home, options: DaemonOptions, invitation: str, accompany: Callable[[], None]) -> int:
    name = f"{options.name}-{socket.gethostname().partition('.')[0][:24]}-{os.getpid()}"
    options = dataclasses.replace(
        options, home=home.root, name=name, no_multicast=True, foreground=True, temporary=True
    )
    set_process_name("rain")
    os.environ[registry.MESH_VARIABLE] = invitation  # the daemon takes it out again
    threading.Thread(target=accompany, daemon=True).start()
    try:
        preload = [] if options.cores == "0" else [run_task.__module__]
        return daemon.main(options.to_arguments(), preload, is_abrupt=True)
    finally:
        for path in _written:
            path.unlink(missing_ok=True)


def _wait_until(
    home: Home, is_met: Callable[[dict[str, Any]], object], timeout_s: float = float("inf")
) -> bool:
    deadline, pause_s = time.monotonic() + timeout_s, _POLL_S
    while time.monotonic() < deadline:
        with contextlib.suppress(SwarmError):
            if home.ready.exists() and is_met(call_local(home, "status")):
                return True
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.05, 1.0)
    return False


def _announce(
    home: Home, server_port: int, events: Path | None, listen: str, ready_file: Path | None
) -> None:
    port = (read_json_file(home.ready) or {})["port"]
    _written.append(registry.register(port, home, server_port, events, listen))
    if ready_file is not None:
        ready_file.write_text("ready\n", encoding="ascii")
