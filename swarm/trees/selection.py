"""Which files go with a command: those below the current folder that it or its scripts mention."""

from __future__ import annotations

import contextlib
import fnmatch
import glob
import hashlib
import itertools
import os
import posixpath
import re
import shlex
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, final

from swarm.core.errors import ConfigError
from swarm.patterns import local_glob
from swarm.trees.changes import SELECTION_VARIABLE, Version, version_at
from swarm.trees.descriptors import read_bytes
from swarm.trees.ignore_files import is_cache
from swarm.trees.layout import optional
from swarm.trees.listed_paths import paths_listed
from swarm.trees.mentions import Mentions
from swarm.trees.privacy import composed, is_home
from swarm.trees.secrets import IGNORED, MAY_BE_SECRET, PRIVATE, PrivateFiles
from swarm.trees.walk import Entry, absolute, listed, walk

UNASKED_BYTES_MAX: Final = 100_000_000
UNASKED_COUNT_MAX: Final = 20_000
_SCRIPT_BYTES_MAX: Final = 1024 * 1024
_LISTS_MAX: Final = 64
"""Files that are searched for the names of further ones."""
_SCRIPTS: Final = (".sh", ".bash", ".r", ".pl", ".rb", ".js", ".lua", ".jl")
_SETTINGS: Final = (".json", ".toml", ".yaml", ".yml", ".ini", ".cfg")
_SETTINGS_BYTES_MAX: Final = 16 * 1024
_KEY_OR_BRACKET: Final = r'(?m)(^\s*[\w.-]+|"[^"\n]*")\s*[:=]|^\[[\w.]+\]|(?<=\s)\[|\]\s*$'
_SYSTEM: Final = re.compile(r"/(bin|dev|etc|lib\w*|opt|proc|run|sbin|sys|usr|var)(/|$)|/[^/]*$")
_ON_NODE: Final = re.compile(r"^/.*?/scratch/[^/]+/[^/]+/")
"""The folder of a task."""
_PYTHON: Final = re.compile(r"python[\d.]*|gunicorn|uvicorn")
_COMPANIONS: Final = (".data", "_data", "-wal")
"""Endings of files that are read with the one whose name they extend: ONNX's weights, SQLite's log."""
_TOO_LARGE: Final = "over the limit of"
_COMPUTED: Final = "the script computes the name of a folder that it reads"
ELSEWHERE: Final = "absolute, or outside the current folder"
_WORK_ABOVE: Final = "to send it, work in a folder above it and use a relative path"


