"""The command line on Windows, whose shells expand neither ``~`` nor patterns, and write backslashes.

Only paths of this computer are touched. On other systems every function here changes nothing.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable, Sequence
from typing import Any, Final, final

import click

from swarm.formats import file_names

_NEW_FILE: Final = r"\w[\w-]*(\.\w+)+|.*\{(#|\w*(\.|/|/\.)|[^\W\d]\w*|)\}.*|.*\{\d+\}[\w-]*\.\w+"
"""A name with an extension or a placeholder, unlike what follows a backslash in a regular expression."""


def local_path(word: str) -> str:
    """Return a path with the home directory in place of ``~``; Office's ``~$a.docx`` is no such path."""
    is_home = file_names.IS_WINDOWS and word[:2] in ("~", "~/", "~\\")
    return os.path.expanduser(word) if is_home else word  # noqa: PTH111 - keeps a last slash


def local_paths(words: Iterable[str]) -> list[str]:
    """Return paths with ``~`` and patterns expanded. A pattern that matches nothing stays as it is."""
    if not file_names.IS_WINDOWS:
        return list(words)
    paths: list[str] = []
    for word in map(local_path, words):
        found = [] if os.path.lexists(word) else glob.glob(word, recursive=True)  # noqa: PTH207 - any root
        paths += sorted(found) or [word]
    return paths


def with_slashes(command: Sequence[str]) -> list[str]:
    """Return a command for a node, with slashes in the words that are paths below the current directory."""
    return [_with_slashes(word) if file_names.IS_WINDOWS and "\\" in word else word for word in command]


def _with_slashes(word: str) -> str:
    option, equals, value = word.partition("=") if re.match(r"[\w-]+=", word) else ("", "", word)
    *folders, name = parts = value.split("\\")
    if not all(folders) or "." in parts[1:] or ".." in parts or ":" in value or value.startswith("/"):
        return word
    path = "/".join(parts)
    is_new = re.fullmatch(_NEW_FILE, name) and os.path.isdir("/".join(folders))  # noqa: PTH112 - never raises
    return option + equals + path if is_new or os.path.lexists(path) else word


def expand_path_parameters(command: click.Command) -> None:
    """Make the parameters of type `click.Path` or `click.File` expand ``~``, and lists of them patterns."""
    if isinstance(command, click.Group):
        for inner in command.commands.values():
            expand_path_parameters(inner)
    for parameter in command.params:
        if isinstance(parameter.type, (click.Path, click.File)):
            is_list = (parameter.multiple or parameter.nargs == -1) and parameter.callback is None
            parameter.type = _Expanded(parameter.type, is_list)
            if is_list:
                parameter.callback = lambda _ctx, _parameter, lists: tuple(
                    [path for paths in lists for path in paths]
                )


@final
class _Expanded(click.ParamType):  # type: ignore[type-arg]  # generic only in newer releases of click
    def __init__(self, inner: click.Path | click.File, is_list: bool) -> None:
        self.name = inner.name
        self._inner = inner
        self._is_list = is_list

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if self._is_list:
            return [self._inner.convert(path, param, ctx) for path in local_paths([os.fspath(value)])]
        return self._inner.convert(local_path(value) if isinstance(value, str) else value, param, ctx)
