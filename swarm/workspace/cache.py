"""Where a node finds content: in packs that were sent ahead, in what it fetched, at a peer or the client."""

from __future__ import annotations

import bisect
import contextlib
import fcntl
import io
import os
import shlex
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import IO, Any, Final, final

from swarm.trees.layout import is_within
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import digest_of_file
from swarm.workspace.errors import CHANGED, ClientGone, ClientRefused, FileUnavailable
from swarm.workspace.folders.identity import is_same
from swarm.workspace.manifest import AHEAD, ON_DEMAND, WITHHELD, Entry, Manifest
from swarm.workspace.packs import CHUNK_BYTES_MAX, MAGIC, Pack, chunks_in
from swarm.workspace.source import CHUNKS, RECIPES

_BATCH_BYTES: Final = 2 * 1024 * 1024
_BATCH_CHUNKS: Final = 48
_SMALL_BYTES: Final = 64 * 1024
_FILE_COST_BYTES: Final = 256
_ROUND_TRIP_BYTES: Final = 16 * 1024
"""What Wi-Fi carries in the time of one request."""
_MISSES_MIN: Final = 16


@final
class ContentCache:
    """The content of one version of a workspace. Every chunk is checked against its digest when it is read.

    Args:
        manifest: that version.
        packs: open packs, which it closes.
        log: the pack to which the job's executors on this node add what they fetch.
        ask: returns the client's answer, given a topic, a payload, and the name of the file.
        reserve: is told the size of the log and by how much it will grow; raises OSError if it may not.
        ask_peer: returns the records to which the client has pointed, b"" if they do not come.
        node: the name of this one.
        mend: returns whole copies of the packs that are damaged, as far as other nodes have them.

    Attributes:
        with_paths: the first file that was read and has absolute paths into the client's folder, else "".
        originals: what precedes a name in the client's own path, if this node sees those very files; else "".
            What is withheld is read there, and enters no pack.
    """

    def __init__(
        self,
        manifest: Manifest,
        packs: list[IO[bytes]],
        log: Path,
        ask: Callable[[str, bytes, str], bytes],
        reserve: Callable[[int, int], object],
        ask_peer: Callable[..., bytes],
        node: str,
        mend: Callable[[], list[IO[bytes]]] = list,
    ) -> None:
        self._mend = mend
        self._ask_peer, self._uses_peers, self._node = ask_peer, True, node
        self._manifest, self._log_path, self._ask, self._reserve = manifest, log, ask, reserve
        self._packs = [Pack(io.BytesIO()), *map(Pack, packs)]  # the first is the latest reply
        self.with_paths = ""
        header = manifest.header
        top = header.layout.top or header.roots.partition("\n")[0] + "/"
        self.originals: Final = top if is_same(top + header.layout.project, header.inode) else ""
        self._roots = [os.fsencode(f"{root}/") for root in manifest.header.roots.splitlines()]
        self._log: Pack | None = None
        self._recipes: dict[str, bytes | str] = {}
        self._small: dict[str, list[str]] | None = None
        self._miss_count = self._credit_bytes = 0

    def close(self) -> None:
        """Close the packs."""
        for one in self._packs:
            one.file.close()

    def unavailable(self, name: str, reason: str) -> FileUnavailable:
        """Return the error for a file that the user has to send."""
        top, cure = self.cure(name)
        shown = self._manifest.header.layout.shown(name)
        error = FileUnavailable(f"the task needs {shown!r}, which was not sent ({reason}); {cure}")
        error.name, error.reason = name, reason
        if reason in WITHHELD.values():
            error.lack = f"work that needs {top!r} ({reason}) runs on this computer; {cure}"
        return error

    def cure(self, name: str) -> tuple[str, str]:
        """Return what to send for a file and for those that stay on the client with it, and how."""
        from swarm.workspace.folders.advice import entry_to_send  # few tasks need it

        layout = self._manifest.header.layout
        place = min([one for one in layout.places if is_within(name, one)], key=len, default="")
        floor = place.rpartition("/")[0] if place else layout.project
        if is_within(
            layout.project, place
        ):  # it is the project, or lies around the folder in which work starts
            floor = layout.project if is_within(name, layout.project) else place
        top = layout.shown(entry_to_send(self._manifest.entries, name, floor))
        return top, self._manifest.header.cure.replace("{}", shlex.quote(top)).replace("{!r}", repr(top))

    def recipe(self, name: str) -> bytes:
        """Return the recipe of a file; raises FileUnavailable."""
        entry = self._manifest.entries[name]
        if entry.state in WITHHELD:
            with self._open_original(name) as file:
                return digest_of_file(file)
        if entry.data:
            return entry.data
        if name not in self._recipes:
            self.prefetch([name, *self._read_ahead(name)])
        elif entry.size <= _SMALL_BYTES:
            self._credit_bytes += 2 * (entry.size + _FILE_COST_BYTES)
        if isinstance(recipe := self._recipes[name], str):
            raise self.unavailable(name, recipe)
        return recipe

    def read(self, name: str, recipe: bytes) -> Iterator[bytes]:
        """Yield the content of a file; raises FileUnavailable."""
        if self._manifest.entries[name].state in WITHHELD:
            with self._open_original(name) as file:
                yield from iter(partial(file.read, _BATCH_BYTES), b"")
        else:
            yield from self.scanned(name, self._chunks(name, chunks_in(recipe)))

    def _open_original(self, name: str) -> IO[bytes]:
        entry = self._manifest.entries[name]
        with contextlib.suppress(OSError):
            if self.originals:
                status = os.stat(self.originals + name)
                if (status.st_size, status.st_mtime_ns) != (entry.size, entry.mtime_ns):
                    raise self.unavailable(name, CHANGED)
                return open(self.originals + name, "rb")
        raise self.unavailable(name, WITHHELD[entry.state])

    def scanned(self, name: str, pieces: Iterator[bytes]) -> Iterator[bytes]:
        """Yield the pieces of a file, and set `with_paths`."""
        for piece in pieces:
            if not self.with_paths and any([root in piece for root in self._roots]):
                self.with_paths = name
            yield piece

    def _chunks(self, name: str, digests: list[bytes]) -> Iterator[bytes]:
        for at, digest in enumerate(digests):
            if (chunk := self._find(digest)) is None:
                self._fetch(digests[at : at + _BATCH_CHUNKS], name)
                if (chunk := self._find(digest)) is None:
                    raise self.unavailable(name, CHANGED)
            yield chunk

    def prefetch(self, names: list[str]) -> None:
        """Get the recipes of some files, and the content of the small ones; raises FileUnavailable."""
        entries = self._manifest.entries
        if unknown := [name for name in names if not entries[name].data and name not in self._recipes]:
            rows = [[os.fsencode(name), *entries[name][1:4]] for name in unknown]
            recipes: Any = unpack_untrusted(
                self._request(RECIPES, pack([self._manifest.header.inode, rows]), unknown[0])
            )
            self._recipes.update(zip(unknown, recipes, strict=True))
        batch: list[bytes] = []
        size = 0
        for name in names:
            recipe = entries[name].data or self._recipes[name]
            if isinstance(recipe, bytes) and entries[name].size <= CHUNK_BYTES_MAX:
                batch += chunks_in(recipe)
                size += entries[name].size
            if size >= _BATCH_BYTES or name == names[-1]:
                self._fetch(batch, names[0])
                batch, size = [], 0

    def _read_ahead(self, name: str) -> list[str]:
        """Return the next small files of the same kind. Each miss, and each hit among them, allows more."""
        entries, project = self._manifest.entries, f"{self._manifest.header.layout.project}/".lstrip("/")
        if not name.startswith(project):  # of an added folder, only what is opened leaves the client
            return []
        self._miss_count += _is_small(entries[name])
        if self._miss_count < _MISSES_MIN or not _is_small(entries[name]):
            return []
        if self._small is None:
            self._small = {}
            for other in sorted(entries):
                if _is_small(entries[other]) and other.startswith(project):
                    self._small.setdefault(_suffix(other), []).append(other)
        self._credit_bytes = min(self._credit_bytes + _ROUND_TRIP_BYTES, _BATCH_BYTES)
        waiting, chosen = self._small[_suffix(name)], []
        at = bisect.bisect_left(waiting, name)
        while waiting and self._credit_bytes > 0:
            other = waiting.pop(min(at, len(waiting) - 1))
            if other != name and other not in self._recipes:
                chosen.append(other)
                self._credit_bytes -= entries[other].size + _FILE_COST_BYTES
        return chosen

    def _find(self, digest: bytes) -> bytes | None:
        return next(filter(None, (one.read(digest) for one in self._packs)), None)

    def _lacking(self, digests: list[bytes]) -> list[bytes]:
        kept = self._packs[1:]
        return [key for key in dict.fromkeys(digests) if not any([key in one.places for one in kept])]

    def _fetch(self, digests: list[bytes], name: str) -> None:
        if self._manifest.entries[name].state == AHEAD and self._lacking(digests):
            mend, self._mend = self._mend, list  # it reads all packs, so once is enough
            self._packs += map(Pack, mend())
        if not self._lacking(digests):
            return
        if self._log is None:
            self._log_path.parent.mkdir(parents=True, exist_ok=True)
            self._log = Pack(self._log_path.open("a+b", buffering=0))
            self._packs.append(self._log)
        log = self._log
        fcntl.flock(log.file, fcntl.LOCK_EX)  # another executor may be fetching the same
        try:
            log.refresh()
            self._find(digests[0])  # which forgets a damaged copy
            if lacking := self._lacking(digests):
                records = self._records(lacking, f"{self._log_path.parent.name}.{log.end}", name)
                self._packs[0] = Pack(io.BytesIO(MAGIC + records))
                with contextlib.suppress(OSError):  # a full disk may still have room for the task's copy
                    self._reserve(log.end, len(records))
                    log.file.truncate(log.end)
                    log.file.write(records)
                    log.refresh()
        finally:
            fcntl.flock(log.file, fcntl.LOCK_UN)

    def _records(self, digests: list[bytes], place: str, name: str) -> bytes:
        request = pack([b"".join(digests), self._node, place, self._uses_peers])
        answer: Any = unpack_untrusted(self._request(CHUNKS, request, name))
        if isinstance(answer, bytes):
            return answer
        records = self._ask_peer(*answer)
        self._uses_peers = all(map(Pack(io.BytesIO(MAGIC + records)).read, digests))
        return records if self._uses_peers else self._records(digests, place, name)

    def _request(self, topic: str, payload: bytes, name: str) -> bytes:
        try:
            return self._ask(topic, payload, name)
        except (ClientGone, ClientRefused) as error:
            raise self.unavailable(name, str(error)) from None


def _is_small(entry: Entry) -> bool:
    return entry.state == ON_DEMAND and 0 < entry.size <= _SMALL_BYTES


def _suffix(name: str) -> str:
    return os.path.splitext(name)[1]
