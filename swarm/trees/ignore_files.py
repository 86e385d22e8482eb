"""Which files of a folder are sent to nodes: all but those that patterns in git's syntax name."""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.core.errors import ConfigError
from swarm.formats.text import read_text
from swarm.thread_warnings import suppress_warnings
from swarm.trees.changes import STAGING_PREFIX
from swarm.trees.privacy import composed, is_home
from swarm.trees.repository import Repository, pattern_lines
from swarm.trees.walk import Entry, listed, walk

if TYPE_CHECKING:
    from pathspec import GitIgnoreSpec

IGNORE_FILE: Final = ".swarmignore"
IGNORE_FILES: Final = (IGNORE_FILE, ".gitignore")
_NEVER: Final = (
    ".git",
    ".hg",
    ".svn",
    "__pycache__",
    ".mypy_cache",
    ".pytest_cache",
    ".ruff_cache",
    "node_modules",
)
_OF_DATA_FORMATS: Final = r"\.z(array|attrs|group|metadata)|\..+\.crc"
"""Hidden files that are a part of the data, in Zarr and Hadoop."""

_CLASSES: Final = {
    "alnum": "a-zA-Z0-9",
    "alpha": "a-zA-Z",
    "lower": "a-z",
    "upper": "A-Z",
    "digit": "0-9",
    "xdigit": "0-9a-fA-F",
    "blank": " \t",
    "space": " \t-\r",
    "cntrl": "\x01-\x1f\x7f",
    "punct": ":-@!-.[-`{-~",
    "graph": "0-~!-.",
    "print": "0-~ -.",
}
"""The character classes of POSIX, as in ``[[:digit:]]``, which git knows and pathspec does not."""

_Patterns = tuple["GitIgnoreSpec", re.Pattern[str], Callable[[str], str]]
"""With the texts of which a name must have one to match any, since asking each pattern takes far longer, and
with what gives a name the form in which it is matched."""
_Rules = list[tuple[Path, _Patterns]]
"""The patterns of one source, each with the folder that they are relative to, the innermost first."""


class _InGit(NamedTuple):
    """What git knows of one folder.

    Attributes:
        prefix: its path in the repository, with a slash at the end.
        patterns: each with the folder's path from where they are written, the strongest first.
        is_excluded: whether they name it or a folder around it, so that all untracked names are ignored.
    """

    repository: Repository
    prefix: str
    patterns: list[tuple[str, _Patterns]]
    is_excluded: bool

    def excludes(self, name: str, is_folder: bool) -> bool:
        return self.is_excluded or _is_ignored([self.patterns], self.repository.folded(name), is_folder)

    def ignores(self, name: str, is_folder: bool) -> bool:
        return self.excludes(name, is_folder) and not self.repository.tracks(self.prefix + name)


