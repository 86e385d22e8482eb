"""What files need of the mesh: names from the leader, and blocks straight from and to the nodes."""

from __future__ import annotations

import contextlib
import errno
import itertools
import os
import threading
import time
from collections.abc import Iterator
from functools import partial
from typing import Any, Final, NamedTuple, cast

from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.mesh import Mesh, current_mesh, open_meshes, unopened_mesh
from swarm.core.errors import (
    ConnectionLost,
    LocalProtocolError,
    RemoteProtocolError,
    StorageError,
    TransportError,
)
from swarm.core.ids import Address, NodeId, object_path
from swarm.exec.runtime.this_task import is_in_task
from swarm.fs.paths import error_about
from swarm.home.gaps import warn_of_gaps
from swarm.net.transfer.chunks import SUM_BYTES, chunks_in, fetch_chunks, is_intact
from swarm.wire.files import FILES_OP, ROOT, BlockRef, Row, row_untrusted
from swarm.wire.messages import ENCODING_RAW

PATIENCE_S: Final = 60.0
"""So long a request is repeated while no leader answers."""
MISSING_S: Final = 15.0
"""So long a reader waits for a copy of a block: a node that restarts is back by then."""
PAUSE_S: Final = 0.5
NODES_FRESH_S: Final = 2.0
AVOID_S: Final = 30.0
"""So long a node that has failed is tried last."""
_TEXTS: Final = {"EDQUOT": "the mesh has 500,000 files and folders, the most it may; remove some"}
DAMAGED: Final = "this file is damaged on every node that is up; put it again (`swarm fs check` lists all)"

_lock = threading.Lock()
if hasattr(os, "register_at_fork"):  # another thread may hold it
    os.register_at_fork(after_in_child=lambda: globals().update(_lock=threading.Lock()))
_kept: Final[dict[tuple[str, str], Mesh]] = {}
_failed: Final[dict[NodeId, float]] = {}


class Located(NamedTuple):
    """A row, and for each of its blocks the nodes that have it, if that was asked for."""

    row: Row
    holders: list[list[NodeId]]


