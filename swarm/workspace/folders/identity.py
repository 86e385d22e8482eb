"""Tells whether a node sees the very folder of the client, and not another one at the same path."""

from __future__ import annotations

import contextlib
import functools
import os
import socket
from pathlib import Path
from typing import Final

from swarm.trees.layout import Layout
from swarm.trees.mounts import file_system_of
from swarm.wire.facts import digest_of

_NETWORK_DISKS: Final = ("nfs", "cifs", "smb", "9p", "virtiofs", "ceph", "lustre", "gpfs", "beegfs", "fuse.")


def identity_of(folder: Path | str) -> str:
    """Return the inode and disk of a folder, "" if it is absent. Cards of one image have the same inodes."""
    try:
        status = os.stat(folder)
    except OSError:
        return ""
    return f"{status.st_ino} {status.st_dev} {_machine()}"


def is_same(folder: str, identity: str) -> bool:
    """Return whether this node can read a folder that has the client's :func:`identity_of`, or its inode."""
    own = identity_of(folder)
    inode = own.partition(" ")[0]
    if identity in (own, inode) or (identity.partition(" ")[0] == inode and is_on_network(folder)):
        with contextlib.suppress(OSError):
            os.close(os.open(folder, os.O_RDONLY))  # a sandbox hides it only from this
            return True
    return False


def shared_places(layout: Layout) -> list[str]:
    """Return the paths of the added folders if this node may use all of them directly, else none."""
    pairs = {layout.top + name: one for name, one in zip(layout.places, layout.inodes, strict=False) if one}
    return list(pairs) if all([is_same(*pair) for pair in pairs.items()]) else []


def shares_home(layout: Layout, inode: str) -> bool:
    """Return whether this node has the client's home. Where that is unknown, the project's `inode` tells."""
    if layout.home_identity:
        return is_same(layout.home, layout.home_identity)
    return is_same(layout.top + layout.project, inode)


def is_on_network(path: str) -> bool:
    """Return whether Linux has mounted a path from another computer."""
    return file_system_of(path).startswith(_NETWORK_DISKS)


@functools.cache
def _machine() -> str:
    name = os.fsencode(socket.gethostname())
    with contextlib.suppress(OSError):
        name += Path("/etc/machine-id").read_bytes()
    return digest_of(name).hex()[:16]
