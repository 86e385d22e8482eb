"""Gets the *reference* of `object_graph`, which costs as much as importing the packages again.

So it is cached as a build is: until the files that the imports have read change, or anything that they could
have looked for and that a node would see too.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import marshal
import os
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from swarm.pools.calls import NeedsClient
from swarm.pools.early.hints import checksum
from swarm.pools.options import is_submitted, options
from swarm.pools.recording.store import home_folder, save_cached
from swarm.pools.summary import account
from swarm.state import object_graph
from swarm.state.references import new_reference

if TYPE_CHECKING:
    from swarm.adapter.files import Workspace

_CACHED_MAX: Final = 12
"""A program has two or three; that of scikit-learn takes 8 MB."""


@functools.lru_cache(maxsize=8)
def reference_of(workspace: Workspace, modules: tuple[str, ...], imported: tuple[str, ...]) -> bytes:
    """Return the graph of some modules after some imports in a new Python, for `marshal`; or NeedsClient."""
    order = list(map(str, sys.path)), modules, imported
    path = _path_for(workspace, order)
    with contextlib.suppress(OSError, EOFError, ValueError):
        data = memoryview(Path(path).read_bytes())
        if data[:4] == checksum(data[4:]):
            stamps, graph, _ = marshal.loads(data[4:])  # noqa: S302 - from our script
            if all([object_graph.stamp_of(file) == stamp for file, stamp in stamps.items()]):
                os.utime(path)
                return bytes(graph)
    try:
        written = new_reference(modules, imported)
    except ImportError as error:
        raise NeedsClient(str(error)) from None
    if path and path == _path_for(workspace, order):
        with contextlib.suppress(OSError):
            save_cached(path, checksum(written) + written, _CACHED_MAX)
    _, graph, cpu_s = marshal.loads(written)  # noqa: S302 - likewise
    account.spent_s += cpu_s
    return bytes(graph)


def _path_for(workspace: Workspace, order: object) -> str:
    """Return the file in the cache; "" on a node, whose card is spared."""
    if is_submitted():
        return ""
    # Python's own reads are stamped, so an edit of the script need not count. C code may read any other file.
    files = [
        (name, one[:4] if one.is_file and not name.endswith(".py") else one.data * (not one.is_file))
        for name, one in sorted(workspace.refresh().items())
    ]
    installed = [object_graph.stamp_of(one) for one in map(str, sys.path) if one.endswith("-packages")]
    try:
        process = sys.executable, sys.version, os.getcwd(), sorted(os.environ.items()), time.localtime()[:3]
        name = hashlib.blake2b(ascii([order, files, installed, process]).encode(), digest_size=16).hexdigest()
        return os.path.join(options.root, home_folder(options.environ), "references", name)
    except OSError:
        return ""
