"""What a worker inherits besides the program's variables."""

from __future__ import annotations

import io
import logging
import os
import sys
from pathlib import Path
from typing import NamedTuple

from swarm.adapter.workers import own_umask, use_windows_text, windows_encoding
from swarm.state.loggers import LoggerState, logger_states
from swarm.state.settings import Filter, read_filters


class ProcessState(NamedTuple):
    """Settings of the interpreter.

    Attributes:
        folder: the current directory.
        loggers: by name.
        log_threshold: the argument of `logging.disable`.
        windows_streams: on Windows, the encoding and error handler of standard output and error.
    """

    folder: str
    argv: list[str]
    path: list[str]
    recursion_limit: int
    digits_max: int
    loggers: dict[str, LoggerState]
    filters: list[Filter]
    umask: int | None = None
    minor: int = sys.version_info.minor
    log_threshold: int = 0
    windows_encoding: str = ""
    windows_streams: tuple[tuple[str, str | None], ...] = ()


def current_state(is_inherited: bool) -> ProcessState:
    """Return the state of this process; unless it `is_inherited`, only what a new interpreter is told."""
    path = [str(Path(one).absolute()) for one in sys.path if "-packages" not in one]
    state = ProcessState(str(Path.cwd()), sys.argv, path, 1000, sys.get_int_max_str_digits(), {}, [])
    state = state._replace(umask=own_umask(), windows_encoding=windows_encoding())
    if os.name == "nt":
        streams = [sys.__stdout__, sys.__stderr__]
        state = state._replace(windows_streams=tuple([(one.encoding, one.errors) for one in streams if one]))
    if not is_inherited:
        return state
    state = state._replace(loggers=logger_states(), log_threshold=logging.root.manager.disable)
    return state._replace(recursion_limit=sys.getrecursionlimit(), filters=read_filters())


def enter_state(state: ProcessState, root: str) -> None:
    """Give this process a state, in the workspace at `root`."""
    os.chdir(state.folder)
    sys.argv = state.argv
    own = [one for one in state.path if Path(one).is_relative_to(root)]
    sys.path[:] = dict.fromkeys([*own, *sys.path])
    sys.setrecursionlimit(state.recursion_limit + 50)  # an executor's own stack is deeper than a worker's
    sys.set_int_max_str_digits(state.digits_max)
    logging.disable(state.log_threshold)
    use_windows_text(state.windows_encoding)


def apply_streams(state: ProcessState) -> None:
    """Have the present standard streams write the bytes that those of a worker on Windows would."""
    for stream, (encoding, errors) in zip((sys.stdout, sys.stderr), state.windows_streams, strict=False):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(encoding=encoding, errors=errors, newline="\r\n")
