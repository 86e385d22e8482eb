"""Runs a whole program as a process in the mesh: the work of `swarm deploy`.

A program says what it needs only when it calls `init`. So it is first run up to there, without a reservation
and without showing its output, and then again with what it has asked for, as in Constellation.
"""

from __future__ import annotations

import functools
import runpy
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import swarm
from swarm.compat.constellation.events import Printer
from swarm.compat.constellation.monitor import Monitor
from swarm.compat.constellation.tree import Tree
from swarm.processes import ChannelError, Receiver

is_program: Final[list[bool]] = []
"""Not empty in the process that runs a deployed program, until that has called `init`."""


def deploy(
    mesh: swarm.Mesh,
    program: Mapping[str, Any],
    as_json: bool = False,
    environment: dict[str, Any] | None = None,
    folder: str = "",
) -> bool:
    """Run a program until all its processes have ended, and return whether all have exited with 0.

    Whatever ends this call early, such as Ctrl-C, kills them.

    Args:
        mesh: where to run it.
        program: from `swarm.adapter.script_payload`.
        as_json: print Constellation's JSON events instead of lines.
        environment, folder: see `Tree`.

    Raises:
        NoCapacity: no node has what the program asks for in `init`.
    """
    name, work = program["name"], functools.partial(run_program, dict(program))
    monitor = Monitor(mesh, name, Printer(as_json))
    tree = Tree(monitor.job, (name, *program["args"]), folder, environment)
    try:
        root = tree.start(mesh, None, name, work)
        try:
            resources = Receiver(root).recv()
        except ChannelError:  # it has ended without calling `init`, so that was its run
            pass
        else:
            monitor.hidden.add(str(root.pid))
            root = tree.start(mesh, resources, name, work)
        monitor.root = str(root.pid)
        monitor.wait()
    finally:
        monitor.stop()
    return not monitor.has_failed


def run_program(program: dict[str, Any]) -> None:
    """Run a program in this process, as ``python`` would."""
    folder = Path(tempfile.mkdtemp(prefix="program-"))  # the node removes it with the process
    for name, content in {**program["files"], program["name"]: program["source"].encode()}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
    is_program.append(True)
    sys.path.insert(0, str(folder))
    runpy.run_path(str(folder / program["name"]), run_name="__main__")
