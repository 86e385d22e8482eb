"""The catalog: what is installed on a client, so that a node can ask for a distribution when it is imported.

It is stored like a wheel, by its digest. The variables below are part of an environment's description.
"""

from __future__ import annotations

import contextlib
import os
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, NamedTuple

from swarm.packages.platforms import metadata_names
from swarm.wire.codec import pack, unpack_untrusted

CATALOG_VARIABLE: Final = "SWARM_CATALOG"
"""The catalog's digest in hexadecimal, a space, and its size in bytes."""
NAMED_VARIABLE: Final = "SWARM_NAMED_REQUIREMENTS"
"""Set if the user has named the requirements. The catalog then supplies only what the node lacks."""
NODE_MODULES_VARIABLE: Final = "SWARM_NODE_MODULES"
"""The top-level modules that the work imports and that the client lacks, separated by spaces."""
PLUGINS_VARIABLE: Final = "SWARM_PLUGINS"
"""The modules that an executor imports before its first function, separated by spaces."""
VARIABLES: Final = (CATALOG_VARIABLE, NAMED_VARIABLE, NODE_MODULES_VARIABLE, PLUGINS_VARIABLE)

CATALOG_TOPIC: Final = "catalog"
"""Asks the client for the bytes of a catalog: ``[node, digest]``."""
PACKAGES_TOPIC: Final = "packages"
"""Asks it for distributions: ``[node, names, versions that stay, names that arrived]``. It lists wheels."""
MODULE_TOPIC: Final = "module"
"""Asks it for a module of an editable install: ``[node, name]``. It lists archives, as wheels."""
TOPICS: Final = (CATALOG_TOPIC, PACKAGES_TOPIC, MODULE_TOPIC)
"""A session inside a task passes these on, and answers with no bytes if its own client is gone."""

LOOSE: Final = "(loose)"
"""The entry for the installed modules that no distribution lists. They travel as editable ones do."""


class Entry(NamedTuple):
    """One distribution.

    Attributes:
        modules: the top-level ones; below a name that others share, such as ``google``, dotted ones.
        files: the texts of its metadata files, by name; None for those that only come with its wheel.
        origin: "" for an index, "editable" or "url".
        listed: the top-level modules that `pkgutil` lists, and whether each is a package.
    """

    version: str
    modules: list[str]
    files: dict[str, str | None]
    origin: str
    listed: dict[str, bool]


def packed_catalog(entries: dict[str, Entry]) -> bytes:
    """Return the bytes of a catalog, given its entries by normalized name.

    No two are equal: nodes keep what has arrived for one, and a package may change without its version.
    """
    return zlib.compress(pack([{name: list(entry) for name, entry in entries.items()}, os.urandom(8)]))


def read_catalog(data: bytes) -> dict[str, Entry]:
    """Return the entries of a catalog."""
    rows: Any = unpack_untrusted(zlib.decompress(data))
    return {name: Entry(*row[: len(Entry._fields)]) for name, row in rows[0].items()}


def metadata_folders(search_path: Iterable[str]) -> list[str]:
    """Return those of the distributions on a search path, without what a package vendors and adds to it."""
    found: list[str] = []
    for entry in [one for one in map(str, search_path) if not Path(one).match("*-packages/*/*")]:
        with contextlib.suppress(OSError, ValueError):
            names = metadata_names(entry)
            found += [f"{entry or Path.cwd()}/{name}" for name in names if name.count("-") > 1]
    return found


def fingerprint(folders: Iterable[str]) -> int:
    """Return 32 bits that are equal for metadata folders with the same names and versions."""
    return zlib.crc32(ascii(sorted({folder.rpartition("/")[2] for folder in folders})).encode())


def modified_ns(path: str | Path) -> int:
    """Return when a file was changed, 0 if there is none."""
    try:
        return os.stat(path).st_mtime_ns  # noqa: PTH116 - called for thousands of files
    except (OSError, ValueError):
        return 0
