"""The client's workspace: what tasks see of a folder, what is sent ahead, and what stays here."""

from __future__ import annotations

import contextlib
import errno
import functools
import glob
import itertools
import os
import shlex
import shutil
import stat
import sys
import threading
import time
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path, PurePosixPath
from typing import Any, Final, final

from swarm.core.errors import ConfigError
from swarm.trees.ignore_files import IGNORE_FILES, IgnoreRules
from swarm.trees.layout import FOLDERS_VARIABLE, is_within, steps_to
from swarm.trees.privacy import composed, is_home, is_key
from swarm.trees.secrets import CURE, MAY_BE_SECRET, PrivateFiles, may_be_secret, secrets_among, secrets_line
from swarm.trees.secrets import PRIVATE as LOOKS_PRIVATE
from swarm.trees.selection import ELSEWHERE, Selection, mentions_of
from swarm.trees.walk import absolute, listed
from swarm.wire.facts import digest_of
from swarm.workspace.capture import Capture, Rules, entry_of, is_too_large, is_unlisted
from swarm.workspace.errors import CHANGED
from swarm.workspace.folder_orders import ORDERS
from swarm.workspace.folders.added import AddedFolders, folders_among, is_above
from swarm.workspace.folders.advice import entry_to_send, is_users, path_to_send
from swarm.workspace.folders.library_caches import is_library_cache
from swarm.workspace.folders.library_files import is_followed, users_places
from swarm.workspace.inotify import FolderEvents
from swarm.workspace.manifest import (
    AHEAD,
    ENTRIES_MAX,
    HIDDEN,
    IGNORED,
    ON_DEMAND,
    ON_OPEN,
    OUTSIDE,
    PRIVATE,
    UNASKED_BYTES_MAX,
    UNREADABLE,
    WITHHELD,
    Entry,
    Header,
    Manifest,
    smallest_first,
)
from swarm.workspace.own_writes import OwnWrites
from swarm.workspace.packs import chunks_in
from swarm.workspace.paths import LASTING_VARIABLE, TREE_PREFIX, is_filled, is_withheld
from swarm.workspace.source import ContentSource

AHEAD_BYTES_MAX: Final = 256 * 1024 * 1024
"""Of what is sent ahead, and again of the versions that are kept because results have replaced them."""
_SMALL_BYTES: Final = 256 * 1024
_RECENT_COUNT: Final = 32
"""A live workspace keeps a copy of so many of the newest small files: a program may rewrite them."""
_QUIET_S: Final = 0.1
_SCAN_BURST_S: Final = 1.0
_SCAN_SHARE: Final = 0.1
"""Without inotify, a live workspace spends this share of the time on looking for changes."""


