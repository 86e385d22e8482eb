"""The folders of this computer that the command of `swarm map` names: tasks get them, and their files return.

A path into a folder, as in ``out/{/.}.png``, gives the task that folder empty. A folder that is named alone
may be read as well as written, so it is sent with its content, and only if that is small.
"""

from __future__ import annotations

import functools
import os
import posixpath
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path
from typing import Final, final

from swarm.cli.submit.input_files import SMALL_BYTES_MAX
from swarm.cli.submit.map_items import CACHED_MAX, is_below
from swarm.exec.placeholders.template import Item, Row, Template
from swarm.trees.walk import absolute, walk

SMALL_COUNT_MAX: Final = 200

_IN_SCRIPT: Final = re.compile(r"""[^\s<>|;&()=]*/[^\s<>|;&()]*""")
_MAKES_FOLDER: Final = re.compile(r"\bmkdir\b(?!\s+(?:-\w*p|--parents))")
"""A command that would fail if its folder were there already."""


@final
class NamedFolders:
    """Finds the folders for each task.

    Args:
        template: the command.
        shared: the paths that ``--with`` has put into the task's folder.
        given: the folders of ``--out-dir``.
        results: the folders of ``--save`` and ``-o``; a command may well write a file of the same name.
        is_guessed: whether paths in the command count, besides `given`.
        has_columns: items may be paths of outputs.
        may_send: whether something in a folder may leave this computer.
    """

    def __init__(
        self,
        template: Template,
        shared: Collection[str],
        given: Sequence[str],
        results: Sequence[Path],
        is_guessed: bool,
        has_columns: bool,
        may_send: Callable[[str], bool] = bool,
    ) -> None:
        self._template, self._shared, self._has_columns = template, shared, has_columns
        self._here = Path.cwd()
        self._given = given
        self._results = [absolute(folder) for folder in results]
        self._is_guessed = is_guessed and not _MAKES_FOLDER.search(" ".join(template.words))
        self._is_rewritten = is_guessed and self._here != self._here.parent
        self._patterns = [path for word in template.words[1:] for path in _paths_in(word)]
        self._found: set[str] = set()
        self._of_inputs: set[str] = set()
        self._is_dir = functools.lru_cache(CACHED_MAX)(os.path.isdir)
        self._is_small = functools.cache(_is_small)
        self._content = functools.cache(functools.partial(_content, may_send=may_send))

    def returned(self) -> set[str]:
        """Return the folders whose files come back. Inputs are replaced only with ``--in-place``."""
        return {*(self._found - self._of_inputs), *self._given}

    def prepare(self, row: Row, number: int) -> tuple[list[str], list[Item], list[str]]:
        """Return the command of a task, the inputs that it gets besides its items, and its empty folders."""
        sent: list[Item] = []
        folders = list(self._given)
        command = self._template.expand(self._template.words[0], row, number)
        for at, pattern in enumerate(self._template.words[1:], 1):
            is_script = at in self._template.scripts
            words = self._template.expand(pattern, row, number)
            words = [
                word if is_script else self._made_relative(word, pattern, sent, folders) for word in words
            ]
            command += self._template.word_at(at, row, number) if is_script else words
        for pattern in self._patterns if self._is_guessed else ():
            if self._has_columns or not pattern.startswith("{"):
                for path in self._template.expand(pattern, row, number):
                    self._add(path, not pattern.startswith("{"), sent, folders)
        places = [item.place for item in row if item.origin]
        self._of_inputs.update(
            filter(self._is_dir, [one for place in places for one in _with_parents(place)])
        )
        sent = [item for item in dict.fromkeys(sent) if not self._is_covered(item.place, places)]
        self._found.update(folders, [item.place for item in sent if self._is_dir(item.text)])
        places += [item.place for item in sent]
        return command, sent, [one for one in dict.fromkeys(folders) if not self._is_covered(one, places)]

    def _made_relative(self, word: str, pattern: str, sent: list[Item], folders: list[str]) -> str:
        """Return a word without the current directory's absolute path, if the task gets what it names."""
        option, here, rest = word.partition(self._here.as_posix())
        is_path = here and option[-1:] in ("", "=") and rest[:1] in ("", "/") and " " not in option
        if not is_path or not self._is_rewritten or (here not in pattern and not self._has_columns):
            return word
        path = rest.lstrip("/")
        if not is_below(path):
            return word
        if self._is_dir(path):
            if not self._is_small(path):
                return word
            self._send(posixpath.normpath(path), sent, folders)
        elif os.path.exists(path):  # noqa: PTH110 - a Path may raise
            return word  # an input, which the nodes may share with this computer
        elif self._is_dir(posixpath.dirname(path) or "."):
            self._add(path, False, sent, folders)
        else:
            return word
        return f"{option}./{path}"

    def _send(self, folder: str, sent: list[Item], folders: list[str]) -> None:
        items, empty = self._content(folder)
        sent += items
        folders += empty

    def _add(self, path: str, may_be_folder: bool, sent: list[Item], folders: list[str]) -> None:
        if not is_below(path):
            return
        place = posixpath.normpath(path)
        if may_be_folder and self._is_dir(place):
            if absolute(place) in self._results:
                folders += [place] if path.endswith("/") else []
            elif self._is_small(place):
                self._send(place, sent, folders)
            return
        folders += [folder for folder in _with_parents(posixpath.dirname(place)) if self._is_dir(folder)][:1]

    def _is_covered(self, place: str, places: Collection[str]) -> bool:
        return any([folder in places or folder in self._shared for folder in _with_parents(place)])


def _paths_in(word: str) -> list[str]:
    """Return what may be paths in a word: itself, the value of an option, or paths in a shell script."""
    paths = [word, word.partition("=")[2]] if "=" in word else [word]
    paths += [word[2:]] if re.match(r"-\w\w[^ =]*/", word) else []  # as in -oout/a
    if " " in word:
        paths += [re.sub("['\"]", "", path) for path in _IN_SCRIPT.findall(word)]
    return paths


def _content(folder: str, may_send: Callable[[str], bool]) -> tuple[list[Item], list[str]]:
    """Return a folder as one input or, if it has private entries, as its other files and folders."""
    entries = {f"{folder}/{entry.name}": entry for entry in walk(Path(folder))}
    names, here = list(filter(may_send, entries)), Path.cwd()
    if len(names) == len(entries):
        return [Item(folder, here)], []
    files = [Item(name, here) for name in names if entries[name].is_file]
    return files, [folder, *[name for name in names if entries[name].is_folder]]


def _with_parents(place: str) -> Iterator[str]:
    while place:
        yield place
        place = posixpath.dirname(place)


def _is_small(folder: str) -> bool:
    """Return whether a folder has few and small files, and nothing that cannot be sent."""
    count = size = 0
    try:
        for entry in walk(Path(folder)):
            count, size = count + 1, size + entry.status.st_size
            if count > SMALL_COUNT_MAX or size > SMALL_BYTES_MAX or not entry.is_readable:
                return False
    except OSError:
        return False
    return True
