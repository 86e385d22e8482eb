"""How a task asks its node without loading the client: through the local API."""

from __future__ import annotations

import os
from typing import Any

from swarm.core.errors import ConnectionLost
from swarm.exec.isolation.sandbox import SANDBOX_VARIABLE
from swarm.exec.runtime.this_task import guest_home
from swarm.home.api_client import CallRefused, call_local
from swarm.home.directory import Home
from swarm.thread_warnings import suppress_warnings


def node_home() -> Home:
    """Return the home through which this task reaches the local API of its node."""
    guests = guest_home()
    assert guests is not None, "only tasks call this"
    return Home(guests if os.environ.get(SANDBOX_VARIABLE) else guests.parent)


def ask_mesh(op: str, args: dict[str, Any]) -> Any:
    """Return the answer to a query, None if there is none, as without a leader; raises ConnectFailed."""
    try:
        with suppress_warnings():  # about absent nodes, which is for people
            return call_local(node_home(), op, args)
    except (CallRefused, ConnectionLost):
        return None
