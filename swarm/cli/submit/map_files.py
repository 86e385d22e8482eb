"""The files that the command of `swarm map` names, once its placeholders are filled in.

Tasks that cannot fetch a file get these ahead: those of a detached map, and of one without a project folder.
"""

from __future__ import annotations

import functools
import os
import posixpath
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final, final

from swarm.cli.submit.map_items import CACHED_MAX, is_below
from swarm.exec.placeholders.template import Item, Row, Template
from swarm.trees.walk import absolute

_WORD: Final = re.compile(r"""(>>\s*)?((?:"[^"$`]*"|'[^']*'|\{[^{}$<>|;]*\}|[^\s<>|;&()=,`])+)""")
_SCRIPTS_MAX: Final = 500


@final
class NamedFiles:
    """Finds the files of the current folder that are words of a task's command, or of its shell script.

    Args:
        template: the command.
        has_values: whether words with placeholders count too.
        word: of ``--id``. A file that was missing at the first submission stays so, because the job's own
            outputs must not make it another job.

    Attributes:
        constants: the paths among them that all tasks have, and do not append to.
        selection: has decided what is private.
        private: those that look private, and are sent because a value spells them.
    """

    def __init__(self, template: Template, has_values: bool = True, word: str = "") -> None:
        from swarm.home.directory import Home
        from swarm.results.save_log import SaveLog
        from swarm.trees.selection import Selection

        self._template = template
        self.selection: Final = Selection()
        self._here = Path.cwd()
        words = template.words["/" not in template.words[0] and "{" not in template.words[0] :]
        found = [pair for word in words for pair in _words_in(word)]
        self._patterns = [pattern for pattern in dict(found) if has_values or "{" not in pattern]
        self._lines = [
            template.words[at] for at in template.scripts if re.fullmatch(r"\{\w*\}", template.words[at])
        ]
        appended = {pattern for pattern, is_appended in found if is_appended}
        self.constants: Final = {Item(pattern).place for pattern in self._patterns if pattern not in appended}
        self.private: Final[list[str]] = []
        self._key = word and ascii((word, self._here, template.words))
        self._log = SaveLog(Home().saved)
        self._is_sent = functools.lru_cache(CACHED_MAX)(self._may_send)
        self._is_folder = functools.lru_cache(CACHED_MAX)(os.path.isdir)

    def of_task(self, row: Row, number: int) -> list[Item]:
        """Return the files that a task gets besides its items."""
        own = {item.place for item in row if item.origin or item.is_withheld}
        items = [Item(place, self._here) for place in self._places(row, number) if place not in own]
        return [item for item in items if self._is_sent(item.file)]

    def folders_of_task(self, row: Row, number: int) -> dict[str, Path]:
        """Return by name the existing folders in which its command names something."""
        folders = map(posixpath.dirname, self._places(row, number))
        return {folder: self._here / folder for folder in filter(self._is_folder, folders)}

    def beside(self, row: Row, number: int) -> list[Path]:
        """Return the files that its command names in the folders of its items, wherever those are."""
        folders = {item.file.parent for item in row if item.origin}
        paths = [absolute(text) for text in self._texts(row, number)]
        return [path for path in paths if path.parent in folders and self._is_sent(path)]

    def _texts(self, row: Row, number: int) -> list[str]:
        expand = self._template.expand
        texts = [text for pattern in self._patterns for text in expand(pattern, row, number)]
        for line in [text for written in self._lines for text in expand(written, row, number)]:
            texts += [text for text, _ in _words_in(line)]
        return texts

    def _places(self, row: Row, number: int) -> list[str]:
        texts = self._texts(tuple([item._replace(spelled="") for item in row]), number)
        return list(dict.fromkeys(map(posixpath.normpath, filter(is_below, texts))))

    def words_to_scan(self, rows: Sequence[Row]) -> list[str]:
        """Return the command without its items, unless these are the Python scripts or lines that run one."""
        words = [word for word in self._template.words if not re.fullmatch(r"\{\S*\}", word)]
        if re.search(r"\.py\b", " ".join(words)):
            return words
        lines = [" ".join([item.text for item in row]) for row in rows[:_SCRIPTS_MAX]]
        return [*words, *[line for line in lines if re.search(r"\.py\b", line)]]

    def _may_send(self, path: Path) -> bool:
        is_there = os.path.isfile(path)  # noqa: PTH113 - a Path may raise
        if self._key and not is_there:
            self._log.add(self._key, str(path))
        if not is_there or (self._key and self._log.has(self._key, str(path))):
            return False
        name = path.relative_to(self._here).as_posix() if self._here in path.parents else ""
        if not name:
            return True
        if self.selection.may_send(name, name in self.constants):
            return True
        if is_sent := self.selection.may_send(name, True):
            self.selection.withheld.pop(name, None)
            self.private.append(name)
        return is_sent


def _words_in(word: str) -> list[tuple[str, bool]]:
    """Return a word, the value of an option, and the words of a script; each with whether ``>>`` precedes."""
    whole = [word, word.partition("=")[2], word[2:] if re.match(r"-\w", word) else ""]
    parts = [(re.sub("['\"]", "", text), bool(arrow)) for arrow, text in _WORD.findall(word)]
    return [*[(text, False) for text in whole if text], *parts]
