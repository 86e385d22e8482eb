"""The exceptions that futures raise: a task's error is a `TaskFailed` and an instance of its own class."""

from __future__ import annotations

import concurrent.futures
import contextlib
import copy
import functools
import os
import sys
from types import MemberDescriptorType
from typing import Any, Final, cast

from swarm.client.jobs.uncaught import HEADING_ATTRIBUTE, install_hook
from swarm.core.errors import (
    AttemptsExhausted,
    GraphError,
    SwarmError,
    TaskCancelled,
    TaskError,
    TaskFailed,
    TaskTimedOut,
)
from swarm.serialization.modules.package_versions import differing_pythons, differing_versions
from swarm.serialization.serialize import load_exception
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import MISSING_EDGE, Failure, failure_untrusted
from swarm.wire.messages import (
    ERROR_CANCELLED,
    ERROR_DEPENDENCY,
    ERROR_DEPENDENCY_CANCELLED,
    ERROR_EXECUTOR_DIED,
    ERROR_NODE,
    ERROR_TASK,
    ERROR_TIMEOUT,
)

TYPE_ATTRIBUTE: Final = "_type_name"
"""Of a `TaskFailed`: the name of the error's class on the node, which may be unknown here."""
PRINTED_ATTRIBUTE: Final = "_printed_bytes"
"""Of a `TaskFailed`: the size of the command's standard output."""
_ONLY_CAUSES: Final = (TaskError, concurrent.futures.CancelledError, StopIteration, StopAsyncIteration)
"""Raised as themselves, these would tell the fate of another task, or silently end the caller's loop."""


class Cancelled(TaskCancelled, concurrent.futures.CancelledError):
    """What a cancelled future raises."""


class SharedUpdates(GraphError):
    """Unordered tasks have updated one file, and have to run one after another; `places` says which."""

    places: frozenset[int]


class _OwnClass(TaskFailed):
    """The first base of an error that has the class of its cause as the second."""

    _parts: tuple[TaskFailed, BaseException]

    __setattr__ = BaseException.__setattr__  # a frozen dataclass would refuse its traceback

    def __str__(self) -> str:
        return str(self._parts[0])

    def __repr__(self) -> str:
        return f"TaskFailed({self._parts[1]!r})"

    def __copy__(self) -> TaskFailed:
        return with_cause(*self._parts)

    def __reduce_ex__(self, protocol: object) -> Any:
        return with_cause, self._parts


def _text_of(failure: Failure, name: str, details: str) -> str:
    if failure.is_for_script():
        return f"task {name!r} needs a script that waits for its graph, since {failure.message}"
    return f"task {name!r} failed{details}"


def error_of(failure: Failure, name: str, node: str, origin: TaskError | None = None) -> TaskError:
    """Return the exception that a failure is raised as.

    Args:
        failure: what the mesh reported.
        name: of the task.
        node: name of the node that ran it.
        origin: the error of the earlier task that has raised the same exception, if one has.
    """
    where = f" on {node}" if node else ""
    message = ": ".join(filter(None, [failure.type_name, failure.message]))
    cause = load_exception(failure.pickled)
    hints = _hints(failure, message, node, cause)
    text = _text_of(failure, name, f"{where}: {message}{hints}")
    error: TaskFailed
    if failure.kind == ERROR_CANCELLED:
        return TaskCancelled(f"task {name!r} was cancelled")
    if failure.kind == ERROR_TASK and failure.is_node_lost():
        return node_lost_error(failure.message, name, node)
    if failure.kind in (ERROR_DEPENDENCY, ERROR_DEPENDENCY_CANCELLED):
        text = f"task {name!r} was not run: {failure.message.removeprefix('not run: ')}"
        if failure.kind == ERROR_DEPENDENCY_CANCELLED:
            return TaskCancelled(text)
        error = TaskFailed(text, name, node, getattr(origin, "remote_traceback", failure.traceback))
        if heading := getattr(origin, HEADING_ATTRIBUTE, ""):
            setattr(error, HEADING_ATTRIBUTE, f"task {name!r} was not run; {heading}")
    elif failure.kind == ERROR_TIMEOUT:
        error = TaskTimedOut(text, name, node, failure.traceback)
    elif failure.kind in (ERROR_EXECUTOR_DIED, ERROR_NODE):
        error = AttemptsExhausted(text, name, node, failure.traceback)
    else:
        error = TaskFailed(text, name, node, failure.traceback)
        error.failure_code = "missing_edge" if failure.type_name == MISSING_EDGE else error.failure_code
        if failure.traceback and failure.type_name and not failure.status:  # a function has raised it
            setattr(error, HEADING_ATTRIBUTE, f"task {name!r} failed{where}{hints}")
            install_hook()
    setattr(error, TYPE_ATTRIBUTE, failure.type_name)
    setattr(error, PRINTED_ATTRIBUTE, failure.printed_bytes)
    if cause is None and failure.kind == ERROR_TASK:
        cause = _named_error(failure.type_name, failure.message)
    if failure.status.isdecimal() and failure.status.isascii():
        error.exit_code = int(failure.status[:10])
    elif failure.status:
        error.signal = failure.status
    return error if cause is None else with_cause(error, cause)