@final
class Workspace:
    """A folder as tasks see it: all names are there, and content travels ahead or at its first use.

    Say what the work names first; the folder is captured when anything else is asked.

    Args:
        root: the folder, by default the current one.
        detached: the work outlives this client, so more is sent ahead and nothing can be fetched later.
        in_place: what functions write is merged into the folder, and commands return only what they append.
        whole: the user has named the folder, so all is sent ahead but what may be private.
        live: each task sees the folder as it is when the task is submitted.
        flag: the option by which the user sends a file; ``{!r}`` in it stands for the name.
        ignore: the patterns for the folder, if they are not the usual ones.
        relocate: whether absolute paths into the folder are translated. That changes their hashes.
        scan_bytes: how much of what :meth:`scan` finds is sent ahead.

    Attributes:
        selection: what the work names.
        translated: the absolute paths into the folder that the work names.
        returned: names that tasks have written, which are no secrets of this computer.
        has_edits: whether a call has appended to a file or changed one, which must not happen twice.
        is_for_one_task: whether its job is one script or command.
        built_since: a `time.time`. Newer files are intermediates, and may leave although git ignores them.
        needs_tracing: whether a node that cannot serve added folders has to refuse the tasks.
    """

    def __init__(
        self,
        root: Path | str | None = None,
        *,
        detached: bool = False,
        in_place: bool = False,
        whole: bool = False,
        live: bool = False,
        flag: str = "--with",
        ignore: IgnoreRules | None = None,
        relocate: bool = True,
        scan_bytes: int = UNASKED_BYTES_MAX,
    ) -> None:
        self.is_for_one_task = self.has_edits = self.needs_tracing = False
        self.built_since: float | None = None
        self.root: Final = Path(root or ".").resolve()
        self.is_detached, self.is_in_place, self.is_whole, self.is_live = detached, in_place, whole, live
        self.selection: Final = Selection(flag, scan_bytes)
        self.translated: Final[list[str]] = []
        self._spelled_out: set[str] = set()
        self.returned: Final[set[str]] = set()
        self.ignore: Final = ignore or (
            IgnoreRules(self.root) if whole else IgnoreRules.of_project(self.root)
        )
        self.serial: Final = os.urandom(8)
        self._flag = flag
        self._is_lasting = self.root.is_relative_to(
            os.path.realpath(os.environ.get(LASTING_VARIABLE) or os.devnull)
        )
        self._why_partial = "is no project folder" if not whole and is_home(self.root) else ""
        self._can_include = relocate and flag == "--with"  # snapshots and adapters have one folder
        self._relocates = relocate and not self.is_partial
        self._added: dict[str, Path] = {}
        self._secrets: dict[str, str] = {}  # of the added names or a whole folder, with what the user is told
        self._given: set[str] = set()  # added folders of the project, in which files may yet appear
        self._sealed: set[str] = set()
        self._links: dict[str, Entry] = {}
        self._wanted: list[str] = []
        self._left_out: set[str] = set()
        self._made: set[str] = set()
        self._touched: set[str] = set()  # by results, since the last version
        self._capturing: Capture | None = None
        self._unwatched: set[str] = set()  # added names of whose changes inotify may not tell
        self._recent: list[str] = []
        self._inputs: set[str] = set()
        self._entries: dict[str, Entry] | None = None
        self._events = FolderEvents() if live else None
        self._folders = AddedFolders(self.root, self.is_partial, self._events and self._events.watch)
        self._asked: set[str] = set()  # folders of the project that are arguments
        self._scan_due_s = 0.0
        self._skipped_at = 0.0  # when a task last got a version that was not checked
        self._explained: set[str] = set()  # changes that tasks have made, or that were reported
        self._own_writes = OwnWrites()
        self._opened: list[str] = []  # the last names that the program has changed; it may still write there
        self._missed: set[str] = set()
        self._preserved: set[tuple[object, ...]] = set()
        self._preserved_bytes = 0
        self._lock = threading.RLock()

    def __repr__(self) -> str:
        return f"<workspace {self.serial.hex()} of {self.root}>"

    # What the work names

    @property
    def is_partial(self) -> bool:
        """Whether tasks see only the files that are named, as in a home folder."""
        return bool(self._why_partial)

    def fit_to_folder(self) -> None:
        """Adapt it to the place in which the user has started; call this first.

        A folder with too many entries, which is else an error, makes it partial. A subfolder of a project,
        such as ``notebooks``, brings the rest of the project along.
        """
        if not self.is_partial and is_too_large(self.root, self.ignore):
            self._why_partial = f"has more than {ENTRIES_MAX:,} files and folders"
            self._relocates = False
            self._folders = AddedFolders(self.root, True, self._events and self._events.watch)
        if not self.is_partial and not is_in_tree(self.root):
            self._folders.add_project_around()

    def add(self, path: Path | str, name: str | None = None) -> None:
        """Send a file or folder even if it is hidden, ignored, private or outside; see `Selection.add`.

        The secrets inside a folder are named, and leave only when they are opened.
        """
        whole = absolute(path)
        files, top, secrets = _files_at(whole, name)
        self.add_files(files, top, secrets)
        if self.is_live and whole.is_dir() and whole == self.root / top:
            self._given.add(top)

    def add_files(self, files: dict[str, Path], top: str, secrets: dict[str, str]) -> None:
        """Send files by their names in the project, given the :func:`secrets_among` those below `top`."""
        self._note_added(files, top, secrets)
        self.selection.files.update(
            {place: own for place, own in files.items() if place not in self._secrets}
        )

    def _note_added(self, files: dict[str, Path], top: str, secrets: dict[str, str]) -> None:
        prefix = "" if top == "." else f"{top}/"
        for place, own in files.items():
            if not (secret := secrets.get(place.removeprefix(prefix)) if place != top else None):
                self._secrets.pop(place, None)
            elif place not in self._added:
                self._secrets[place] = prefix + secret
            if self._added.setdefault(place, own) != own and own.is_file():
                raise ConfigError(f"{own} and {self._added[place]} would both be called {place!r}")

    def include(self, path: Path | str, is_argument: bool = False) -> None:
        """Let tasks use a folder or file where it is. Hidden and private files in a folder stay here.

        Raises:
            ConfigError: it cannot be read, is a home folder, or is on another drive of Windows.
        """
        path = Path(os.path.normpath(self.root / path))
        real, place = Path(os.path.realpath(path)), Path(os.path.realpath(path.parent), path.name)
        if why := _why_not_included(real, self.root):
            if is_argument:
                return
            raise ConfigError(f"cannot send {str(path)!r}: {why}")
        inner = [one for one in (real, path) if self.root in one.parents and not self.is_partial]
        if inner and real.is_dir():
            self._asked.add(name := self._folders.name_of(inner[0]))
            self.selection.named.add(composed(name))
        if not inner or self.root not in path.parents:
            self._folders.add(path, is_argument)
            self.needs_tracing |= self._folders.project not in (path, *path.parents)
        outer = [one for one in self._folders.places if one in place.parents]
        if real.is_file():
            self._added[self._folders.name_of(place if outer else real)] = real
        elif outer and "/." in f"/{place.relative_to(outer[0]).as_posix()}":
            self.add(path, self._folders.name_of(place))

    def include_items(self, place: Path, items: Iterable[Path], may_be_shared: bool) -> None:
        """Include a path for the sake of some files and folders at or below it, which are sent whole.

        Detached work takes nothing else of it along. With `may_be_shared`, a node that has that very path
        uses it directly.
        """
        if self.is_detached and not self.covers(place):
            self._folders.unasked.add(place.resolve())
        self.include(place, is_argument=may_be_shared)
        for item in items:
            self._note_added(*_files_at(item, self._folders.name_of(item.parent.resolve() / item.name)))

    def include_arguments(self, words: Iterable[str]) -> None:
        """Include the user's folders that are among the arguments of a program."""
        for path in folders_among(words, self.root):
            self.include(path, is_argument=True)

    def include_output(self, name: str) -> None:
        """List the folder beside an added one in which a task has tried to write, given a node's name."""
        if not self.covers(self.top / name):
            layout = self.header.layout
            steps = [one for one in steps_to(name) if not any([is_within(at, one) for at in layout.places])]
            if steps and (path := self.top / steps[0]).is_dir() and is_users(path, self.root, True):
                with self._lock:
                    if layout.own_name(steps[0]) in self.refresh():
                        self._folders.outputs.add(path)
                        self._capturing = None
                        self._touched.add("")

    def covers(self, path: Path) -> bool:
        """Return whether an absolute path lies in the project, or in what was included."""
        places = [*[self.root] * (not self.is_partial), *self._folders.places, *self._folders.outputs]
        return any(map(path.is_relative_to, places)) or any(map(path.resolve().is_relative_to, places))

    def would_lose(self, path: Path) -> bool:
        """Return whether a node could not return a file that matters, given its real path here."""
        return not (self.covers(path) or "__pycache__" in path.parts or is_library_cache(path))

    def included(self) -> list[Path]:
        """Return the folders and files that were included from outside the project."""
        layout = self.header.layout
        return [self.top / name for name in layout.places if not is_within(name, layout.project)]

    @property
    def project(self) -> Path:
        """The folder whose modules are source: `root`, or the project around it."""
        return self._folders.project or self.root

    @property
    def top(self) -> Path:
        """The folder from which nodes name what they observe and write: `root`, or one above it."""
        return Path(self.header.layout.top or self.root) if self._folders.places else self.root

    def add_sealed(self, name: str) -> None:
        """Let later versions show that an unlisted name such as ``.git`` exists, without its content."""
        with self._lock:
            if name not in self._sealed:
                self._sealed.add(name)
                self._touched.add("")
                self._capturing = None

    def add_link(self, name: str, target: str) -> None:
        """Put a symbolic link into a folder that was added; each node resolves it on its own disk."""
        self._links[name] = Entry(stat.S_IFLNK | 0o777, data=os.fsencode(target))

    def scan(
        self,
        words: Sequence[str],
        variables: Collection[str] = (),
        without: Collection[str] = (),
        hides_made: bool = True,
    ) -> None:
        """Send ahead what a command line and its scripts mention, except the paths in `without`.

        With `hides_made`, tasks do not see the folders that those create with a plain ``mkdir``.
        """
        mentions = mentions_of(words, variables)
        if not hides_made:
            mentions.made.clear()
        self.selection.add_mentioned(mentions, [*without, *self._left_out])
        for word in filter(os.path.isfile, mentions.words - mentions.named):
            self._serve_if_private(absolute(word))
        for root in self._roots():
            for path in {*mentions.read, *mentions.written, *mentions.made}:
                if path.startswith(f"{root}/"):
                    parts = os.path.normpath(path).removeprefix(root).split("/")[1:]
                    self._spelled_out.add("/".join(itertools.takewhile(lambda part: "*" not in part, parts)))
            for path in [one for one in self.selection.withheld if f"{one}/".startswith(f"{root}/")]:
                self.translated.append(path)
                del self.selection.withheld[path]
                self._wanted += [path, *(glob.glob(path) if self.is_detached else ())]
                if path in mentions.named:
                    self.selection.named.add(composed(path.removeprefix(f"{root}/")))
        for path, why in list(self.selection.withheld.items()):
            is_added = self._folders.places and self.covers(absolute(os.path.expanduser(path)))
            is_asked = why not in ("hidden", "private") and any(
                [is_within(path, one) or is_within(one, path) for one in self._asked]
            )
            is_served = path in self._secrets or (why == MAY_BE_SECRET and not self.is_partial)
            if (
                is_asked
                or is_served
                or ((is_added or (not self.is_detached and is_followed(path))) and why == ELSEWHERE)
            ):
                del self.selection.withheld[path]
        self._inputs.update(without)
        self._made |= mentions.made - self._left_out
        self._left_out |= mentions.made

    def _serve_if_private(self, path: Path) -> None:
        """Let a private argument leave when a task opens it. It may be named only to be left out."""
        if self.root in path.parents:
            name = path.relative_to(self.root).as_posix()
            reasons = self.selection.reasons_to_keep(name)
            if reasons and reasons <= {LOOKS_PRIVATE, MAY_BE_SECRET}:
                self._note_added({name: path}, ".", {name: name})

    def leave_out(self, names: Iterable[str]) -> None:
        """Hide paths from the tasks; call this before :meth:`scan`."""
        self._left_out.update(names)

    def note_inputs(self, names: Iterable[str]) -> None:
        """Record paths that tasks get as inputs, so that they are not reported as staying here."""
        self._inputs.update(names)

    def send_ahead(self, names: Iterable[str]) -> None:
        """Send files of the folder ahead, given their relative paths, unless they have to stay here."""
        self._wanted += names

    def complete(self, names: Collection[str]) -> bool:
        """Send the files of a module ahead, even after the capture; False if tasks see none of them."""
        with self._lock:
            before = self.entries()
            if not any([name in before for name in names]):
                return False
            known = {name: before.get(name) for name in names}
            lacking = [
                name
                for name, one in known.items()
                if not one or (one.size and one.state not in (AHEAD, ON_DEMAND))
            ]
            if lacking:
                entries = before.copy()
                self._secrets = {name: top for name, top in self._secrets.items() if name not in names}
                self._added.update({name: self.root / name for name in lacking})
                self._amend(entries, (), lacking)
                self._entries = entries
            self._entries = self.version_with(names)
            return True

    def version_with(self, names: Iterable[str], version: dict[str, Entry] | None = None) -> dict[str, Entry]:
        """Return a version, by default the present one, with further files sent ahead for one job."""
        with self._lock:
            entries = (self.refresh() if version is None else version).copy()
            sizes = {
                name: one.size for name in names if (one := entries.get(name)) and one.size and not one.state
            }
            for name in smallest_first(sizes, AHEAD_BYTES_MAX):
                self._put_ahead(name, entries)
            return entries

    def take_along(self, names: Iterable[str]) -> str:
        """Send ahead from now on what detached work takes, given what it names; return a line on the rest."""
        with self._lock:
            entries = self._entries = self.version_with(names)
            if self._is_project():
                sizes = {name: entries[name].size for name in self.listing()[1]}
                self._entries = self.version_with(smallest_first(sizes, UNASKED_BYTES_MAX))
            rest = self.listing()[1]
            return self._left_behind(rest) if rest else ""

    def environment(self, given: dict[str, Any] | None = None) -> dict[str, Any]:
        """Return an environment whose tasks run in this workspace."""
        return {**(given or {}), "workspace": self}

    def snapshot(self, manifest: str = "") -> Selection:
        """Return what is sent ahead as plain files, for work that copies them into a folder of its own.

        If anything is left out, a further file with the name `manifest` describes it.
        """
        is_project = self._is_project()
        for name, entry in self.entries().items():
            is_bare = is_project and not (entry.size or entry.state) and (entry.is_file or entry.is_folder)
            if (is_bare or (entry.size and entry.state == AHEAD)) and name.isprintable():
                self.selection.files.setdefault(name, Path(self._path_of(name)))
        sent, entries = self.selection.files, self.entries()
        if manifest and entries.keys() - sent.keys():
            rest = {
                name: one._replace(state=ON_DEMAND, data=b"") if one.state == AHEAD else one
                for name, one in entries.items()
                if one.is_folder or name not in sent
            }
            sent[manifest] = self.source.folder / manifest
            sent[manifest].write_bytes(Manifest(Header(), rest, {}).packed())
        return self.selection

    # What the user is told

    def listing(self) -> tuple[list[str], list[str]]:
        """Return the names of the files that are sent ahead, and of the others that tasks may ask for."""
        entries = self.entries().items()
        ahead, rest = [
            [name for name, one in entries if one.state in which and one.size]
            for which in ([AHEAD], [ON_DEMAND, ON_OPEN])
        ]
        return ahead, [name for name in rest if not self._is_input(name)] if self._inputs else rest

    def _is_input(self, name: str) -> bool:
        while name and name not in self._inputs:
            name = name.rpartition("/")[0]
        return bool(name)

    def report(self) -> list[str]:
        """Return the lines to show before the work starts; ConfigError if the folder has too many entries."""
        rest = self.listing()[1]
        lines = self.selection.report(self.is_partial, self._cure_outside, self._folder_of)
        lines += self._folders.skipped
        if self.is_whole:
            outside = [name for name, one in self.entries().items() if one.state == OUTSIDE and one.is_file]
            if kept := [name for name in outside if os.path.islink(self.root / name)]:
                lines.append(f"not sending {listed(kept)} ({WITHHELD[OUTSIDE]}); put a copy in its place")
        elif hidden := self._hidden_names():
            lines.append(f"not sending {listed(hidden)} (hidden); {self._cure(hidden[0])}")
        made = sorted(self._made - self.entries().keys() - self._inputs)
        made = [name for name in made if not os.path.isabs(name) and os.path.lexists(self.root / name)]
        if made:
            lines.append(f"tasks do not see {listed(made)} (the script creates it); {self._cure(made[0])}")
        if self.is_partial:
            lines.append(f"{self.root} {self._why_partial}, so tasks see only the files that are named")
        if self.is_detached and rest:
            lines.append(self._left_behind(rest))
        return lines

    def unsent_options(self) -> list[str]:
        """Return those that would send the files of the project which the work names, and which stay here."""
        named = [name for name, why in self.selection.withheld.items() if why in WITHHELD.values()]
        return sorted({f"--with {shlex.quote(self._folder_of(name))}" for name in named})

    def _left_behind(self, names: list[str]) -> str:
        why = "detached work cannot fetch files, and fails if it opens one"
        return f"not sending {listed(names)} ({why}); {self._cure(self._to_send(names[0]))}"

    def _hidden_names(self) -> list[str]:
        """Return the hidden files and folders whose content stays here, unless another line names them."""
        names = [name for name, one in self.entries().items() if one.state == HIDDEN]
        told = self.selection.withheld
        return sorted(
            {_hidden_top(one) for one in names if one not in told and not self._is_input(one)} - told.keys()
        )

    def _cure_outside(self, pattern: str) -> str:
        path = absolute(os.path.expanduser(pattern))
        there = next(filter(os.path.exists, (path, *path.parents)))
        wanted = path_to_send(there, self.root, is_wide=False)
        if not self._can_include:
            return ""
        if is_home(wanted):
            return "a home folder cannot be sent, so move the files into a folder in it"
        return self.header.cure.replace("{}", shlex.quote(str(wanted)))

    def _folder_of(self, name: str) -> str:
        return entry_to_send(self.entries(), name) if name in self.entries() else name

    def _to_send(self, name: str) -> str:
        if self.entries()[name].state == ON_OPEN:
            return self._secrets.get(name, name)
        around = [one for one in map(self._folders.name_of, self._folders.places) if is_within(name, one)]
        return around[0] if around else entry_to_send(self.entries(), name)

    def skipped(self) -> list[str]:
        """Return the lines about added secrets and oversized arguments; raises as :meth:`entries`."""
        if self._folders.places or self._asked or self._added:
            self.entries()
        return self._folders.skipped

    def _cure(self, name: str) -> str:
        name = self.header.layout.shown(self.header.layout.tree_name(name))
        return self.header.cure.replace("{}", shlex.quote(name)).replace("{!r}", repr(name))

    # What nodes get

    @functools.cached_property
    def source(self) -> ContentSource:
        """Has the content that was read."""
        return ContentSource()

    @functools.cached_property
    def header(self) -> Header:
        """What holds for all its versions."""
        entries, roots = self.entries(), self._roots()
        is_complete = all([one.state == AHEAD or not (one.size or one.state) for one in entries.values()])
        cure = f"to send it, add {self._flag}" + " {}" * ("{" not in self._flag)
        folds_names, folds_case = sys.platform == "darwin", _folds_case(self.root, entries)
        has_local_paths = any([self.source.has_text(root) for root in roots]) or (
            folds_names and any([composed(name) != name for name in entries])
        )
        layout = self._folders.layout(self._added, self.needs_tracing, self.is_live)
        has_local_paths |= bool(layout.top)
        return Header(
            "\n".join(sorted(roots, key=lambda root: (root != self.root.as_posix(), root))),
            # The node of a lasting folder must not take that for the original of files which were not sent.
            f"{'lasting-' if self._is_lasting else ''}{self.root.stat().st_ino}",
            CURE if self.is_whole else cure,
            self.is_in_place or self.is_live or has_local_paths or folds_case or not is_complete,
            self.is_in_place,
            self.is_whole,
            self.is_whole
            or (self.is_live and not self.is_partial)
            or any([name.endswith(".py") for name in self.selection.files]),
            folds_names,
            self.is_live,
            folds_case,
            layout,
            tuple(sorted(self._spelled_out - {""})),
            os.path.expanduser("~") if self.is_live or self._can_include else "",
            f"{self.root} {self._why_partial}" if self.is_partial else "",
            users_places(),
        )

    def _roots(self) -> set[str]:
        """Return the paths of the folder that nodes translate."""
        roots, typed = {str(self.root), self.root.as_posix()}, os.environ.get("PWD", "")
        roots.update([typed] * (os.path.isabs(typed) and os.path.realpath(typed) == str(self.root)))
        return roots if self._relocates else set()

    def identity(self) -> bytes:
        """Return what is equal for workspaces that one executor can serve, one after the other."""
        # An extension module cannot be imported anew, and a `working_dir` keeps what functions wrote.
        fixed = [one for one in self.entries().items() if self.is_whole or one[0].endswith((".so", ".dylib"))]
        return digest_of(ascii((self.header, fixed)).encode())

    def named_content(self) -> bytes:
        """Return a digest of the files that the work names."""
        named = {*self._wanted, *self.selection.files, *self._of_folders(self.entries(), True)}
        files = [(name, one) for name, one in self.entries().items() if self.is_whole or name in named]
        return digest_of(ascii([(name, one.size, one.data) for name, one in files if one.is_file]).encode())

    def entries(self) -> dict[str, Entry]:
        """Return the latest version, which never changes; ConfigError if it has too many entries."""
        with self._lock:
            if self._entries is None:
                entries = self._capture()
                self._choose_ahead(entries)
                if self._secrets and not self.is_detached:
                    self._folders.skipped.append(secrets_line(self._secrets.values()))
                self._entries = self._with_recent(entries, entries)
            return self._entries

    def refresh(self) -> dict[str, Entry]:
        """Return the version for a task that is submitted now: the same object while nothing has changed."""
        with self._lock:
            before = self._entries or self.entries()
            if self._events is None:
                return before
            touched, began_s = self._events.take(), time.monotonic()
            if not self._events.is_complete:
                touched = self._touched_by_program(before, is_due=began_s >= self._scan_due_s)
            if touched is not None and not (touched or self._touched):
                return before
            returned, self._touched = self._touched, {""}  # after an error, the next call tries again
            entries = None if touched is None else self._updated(before, touched, returned)
            self._entries = self._rescanned(before, touched) if entries is None else entries
            self._touched.clear()
            start_s = max(self._scan_due_s, began_s - _SCAN_BURST_S / _SCAN_SHARE)
            self._scan_due_s = start_s + (time.monotonic() - began_s) / _SCAN_SHARE
            return self._entries

    def _touched_by_program(self, before: dict[str, Entry], is_due: bool) -> set[str] | None:
        """Without inotify: return the names that may have changed, None if the whole folder is to be read."""
        moment = time.time()
        paths = self._own_writes.take()
        names = self._names_of(paths or ())
        self._opened = [*[name for name in self._opened if name not in names], *names][-_RECENT_COUNT:]
        self._explained.update(names)
        if paths is None or is_due or self._touched:
            return None
        if not self._skipped_at:
            threading.Thread(target=self._check_after_burst, name="swarm files").start()
        self._skipped_at = moment
        return names | {name for name in {*self._opened, *self._recent} if self._has_changed(name, before)}

    def _names_of(self, paths: Iterable[str]) -> set[str]:
        inside = [path for path in map(Path, paths) if self.root in path.parents or self.covers(path)]
        return set(map(self._folders.name_of, inside))

    def _updated(
        self, before: dict[str, Entry], touched: set[str], returned: set[str]
    ) -> dict[str, Entry] | None:
        """Return the next version by looking only at some names, None if that is not enough."""
        # Writes to a mapped file cause no event.
        names = {
            *touched,
            *filter(None, returned),
            *[one for one in self._recent if self._has_changed(one, before)],
        }
        capture, self._capturing = self._capturing, None  # an error leaves it half updated
        changes, self._capturing = capture.changes(before, names) if capture else None, capture
        if changes is not None and self._folders.places:
            self._capturing = None
            outside, self._capturing = self._folders.changes(before, names), capture
            changes = None if outside is None else changes | outside
        if changes is None:
            return None
        added = self._added.keys() & {*changes, *names}
        added.update([name for name in self._unwatched if self._has_changed(name, before)])
        if not (changes or added):
            return before
        entries = before.copy()
        for name in sorted(changes):
            if (entry := changes[name]) is None:
                entries.pop(name, None)
            else:
                entries[name] = entry
        if not self._amend(entries, changes, sorted(added)) or len(entries) > ENTRIES_MAX:
            return None
        changed = {*changes, *added}
        _reuse(before, entries, changed & entries.keys(), touched)
        self._with_recent(entries, {*self._recent, *changed} & entries.keys())
        return before if all([before.get(name) == entries.get(name) for name in changed]) else entries

    def _has_changed(self, name: str, entries: dict[str, Entry]) -> bool:
        with contextlib.suppress(OSError):
            path = self._path_of(name)
            return entry_of(path, os.stat(path))[:4] != entries.get(name, Entry(0))[:4]
        return name in entries

    def _rescanned(self, before: dict[str, Entry], touched: set[str] | None) -> dict[str, Entry]:
        files = [name for name in before if name.endswith(IGNORE_FILES) and self._has_changed(name, before)]
        if files or any([name.endswith(IGNORE_FILES) for name in touched or ()]):
            self.ignore.reload()
        entries = self._capture()
        if self._skipped_at:
            self._note_missed(before, entries)
        _reuse(before, entries, entries, touched or ())
        return before if self._with_recent(entries, entries) == before else entries

    def _check_after_burst(self) -> None:
        seen = -1.0
        while seen:
            time.sleep(_QUIET_S)
            with self._lock:
                if seen == self._skipped_at:
                    self.missed_changes()
                seen = self._skipped_at

    def missed_changes(self) -> list[str]:
        """Return the files that the program may have changed before a task got their earlier version."""
        with self._lock:
            if self._skipped_at:
                with contextlib.suppress(ConfigError):  # the next task gets that error
                    self._note_missed(self.entries(), self._capture())
                self._skipped_at = 0.0
            return sorted(self._missed)

    def _note_missed(self, before: dict[str, Entry], after: dict[str, Entry]) -> None:
        from swarm.workspace.tracing.libraries import has_hidden_code  # only a burst needs it

        missed, moment, self._skipped_at = [], self._skipped_at, 0.0
        if not (self._own_writes.has_children or has_hidden_code()):
            return  # another program's change has no order with the calls of a local run either
        seen = {*self._explained, *self.returned, *self._recent, *self._names_of(self._own_writes.pending())}
        for name in {*before, *after} - seen:
            old, new = before.get(name, Entry(0)), after.get(name, Entry(0))
            if old[:4] != new[:4] and not new.is_folder and (new.state or old.state) not in WITHHELD:
                path = self.root / name
                with contextlib.suppress(OSError):
                    status = (path if new.mode else path.parent).lstat()
                    missed += [name] * (max(status.st_mtime, status.st_ctime) <= moment)
        if missed:
            self._explained.update(missed)
            self._missed.update(missed)
            sys.stderr.write(f"swarm: {why_missed(sorted(missed))}\n")  # a notebook may never close its mesh

    def python_sources(self) -> dict[str, bytes]:
        """Return the Python files that are sent ahead."""
        return {
            name: b"".join(map(self.source.chunk, chunks_in(entry.data)))
            for name, entry in self.entries().items()
            if name.endswith(".py") and entry.is_file and (entry.state == AHEAD or not entry.size)
        }

    def recipe(self, name: str, size: int, mtime_ns: int, stamp: int) -> bytes | str:
        """Return the recipe of a version of a file for a node, or why it gets none."""
        name = self.header.layout.own_name(name)
        entry, recipe = self.entries().get(name), self.source.recipes.get((name, size, mtime_ns, stamp))
        if entry is not None and entry.is_file and not recipe:
            if is_withheld(Path(self._path_of(name))):  # this is a task's tree
                return "kept from the script"
            if (state := self._why_kept(name, entry)) in WITHHELD:
                return WITHHELD[state]
            recipe = self.source.recipe(name, self._path_of(name), size, mtime_ns, stamp)
        return recipe or CHANGED

    def path_on_demand(self, name: str) -> Path | None:
        """Return where a file is whose content has not been read and may leave, else None."""
        entry = self.entries().get(name, Entry(0))
        is_waiting = entry.is_file and entry.size and entry.state == ON_DEMAND and not entry.data
        return Path(self._path_of(name)) if is_waiting and not self._why_kept(name, entry) else None

    def preserve(self, path: Path) -> None:
        """Keep the version of a file that tasks may still ask for; call this before changing the file."""
        with self._lock, contextlib.suppress(OSError, ValueError):
            name, status = self._folders.name_of(path.resolve()), path.stat()
            entry = self.entries().get(name)
            self._explained.add(name)
            if (
                entry
                and not entry.data
                and (entry.size, entry.mtime_ns) == (status.st_size, status.st_mtime_ns)
            ):
                has_room = entry.size <= _SMALL_BYTES or self._preserved_bytes + entry.size <= AHEAD_BYTES_MAX
                if has_room and is_filled(path) and (name, entry) not in self._preserved:
                    self._preserved.add((name, entry))
                    self._preserved_bytes += entry.size
                    self._kept(name, entry)

    def note_returned(self, names: Iterable[str]) -> None:
        """Record the names that a task has created or replaced in the folder, from :attr:`top` on."""
        with self._lock:
            for name in map(self.header.layout.own_name, names) if self._folders.places else names:
                if is_above(name) or (is_within(name, "..") and self.entries().get(name, Entry(0)).is_folder):
                    continue
                self.returned.add(name)
                self._touched.add(name)
                if self.is_live and not (path := self.root / name).is_symlink():
                    # A capture leaves these out, but later calls must find them.
                    if (
                        self.is_partial
                        or name.rpartition("/")[0] in self._added
                        or is_unlisted(self.root, name)
                    ):
                        self._added.setdefault(name, path)
            self._touched.add("")  # also appends and deletions make a new version due

    # Capturing

    def _capture(self) -> dict[str, Entry]:
        accented = [PurePosixPath(name) for name in self.selection.files if not name.isascii()]
        spelled = {str(step) for path in accented for step in (path, *path.parents)}
        rules = Rules(
            self.ignore,
            self.is_whole,
            self.selection.named,
            self._left_out,
            spelled,
            is_in_tree(self.root),
            self._asked | self._given,
            self._given,
        )
        entries, self._capturing = {}, None
        if self.is_partial:
            self._added.update(self.selection.files)
        else:
            capture = Capture(str(self.root), rules, self._events.watch if self._events else None)
            entries, self._capturing = capture.entries(), capture
        self._folders.describe(entries, rules)
        if self.is_whole:
            self._withhold_from_whole(entries)
        self._amend(entries, entries, self._added)
        return entries

    def _withhold_from_whole(self, entries: dict[str, Entry]) -> None:
        """Let what may be private leave only when it is opened. In a home folder, that is every file."""
        files = [name for name, one in entries.items() if one.size and not one.state]
        unnamed = [name for name in files if composed(name) not in self.selection.named]
        if is_home(self.root):
            self._secrets = {name: name.partition("/")[0] for name in unnamed}
        else:
            self._secrets = PrivateFiles(self.root).among(unnamed)
        entries.update({name: entries[name]._replace(state=ON_OPEN) for name in self._secrets})

    def _amend(self, entries: dict[str, Entry], fresh: Iterable[str], added: Iterable[str]) -> bool:
        """Apply what was added or returned; return False if an added file is gone but still listed."""
        self.returned.update(self._lasting_files(entries, fresh) if self._is_lasting else ())
        for name in self.returned.intersection(fresh) if self.returned else ():
            if name in entries and entries[name].is_file:
                entries[name] = entries[name]._replace(state=ON_DEMAND)
        entries.update(self._built(entries, fresh, self.built_since) if self.built_since else {})
        is_exact = True
        for name in [one for one in added if not self._is_alias(one, entries)]:
            path, seen = self._added[name], entries.get(name, Entry(0))
            try:
                state = ON_OPEN if name in self._secrets else ON_DEMAND
                entry = entry_of(str(path), path.stat(), state, seen.rank)
            except OSError:
                is_exact &= name not in entries
            else:
                if self.is_live and (seen[:4] != entry[:4] or path.is_symlink()):
                    self._unwatched.add(name)
                for folder in itertools.filterfalse(is_above, steps_to(name)[:-1]):
                    if folder not in entries or not entries[folder].is_folder or entries[folder].state:
                        entries[folder] = Entry(stat.S_IFDIR | 0o755, mtime_ns=entry.mtime_ns)
                if entry.is_file and name in entries and entries[name].is_folder:
                    raise ConfigError(f"{path} and {self.root / name} would both be called {name!r}")
                entries[name] = entry
        self._list_sealed(entries)
        for name, link in self._links.items():
            if name in entries and entries[name].is_folder:
                raise ConfigError(f"a link and {self.root / name} would both be called {name!r}")
            entries[name] = link
        return is_exact

    def _lasting_files(self, entries: dict[str, Entry], names: Iterable[str]) -> list[str]:
        """Return the withheld names that a lasting folder really has: they were sent, or written there."""
        kept = [name for name in names if name in entries and entries[name].state in WITHHELD]
        return [name for name in kept if is_filled(self.root / name, is_on_node=True)]

    def _built(self, entries: dict[str, Entry], names: Iterable[str], since: float) -> dict[str, Entry]:
        """Return the new files among some names, ready to be sent, that only git's rules keep here."""
        found, own_rules = {}, self.ignore.without_git()
        for name in names:
            if (one := entries.get(name)) and one.state == IGNORED and one.is_file:
                with contextlib.suppress(OSError):
                    is_new = (self.root / name).lstat().st_ctime >= since and not is_within(name, "..")
                    if is_new and not own_rules.covers(name):
                        found[name] = one._replace(state=ON_DEMAND)
        secrets = secrets_among(self.root, found) if found else {}
        return {name: one for name, one in found.items() if name not in secrets}

    def _is_alias(self, name: str, entries: dict[str, Entry]) -> bool:
        """Return whether an added name leads through a listed link to another, so that the link can stay."""
        if not any([step in entries and stat.S_ISLNK(entries[step].mode) for step in steps_to(name)]):
            return False
        real = self._behind_links(name)
        return real != name and all([self._added.get(one) == self.root / one for one in (name, real)])

    def _list_sealed(self, entries: dict[str, Entry]) -> None:
        for name in self._sealed:
            folder = name.rpartition("/")[0]
            if name not in entries and (not folder or folder in entries):
                with contextlib.suppress(OSError):
                    entries[name] = entry_of(self._path_of(name), os.stat(self._path_of(name)), HIDDEN)

    def _choose_ahead(self, entries: dict[str, Entry]) -> None:
        sizes = {name: one.size for name, one in entries.items() if one.size and one.state == ON_DEMAND}
        named = [*self._wanted, *self.selection.files]
        named = [name if name in sizes else self._behind_links(name) for name in named]
        steps: list[tuple[Iterable[str], int]] = [(named, AHEAD_BYTES_MAX)]
        if self.is_detached:
            steps.append((self._of_folders(sizes, True), AHEAD_BYTES_MAX))
        if self.is_detached and self._can_include:
            added = () if self.is_partial else self._added.keys() & sizes.keys()
            self._keep_all({*added, *self._of_folders(sizes, False)}, entries, sizes)
        if self.is_whole or (self.is_detached and self._is_project()):
            steps.append((list(sizes), AHEAD_BYTES_MAX if self.is_whole else UNASKED_BYTES_MAX))
        total = 0
        for names, limit in steps:
            for name in smallest_first({one: sizes[one] for one in names if one in sizes}, limit - total):
                self._put_ahead(name, entries)
                total += sizes.pop(name)

    def _of_folders(self, names: Iterable[str], with_arguments: bool) -> list[str]:
        """Return those of some names that lie in what was included."""
        places = self._folders.named(with_arguments)
        tops = [*map(self._folders.name_of, places), *(self._asked if with_arguments else ())]
        starts = tuple(["" if one == "." else "../" if is_above(one) else f"{one}/" for one in tops])
        return [name for name in names if f"{name}/".startswith(starts)] if starts else []

    def _keep_all(self, names: set[str], entries: dict[str, Entry], sizes: dict[str, int]) -> None:
        """Send ahead what the user has asked for, whatever its size, and take it out of `sizes`."""
        size = sum(map(sizes.pop, names))
        if size and 2 * size > shutil.disk_usage(self.source.folder).free:  # a copy, and the pack
            raise ConfigError(
                f"detached work takes {size / 1e9:.1f} GB along, and {self.source.folder.parent} lacks room "
                "for twice that; leave out --detach, or set TMPDIR to a larger disk"
            )
        for name in sorted(names):
            self._put_ahead(name, entries)

    def _with_recent(self, entries: dict[str, Entry], names: Iterable[str]) -> dict[str, Entry]:
        """Copy the newest small files among some names, and remember them with the newest large ones."""
        if self.is_live:
            small: dict[str, int] = {}
            large: dict[str, int] = {}  # and empty ones, such as a log that is open
            for name in names:
                if (one := entries[name]).is_file and one.state in (ON_DEMAND, ON_OPEN):
                    (small if 0 < one.size <= _SMALL_BYTES else large)[name] = one.mtime_ns
            copied, others = [sorted(some, key=some.__getitem__)[-_RECENT_COUNT:] for some in (small, large)]
            self._recent = [*copied, *others]
            for name in copied:
                if not entries[name].data and is_filled(
                    Path(self._path_of(name))
                ):  # this may be a task's tree
                    entries[name] = self._kept(name, entries[name])
        return entries

    def _put_ahead(self, name: str, entries: dict[str, Entry]) -> None:
        """Have a file of a version sent ahead, if it may leave."""
        entries[name] = self._kept(name, entries[name]._replace(state=AHEAD))

    def _kept(self, name: str, entry: Entry) -> Entry:
        """Copy a file that may leave, and return its entry with the recipe, or else with why it stays."""
        if state := self._why_kept(name, entry):
            is_needed = state == ON_OPEN and entry.state != AHEAD  # a task may ask for this version
            entry = entry._replace(state=state)
            if not is_needed:
                return entry
        try:
            return self.source.keep(name, self._path_of(name), entry)
        except FileNotFoundError:  # a task that asks for it hears that it has changed
            return entry._replace(state=entry.state if entry.state != AHEAD else ON_DEMAND)
        except PermissionError:
            return entry._replace(state=UNREADABLE)
        except OSError as error:
            raise ConfigError(f"cannot copy {name!r} to {self.source.folder}: {error.strerror}") from None

    def _why_kept(self, name: str, entry: Entry) -> int:
        if entry.state in WITHHELD:
            return entry.state
        is_asked = self.is_whole or name in self._added or name in self.returned
        path = self._path_of(name)
        if not (is_asked or composed(name) in self.selection.named):
            if is_key(path):
                return PRIVATE
            if may_be_secret(name, path, entry.size) and not is_in_tree(self.root):
                return ON_OPEN
        return UNREADABLE if not os.access(path, os.R_OK) and os.path.exists(path) else 0

    def _path_of(self, name: str) -> str:
        return str(self._added.get(name) or f"{self.root}/{name}")

    def _behind_links(self, name: str) -> str:
        real = Path(os.path.realpath(self.root / name))
        return real.relative_to(self.root).as_posix() if real.is_relative_to(self.root) else name

    def _is_project(self) -> bool:
        marks = [self.root / "pyproject.toml", self.root / ".swarmignore", self.ignore.top / ".git"]
        return any(map(os.path.lexists, marks)) or self._folders.project is not None


