"""The cells of a Jupyter kernel: which one shows output, and what ends when one is interrupted."""

from __future__ import annotations

import contextvars
import functools
import sys
import threading
from collections.abc import Callable
from typing import Any, final

from swarm.client.console.stderr import relay


def is_notebook() -> bool:
    """Return whether this is the thread that runs the cells of a Jupyter kernel."""
    if "ipykernel" not in sys.modules or threading.current_thread() is not threading.main_thread():
        return False
    return hasattr(getattr(sys.modules.get("IPython"), "get_ipython", tuple)(), "kernel")


@final
class Cells:
    """Follows the cells of the kernel.

    Attributes:
        on_interrupt: is called if the user interrupts the running cell.
    """

    def __init__(self, shell: Any) -> None:
        self.on_interrupt: list[Callable[[], object]] = []
        self._begin()
        shell.events.register("pre_run_cell", self._begin)
        shell.events.register("post_run_cell", self._end)

    def relay(self, text: str) -> None:
        """Show text in the latest cell. Some kernels would choose the one that started this thread."""
        self._context.copy().run(relay, text)

    def _begin(self, _cell: object = None) -> None:
        self._context = contextvars.copy_context()

    def _end(self, result: Any) -> None:
        actions = self.on_interrupt
        self.on_interrupt = []
        if isinstance(getattr(result, "error_in_exec", None), KeyboardInterrupt):
            for action in actions:
                action()


@functools.cache
def cells() -> Cells:
    """Return those of this kernel; only where :func:`is_notebook`."""
    return Cells(sys.modules["IPython"].get_ipython())
