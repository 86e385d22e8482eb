"""The client's half of a transaction: a batch counts only if what it observed is true of the real disk."""

from __future__ import annotations

import contextlib
import os
import shlex
import stat
import tempfile
import time
from collections.abc import Set
from pathlib import Path, PurePosixPath
from typing import Final, final

import swarm
from swarm.adapter.files import (
    CHANGED,
    Finding,
    HeldWrites,
    Outdated,
    Refused,
    Workspace,
    is_home,
    is_unlisted,
    is_users,
    mapped_among,
    path_to_send,
    reading,
)
from swarm.adapter.reruns import between_checkpoints
from swarm.adapter.traces import LEFT_ALIVE, MISSING, UNKNOWN_CALL, absent_here, judge, unstarted
from swarm.adapter.workers import Observations
from swarm.pools.calls import Conflict, NeedsClient, UnfitNode
from swarm.pools.options import is_submitted, options
from swarm.pools.replay.order import script_id
from swarm.pools.worker.transaction import Record

_LINE_BYTES_MAX: Final = 4096
TICK_S: Final = 0.01
"""By so much the times of files lag behind the clock."""


@final
class Committer:
    """Commits the batches of one pool, one at a time."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace, self._root = workspace, workspace.top
        self._began = time.time()
        self._updated: set[str] = set()
        self._transient: set[str] = set()

    def screen(self, record: Record, writes: HeldWrites) -> None:
        """Raise NeedsClient or UnfitNode if a batch cannot count, or Conflict if it has lacked a name."""
        if record.must_not_write and (names := writes.names()):
            raise UnfitNode(f"it writes {min(names)!r}, and the node cannot observe that")
        trace = record.footprint.trace
        absent = set(absent_here([one.name for one in trace.missing], self._workspace.root))
        if script_id():  # its submitter may have the program, and learns only of what the script has lacked
            absent -= set(unstarted(trace))
        for doubt in judge(trace, absent):
            if doubt.kind == LEFT_ALIVE:
                raise NeedsClient(f"it leaves the program {doubt.subject!r} running")
            if doubt.kind in (MISSING, UNKNOWN_CALL):  # no check can settle these
                raise UnfitNode(f"{doubt.text} there")
        for finding in record.footprint.outside:
            if finding.base == "program":  # a node that cannot trace still sees `shutil.which`
                if not trace.is_complete and finding.difference(str(self._root)):
                    raise UnfitNode(f"a node lacks the program {finding.name!r}")
            elif path := finding.difference(str(self._root)):
                raise self._differing(finding, Path(path))
        if self._root != self._workspace.root:
            self._screen_beside(record)
        self._screen_unlisted(record.footprint.seen.missed)
        self._screen_special(record.footprint.seen)

    def _differing(self, finding: Finding, path: Path) -> NeedsClient:
        """Return what follows if this computer does not confirm a finding."""
        if finding.is_fonts:
            return UnfitNode(f"it needs the fonts in {str(path)!r}; install the same for the node's user")
        if finding.is_change:
            return _outside(path, self._workspace.root)
        if finding.is_download:  # another node may have it
            return UnfitNode(str(_outside(path, self._workspace.root)))
        if finding.state and not self._is_users(path):
            return UnfitNode(f"it uses {str(path)!r}, which is outside the workspace")
        return _outside(path, self._workspace.root)

    def _screen_special(self, seen: Observations) -> None:
        """No workspace has a named pipe, a socket or a device, and opening one here could wait for ever."""
        for name in sorted({*seen.missed, *seen.written}):
            with contextlib.suppress(OSError):
                mode = (self._root / name).stat().st_mode
                if not (stat.S_ISREG(mode) or stat.S_ISDIR(mode)):
                    raise NeedsClient(f"it uses {name!r}, which is a named pipe, a socket or a device")

    def screen_setup(self, setup: Observations, writes: HeldWrites, started_at: float) -> None:
        """Raise NeedsClient unless an initializer has acted as it would have when its pool started."""
        if names := setup.written.intersection([*writes.displaced(self._root), *writes.removed()]):
            raise NeedsClient(f"its initializer replaces or deletes {min(names)!r}; do that before the pool")
        for name in sorted({*setup.read, *setup.listed}):
            if changed_at(self._root / name) > started_at:
                raise NeedsClient(f"its initializer reads {name!r}, which has changed since the pool started")

    def stale(self, record: Record) -> set[str]:
        """Return the names at which a batch would now observe something else."""
        seen = record.footprint.seen
        return set(seen.conflicts(self._root)) - (record.ensured - seen.listed.keys())

    def refusal(self, reason: str, outside: str, is_of_node: bool) -> NeedsClient:
        """Return what follows from a node's refusal of an outside path, with the option that helps.

        A file that the node has concerns no other node, unless it is also among the user's data here. Nor
        does one whose folder this computer lacks.
        """
        path, project = Path(os.path.normpath(self._root / os.path.expanduser(outside))), self._workspace.root
        if (is_of_node and not self._is_users(path)) or not os.path.lexists(path.parent):
            return UnfitNode(reason)
        is_advised = is_users(path, project, True) or _is_temporary(path, project) or _cache_around(path)
        return _outside(path, project) if is_advised else NeedsClient(reason)

    def _is_users(self, path: Path) -> bool:
        return os.path.lexists(path) and (is_users(path, self._workspace.root, True) or is_home(path))

    def _screen_unlisted(self, missed: frozenset[str]) -> None:
        """Check the misses of what no workspace lists. Tools find the top of a project by testing `.git`."""
        workspace, layout, tested = self._workspace, self._workspace.header.layout, ""
        for name in sorted(missed):
            if os.path.lexists(self._root / name) and layout.own_name(name) not in workspace.returned:
                for top in map(str, reversed(PurePosixPath(name, "_").parents[:-1])):
                    if layout.covers(top) and is_unlisted((self._root / top).parent, Path(top).name):
                        if top != name:
                            cure = f"to send it, add --with {shlex.quote(layout.shown(top))}"
                            raise NeedsClient(f"it uses {layout.shown(top)!r}, which is hidden; {cure}")
                        workspace.add_sealed(layout.own_name(tested := name))
        if tested:
            raise Conflict(f"it looks for {layout.shown(tested)!r}, which is hidden")

    def _screen_beside(self, record: Record) -> None:
        """Check what a batch has done in the folders around the added ones, whose files its node lacks."""
        workspace, seen = self._workspace, record.footprint.seen
        for name in seen.written:
            workspace.include_output(name)
        for name in sorted({*seen.missed, *seen.listed}, reverse=True):
            if os.path.lexists(path := self._root / name) and not workspace.covers(path):
                raise _outside(path, workspace.root)
        # A check would take this for a difference of the node. Its local call makes the newer files.
        for name in sorted(seen.missed - record.ensured):
            with contextlib.suppress(OSError):
                is_beside = not workspace.header.layout.covers(name)
                if is_beside and (self._root / name).stat().st_ctime < self._began:
                    raise Conflict(f"it looks for {str(self._root / name)!r}, which the node did not know")

    def _screen_displaced(self, record: Record, writes: HeldWrites, given_at: float) -> None:
        """Refuse to replace or delete a file that has changed since a batch was given out."""
        root, footprint = self._root, record.footprint
        # Any other was made on the condition that nothing was there, or was read, and so is a conflict.
        blind = (footprint.overwritten - footprint.seen.missed - footprint.seen.read) | writes.removed()
        for name in blind.intersection(writes.displaced(root)):
            is_as_found = (root / name).is_symlink() or writes.is_as_found(root, name)
            is_newer = changed_at(root / name) >= given_at
            # A node is given no version of the files in an ignored folder.
            if is_as_found or (is_as_found is None and not is_newer) or writes.drop_if_equal(root, name):
                continue
            kind = NeedsClient if is_newer else Conflict
            raise kind(f"it replaces or deletes {name!r}, which has changed meanwhile")

    def commit(
        self,
        record: Record,
        writes: HeldWrites,
        is_serial: bool,
        given_at: float | None = None,
        created: Set[str] = frozenset(),
    ) -> None:
        """Put the files of a batch in place.

        Args:
            record, writes: of the batch.
            is_serial: no other call of the pool runs meanwhile.
            given_at: the `time.time` at which it left; None if it is replayed, and so takes effect as of now.
            created: names that it may create or append to, but not replace.

        Raises:
            Conflict, UnfitNode, NeedsClient: it does not count, and nothing has changed.
            OSError: only some of its files may be saved.
        """
        self.screen(record, writes)
        if given_at is not None:
            self._screen_displaced(record, writes, given_at - TICK_S * (not is_serial))
        footprint, root, names = record.footprint, self._root, writes.names()
        if mapped := mapped_among(root, footprint.seen.read):
            raise NeedsClient(
                f"it reads {min(mapped)!r}, which the program maps for writing; open it read-only"
            )
        stale = self.stale(record)
        stale |= {
            name for name in footprint.transient - record.ensured if os.path.lexists(root / name)
        } - names
        updated = (footprint.seen.read & names) - footprint.seen.listed.keys()
        if not is_serial:
            if shared := (updated & self._updated) | (updated & stale):
                raise NeedsClient(f"several calls update {min(shared)!r}")
            if locks := (footprint.transient - record.ensured) & self._transient:
                raise NeedsClient(f"several calls make and remove {min(locks)!r}, as a lock")
        # The folders above a staged file are staged too, whoever has made them.
        given = {str(one) for name in names for one in PurePosixPath(name).parents} - footprint.folders.keys()
        stale |= {name for name in footprint.parents if not os.path.isdir(root / name)}
        if stale:
            raise Conflict(f"it uses {min(stale)!r}, which changes while it runs")
        # No traced call shows that a program has asked an open file whether it needs a header.
        appended = {
            name
            for name, (part, is_append) in writes.files().items()
            if is_append and not (name in footprint.begun and _begin_alike(part, root / name))
        }
        blind = ((footprint.overwritten - created) | appended) - footprint.seen.missed
        try:
            with between_checkpoints() if names else contextlib.nullcontext():
                writes.commit(self._workspace, blind | given | record.ensured)
        except Outdated as error:
            raise Conflict(str(error)) from None
        except Refused as error:
            raise NeedsClient(str(error)) from None
        _set_times(root, record, names - appended)
        self._updated |= updated
        self._transient |= footprint.transient
        for name, content in record.bytecode.items():
            (root / name).parent.mkdir(exist_ok=True)
            (root / name).write_bytes(content)


def _set_times(root: Path, record: Record, saved: Set[str]) -> None:
    """Date what a batch has changed as make needs it: exactly, in its order, and by this disk's clock."""
    times, now_ns = {name: time_ns for name, time_ns in record.dated if name in saved}, 0
    for age, names in enumerate(reversed(record.touched)):
        for name in [one for one in names if one in saved or os.path.isdir(root / one)]:
            with contextlib.suppress(OSError):
                if not (now_ns or os.path.islink(root / name)):
                    os.utime(root / name)
                    now_ns = os.stat(root / name).st_mtime_ns
                times[name] = now_ns - 1000 * age  # a float still tells microseconds apart
    for name, time_ns in times.items():
        with contextlib.suppress(OSError, OverflowError):  # the file is another user's, or the time too large
            if not os.path.islink(root / name):
                os.utime(root / name, ns=(time_ns, time_ns))