def _files_at(path: Path, name: str | None) -> tuple[dict[str, Path], str, dict[str, str]]:
    """Return the arguments of `Workspace.add_files` for a file or folder."""
    added = Selection()
    added.add(path, name)
    inner = {own.relative_to(path).as_posix(): place for place, own in added.files.items()}
    top = inner.pop(".", ".")
    return added.files, top, secrets_among(path, inner) if inner else {}


def why_missed(names: list[str]) -> str:
    """Return the error for some `Workspace.missed_changes`."""
    return (
        f"some calls missed a change of {listed(names)}, as they were submitted faster than the folder "
        "can be checked; write the files first, or pass what changes as an argument"
    )


def is_in_tree(folder: Path) -> bool:
    """Return whether a folder belongs to a node's copy of a workspace."""
    trees = [one for one in (folder, *folder.parents) if one.name.startswith(TREE_PREFIX)]
    return FOLDERS_VARIABLE in os.environ or any([os.path.isdir(one.parent / ORDERS) for one in trees])


def _reuse(
    before: dict[str, Entry], entries: dict[str, Entry], names: Iterable[str], touched: Collection[str]
) -> None:
    """Let unchanged names keep their entries: those may have recipes, and a manifest leaves them out."""
    for name in names:
        old, new = before.get(name), entries[name]
        if old is None:
            continue
        if old == new:
            entries[name] = old
        elif (
            old[:4] == new[:4]
            and old.data
            and new.is_file
            and new.state not in WITHHELD
            and name not in touched
        ):
            entries[name] = old if old.rank == new.rank else old._replace(rank=new.rank)


def _hidden_top(name: str) -> str:
    """Return a path up to its first hidden part."""
    return next(one for one in steps_to(name) if one.rpartition("/")[2][0] == "." and not is_above(one))


def _why_not_included(path: Path, root: Path) -> str:
    if not (os.path.isfile(path) or os.path.isdir(path)) or not os.access(path, os.R_OK):
        return "it is no readable file or folder" if os.path.lexists(path) else os.strerror(errno.ENOENT)
    if is_home(path):
        return "it has your whole home folder; name the folders in it that the work needs"
    is_apart = path.anchor != root.anchor or root == root.parent
    return f"it has no folder in common with {root}; start in a folder on its drive" * is_apart


def _folds_case(root: Path, entries: dict[str, Entry]) -> bool:
    """Return whether the disk finds the names of a folder in another letter case."""
    for name in entries:
        other = "".join([letter.swapcase() if letter.isascii() else letter for letter in name])
        if other != name and os.path.lexists(root / name):
            with contextlib.suppress(OSError):
                return other not in entries and os.path.samestat(
                    os.lstat(root / name), os.lstat(root / other)
                )
            break
    return False
