"""The IPython shell or Jupyter kernel in which the program may run."""

from __future__ import annotations

import functools
import multiprocessing
import sys
from typing import Any

from swarm.pools.calls import NeedsClient
from swarm.state.cells import current_shell


def is_kernel() -> bool:
    """Return whether output belongs into a notebook's cell."""
    return hasattr(current_shell(), "kernel")


def context_for_cells() -> Any:
    """Return the context of `fork` where the default is a fork server, which knows no cell; else None."""
    is_server = current_shell() is not None and multiprocessing.get_start_method() == "forkserver"
    return multiprocessing.get_context("fork") if is_server else None


def detach_plots() -> None:
    """In a spare process of a kernel: draw into files, since the kernel's backend exists only here."""
    if is_kernel() and (pyplot := sys.modules.get("matplotlib.pyplot")) is not None:
        if (
            pyplot.get_backend()
            not in pyplot.matplotlib.backend_bases.FigureCanvasBase.get_supported_filetypes()
        ):
            pyplot.switch_backend("agg")
        vars(pyplot)["show"] = functools.partial(_refuse, "it shows a figure; save or return that instead")


def _refuse(reason: str, *_args: object, **_options: object) -> None:
    raise NeedsClient(reason)
