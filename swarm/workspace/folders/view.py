"""Lets traced tasks use the client's own paths, so that those are also right in what the tasks write.

A task's paths are translated into its tree, and the answers of ``getcwd`` and ``readlink`` are translated
back. Programs also test or enter each folder on the way to the project, as ``realpath`` and ``mkdir -p`` do.
Empty folders stand in for those that the node lacks.
"""

from __future__ import annotations

import contextlib
import errno
import os
import sys
from collections.abc import Sequence
from typing import Final, Protocol, final

from swarm.trees.layout import is_within, steps_to
from swarm.workspace.opens import LIST, NETWORK, READ_LINK, RUN, WHERE, Request
from swarm.workspace.paths import BASE_PREFIXES, scratch_of

ANCESTORS: Final = "ancestors"
"""The folder in the executor's scratch folder that has those empty folders."""


def python_folders() -> list[str]:
    """Return the folders of this Python and of swarm, which may lie in the project on the client's node."""
    return [sys.prefix, *BASE_PREFIXES, *sys.modules["swarm"].__path__]


class PathRules(Protocol):
    """Decides which paths lead into the tree."""

    def translates_relative(self, reached: str, meant: str) -> bool:
        """Return whether to translate a relative path, given where it leads here and on the client."""

    def place_of(self, path: str, request: Request) -> str:
        """Return where a normalized absolute path leads."""

    def guard(self, request: Request, path: str, other: str, /) -> int | None:
        """Check a call once its absolute paths are translated; see `Tracer` for the result."""


@final
class ClientView:
    """Sends system calls into a tree.

    Args:
        root: of the tree, without links.
        tops: the client's paths of the tree. The first has no links, and is the one that tasks are told.
        rules: for the workspace.
    """

    def __init__(self, root: str, tops: Sequence[str], rules: PathRules) -> None:
        self._root, self._top, self._rules = root, tops[0].rstrip("/"), rules
        self._parent = os.path.dirname(self._top)
        self._is_posix = tops[0].startswith("/")
        self._own = (f"{scratch_of(root)}/", "/proc/")
        self._in_scratch = tuple([top for top in tops if top.startswith(self._own)])  # an isolated node's ~
        self._stand_ins = f"{scratch_of(root)}/{ANCESTORS}"
        posix = [top.rstrip("/") for top in tops if self._is_posix]
        self._ancestors = {step for top in posix for step in steps_to(top) if step}
        for path in self._ancestors:
            os.makedirs(self._stand_ins + path, exist_ok=True)
        self._scratch = os.open(os.path.dirname(root), os.O_PATH)

    def answer(self, request: Request) -> int | None:
        """Translate the paths of a call; see `Tracer`.

        Raises:
            OSError: the call cannot be changed.
            FileUnavailable: it would change a file of the node's owner, or one that cannot return.
        """
        # The caller may have died, or have passed a bad descriptor.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if request.action == WHERE:
                return self._answer_getcwd(request)
            if request.given:
                result = self._translate(request)
                is_link = result is None and request.action == READ_LINK
                return self._answer_readlink(request) if is_link else result
            if request.action == LIST:
                self._note_listing(request)
            elif request.action == NETWORK:
                self._translate_socket(request)
        return None

    def on_node(self, folder: str) -> str:
        """Return where the watcher finds a folder of a task's search path."""
        if not folder.startswith("/"):
            return folder
        return self._rules.place_of(os.path.normpath(folder), Request.of_python(LIST, folder))

    def _translate(self, request: Request) -> int | None:
        other = ""
        if second := request.other_path():
            other, is_moved = self._moved(request, *second)
            if is_moved:
                request.redirect_other(other)
        path, is_moved = self._moved(request, request.given, request.path)
        if is_moved:
            request.redirect(path, keeps_name=True)
        if request.action == RUN and request.changed and not os.path.lexists(request.path):
            return -errno.ENOENT  # it would not get its registers back
        return self._rules.guard(request, path, other)

    def _translate_socket(self, request: Request) -> None:
        given = request.socket_path()
        if given.startswith("/") and is_within(path := self._rules.place_of(given, request), self._root):
            request.redirect_socket(path)

    def _answer_getcwd(self, request: Request) -> int | None:
        folder = os.readlink(f"/proc/{request.pid}/cwd")
        meant = self._on_client(folder)
        if not (self._is_posix and meant and os.path.isdir(folder)):
            return None
        data, (address, room) = os.fsencode(meant) + b"\0", request.arguments[:2]
        if len(data) > room:
            return -errno.ERANGE
        request.write(address, data)
        return len(data)

    def _answer_readlink(self, request: Request) -> int | None:
        """Hide the tree's path in the links of /proc, and in those that a task has made."""
        try:
            meant = self._on_client(os.readlink(request.path))
        except OSError:  # it is no link
            return None
        if not (self._is_posix and meant):
            return None
        address, room = request.buffer()
        request.write(address, data := os.fsencode(meant)[:room])
        return len(data)

    def _note_listing(self, request: Request) -> None:
        """Let a listing around the project count as one of ``..``, whose names the workspace lacks."""
        folder = os.readlink(request.path[:-1])
        is_parent = folder == self._parent and folder not in ("/", "/tmp")  # noqa: S108
        if is_parent or folder.startswith(self._stand_ins):
            request.path = f"/proc/self/fd/{self._scratch}/"

    def _on_client(self, path: str) -> str:
        """Return the client's path for one in the tree or among the stand-ins, else ""."""
        if is_within(path, self._root):
            return self._top + path[len(self._root) :] or "/"
        return path.removeprefix(self._stand_ins) or "/" if is_within(path, self._stand_ins) else ""

    def _moved(self, request: Request, given: str, path: str) -> tuple[str, bool]:
        """Return the absolute path that a call is to use, and whether that is another than its own."""
        reached = ""
        if given.startswith(self._own) and "/." not in given and not given.startswith(self._in_scratch):
            return given, False  # most calls are the executor's, for itself
        if not given.startswith("/"):
            base = os.readlink(path[: -len(given) - 1])
            if meant := self._on_client(base):
                reached = os.path.normpath(f"{base}/{given}")
                is_in_tree = is_within(base, self._root)
                if is_in_tree and not self._rules.translates_relative(
                    reached, os.path.normpath(f"{meant}/{given}")
                ):
                    return reached, False
            given = os.path.join(meant or base, given)
        plain = "/" + os.path.normpath(given).lstrip("/")
        moved = self._rules.place_of(plain, request)
        if moved == plain and plain in self._ancestors and _needs_stand_in(plain, request):
            moved = self._stand_ins + plain
        if moved == (reached or plain):
            return moved, False
        literal = self._root + given.removeprefix(self._top)  # in it, `..` may follow a link
        return literal if os.path.normpath(literal) == moved else moved + "/" * given.endswith("/"), True


def _needs_stand_in(ancestor: str, request: Request) -> bool:
    if request.is_change and not request.makes_folder:
        return False
    return not os.path.isdir(ancestor) or (os.path.islink(ancestor) and not request.follows_links)