class Remote:
    """The requests of one `FileSystem`; any thread may make them.

    Attributes:
        missing_s: how long a read waits for a copy of a block.
    """

    def __init__(self, mesh: Mesh | None) -> None:
        self.missing_s = MISSING_S
        self._mesh = mesh
        self._nodes: tuple[float, Mesh | None, list[NodeId]] = (0.0, None, [])
        self._turns = itertools.count(os.urandom(1)[0])

    def mesh(self) -> Mesh:
        """Return the given mesh, else the innermost open one, else a connection that this process keeps."""
        try:
            return self._mesh or current_mesh()
        except LocalProtocolError:
            key = (os.environ.get("SWARM_HOME", ""), os.environ.get("SWARM_MESH", ""))
        with _lock:
            if _kept.get(key) not in open_meshes:
                mesh = unopened_mesh(output=False)
                mesh.is_private = True
                _kept[key] = mesh.open()
            return _kept[key]

    # Names

    def ask(self, what: str, about: str, **args: object) -> dict[str, Any]:
        """Return the leader's answer to a request about a path; raises the OSError that it names."""
        mesh, give_up = self.mesh(), time.monotonic() + PATIENCE_S
        request = {"do": what, "path": about, "token": os.urandom(8), "mtime": time.time(), **args}
        answer: dict[str, Any] | None = None
        while answer is None:
            try:
                answer = mesh.call(FILES_OP, request)
            except Refused as error:
                if error.code != CODE_NO_MESH or time.monotonic() > give_up:
                    raise
                time.sleep(PAUSE_S)
            except ConnectionLost:
                if mesh in _kept.values():
                    mesh.close()  # the next request connects anew
                raise
        warn_of_gaps(answer, "files in the mesh")
        if "errno" in answer:
            name = answer["errno"]
            raise error_about(answer["path"], getattr(errno, name), _TEXTS.get(name, ""))
        return answer

    def stat(self, path: str, *, blocks: bool = False) -> Located:
        """Return what has a path."""
        row, holders = self.ask("stat", path, blocks=blocks)["rows"][0]
        return Located(_row_of(row), holders)

    def rows(self, path: str, *, deep: bool, blocks: bool = False) -> Iterator[Located]:
        """Yield a file, or what is in a folder, by path."""
        after, has_more = "", True
        while has_more:
            answer = self.ask("list", path, after=after, deep=deep, blocks=blocks)
            has_more = answer["more"]
            for row, holders in answer["rows"]:
                after = row[3]
                yield Located(_row_of(row), holders)

    # Blocks

    def next_turn(self) -> int:
        """Return a number that sends a run of blocks to another node than the last run."""
        return next(self._turns)

    def upload(self, path: str, block: BlockRef, data: bytes, turn: int) -> None:
        """Put a block on some node: in a task its own, else the one whose turn it is.

        Raises:
            OSError: ENOSPC if no node takes it, EIO if none is reached.
        """
        mesh, reasons = self.mesh(), []
        until, asked, nodes = self._nodes
        if asked is not mesh or time.monotonic() > until:
            nodes = sorted(self.ask("usage", path)["nodes"])
            self._nodes = (time.monotonic() + NODES_FRESH_S, mesh, nodes)
        turn %= max(len(nodes), 1)
        number = errno.EIO
        for node, address in _places(mesh, nodes[turn:] + nodes[:turn]):
            try:
                put = mesh.engine.objects.put_object
                mesh.run_trio(partial(put, address, block.name, data, ENCODING_RAW, block.digest))
            except StorageError:
                number = errno.ENOSPC
                reasons.append(f"{mesh.node_name(node)} is full")
            except (TransportError, RemoteProtocolError):
                _failed[node] = time.monotonic() + AVOID_S
                reasons.append(f"{mesh.node_name(node)} does not answer")
            else:
                return
        cure = "remove files (`swarm fs rm`) or add a node" if number == errno.ENOSPC else "see `swarm nodes`"
        why = ", ".join(reasons[:5]) or "none may copy data now"
        raise error_about(path, number, f"no node takes the file ({why}); {cure}")

    def read(self, path: str, block: BlockRef, holders: list[NodeId], spans: list[range]) -> list[bytes]:
        """Return the checked content of spans of a block; `holders` is kept up to date.

        Raises:
            OSError: EIO if no node gives them.
        """
        contents = self.salvage(path, block, holders, spans)
        if None in contents:
            raise damaged_error(path)
        return cast("list[bytes]", contents)

    def salvage(
        self, path: str, block: BlockRef, holders: list[NodeId], spans: list[range]
    ) -> list[bytes | None]:
        """As :meth:`read`, but with None for a span that has a chunk which is damaged in every copy."""
        give_up, pause_s = time.monotonic() + self.missing_s, 0.0
        places = [chunks_in(span) for span in spans]
        lacking = list(itertools.chain(*places))
        found: dict[range, memoryview] = {}
        while True:
            why = self._gather(block, holders, lacking, found)
            if not lacking:
                break
            time.sleep(pause_s)
            known = self.ask("locate", path, block=block.to_wire(), bring=pause_s > 0)
            if known["is_removed"]:
                raise error_about(path, errno.ESTALE, "the file was replaced or removed while it was read")
            is_tried = set(known["holders"]) <= set(holders)
            is_late = is_tried and time.monotonic() >= give_up
            if not why and (is_late or (is_tried and known.get("is_damaged"))):
                break
            if is_late:
                raise error_about(path, errno.EIO, why)
            holders[:], pause_s = known["holders"], PAUSE_S
        return [
            b"".join([found[one] for one in some]) if all(one in found for one in some) else None
            for some in places
        ]

    def _gather(
        self, block: BlockRef, holders: list[NodeId], lacking: list[range], found: dict[range, memoryview]
    ) -> str:
        """Move chunks from `lacking` to `found`, from whoever has them; return why some node gave none."""
        mesh = self.mesh()
        nodes = _places(mesh, holders)
        why = (
            ""
            if nodes
            else "no node that is up has a block of this file; start the missing nodes (`swarm nodes`)"
        )
        for node, address in nodes:
            fetch = partial(fetch_chunks, mesh.engine.objects, (node, [address]), block.name, lacking)
            try:
                chunks = mesh.run_trio(fetch) if lacking else {}
            except (TransportError, RemoteProtocolError) as error:
                _failed[node] = time.monotonic() + AVOID_S
                why = f"{mesh.node_name(node)} does not give a block of this file ({error})"
            else:
                found.update({at: one[:-SUM_BYTES] for at, one in chunks.items() if is_intact(one, at)})
                lacking[:] = [place for place in lacking if place not in found]
            if not lacking:
                break
            with contextlib.suppress(Refused):
                mesh.call(FILES_OP, {"do": "locate", "block": block.to_wire(), "damaged": node})
        return why

    def verify(self, block: BlockRef, node: NodeId) -> bool | None:
        """Have a node read a block back from its disk; return whether it is intact, None for no answer."""
        mesh, target = self.mesh(), f"/verify/{object_path(block.name)}"
        for _, address in _places(mesh, [node]):
            ask = partial(mesh.engine.objects.get_json, node, [address], target, 1000, PATIENCE_S)
            with contextlib.suppress(TransportError, RemoteProtocolError):
                return mesh.run_trio(ask) == block.digest.hex()
        return None


def damaged_error(path: str) -> OSError:
    """Return the error for a file with a chunk that is intact on no node."""
    return error_about(path, errno.EIO, DAMAGED)


def _places(mesh: Mesh, nodes: list[NodeId]) -> list[tuple[NodeId, Address]]:
    """Return nodes with their addresses: that of this task first, those that have just failed last."""
    session, now = mesh.engine.session, time.monotonic()
    known = {peer.node: peer.address for peer in session.peers}
    known[session.node] = mesh.engine.address
    own = session.node if is_in_task() else b""
    ranked = sorted(nodes, key=lambda node: (_failed.get(node, 0.0) > now, node != own))
    return [(node, known[node]) for node in ranked if node in known]


def _row_of(fields: list[Any]) -> Row:
    return ROOT if fields[3] == "/" else row_untrusted(fields)


def _after_fork() -> None:
    global _lock  # noqa: PLW0603 - a thread of the parent may have held it
    _lock = threading.Lock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
