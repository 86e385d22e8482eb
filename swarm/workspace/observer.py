"""Records what the system calls of traced tasks observe."""

from __future__ import annotations

import glob
import os
import re
import stat
import sys
from collections.abc import Container, Iterator, Mapping
from typing import Final, NamedTuple, final

from swarm.trees.layout import Layout
from swarm.workspace.manifest import ENTRIES_MAX, Entry
from swarm.workspace.observations import Observations, names_in, version_of
from swarm.workspace.opens import CHANGE, CHANGING_FLAGS, LIST, NETWORK, OPEN, REMOVE, RUN, Request
from swarm.workspace.paths import BASE_PREFIXES, MADE_AS_PARENT, UNOBSERVED, quick_real_path, real_path
from swarm.workspace.tracing.trace import Trace

_READ, _LISTED, _TESTED, _MISSED, _WRITTEN, _CREATED, _BY_RELATIVE_PATH = (1 << bit for bit in range(7))
_ABOVE: Final = 1 << 7
"""A program has listed a folder around its own, as the executor does for its own ends."""
_REPLACED: Final = 1 << 8
_EMPTIED: Final = 1 << 9
_NEW_FOLDER: Final = 1 << 10
_READ_BACK: Final = 1 << 11
_UPDATED: Final = 1 << 12
"""It was opened as a database is, so the program would have gone on with any content."""
_SOUGHT: Final = 1 << 13
"""It was missed twice, or by an attempt to remove it."""
_ASKED: Final = 1 << 14
"""A program that may do something else if the name exists has learnt that it does not."""
_PARENT: Final = 1 << 15
"""It was missed on the way to making a folder in it, or an image of that name."""
_OWN: Final = 1 << 16
"""The task has removed it or made a link there, so the name has no content that the task was given."""
_VIRTUAL: Final = ("/dev/", "/proc/", "/sys/")
_INSTALLED: Final = ("/bin/", "/etc/", "/lib/", "/lib64/", "/run/", "/sbin/", "/usr/", "/var/run/")
_WITHOUT_CONTENT: Final = os.O_EXCL | getattr(os, "O_PATH", 0)
"""The flags of opens that only test a name. A Mac has no O_PATH."""
_LISTED_NAMES_MAX: Final = 200
_INSTALLED_PROGRAM: Final = re.compile(r"/usr/bin/(?:[\w-]+-linux-\w+-)?([a-z]\w*)(?:[.-][\w.]+)?")
_OVERWRITERS: Final = {
    **dict.fromkeys(["cp", "mv", "ln", "install"], r"-[aDdfLlmPpRrsTtv]+\d*|--"),
    "tar": r"-[aCcfJjmopvxz]+|--(strip-components|directory|file|extract|zstd|no-same-owner)\b.*|-",
    "unzip": r"-[djoq]+",
    **dict.fromkeys(["gzip", "bzip2", "xz", "zstd", "as", "ld", "convert", "magick", "ffmpeg"], r".*"),
}
"""Installed programs that test a target only to replace it or to fail, with the options that keep it so."""


class Begun(NamedTuple):
    """The names that a task has created.

    Attributes:
        files: those that it would not have emptied.
        folders: those that it has made without asking whether they exist.
        asked: the files and folders that it has looked for first. It might keep or empty one that is there.
    """

    files: list[str]
    folders: list[str]
    asked: list[str]


