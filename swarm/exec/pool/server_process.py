"""The process of the fork server, from the node's side: how it is started, marked and waited for."""

from __future__ import annotations

import contextlib
import hashlib
import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Final

from swarm.exec.ipc.variables import HASH_SEED_VARIABLE
from swarm.exec.isolation.limits import ISOLATED, Limits
from swarm.exec.isolation.sandbox import bubblewrap, environment_of

MARK_VARIABLE: Final = "SWARM_TASKS_OF"
"""Tells of every process that tasks start which home's node it belongs to."""

_HASH_SEED: Final = "0"
"""Tasks that partition by `hash` must agree on all nodes, whatever their owners' shells have set."""
_FAREWELL_S: Final = 8.0
_ROOT: Final = str(Path(__file__).resolve().parents[3])
_PROGRAM: Final = """
import gc, os, signal, sys
gc.disable()
for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
    signal.signal(number, signal.SIG_IGN)
root = sys.argv[1]
if root not in sys.path:
    sys.path.insert(0, root)
    os.environ["PYTHONPATH"] = os.pathsep.join([root, *filter(None, [os.environ.get("PYTHONPATH")])])
from swarm.exec.runtime.forkserver import main
main(int(sys.argv[2]))
"""


def mark_of(scratch: Path) -> str:
    """Return the value of `MARK_VARIABLE` of a node; it tells programs nothing about where the node lives."""
    return hashlib.blake2b(os.fsencode(scratch.absolute()), digest_size=16).hexdigest()


def start_server(
    limits: Limits, environment: dict[str, str]
) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Return a new fork server and the non-blocking socket to it; OSError when it does not start.

    Args:
        limits: say in which sandbox it lives.
        environment: variables that it sees besides those of this process.
    """
    wrapper = bubblewrap() if limits.bubblewrap else []
    inherited = environment_of(os.environ, limits.variables) if limits.sandbox == ISOLATED else os.environ
    hash_seed = os.environ.get(HASH_SEED_VARIABLE) or _HASH_SEED
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    with theirs, contextlib.ExitStack() as opened:
        opened.callback(ours.close)
        server = subprocess.Popen(
            [*wrapper, sys.executable, "-P", "-c", _PROGRAM, _ROOT, str(theirs.fileno())],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            pass_fds=(theirs.fileno(),),
            env={**inherited, "PYTHONHASHSEED": hash_seed, **environment},
            start_new_session=True,
        )
        opened.pop_all()
    return server, ours


def wait_or_kill(server: subprocess.Popen[bytes]) -> None:
    """Wait for a server whose socket is closed, and kill it if that takes long; blocks."""
    try:
        server.wait(_FAREWELL_S)
    except subprocess.TimeoutExpired:
        server.kill()
        server.wait()
