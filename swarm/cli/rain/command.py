"""The ``rain`` command, which is also ``swarm rain``."""

from __future__ import annotations

import json
import os
import shlex
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, NoReturn

import click

from swarm.cli.shared import ask_own
from swarm.core.errors import ConfigError, ConnectFailed, SwarmError
from swarm.version import __version__

SERVER_PORT: Final = 7210
HTTP_PORT: Final = 7222

_Command = Callable[..., Any]
_PATH: Final = click.Path(path_type=Path, resolve_path=True)


class _Address(click.ParamType):  # type: ignore[type-arg, unused-ignore]  # generic in newer versions of click
    """``PORT``, ``ADDR`` or ``ADDR:PORT``, as (host, port); the host is "" for all interfaces."""

    name = "address"

    def __init__(self, default_port: int) -> None:
        self._default_port = default_port

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[str, int]:
        host, port = str(value), str(self._default_port)
        if host.isdecimal():
            host, port = "", host
        elif host.count(":") == 1 or "]:" in host:
            host, _, port = host.rpartition(":")
        if not port.isdecimal() or not min(1, self._default_port) <= int(port) < 65536:
            self.fail(f"{value!r} is not PORT, ADDR or ADDR:PORT with a port from 1 to 65535", param, ctx)
        return "" if host in ("0.0.0.0", "[::]", "::") else host.strip("[]"), int(port)  # noqa: S104


def _address_option(*names: str, port: int, text: str) -> Callable[[_Command], _Command]:
    return click.option(*names, type=_Address(port), default=str(port), help=text)


_listen = _address_option(
    "-l", "--listen", port=SERVER_PORT, text="PORT, ADDR or ADDR:PORT of the server (default: 0.0.0.0:7210)."
)
_http_listen = _address_option(
    "--http-listen", port=HTTP_PORT, text="Port of POST /events, always on loopback (default: 7222)."
)
_logdir = click.option("--logdir", type=_PATH, help="Directory for logs (default: a new temporary one).")
_workdir = click.option("--workdir", type=_PATH, help="Directory for a governor's data (default: $TMPDIR).")
_ready_file = click.option("--ready-file", type=_PATH, help="File to create when it is ready.")


