"""Where the client's paths lead on a node, in a workspace that is one folder."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterable
from typing import final

from swarm.trees.layout import is_within
from swarm.workspace.file_return import FileReturn
from swarm.workspace.folders.identity import is_same
from swarm.workspace.folders.view import ANCESTORS, python_folders
from swarm.workspace.manifest import Header
from swarm.workspace.opens import Request
from swarm.workspace.paths import scratch_of
from swarm.workspace.tree import Tree


@final
class SingleFolder:
    """The `PathRules` by which a path in the project leads into the tree, and any other to the node's disk.

    A node may see the client's very folder. A script there reads the files that were not sent, and shares
    with the user those whose absolute paths it is given, such as a log or a folder of checkpoints.

    Args:
        tree, header: of the workspace.
        own: folders that the node needs for itself, which may lie in the project on the client's own node.
        divert: does `NodeHome.answer`, if the caches of the node's owner are to be spared.
        is_outdated: for the tasks of such a script's graph, `WorkspaceFiles.is_outdated`; else None.

    Attributes:
        tops: the paths of the project; the first is the client's, without links.
    """

    def __init__(
        self,
        tree: Tree,
        header: Header,
        file_return: FileReturn,
        own: Iterable[str],
        divert: Callable[[Request], int | None],
        is_outdated: Callable[[str, str], bool] | None = None,
    ) -> None:
        self._tree, self._divert = tree, divert
        roots = header.roots.splitlines()
        self.tops = list(
            dict.fromkeys(
                [
                    *roots,
                    *_in_own_home(roots, header.home, [tree.root, f"{scratch_of(tree.root)}/environment"]),
                ]
            )
        )
        # The results of other work are compared with what it has read in the tree.
        self._uses_originals = is_same(self.tops[0], header.inode) and not file_return.is_saved_in_place
        self._is_outdated = is_outdated
        self._spelled_out = header.spelled_out
        scratch = str(scratch_of(tree.root))
        programs = map(os.path.dirname, os.get_exec_path())
        environments = [path for path in programs if os.path.exists(f"{path}/pyvenv.cfg")]
        needed = [
            *own,
            *python_folders(),
            *environments,
            os.environ.get("TMPDIR", "/"),
            os.path.expanduser("~"),
        ]
        inner = [path for path in needed if not any([is_within(top, path) for top in self.tops])]
        self._own = tuple([f"{path.rstrip('/')}/" for path in (*inner, scratch)])
        self._scratch = scratch
        self._link = f"{scratch}/{ANCESTORS}/.project"
        os.makedirs(os.path.dirname(self._link), exist_ok=True)
        with contextlib.suppress(FileExistsError):
            os.symlink(self.tops[0], self._link)

    def translates_relative(self, reached: str, meant: str) -> bool:
        """Return whether a relative path leaves the tree for a folder around the project, or to return."""
        top = self.tops[0]
        return not is_within(reached, self._tree.root) and (is_within(meant, top) or is_within(top, meant))

    def place_of(self, path: str, request: Request) -> str:
        """Return where an absolute path leads."""
        top = next((top for top in self.tops if is_within(path, top)), "")
        if not top or (f"{path}/".startswith(self._own) and not is_within(top, self._scratch)):
            return path
        if path == top != self.tops[0] and not request.follows_links:
            return self._link  # the user has entered the project through a link
        name = path[len(top) + 1 :]
        if self._uses_originals:
            is_spelled_out = any([is_within(name, place) for place in self._spelled_out])
            if self._is_outdated is None:
                if is_spelled_out or (not request.is_change and self._is_unsent(name)):
                    return path
            # What it writes is for later tasks, which may run anywhere.
            elif is_spelled_out and not request.is_change and self._is_outdated(name, path):
                return path
        return f"{self._tree.root}/{name}".rstrip("/")

    def guard(self, request: Request, _path: str, _other: str, /) -> int | None:
        """Send a call on a library's cache to the overlay; raises OSError."""
        return None if request.changed else self._divert(request)

    def _is_unsent(self, name: str) -> bool:
        """Return whether the tree lacks the content that the client has at a name."""
        if any([is_within(name, folder) for folder in self._tree.sealed]):
            return True
        with contextlib.suppress(OSError):
            status = os.lstat(path := f"{self._tree.root}/{name}")
            is_untouched = status.st_size == self._tree.entries.get(name, (0, -1))[1]
            return is_untouched and self._tree.placeholder_at(path, status) == name
        return False


def _in_own_home(roots: list[str], client_home: str, needed: list[str]) -> list[str]:
    """Return the paths at which a task looks for the project if it begins with this node's ``~``."""
    home = os.path.expanduser("~").rstrip("/")
    if not client_home.rstrip("/") or any([is_within(home, root) for root in roots]):
        return []
    tops = [home + root[len(client_home) :] for root in roots if root.startswith(f"{client_home}/")]
    return [top for top in tops if not any([is_within(path, top) for path in needed])]
