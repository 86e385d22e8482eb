"""Lets git find the project's repository, which no workspace lists: on the client's own node, and only there.

Other programs merely test for ``.git`` to find the top of a project, and do not move for it.
"""

from __future__ import annotations

import errno
import os
import shlex
from collections.abc import Callable
from typing import Final

from swarm.exec.runtime.watcher.workspace_files import WorkspaceFiles
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.findings import ABSENT, REPOSITORY, Finding
from swarm.workspace.folders.logins import git_command
from swarm.workspace.opens import Request
from swarm.workspace.paths import real_path

_INSIDE: Final = f"/{REPOSITORY}/"


def answer_git(request: Request, files: WorkspaceFiles, differs: Callable[[Finding], bool]) -> int | None:
    """Lead a call of git to the client's repository; return its result, or None to let it go on.

    Args:
        request: has `REPOSITORY` in its path.
        files: of the task.
        differs: returns whether the client has something else than this node has found.

    Raises:
        FileUnavailable: the client has a repository there, and this is another computer.
    """
    tree, header = files.tree, files.header
    path = f"{real_path(request.path)}/"
    folder, found, _ = path.partition(_INSIDE)
    is_unlisted = found and path.startswith(f"{tree.root}/") and not os.path.lexists(folder + _INSIDE[:-1])
    if not is_unlisted or not git_command(request.pid):
        return None
    name = f"{folder}/{REPOSITORY}".removeprefix(f"{tree.root}/")
    top = header.layout.top or header.roots.partition("\n")[0] + "/"
    if not tree.content.originals:
        if differs(Finding("root", top + name, ABSENT)):
            raise _unavailable(header.layout.shown(name), header.cure)
    elif os.path.lexists(top + name):
        if request.is_change:  # git does without the lock with which it refreshes its index
            return -errno.EROFS
        request.redirect(top + path[len(tree.root) + 1 : -1])
    return None


def _unavailable(shown: str, cure: str) -> FileUnavailable:
    cure = cure.replace("{}", shlex.quote(shown)).replace("{!r}", repr(shown))
    error = FileUnavailable(f"git needs {shown!r}, which was not sent (hidden); {cure}")
    error.lack = f"work that needs {shown!r} (hidden) runs on this computer; {cure}"
    return error
