"""The files that tasks are given: the tree in the version of their job, and where its content comes from."""

from __future__ import annotations

import contextlib
import io
import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final, final

from swarm.exec.ipc.cached_files import cache_if_pack, mark_used
from swarm.exec.ipc.store_quota import check_room
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.ipc.wheels import wheel_file
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.isolation.usage import note_given
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.return_choice import file_return_for
from swarm.exec.runtime.watcher.transfers import Transfers
from swarm.wire.codec import pack, unpack_body_untrusted
from swarm.wire.executor_frames import WHEELS
from swarm.wire.facts import digest_of, digest_of_file
from swarm.workspace.cache import ContentCache
from swarm.workspace.errors import (
    ClientGone,
    ClientRefused,
    FileUnavailable,
)
from swarm.workspace.file_return import FileReturn
from swarm.workspace.gate import Gate
from swarm.workspace.inotify import FolderEvents
from swarm.workspace.manifest import WITHHELD, Entry, Header, Manifest, manifest_untrusted
from swarm.workspace.packs import LOG, manifest_in
from swarm.workspace.paths import scratch_of
from swarm.workspace.source import VERSION
from swarm.workspace.tree import Tree

if TYPE_CHECKING:
    from swarm.workspace.steps.overlay import Overlay

_LOGS_MAX: Final = 64


