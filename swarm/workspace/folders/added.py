"""The client's description of the folders outside a project. All names are relative to the project."""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, final

from swarm.core.errors import ConfigError
from swarm.trees.ignore_files import IgnoreRules
from swarm.trees.layout import Layout, is_within, steps_to
from swarm.trees.privacy import is_home
from swarm.trees.walk import absolute
from swarm.workspace.capture import Capture, Rules, entry_of, is_too_large
from swarm.workspace.folders.advice import is_users
from swarm.workspace.folders.identity import identity_of
from swarm.workspace.manifest import UNASKED, Entry
from swarm.workspace.paths import UNOBSERVED

_NEIGHBOURS_MAX: Final = 500
_FOLDER: Final = Entry(stat.S_IFDIR | 0o755)


def folders_among(words: Iterable[str], project: Path) -> list[Path]:
    """Return the user's folders that are arguments of a program, also as the value of an option."""
    values = dict.fromkeys([value for word in words for value in (word, word.partition("=")[2]) if value])
    paths = [os.path.join(project, os.path.expanduser(value)) for value in values if "\0" not in value]
    folders = [Path(os.path.normpath(path)) for path in paths if os.path.isdir(path)]
    return [
        one
        for one in folders
        if one.resolve() != project
        and is_users(one, project, True)
        and is_users(one.resolve(), project, True)
    ]


def is_above(name: str) -> bool:
    """Return whether a name is that of the project or of a folder around it; those have no entries."""
    return name.rpartition("/")[2] in (".", "..")