@final
class IgnoreRules:
    """The patterns that hold below a folder.

    As in git, an ignore file holds for its folder and those below, and overrides files of the same name
    further up. Files of different names, and `excludes`, do not override each other: each leaves out its own.

    Args:
        root: the folder.
        excludes: patterns, relative to it.
        names: of the ignore files to read besides `IGNORE_FILE`.

    Attributes:
        top: the outermost folder whose ignore files count.

    Raises:
        ConfigError: a pattern is invalid, or, later, an ignore file cannot be read.
    """

    def __init__(self, root: Path, excludes: Sequence[str] = (), names: Sequence[str] = ()) -> None:
        given: tuple[object, ...] = (*excludes, *names)
        for text in given:
            if not isinstance(text, str) or not text:
                raise ConfigError(
                    f"excludes and ignore_files are lists of texts that are not empty, not {text!r}"
                )
        self._root = self.top = root
        self._outermost: dict[str, _Rules] = {name: [] for name in (IGNORE_FILE, *names)}
        self._outermost[""] = [(root, _parse(excludes, "excludes"))] if excludes else []
        self._by_folder: dict[Path, dict[str, _Rules]] = {}
        self._matchers: dict[Path, Callable[[str, bool], bool] | None] = {}
        self._asks_git = False
        self._without_git: IgnoreRules | None = None
        self._in_git: dict[Path, _InGit | None] = {}

    @classmethod
    def of_project(cls, root: Path) -> IgnoreRules:
        """Return swarm's rules and git's, from the root of the folder's repository on.

        Outside a repository, ``.gitignore`` files count all the same.
        """
        rules = cls(root, names=[".gitignore"])
        tops = [folder for folder in (root, *root.parents) if os.path.lexists(folder / ".git")]
        rules.top = tops[0] if tops and not is_home(tops[0]) else root
        rules._asks_git = True
        return rules

    def without_git(self) -> IgnoreRules:
        """Return only the rules of `IGNORE_FILE`."""
        if self._without_git is None:
            self._without_git = IgnoreRules(self._root)
            self._without_git.top = self.top
        return self._without_git

    def reload(self) -> None:
        """Read the ignore files again when they are next needed."""
        self._by_folder, self._matchers, self._in_git, self._without_git = {}, {}, {}, None

    def is_hidden(self, path: Path) -> bool:
        """Return whether a dot in a path keeps its content here: it does unless git tracks the path."""
        if path.name in IGNORE_FILES or "/." not in f"/{path.relative_to(self._root).as_posix()}":
            return False
        if re.fullmatch(_OF_DATA_FORMATS, path.name) and not self.is_hidden(path.parent):
            return False
        git = self._git_in(path.parent)
        return path.name == ".env" or git is None or not git.repository.tracks(git.prefix + path.name)

    def asked_paths(self) -> set[str]:
        """Return the paths that lines such as ``!.env`` in the folder's own `IGNORE_FILE` spell out."""
        file = self._root / IGNORE_FILE
        lines = _lines_of(file) if os.path.isfile(file) else []  # noqa: PTH113 - a Path may raise
        return {line[1:].strip().strip("/") for line in lines if line.startswith("!")}

    def is_excluded(self, folder: Path) -> bool:
        """Return whether git ignores everything in a folder that it does not track."""
        git = self._git_in(folder)
        return git is not None and git.is_excluded

    def covers(self, name: str) -> bool:
        """Return whether a file, given by its relative path, or a folder around it is ignored."""
        steps = [Path(name), *Path(name).parents[:-1]]
        return any([self.is_ignored(self._root / step, at > 0) for at, step in enumerate(steps)])

    def matcher(self, folder: Path) -> Callable[[str, bool], bool] | None:
        """Return `is_ignored` for the names in one folder, None if no pattern holds there."""
        if folder not in self._matchers:
            sources = [
                [
                    ("".join([f"{part}/" for part in folder.relative_to(base).parts]), one)
                    for base, one in rules
                ]
                for rules in self._sources(folder).values()
                if rules
            ]
            git, own = self._git_in(folder), functools.partial(_is_ignored, sources)
            if git is None or not git.patterns:
                self._matchers[folder] = own if sources else None
            else:
                self._matchers[folder] = (
                    (lambda *one: own(*one) or git.ignores(*one)) if sources else git.ignores
                )
        return self._matchers[folder]

    def is_ignored(self, path: Path, is_folder: bool) -> bool:
        """Return whether a pattern names this very path; the folders above it are not asked."""
        matches = self.matcher(path.parent)
        return matches is not None and matches(path.name, is_folder)

    def _sources(self, folder: Path) -> dict[str, _Rules]:
        if folder not in self._by_folder:
            sources = dict(self._outermost if folder == self.top else self._sources(folder.parent))
            for name, rules in sources.items():
                if name == ".gitignore" and self._git_in(folder):
                    continue
                if os.path.isfile(file := folder / name):  # noqa: PTH113 - a Path may raise
                    sources[name] = [(folder, _parse(_lines_of(file), str(file))), *rules]
            self._by_folder[folder] = sources
        return self._by_folder[folder]

    def _git_in(self, folder: Path) -> _InGit | None:
        if self._asks_git and folder not in self._in_git:
            own, git = folder / ".gitignore", None
            files = [] if os.path.islink(own) else [own]  # noqa: PTH114 - a Path may raise
            if os.path.lexists(folder / ".git"):
                git = _InGit(Repository(folder), "", [], False)
                files += git.repository.exclude_files()
            elif folder != self.top and (outer := self._git_in(folder.parent)):
                step = outer.repository.folded(f"{folder.name}/")
                # Who starts work in an ignored folder means its files.
                is_excluded = outer.excludes(folder.name, True) and not self._root.is_relative_to(folder)
                patterns = [(prefix + step, one) for prefix, one in outer.patterns]
                git = _InGit(outer.repository, outer.prefix + step, patterns, is_excluded)
            if git is not None:
                lines = [line for file in reversed(files) for line in pattern_lines(file)]
                if lines := [git.repository.folded(line) for line in lines if line and line[0] != "#"]:
                    git.patterns.insert(0, ("", _parse(lines, ".gitignore")))
            self._in_git[folder] = git
        return self._in_git.get(folder)


def _lines_of(file: Path) -> list[str]:
    try:
        return read_text(file, errors="replace").splitlines()
    except ConfigError:
        if file.name != ".gitignore":
            raise
        return pattern_lines(file)