def why_failed(error: BaseException) -> NeedsClient:
    """Return what the failure of a batch's task means: a Conflict, an UnfitNode or a plain NeedsClient."""
    if isinstance(error, NeedsClient):
        return error
    text = (str(error) or repr(error)).splitlines()[0]
    if CHANGED in text:
        return Conflict("it uses a file that changes while it runs")
    if isinstance(error, swarm.TaskFailed) and error.failure_code == "node_lost":
        return Conflict(text)
    is_of_node = isinstance(error, swarm.TaskError) and not getattr(error, "failure_code", "")
    return UnfitNode(text) if is_of_node else NeedsClient(text)


def _outside(path: Path, root: Path) -> NeedsClient:
    """Return that a call uses a path outside the workspace, with the option that adds it if there is one."""
    if _is_temporary(path, root):
        has_option = options.root and not options.temporary and not is_submitted()
        cure = "; to send it, add --with-temp" if has_option else ""
        return NeedsClient(f"it uses {str(path)!r}, which is outside the workspace and temporary{cure}")
    if cache := _cache_around(path):
        return _to_send(cache)
    wanted = path_to_send(path, root, is_wide=True)
    if not wanted.exists() and is_users(wanted.parent, root, True):  # the call creates it
        wanted = wanted.parent
    # What `tempfile` makes is private, and has another name in the next run.
    is_lasting = wanted.exists() and (is_users(wanted, root) or wanted.stat().st_mode & 0o077)
    if not is_lasting or not (wanted.is_file() or is_users(wanted, root, True)):
        return NeedsClient(f"it uses {str(path)!r}, which is outside the workspace")
    return _to_send(wanted)