@final
class WorkspaceFiles:
    """See the module's text.

    Args:
        root, events: of the tree.
        store: of the node.
        variables: of the tasks' environment.

    Attributes:
        manifest, job, file_return: of the present version.
        submitted: the entries without any layer, for the graph of a script that does not work in place.
        outdated: the names for which :meth:`is_outdated` was true.
        gate: fills the tree's placeholders before they are opened.
        steps: the :attr:`overlay`, None until a step has used it.
    """

    def __init__(
        self,
        root: Path,
        events: FolderEvents,
        store: Path,
        variables: Mapping[str, str],
        transfers: Transfers,
    ) -> None:
        self.tree: Final = Tree(root, events)
        self.tree.on_fill = partial(note_given, scratch_of(root))
        self.manifest = Manifest(Header(), {}, {})
        self.file_return = FileReturn()
        self.gate = Gate(self.tree, Header(), self.file_return)
        self.job = ""
        self.submitted: dict[str, Entry] | None = None
        self.outdated: Final[dict[str, Entry]] = {}
        self.steps: Overlay | None = None
        self._events = events
        self._store = store
        self._shared = store.parent / ENVIRONMENTS
        self._variables = variables
        self._transfers = transfers
        self._digest = b""  # of the manifest
        self._first = self.manifest  # of the job, to which later versions refer
        self._first_digest = b""
        self._content: ContentCache | None = None
        self._warned = ""

    @property
    def header(self) -> Header:
        """Of the present version."""
        return self.manifest.header

    @property
    def overlay(self) -> Overlay:
        """Shows the files of a step's ancestors in the tree."""
        if self.steps is None:
            from swarm.exec.runtime.watcher.node_layers import LayerFiles  # only graphs need these
            from swarm.workspace.steps.overlay import Overlay

            folder = self._shared / f"files-layers-{self.job}"
            layers = LayerFiles(folder, self._store, partial(self._reserve, self.job, folder / "layer"))
            self.steps = Overlay(self.tree, self.manifest, self._open_layer, layers)
        return self.steps

    def module_names(self) -> set[str]:
        """Return the top-level modules that the workspace has with any of its folders in `sys.path`."""
        entries = self.manifest.entries
        paths = [
            name.removesuffix("/__init__.py") for name in entries if name.endswith((".py", ".pyc", ".so"))
        ]
        places = [path.rpartition("/") for path in paths]
        return {
            name.partition(".")[0] for folder, _, name in places if f"{folder}/__init__.py" not in entries
        }

    def load(self, job: str, ticket: bytes, first: TaskInput, manifest: TaskInput) -> list[object]:
        """Read a manifest; return the digests and sizes of the cached packs to fetch before :meth:`build`."""
        if ticket != self._transfers.ticket or not ticket:
            self._warned = ""
        self._transfers.ticket = ticket
        self.job = job
        if first.digest != self._first_digest:
            with first.open() as file:
                self._first = manifest_untrusted(manifest_in(file))
            self._first_digest = first.digest
            self._digest = b""
        if manifest.digest == first.digest:
            self.manifest = self._first
        elif manifest.digest != self._digest:
            with manifest.open() as file:
                self.manifest = manifest_untrusted(manifest_in(file), self._first.entries)
        self._digest = manifest.digest
        self.file_return = file_return_for(self._variables, self.header)
        if self.file_return.is_layer and not self.file_return.is_saved_in_place:
            self.submitted = self.manifest.entries
        self.gate = Gate(self.tree, self.header, self.file_return)
        lacking: list[object] = []
        for digest, size in self.manifest.cached.items():
            mark_used(self._store, job, digest.hex())
            try:
                os.utime(self._store / wheel_file(digest))  # eviction goes by this
            except OSError:
                lacking.append([digest, size])
        return lacking

    def is_outdated(self, name: str, original: str) -> bool:
        """Return whether a name is as submitted in the tree, but no longer on the client's disk."""
        entry = self.submitted and self.submitted.get(name)
        if _time_at(f"{self.tree.root}/{name}") == (entry.mtime_ns if entry else None) != _time_at(original):
            self.outdated[name] = Entry(0)
            return True
        return False

    def build(self, ahead: TaskInput) -> bool:
        """Bring the tree to the manifest, given the pack of the job; return whether inotify covers it."""
        project = digest_of(os.fsencode(self.header.inode)).hex()
        log = self._shared / f"files-{project}-{self.job}" / LOG
        paths = [self._store / wheel_file(digest) for digest in self.manifest.cached]
        paths += list(self._shared.glob(f"files-{project}-*/{LOG}"))[:_LOGS_MAX]
        sizes = self.manifest.cached.copy()
        packs: list[IO[bytes]] = [io.BytesIO(ahead.data or b"")]
        if ahead.path is not None:
            cache_if_pack(ahead.path, ahead.digest)
            paths.insert(0, ahead.path)
            sizes[ahead.digest] = ahead.path.stat().st_size
        for path in paths:
            with contextlib.suppress(OSError):  # then the client is asked
                packs.append(path.open("rb", buffering=0))
        if self._content is not None:
            self._content.close()
        self._content = ContentCache(
            self.manifest,
            packs,
            log,
            self._transfers.ask_client,
            partial(self._reserve, self.job, log),
            self._transfers.ask_peer,
            os.environ.get(NODE_VARIABLE, ""),
            partial(self._mend, sizes),
        )
        self.steps = None
        self.tree.update(self.manifest.entries, self._content)
        return self._events.is_complete

    def newer(self, job: str, task: int) -> bytes:
        """Return the client's answer to `VERSION`."""
        request = pack([job, task, self.header.inode, self._digest])
        try:
            return self._transfers.ask_client(VERSION, request, "the files that earlier calls wrote")
        except ClientGone:  # as for a detached actor that starts again
            return b""
        except ClientRefused as error:
            raise FileUnavailable(f"the task needs the files that earlier calls wrote, but {error}") from None

    # Where tasks are not traced

    def lock(self) -> list[str]:
        """Prepare the tree for tasks whose opens are not seen; return the names that they cannot read."""
        if not self.tree.is_locked:
            self.tree.lock()
        self._warn_of_paths()
        names = [*self.tree.placeholders.values(), *self.tree.sealed]
        return sorted(names, key=lambda name: (self.tree.entries[name].state in WITHHELD, name))

    def refuse(self, name: str, reason: str, is_of_node: bool) -> None:
        """Raise the error of a task that has tried to read one of those; see `FileUnavailable`."""
        withheld = WITHHELD.get(self.tree.entries[name].state)
        error = self.tree.content.unavailable(name, withheld or reason)
        error.is_of_node = is_of_node and not withheld
        raise error

    def why_misspelled(self, paths: list[str]) -> str:
        """Return what `Gate.why_misspelled` does."""
        return self.gate.why_misspelled(paths)

    def placeholder_among(self, inodes: list[int]) -> str:
        """Return the name of the first placeholder that has one of some inodes, else ""."""
        return next(filter(None, map(self.tree.placeholders.get, inodes)), "")

    def _warn_of_paths(self) -> None:
        """Name a file with paths of the client, where nothing is watched."""
        if (name := self.tree.content.with_paths) and name != self._warned:
            self._warned, root = name, self.header.roots.splitlines()[0]
            if not os.access(f"{root}/{name}", os.F_OK):
                text = f"{name!r} has paths in {root}, which do not exist on this node; make them relative"
                self._transfers.tell(Warning(text))

    # The node's cache

    def _mend(self, sizes: dict[bytes, int]) -> list[IO[bytes]]:
        """Have the node replace damaged packs by other nodes' copies; return all that it has then."""
        found: list[IO[bytes]] = []
        for digest, size in sizes.items():
            path = self._store / wheel_file(digest)
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                if digest_of_file(file) != digest:
                    path.unlink()
            self._transfers.ask_node(WHEELS, [[digest, size]])
            with contextlib.suppress(FileNotFoundError):  # then the client is asked
                found.append(path.open("rb", buffering=0))
        return found

    def _open_layer(self, digest: bytes, place: bytes) -> IO[bytes]:
        from swarm.exec.runtime.watcher.remote_layer import open_remote_layer  # only graphs need it

        copy = self._shared / f"files-{digest.hex()}-{self.job}" / "layer"
        size = unpack_body_untrusted(place).take_int()
        fetch = partial(self._transfers.fetch_range, place)
        return open_remote_layer(copy, size, fetch, partial(self._reserve, self.job, copy))

    def _reserve(self, job: str, log: Path, size: int, more: int) -> None:
        mark_used(self._store, job, log.parent.name)
        check_room(self._store, more)
        with os.fdopen(
            os.open(log.parent.with_suffix(".lock"), os.O_WRONLY | os.O_CREAT, 0o600), "wb"
        ) as file:
            file.write(b"%d" % (size + more))  # by which it is counted, and evicted


def _time_at(path: str) -> int | None:
    with contextlib.suppress(OSError):
        return os.lstat(path).st_mtime_ns
    return None
