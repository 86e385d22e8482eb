"""The catalog of this computer's packages (`swarm.packages.catalog`), kept up to date and cached on disk."""

from __future__ import annotations

import contextlib
import os
import shutil
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Final, final

from swarm.core.errors import ConfigError
from swarm.home.directory import default_home
from swarm.packages.active import active
from swarm.packages.catalog import fingerprint, metadata_folders, modified_ns
from swarm.version import __version__
from swarm.wire.facts import digest_of

_CACHED_MAX: Final = 32


@final
class Installation:
    """Notices `pip install`.

    Attributes:
        fingerprint: as nodes tell theirs; as of the last :meth:`stamp`.
    """

    def __init__(self) -> None:
        self.fingerprint = 0
        self._listed: dict[tuple[str, int], list[tuple[str, int]]] = {}
        self._stamp = ""

    def stamp(self) -> str:
        """Return a text that changes whenever a distribution is installed or removed."""
        keys = [(entry, modified_ns(entry or ".")) for entry in dict.fromkeys(active().path)]
        if keys != list(known := self._listed):
            listed = {key: known[key] if key in known else _stamps_in(key[0]) for key in keys}
            found = [one for stamps in listed.values() for one in stamps]
            self.fingerprint = fingerprint([folder for folder, _ in found if folder.endswith("-info")])
            self._stamp, self._listed = digest_of(ascii([__version__, found]).encode()).hex(), listed
        return self._stamp


@final
class Catalog:
    """The catalog for a stamp of the `Installation`. It works without the cache, only more slowly.

    Attributes:
        data: its bytes.
        digest: of those.
        folder: of the cached catalog; other files in it are removed with it.
    """

    def __init__(self, stamp: str) -> None:
        self.folder = Path(os.devnull, "catalogs", stamp)
        with contextlib.suppress(ConfigError):  # the user has no home
            self.folder = default_home() / "catalogs" / stamp
        self.data: Final = self._cached() or self._made()
        self.digest: Final = digest_of(self.data)

    def note_sent(self, places: Iterable[Path]) -> None:
        """Take the files and folders of packages that nodes keep for this catalog: an edit outdates it."""
        with contextlib.suppress(OSError), (self.folder / "sent").open("ab") as file:
            file.write(b"".join([os.fsencode(place) + b"\0" for place in places]))

    def _cached(self) -> bytes:
        with contextlib.suppress(OSError):
            data, made_ns = (self.folder / "catalog").read_bytes(), modified_ns(f"{self.folder}/catalog")
            sent = filter(None, set(os.fsdecode((self.folder / "sent").read_bytes()).split("\0")))
            if data[:16] == digest_of(data[16:])[:16] and not any([_is_edited(one, made_ns) for one in sent]):
                os.utime(self.folder)
                return data[16:]
        return b""

    def _made(self) -> bytes:
        """Of commands that make one at once, all take the first: another counts as a change of packages."""
        shutil.rmtree(self.folder, ignore_errors=True)
        from swarm.client.inference.entries import catalog_of  # it reads every list of files
        from swarm.packages.installed import installed_here

        data, draft = catalog_of(installed_here()), self.folder.with_name(os.urandom(8).hex())
        with contextlib.suppress(OSError):
            for folder in sorted(map(str, self.folder.parent.glob("*")), key=modified_ns)[:-_CACHED_MAX]:
                shutil.rmtree(folder, ignore_errors=True)
            self.folder.parents[1].mkdir(0o700, parents=True, exist_ok=True)
            draft.mkdir(parents=True)
            (draft / "sent").touch()
            (draft / "catalog").write_bytes(digest_of(data)[:16] + data)
            draft.rename(self.folder)
        shutil.rmtree(draft, ignore_errors=True)
        return self._cached() or data


def _stamps_in(entry: str) -> list[tuple[str, int]]:
    found = [(folder, modified_ns(folder)) for folder in metadata_folders([entry])]
    with contextlib.suppress(OSError):  # a module may be copied there without any metadata
        names = {one.name for one in os.scandir(entry)} if str(entry).endswith("-packages") else set()
        found += [(name, 0) for name in sorted(names - {"__pycache__"}) if not name.endswith("-info")]
    return found


def _is_edited(place: str, since_ns: int) -> bool:
    files = [
        f"{folder}/{name}"
        for folder, _, names in os.walk(place)
        for name in names
        if not folder.endswith("__pycache__")
    ]
    return since_ns < max(map(modified_ns, files or [place])) <= time.time_ns()
