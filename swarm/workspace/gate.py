"""Decides what has to happen before a task's open may go on."""

from __future__ import annotations

import contextlib
import errno
import functools
import os
import stat
import unicodedata
from pathlib import Path
from typing import Final, final

from swarm.workspace.errors import FileUnavailable, NeedsPrivileges
from swarm.workspace.file_return import FileReturn
from swarm.workspace.manifest import WITHHELD, Header
from swarm.workspace.observer import only_overwrites
from swarm.workspace.opens import (
    CHANGE,
    LIST,
    LOCK,
    LOOK,
    NETWORK,
    OPEN,
    READ_LINK,
    REMOVE,
    RUN,
    SIGNAL,
    USE,
    Request,
)
from swarm.workspace.paths import real_path
from swarm.workspace.spellings import Spellings
from swarm.workspace.tree import Tree

_OTHER_CASE: Final = "the task uses {!r}, and letter case matters on this node; write {!r}"


@final
class Gate:
    """Stands between the tasks of an executor and its tree.

    Attributes:
        appends: of the names that were opened to write, whether that was only ever to append.
        claims: those among them that were not emptied first, and whether they were created exclusively.
        updates: those that were read first.
    """

    def __init__(self, tree: Tree, header: Header, file_return: FileReturn) -> None:
        self.appends: dict[str, bool] = {}
        self._tree, self._header = tree, header
        self._file_return = file_return
        self.claims: dict[str, bool] = {}
        self.updates: set[str] = set()
        self._read_inodes: set[int] = set()
        self._stored: dict[str, str] | None = None
        self._deferred: dict[str, list[str]] | None = None
        self._roots = tuple([f"{root}/" for root in header.roots.splitlines() if header.is_of_windows])

    def answer(self, request: Request | None) -> int | None:
        """Make the file of a call ready; see `Tracer`.

        Raises:
            FileUnavailable, NeedsPrivileges, OSError: the task must not go on.
        """
        if request is None:
            if not self._tree.is_locked:
                self._tree.lock()
        elif obstacle := request.obstacle():
            raise NeedsPrivileges(obstacle)
        elif request.action in (LIST, NETWORK, CHANGE, LOCK, SIGNAL):
            return None
        elif request.changed:
            self._prepare(request)
        elif (given := f"{os.path.normpath(request.given)}/").startswith(self._roots):
            return self._redirect(request, given)
        else:
            self._prepare(request)
        return None

    def forget_task(self) -> None:
        """Begin the attributes anew."""
        for names in (self.appends, self.claims, self.updates, self._read_inodes):
            names.clear()

    def build_named(self, *paths: str) -> None:
        """Build the deferred folders whose names some paths have, in any spelling; raises as `Tree` does."""
        if self._deferred is None:
            self._deferred = {}
            for name in self._tree.deferred:
                self._deferred.setdefault(_folded(name), []).append(name)
        for step in _folded("/".join(paths)).replace("\\", "/").split("/"):
            if step in self._deferred:
                self._tree.build_deferred(self._deferred[step])

    def turn_backslashes(self, request: Request) -> None:
        """Give a call from Windows its paths with slashes, before anything judges them; raises OSError."""
        if "\\" in request.given + request.given_source and self._header.is_of_windows:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the caller has died
                if source := _with_slashes(request.given_source, request.source):
                    request.redirect_other(source)
                path = _with_slashes(request.given, request.path)
                if path and (request.action != RUN or os.path.lexists(path)):
                    request.redirect(path)
                    request.given = path

    def _redirect(self, request: Request, given: str) -> int | None:
        """Answer a call with a path of a Windows client, such as one from a data file, from the tree."""
        name = given.removeprefix(next(filter(given.startswith, self._roots)))[:-1]
        inner = self._header.layout.tree_name(name)
        path = f"{self._tree.root}/{self._spellings.stored(inner) if self._header.folds_case else inner}"
        if not (os.path.lexists(path) or request.flags & os.O_CREAT):
            return None
        is_write = request.action == OPEN and request.flags & (os.O_ACCMODE | os.O_CREAT)
        if request.action not in (RUN, REMOVE) and not is_write:
            request.path = path
            self._prepare(request)
            with contextlib.suppress(OSError):
                request.redirect(path)
                return None
        raise FileUnavailable(
            f"the task uses {given[:-1]!r}, a path of the client; write it as {name or '.'!r}"
        )

    @functools.cached_property
    def _spellings(self) -> Spellings:
        return Spellings(self._tree.root, self._tree.entries)

    def _match_case(self, request: Request) -> None:
        """Send a call to the file that the client's disk would find under another letter case."""
        name = "" if os.path.lexists(request.path) else self._name_of(request.path)
        if not name or (stored := self._spellings.stored(name)) == name:
            return
        # A rename that only changes the case would silently do nothing.
        is_renaming = request.action == REMOVE and os.path.basename(name) != os.path.basename(stored)
        if request.action != RUN and not is_renaming:
            with contextlib.suppress(OSError):
                request.redirect(f"{self._tree.root}/{stored}")
                return
        raise FileUnavailable(_OTHER_CASE.format(name, stored))

    def why_misspelled(self, paths: list[str]) -> str:
        """Name the first of the paths that an unwatched task has missed which exists in another case."""
        for name in filter(None, map(self._name_of, dict.fromkeys(paths))):
            if (stored := self._spellings.stored(name)) != name:
                return _OTHER_CASE.format(name, stored)
        return ""

    def _prepare(self, request: Request) -> None:
        if self._header.folds_case:
            self._match_case(request)
        self._fill_leaving(request)
        tree, action, path, flags = self._tree, request.action, request.path, request.flags
        if action in (LOOK, READ_LINK, USE):
            if (tree.sealed or self._header.folds_names) and not os.path.lexists(path):
                self._check_absent(request)
            return
        is_read = action == OPEN and not flags & (os.O_WRONLY | os.O_TRUNC)
        if is_read and tree.unfillable and (name := self._name_of(path)) in tree.unfillable:
            raise FileUnavailable(
                f"the task reads {name!r}, which an earlier task still has open to append; close it there"
            )
        is_change = flags & (os.O_ACCMODE | os.O_EXCL) or action == REMOVE
        if is_change and self._file_return.is_merged and (name := self._name_of(path)):
            self._note_change(name, request)
        try:
            status = os.lstat(path) if action == REMOVE else os.stat(path)
        except OSError as error:
            if error.errno == errno.ENAMETOOLONG and len(request.given) < 4096 <= len(path):
                self.answer(None)
            self._check_absent(request)
            return
        if is_read and self._file_return.has_program:
            self._read_inodes.add(status.st_ino)
        if stat.S_ISDIR(status.st_mode) and not status.st_mode & 0o700:
            self._check_absent(request)
        elif status.st_ino in tree.placeholders and not (action == OPEN and flags & os.O_DIRECTORY):
            # `cp` and `mv` test their targets by opening them as folders, which needs no content.
            with contextlib.suppress(FileNotFoundError):  # the caller has died
                self._prepare_placeholder(request, status)

    def _note_change(self, name: str, request: Request) -> None:
        flags = request.flags
        if name not in self.appends:  # from then on, the file is the task's own doing
            keeps_content = flags & (os.O_ACCMODE | os.O_TRUNC | os.O_APPEND) == os.O_RDWR
            try:
                if os.stat(request.path).st_ino in self._read_inodes or keeps_content:
                    self.updates.add(name)
            except OSError:
                is_claim = flags & os.O_CREAT and (keeps_content or flags & os.O_EXCL)
                if is_claim and not only_overwrites(request.pid):
                    self.claims[name] = bool(flags & os.O_EXCL)
        is_append = flags & (os.O_APPEND | os.O_TRUNC) == os.O_APPEND
        self.appends[name] = is_append and self.appends.get(name, True)

    def _fill_leaving(self, request: Request) -> None:
        """Fill the placeholders that a call renames or links out of the tree, where they would stay zeros."""
        if request.action not in (REMOVE, USE) or not self._tree.placeholders:
            return
        with contextlib.suppress(FileNotFoundError, NotADirectoryError, ProcessLookupError):
            move = request.new_link() or request
            if not move.source or self._name_of(move.path) or not (name := self._name_of(move.source)):
                return
            top = Path(self._tree.root, name)
            for path in [] if os.path.islink(move.source) else [top, *top.rglob("*")]:
                if self._tree.placeholder_at(str(path), status := path.lstat()):
                    self._tree.fill(str(path), status)

    def _prepare_placeholder(self, request: Request, status: os.stat_result) -> None:
        tree, action, path, flags = self._tree, request.action, request.path, request.flags
        if action == REMOVE:
            tree.pin(path, status)
        elif (flags & os.O_EXCL and flags & os.O_CREAT) or not tree.placeholder_at(path, status):
            return
        elif flags & os.O_TRUNC and not flags & os.O_NOFOLLOW and os.access(path, os.W_OK):
            os.truncate(path, 0)
            del tree.placeholders[status.st_ino]
        elif flags & (os.O_ACCMODE | os.O_APPEND) != os.O_WRONLY | os.O_APPEND:
            tree.fill(path, status)
        elif not self._file_return.is_merged:
            with contextlib.suppress(FileUnavailable):  # then only the new bytes return
                tree.fill(path, status)

    def _check_absent(self, request: Request) -> None:
        """Raise FileUnavailable if the client would find something where the node finds nothing."""
        self._check_spelling(request)
        tree = self._tree
        name = self._name_of(request.path) if tree.sealed else ""
        for folder in tree.sealed:
            if f"{name}/".startswith(f"{folder}/"):
                if request.is_change or request.action == RUN or not tree.content.originals:
                    raise tree.content.unavailable(name, WITHHELD[tree.entries[folder].state])
                request.redirect(tree.content.originals + name)

    def _check_spelling(self, request: Request) -> None:
        """Raise FileUnavailable for a path that leads to a file of the workspace only on the client."""
        entries, given = self._tree.entries, os.path.normpath(request.given)
        if self._header.folds_names and not given.isascii() and not os.path.lexists(request.path):
            if self._stored is None:
                self._stored = {
                    unicodedata.normalize("NFC", one): one for one in entries if not one.isascii()
                }
            name = self._name_of(request.path)
            if self._stored.get(unicodedata.normalize("NFC", name), name) != name:
                cure = "rename the file, or take its name from a listing"
                raise FileUnavailable(
                    f"the task uses {name!r}, whose accents are stored in another form; {cure}"
                )

    def _name_of(self, path: str) -> str:
        with contextlib.suppress(OSError):
            before, _, name = real_path(path).partition(f"{self._tree.root}/")
            return "" if before else name
        return ""


def _folded(text: str) -> str:
    return unicodedata.normalize("NFC", text).casefold()


def _with_slashes(given: str, path: str) -> str:
    """Return the absolute form of a path with backslashes; "" for others, and for a drive or a share."""
    if given.find("\\") <= 0 or given[1] == ":":
        return ""
    folder = "" if given.startswith("/") else os.readlink(path[: -len(given) - 1])
    return os.path.normpath(os.path.join(folder, given.replace("\\", "/")))  # Windows resolves `..` by text
