"""The node's half of a transaction: a batch has only effects that can be discarded, and they are recorded.

The executor's watcher judges the system calls. Where it cannot trace them, it is told what Python sees.
"""

from __future__ import annotations

import contextlib
import os
import signal
import stat
import struct
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from traceback import walk_stack
from types import FrameType
from typing import Any, Final, NamedTuple, final

from swarm.adapter import confinement
from swarm.adapter.confinement import Footprint, Outdated, Refused
from swarm.adapter.workers import audited_caller, retire_executor
from swarm.pools.acceptance.audit import other_threads
from swarm.pools.acceptance.process_numbers import why_misnamed
from swarm.pools.calls import Conflict, NeedsClient, UnfitNode

_EFFECTS: Final = ("os.", "shutil.", "socket.", "sqlite3.", "subprocess.", "syslog.", "webbrowser.")
_PROGRAMS: Final = ("subprocess.Popen", "os.system", "os.exec", "os.posix_spawn", "os.fork", "os.forkpty")
_READS_CODE: Final = (
    "importlib._bootstrap",
    "_frozen_importlib",
    "importlib.metadata",
    "linecache",
    "zipimport",
)
_OWN_PACKAGES: Final = ("swarm", "msgpack", "cryptography", "_cffi_backend", "bcrypt")
_TICK_NS: Final = 20_000_000
"""By at most so much the times of files lag behind the clock."""
_BITS: Final = 8 * struct.calcsize("P")


class Record(NamedTuple):
    """What the client needs to commit a batch.

    Attributes:
        ensured: the folders that it has made without caring whether they existed.
        bytecode: what `py_compile` has written into ``__pycache__``, which no workspace has.
        must_not_write: its node can vouch only for calls that compute.
        touched: what it has given the present time, in groups of equal times and the oldest first.
        dated: the nanoseconds of the files that it has given another time, as ``cp -p`` does.
    """

    footprint: Footprint
    ensured: frozenset[str]
    bytecode: dict[str, bytes]
    must_not_write: bool
    touched: Sequence[list[str]] = ()
    dated: Sequence[tuple[str, int]] = ()

    @property
    def has_writes(self) -> bool:
        """Whether it may have changed the workspace."""
        return self.footprint.has_writes or bool(self.bytecode)