def failed_input(fields: bytes) -> TaskError:
    """Return the value of `swarm.wire.failed_inputs.failure_as_input`. Its name stands in pickles."""
    name, failure = cast("list[Any]", unpack_untrusted(fields))
    return error_of(failure_untrusted(failure), name, "")


def _hints(failure: Failure, message: str, node: str, cause: BaseException | None) -> str:
    """Return what follows the task's own error in the message: how the node differs from this computer."""
    text = differing_versions(failure.pickled, node)
    text += differing_pythons(failure.pickled, node, f"{message} {failure.traceback}")
    if failure.kind == ERROR_TASK and not failure.status and "-packages/" in failure.traceback:
        from swarm.packages.plugins import plugin_hint  # few programs get here

        text += plugin_hint(failure.traceback)
    path = cause.filename if isinstance(cause, FileNotFoundError) else None
    if isinstance(path, str) and os.path.lexists(path):
        text += f" ({path!r} is on the submitter's computer; swarm.as_file(Path({path!r})) sends it)"
    return text


def node_lost_error(reason: str, name: str = "", node: str = "") -> TaskFailed:
    """Return the error of a pinned task that has no result because of its node."""
    error = TaskFailed(reason, name, node)
    error.failure_code = "node_lost"
    return error


def unsaved_error(cause: Exception, name: str, node: str, was_staged: bool) -> TaskFailed:
    """Return the error of a call that has returned, but whose files this computer cannot save."""
    from swarm.results.staging import why_not_saved  # few programs get here

    error = TaskFailed(f"task {name!r} ran on {node}, but this computer {why_not_saved(cause)}", name, node)
    error.failure_code = "commit_failed" if was_staged else "staging_failed"
    return with_cause(error, cause)


def with_cause(plain: TaskFailed, cause: BaseException) -> TaskFailed:
    """Return an error like `plain` that also has the class, the arguments and the attributes of its cause.

    Where the class does not allow that, or is no `Exception`, the cause is only its `__cause__`.
    """
    own = cause._parts[1] if isinstance(cause, _OwnClass) else cause  # of a task that the task waited for
    error = copy.copy(plain)
    if isinstance(own, Exception) and not isinstance(own, _ONLY_CAUSES):
        with contextlib.suppress(Exception):  # a final class, or whatever the user's hooks raise
            both = blank_error(_class_for(cast(Any, type(own))), own)
            vars(both).update({**vars(plain), **vars(own), "_parts": (plain, own)})
            error = cast(TaskFailed, both)
    error.__cause__ = cause
    return error


def fresh(error: SwarmError) -> SwarmError:
    """Return an error like one that is kept, to be raised in its place.

    An error that was raised keeps the frames that it went through, with all their variables.
    """
    again = Cancelled(*error.args) if type(error) is TaskCancelled else copy.copy(error)
    again.__cause__ = error.__cause__
    if error.__cause__ is not None:
        with contextlib.suppress(Exception):  # classes of the user's may not allow it
            cause = copy.copy(error.__cause__)
            cause.args = error.__cause__.args  # its `__init__` has run on what it had made itself
            vars(cause).update(vars(error.__cause__))
            again.__cause__ = cause
    return again


@functools.lru_cache(maxsize=128)
def _class_for(own: type) -> type[Exception]:
    names = {"__module__": "swarm", "__qualname__": f"TaskFailed({own.__name__})"}
    return type("TaskFailed", (_OwnClass,) if issubclass(TaskFailed, own) else (_OwnClass, own), names)


def blank_error(kind: type[Exception], like: Exception) -> Exception:
    """Return an instance with the arguments and slots of another error; no code of its class runs."""
    builtin = next(base for base in kind.__mro__ if base.__module__ == "builtins")
    args = (like.message, like.exceptions) if isinstance(like, ExceptionGroup) else like.args
    error = cast(Exception, cast(Any, builtin).__new__(kind, *args))
    BaseException.__setattr__(error, "args", like.args)
    for base in type(like).__mro__:
        for slot in vars(base).values():
            if isinstance(slot, MemberDescriptorType):  # such as `errno`
                with contextlib.suppress(AttributeError):
                    if (value := slot.__get__(like)) is not None:
                        slot.__set__(error, value)
    return error


def _named_error(type_name: str, message: str) -> Exception | None:
    """Return an error of which only the name and the text travelled, if its class is loaded here."""
    words = type_name.split(".")
    places = [(".".join(words[:cut]), words[cut:]) for cut in range(len(words) - 1, 0, -1)]
    for module, path in [*places, ("__main__", words), ("builtins", words)]:
        found: object = sys.modules.get(module)
        for word in path:
            found = getattr(found, "__dict__", {}).get(word)
        if isinstance(found, type) and issubclass(found, Exception):
            with contextlib.suppress(TypeError):  # it cannot be made of a text
                return blank_error(found, Exception(message))
    return None