@final
class TaskObserver:
    """One record, from its creation until it is read.

    Args:
        root: the task's folder, without links.
        skipped: beginnings of outside paths at which only writes count; by default the node's installation.
        is_full: record everything, and not only what :meth:`lacking` needs.
        layout: of the workspace at `root`.
        is_partial: the client's folder has files that the workspace does not list.

    Attributes:
        has_news: whether :meth:`lacking` is worth calling.
        records_all: record the uses of what exists, as a full record does, and still serve :meth:`lacking`.
    """

    def __init__(
        self,
        root: str,
        skipped: tuple[str, ...] | None = None,
        is_full: bool = False,
        layout: Layout | None = None,
        is_partial: bool = False,
    ) -> None:
        self._is_partial = is_partial
        self.is_full, self.records_all, self.has_news = is_full, False, False
        self._root = f"{root}/"
        self._skipped = _VIRTUAL + (installation() if skipped is None else skipped)
        self._uses: dict[str, int] = {}
        self._folders_with_links: tuple[str, ...] = (self._root,)
        self._layout, self._unobserved = layout or Layout(), -1
        self._uses_network, self._is_complete = False, True

    def note(self, request: Request | None) -> None:
        """Record a call that is about to go on; None stands for one that is unreadable."""
        try:
            if request is None or len(self._uses) > ENTRIES_MAX * (1 + self.records_all):
                self._is_complete, self.has_news = False, True
            elif request.action == NETWORK:
                self._uses_network |= request.reaches_network()
            elif request.action == LIST:
                if self.is_full or request.pid != self._unobserved:
                    path = request.given or os.readlink(request.path[:-1])
                    is_above = not request.given and self._root[:-1].startswith(f"{path}/")
                    use = _LISTED | _ABOVE * (is_above and not _is_of_executor(request.pid))
                    self._add(path, use, follows_link=True)
            elif request.given:
                if request.given.endswith(UNOBSERVED):
                    self._unobserved = request.pid
                elif request.pid == self._unobserved and request.action == OPEN:
                    self._unobserved = -1
                self._note_path(request)
        except OSError:  # the caller has died, or has passed a bad descriptor
            return

    def _note_path(self, request: Request) -> None:
        action, flags, path = request.action, request.flags, request.path
        given = request.used
        makes_link = action == CHANGE and bool(flags & os.O_EXCL)
        use = _WRITTEN if flags & CHANGING_FLAGS or action == REMOVE else 0
        if not use and self._is_skipped(given) and not given.startswith(self._folders_with_links):
            return
        if request.source:
            taken = _READ | _WRITTEN | _REPLACED if action == REMOVE else _READ
            is_there = os.path.lexists(request.source)
            self._add(absolute(request.given_source, request.source), taken if is_there else _MISSED)
        if given.endswith(MADE_AS_PARENT):
            use = _PARENT
        elif not os.access(path, os.F_OK):
            creates = flags & os.O_CREAT or request.source
            use = use | _CREATED if creates else _MISSED | _WRITTEN * (action == REMOVE)
            use |= _EMPTIED * bool(flags & os.O_TRUNC or request.source)
            use |= _NEW_FOLDER if request.makes_folder else 0
            use |= _OWN if makes_link else 0
            use |= _UPDATED if flags & (os.O_ACCMODE | os.O_TRUNC | os.O_EXCL) == os.O_RDWR else 0
            if creates and not os.access(os.path.dirname(path.rstrip("/")), os.F_OK):
                parent = os.path.dirname(absolute(given, path))
                self._add(parent, _MISSED | (_PARENT if request.makes_folder else _ASKED))
            if creates and not (self.is_full or os.access(os.path.dirname(path.rstrip("/")), os.W_OK)):
                return  # it will fail, so an earlier miss of the path stands
        elif flags & os.O_DIRECTORY:
            use = _TESTED | _BY_RELATIVE_PATH * (given[0] != "/")
        elif not self.is_full and (request.makes_folder or not self.records_all):
            return
        elif len(self._uses) > ENTRIES_MAX:  # the remaining room is for misses
            self._is_complete = False
            return
        else:
            use |= _use_of_existing(request)
        whole = absolute(given, path)
        is_test = use & _MISSED or (use & _CREATED and flags & os.O_EXCL and not request.makes_folder)
        if is_test and whole.startswith(self._root) and not only_overwrites(request.pid):
            use |= _ASKED
        self._add(whole, use, request.follows_links and not flags & os.O_EXCL)
        if makes_link and not whole.startswith(self._folders_with_links):
            self._folders_with_links += (os.path.join(os.path.dirname(whole), ""),)

    def _is_skipped(self, path: str) -> bool:
        return path.startswith(self._skipped) and not f"{path}/".startswith(self._root) and "/../" not in path

    def _add(self, path: str, use: int, follows_link: bool = False) -> None:
        """Record a use of a path and of where it leads now. The task may remove or change the link later."""
        self._record(path, use)
        if path.startswith(self._folders_with_links):
            folder, last = (path, "") if follows_link else os.path.split(path)
            target = os.path.normpath(os.path.join(quick_real_path(folder), last))
            if target != path:
                self._record(target, use)

    def _record(self, path: str, use: int) -> None:
        if self._is_skipped(f"{path}/"):
            use &= 0 if path.startswith(_VIRTUAL) else _WRITTEN
        if use and "/__pycache__" not in path:
            name = f"{path}/".removeprefix(self._root)[:-1] or "."
            before = self._uses.get(name, 0)
            if use & _MISSED and (before & _MISSED or use & _WRITTEN):
                use |= _SOUGHT
            if use & _READ and before & (_CREATED | _UPDATED) == _CREATED:
                use |= _READ_BACK
            if before & (_EMPTIED | _OWN) and not self.is_full:  # it finds only what it has written
                use &= ~(_READ | _TESTED)
            self._uses[name] = before | (use & ~_REPLACED if before & _CREATED else use)
            self.has_news |= self._is_partial or bool(
                use & _MISSED or (use & _LISTED and (name == path or not self._layout.covers(name)))
            )

    def observations(self, entries: Mapping[str, Entry]) -> Observations:
        """Return a full record, given the version of the workspace that the task had."""

        def having(uses: int) -> frozenset[str]:
            return frozenset([name for name, use in self._uses.items() if use & uses])

        targets = {
            name: f"{quick_real_path(self._root + name)}/".removeprefix(self._root)
            for name in having(_READ | _LISTED | _TESTED | _MISSED)
            if name[0] != "/"
        }
        top = Entry(stat.S_IFDIR)
        versions = {name: version_of(entries.get(at[:-1]) if at else top) for name, at in targets.items()}
        gone: dict[str, list[str]] = {}
        for name in having(_WRITTEN):
            gone.setdefault(os.path.dirname(name) or ".", []).append(os.path.basename(name))
        listed = dict.fromkeys(having(_LISTED), frozenset[str]())
        for name in listed.keys() & targets.keys():
            names = [*names_in(self._root + name), *gone.get(name, ())]
            listed[name] = frozenset([one for one in names if targets[name] + one in entries])
        read, tested, missed, written, created = map(having, (_READ, _TESTED, _MISSED, _WRITTEN, _CREATED))
        return Observations(
            read, listed, tested, missed, written, created, versions, self._uses_network, self._is_complete
        )

    def begun(self) -> Begun:
        """Return what it has created in the task's folder."""
        uses = {name: use for name, use in self._uses.items() if use & _CREATED and name[0] != "/"}
        asked = {name for name, use in uses.items() if use & _ASKED and use & (_PARENT | _SOUGHT) != _PARENT}
        return Begun(
            files=[name for name, use in uses.items() if not use & (_EMPTIED | _NEW_FOLDER)],
            folders=[name for name, use in uses.items() if use & _NEW_FOLDER and name not in asked],
            asked=sorted(asked),
        )

    def read_back(self) -> list[str]:
        """Return the new files in the task's folder that it has read after it had written them."""
        return sorted([name for name, use in self._uses.items() if use & _READ_BACK and name[0] != "/"])

    def with_paths(self, trace: Trace) -> Trace:
        """Return a trace with the paths of this record that are in the task's folder."""
        read, written, replaced = [
            frozenset([name for name, use in self._uses.items() if use & kind and name[0] != "/"])
            for kind in (_READ, _WRITTEN, _REPLACED)
        ]
        is_complete = trace.is_complete and self._is_complete
        return trace._replace(is_complete=is_complete, read=read, written=written, replaced=replaced)

    def lacking(self, node_home: str, entries: Container[str]) -> Iterator[str]:
        """Yield patterns for what the task did without, as `swarm.exec.ipc.missed_files` takes them.

        Args:
            node_home: the folder of the node.
            entries: of its workspace, whose listings are true.
        """
        for name, use in self._uses.items():
            path, is_inside = os.path.join(self._root, name), name[0] != "/"
            if is_inside and self._is_partial:
                yield from self._lacking_inside(name, use)
                continue
            # A task that empties a folder beside the added ones and makes it anew has not seen its files.
            is_unseen = use & _LISTED and name in entries and not self._layout.covers(name)
            if (use & _WRITTEN and not is_unseen) or not use & (_MISSED | _LISTED):
                continue
            if use & _MISSED and not is_unseen:
                end = None if name in entries or os.path.lexists(path) else ""
            elif not is_inside:  # a folder with content keeps its meaning on the node, unless it is swarm's
                is_above = use & _ABOVE and path.startswith(f"{node_home}/")
                end = "/*" if is_above or not names_in(path) else None
            elif not self._layout.covers(name):
                end = "\0".join(["/*", *names_in(path)[:_LISTED_NAMES_MAX]])
            else:
                end = None
            for place in () if end is None else [name] if is_inside else self._on_client(path, node_home):
                yield f"{glob.escape(place)}{end}"

    def _lacking_inside(self, name: str, use: int) -> list[str]:
        """Return patterns for a name in a partial workspace, at which the client may have anything."""
        if use & _LISTED:
            names = names_in(self._root + name)
            is_import = not use & _BY_RELATIVE_PATH and any([one.endswith(".py") for one in names])
            return [] if is_import else ["\0".join([f"{glob.escape(name)}/*", *names])]
        is_kept = use & _CREATED and not use & _EMPTIED  # as a database is, if it exists
        is_needed = (use & _MISSED or is_kept) and not use & _NEW_FOLDER
        return [glob.escape(name)] if is_needed and not name.endswith(".py") else []  # tracebacks seek those

    def _on_client(self, path: str, node_home: str) -> list[str]:
        """Return what a path outside the task's folder may mean on the client."""
        anchor, home, places = path, os.path.expanduser("~/"), list[str]()
        while not os.path.lexists(anchor):
            anchor = os.path.dirname(anchor)
        if not path.startswith(f"{node_home}/"):
            places = [path, f"~/{path.removeprefix(home)}"] if path.startswith(home) else [path]
        elif self._root.startswith(f"{anchor}/"):
            places = [os.path.relpath(path, self._root)]
        # Programs, settings and the sources for a traceback are searched in many places.
        is_search = path.endswith(".py") or os.path.dirname(path) in os.get_exec_path()
        return [one for one in places if not is_search and "/." not in one.replace("/..", "")]