@final
class Selection:
    """Files of this computer that together are the `working_dir` of an environment.

    Args:
        flag: the option by which the user sends more, for messages.
        bytes_max: how much is sent unasked.
        root: the folder; by default the current one.

    Attributes:
        files: files and folders by their paths on the node. A folder does not bring its content.
        scripts: the Python files among them that are run.
        named: the code that is run, which may be sent although they look private.
        withheld: why something that is mentioned is not sent, by its path.
    """

    def __init__(
        self, flag: str = "--with", bytes_max: int = UNASKED_BYTES_MAX, root: Path | None = None
    ) -> None:
        self._bytes_max = bytes_max
        self.files: Final[dict[str, Path]] = {}
        self.withheld: Final[dict[str, str]] = {}
        self.scripts: Final[set[Path]] = set()
        self._flag, self._root = flag, root or Path.cwd()
        self._private = PrivateFiles(self._root)
        self.named: Final[set[str]] = set()
        self._shown: list[str] = []
        self._size = 0
        self._not_wanted: set[str] = set()

    def __repr__(self) -> str:
        """Return a text that changes with the files: environments are packed once for each such text."""
        state = [
            (name, path.is_dir() or (version_at(path), os.access(path, os.X_OK)))
            for name, path in sorted(self.files.items())
        ]
        return f"<files {hashlib.sha256(ascii(state).encode()).hexdigest()}>"

    def add(self, path: Path, name: str | None = None) -> None:
        """Add a file or folder, following links; by default it keeps a path below the current folder.

        Raises:
            ConfigError: it cannot be read.
        """
        path = absolute(path)
        if name is None:
            name = path.relative_to(self._root).as_posix() if path.is_relative_to(self._root) else path.name
        try:
            for entry in [Entry("", path, path.stat()), *(walk(path, bool) if path.is_dir() else ())]:
                if not entry.is_readable:
                    raise ConfigError(f"cannot send {str(entry.path)!r}: it is no readable file or folder")
                place = posixpath.normpath(posixpath.join(name, entry.name))
                if place != "." and self.files.setdefault(place, entry.path) != entry.path and entry.is_file:
                    raise ConfigError(f"{entry.path} and {self.files[place]} would both be called {place!r}")
        except OSError as error:
            raise ConfigError(f"cannot send {error.filename!r}: {error.strerror}") from None

    def add_mentioned(self, mentions: Mentions, without: Collection[str] = ()) -> None:
        """Add what :func:`mentions_of` has found, except the paths in `without`, which travel in another way.

        A pattern or folder that exceeds the limits is left out whole, so that no result comes from a part.
        """
        self._not_wanted = {*without, *mentions.made}
        asked, in_home = set(self.files), is_home(self._root)
        literal = list(filter(_is_below, mentions.named))
        self.named.update(map(composed, filter(os.path.isfile, literal)))
        self.named.update([composed(folder) for one in literal for folder in _parents(one)])
        named = list(filter(os.path.isfile, mentions.read))
        companions = filter(os.path.isfile, [name + end for name in named for end in _COMPANIONS])
        # Single files come first, so that a large folder does not use up their room.
        for pattern in sorted({*mentions.read, *companions}, key=lambda one: (not os.path.isfile(one), one)):  # noqa: PTH113
            if in_home and (not pattern.partition("/")[0].strip(".*")):
                continue
            if _is_below(pattern):
                self._add_pattern(pattern, mentions.makes_unknown)
            elif pattern not in without and self._is_users(pattern):
                self.withheld[pattern] = ELSEWHERE
        if not in_home:
            self._add_adrift(mentions, self.files.keys() - asked)
        for name in list(dict.fromkeys([*sorted({*named, *mentions.streamed, *without}), *self.files]))[
            :_LISTS_MAX
        ]:
            is_sent = name in self.files or name in without or name in mentions.streamed
            if is_sent and (paths := [one for one in paths_listed(name) if _is_below(one)]):
                self._add_pattern(f"the files named in {name}", True, paths)
        self.scripts.update({self._root / name for name in mentions.scripts} & {*self.files.values()})
        for pattern in () if mentions.makes_unknown else filter(_is_below, mentions.read | mentions.written):
            for folder in _parents(pattern):
                if os.path.isdir(folder) and self._is_wanted(folder):  # noqa: PTH112 - a Path may raise
                    self.files.setdefault(folder, self._root / folder)
        for folder in {folder for name in without for folder in _parents(name)}:  # they come with those files
            self.files.pop(folder, None)

    def environment(self, given: dict[str, Any] | None = None) -> dict[str, Any]:
        """Return an environment with these files added. Every task finds them as they were sent."""
        given = given or {}
        variables = {**given.get("env_vars", {}), SELECTION_VARIABLE: "1"}
        return {**given, "working_dir": self, "env_vars": variables} if self.files else given

    def may_replace(self, name: str) -> bool:
        """Return whether the nodes get a file, so that a result may replace it."""
        return name in self.files

    def versions(self) -> dict[Path, Version | None]:
        """Return the present state of the files, so that a later edit is not overwritten."""
        return {path: version_at(path) for path in self.files.values()}

    def may_send(self, name: str, is_named: bool = False) -> bool:
        """Return whether a path may leave this computer unasked; if not, the report names it."""
        self.named.update(map(composed, [name, *_parents(name)] * is_named))
        return not any(self._is_left_out(step, name) for step in [*reversed(_parents(name)), name])

    def reasons_to_keep(self, name: str) -> set[str]:
        """Return all reasons why a path would not leave this computer unasked, such as "hidden"."""
        return {self._why_withheld(self._root / step) for step in (name, *_parents(name))} - {""}

    def report(
        self,
        with_large: bool = True,
        cure_outside: Callable[[str], str] = lambda _path: "",
        folder_of: Callable[[str], str] = str,
    ) -> list[str]:
        """Return a line about what is sent unasked, and one for each reason why something is not."""
        size = f"{self._size / 1e6:.1f} MB" if self._size >= 10**6 else f"{max(self._size / 1e3, 0.1):.1f} kB"
        why = "matched by words in the command or its scripts"
        lines = [f"sending {listed(self._shown)} ({size}), {why}"] if self._shown else []
        reasons = [
            one for one in self.withheld.values() if with_large or not one.startswith((_TOO_LARGE, _COMPUTED))
        ]
        for reason in dict.fromkeys(reasons):
            names = [name for name, why in self.withheld.items() if why == reason]
            cure = f"to send it, add {self._option(folder_of(names[0]) if names[1:] else names[0])}"
            if reason == ELSEWHERE:
                cure = f"nodes use their own; {cure_outside(names[0]) or _WORK_ABOVE}"
            lines.append(f"not sending {listed(names)} ({reason}); {cure}")
        return lines

    def hint(self, error: str) -> str:
        """Return the cure if the text of an error names a file that is here and was not sent, else ""."""
        for line in reversed(error.splitlines()):
            if re.search(
                r"(?i)no.such.file|not.?found|not exist|n't exist|(not|n't|to) open|no module", line
            ):
                for word in [*re.findall(r"""['"]([^'"]+)['"]""", line), *re.findall(r"""[^\s:'"]+""", line)]:
                    word = _ON_NODE.sub("", word)  # noqa: PLW2901 - the rest is the path here
                    for name in [posixpath.normpath(word), *[f"{word}.py"] * ("No module" in line)]:
                        is_sent = name == "." or name in self.files or not self._is_wanted(name)
                        if _is_below(name) and not is_sent and os.path.lexists(name):
                            return f"{name!r} is on this computer but was not sent; add {self._option(name)}"
        return ""

    def _option(self, name: str) -> str:
        there = next(filter(os.path.lexists, [name, *_parents(name), "."]))
        if self._flag != "--with":  # Spark and Hadoop place a file by its base name
            there = there.partition("/")[0]
        return f"{self._flag} {shlex.quote(there)}"

    def _is_users(self, pattern: str) -> bool:
        """Return whether a path outside names data of the user, which the nodes probably lack."""
        path = os.path.abspath(os.path.expanduser(pattern))  # noqa: PTH100, PTH111 - a Path may raise
        if not Path(path).is_relative_to(self._root) and _SYSTEM.match(path):
            return False
        found = next(_matches(path.partition("**")[0]), None)
        return found is not None and not found.startswith((sys.prefix, sys.base_prefix))

    def _is_wanted(self, name: str) -> bool:
        return self._not_wanted.isdisjoint([name, *_parents(name)])

    def _add_adrift(self, mentions: Mentions, found: set[str]) -> None:
        """Look in every subfolder for what is read in one of unknown name, unless it has been found."""
        inner = [name for name in found if "/" in name]
        for rest in sorted(filter(_is_below, mentions.adrift)):
            if any([fnmatch.fnmatch(name, f"*/{rest}") for name in inner]):
                continue
            if rest != "*" and not mentions.makes_unknown:  # which may make that very folder
                self._add_pattern(f"*/{rest}", True)
                continue
            for folder in sorted({Path(match).parts[0] for match in _matches(f"*/{rest}")} - {*self.files}):
                if self._is_wanted(folder) and not self._why_withheld(self._root / folder):
                    self.withheld.setdefault(folder, _COMPUTED)

    def _add_pattern(self, pattern: str, is_files_only: bool, paths: Sequence[str] = ()) -> None:
        """Add what a pattern matches, or else the `paths` that it describes."""
        found: dict[str, Entry] = {}
        size = 0
        for entry in self._entries(paths or _matches(pattern)):
            if (
                entry.name not in self.files
                and entry.name not in found
                and (entry.is_file or not is_files_only)
            ):
                found[entry.name] = entry
                size += entry.status.st_size * entry.is_file
            if self._size + size > self._bytes_max or len(found) > UNASKED_COUNT_MAX:
                limit = (
                    f"{UNASKED_COUNT_MAX} files"
                    if len(found) > UNASKED_COUNT_MAX
                    else f"{self._bytes_max / 1e6:g} MB"
                )
                tops = [path.partition("/")[0] for path in paths]
                self.withheld.update(dict.fromkeys(tops or [pattern], f"{_TOO_LARGE} {limit}"))
                return
        self.files.update({name: entry.path for name, entry in found.items()})
        self._size += size
        if any([entry.is_file for entry in found.values()]):
            self._shown.append(pattern)

    def _entries(self, matches: Iterable[str]) -> Iterator[Entry]:
        for match in matches:
            name, path = Path(match).as_posix(), self._root / match
            if name != ".":
                if not self.may_send(name):
                    continue
                yield Entry(name, path, path.stat())
            if path.is_dir():
                for entry in walk(path, Path.exists, self._skips, is_strict=False):
                    yield entry._replace(name=entry.path.relative_to(self._root).as_posix())

    def _skips(self, entry: Entry) -> bool:
        name = entry.path.relative_to(self._root).as_posix()
        return entry.path.name in ("__pycache__", ".DS_Store") or self._is_left_out(name, name)

    def _is_left_out(self, name: str, wanted: str) -> bool:
        """Return whether a path must stay here; if so, note why `wanted`, which is it or below it, does."""
        if name in self._not_wanted:
            return True
        if (reason := self._why_withheld(self._root / name)) and wanted not in self.files:
            self.withheld[name if reason == IGNORED else wanted] = reason
        return bool(reason)

    def _why_withheld(self, path: Path) -> str:
        name = path.relative_to(self._root).as_posix()
        if not os.access(path, os.R_OK) or not Entry("", path, path.stat()).is_readable:
            return "not a readable file"
        if re.search("[\ud800-\udfff]", path.name):
            return "its name is not UTF-8"
        reason = self._private.reason(name)
        if reason in (PRIVATE, MAY_BE_SECRET) and composed(name) in self.named:
            return ""
        return reason or (IGNORED if path.is_dir() and is_cache(path) else "")


