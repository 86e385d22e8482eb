"""The child of an executor that keeps its tree, and answers the opens of its tasks.

It is a process, since a C library may open a file while it holds the interpreter's lock. The executor calls
its public methods through one socket. Through another, it tells a thread of the executor what a task waits
for.
"""

from __future__ import annotations

import contextlib
import errno
import glob
import importlib
import io
import os
import signal
import socket
import threading
import time
from collections import ChainMap
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final, final

from swarm.core.errors import SwarmError
from swarm.exec.ipc.cached_files import cache_if_pack, mark_used
from swarm.exec.ipc.downloads import keep_to_rates, why_none
from swarm.exec.ipc.missed_files import PLACEHOLDER
from swarm.exec.ipc.node_requests import is_stop_announced
from swarm.exec.ipc.store_quota import check_room
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.ipc.wheels import wheel_file
from swarm.exec.isolation.killing import kill_descendants
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.isolation.usage import process_tree
from swarm.exec.runtime import client_requests
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.workspace import locked_opens
from swarm.exec.runtime.workspace.call_observer import CallObserver, shared_byte
from swarm.exec.runtime.workspace.open_files import OpenFiles, has_proc, held_among, open_in, open_in_group
from swarm.exec.runtime.workspace.trace_server import TraceServer
from swarm.serialization.folders.directories import pack_directory
from swarm.trees.changes import Written
from swarm.trees.descriptors import inode_of
from swarm.trees.layout import Layout
from swarm.trees.originals import CLAIMED, Original, pack_originals
from swarm.wire.codec import Body, pack, unpack_untrusted
from swarm.wire.executor_frames import RANGE
from swarm.wire.facts import digest_of
from swarm.workspace.cache import ContentCache
from swarm.workspace.errors import (
    CHANGED,
    ClientGone,
    ClientRefused,
    FileUnavailable,
    NeedsPrivileges,
    Outdated,
    Refused,
)
from swarm.workspace.folders.node_home import NodeHome
from swarm.workspace.folders.several import SeveralFolders
from swarm.workspace.folders.single import SingleFolder
from swarm.workspace.folders.view import ANCESTORS, ClientView
from swarm.workspace.gate import Gate
from swarm.workspace.inotify import FolderEvents
from swarm.workspace.manifest import WITHHELD, Entry, Header, Manifest, manifest_untrusted
from swarm.workspace.observations import Footprint, Observations
from swarm.workspace.observer import TaskObserver, installation
from swarm.workspace.opens import LIST, LOOK, UNKNOWN, VIEW_ACTIONS, Request
from swarm.workspace.packs import LOG, manifest_in
from swarm.workspace.paths import Relocation, scratch_of
from swarm.workspace.source import EXISTING, VERSION, WRITES
from swarm.workspace.tracer_process import receive, send
from swarm.workspace.tracing.trace import Trace
from swarm.workspace.tree import Tree
from swarm.workspace.writes import Notes, Writes, written_so_far

if TYPE_CHECKING:
    from swarm.workspace.confinement import Confinement
    from swarm.workspace.steps.overlay import Overlay
    from swarm.workspace.surroundings import Surroundings

_STOP_INTERVAL_S: Final = 0.05
_STOP_COUNT: Final = 100
_PIECE_BYTES: Final = 2 * 1024 * 1024
_LOGS_MAX: Final = 64


