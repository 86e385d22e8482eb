"""``rain start``: a server here, and governors here or over ssh."""

from __future__ import annotations

import contextlib
import os
import shlex
import socket
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final, final

from swarm.core.errors import ConfigError, SwarmError
from swarm.core.hosts import address_text
from swarm.core.ids import Address
from swarm.formats.text import read_text
from swarm.home import rain_registry as registry

READY_TIMEOUT_S: Final = 120.0
_POLL_S: Final = 0.05
_COMMAND: Final = (sys.executable, "-P", "-m", "swarm.cli.rain")
"""The path that every release knows: a host may have an older one."""


@dataclass(frozen=True, kw_only=True)
class Plan:
    """What to start.

    Attributes:
        local: the ``--cpus`` of each governor on this machine.
        hosts: where to start one over ssh.
        reserves_cpu: a governor on this machine that detects its CPUs leaves one for the server.
        prefix: words before each command.
        remote_init: shell commands to run on each host first.
    """

    listen: Address
    http_port: int
    logdir: Path
    workdir: Path | None
    config: Path | None
    local: list[str]
    hosts: list[str]
    reserves_cpu: bool
    prefix: list[str]
    remote_init: str


def read_hosts(path: Path) -> list[str]:
    """Return the hosts in a file, one a line; ``#`` begins a comment.

    Raises:
        ConfigError: it cannot be read, or a line is no host.
    """
    lines = read_text(path).splitlines()
    hosts = [host for line in lines if (host := line.partition("#")[0].strip())]
    for host in hosts:
        if host.startswith("-") or " " in host or not host.isprintable():
            raise ConfigError(f"{path}: {host!r} is no host; write one [user@]host on each line")
    return list(dict.fromkeys(hosts))  # PBS names a host once for each of its CPUs


@final
class Starter:
    """Starts the processes of a plan, which outlive it."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self) -> dict[str, int]:
        """Start everything, wait until it is ready, and return the process ids on this machine by name.

        Raises:
            SwarmError: something did not start; what was started on this machine has been stopped.
        """
        plan = self._plan
        try:
            listen = address_text((plan.listen[0] or "0.0.0.0", plan.listen[1]))  # noqa: S104 - the default
            self._start_local("server", ["server", "--listen", listen, "--http-listen", str(plan.http_port)])
            self._wait(["server"], [])
            server = address_text((plan.listen[0] or "127.0.0.1", plan.listen[1]))
            local = [f"governor-{number}" for number in range(len(plan.local))]
            for name, cpus in zip(local, plan.local, strict=True):
                wanted = "-1" if cpus == "detect" and plan.reserves_cpu else cpus
                self._start_local(name, ["governor", server, f"--cpus={wanted}", *self._governor_options()])
            remote = [f"governor-{number}" for number in range(len(local), len(local) + len(plan.hosts))]
            for name, host in zip(remote, plan.hosts, strict=True):
                self._start_remote(name, host)
            self._wait(local, remote)
        except BaseException:
            for process in self._processes.values():
                process.terminate()
            for process in self._processes.values():
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(10.0)
            raise
        return {name: self._processes[name].pid for name in ["server", *local]}

    def _governor_options(self) -> list[str]:
        options = {"--workdir": self._plan.workdir, "--config": self._plan.config}
        return [f"{option}={path}" for option, path in options.items() if path is not None]

    def _start_local(self, name: str, arguments: list[str]) -> None:
        self._ready_file(name).unlink(missing_ok=True)
        own = [f"--logdir={self._plan.logdir / name}", f"--ready-file={self._ready_file(name)}"]
        self._spawn(name, [*self._plan.prefix, *_COMMAND, *arguments, *own], b"")

    def _start_remote(self, name: str, host: str) -> None:
        """Run a script that ends when the governor is ready. It has the secret, so it is no argument."""
        plan = self._plan
        invitation = registry.find_node(plan.listen[0] or "127.0.0.1", plan.listen[1]).invitation
        server = address_text((plan.listen[0] or socket.gethostname(), plan.listen[1]))
        logdir = shlex.quote(str(plan.logdir / name))
        on_server = (
            f'[ "$(uname -n)" = {shlex.quote(os.uname().nodename)} ]' if plan.reserves_cpu else "false"
        )
        arguments = shlex.join(["governor", server, *self._governor_options()])
        script = f"""
            cd {shlex.quote(str(Path.cwd()))} 2>/dev/null
            {{ :\n{plan.remote_init}\n}} </dev/null
            if command -v rain >/dev/null; then set -- rain; else set -- {shlex.join(_COMMAND)}; fi
            if {on_server}; then cpus=-1; else cpus=detect; fi
            logdir={logdir}
            mkdir -p "$logdir" 2>/dev/null || logdir=$(mktemp -d) || exit
            rm -f "$logdir/ready"
            export {registry.MESH_VARIABLE}={shlex.quote(invitation)}
            nohup {shlex.join(plan.prefix)} "$@" {arguments} --cpus=$cpus --logdir="$logdir" \\
                --ready-file="$logdir/ready" </dev/null >"$logdir/output" 2>&1 &
            tries={int(READY_TIMEOUT_S * 5) - 25}
            until [ -e "$logdir/ready" ]; do
                tries=$((tries - 1))
                if [ $tries = 0 ]; then kill $!; fi
                if ! kill -0 $! 2>/dev/null; then tail -n 5 "$logdir/output"; exit 1; fi
                sleep 0.2
            done
        """
        self._spawn(name, ["ssh", "-o", "BatchMode=yes", host, "/bin/sh"], script.encode())

    def _spawn(self, name: str, command: list[str], stdin: bytes) -> None:
        with self._output(name).open("wb") as output:
            try:
                process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output)
            except OSError as error:
                raise ConfigError(f"cannot run {command[0]}: {error.strerror}") from None
        self._processes[name] = process
        assert process.stdin is not None, "it was asked for"
        with contextlib.suppress(BrokenPipeError), process.stdin:
            process.stdin.write(stdin)

    def _wait(self, local: list[str], remote: list[str]) -> None:
        """Wait until local processes have written their ready files, and ssh has ended well."""
        deadline = time.monotonic() + READY_TIMEOUT_S
        for name in [*local, *remote]:
            process = self._processes[name]
            while not (self._ready_file(name).exists() if name in local else process.poll() == 0):
                if (
                    process.poll() not in ([None] if name in local else [None, 0])
                    or time.monotonic() > deadline
                ):
                    said = self._output(name).read_text(errors="replace").strip().rpartition("\n")[2]
                    raise SwarmError(f"{name} did not start: {said} (more in {self._output(name)})")
                time.sleep(_POLL_S)

    def _ready_file(self, name: str) -> Path:
        return self._plan.logdir / f"{name}.ready"

    def _output(self, name: str) -> Path:
        return self._plan.logdir / f"{name}.out"
