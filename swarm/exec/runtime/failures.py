"""How an attempt fails: errors as they travel to whoever waits for the task."""

from __future__ import annotations

import contextlib
import operator
import pickle
import re
import traceback
import warnings
from pathlib import Path
from types import TracebackType
from typing import Any, Final

from swarm.core.errors import SwarmError
from swarm.serialization.modules.package_versions import with_versions
from swarm.serialization.pickle_errors import type_name_of
from swarm.serialization.serialize import dump_value
from swarm.wire.facts import Failure
from swarm.wire.messages import ERROR_FUNCTION, ERROR_NODE, ERROR_RESULT, ERROR_TASK

MESSAGE_SIZE_MAX: Final = 2000
TRACEBACK_SIZE_MAX: Final = 32_768
PICKLED_ERROR_SIZE_MAX: Final = 32_768
_PART_SIZE_MAX: Final = 8192
_CAUSES_MAX: Final = 8
_NOT_IMPORTED: Final = re.compile(r"import of module .* failed|No module named")
_OWN_PACKAGES: Final = ("exec", "serialization", "client/processes/running.py", "client/processes/serving.py")
_OWN_FOLDERS: Final = tuple([str(Path(__file__).parents[2] / name) for name in _OWN_PACKAGES])


class AttemptFailed(Exception):
    """An attempt ended without outputs; `failure` says why, and is to get `records`."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.message)
        self.failure = failure
        self.records = b""


def failure_of(
    error: BaseException, kind: int = ERROR_TASK, prefix: str = "", with_cure: bool = False
) -> Failure:
    """Return an exception as a failure: its traceback shows the user's frames only.

    With `with_cure`, the message says how a missing file or module gets to the nodes.
    """
    text = " ".join(_text_of(error).splitlines())
    cure = _cure_of(error) if with_cure else ""
    text = f"{text[: MESSAGE_SIZE_MAX // 2]}; {cure}" if cure else text
    if prefix:
        text = f"{prefix}{type(error).__name__}: {text}" if text else f"{prefix}{type(error).__name__}"
    return Failure(
        kind,
        sendable(type_name_of(error)),
        sendable(text[:MESSAGE_SIZE_MAX]),
        sendable(_traceback_text(error)),
        with_versions(_pickled_error(error, kind), error, is_loading=kind == ERROR_FUNCTION),
    )


def sendable(text: str) -> str:
    """Return a text with lone surrogates written as escapes: a frame holds UTF-8 only."""
    return text if text.isascii() else text.encode("utf-8", "backslashreplace").decode()


def missing_object(path: Path) -> Failure:
    """Return that the node's store lost a file: not the task's fault."""
    return node_failure(f"object {path.name} is not in the node's store")


def wrong_result(message: str) -> AttemptFailed:
    """Return the error of an attempt that has run, and whose outputs are not what its task asks for."""
    return AttemptFailed(Failure(ERROR_RESULT, "", message))


def node_failure(message: str) -> Failure:
    """Return a failure for which another node is tried."""
    return Failure(ERROR_NODE, "", message)


def _cure_of(error: BaseException) -> str:
    causes: list[BaseException] = [error]
    for cause in causes:
        if isinstance(cause, ModuleNotFoundError):
            return (
                "name a module of yours in the environment's py_modules, a package in its requirements, or "
                "install it on the nodes"
            )
        if isinstance(cause, pickle.PicklingError) and _NOT_IMPORTED.search(_text_of(cause)):
            return "plain pickle imports modules by name: list yours in the environment's py_modules"
        if isinstance(cause, TypeError | ValueError) and "SharedPath" in _text_of(cause):
            return "a share is no local path: use path.open(), or path.get() for a copy on the node"
        if isinstance(cause, FileNotFoundError):
            return _cure_of_path(cause)
        if cause.__cause__ is not None and len(causes) < _CAUSES_MAX:
            causes.append(cause.__cause__)
    return ""


def _cure_of_path(error: FileNotFoundError) -> str:
    if getattr(error, "is_shared", False) or "://" in str(error.filename):  # not a path on this node
        return ""
    cure = (
        "a task runs in a folder of its own on a node: pass it swarm.localfiles.share(path), and call open() "
        "on that, or get() for a copy that a library can open"
    )
    if str(error.filename).startswith("/"):
        return cure
    return f"{cure}; or let tasks see your current folder with workspace=True"


def _text_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # the user's own `__str__` raises what it likes
        return ""


def _traceback_text(error: BaseException) -> str:
    try:
        # Python 3.15 warns of modules that came by value, and the user's filters may make that an error.
        with warnings.catch_warnings(action="ignore"):
            lines = traceback.format_exception(type(error), error, _user_frames(error.__traceback__))
    except Exception:  # likewise, of any error in the chain
        return f"{type_name_of(error)}: its traceback cannot be printed\n"
    return _ends("".join(lines), TRACEBACK_SIZE_MAX)


def _ends(text: str, size_max: int) -> str:
    if len(text) <= size_max:
        return text
    half = size_max // 2
    return f"{text[:half]}\n  [... {len(text) - 2 * half} characters ...]\n{text[-half:]}"


def _user_frames(frames: TracebackType | None) -> TracebackType | None:
    """Return the traceback behind the leading frames that are swarm's or pickle's."""
    while frames is not None and frames.tb_frame.f_code.co_filename.startswith(_OWN_FOLDERS):
        frames = frames.tb_next
    return frames


def _pickled_error(error: BaseException, kind: int) -> bytes:
    """Return the exception as bytes that surely load again, b"" when there are none."""
    if kind != ERROR_TASK or isinstance(error, (MemoryError, RecursionError)):
        return b""
    data = _loadable(error, PICKLED_ERROR_SIZE_MAX)
    if not data and not isinstance(error, SwarmError):
        with contextlib.suppress(Exception):  # the user's code runs; the text of the error travels anyway
            data = _loadable(_Abridged(error), PICKLED_ERROR_SIZE_MAX)
    return data


def _loadable(value: object, size_max: int) -> bytes:
    """Return the pickle of a value, b"" if there is none that loads and has at most `size_max` bytes."""
    with contextlib.suppress(Exception):  # pickling runs the user's code
        data, _, _ = dump_value([value] if type(value) is bytes else value)
        if len(data) <= size_max:
            pickle.loads(data)
            return data
    return b""


class _Abridged:
    """Is loaded as an exception without those of its parts that are large or cannot be pickled.

    A `JSONDecodeError` holds its whole document, and an `HTTPError` its connection; handlers want the
    position and the status.
    """

    def __init__(self, error: BaseException) -> None:
        self._error = error

    def __reduce__(self) -> tuple[Any, ...]:
        from swarm.serialization.instances import make_error, plain_fields  # they load cloudpickle

        error = self._error
        lost = [name for name, value in vars(error).items() if not _loadable(value, _PART_SIZE_MAX)]
        state: dict[str, Any] = {
            name: _part(value)
            for name, value in vars(error).items()
            if name not in lost or isinstance(value, (str, bytes))
        }
        args = tuple([_part(value) for value in error.args])
        if any(map(operator.is_not, args, error.args)):
            lost.append("args")
        note = f"swarm shortened or left out what could not be sent: {', '.join(lost)}"
        state["__notes__"] = [*state.get("__notes__", ()), *([note] if lost else [])]
        fields = {name: _part(value) for name, value in plain_fields(error).items()}
        return make_error, (type(error), args, fields), state


def _part(value: object) -> object:
    """Return a part of an exception if it can be sent; else the ends of a text, or a description."""
    if _loadable(value, _PART_SIZE_MAX):
        return value
    if isinstance(value, bytes):
        return _ends(value.decode("latin-1"), _PART_SIZE_MAX // 2).encode("latin-1")
    return _ends(value, _PART_SIZE_MAX // 2) if isinstance(value, str) else f"<{type(value).__name__}>"
