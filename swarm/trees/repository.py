"""What a git repository tracks and excludes. git itself is asked, since its settings have many sources."""

from __future__ import annotations

import codecs
import contextlib
import functools
import os
from pathlib import Path
from typing import Final, final

from swarm.trees.privacy import composed

_OF_ANOTHER: Final = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR")
"""Variables with which git starts a hook; they would point it to that hook's repository."""


@final
class Repository:
    """The repository whose work tree is `top`. Without git, nothing is tracked and its defaults hold."""

    def __init__(self, top: Path) -> None:
        self.top: Final = top
        rows = self._git("config", "-z", "--get-regexp", r"^core\.(excludesfile|ignorecase)$")
        self._settings = dict([row.partition("\n")[::2] for row in rows.split("\0")])
        ignores_case = self._settings.get("core.ignorecase", "false").lower()
        self.ignores_case: Final = ignores_case not in ("false", "no", "off", "0")

    def exclude_files(self) -> list[Path]:
        """Return the ignore files of this clone and of the user; the first overrides the second."""
        is_linked = os.path.isfile(self.top / ".git")  # noqa: PTH113 - a Path may raise
        own = self._git("rev-parse", "--git-path", "info/exclude")[:-1] if is_linked else ""
        default = f"{os.environ.get('XDG_CONFIG_HOME') or '~/.config'}/git/ignore"
        users = os.path.expanduser(self._settings.get("core.excludesfile", default))  # noqa: PTH111 - likewise
        return [self.top / (own or ".git/info/exclude"), self.top / users]

    def tracks(self, name: str) -> bool:
        """Return whether a path below `top` is in the index, or is a folder around such a path."""
        return self.folded(name) in self._tracked

    def folded(self, text: str) -> str:
        """Return names or patterns in the form in which they are compared."""
        return composed(text).lower() if self.ignores_case else composed(text)

    @functools.cached_property
    def _tracked(self) -> set[str]:
        found = names = set(self.folded(self._git("ls-files", "-z")).split("\0"))
        while names := {name.rpartition("/")[0] for name in names} - found:
            found |= names
        return found

    def _git(self, *words: str) -> str:
        import subprocess  # few programs need it

        variables = {name: text for name, text in os.environ.items() if name not in _OF_ANOTHER}
        command = ["git", "-C", str(self.top), "-c", "core.fsmonitor=", *words]
        with contextlib.suppress(OSError):
            done = subprocess.run(command, env=variables, input=b"", capture_output=True, check=False)
            return os.fsdecode(done.stdout)
        return ""


def pattern_lines(file: Path) -> list[str]:
    """Return the lines of an ignore file as git reads them: as bytes, each up to its first zero byte."""
    with contextlib.suppress(OSError):
        text = file.read_bytes().removeprefix(codecs.BOM_UTF8).decode(errors="surrogateescape")
        return [line.removesuffix("\r").partition("\0")[0] for line in text.split("\n")]
    return []
