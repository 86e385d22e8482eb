"""A program that is started with plain ``python`` runs on a mesh of its own."""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import threading
from pathlib import Path

import swarm
from swarm.adapter import script_payload
from swarm.compat.constellation.deployment import deploy
from swarm.compat.constellation.events import FORMAT_VARIABLE, FORMATS, Printer
from swarm.compat.constellation.monitor import Monitor
from swarm.compat.constellation.tree import Tree
from swarm.errors import ConfigError, SwarmError


def start_embedded() -> Tree:
    """Start a mesh for this program, and return its run. At exit the program waits for all its processes.

    With CONSTELLATION_FORMAT set this does not return: the program is deployed to that mesh instead, so that
    its own output and end are events like those of its children.
    """
    wanted = os.environ.pop(FORMAT_VARIABLE, "")
    if wanted and wanted not in FORMATS:
        raise ConfigError(f"{FORMAT_VARIABLE} is {' or '.join(FORMATS)}, not {wanted!r}")
    program = script_payload(Path(sys.argv[0]), sys.argv[1:]) if wanted else None
    mesh = swarm.local(nodes=1, output=False, workspace="inherit")
    if program is not None:
        with mesh:
            sys.exit(0 if deploy(mesh, program, wanted == "json", folder=str(Path.cwd())) else 1)
    monitor = Monitor(mesh, Path(sys.argv[0]).name or "program", Printer(as_json=False))
    invitation = mesh.nodes_started.invitation.to_text()
    own = swarm.connect(mesh=invitation, output=False, workspace="inherit")  # its pid ends with it
    is_over = threading.Event()

    def watch() -> None:
        with contextlib.suppress(SwarmError):  # the mesh was closed
            while not is_over.is_set():
                monitor.look()
                monitor.pause()
            monitor.wait()

    def finish() -> None:
        try:
            if not isinstance(getattr(sys, "last_value", None), KeyboardInterrupt):
                own.close()
                is_over.set()
                watcher.join()
        finally:
            mesh.close(cancel=True)

    watcher = threading.Thread(target=watch, name="constellation monitor", daemon=True)
    watcher.start()
    atexit.register(finish)
    return Tree(monitor.job, tuple(sys.argv), str(Path.cwd()))
