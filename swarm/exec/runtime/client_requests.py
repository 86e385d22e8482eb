"""The way from a task to the program that submitted it (`swarm.client.processes.desk`)."""

from __future__ import annotations

import importlib
from collections.abc import Callable
from typing import Any, Final

from swarm.exec.runtime.preload import want_client
from swarm.exec.runtime.progress_reporting import offer_slot, progress
from swarm.wire.live import WAITS_FOR
from swarm.workspace.errors import ClientGone

ticket: Final = [b""]
"""Of the task in progress; empty if no client waits for it."""
return_files: Final[list[Callable[[], None]]] = []
"""In a workspace: gives the client what an actor has written so far."""
call_watcher: Final[list[Callable[..., Any]]] = []
"""In a workspace: calls a method of its `Watcher` by name."""
is_traced: Final = [False]
"""Whether that sees the system calls of functions."""


def tell_waiting(text: str, is_away: bool) -> None:
    """In the executor: show a line of :func:`ask_client`, and give up the slot if the client is away."""
    progress(0.0, text)
    if is_away:
        offer_slot()


def ask_client(
    topic: str, payload: bytes, label: str, tell: Callable[[str, bool], object] = tell_waiting
) -> bytes:
    """Return the client's answer, waiting while it sleeps; safe in any thread.

    Args:
        topic: names the client's handler.
        payload: its argument.
        label: what is asked for, as `swarm jobs` shows it during a long wait.
        tell: takes that line or "" when the wait is over, and whether the client is away.

    Raises:
        ClientGone: the work is detached, or its client has ended.
        ClientRefused: the client's handler has raised an error.
    """
    if not ticket[0]:
        raise ClientGone("the work runs without the program that submitted it")
    has_waited = False

    def on_wait(is_away: bool) -> None:
        nonlocal has_waited
        has_waited = True
        tell(WAITS_FOR + label + (" (it does not answer)" if is_away else ""), is_away)

    # With its first request an executor becomes a client of the mesh, as with a task that connects.
    want_client()  # first, since a slow node may lose the task during the import
    desk = importlib.import_module("swarm.client.processes.desk")
    try:
        return bytes(desk.ask_desk(ticket[0], topic, payload, on_wait))
    finally:
        if has_waited:
            tell("", False)
