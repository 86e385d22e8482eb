"""What the tab Files shows."""

from __future__ import annotations

import itertools
from typing import Final

from swarm.client.mesh import Mesh
from swarm.client.monitor import Row
from swarm.fs.paths import normalize
from swarm.fs.remote import Located, Remote

LISTED_MAX: Final = 200


def read_files(mesh: Mesh, folder: str) -> Row:
    """Return the totals of all files and the first entries of a folder, or an error; blocks."""
    remote = Remote(mesh)
    try:
        usage = remote.ask("usage", "/")
        found = list(
            itertools.islice(remote.rows(normalize(folder), deep=False, blocks=True), LISTED_MAX + 1)
        )
    except OSError as error:
        return {"error": f"{error.filename}: {error.strerror}"}
    del usage["nodes"]
    usage.pop("damaged", None)
    return {"usage": usage, "rows": [*map(_entry, found[:LISTED_MAX])], "has_more": len(found) > LISTED_MAX}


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
