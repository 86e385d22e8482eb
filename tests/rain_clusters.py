"""Clusters of ``rain server`` and ``rain governor`` on loopback. Importing this makes ``rain`` importable."""

from __future__ import annotations

import contextlib
import importlib.util
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import mock

import swarm.compat.rain
from swarm.client.local_nodes import HOME_PREFIX
from swarm.home.directory import Home
from tests.mesh_processes import clean_environment, wait_for

TOPLEVEL = str(Path(swarm.compat.rain.__file__).with_name("toplevel"))
if importlib.util.find_spec("rain") is None:  # from the sources; an installation has it
    sys.path.append(TOPLEVEL)

RAIN = [sys.executable, "-m", "swarm.cli.rain"]


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Cluster:
    """A user's machine with its own swarm home; nothing runs on it at first."""

    def __init__(self):
        self.root = Path(tempfile.mkdtemp(prefix="rain-"))
        self.port, self.http_port = free_port(), free_port()
        self.environment = clean_environment(SWARM_HOME=str(self.root / "home"), TMPDIR=str(self.root))
        self.processes = {}
        self._clients = []

    def start(self, cpus, config=None):
        """Start a server, and a governor for each number of CPUs."""
        self.start_server()
        for number, count in enumerate(cpus):
            more = [f"--config={config}"] if config and not number else []
            self._spawn(f"governor-{number}", "governor", f"127.0.0.1:{self.port}", f"--cpus={count}", *more)
        for number in range(len(cpus)):
            self._wait_ready(f"governor-{number}")
        return self

    def start_server(self):
        self._spawn("server", "server", f"--listen=127.0.0.1:{self.port}", f"--http-listen={self.http_port}")
        self._wait_ready("server")

    def client(self, port=None):
        from rain.client import Client

        with mock.patch.dict(os.environ, SWARM_HOME=self.environment["SWARM_HOME"]):
            self._clients.append(Client("localhost", port or self.port))
        return self._clients[-1]

    def run(self, *arguments, **environment):
        """Run the command ``rain``."""
        environment = {**self.environment, **environment}
        return subprocess.run(
            [*RAIN, *arguments], env=environment, capture_output=True, text=True, check=False
        )

    def run_script(self, path):
        """Return what a Rain program prints."""
        folders = [TOPLEVEL, self.environment["PYTHONPATH"]] if "PYTHONPATH" in self.environment else []
        environment = {**self.environment, "PYTHONPATH": os.pathsep.join(folders)}
        done = subprocess.run(
            [sys.executable, path, str(self.port)],
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout

    def kill(self, name):
        self.processes[name].send_signal(signal.SIGKILL)
        self.processes[name].wait()

    def homes(self):
        return [
            Home(path)
            for path in [*self.root.glob(f"{HOME_PREFIX}*"), *self.root.glob(f"server/{HOME_PREFIX}*")]
        ]

    def stored_bytes(self):
        """Return the size of the objects in all stores; hard links count once."""
        sizes = {}
        for home in self.homes():
            for folder, _, names in os.walk(home.store):
                for name in names:
                    with contextlib.suppress(FileNotFoundError):
                        status = (Path(folder) / name).stat()
                        sizes[status.st_ino] = status.st_size
        return sum(sizes.values())

    def close(self):
        for client in self._clients:
            client.close()
        for name in self.processes:
            self.kill(name)
        shutil.rmtree(self.root, ignore_errors=True)

    def _spawn(self, name, *arguments):
        (self.root / f"{name}.ready").unlink(missing_ok=True)
        files = [f"--ready-file={self.root / name}.ready", f"--logdir={self.root / name}"]
        with (self.root / f"{name}.out").open("wb") as output:
            self.processes[name] = subprocess.Popen(
                [*RAIN, *arguments, *files], env=self.environment, stdout=output, stderr=output
            )

    def _wait_ready(self, name):
        wait_for(lambda: (self.root / f"{name}.ready").exists() or self.processes[name].poll() is not None)
        assert self.processes[name].poll() is None, (self.root / f"{name}.out").read_text()
