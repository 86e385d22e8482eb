"""Where the client keeps wheels, and what a node needs to download those that the client cannot."""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from swarm.client.packages.requirements import SIZE_MAX, Requirements
from swarm.core.errors import ConfigError
from swarm.home.directory import default_home
from swarm.serialization.folders.archives import packed_files


def cache_folder(spare: Path) -> Path:
    """Return where this computer keeps wheels; a folder in `spare` if it has no home to write to."""
    with contextlib.suppress(OSError, ConfigError):
        default_home().mkdir(0o700, parents=True, exist_ok=True)
        if os.access(default_home(), os.W_OK):
            return default_home() / "wheels"
    return spare / "wheels"


def platforms_of(nodes: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return the platforms of the nodes that run tasks; lost nodes count, since they may come back."""
    facts = [[row.get(key) for key in ("python", "platform", "arch")] for row in nodes if row.get("slots")]
    return sorted({"-".join(map(str, told)) for told in facts if all(told)})


def local_archive(requirements: Requirements) -> bytes:
    """Return an archive of all local packages, for a node to choose from.

    Raises:
        ConfigError: they are too large, or cannot be read.
    """
    try:
        if sum([path.stat().st_size for path in requirements.links]) > SIZE_MAX:
            raise ConfigError(
                f"pip cannot resolve the requirements on this computer, and the folders of --find-links have "
                f"more than {SIZE_MAX >> 20} MiB to send; name a folder with only the wheels that are needed"
            )
        with tempfile.TemporaryDirectory(prefix="swarm-pip-") as scratch:
            named = written(requirements, Path(scratch))
            return packed_files({path.name: path for path in [*requirements.links, *named]}.items())
    except OSError as error:
        raise ConfigError(f"cannot read the wheels of the requirements: {error}") from None


def written(requirements: Requirements, folder: Path) -> list[Path]:
    """Write the files of requirements into a folder, and return them."""
    for name, data in requirements.files.items():
        (folder / name).write_bytes(data)
    return [folder / name for name in requirements.files]