@final
class AddedFolders:
    """Describes them, the folders that lead to them, and the names of the folders beside them.

    Args:
        root: the project, without links.
        is_partial: it is a home folder, so that folders inside are added too.
        watch: as for `Capture`.

    Attributes:
        places: the added files and folders without links, and whether each is merely an argument.
        project: the one of `places` that is there since `root` is a subfolder of it.
        outputs: folders into which tasks write. Their files have names, but their content stays here.
        unasked: those of `places` whose content stays here likewise.
        skipped: a line for each argument that is too large.
    """

    def __init__(self, root: Path, is_partial: bool, watch: Callable[[str, str], object] | None) -> None:
        self.places: Final[dict[Path, bool]] = {}
        self.project: Path | None = None
        self.outputs: Final[set[Path]] = set()
        self.unasked: Final[set[Path]] = set()
        self.skipped: Final[list[str]] = []
        self._root, self._is_partial, self._watch = root, is_partial, watch
        self._typed: dict[Path, Path] = {}
        self._parts: list[_Part] = []
        self._beside: list[Path] | None = None

    def add(self, path: Path, is_argument: bool) -> None:
        """Add an absolute path."""
        real = self._typed[path] = path.resolve()
        self.places[real] = is_argument and self.places.get(real, True)

    def add_project_around(self) -> None:
        """Add the :func:`project_around` the root, if it has one."""
        if folder := project_around(self._root):
            self.project = folder
            self.places[folder] = False

    def named(self, with_arguments: bool) -> list[Path]:
        """Return those of `places` that the user has named."""
        typed = set(self._typed.values()) & self.places.keys()
        return [place for place in sorted(typed) if with_arguments or not self.places[place]]

    def name_of(self, path: Path) -> str:
        """Return the name of an absolute path."""
        return _name_of(path, self._root)

    def layout(self, named: Iterable[str], needs_tracing: bool, is_live: bool) -> Layout:
        """Return where they lie on a node, given the names that a home folder sends."""
        if not self.places:
            return Layout()
        own = {self._root / name.partition("/")[0] for name in named if not is_within(name, "..")}
        places = sorted({*self.places, *self._spellings(), *(own if self._is_partial else [self._root])})
        every = [self._root, *places, *[one for pair in self._links().items() for one in pair]]
        homes = self._homes()
        top = Path(os.path.commonpath([*homes, *[one.parent for one in every]]))
        is_shared = not is_live and all(self.places.values())
        given = [
            one for one, real in self._typed.items() if self.places.get(real) is False and real != self._root
        ]
        return Layout(
            top.as_posix().rstrip("/") + "/",
            self._root.relative_to(top).as_posix(),
            homes[-1].as_posix().rstrip("/") if homes else "",
            needs_tracing,
            tuple([one.relative_to(top).as_posix() for one in places]),
            tuple([identity_of(one) * (one in self.places) for one in places if is_shared]),
            tuple([one.relative_to(top).as_posix() for one in given if not is_live]),
            homes[0].as_posix() if homes[1:] else "",
            identity_of(homes[-1]) if homes else "",
        )

    def describe(self, entries: dict[str, Entry], rules: Rules) -> None:
        """Add their entries to those of the project; ConfigError if there are too many."""
        self._parts = []
        for path in sorted({*self.places, *self.outputs}):
            known = [*[self._root] * (not self._is_partial), *[one.path for one in self._parts]]
            if path.is_dir() and not any(map(path.is_relative_to, known)):
                self._describe(path, entries, rules)
        for link, target in self._links().items():
            self._lead_to(target if target.is_dir() else target.parent, entries)
            self._lead_to(link.parent, entries)
            goal = os.fsencode(_name_of(target, link.parent))
            entries.setdefault(self.name_of(link), Entry(stat.S_IFLNK | 0o777, data=goal))
        self._beside = self._neighbours()
        for path in self._beside:
            self._lead_to(path, entries)

    def changes(self, entries: dict[str, Entry], touched: Collection[str]) -> dict[str, Entry | None] | None:
        """Do what `Capture.changes` does."""
        found: dict[str, Entry | None] = {}
        rest = {name for name in touched if is_within(name, "..")}
        for part in self._parts:
            inner = {name: one for name in rest if (one := part.inner(name))}
            changes = part.changes(entries, {*inner.values()} - {"."})
            if changes is None or "." in inner.values():
                return None
            found |= changes
            rest -= inner.keys()
        return None if rest and self._neighbours() != self._beside else found

    def _describe(self, path: Path, entries: dict[str, Entry], rules: Rules) -> None:
        is_project = path == self.project or os.path.lexists(path / ".git")
        ignore = IgnoreRules.of_project(path) if is_project else IgnoreRules(path)
        asked = {_name_of(one, path) for one in (*self.places, *self._typed) if path in one.parents}
        own = Rules(ignore, False, asked, {_name_of(self._root, path)}, (), rules.is_on_node, asked)
        part = _Part(path, self._root, own, self._watch, path not in self.places or path in self.unasked)
        try:
            inside = part.capture.entries(len(entries))
        except ConfigError as error:
            if self._beside is not None or not self.places.get(path):
                raise
            # The nodes may have that folder themselves.
            self.skipped.append(f"tasks do not get the argument {path}: {error}")
            del self.places[path]
            return
        self._lead_to(path, entries)
        if not is_above(name := self.name_of(path)):
            entries[name] = entry_of(str(path), path.stat())
        entries.update((name, entry) for name, entry in part.renamed(inside) if entry)
        self._parts.append(part)

    def _lead_to(self, folder: Path, entries: dict[str, Entry]) -> None:
        for step in steps_to(self.name_of(folder)):
            if not is_above(step):
                entries.setdefault(step, _FOLDER)

    def _spellings(self) -> list[Path]:
        """Return the paths by which the user knows the folders, which may lead through links."""
        typed, shell = (
            [one for one, real in self._typed.items() if real in self.places],
            os.environ.get("PWD"),
        )
        is_project = shell and not self._is_partial and Path(shell).resolve() == self._root
        return [*typed, absolute(shell or "")] if typed and is_project else typed

    def _is_one_project(self) -> bool:
        paths = [*self.places, *self._spellings()]
        return self.project is not None and all([path.is_relative_to(self.project) for path in paths])

    def _homes(self) -> list[Path]:
        """Return the spellings of the home folder, the real one last; none if the tree is not to hold it."""
        if self._is_one_project():
            return []
        home = Path(os.path.expanduser("~"))
        # Nodes replace the top of a Windows tree in texts, where a bare "C:" would match too much.
        is_apart = home.drive and not any([one.is_relative_to(home) for one in (self._root, *self.places)])
        if is_apart or not (home.is_absolute() and os.path.isdir(home)):
            return []
        homes = dict.fromkeys([home, home.resolve()])
        return [one for one in homes if one != one.parent and one.anchor == self._root.anchor]

    def _links(self) -> dict[Path, Path]:
        steps = [step for path in self._spellings() for step in (path, *path.parents)]
        return {one.parent.resolve() / one.name: one.resolve() for one in steps if one.is_symlink()}

    def _neighbours(self) -> list[Path]:
        """Return the folders beside the added ones and in the home, where programs put their results."""
        found: list[Path] = []
        if self._is_one_project():
            return found
        parents = {one.parent.resolve() for one in (*self.places, *self._spellings()) if one.is_dir()}
        if self.places:
            found += self._homes()[-1:]
            parents.update(found)
        for parent in sorted(parents):
            is_listed = any([parent.is_relative_to(one.path) for one in self._parts])
            is_listed |= parent.is_relative_to(self._root) and not self._is_partial
            if not is_listed and (parent in self._homes() or is_users(parent, self._root, True)):
                if self._watch is not None:
                    self._watch(str(parent), self.name_of(parent))
                with contextlib.suppress(OSError), os.scandir(f"{parent}{UNOBSERVED}") as listing:
                    names = [one.name for one in listing if one.is_dir(follow_symlinks=False)]
                    paths = [parent / name for name in sorted(names)[:_NEIGHBOURS_MAX] if name[0] != "."]
                    found += [one for one in paths if not is_home(one)]
        return found


