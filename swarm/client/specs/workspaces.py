"""The workspaces of a session's jobs: their inputs, the answers to nodes, and what functions write."""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final
from weakref import WeakKeyDictionary

from swarm.client.console.stderr import say_line
from swarm.client.specs.allowed_misses import may_miss, refuse_faults
from swarm.client.specs.held_writes import HeldWrites, holder
from swarm.client.specs.incoming_writes import IncomingWrites
from swarm.client.specs.parts import Data
from swarm.client.specs.source_files import SourceFile
from swarm.core.errors import ConfigError, StorageError, SwarmError
from swarm.exec.ipc.missed_files import advice_for, misses_in
from swarm.exec.ipc.wheels import wheel_file
from swarm.home.directory import default_home, known_home
from swarm.results.sources import Doubt, SaveRules, Source, Turn
from swarm.results.staging import Staged, why_not_saved
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import Failure, digest_of
from swarm.wire.messages import ENCODING_RAW, ERROR_RESULT, ERROR_TASK, INLINE_SIZE_MAX
from swarm.workspace.findings import DIFFERENT, TOLERATED, Finding
from swarm.workspace.folders.added import is_above
from swarm.workspace.folders.library_files import LibraryFiles
from swarm.workspace.manifest import AHEAD, Entry, Manifest
from swarm.workspace.packs import chunks_in, pack_start, record_of, split_digests
from swarm.workspace.project import Workspace
from swarm.workspace.source import CHUNKS, CONFIRM, EXISTING, MISSED, RECIPES, VERSION, WRITES

if TYPE_CHECKING:
    from swarm.results.saver import Saver

_FROM_PEER_BYTES_MIN: Final = 256 * 1024
"""Less is not worth another connection."""
_PACKS_MAX: Final = 16
"""Of one folder, whose chunks this computer remembers."""
_USEFUL_SHARE: Final = 0.25
"""Of an earlier pack's chunks that a job must need, since a node that lacks the pack fetches all of it."""
_IN_ORDERS_BYTES_MAX: Final = 256
_OF_NODES: Final = ("ImportError", "ModuleNotFoundError", "MemoryError")


def for_many_tasks(data: Data) -> Data:
    """Return a pack or manifest padded so that it reaches a node once, and not in the order of each task."""
    if _IN_ORDERS_BYTES_MAX < data.size <= INLINE_SIZE_MAX:
        return Data(data.read().ljust(INLINE_SIZE_MAX + 1, b"\0"), ENCODING_RAW, data.name)
    return data


class _Awaited(NamedTuple):
    """The arguments of `SessionFiles.expect`, and the `time.time` of that."""

    workspace: Workspace
    future: object
    sources: list[int]
    version: Manifest | None
    given_at: float


