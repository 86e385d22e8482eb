"""The program's loggers on a node. Each handler has a proxy there, so calls find them as at home."""

from __future__ import annotations

import contextlib
import functools
import importlib
import logging
import os
import pickle
import sys
import threading
from collections.abc import Callable
from typing import Any, Final, NamedTuple, final

_PLAIN: Final = (str, int, float, bool, type(None))
HANDLER: Final = "swarm_handler"
"""The field of a record with the logger and the position of the handler that it has reached."""


class HandlerState(NamedTuple):
    """A handler: its nearest standard class, whether that is its own, its plain attributes and stream."""

    module: str
    kind: str
    is_standard: bool
    attributes: dict[str, Any]
    stream: str


class LoggerState(NamedTuple):
    """A logger that differs from a new one."""

    level: int
    propagate: bool
    disabled: bool
    handlers: list[HandlerState]


def all_loggers() -> dict[str, logging.Logger]:
    """Return those of this process by name, "" for the root."""
    named = {"": logging.root, **logging.root.manager.loggerDict}
    return {name: one for name, one in named.items() if isinstance(one, logging.Logger)}


def logger_states() -> dict[str, LoggerState]:
    """Describe the loggers of this process."""
    return {
        name: LoggerState(one.level, one.propagate, one.disabled, list(map(_state_of, one.handlers[:])))
        for name, one in all_loggers().items()
        if one.level or one.handlers or one.disabled or not (one.propagate and name)
    }


def _state_of(handler: logging.Handler) -> HandlerState:
    bases = [one for one in type(handler).__mro__ if one.__module__ in ("logging", "logging.handlers")]
    kind, stream = next(iter(bases), logging.Handler), vars(handler).get("stream")
    attributes = {name: one for name, one in vars(handler).items() if type(one) in _PLAIN}
    name = "stdout" if stream is sys.stdout else "stderr" if stream is sys.stderr else ""
    return HandlerState(kind.__module__, kind.__name__, kind is type(handler), attributes, name)


@final
class _Spool:
    """A nameless file to which forked children append their records. Unlike a pipe, it makes none wait."""

    def __init__(self) -> None:
        import fcntl  # a Windows client has none
        import tempfile

        if hasattr(os, "memfd_create"):  # it has no path that would count among the task's files
            self._file = os.fdopen(os.memfd_create("swarm-records"), "r+b", 0)
        else:
            self._file = tempfile.TemporaryFile("r+b", 0)  # noqa: SIM115 - it lasts
        fcntl.fcntl(self._file, fcntl.F_SETFL, os.O_APPEND)
        self._offset = self._file.write(b"\0")  # it is empty only when nobody reads it any more

    def add(self, fields: dict[str, Any]) -> bool:
        """In a child: return whether the parent will get a record."""
        data = pickle.dumps(fields)
        with contextlib.suppress(OSError):
            if os.fstat(self._file.fileno()).st_size:
                return self._file.write(len(data).to_bytes(4) + data) > len(data)
        return False

    def take(self) -> dict[str, Any] | None:
        """Return the next record, if it is whole."""
        head = os.pread(self._file.fileno(), 4, self._offset)
        size = int.from_bytes(head)
        if len(head) < 4 or len(data := os.pread(self._file.fileno(), size, self._offset + 4)) < size:
            return None
        self._offset += 4 + size
        fields: dict[str, Any] = pickle.loads(data)
        return fields

    def close(self) -> None:
        """Have the children that still run print their records."""
        with self._file:
            self._file.truncate(0)


