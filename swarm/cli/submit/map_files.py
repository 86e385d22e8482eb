"""The files that the command of `swarm map` names, once its placeholders are filled in."""

from __future__ import annotations

import functools
import os
import posixpath
import re
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.cli.submit.map_items import CACHED_MAX, is_below
from swarm.exec.placeholders.template import Item, Row, Template

if TYPE_CHECKING:
    from swarm.trees.selection import Selection

_WORD: Final = re.compile(r"""(>>\s*)?((?:"[^"$`]*"|'[^']*'|\{[^{}$<>|;]*\}|[^\s<>|;&()=,`])+)""")
_SCRIPTS_MAX: Final = 500


@final
class NamedFiles:
    """Finds the files of the current folder that are words of a task's command, or of its shell script.

    Args:
        template: the command.
        selection: decides what is private, and gets the scripts with their modules.
        has_values: whether words with placeholders count too.
        word: of ``--id``. A file that was missing at the first submission stays so, because the job's own
            outputs must not make it another job.

    Attributes:
        constants: the paths among them that all tasks have, and do not append to.
        outputs: the paths that are made from an item, and whose task did not get such a file.
        private: those that look private, and are sent because a value spells them.
    """

    def __init__(
        self, template: Template, selection: Selection, has_values: bool = True, word: str = ""
    ) -> None:
        from swarm.home.directory import Home
        from swarm.trees.save_log import SaveLog

        self._template = template
        self._selection = selection
        self._here = Path.cwd()
        words = template.words["/" not in template.words[0] and "{" not in template.words[0] :]
        found = [pair for word in words for pair in _words_in(word)]
        self._patterns = [pattern for pattern in dict(found) if has_values or "{" not in pattern]
        self._lines = [
            template.words[at] for at in template.scripts if re.fullmatch(r"\{\w*\}", template.words[at])
        ]
        self._appended = {one for one, is_appended in found if is_appended}
        self.constants: Final = {
            Item(pattern).place for pattern in self._patterns if pattern not in self._appended
        }
        self.private: Final[list[str]] = []
        self.outputs: Final[set[str]] = set()
        self._key = word and ascii((word, self._here, template.words))
        self._log = SaveLog(Home().saved)
        self._is_sent = functools.lru_cache(CACHED_MAX)(self._may_send)

    def of_task(self, row: Row, number: int) -> list[Item]:
        """Return the files that a task gets besides its items."""
        row = tuple([item._replace(spelled="") if item.spelled else item for item in row])
        expand, found = self._template.expand, dict[str, Item]()
        texts = [(pattern, text) for pattern in self._patterns for text in expand(pattern, row, number)]
        for line in [text for written in self._lines for text in expand(written, row, number)]:
            texts += [(text, text) for text, _ in _words_in(line)]
        own = {item.place for item in row if item.origin or item.is_withheld}
        for pattern, text in texts:
            if (place := posixpath.normpath(text)) in own or not is_below(text):
                continue
            is_beside = row[0].given and re.match(r"(\./)?\{1?(\.|//)?\}", pattern)
            item = Item(place, row[0].origin if is_beside else self._here)
            if self._is_sent(item.file):
                found[place] = item
            elif pattern != text and pattern not in self._appended:
                self.outputs.add(place)
        return list(found.values())

    def words_to_scan(self, rows: Sequence[Row]) -> list[str]:
        """Return the command without its items, unless these are the Python scripts or lines that run one."""
        words = [word for word in self._template.words if not re.fullmatch(r"\{\S*\}", word)]
        if re.search(r"\.py\b", " ".join(words)):
            return words
        lines = [" ".join([item.text for item in row]) for row in rows[:_SCRIPTS_MAX] if not row[0].given]
        return [*words, *[line for line in lines if re.search(r"\.py\b", line)]]

    def add_scripts(self, rows: Sequence[Row]) -> None:
        """Select the Python scripts that the command runs, with the modules that they import."""
        from swarm.trees.selection import mentions_of

        mentions = mentions_of(words := self.words_to_scan(rows))
        if mentions.scripts or "-c" in words:
            mentions.keep_code()
            self._selection.add_mentioned(mentions)

    def _may_send(self, path: Path) -> bool:
        is_there = os.path.isfile(path)  # noqa: PTH113 - a Path may raise
        if self._key and not is_there:
            self._log.add(self._key, str(path))
        if not is_there or (self._key and self._log.has(self._key, str(path))):
            return False
        name = path.relative_to(self._here).as_posix() if self._here in path.parents else ""
        if not name or name in self._selection.files:
            return not name
        if self._selection.may_send(name, name in self.constants):
            return True
        if is_sent := self._selection.may_send(name, True):
            self._selection.withheld.pop(name, None)
            self.private.append(name)
        return is_sent


def _words_in(word: str) -> list[tuple[str, bool]]:
    """Return a word, the value of an option, and the words of a script; each with whether ``>>`` precedes."""
    whole = [word, word.partition("=")[2], word[2:] if re.match(r"-\w", word) else ""]
    parts = [(re.sub("['\"]", "", text), bool(arrow)) for arrow, text in _WORD.findall(word)]
    return [*[(text, False) for text in whole if text], *parts]