def mentions_of(words: Sequence[str], variables: Collection[str] = ()) -> Mentions:
    """Return what a command line mentions, with the scripts that it names and the modules that those import.

    Args:
        words: the program or script, and its arguments.
        variables: values of environment variables that it is given.
    """
    first = next((at for at, word in enumerate(words) if word.lower().endswith((".py", ".pyw"))), 0)
    mentions, line = Mentions(words[first + 1 :]), Mentions()
    line.add_words(words)
    if re.search(r"python|gunicorn|uvicorn", " ".join(words[:2])):
        for flag, word in itertools.pairwise(words):
            if flag == "-c":
                mentions.add_python(word, "-c")
            elif flag == "-m" or re.fullmatch(r"[\w.]+:\w+", word):
                mentions.modules.add(word.partition(":")[0])
    seen: set[str] = set()
    folders = {"."}
    while True:
        modules = {file for folder in folders for name in mentions.modules for file in _module(name, folder)}
        mentions.read.update(filter(_is_below, modules))
        mentions.scripts.update(() if seen else modules)  # those of -m
        if not (new := (line.read | modules) - seen):
            mentions.evaluate()  # only now, since a module may use the variables of another
            if not (new := set(filter(_is_below, mentions.read)) - seen):
                break
        seen |= new
        for name in sorted(new):
            if _read_script(name, mentions) and name not in modules:
                folders.add(posixpath.dirname(name) or ".")
                mentions.scripts.add(name)
        folders.update(filter(os.path.isdir, filter(_is_below, new)))  # it may be added to sys.path
    is_started = not mentions.scripts.isdisjoint(map(posixpath.normpath, words[:1]))
    if not is_started and not any([_PYTHON.fullmatch(posixpath.basename(word)) for word in seen]):
        mentions.scripts.clear()  # they are data, as for wc or a linter
    # A bare program is looked up in PATH.
    mentions.add_words([*words[bool(words) and not re.search(r"[./]", words[0]) :], *variables])
    line.add_words(variables)
    imported = {"__init__", "__main__", *".".join(mentions.modules).split(".")}
    script = [word for word in words if word.lower().endswith((".py", ".pyw", *_SCRIPTS))][:1]
    mentions.words.update(line.read)
    mentions.named.update(line.read.intersection(map(_normal, [*words[:1], *script])))
    mentions.named.update([file for file in modules if Path(file).stem in imported])
    return mentions