@final
class Transaction:
    """Confines the batches of this executor, whose workspace is at `root`; for its main thread."""

    _footprint: Footprint
    _began_ns: int

    def __init__(self, root: str) -> None:
        self.root: Final = os.path.normpath(os.path.join(root, confinement.path_to_top()))
        self._has_folders = self.root != root
        self._is_on = self._is_checked = self._forbids_effects = self._has_other_bits = False
        self._is_traced = confinement.can_trace()
        self._pid = os.getpid()
        self._others = other_threads()
        self._verdict: NeedsClient | None = None
        self._ensured: dict[str, int] = {}  # how often `makedirs` itself has looked for each
        self._compiled: set[str] = set()
        if self._is_traced:
            signal.signal(confinement.stop_signal(), self._on_stop)
            confinement.divert_caches()  # imports write there before the first block
        else:
            confinement.audit_tests()
        sys.addaudithook(self._on_event)

    @contextlib.contextmanager
    def running(self, is_checked: bool, client_bits: int) -> Iterator[None]:
        """Confine a block. Unless it `is_checked`, it may use the network, and any node is trusted.

        Raises:
            NeedsClient, UnfitNode, Conflict: the block does not count, even if it has caught that.
        """
        self._is_checked = is_checked
        self._has_other_bits = is_checked and client_bits != _BITS
        self._verdict = None
        self._ensured = {}
        self._compiled = set()
        if self._has_folders and not self._is_traced:
            raise UnfitNode("it has folders outside the project, and the node cannot observe files")
        self._check_word_size()
        confinement.begin(allows_network=not is_checked)
        self._is_on = True
        self._began_ns = time.time_ns() - _TICK_NS
        try:
            yield
        finally:
            self._is_on = False
            if isinstance(ended := confinement.end(), Footprint):
                self._footprint = ended
            else:
                self._verdict = _verdict_for(ended)
            if self._verdict is not None:
                retire_executor()  # the block was interrupted anywhere, and its threads may go on
                raise self._verdict
        self._check_word_size()

    def record(self, pickled_result: bytes) -> Record:
        """Return the record of the last block; NeedsClient if its result names a file that stays here."""
        footprint, bytecode = self._footprint, {}
        if any([os.fsencode(os.path.basename(path)) in pickled_result for path in footprint.temporary]):
            raise NeedsClient("it returns a temporary file")
        for path in map(Path, filter(os.path.isfile, self._compiled)):
            bytecode[path.relative_to(self.root).as_posix()] = path.read_bytes()
            path.unlink()
        ensured = [name for name, looks in footprint.folders.items() if looks <= self._ensured.get(name, -1)]
        must_not_write = self._is_checked and not self._is_traced
        if reason := why_misnamed(Path(self.root), footprint.seen.written):
            raise NeedsClient(reason)
        return Record(footprint, frozenset(ensured), bytecode, must_not_write, *self._times())

    def _times(self) -> tuple[list[list[str]], list[tuple[str, int]]]:
        touched, dated = dict[int, list[str]](), list[tuple[str, int]]()
        for name in self._footprint.seen.written:
            with contextlib.suppress(OSError):
                status = os.lstat(f"{self.root}/{name}")
                if self._began_ns <= status.st_mtime_ns <= time.time_ns():
                    touched.setdefault(status.st_mtime_ns, []).append(name)
                elif stat.S_ISREG(status.st_mode):
                    dated.append((name, status.st_mtime_ns))
        return [names for _, names in sorted(touched.items())], dated

    @contextlib.contextmanager
    def without_effects(self) -> Iterator[None]:
        """End the block quietly before it changes a file, starts a program or uses the network."""
        self._forbids_effects = True
        try:
            with contextlib.suppress(NeedsClient):
                yield
        finally:
            self._forbids_effects = False

    def _check_word_size(self) -> None:
        for name, module in sys.modules.copy().items() if self._has_other_bits else ():
            self._check_module(name, getattr(module, "__dict__", {}).get("__file__"))

    def _check_module(self, name: str, file: object) -> None:
        top = name.partition(".")[0]
        is_known = top in sys.stdlib_module_names or top in _OWN_PACKAGES or top.endswith("__mypyc")
        if not is_known and str(file).endswith(tuple(EXTENSION_SUFFIXES)):
            self._stop(UnfitNode(f"it uses {top}, which may compute differently with {_BITS} bits"))

    def _stop(self, verdict: NeedsClient) -> None:
        self._verdict = self._verdict or verdict
        raise verdict

    def _on_stop(self, _number: int, frame: FrameType | None) -> None:
        """Interrupt the calls, but not the code that ends the block. The watcher repeats its signal."""
        name = _module_of(frame)
        if self._is_on and (name == NeedsClient.__module__ or not name.startswith(("swarm.", "contextlib"))):
            raise NeedsClient("it was stopped")

    def _on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if self._forbids_effects and event not in ("os.listdir", "os.scandir", "os.putenv"):
            is_effect = event.startswith(_EFFECTS) or (event == "open" and args[2] & os.O_ACCMODE)
            if is_effect and not (
                _is_machinery(caller := sys._getframe(1)) or _is_below(caller, _READS_CODE)
            ):
                raise NeedsClient(event)
        elif self._is_on and threading.get_ident() not in self._others:
            if event == "os.mkdir":
                self._note_folder(args[0], sys._getframe(1))
            elif event == "os.rename" and _is_below(sys._getframe(1), ("py_compile",)):
                path = os.path.abspath(os.fsdecode(args[1]))
                if Path(path).is_relative_to(self.root) and "/__pycache__/" in path:
                    self._compiled.add(path)
            elif event == "import" and self._has_other_bits:
                self._check_module(*args[:2])
            if not self._is_traced and (event in confinement.EVENTS or event in _PROGRAMS):
                if os.getpid() == self._pid and not _is_machinery(audited_caller(event, sys._getframe(1))):
                    self._judge_untraced(event, args)

    def _note_folder(self, path: Any, caller: FrameType) -> None:
        """Note the standard library's `exist_ok`, which no system call shows while the folder is absent."""
        is_makedirs = caller.f_code is os.makedirs.__code__
        is_parent = is_makedirs and caller.f_back is not None and caller.f_back.f_code is caller.f_code
        is_mkdir = is_makedirs or caller.f_code is Path.mkdir.__code__
        may_exist = is_parent or (is_mkdir and caller.f_locals["exist_ok"])
        name = os.path.relpath(os.fsdecode(path), self.root)
        self._ensured.setdefault(name, int(is_parent) if may_exist else -1)

    def _judge_untraced(self, event: str, args: tuple[Any, ...]) -> None:
        if event in _PROGRAMS:
            if self._is_checked:
                self._stop(UnfitNode("it starts a program, and the node cannot observe that"))
        elif isinstance(path := confinement.report(event, args), Exception):
            self._stop(_verdict_for(path))
        elif self._is_checked and (path if event == "swarm.stat" else f"{path}/").startswith(f"{self.root}/"):
            name = os.path.relpath(path, self.root)
            self._stop(UnfitNode(f"it uses {name!r}, and the node cannot observe files"))


def _verdict_for(error: Exception) -> NeedsClient:
    is_of_call = isinstance(error, Refused) and not error.is_of_node
    kind = Conflict if isinstance(error, Outdated) else NeedsClient if is_of_call else UnfitNode
    verdict = kind(str(error))
    verdict.outside = error.outside if isinstance(error, Refused) else ""
    return verdict


def _module_of(frame: FrameType | None) -> str:
    return "" if frame is None else str(frame.f_globals.get("__name__"))


def _is_below(frame: FrameType, modules: tuple[str, ...]) -> bool:
    return any([_module_of(one).startswith(modules) for one, _ in walk_stack(frame)])


def _is_machinery(frame: FrameType | None) -> bool:
    """Return whether the importer, a traceback or swarm itself is at work, and not the call."""
    while frame is not None:
        if (name := _module_of(frame)).startswith(_READS_CODE):
            return True
        if name.partition(".")[0] not in sys.stdlib_module_names and not confinement.is_audited_test(frame):
            return name.startswith(("swarm.", "trio.")) and not name.startswith("swarm.pools.")
        frame = frame.f_back
    return False
