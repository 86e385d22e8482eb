"""Lets a Python on a node read paths and write text as the program's own does on Windows.

Only public functions are wrapped. The gate turns the backslashes of system calls, so compiled code finds its
files too. Child Pythons import a link to this file, and may lack swarm.
"""

from __future__ import annotations

import abc
import builtins
import functools
import glob
import io
import locale
import ntpath
import operator
import os
import pathlib
import sys
from collections.abc import Callable
from typing import Any, Final

ENCODING_VARIABLE: Final = "SWARM_WINDOWS_ENCODING"
"""Set for work whose text files have the defaults of Windows: this encoding, and CRLF."""
_OPEN: Final = io.open
_TextIOWrapper: Final[Any] = io.TextIOWrapper


def windows_encoding() -> str:
    """Return the default encoding of files if this program has the defaults of Windows, else ""."""
    return locale.getpreferredencoding(False) if os.linesep == "\r\n" else ""


def install() -> None:
    """Take backslashes for separators from now on, and follow `ENCODING_VARIABLE`."""
    # These return parts of their argument, which keep their spelling.
    for name in ("split", "splitext", "basename", "dirname", "join", "normpath"):
        setattr(os.path, name, _by_spelling(getattr(os.path, name), getattr(ntpath, name)))
    methods = "joinpath __truediv__ __rtruediv__ relative_to match"
    for holder, names in [
        (os.path, "abspath realpath relpath"),
        (pathlib.PosixPath, f"__init__ {methods}" if sys.version_info >= (3, 12) else methods),
        (pathlib.Path, "__new__ glob rglob"),
    ]:
        for name in names.split():
            setattr(holder, name, _with_slashes(getattr(holder, name)))
    glob.iglob = _keeping_backslashes(glob.iglob)
    use_windows_text(os.environ.get(ENCODING_VARIABLE, ""))


def _has_backslash(path: object) -> bool:
    return isinstance(path, str) and "\\" in path


def _slashed(path: Any) -> Any:
    return path.replace("\\", "/") if _has_backslash(path) else path


def _with_slashes(function: Callable[..., Any]) -> Any:
    @functools.wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        return function(*map(_slashed, args), **{name: _slashed(one) for name, one in kwargs.items()})

    return call


def _by_spelling(own: Callable[..., Any], of_windows: Callable[..., Any]) -> Any:
    @functools.wraps(own)
    def call(*paths: Any, **kwargs: Any) -> Any:
        if not any(map(_has_backslash, paths)):
            return own(*paths, **kwargs)
        return own(*map(_slashed, paths)) if any(map(os.path.isabs, paths)) else of_windows(*paths)

    return call


def _keeping_backslashes(iglob: Callable[..., Any]) -> Any:
    @functools.wraps(iglob)
    def call(pathname: Any, **options: Any) -> Any:
        found = iglob(_slashed(pathname), **options)
        is_of_windows = _has_backslash(pathname) and not pathname.startswith("/")
        return map(operator.methodcaller("replace", "/", "\\"), found) if is_of_windows else found

    return call


# Text


def use_windows_text(encoding: str) -> None:
    """Give text files this default encoding and CRLF, also in child Pythons; "" changes nothing."""
    if not encoding:
        return
    os.environ[ENCODING_VARIABLE] = _Text.default = encoding
    vars(os).update(linesep="\r\n")
    vars(locale).update(getpreferredencoding=lambda do_setlocale=True: encoding, getencoding=lambda: encoding)  # noqa: ARG005
    vars(io).update(open=_Open(), TextIOWrapper=_Text, text_encoding=lambda given, _=2: given or "locale")
    builtins.open = io.open


def _is_for_program() -> bool:
    """Return False if swarm itself wants a file, or if it is the pipe of one of this node's programs."""
    frame: Any = sys._getframe()  # noqa: SLF001 - documented
    while frame is not None:
        name = str(frame.f_globals.get("__name__"))
        if name == "subprocess" and frame.f_code.co_name == "__init__":
            return False
        if name != __name__ and name.partition(".")[0] not in sys.stdlib_module_names:
            return name == "swarm.pools.calls" or not name.startswith("swarm.")
        frame = frame.f_back
    return True


class _Text(_TextIOWrapper, abc.ABC):  # type: ignore[misc]  # `io` gets this class in its place
    """No value of `newline` both reads all line ends and writes CRLF, as None does on Windows."""

    default = ""
    _writes_crlf = False

    def __init__(
        self,
        buffer: Any,
        encoding: Any = None,
        errors: Any = None,
        newline: Any = None,
        *args: Any,
        **kwargs: Any,
    ) -> None:
        if _is_for_program():
            encoding, self._writes_crlf = (
                self.default if encoding in (None, "locale") else encoding,
                newline is None,
            )
        super().__init__(buffer, encoding, errors, newline, *args, **kwargs)

    @classmethod
    def __subclasshook__(cls, other: type) -> Any:
        # A metaclass of its own would conflict with those of libraries' subclasses.
        return issubclass(other, _TextIOWrapper) if cls is _Text else NotImplemented

    def reconfigure(self, **settings: Any) -> None:
        super().reconfigure(**settings)
        self._writes_crlf = settings["newline"] is None if "newline" in settings else self._writes_crlf

    def write(self, text: str, /) -> int:
        super().write(str.replace(text, "\n", "\r\n") if self._writes_crlf else text)
        return len(text)


class _Open:
    """Stands for `open`. Like that, it does not become a method inside a class."""

    __name__ = "open"

    def __reduce__(self) -> str:
        return "open"

    def __init__(self) -> None:
        self.__module__ = "io"

    def __call__(
        self,
        file: Any,
        mode: str = "r",
        buffering: int = -1,
        encoding: Any = None,
        errors: Any = None,
        newline: Any = None,
        *args: Any,
        **kwargs: Any,
    ) -> Any:
        opened: Any = _OPEN(file, mode, buffering, encoding, errors, newline, *args, **kwargs)
        if "b" in mode:
            return opened
        by_lines = opened.line_buffering
        text = _Text(opened.detach(), encoding, errors, newline, by_lines)
        text.mode = mode
        return text