@final
class Proxies:
    """The proxies of an executor.

    Args:
        forward: takes the fields of a record, for :func:`handle_record`.
        on_fork: is given :meth:`relay` when a call forks.
        imports_program: whether the program's modules are imported here, and add their handlers again.
    """

    def __init__(
        self,
        forward: Callable[[dict[str, Any]], None],
        on_fork: Callable[[Callable[[bool], None]], object] = id,
        imports_program: bool = False,
    ) -> None:
        self._forward = forward
        self._imports_program = imports_program
        self._states: dict[str, LoggerState] = {}
        self._proxies: dict[logging.Handler, tuple[logging.Logger, HandlerState, object]] = {}
        self._on_fork = on_fork
        self._pid = os.getpid()
        self._spool: _Spool | None = None
        self._relaying = threading.RLock()
        os.register_at_fork(before=self._before_fork)

    def _before_fork(self) -> None:
        if self._proxies and os.getpid() == self._pid:
            with self._relaying, contextlib.suppress(OSError):  # then the child prints its records
                self._spool = self._spool or _Spool()
            self._on_fork(self.relay)

    def relay(self, is_last: bool = False) -> None:
        """Forward the records of forked children. After the last time, which ends a call, they print them."""
        if os.getpid() != self._pid:
            return
        with self._relaying, contextlib.suppress(OSError):  # a call may close any descriptor
            while self._spool and (fields := self._spool.take()):
                self._forward(fields)
            if is_last and (spool := self._spool):
                self._spool = None
                spool.close()

    def enter(self, states: dict[str, LoggerState]) -> None:
        """Give the loggers some states, unless they were given those last."""
        if states is self._states:
            return
        for proxy, (logger, _, _) in self._proxies.items():
            logger.removeHandler(proxy)
        before = dict.fromkeys(self._states, LoggerState(0, True, False, []))
        self._states, self._proxies = states, {}
        for name, state in (before | states).items():
            logger = logging.getLogger(name)
            logger.setLevel(state.level)
            logger.propagate, logger.disabled = state.propagate, state.disabled
            for at, handler in enumerate(state.handlers):
                logger.addHandler(proxy := self._proxy(handler, (name, at)))
                self._proxies[proxy] = logger, handler, _settings_of(proxy)

    def changed_logger(self) -> str | None:
        """Return the name of a logger to which calls have done something that a proxy cannot pass on."""
        for proxy, (logger, state, settings) in self._proxies.items():
            # A call that looks for a handler of its own class does not find it, and adds a second one.
            added = [
                one for one in logger.handlers if not (one in self._proxies or _state_of(one).is_standard)
            ]
            is_changed = settings != _settings_of(proxy) or (added and not state.is_standard)
            if is_changed and proxy in logger.handlers and not _is_of_package(logger):
                return logger.name
        return None

    def _proxy(self, state: HandlerState, place: tuple[str, int]) -> logging.Handler:
        kind = getattr(importlib.import_module(state.module), state.kind)
        proxy: logging.Handler = object.__new__(kind)  # its constructor would open a file or a socket
        logging.Handler.__init__(proxy)
        vars(proxy).update({"formatter": logging.Formatter(), **state.attributes})
        vars(proxy).update(stream=getattr(sys, state.stream, None), flush=tuple, close=tuple)
        vars(proxy).update(emit=functools.partial(self._emit, proxy, place))
        return proxy

    def _emit(self, proxy: logging.Handler, place: tuple[str, int], record: logging.LogRecord) -> None:
        logger = logging.getLogger(place[0])
        # A package adds its default handler again when the node imports it.
        twins = [
            vars(one).get("baseFilename")
            for one in logger.handlers
            if one not in self._proxies and _state_of(one).kind == type(proxy).__name__
        ]
        if twins and _is_of_package(logger):
            return
        if self._imports_program and vars(proxy).get("baseFilename") in twins:
            return
        try:
            logging.Formatter().format(record)
        except Exception:  # arguments that do not fit the message; logging reports that and goes on
            proxy.handleError(record)
            return
        fields = {**vars(record), "msg": record.message, "args": None, "exc_info": None}
        plain = {key: one if type(one) in _PLAIN else str(one) for key, one in fields.items()}
        plain[HANDLER] = place
        if os.getpid() == self._pid:
            self.relay()
            self._forward(plain)
        elif not (self._spool and self._spool.add(plain)):
            sys.stderr.write(f"{logging.BASIC_FORMAT % plain}\n")


def handle_record(fields: dict[str, Any], handlers: Callable[[str], list[logging.Handler]]) -> None:
    """In the program: give a record from a proxy to its handler. `handlers` returns those of a logger."""
    name, at = vars(record := logging.makeLogRecord(fields)).pop(HANDLER)
    for handler in handlers(name)[at : at + 1]:
        if logging.getLogger(record.name).filter(record):
            handler.handle(record)


def _settings_of(proxy: logging.Handler) -> object:
    return [vars(proxy).get(name) for name in ("formatter", "stream", "baseFilename", "terminator")]


def _is_of_package(logger: logging.Logger) -> bool:
    return "-packages" in str(getattr(sys.modules.get(logger.name.partition(".")[0]), "__file__", ""))
