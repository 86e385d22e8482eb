"""Asks a new interpreter for the *reference* of `swarm.state.object_graph`."""

from __future__ import annotations

import marshal
import subprocess
import sys

from swarm.state import object_graph


def new_reference(modules: tuple[str, ...], imported: tuple[str, ...]) -> bytes:
    """Return what that script writes for some modules after some imports; raises ImportError."""
    order = marshal.dumps((list(map(str, sys.path)), modules, imported))
    command = [sys.executable, "-P", object_graph.__file__]
    done = subprocess.run(command, input=order, capture_output=True, check=False)
    if done.returncode or not done.stdout:
        why = done.stderr.decode(errors="replace")[-200:]
        raise ImportError(f"its packages cannot be imported again: {why}")
    return done.stdout