@final
class Watcher(TraceServer):
    """See the module's text.

    Args:
        root, events: of the tree.
        store: of the node.
        side: the second socket.
        alarm: gets a byte when :meth:`check` has something to tell.
    """

    _observer: TaskObserver

    def __init__(
        self,
        root: Path,
        events: FolderEvents,
        store: Path,
        side: socket.socket,
        alarm: socket.socket,
    ) -> None:
        super().__init__(store.parent)
        self._tree, self._store, self._side = Tree(root, events), store, side
        self._manifest, self._digest = Manifest(Header(), {}, {}), b""
        self._first = (self._manifest, self._digest)  # of the job, to which later versions refer
        self._gate = Gate(self._tree, Header())
        self._view: ClientView | None = None
        self._home: NodeHome | None = None  # where `~` is not meant for the node
        self._content: ContentCache | None = None
        self._overlay: Overlay | None = None
        self._events, self._alarm = events, alarm
        beside = map(scratch_of(root).joinpath, ("environment", "returned", ANCESTORS))
        own = (*beside, store, store.parent / ENVIRONMENTS)
        self._own = tuple([f"{form}/" for one in own for form in {one, one.resolve()}])
        self._skipped = (*installation(), *self._own)
        self._surroundings: Surroundings | None = None
        self._confinement: Confinement | None = None
        self._refusal: Exception | None = None
        self._stop_signal = 0
        self._call: CallObserver | None = None
        self._observer = TaskObserver(self._tree.root, self._skipped)
        self._warned, self._started = "", time.time()

    def load(
        self, job: str, ticket: bytes, first: TaskInput, manifest: TaskInput
    ) -> tuple[Header, list[object]]:
        """Read a manifest; return its header, and the digests and sizes of the cached packs to fetch."""
        if ticket != client_requests.ticket[0] or not ticket:
            self._warned = ""
        client_requests.ticket[0], self._job = ticket, job
        if first.digest != self._first[1]:
            with first.open() as file:
                self._first, self._digest = (manifest_untrusted(manifest_in(file)), first.digest), b""
        if manifest.digest == first.digest:
            self._manifest, self._digest = self._first
        elif manifest.digest != self._digest:
            with manifest.open() as file:
                self._manifest = manifest_untrusted(manifest_in(file), self._first[0].entries)
            self._digest = manifest.digest
        self._gate = Gate(self._tree, self._manifest.header)
        self.forget_observations()
        layout = self._manifest.header.layout
        self._tracer.pass_libraries(
            self._tree.root,
            *self._manifest.header.roots.splitlines(),
            *[layout.top + name for name in layout.places],
            packages=str(self._store.parent / ENVIRONMENTS),
        )
        lacking: list[object] = []
        for digest, size in self._manifest.cached.items():
            mark_used(self._store, job, digest.hex())
            try:
                os.utime(self._store / wheel_file(digest))  # eviction goes by this
            except OSError:
                lacking.append([digest, size])
        return self._manifest.header, lacking

    def build(self, job: str, ahead: TaskInput) -> bool:
        """Bring the tree to the manifest, given the pack of the job; return whether inotify covers it."""
        shared, project = (
            self._store.parent / ENVIRONMENTS,
            digest_of(os.fsencode(self._manifest.header.inode)),
        )
        log = shared / f"files-{project.hex()}-{job}" / LOG
        paths = [self._store / wheel_file(digest) for digest in self._manifest.cached]
        paths += list(shared.glob(f"files-{project.hex()}-*/{LOG}"))[:_LOGS_MAX]
        packs: list[IO[bytes]] = [io.BytesIO(ahead.data or b"")]
        if ahead.path is not None:
            cache_if_pack(ahead.path, ahead.digest)
            paths.insert(0, ahead.path)
        for path in paths:
            with contextlib.suppress(OSError):  # then the client is asked
                packs.append(path.open("rb", buffering=0))
        if self._content is not None:
            self._content.close()
        reserve, node = partial(self._reserve, job, log), os.environ.get(NODE_VARIABLE, "")
        self._content = ContentCache(self._manifest, packs, log, self._ask, reserve, self._ask_peer, node)
        self._overlay = None
        self._tree.update(self._manifest.entries, self._content)
        return self._events.is_complete

    def overlay(self, method: str, *arguments: object) -> object:
        """Call a method of the job's `Overlay`."""
        from swarm.workspace.steps.overlay import Overlay  # only graphs need it

        self._overlay = self._overlay or Overlay(self._tree, self._manifest, self._open_layer)
        return getattr(self._overlay, method)(*arguments)

    def newer(self, job: str, task: int) -> bytes:
        """Return the client's answer to `VERSION`."""
        request = pack([job, task, self._manifest.header.inode, self._digest])
        try:
            return self._ask(VERSION, request, "the files that earlier calls wrote")
        except ClientGone:  # as for a detached actor that starts again
            return b""
        except ClientRefused as error:
            raise FileUnavailable(f"the task needs the files that earlier calls wrote, but {error}") from None

    def translate(self, is_on: bool, libraries: list[str]) -> None:
        """Begin or cease to let tasks use the client's paths, given the folders of the node's packages."""
        own = [self._node_home, str(self._store.parent), *libraries]
        header, root = self._manifest.header, self._tree.root
        if not is_on:
            self._view = self._home = None
        elif header.layout.top:
            rules = SeveralFolders(root, header.layout, own, header.inode, self._spared_home())
            self._view = ClientView(root, [header.layout.top], rules)
        else:
            folder = SingleFolder(self._tree, header, own, self._divert)
            self._view = ClientView(root, header.roots.splitlines(), folder)

    def _divert(self, request: Request) -> int | None:
        return self._home.answer(request) if self._home else None

    def _on_node(self, search_path: list[str]) -> list[str]:
        return list(map(self._view.on_node, search_path)) if self._view else search_path

    def divert_caches(self) -> None:
        """Do `swarm.adapter.confinement.divert_caches`."""
        self._spared_home()

    def _spared_home(self) -> NodeHome:
        if self._home is None:
            overlay = Path(self._node_home, ENVIRONMENTS, "caches")
            self._home = NodeHome(overlay, [str(self._store.parent), str(scratch_of(self._tree.root))])
        return self._home

    def path_to_top(self) -> str:
        """Do `swarm.adapter.confinement.path_to_top`."""
        return self._manifest.header.layout.own_name(".")

    def lock(self) -> list[str]:
        """Prepare the tree for tasks whose opens are not seen; return the names that they cannot read."""
        if not self._tree.is_locked:
            self._tree.lock()
        self._warn_of_paths()
        names = [*self._tree.placeholders.values(), *self._tree.sealed]
        return sorted(names, key=lambda name: (self._tree.entries[name].state in WITHHELD, name))

    def refuse(self, name: str, reason: str) -> None:
        """Raise the error of a task that has tried to read one of those."""
        raise self._tree.content.unavailable(name, WITHHELD.get(self._tree.entries[name].state, reason))

    def why_misspelled(self, paths: list[str]) -> str:
        """Return what `Gate.why_misspelled` does."""
        return self._gate.why_misspelled(paths)

    def placeholder_among(self, inodes: list[int]) -> str:
        """Return the name of the first placeholder that has one of some inodes, else ""."""
        return next(filter(None, map(self._tree.placeholders.get, inodes)), "")

    def take_observations(self, skipped: tuple[str, ...] | None) -> tuple[Observations, str, str]:
        """Return the record so far, the tree's root and the node's home, and begin a full record."""
        last = self._observer
        self._observer = TaskObserver(self._tree.root, self._skipped if skipped is None else skipped, True)
        seen = last.observations(self._tree.entries)
        is_complete = seen.is_complete and last.is_full and not self._tree.is_locked
        is_complete &= self._manifest.header.is_watched  # else io_uring is allowed
        return seen._replace(is_complete=is_complete), self._tree.root, self._node_home

    def take_call(self, activity: Path, search_path: list[str]) -> tuple[Trace, Observations] | None:
        """Return what the executor has done since it last asked, None at first; see `CallObserver`."""
        last, root, trace = self._call, Path(self._tree.root), self._tracer.recorder.end()
        byte = shared_byte(activity) if last is None else last.activity
        self._call = CallObserver(self._observer_for(str(root)), byte, Path(self._node_home))
        folder = root / self._manifest.header.layout.project
        self._tracer.recorder.begin(str(scratch_of(root)), str(folder), self._on_node(search_path), False)
        if last is None:
            return None
        trace = last.paths.with_paths(trace._replace(effect=last.effect))
        return trace, last.paths.observations(self._tree.entries)

    def confine(
        self, allows_network: bool, stop_signal: int, places: tuple[list[str], list[str], str]
    ) -> str:
        """Do `swarm.adapter.confinement.begin`, given the arguments of `Surroundings.begin`.

        Returns the folder that is the executor's home from now on, "" if that stays.
        """
        from swarm.workspace.confinement import Confinement  # only pools need these
        from swarm.workspace.surroundings import Surroundings

        header, node, home = self._manifest.header, self._spared_home(), ""
        if self._view and not (self._surroundings or header.layout.top or header.is_of_windows):
            node.alias = home = header.home
        around = self._surroundings = self._surroundings or Surroundings(
            self._tree.root, self._own, node, header.roots.splitlines()
        )
        libraries, search_path, temporary = places[0], self._on_node(places[1]), places[2]
        around.begin(self._on_node(libraries), search_path, temporary)
        processes = partial(process_tree, os.getppid())
        self._confinement = Confinement(self._tree, around, allows_network, processes, self._exist_on_client)
        self._refusal, self._stop_signal = None, stop_signal
        root = Path(self._tree.root)
        self._tracer.recorder.begin(
            str(scratch_of(root)), str(root / header.layout.project), search_path, False
        )
        return home

    def end_setup(self) -> Observations:
        """Do `swarm.adapter.confinement.end_setup`."""
        assert self._confinement is not None, "`confine` comes first"
        self._tracer.recorder.keep_children()
        return self._confinement.observations()

    def inodes_of(self, names: list[str]) -> list[tuple[int, int]]:
        """Do `swarm.adapter.confinement.inodes_of`."""
        paths = [Path(self._tree.root, name) for name in names]
        return [inode_of(path.stat()) for path in paths if path.exists()]

    def release(self, open_files: OpenFiles) -> Footprint | Exception:
        """Do `swarm.adapter.confinement.end`."""
        confinement, self._confinement = self._confinement, None
        assert confinement is not None, "`confine` comes first"
        self.forget_observations()
        if written := confinement.written():
            open_files = self._with_those_of_children(open_files)
        trace = self._tracer.recorder.end(
            lambda pid: bool(written and held_among(self._tree.root, written, open_in([pid], {})))
        )
        trace = trace if self._stop_signal else Trace()
        try:
            return self._refusal or confinement.footprint(
                held_among(self._tree.root, written, open_files), trace
            )
        except Refused as error:
            return error

    def judge_reported(self, request: Request) -> Exception | None:
        """Return why a call that an untraced executor is about to make must not go on."""
        if self._confinement is not None:
            self._judge_confined(self._confinement, request, is_traced=False)
        return self._refusal

    def forget_observations(self) -> None:
        """Begin a record of misses."""
        if self._home is not None:
            self._home.record_size()
        self._observer = self._observer_for(self._tree.root)

    def _observer_for(self, _folder: str, /) -> TaskObserver:
        return TaskObserver(self._tree.root, self._skipped, layout=self._manifest.header.layout)

    def _entries(self) -> Mapping[str, Entry]:
        return self._tree.entries

    def check(self, untraced: list[str]) -> str:
        """Raise why the task in progress must fail, once; else return the note about its misses, or ""."""
        self.raise_failure()
        if self._observer.is_full:  # whoever has asked for that judges the misses
            return ""
        for path in untraced:  # as in `locked_opens.MISSES`
            self._observer.note(Request.of_python(LIST if path[-1] == "/" else LOOK, os.path.normpath(path)))
        header = self._manifest.header
        known = ChainMap(self._tree.entries, self._manifest.entries)  # with what earlier steps have removed
        patterns = list(self._observer.lacking(self._node_home, known))
        self.forget_observations()
        for root in [header.layout.top[:-1]] if header.layout.top else header.roots.splitlines()[:1]:
            patterns = [
                one if one.startswith(("/", "~/")) else f"{glob.escape(root)}/{one}" for one in patterns
            ]
        cure = f"to send {PLACEHOLDER}, {header.cure}" if header.is_whole else header.cure
        return self._notes.note(self._job, patterns, cure.replace("{!r}", "'{}'").replace("{}", PLACEHOLDER))

    def adopt(self, digests: Mapping[str, bytes]) -> None:
        """Let what the executor has put into the tree, and has looked for, not count as a program's doing."""
        self._scratch = scratch_of(self._tree.root)
        self.reset(True, True, digests)
        self.forget_observations()

    def reset(
        self, keeps_changes: bool, may_return: bool = True, known: Mapping[str, bytes] = {}
    ) -> list[str]:
        """Undo or adopt all changes; return the visible files among them."""
        changes, root = self._tree.take_changes(), self._tree.root
        files = [name for name in changes if "/." not in f"/{name}" and Path(root, name).is_file()]
        if keeps_changes:
            self._tree.adopt(changes, may_return, known)
        else:
            self._tree.restore(changes)
        self._take_untraced_appends()
        self._gate.appends.clear()
        self._gate.claims.clear()
        return files

    def gather(
        self, target: Path, goes_on: bool, open_files: OpenFiles | None, outward: list[Relocation]
    ) -> tuple[dict[str, Original], list[str], list[str], Notes, bool]:
        """Move what the task wrote to a folder, and restore the tree unless it `goes_on`.

        Returns what `Writes` tells, and whether a file of the tree stays open for writing.
        """
        tree, is_in_place = self._tree, self._manifest.header.is_in_place
        changes, was_held = tree.take_changes(), tree.held
        if open_files is not None and (changes or was_held):  # a call's helper may serve the next call
            open_files = self._with_those_of_children(open_files)
        held = held_among(tree.root, [*changes, *was_held], open_files or {})
        tree.held = {*held} & {*changes, *was_held}
        appends = {**self._take_untraced_appends(), **self._gate.appends, **held}
        kept, tree.held = tree.held, tree.held.union(changes if goes_on else ())
        # The client commits what calls write from the top of the tree.
        layout = Layout() if self._manifest.header.is_live else self._manifest.header.layout
        writes = Writes(tree, target, appends if is_in_place else None, layout)
        try:
            writes.gather(changes, outward)
            for name in self._gate.claims & changes.keys():
                writes.originals.setdefault(layout.result_name(name), Original(b"", 0, CLAIMED))
        finally:
            tree.adopt({name: status for name, status in changes.items() if name in tree.held})
            tree.held = kept
            if not goes_on:
                tree.restore(changes)
            self._gate.appends.clear()
            self._gate.claims.clear()
        return writes.originals, writes.warnings, writes.unrelocated, writes.notes, bool(kept)

    def written(self, tails: Path) -> dict[str, Written | None]:
        """Return what `written_so_far` does."""
        rename = self._manifest.header.layout.result_name
        return {rename(name): one for name, one in written_so_far(self._tree, tails).items()}

    def _with_those_of_children(self, files: OpenFiles) -> OpenFiles:
        has_children = (
            self._tree.is_locked
            and (scratch_of(self._tree.root) / locked_opens.FOLDER / locked_opens.STARTED).exists()
        )
        if has_children and not has_proc():
            return open_in_group(files)
        return open_in({*process_tree(os.getppid())} - {os.getpid()}, files)

    def _take_untraced_appends(self) -> dict[str, bool]:
        """Return for each name that Python has only appended to whether no other code had resized it."""
        tree = self._tree
        if not tree.is_locked:
            return {}
        sizes = locked_opens.take_appends(str(scratch_of(tree.root) / locked_opens.FOLDER))
        return {name: size == (tree.original(name) or Original(b"", 0)).size for name, size in sizes.items()}

    def upload(self, folder: Path, originals: dict[str, Original], about: list[object]) -> None:
        """Send the client what a function wrote, given which attempt that was."""
        packed = folder.with_suffix(".tar")
        try:
            pack_directory(folder, packed, pack_originals(originals), self._started)
            with packed.open("rb") as file:
                for offset in range(0, size := packed.stat().st_size, _PIECE_BYTES):
                    piece = pack([*about, offset, size, file.read(_PIECE_BYTES)])
                    self._ask(WRITES, piece, "to return the files that it wrote")
        finally:
            packed.unlink(missing_ok=True)

    def _answer(self, request: Request | None) -> int | None:
        if request:
            self._gate.turn_backslashes(request)
        result = (self._view.answer if self._view else self._divert)(request) if request else None
        is_answered = result is not None or (request is not None and request.action in VIEW_ACTIONS)
        return result if is_answered else self._gate.answer(request)

    def _judge_confined(
        self, confinement: Confinement, request: Request | None, is_traced: bool = True
    ) -> int | None:
        try:
            if request is not None and request.action == UNKNOWN:
                if self._tracer.recorder.is_probing(request.pid):
                    return None
                raise Refused(f"it uses the system call {request.name}")  # whose effect may be lasting
            result = self._answer(request) if is_traced and request else None
            if request is None or request.action not in VIEW_ACTIONS:
                confinement.judge(request)
        except (SwarmError, OSError) as error:
            if self._refusal is None:
                self._refusal = self._as_refusal(error)
                threading.Thread(target=self._interrupt, args=(confinement,), daemon=True).start()
            kill_descendants(os.getppid(), [os.getpid()])
            return -errno.EIO
        return result

    def _as_refusal(self, error: Exception) -> Exception:
        if isinstance(error, FileUnavailable) and error.reason == CHANGED:
            return Outdated(f"it uses {error.name!r}, which changes while it runs")
        if isinstance(error, FileUnavailable) and error.reason in WITHHELD.values():
            name, cure = self._tree.content.cure(error.name)
            return Refused(f"it uses {name!r}, which is {error.reason}; {cure}")
        is_of_task = isinstance(error, NeedsPrivileges) or (
            isinstance(error, FileUnavailable) and not error.name
        )
        return Refused(str(error)) if is_of_task else error

    def _interrupt(self, confinement: Confinement) -> None:
        """End a refused task, which may catch every error and try again."""
        executor = os.getppid()
        for number in [*[self._stop_signal] * _STOP_COUNT, signal.SIGKILL]:
            if self._confinement is not confinement:
                return
            os.kill(executor, number)
            time.sleep(_STOP_INTERVAL_S)

    def _exist_on_client(self, names: list[str]) -> list[bool]:
        request = pack([self._manifest.header.inode, list(map(os.fsencode, names))])
        return list(map(bool, self._ask(EXISTING, request, "a look at its files")))

    def _judge(self, request: Request | None) -> int | None:
        if self._confinement is not None:
            return self._judge_confined(self._confinement, request)
        if self._refusal is not None and (request is None or request.pid != os.getppid()):
            return -errno.EIO  # a thread of the refused task
        observer, had_news = self._observer, self._observer.has_news
        result = super()._judge(request)
        if self._call is not None and (request is None or request.action not in VIEW_ACTIONS):
            self._call.note(request)
        if self._overlay is not None and request is not None and request.action == LIST:
            self._overlay.listings.note_listing(request.pid, request.path)
        elif self._overlay is not None and request is not None:
            self._overlay.listings.note_path(request.pid, request.given, bool(request.flags & os.O_DIRECTORY))
        if observer.has_news and not (had_news or observer.is_full):
            self._raise_alarm()
        return result

    def _fail(self, error: Exception) -> None:
        if self._failure is None:
            self._failure = error
            self._raise_alarm()
        send(self._side, error)

    def _raise_alarm(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self._alarm.send(b".", socket.MSG_DONTWAIT)

    def _warn_of_paths(self) -> None:
        """Name a file with paths of the client, where nothing is watched."""
        if (name := self._tree.content.with_paths) and name != self._warned:
            self._warned, root = name, self._manifest.header.roots.splitlines()[0]
            if not os.access(f"{root}/{name}", os.F_OK):
                text = f"{name!r} has paths in {root}, which do not exist on this node; make them relative"
                send(self._side, Warning(text))

    def _ask(self, topic: str, payload: bytes, name: str) -> bytes:
        if client_requests.ticket[0] and (reason := why_none(self._store.parent / ENVIRONMENTS)):
            raise PermissionError(f"the owner of this node forbids transfers now ({name}): {reason}")
        ask = partial(client_requests.ask_client, topic, payload, name, self._tell_waiting)
        answer = self._tracer.run_blocking(ask)
        keep_to_rates(self._store.parent / ENVIRONMENTS, len(payload), len(answer))
        return answer

    def _tell_waiting(self, text: str, is_away: bool) -> None:
        if text and self._scratch is not None and is_stop_announced(self._scratch):
            raise ClientGone("the task was stopped")  # its files cannot be stored while the tracer waits
        send(self._side, (text, is_away))

    def _ask_peer(self, *place: object) -> bytes:
        ask = importlib.import_module("swarm.client.processes.peer_chunks").ask_peer
        records: bytes = self._tracer.run_blocking(partial(ask, *place))
        keep_to_rates(self._store.parent / ENVIRONMENTS, 0, len(records))
        return records

    def _open_layer(self, digest: bytes, place: bytes) -> IO[bytes]:
        from swarm.exec.runtime.workspace.remote_layer import open_remote_layer  # only graphs need it

        def fetch(start: int, size: int) -> bytes:
            send(self._side, [RANGE, start, size, place])
            _, answer = self._tracer.run_blocking(partial(receive, self._side)) or (RANGE, "it is stopping")
            if not isinstance(answer, bytes):
                raise OSError(f"the files of earlier steps do not arrive: {answer}")
            return answer

        copy = self._store.parent / ENVIRONMENTS / f"files-{digest.hex()}-{self._job}" / "layer"
        size = Body([unpack_untrusted(place)]).take_body().take_int()
        return open_remote_layer(copy, size, fetch, partial(self._reserve, self._job, copy))

    def _reserve(self, job: str, log: Path, size: int, more: int) -> None:
        mark_used(self._store, job, log.parent.name)
        check_room(self._store, more)
        with os.fdopen(
            os.open(log.parent.with_suffix(".lock"), os.O_WRONLY | os.O_CREAT, 0o600), "wb"
        ) as file:
            file.write(b"%d" % (size + more))  # by which it is counted, and evicted
