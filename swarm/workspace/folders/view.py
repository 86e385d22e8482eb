"""Lets traced tasks use the client's own paths, so that those are also right in what the tasks write."""

from __future__ import annotations

import contextlib
import errno
import os
import shlex
import sys
from collections.abc import Iterable
from typing import final

from swarm.trees.layout import Layout, is_within, steps_to
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.opens import RUN, WHERE, Request


@final
class ClientView:
    """Sends system calls into the tree at `root`.

    A path in one of the workspace's folders always leads there. So does one beside such a folder or in the
    client's home folder, unless it is hidden or the node has something there. Any other path in the client's
    home folder means the node's home folder.

    Args:
        root: without links.
        layout: of the tree.
        own: folders that the node needs for itself, which may lie in the project on the client's own node.
        inode: of the project on the client.

    Attributes:
        written: the visible files and folders of the node's home in which tasks have written.
    """

    def __init__(self, root: str, layout: Layout, own: Iterable[str], inode: str) -> None:
        self.written: set[str] = set()
        self._root, self._layout, self._top = root, layout, layout.top
        self._home = os.path.expanduser("~").rstrip("/")
        places = [self._top + name for name in layout.places]
        needed = [*own, sys.prefix, sys.base_prefix, *sys.modules["swarm"].__path__, "/proc", "/sys"]
        needed = [one for one in needed if not any([is_within(place, one) for place in places])]
        self._own = tuple([f"{one}/" for one in (*needed, os.path.dirname(root))])
        self._above = {"", *[step for name in layout.places for step in steps_to(name)[:-1]]}
        self._temporary = os.environ.get("TMPDIR", "").rstrip("/")
        shared = {"/", "/tmp", "/var/tmp", "/dev/shm", self._temporary}  # noqa: S108
        self._parents = set(map(os.path.dirname, places)) - shared
        # Work that uses its folders only by their base names, as with 0.5.0, means the node's home.
        self._has_two_homes = bool(layout.home) and (layout.needs_tracing or not layout.by_name)
        if self._has_two_homes:
            self._parents.add(layout.home)
            with contextlib.suppress(OSError):
                self._has_two_homes = str(os.stat(self._top + layout.project).st_ino) != inode

    def answer(self, request: Request) -> int | None:
        """Translate the paths of a call; see `Tracer`.

        Raises:
            OSError: the call cannot be changed.
            FileUnavailable: it would leave a file on the node that is meant for a folder of the client.
        """
        try:
            if request.action == WHERE:
                return self._tell_folder(request)
            if (other := request.other_path()) and (moved := self._moved(*other)):
                request.redirect_other(moved)
            if request.given and (moved := self._moved(request.given, request.path)):
                if request.action == RUN and not os.path.lexists(
                    moved
                ):  # it would not get its registers back
                    return -errno.ENOENT
                request.redirect(moved)
            if self._has_two_homes and request.given and request.is_change:
                self._check_write(request)
        except (FileNotFoundError, ProcessLookupError):  # the caller has died, or has passed a bad descriptor
            pass
        return None

    def _check_write(self, request: Request) -> None:
        path, home = os.path.realpath(request.path), os.path.realpath(f"{self._home}/")
        if not path.startswith(f"{home}/") or f"{path}/".startswith(self._own) or os.path.isdir(path):
            return
        name = path[len(home) + 1 :]
        is_temporary = self._temporary.startswith(f"{home}/") and is_within(path, self._temporary)
        if "/." in f"/{name}" or "__pycache__" in name or is_temporary:
            return
        first = name.partition("/")[0]
        own, meant = f"{home}/{first}", f"{self._layout.home}/{first}"
        is_new = (request.flags & os.O_CREAT or request.source) and not os.path.lexists(path)
        if is_new and self._client_has(meant) and not os.path.ismount(own):  # a mounted one may be shared
            why = f"it writes into {meant!r}, but the node has a folder of its own there"
            raise FileUnavailable(f"{why}; to send it, add --with {shlex.quote(meant)}")
        self.written.add(own)

    def _client_has(self, folder: str) -> bool:
        return os.path.isdir(f"{self._root}/{folder.removeprefix(self._top)}")

    def _is_free(self, path: str) -> bool:
        """Return whether the node has nothing at a path of the client. Desktops make empty folders."""
        if not os.path.lexists(own := self._on_node(path)):
            return True
        if self._has_two_homes and os.path.dirname(path) == self._layout.home and self._client_has(path):
            with contextlib.suppress(OSError), os.scandir(own) as entries:
                return own != self._temporary and next(entries, None) is None
        return False

    def _tell_folder(self, request: Request) -> int | None:
        folder, (address, room) = os.readlink(f"/proc/{request.pid}/cwd"), request.arguments[:2]
        if not (self._top[0] == "/" and is_within(folder, self._root) and os.path.isdir(folder)):
            return None
        data = os.fsencode(self._on_client(folder)) + b"\0"
        if len(data) > room:
            return -errno.ERANGE
        request.write(address, data)
        return len(data)

    def _on_client(self, path: str) -> str:
        return os.path.normpath(self._top + path[len(self._root) + 1 :])

    def _moved(self, given: str, path: str) -> str:
        """Return the path that a call is to use, "" for its own."""
        leaves_tree = False
        if not given.startswith("/"):
            base = os.readlink(path[: -len(given) - 1])
            if leaves_tree := is_within(base, self._root):
                if is_within(os.path.normpath(f"{base}/{given}"), self._root) or self._top[0] != "/":
                    return ""
                base = self._on_client(base)
            given = os.path.join(base, given)
        plain = "/" + os.path.normpath(given).lstrip("/")
        moved = plain if f"{plain}/".startswith(self._own) else self._place_of(plain)
        if moved == plain and not leaves_tree:
            return ""
        literal = f"{self._root}/{given.removeprefix(self._top)}"  # in it, `..` may follow a link
        return literal if os.path.normpath(literal) == moved else moved + "/" * given.endswith("/")

    def _place_of(self, path: str) -> str:
        home, meant = self._layout.home, path
        if home and self._home and is_within(path, self._home) and not is_within(path, home):
            is_as_given = path.startswith(self._top) and self._layout.covers(path[len(self._top) :])
            meant = path if is_as_given else home + path[len(self._home) :]
        if is_within(meant, self._top) and self._is_in_tree(name := meant[len(self._top) :]):
            return f"{self._root}/{name}".rstrip("/")
        on_node = self._on_node(path)
        return self._root if is_within(self._top, path) and not os.path.lexists(on_node) else on_node

    def _is_in_tree(self, name: str) -> bool:
        if self._layout.covers(name):
            return True
        if name in self._above:
            path = os.path.normpath(self._top + name)
            return path in self._parents or self._is_free(path)
        path = self._top + next(step for step in steps_to(name) if step not in self._above)
        parent, last = os.path.split(path)
        if parent in self._parents and last[0] != ".":
            return self._is_free(path)
        return self._is_free(parent)

    def _on_node(self, path: str) -> str:
        """Return the node's own place for a path of the client."""
        home = self._layout.home
        if not home or not is_within(path, home):
            return path
        first = path[len(home) + 1 :].partition("/")[0]
        return path if os.path.lexists(f"{home}/{first}") else self._home + path[len(home) :] or "/"