@click.group("rain", context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(__version__, "-V", "--version", message="Rain 0.4 on swarm %(version)s")
def rain_command() -> None:
    """Start and stop clusters for Rain programs."""
    from swarm.home.launch import check_can_run_nodes

    check_can_run_nodes()


@rain_command.command("server")
@_listen
@_http_listen
@_logdir
@_ready_file
def _server(
    listen: tuple[str, int], http_listen: tuple[str, int], logdir: Path | None, ready_file: Path | None
) -> NoReturn:
    """Run a server: a node that clients and governors connect to, and that runs no tasks."""
    from swarm.cli.rain.nodes import run_server

    sys.exit(run_server(listen, http_listen[1], _directory(logdir), _fresh(ready_file)))


@rain_command.command("governor")
@click.argument("server", type=_Address(SERVER_PORT))
@_address_option("-l", "--listen", port=0, text="PORT, ADDR or ADDR:PORT (default: a free port).")
@click.option("--cpus", default="detect", metavar="N", help="A number, `detect` (default), or -N: all but N.")
@click.option("--config", type=_PATH, help="TOML file that names external executors.")
@_workdir
@_logdir
@_ready_file
def _governor(
    server: tuple[str, int],
    listen: tuple[str, int],
    cpus: str,
    config: Path | None,
    workdir: Path | None,
    logdir: Path | None,
    ready_file: Path | None,
) -> NoReturn:
    """Run a governor: a node that runs tasks for the cluster of SERVER (ADDR or ADDR:PORT)."""
    import tempfile

    from swarm.cli.rain.nodes import run_governor

    count, address = _cpu_count(cpus), (server[0] or "127.0.0.1", server[1])
    folders = _directory(workdir or Path(tempfile.gettempdir())), _directory(logdir)
    sys.exit(run_governor(address, listen, count, config, folders, _fresh(ready_file)))


@rain_command.command("start")
@click.option("--simple", is_flag=True, help="One governor on this machine, with all its CPUs.")
@click.option("--local-governors", metavar="[N,...]", help="Governors on this machine, by their CPUs.")
@click.option("--governor-host-file", type=_PATH, help="Hosts to start a governor on over ssh, one a line.")
@click.option("--autoconf", type=click.Choice(["pbs"]), help="Take the hosts from $PBS_NODEFILE.")
@click.option("--governor-config", type=_PATH, help="The --config of each governor.")
@click.option(
    "--remote-init", default="", metavar="COMMANDS", help="Shell commands to run on each host first."
)
@click.option("-S", "reserves_cpu", is_flag=True, help="Leave one CPU of this machine to the server.")
@click.option("--runprefix", default="", metavar="COMMAND", help="Run each process under this command.")
@_listen
@_http_listen
@_workdir
@_logdir
def _start(simple: bool, local_governors: str | None, **given: Any) -> None:
    """Start a server and governors in the background, and wait until they are ready."""
    from swarm.cli.rain.start import Plan, Starter

    if simple and local_governors is not None:
        raise click.UsageError("--simple and --local-governors are mutually exclusive")
    local = ["detect"] if simple else _local_cpus(local_governors or "[]")
    hosts = _hosts(given["governor_host_file"], given["autoconf"])
    if not local and not hosts:
        raise click.UsageError("no governors are specified; give --simple, --local-governors or a host file")
    try:
        prefix = shlex.split(given["runprefix"])
    except ValueError as error:
        raise click.UsageError(f"--runprefix {given['runprefix']!r} is no command: {error}") from None
    plan = Plan(
        listen=given["listen"],
        http_port=given["http_listen"][1],
        logdir=_directory(given["logdir"]),
        workdir=given["workdir"],
        config=given["governor_config"],
        local=local,
        hosts=hosts,
        reserves_cpu=given["reserves_cpu"],
        prefix=prefix,
        remote_init=given["remote_init"],
    )
    for name, pid in Starter(plan).start().items():
        click.echo(f"{name}: pid {pid}")
    click.echo(f"Rain started on port {plan.listen[1]}, with logs in {plan.logdir}; `rain stop` stops it.")


@rain_command.command("stop")
@click.option("--port", type=int, help="Only those of the cluster whose server has this port.")
def _stop(port: int | None) -> None:
    """Stop your servers and governors on this machine."""
    from concurrent.futures import ThreadPoolExecutor

    from swarm.home.directory import Home
    from swarm.home.launch import stop_daemon

    homes = [Home(Path(entry["home"])) for entry in _running(port)]
    with ThreadPoolExecutor(len(homes)) as pool:
        click.echo(f"stopped pid {', '.join(map(str, pool.map(stop_daemon, homes)))}")


@rain_command.command("invite")
@click.option(
    "--port", type=int, default=SERVER_PORT, show_default=True, help="Port of the cluster's server."
)
def _invite(port: int) -> None:
    """Print the cluster's secret, for `swarm login` or SWARM_MESH on other machines."""
    click.echo(ask_own("invite", {}, Path(_running(port)[0]["home"]))["invitation"])


def _running(port: int | None) -> list[dict[str, Any]]:
    from swarm.home.rain_registry import running_nodes

    entries = running_nodes(port)
    if not entries:
        raise ConnectFailed(f"no server or governor of yours runs here{f' for port {port}' if port else ''}")
    return entries


def _directory(path: Path | None) -> Path:
    import tempfile

    try:
        if path is None:
            return Path(tempfile.mkdtemp(prefix="rain-logs-"))
        path.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=path).close()
    except OSError as error:
        raise ConfigError(f"cannot use the directory {path}: {error.strerror}") from None
    return path


def _fresh(ready_file: Path | None) -> Path | None:
    """Remove the ready file of an earlier start."""
    if ready_file is not None:
        _directory(ready_file.parent)
        if ready_file.is_dir():
            raise ConfigError(f"--ready-file {ready_file} is a directory; name a file")
        if ready_file.is_file():
            ready_file.unlink()
    return ready_file


def _cpu_count(text: str) -> int:
    detected = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    if text == "detect":
        return detected
    if not text.removeprefix("-").isdecimal() or not int(text):
        raise click.UsageError(f"--cpus is {text!r}; write a number such as 4 or -1, or `detect`")
    count = int(text)
    if count <= -detected:
        raise click.UsageError(f"{detected} cpus were detected, and --cpus={text} leaves none")
    return count if count > 0 else detected + count


def _local_cpus(text: str) -> list[str]:
    try:
        counts = json.loads(text)
    except (ValueError, RecursionError):
        counts = None
    if not isinstance(counts, list) or not all([type(count) is int and count > 0 for count in counts]):
        raise click.UsageError(f"--local-governors is {text!r}; write the CPUs of each, such as [4,4,2]")
    return [str(count) for count in counts]


def _hosts(file: Path | None, autoconf: str | None) -> list[str]:
    from swarm.cli.rain.start import read_hosts

    if autoconf and file:
        raise click.UsageError("--autoconf and --governor-host-file are mutually exclusive")
    if autoconf and not os.environ.get("PBS_NODEFILE"):
        raise click.UsageError("PBS_NODEFILE is not set; --autoconf=pbs works only inside a PBS job")
    file = Path(os.environ["PBS_NODEFILE"]) if autoconf else file
    return read_hosts(file) if file else []


def main() -> None:
    """Run the command and exit; an error is one line on stderr, with the exit codes of ``swarm``."""
    from swarm.cli.main import code_of

    try:
        rain_command(prog_name="rain")
    except SwarmError as error:
        click.echo(f"rain: {error}", err=True)
        sys.exit(code_of(error))
