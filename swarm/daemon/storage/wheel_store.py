"""A node tells which packages it has, fetches wheels from peers, and evicts unused ones."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final, final

import trio

from swarm.core.errors import ProtocolError, TransportError
from swarm.core.ids import NodeId, short
from swarm.core.machines import trusted_ids
from swarm.exec.ipc.wheels import WHEEL_FILES, wheel_file, wheel_name
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime.env_cache import remove_unused
from swarm.gossip.table.members import Member
from swarm.net.transfer.object_client import ObjectClient
from swarm.packages.platforms import installed_versions, own_platform

ANSWER_TIMEOUT_S: Final = 10.0
ANSWER_SIZE_MAX: Final = 1024 * 1024
WHEELS_SIZE_MAX: Final = 2 * 1024**3
KEPT_S: Final = 24 * 3600.0
"""A wheel that was used so recently is not evicted: a detached job may need it on another node."""


@final
class WheelStore:
    """See the module's text.

    Args:
        me, store: this node and its objects.
        members: returns the members of the mesh.
        objects: reaches them.
        make_room: returns whether so many bytes fit into the store.
        why_closed: returns why the owner forbids transfers now, "" if they are allowed.
    """

    def __init__(
        self,
        me: NodeId,
        store: Path,
        members: Callable[[], list[Member]],
        objects: ObjectClient,
        make_room: Callable[[int], Awaitable[bool]],
        why_closed: Callable[[], str],
    ) -> None:
        self._me, self._store, self._members, self._objects = me, store, members, objects
        self._make_room, self._why_closed = make_room, why_closed
        self._fetching = trio.Lock()

    async def answer(self, subject: str) -> object:
        """Answer ``GET /packages/own``, or ``/packages/all`` for every member that runs tasks."""
        if subject != "all":
            return {**await trio.to_thread.run_sync(self._own), "closed": self._why_closed()}
        return [
            {
                "name": member.name,
                "id": short(member.node_id),
                "addresses": member.addresses,
                "is_entry": member.node_id == self._me,
                "trusts": trusted_ids(member.facts),
                "facts": "-".join([str(member.facts.get(key)) for key in ("python", "platform", "arch")]),
                **told,
            }
            for member, told in await self._ask_all()
            if member.facts.get("cores")
        ]

    async def fetch(self, wanted: list[tuple[bytes, int]]) -> str:
        """Copy wheels, given by digest and size, from the peers that have them; return why not, else ""."""
        async with self._fetching:
            lacking = [one for one in wanted if not (self._store / wheel_file(one[0])).exists()]
            if lacking and (reason := self._why_closed()):
                return f"its owner lets it copy nothing now: {reason}"
            peers = await self._ask_all() if lacking else []
            for digest, size in lacking:
                holders = [one for one, told in peers if wheel_file(digest) in told.get("wheels", ())]
                if not await self._make_room(size):
                    return "its disk has no room for them; free some space there"
                try:
                    sources = [(one.node_id, one.addresses) for one in holders]
                    await self._objects.fetch_object(wheel_name(digest), digest, size, sources, self._store)
                except TransportError:
                    return "no node within its reach has their wheels; submit the work again"
                except OSError as error:
                    return f"its store cannot be written: {error.strerror}"
        return ""

    def _own(self) -> dict[str, object]:
        _evict_wheels(self._store, sum([size for _, size, _ in _wheels_in(self._store)]) - WHEELS_SIZE_MAX)
        wheels = [path.name for _, _, path in _wheels_in(self._store)]
        return {"platform": list(own_platform()), "packages": installed_versions(), "wheels": wheels}

    async def _ask_all(self) -> list[tuple[Member, dict[str, Any]]]:
        """Return the present members, each with its answer; that of a silent one is empty."""
        present = [one for one in self._members() if one.state in ("alive", "suspect")]
        found: list[tuple[Member, dict[str, Any]]] = [(one, {}) for one in present]

        async def ask(one: Member, told: dict[str, Any]) -> None:
            with contextlib.suppress(TransportError, ProtocolError, OSError):
                if one.node_id == self._me:
                    answer = await self.answer("own")
                else:
                    get = self._objects.get_json
                    answer = await get(one.node_id, one.addresses, "/packages/own", ANSWER_SIZE_MAX)
                told.update(answer if isinstance(answer, dict) else {})

        with trio.move_on_after(ANSWER_TIMEOUT_S):
            async with trio.open_nursery() as nursery:
                for member, told in found:
                    if member.state == "alive":  # a sleeping one would hold up every submission
                        nursery.start_soon(ask, member, told)
        return found


def evict_packages(store: Path, excess: int) -> int:
    """Remove unused environments, then old wheels, to free so many bytes; return what is still too much."""
    return _evict_wheels(store, remove_unused(store.parent / ENVIRONMENTS, excess))


def _evict_wheels(store: Path, excess: int) -> int:
    for used_s, size, path in _wheels_in(store) if excess > 0 else []:
        if excess > 0 and abs(time.time() - used_s) > KEPT_S:
            with contextlib.suppress(OSError):
                path.unlink()
                excess -= size
    return excess


def _wheels_in(store: Path) -> list[tuple[float, int, Path]]:
    found: list[tuple[float, int, Path]] = []
    for path in store.glob(f"{WHEEL_FILES}*.0"):
        with contextlib.suppress(OSError):
            status = path.lstat()
            found.append((status.st_mtime, status.st_size, path))
    return sorted(found)