def _use_of_existing(request: Request) -> int:
    action, flags = request.action, request.flags
    if action == REMOVE and not request.source:
        may_remove = os.access(os.path.dirname(request.path), os.W_OK)
        return _TESTED | _REPLACED | _OWN * may_remove
    if request.name == "link":
        return _READ
    if action not in (OPEN, RUN) or flags & _WITHOUT_CONTENT:
        return (_EMPTIED if request.source else _TESTED) | _REPLACED * (action == REMOVE)
    if flags & os.O_TRUNC:
        # The open may fail and leave the content, and a link may come to lead elsewhere.
        is_plain = os.access(request.path, os.W_OK) and not os.path.islink(request.path)
        return _REPLACED | (_EMPTIED if is_plain else _TESTED)
    if flags & os.O_APPEND:
        return _READ * (flags & os.O_ACCMODE != os.O_WRONLY)
    return _READ | _REPLACED * bool(flags & os.O_ACCMODE)


def only_overwrites(thread: int) -> bool:
    """Return whether a program writes the same target, or fails, whatever it finds there."""
    try:
        found = _INSTALLED_PROGRAM.fullmatch(os.readlink(f"/proc/{thread}/exe"))
        if not found or found[1] not in _OVERWRITERS:
            return False
        with open(f"/proc/{thread}/cmdline", "rb") as file:
            _, first, *rest = os.fsdecode(file.read()).split("\0")
    except (OSError, ValueError):  # it has died, or the request is of an untraced Python
        return False
    if found[1] == "tar" and not first.startswith("-"):  # as in `tar xf`
        first = f"-{first}"
    return all(
        [re.fullmatch(_OVERWRITERS[found[1]], word) for word in (first, *rest) if word.startswith("-")]
    )


def installation() -> tuple[str, ...]:
    """Return the beginnings of the paths of this node's system and Python."""
    return (*_INSTALLED, f"{sys.prefix}/", *[f"{prefix}/" for prefix in BASE_PREFIXES])


def absolute(given: str, path: str) -> str:
    """Return the absolute path of a call. Links stay in it, since they may lead elsewhere on the client."""
    if ".." in given or given.startswith(_VIRTUAL):
        return real_path(path)
    whole = given if given[0] == "/" else f"{os.readlink(path[: -len(given) - 1])}/{given}"
    return os.path.normpath(whole)


def _is_of_executor(thread: int) -> bool:
    return os.path.exists(f"/proc/{os.getppid()}/task/{thread}")