def _normal(word: str) -> str:
    return posixpath.normpath(word.replace(os.sep, "/"))


def _read_script(name: str, mentions: Mentions) -> bool:
    """Add what a file mentions if it is a script or has settings, and return whether it is Python."""
    with contextlib.suppress(OSError, ValueError):
        path = Path(name)
        is_system = _SYSTEM.match(name) and not path.suffix
        if path.is_file() and path.stat().st_size <= _SCRIPT_BYTES_MAX and not is_system:
            data = read_bytes(optional(path))
            if path.suffix.lower() in (".py", ".pyw") or re.match(rb"#!.*python", data):
                is_here = path.is_relative_to(Path.cwd())
                mentions.add_python(data, path.relative_to(Path.cwd()).as_posix() if is_here else name)
                return True
            if path.suffix.lower() in _SCRIPTS or data.startswith(b"#!"):
                mentions.add_shell(data.decode(errors="replace"))
            elif path.suffix.lower() in _SETTINGS and len(data) <= _SETTINGS_BYTES_MAX:
                mentions.add_shell(re.sub(_KEY_OR_BRACKET, " ", data.decode(errors="replace")))
    return False


def _module(name: str, folder: str) -> list[str]:
    """Return the file of a module in a folder, or the folder and the modules of its package."""
    path = Path(folder)
    path = path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path
    for part in itertools.takewhile(str.isidentifier, name[:200].split(".")):
        path /= part
        if any(map(os.path.isfile, [path / "__init__.py", path / "__main__.py"])):
            return [one.as_posix() for one in (path, *path.rglob("*.py"))]
        if os.path.isfile(f"{path}.py"):  # noqa: PTH113 - a Path may raise
            return [f"{path.as_posix()}.py"]
    return []


def _matches(pattern: str) -> Iterator[str]:
    if os.path.lexists(pattern):
        yield pattern
    else:
        with contextlib.suppress(ValueError, re.error, RecursionError):  # any text may get here
            yield from glob.iglob(pattern, recursive=True)  # noqa: PTH207 - as the script's own glob
            if "[^" in pattern:  # which negates in a shell, and not in Python
                yield from local_glob(pattern, recursive=True)


def _is_below(pattern: str) -> bool:
    return not Path(pattern).anchor and pattern.partition("/")[0] not in ("..", "~")


def _parents(name: str) -> list[str]:
    return [parent.as_posix() for parent in Path(name).parents][:-1]
