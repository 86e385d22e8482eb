"""A folder for each submitter on each node, which outlasts tasks, jobs and restarts of the node.

::

    def count(folder):
        with open(folder / "visits", "a") as file:
            file.write("one more")

    mesh.submit(count, LastingFolder())
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final, final
from urllib.parse import quote

from swarm.core.errors import ConfigError, LocalProtocolError
from swarm.exec.ipc.variables import FOLDERS_VARIABLE
from swarm.exec.runtime.this_task import is_in_task

__all__ = ["LastingFolder"]

_NAME_SIZE_MAX: Final = 255


@final
class LastingFolder(os.PathLike[str]):
    """Stands for a submitter's folder on whichever node uses it as a path. The first use creates the folder.

    Create it in the submitting program and pass it to tasks. Any task can open any submitter's folder.

    Args:
        submitter: ``user@host``, as `swarm jobs` shows it, or any other name; by default the caller.

    Attributes:
        name: of the folder.

    Raises:
        ConfigError: the name is too long.
        LocalProtocolError: a task gives no name; it does not know who submitted it.
    """

    def __init__(self, submitter: str = "") -> None:
        submitter = submitter or _own_submitter()
        name = quote(submitter, safe="@", errors="surrogateescape")
        self.name: Final = "%2E" + name[1:] if name.startswith(".") else name
        if len(self.name) > _NAME_SIZE_MAX:
            raise ConfigError(f"the submitter {submitter[:40]!r}... is too long for the name of a folder")

    def __fspath__(self) -> str:
        """Return the path on this node.

        Raises:
            LocalProtocolError: this is no task.
            OSError: the folder cannot be created.
        """
        root = os.environ.get(FOLDERS_VARIABLE)
        if not root:
            raise LocalProtocolError(f"{self!r} is on the nodes; pass it to a task and use it there")
        path = Path(root, self.name)
        path.mkdir(0o700, parents=True, exist_ok=True)
        return str(path)

    def __truediv__(self, name: str | os.PathLike[str]) -> Path:
        """Return a path inside the folder on this node."""
        return Path(self, name)

    def __repr__(self) -> str:
        return f"<lasting folder of {self.name}>"

    def command(self, argv: list[str]) -> list[str]:
        """Return a command for :func:`swarm.program` that runs `argv` in the folder."""
        folder = f'"${{{FOLDERS_VARIABLE}:?}}/$1"'
        script = f'mkdir -p -m 700 {folder} && cd {folder} && shift && exec "$@"'
        return ["sh", "-c", script, "swarm", self.name, *argv]


def _own_submitter() -> str:
    from swarm.client.jobs.graphs import own_submitter  # tasks that only use a folder load no client
    from swarm.client.mesh import default_mesh

    if is_in_task():
        raise LocalProtocolError("create LastingFolder() in the submitting program, and pass it to the task")
    job = os.environ.get("SWARM_JOB")
    if not job:
        return own_submitter()
    with default_mesh() as mesh:  # a script of `swarm submit` runs as the node's user
        return str(mesh.call("job", {"job": job})["submitter"])
