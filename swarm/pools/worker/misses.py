"""Asks the client whether it has what a chunk has looked for in vain on its node.

The workspace's watcher reports those paths for Python, C libraries and child processes alike.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from typing import Final

from swarm.adapter.workers import ask_client, take_misses
from swarm.pools.calls import NeedsClient
from swarm.pools.worker.guard import INSTALLED

TOPIC: Final = "pool paths"


@contextlib.contextmanager
def checking_misses(root: str, client_root: bytes, own_temporary: set[str]) -> Iterator[None]:
    """Raise NeedsClient if the block has missed a file that the client has, or made one outside `root`."""
    libraries = [f"{one}/" for one in sys.path if one and not one.startswith(root)]
    skipped = ("/dev/", "/proc/", "/sys/", *libraries)
    take_misses(skipped)
    yield
    paths, node_home = take_misses(skipped)
    own = tuple(own_temporary)
    places = {one for path in paths if not path.startswith(own) for one in _places(path, root, node_home)}
    if places:
        question = json.dumps([os.fsdecode(client_root), sorted(places)]).encode()
        if reason := ask_client(TOPIC, question, "a look at its files"):
            raise NeedsClient(os.fsdecode(reason))


def _places(path: str, root: str, node_home: str) -> Iterator[tuple[str, str]]:
    """Yield what a path of this node may mean on the client, as a kind of base and a path from there."""
    (folder, name), home, temporary = (
        os.path.split(path),
        os.path.expanduser("~/"),
        f"{tempfile.gettempdir()}/",
    )
    anchor = folder
    while not os.path.lexists(anchor):
        anchor = os.path.dirname(anchor)
    if path.startswith(f"{root}/"):
        yield "root", os.path.relpath(path, root)
    elif path.startswith(temporary):
        yield "temporary", path.removeprefix(temporary)
    elif folder in os.get_exec_path():
        yield from [("program", name)] * ("." not in name and not shutil.which(name))
    elif not path.endswith(".py"):  # as a traceback looks for
        is_installed = path.startswith((*INSTALLED, f"{sys.prefix}/", f"{sys.base_prefix}/", f"{home}."))
        is_of_user = not is_installed and not path.startswith(f"{node_home}/")
        if os.path.lexists(path) and (is_of_user or folder == os.path.dirname(root)):
            raise NeedsClient(f"it writes {name!r} outside the workspace")
        if root.startswith(f"{anchor}/"):
            yield "root", os.path.relpath(path, root)
        if path.startswith(home) and not is_installed:
            yield "home", path.removeprefix(home)
        if is_of_user:
            yield "root", path


def answer(question: bytes) -> bytes:
    """On the client: return why the pool needs this computer, b"" if it has none of the places either."""
    root, places = json.loads(question)
    bases = {"root": root, "home": os.path.expanduser("~"), "temporary": tempfile.gettempdir()}
    for kind, name in places:
        if kind == "program":
            if shutil.which(name):
                return os.fsencode(f"a node lacks the program {name!r}")
        elif os.path.lexists(path := os.path.normpath(os.path.join(bases[kind], name))):
            if path.startswith(root + os.sep):
                return os.fsencode(f"it uses {name!r}, which is hidden; to send it, add --with {name}")
            if not (root + os.sep).startswith(path + os.sep):
                return os.fsencode(f"it uses {path!r}, which is outside the workspace")
    return b""