@final
class SessionFiles:
    """Serves the workspaces of one session; safe in any thread.

    Args:
        handlers: of its desk.
        held_packs: returns the names of the cached objects that the mesh can be relied on for.
        peers: returns the session's `Peer` for each present node.
        local_nodes: returns the ids of those on this host.
    """

    def __init__(
        self,
        handlers: dict[str, Callable[[bytes], bytes]],
        held_packs: Callable[[], Collection[str]],
        peers: Callable[[], list[Any]] = list,
        local_nodes: Callable[[], list[bytes]] = list,
    ) -> None:
        handlers.update({RECIPES: self._recipes, CHUNKS: self._chunks, WRITES: self._take_writes})
        handlers[MISSED] = self._missed
        handlers.update(LibraryFiles().handlers())
        handlers.update({VERSION: self._version, EXISTING: self._existing, CONFIRM: self._confirm})
        self._holders_of_writes: dict[tuple[str, int], HeldWrites] = {}
        self._held_packs, self._peers, self._local_nodes = held_packs, peers, local_nodes
        self._holders: dict[bytes, tuple[str, str, int]] = {}  # node, place and size, by digest of a request
        self._packs: WeakKeyDictionary[Workspace, dict[object, Data]] = WeakKeyDictionary()
        self._savers: dict[Workspace, Saver] = {}
        self._awaited: dict[tuple[str, int], _Awaited] = {}
        self._arrived: dict[tuple[str, int], dict[tuple[int, str, bool, int], IncomingWrites]] = {}
        self._unsaved: dict[tuple[str, int], Exception] = {}  # tasks that only the mesh takes for done
        self._is_open: dict[str, bool] = {}  # by job of this session
        self._written: dict[Workspace, set[str]] = {}
        self._merged_last: dict[tuple[str, int], tuple[int, str, bool, int]] = {}
        self._merging = threading.Condition()
        self._lock, self._reading = threading.Lock(), threading.Lock()

    def pack_of(
        self, workspace: Workspace, entries: dict[str, Entry], is_lasting: bool
    ) -> tuple[Data, dict[bytes, int]]:
        """Return the pack for a job, and the sizes by digest of earlier ones that have the rest.

        Work that `is_lasting` gets everything as its own input, since nobody repairs a cache.
        """
        ahead = [one.data for one in entries.values() if one.state == AHEAD and one.size]
        wanted = dict.fromkeys([digest for recipe in ahead for digest in chunks_in(recipe)])
        cached: dict[bytes, int] = {}
        held: Collection[str] | None = None
        for index in [] if is_lasting or not wanted else _indexes_of(workspace):
            with contextlib.suppress(OSError, ValueError, SwarmError):
                digest, chunks = bytes.fromhex(index.stem), set(split_digests(index.read_bytes()))
                if len(chunks & wanted.keys()) > _USEFUL_SHARE * len(chunks):
                    held = self._held_packs() if held is None else held
                    if wheel_file(digest) in held:
                        cached[digest] = int(index.suffix[1:])
                        wanted = {key: None for key in wanted if key not in chunks}
                        index.touch()
        start = pack_start(Manifest(workspace.header, entries, cached).packed())
        with self._lock:
            packs, key = self._packs.setdefault(workspace, {}), digest_of(start)
            if key not in packs:
                packs[key] = _written_pack(workspace, start, list(wanted))
            return packs[key], cached

    def serve(self, workspace: Workspace) -> None:
        """Answer for a workspace while it lives, although an earlier session has sent its manifest."""
        with self._lock:
            self._packs.setdefault(workspace, {})

    def expect(
        self,
        job: str,
        task: int,
        workspace: Workspace,
        future: object,
        sources: list[int],
        version: Manifest | None,
    ) -> None:
        """Await the writes of a call, given the tasks that it depends on and, if there are any, its manifest.

        Its future is held, or the mesh would not tell how it has ended.
        """
        self._awaited[job, task] = _Awaited(workspace, future, sources, version, time.time())
        if (held := holder.get()) is not None:
            self._holders_of_writes[job, task] = held
        self._is_open.setdefault(job, True)

    def on_ended(
        self, job: str, task: int, attempt: int, node: str, failure: Failure | None, label: str
    ) -> Exception | None:
        """Commit the writes of a task's accepted attempt, and discard those of all others.

        A call that has failed leaves its files only if its own code has raised the error.

        Returns:
            Why the files of a call that has returned, or of one that it depends on, are not saved.
        """
        is_done = failure is None
        with self._merging:
            awaited, arrived = self._awaited.pop((job, task), None), self._arrived.pop((job, task), {})
            held = self._holders_of_writes.pop((job, task), None)
            if awaited is None or not (arrived or self._unsaved):
                return self._unsaved.get((job, task))
            # A new leader knows the node of a result, and only the number of the task's last attempt.
            own = [one for one in arrived if not one[3] and (one[0] == attempt or one[1] == node)]
            own.sort(key=lambda one: (one[1] == node, one[0] == attempt, one))
            error = self._unsaved_among(job, awaited.sources)
            try:
                if not is_done and own and own[-1][2] and arrived[own[-1]].error:
                    return arrived[own[-1]].error
                if error is None and (fitting := [one for one in own if one[2] == is_done]):
                    if held is None and (failure is None or _is_own(failure)):
                        staged, turn = arrived[fitting[-1]].whole(), Turn(job, task)
                        doubt = self._doubt(staged, awaited.workspace, job, "" if is_done else node)
                        source = Source(staged, label, f"{job}.{task}", turn, awaited.given_at, doubt=doubt)
                        self._commit(awaited.workspace, source)
                    elif held is not None and is_done and not held.is_discarded:
                        held.hold(arrived[fitting[-1]].whole())
                        del arrived[fitting[-1]]
            except Exception as raised:
                error = raised
                if not is_done:  # the task's own error matters more
                    say_line(f"task {label!r}: {why_not_saved(error)}")
            finally:
                for incoming in arrived.values():
                    incoming.discard()
                self._merging.notify_all()
            if error is not None and is_done:
                self._unsaved[job, task] = error
            return error if is_done else None

    def on_job_ended(self, job: str) -> None:
        """Discard what the tasks of a job have staged, since no result of theirs will be accepted."""
        with self._merging:
            self._is_open[job] = False
            for key in [key for key in self._arrived if key[0] == job]:
                for incoming in self._arrived.pop(key).values():
                    incoming.discard()
            self._merging.notify_all()

    def _unsaved_among(self, job: str, tasks: list[int]) -> Exception | None:
        return next((self._unsaved[job, one] for one in tasks if (job, one) in self._unsaved), None)

    def _commit(self, workspace: Workspace, source: Source) -> None:
        from swarm.results.saver import Saver  # it loads SQLite

        if workspace not in self._savers:
            rules = SaveRules(before_change=workspace.preserve, reports_updates=True)
            self._savers[workspace] = Saver(workspace.top, say_line, rules, known_home())
        saver, staged = self._savers[workspace], source.staged
        workspace.has_edits |= bool(staged.originals)
        saved = saver.save([source])
        workspace.note_returned([file.name for file in saved if not file.is_beside])
        names = [*[entry.name for entry in staged.entries()], *staged.originals]
        self._written.setdefault(workspace, set()).update(map(workspace.header.layout.own_name, names))
        refuse_faults(saver.take_faults())

    def _doubt(self, staged: Staged, workspace: Workspace, job: str, failed_on: str = "") -> Doubt | None:
        """Return why the files that a call displaces are kept, given any node on which it has failed."""
        from swarm.results.doubts import standing_doubt

        if failed_on and not self._is_local(failed_on):  # any error may come from a difference of that node
            return Doubt(f"has failed on {failed_on}", workspace.root, job)
        return standing_doubt(staged.doubts, workspace.root, job)

    def _is_local(self, node: str) -> bool:
        return any([peer.name == node and peer.node in self._local_nodes() for peer in self._peers()])

    def _take_writes(self, payload: bytes) -> bytes:
        fields: Any = unpack_untrusted(payload)
        job, task, attempt, node, is_done, call, offset, size, piece = fields
        key, run = (job, task), (attempt, node, is_done, call)
        with self._merging:
            held = self._holders_of_writes.get(key)
            if (workspace := self._workspace_for(key, run)) is None or (held and held.is_discarded):
                return b""
            apart = [workspace.source.folder.parent, default_home(), workspace.root.parent] if held else []
            arrived = self._arrived.setdefault(key, {})
            if run in arrived and not offset and arrived[run].is_restarted_by(piece):
                arrived.pop(run).discard()
            incoming = arrived[run] = arrived.get(run) or IncomingWrites(workspace.top, apart)
        incoming.feed(offset, size, piece)
        try:
            if incoming.error is not None:
                raise incoming.error
            # No completion follows the call of an actor, nor a task that another task has submitted.
            if offset + len(piece) >= size and (call or job not in self._is_open):
                with self._merging, incoming.staged.area:
                    arrived.pop(run, None)
                    if not arrived:
                        self._arrived.pop(key, None)
                    if self._workspace_for(key, run) is not None:
                        doubt = self._doubt(staged := incoming.whole(), workspace, job)
                        self._commit(workspace, Source(staged, job, f"{key}{run}", doubt=doubt))
                        self._merged_last[key] = run
        except (OSError, ValueError) as error:
            raise StorageError(why_not_saved(error)) from None
        return b""

    def _workspace_for(self, key: tuple[str, int], run: tuple[int, str, bool, int]) -> Workspace | None:
        """Return where an attempt's files go, None if they are saved already or do not count."""
        (job, _), (_, _, is_done, call) = key, run
        if key in self._merged_last and (
            self._merged_last[key] == run or not (call or self._merged_last[key][3])
        ):
            return None
        if job in self._is_open:
            if not (self._is_open[job] or call):
                raise ConfigError("the program that submitted the task no longer waits for it")
            # One that is not awaited has ended elsewhere, or its result was lost and is made again.
            return self._awaited[key].workspace if key in self._awaited else None
        by_root = {one.root: one for one in list(self._packs) if one.is_in_place}
        if len(by_root) != 1:
            raise ConfigError(
                "a task submitted it in a session with several workspaces; return the data instead"
            )
        return by_root.popitem()[1] if is_done else None

    def _version(self, payload: bytes) -> bytes:
        fields: Any = unpack_untrusted(payload)
        job, task, inode, known = fields
        if (awaited := self._awaited.get((job, task))) is None:  # its result was lost, and is made again
            changed = [one for one in list(self._written) if one.header.inode == inode]
            return Manifest(changed[-1].header, changed[-1].refresh(), {}).packed() if changed else b""
        workspace, sources, version = awaited.workspace, awaited.sources, awaited.version
        with self._merging:
            # Their files came before their results, of which the node may have heard first.
            self._merging.wait_for(lambda: not any([(job, one) in self._arrived for one in sources]))
            if error := self._unsaved_among(job, sources):
                raise StorageError(f"its program {why_not_saved(error)}")
            written = set(self._written.get(workspace, ()))
            if version is None or not written:
                return b""
            entries = _overlaid(version.entries, workspace.refresh(), written)
        packed = b"" if entries == version.entries else version._replace(entries=entries).packed()
        return bytes(known) if digest_of(packed) == known else packed

    def _existing(self, payload: bytes) -> bytes:
        fields: Any = unpack_untrusted(payload)
        roots = {one.top for one in list(self._packs) if one.header.inode == fields[0]}
        names = [Path(os.fsdecode(name)) for name in fields[1]]
        if any([name.anchor or ".." in name.parts for name in names]):
            raise ConfigError("a name leads out of the workspace")
        return bytes([any([os.path.lexists(root / name) for root in roots]) for name in names])

    def _confirm(self, payload: bytes) -> bytes:
        fields: Any = unpack_untrusted(payload)
        inode, rows = fields
        project = next(workspace.root for workspace in list(self._packs) if workspace.header.inode == inode)
        return bytes(
            [_verdict(Finding(base, os.fsdecode(name), *rest), project) for base, name, *rest in rows]
        )

    def _missed(self, payload: bytes) -> bytes:
        fields: Any = unpack_untrusted(payload)
        inode, note = fields
        workspace = next(workspace for workspace in list(self._packs) if workspace.header.inode == inode)
        for miss in misses_in(note, [str(workspace.root)], time.time()):
            is_inside = workspace.is_partial and miss.path.is_relative_to(workspace.root)
            is_relative = not miss.pattern.startswith(("/", "~/"))
            is_listed = miss.name in workspace.returned or workspace.covers(miss.path)
            if is_listed or may_miss(miss.path) or not (miss.is_data or (is_inside and is_relative)):
                continue
            why = f"{workspace.header.why_partial}; " if is_inside else "it is outside the workspace; "
            cure = advice_for([miss])
            if is_inside and (miss.path.is_dir() or "\0" in miss.pattern or not is_relative):
                cure = "start in a smaller folder, or name files in workspace=[...] and use relative paths"
            return os.fsencode(f"the task has looked in vain for {miss.name!r}: {why}{cure}")
        return b""

    def _recipes(self, payload: bytes) -> bytes:
        fields: Any = unpack_untrusted(payload)
        workspaces = [one for one in list(self._packs) if one.header.inode == fields[0]]
        answers: list[object] = []
        for name, *version in fields[1]:
            found = [one.recipe(os.fsdecode(name), *version) for one in workspaces]
            answers.append(max(found, key=lambda one: isinstance(one, bytes), default="its folder is closed"))
        return pack(answers)

    def _chunks(self, payload: bytes) -> bytes:
        fields: Any = unpack_untrusted(payload)
        digests, node, place, uses_peers = fields
        sources = [workspace.source for workspace in list(self._packs)]
        with self._reading:  # of two nodes that ask at once, the second is sent to the first
            holder, there, size = self._holders.get(key := digest_of(digests), (node, "", 0))
            for peer in [one for one in self._peers() if uses_peers and one.name == holder != node]:
                self._holders[key] = (node, place, size)
                return pack([peer.node, *peer.address, there, size])
            chunks = {
                digest: max([one.chunk(digest) for one in sources], default=b"")
                for digest in split_digests(digests)
            }
            is_far = not self._is_local(node)
            records = b"".join([record_of(digest, one, is_far) for digest, one in chunks.items() if one])
            if is_far and len(records) >= _FROM_PEER_BYTES_MIN:
                self._holders[key] = (node, place, len(records))
        return pack(records)