def _to_send(path: Path) -> NeedsClient:
    cure = f"to send it, add --with {shlex.quote(str(path))}"
    return NeedsClient(f"it uses {str(path)!r}, which is outside the workspace; {cure}")


def _cache_around(path: Path) -> Path | None:
    """Return the existing folder of a program in ``~/.cache`` that has a path."""
    caches = Path(os.path.expanduser("~/.cache"))
    return next((one for one in (path, *path.parents) if one.parent == caches and os.path.isdir(one)), None)


def _is_temporary(path: Path, root: Path) -> bool:
    """Return whether a path looks like one from `tempfile`, which has another name in the next run."""
    made = os.path.join(tempfile.gettempdir(), tempfile.gettempprefix())
    return str(path).startswith(made) and not any(
        [str(one).startswith(made) and path.is_relative_to(one) for one in root.parents]
    )


def changed_at(path: Path) -> float:
    """Return when a file was last written or renamed, 0 if it is gone."""
    try:
        status = path.stat()
    except OSError:
        return 0.0
    # Windows has the time of creation there, and in a task's folder fetching a file changes it.
    return status.st_mtime if os.name == "nt" or is_submitted() else status.st_ctime


def _begin_alike(part: Path, target: Path) -> bool:
    try:
        with part.open("rb") as one, reading(target) as other:
            return one.readline(_LINE_BYTES_MAX) == other.readline(_LINE_BYTES_MAX) != b""
    except OSError:
        return False