def is_cache(folder: Path) -> bool:
    """Return whether a folder is a cache, a repository's history, a virtual environment or a node's home."""
    if all(os.path.lexists(folder / name) for name in ("journal.db", "mesh", "scratch")):
        return True
    if folder.name.startswith(STAGING_PREFIX):
        return True
    return folder.name in _NEVER or any(map(os.path.lexists, [folder / "pyvenv.cfg", folder / "conda-meta"]))


def files_to_send(
    root: Path, excludes: Sequence[str] = (), names: Sequence[str] = (), say: Callable[[str], object] = len
) -> Iterator[Path]:
    """Yield the files below a folder that are not ignored and in no cache.

    Args:
        root, excludes, names: as for `IgnoreRules`.
        say: takes a line that names what else is left out, such as empty folders and links to folders.

    Raises:
        ConfigError: as `IgnoreRules`.
        OSError: a folder cannot be read.
    """
    rules = IgnoreRules(root, excludes, names)
    left_out = []

    def skip(entry: Entry) -> bool:
        if rules.is_ignored(entry.path, entry.is_folder) or (not entry.is_file and is_cache(entry.path)):
            return True
        if entry.is_file or (entry.is_readable and any(entry.path.iterdir())):
            return False
        kind = "link" if entry.is_link else "empty folder" if entry.is_readable else "not readable"
        left_out.append(f"{entry.name} ({kind})")
        return True

    yield from (entry.path for entry in walk(root, os.path.isfile, skip) if entry.is_file)
    if left_out:
        say(f"{root} is sent without {listed(left_out)}; if tasks need one, make it a folder with a file")


def _parse(lines: Sequence[str], where: str) -> _Patterns:
    from pathspec import GitIgnoreSpec, RegexPattern  # few programs need it

    patterns: list[Any] = []
    texts: set[str] = set()
    spelled = _bytewise if where.endswith(".gitignore") else composed
    for line in [line for line in lines if line.strip(" /!") and line[0] != "#"]:
        last = spelled(line).removeprefix("!").rstrip().rstrip("/").rpartition("/")[2]
        texts.add(max(re.split(r"^[^[]*\].*|\[.*\]|[*?\s\\]", last), key=len))
        try:
            with suppress_warnings():  # of `re`, about "[["
                parsed: Any = GitIgnoreSpec.from_lines([_exact(spelled(line))]).patterns
                patterns += [
                    RegexPattern(_within_names(one.regex), one.include) for one in parsed if one.regex
                ]
        except (ValueError, re.error):
            if where.endswith(".gitignore"):  # git passes over such a line, so its user has never noticed it
                continue
            raise ConfigError(
                f"{where} has {line!r}, which is no pattern; write it as in .gitignore"
            ) from None
    return GitIgnoreSpec(patterns), re.compile("|".join(map(re.escape, texts))), spelled


def _bytewise(name: str) -> str:
    """Return a name with one character for each byte: in git, ``?`` and ``[...]`` match a byte."""
    if name.isascii():
        return name
    return (
        composed(name)
        .encode(errors="replace" if os.name == "nt" else "surrogateescape")
        .decode("ascii", "surrogateescape")
    )


def _within_names(regex: re.Pattern[str]) -> re.Pattern[str]:
    """Keep a class such as ``[!a]`` from matching a slash, which it does in pathspec and not in git."""
    return re.compile(re.sub(r"\[\^(?!/)([]-]?)", lambda found: f"[^/{re.escape(found[1])}", regex.pattern))


def _exact(line: str) -> str:
    """Return a pattern that matches only the path that a line names, followed by a mark of its kind.

    In pathspec a pattern also matches all below that path, so ``!folder`` would bring back too much.
    """
    line = re.sub(r"(?<!\\) +$", "", line)
    line = re.sub(r"\[:(\w+):\](?=.*\])", lambda found: _CLASSES.get(found[1], found[0]), line)
    line = re.sub(r"(?<!\\)\*{3,}", "**", line)  # a row of stars would take exponential time
    body = line.removeprefix("!").removesuffix("/")
    body = body if "/" in body else f"**/{body}"
    body += "/*" * body.endswith("/**")  # which names what is in a folder, and not the folder
    return f"{'!' * line.startswith('!')}{body}/\0{'d' if line.endswith('/') else '?'}"


def _is_ignored(sources: list[list[tuple[str, _Patterns]]], name: str, is_folder: bool) -> bool:
    for rules in sources:
        for prefix, (patterns, texts, spelled) in rules:
            if not texts.search(spelled(name)):
                continue
            verdict = patterns.check_file(spelled(f"{prefix}{name}/\0{'d' if is_folder else 'f'}")).include
            if verdict:
                return True
            if verdict is not None:
                break
    return False
