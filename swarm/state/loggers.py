"""The program's loggers on a node. Each handler has a proxy there, so calls find them as at home."""

from __future__ import annotations

import functools
import importlib
import logging
import sys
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
class Proxies:
    """The proxies of an executor.

    Args:
        forward: takes the fields of a record, for :func:`handle_record`.
        imports_program: whether the program's modules are imported here, and add their handlers again.
    """

    def __init__(self, forward: Callable[[dict[str, Any]], None], imports_program: bool = False) -> None:
        self._forward = forward
        self._imports_program = imports_program
        self._states: dict[str, LoggerState] = {}
        self._proxies: dict[logging.Handler, tuple[logging.Logger, HandlerState, object]] = {}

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
        self._forward(plain | {HANDLER: place})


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
