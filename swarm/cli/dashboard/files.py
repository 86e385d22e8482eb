"""What the tab Files shows."""

from __future__ import annotations

import contextlib
import itertools

from swarm.client.mesh import Mesh
from swarm.client.monitor import Row
from swarm.core.errors import SwarmError
from swarm.fs.paths import normalize
from swarm.fs.remote import Located, Remote


def read_files(mesh: Mesh, folder: str, page: slice) -> Row:
    """Return the totals of all files and a page of a folder's entries; blocks.

    Raises:
        SwarmError: the mesh does not answer.
    """
    remote = Remote(mesh)
    found: list[Located] = []
    try:
        usage = remote.ask("usage", "/")
        with contextlib.suppress(FileNotFoundError):  # it was removed with its last file
            rows = remote.rows(normalize(folder), deep=False, blocks=True)
            found = list(itertools.islice(rows, page.stop + 1))
    except OSError as error:
        raise SwarmError(f"{error.filename}: {error.strerror}") from None
    del usage["nodes"]
    usage.pop("damaged", None)
    return {"usage": usage, "rows": [*map(_entry, found[page])], "found": len(found)}


def _entry(file: Located) -> Row:
    path, content = file.row.path, file.row.content
    return {
        "path": path,
        "name": path.rpartition("/")[2],
        "is_dir": file.row.is_folder(),
        "size": content.size,
        "copies": content.copies,
        "present": min(map(len, file.holders), default=content.copies),
    }