@final
class _Part(Mapping[str, Entry]):
    """One added folder. During `changes`, it is also its last version under the names of its `Capture`."""

    def __init__(
        self,
        path: Path,
        root: Path,
        rules: Rules,
        watch: Callable[[str, str], object] | None,
        is_output: bool,
    ) -> None:
        self.path: Final = path
        self.capture: Final = Capture(
            str(path), rules, watch and (lambda at, one: watch(at, self._outer(one)))
        )
        self._root, self._name, self._is_output = root, _name_of(path, root), is_output
        self._is_around = is_above(self._name)
        self._entries: dict[str, Entry] = {}

    def __getitem__(self, name: str) -> Entry:
        return self._entries[self._outer(name)]

    def __iter__(self) -> Iterator[str]:
        return filter(None, map(self.inner, self._entries))

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def inner(self, name: str) -> str:
        """Return a name from this folder on, "" if it is not inside."""
        if self._is_around:
            return "" if is_within(inner := _name_of(self._root / name, self.path), "..") else inner
        return name[len(self._name) + 1 :] or "." if is_within(name, self._name) else ""

    def changes(self, entries: dict[str, Entry], touched: Iterable[str]) -> dict[str, Entry | None] | None:
        self._entries = entries
        try:
            found = self.capture.changes(self, touched)
        finally:
            self._entries = {}
        return None if found is None else dict(self.renamed(found))

    def renamed(self, found: Mapping[str, Entry | None]) -> Iterator[tuple[str, Entry | None]]:
        for inner, entry in found.items():
            if not is_above(name := self._outer(inner)):
                is_kept = self._is_output and entry and entry.size and not entry.state
                yield name, entry._replace(state=UNASKED) if entry and is_kept else entry

    def _outer(self, name: str) -> str:
        return (
            _name_of(self.path / name, self._root) if self._is_around or not name else f"{self._name}/{name}"
        )


def project_of(start: Path) -> Path | None:
    """Return the nearest folder with a ``pyproject.toml`` within the same repository, below the home."""
    for folder in (start, *start.parents[:-1]):
        if is_home(folder):
            break
        if os.path.isfile(folder / "pyproject.toml"):
            return folder
        if os.path.lexists(folder / ".git") or folder.name.startswith("."):
            break
    return None


def project_around(start: Path) -> Path | None:
    """Return the nearest folder above with a ``pyproject.toml``, unless `start` is no part of its sources."""
    folder = project_of(start)
    if folder is None or folder == start:
        return None
    rules = IgnoreRules.of_project(folder)
    is_apart = rules.covers(f"{_name_of(start, folder)}/any") or is_too_large(folder, rules)
    return None if is_apart else folder


def _name_of(path: Path, root: Path) -> str:
    return os.path.relpath(path, root).replace(os.sep, "/")
