"""The wheels of requirements as one archive, for meshes with a release before 0.4."""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from swarm.client.packages.requirements import SIZE_MAX, Requirements
from swarm.core.errors import ConfigError
from swarm.home.directory import default_home
from swarm.packages.pip import PipFailed
from swarm.packages.resolver import download_wheels
from swarm.packages.sources import INDEX_VARIABLES
from swarm.packages.wheel_cache import trim_cache
from swarm.serialization.folders.archives import packed_files
from swarm.wire.facts import digest_of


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


def downloaded(requirements: Requirements, platforms: Sequence[str]) -> Path | None:
    """Return the archive of the wheels for some platforms, None if this computer cannot get them."""
    about = [requirements.lines, platforms, [os.environ.get(name) for name in INDEX_VARIABLES]]
    try:
        cache = default_home() / "wheels"
        whole = cache / f"{digest_of(repr(about).encode()).hex()}.zip"
        partial = whole.with_suffix(".partial")  # some platform lacks wheels, so pip is asked again
        if not whole.exists():
            with contextlib.suppress(PipFailed):
                data, is_whole = _download(requirements, platforms)
                _store(whole if is_whole else partial, data)
        return whole if whole.exists() else partial if partial.exists() else None
    except (OSError, ConfigError):  # no home, or no room in it
        return None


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


def _download(requirements: Requirements, platforms: Sequence[str]) -> tuple[bytes, bool]:
    with tempfile.TemporaryDirectory(prefix="swarm-pip-") as scratch:
        given, wheels = Path(scratch, "given"), Path(scratch, "wheels")
        given.mkdir()
        wheels.mkdir()
        named = written(requirements, given)
        links = list(dict.fromkeys([path.parent for path in requirements.links]))
        is_whole = download_wheels(requirements.lines, platforms, given, links, wheels)
        return packed_files({path.name: path for path in [*wheels.iterdir(), *named]}.items()), is_whole


def written(requirements: Requirements, folder: Path) -> list[Path]:
    """Write the files of requirements into a folder, and return them."""
    for name, data in requirements.files.items():
        (folder / name).write_bytes(data)
    return [folder / name for name in requirements.files]


def _store(path: Path, data: bytes) -> None:
    """Write an archive into the cache, after removing the oldest ones if it is too large."""
    path.parent.parent.mkdir(0o700, parents=True, exist_ok=True)
    path.parent.mkdir(exist_ok=True)
    trim_cache(path.parent, {path})
    if not path.exists() or path.read_bytes() != data:  # another process may be sending it
        draft = path.with_suffix(f".{os.urandom(4).hex()}")
        draft.write_bytes(data)
        draft.replace(path)
