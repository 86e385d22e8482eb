"""The client's half of a transaction: a batch counts only if what it observed is true of the real disk."""

from __future__ import annotations

import contextlib
import os
import shlex
from pathlib import Path, PurePosixPath
from typing import Final, final

import swarm
from swarm.adapter.files import CHANGED, HeldWrites, Outdated, Refused, Workspace, is_unlisted
from swarm.adapter.reruns import between_checkpoints
from swarm.pools.calls import Conflict, NeedsClient, UnfitNode
from swarm.pools.worker.transaction import Record

_LINE_BYTES_MAX: Final = 4096


@final
class Committer:
    """Commits the batches of one pool, one at a time."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace, self._root = workspace, workspace.root
        self._updated: set[str] = set()
        self._transient: set[str] = set()

    def screen(self, record: Record, writes: HeldWrites) -> None:
        """Raise NeedsClient or UnfitNode if a batch would not count on any version of the workspace."""
        if record.must_not_write and (names := writes.names()):
            raise UnfitNode(f"it writes {min(names)!r}, and the node cannot observe that")
        for finding in record.footprint.outside:
            if path := finding.difference(str(self._root)):
                if finding.base == "program":
                    raise UnfitNode(f"a node lacks the program {finding.name!r}")
                is_setting_of_node = finding.base == "home" and finding.name[0] == "." and finding.state
                raise (UnfitNode if is_setting_of_node else NeedsClient)(
                    f"it uses {path!r}, which is outside the workspace"
                )
        for name in sorted(record.footprint.seen.missed - self._workspace.returned):
            if os.path.lexists(self._root / name):
                for top in map(str, reversed(PurePosixPath(name, "_").parents[:-1])):
                    if is_unlisted(self._root, top):
                        cure = f"to send it, add --with {shlex.quote(top)}"
                        raise NeedsClient(f"it uses {top!r}, which is hidden; {cure}")

    def commit(self, record: Record, writes: HeldWrites, is_serial: bool) -> None:
        """Put the files of a batch in place; `is_serial` if no other call of the pool runs meanwhile.

        Raises:
            Conflict, UnfitNode, NeedsClient: it does not count, and nothing has changed.
            OSError: only some of its files may be saved.
        """
        self.screen(record, writes)
        footprint, root, names = record.footprint, self._root, writes.names()
        stale = set(footprint.seen.conflicts(root)) - (record.ensured - footprint.seen.listed.keys())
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
        blind = (footprint.overwritten | appended) - footprint.seen.missed
        try:
            with between_checkpoints() if names else contextlib.nullcontext():
                writes.commit(self._workspace, blind | given | record.ensured)
        except Outdated as error:
            raise Conflict(str(error)) from None
        except Refused as error:
            raise NeedsClient(str(error)) from None
        self._updated |= updated
        self._transient |= footprint.transient
        for name, content in record.bytecode.items():
            (root / name).parent.mkdir(exist_ok=True)
            (root / name).write_bytes(content)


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


def _begin_alike(part: Path, target: Path) -> bool:
    try:
        with part.open("rb") as one, target.open("rb") as other:
            return one.readline(_LINE_BYTES_MAX) == other.readline(_LINE_BYTES_MAX) != b""
    except OSError:
        return False