def _is_own(failure: Failure) -> bool:
    """Return whether the code of a call has ended it, and not its node."""
    has_raised = failure.kind == ERROR_TASK and bool(failure.traceback or failure.status)
    is_of_node = failure.spares_node() or failure.type_name in _OF_NODES
    return (has_raised or failure.kind == ERROR_RESULT) and not is_of_node


def _verdict(finding: Finding, project: Path) -> int:
    verdict = finding.verdict(project)
    return TOLERATED if verdict == DIFFERENT and may_miss(finding.path_here(str(project))) else verdict


def _overlaid(lower: dict[str, Entry], upper: dict[str, Entry], names: set[str]) -> dict[str, Entry]:
    """Return one version with some names as another has them."""
    found = lower.copy()
    for name in sorted(names):
        old, new, parent = found.get(name), upper.get(name), name.rpartition("/")[0]
        if old is not None and old.is_folder and not (new and new.is_folder):
            found = {key: one for key, one in found.items() if not key.startswith(f"{name}/")}
        if new is not None and (
            not parent or is_above(parent) or (parent in found and found[parent].is_folder)
        ):
            found[name] = new
        else:
            found.pop(name, None)
    return found


def _written_pack(workspace: Workspace, start: bytes, digests: list[bytes]) -> Data:
    path = workspace.source.folder / f"{os.urandom(8).hex()}.pack"
    try:
        with path.open("wb") as file:
            file.write(start)
            file.writelines(record_of(digest, workspace.source.chunk(digest)) for digest in digests)
        data = Data(SourceFile.at(path), ENCODING_RAW, "files")
    except OSError as error:
        raise ConfigError(f"cannot write {path}: {error.strerror}; set TMPDIR to another folder") from None
    if data.size <= INLINE_SIZE_MAX or not digests:
        return Data(data.read(), ENCODING_RAW, "files")
    with contextlib.suppress(OSError, ConfigError):  # then it is sent again next time
        default_home().mkdir(0o700, parents=True, exist_ok=True)
        _index_folder(workspace).mkdir(parents=True, exist_ok=True)
        (_index_folder(workspace) / f"{data.key[:-1].hex()}.{data.size}").write_bytes(b"".join(digests))
        for index in _indexes_of(workspace)[_PACKS_MAX:]:
            index.unlink()
    return data


def _index_folder(workspace: Workspace) -> Path:
    return default_home() / "packs" / digest_of(os.fsencode(workspace.root)).hex()


def _indexes_of(workspace: Workspace) -> list[Path]:
    """Return the lists of the chunks in the packs that were made of a folder, the last used first."""
    with contextlib.suppress(OSError, ConfigError):
        return sorted(_index_folder(workspace).iterdir(), key=lambda path: -path.stat().st_mtime)
    return []
