"""A line on standard error that says what a submission is waiting for; ``SWARM_PROGRESS=0`` turns it off."""

from __future__ import annotations

import contextlib
import contextvars
import os
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from typing import Final

from swarm.client.console.notebook import is_notebook
from swarm.client.console.stderr import relay, say
from swarm.client.progress import APPEAR_S, REFRESH_S, is_wanted
from swarm.formats.terminal import printable

REPEAT_S: Final = 10.0
"""Between the lines in a log or a notebook, where none can be rewritten."""


@contextlib.contextmanager
def status(describe: Callable[[], str]) -> Iterator[None]:
    """Show a text with the time so far while a long block runs; another thread asks for it, "" is none."""
    # Beside another thread, the main one may be printing or drawing its own bar.
    rewrites = is_wanted() and not is_notebook() and threading.current_thread() is threading.main_thread()
    began, ended = time.monotonic(), threading.Event()

    def show() -> None:
        pause_s, width = APPEAR_S, 0
        while not ended.wait(pause_s):
            text, pause_s = "".join(filter(str.isprintable, describe())), REFRESH_S
            line = f"swarm: [{time.monotonic() - began:.0f} s] {text}"
            if text and rewrites:
                width = shutil.get_terminal_size().columns - 1
                relay(f"{printable(line)[:width]:{width}}\r")
            elif text:
                say(f"{line}\n")
                pause_s = REPEAT_S
        if width:
            relay(" " * width + "\r")

    if os.environ.get("SWARM_PROGRESS") == "0":
        ended.set()
    context = contextvars.copy_context()  # by which a kernel knows the cell
    thread = threading.Thread(target=context.run, args=(show,), name="swarm status", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
