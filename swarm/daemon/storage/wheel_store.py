"""A node tells which packages it has, fetches wheels from peers, and evicts unused ones."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, Final, final

import trio

from swarm.core.errors import DecodeError, ProtocolError, TransportError
from swarm.core.ids import NodeId, short
from swarm.core.machines import trusted_ids
from swarm.daemon.storage.job_files import Program, answer_about_files
from swarm.exec.ipc.cached_files import mark_used
from swarm.exec.ipc.store_quota import store_size
from swarm.exec.ipc.wheels import ONLY_ROOM, WHEEL_FILES, wheel_file, wheel_name
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime.packages.env_cache import PACKAGES, remove_unmarked, remove_unused
from swarm.gossip.table.members import Member
from swarm.net.object_files import open_in_store, sync_file
from swarm.net.transfer.object_client import ObjectClient
from swarm.node.members import PRESENT
from swarm.packages.pip import INDEX_TIMEOUT_S, versions_offered
from swarm.packages.platforms import installed_versions, normalized, own_platform
from swarm.wire.snapshots import Head
from swarm.wire.task_checkpoints import CHECKPOINT_SIZE_MAX

ANSWER_TIMEOUT_S: Final = 10.0
ANSWER_SIZE_MAX: Final = 1024 * 1024
WHEELS_SIZE_MAX: Final = 2 * 1024**3
KEPT_S: Final = 24 * 3600.0
"""A wheel that was used so recently is not evicted: a detached job may need it on another node."""
SLOWEST_BYTES_S: Final = 100_000
_SEGMENTS_AT_ONCE: Final = 4
"""Of a snapshot that is copied; tasks get their wheels in between."""
_KEEP: Final = re.compile(r"files\.keep\.(\w+)\.([0-9a-f]{32})\.(\d+\.\d+)\.(failed|resumable)\.(\d{1,7})")


@final
class WheelStore:
    """See the module's text.

    Args:
        me, store: this node and its objects.
        members: returns the members of the mesh.
        objects: reaches them.
        make_room: returns whether so many bytes fit into the store.
        bound: returns how many it could hold at most; blocks.
        why_closed: returns why the owner forbids transfers now, "" if they are allowed.
        programs_of: returns the running scripts and commands of a job.
    """

    def __init__(
        self,
        me: NodeId,
        store: Path,
        members: Callable[[], list[Member]],
        objects: ObjectClient,
        make_room: Callable[[int], Awaitable[bool]],
        bound: Callable[[], int],
        why_closed: Callable[[], str],
        programs_of: Callable[[str], list[Program]],
    ) -> None:
        self._programs_of = programs_of
        self._me, self._store, self._members, self._objects = me, store, members, objects
        self._make_room, self._bound, self._why_closed = make_room, bound, why_closed
        self._fetching = trio.Lock()
        self._one_pip = trio.CapacityLimiter(1)

    async def answer(self, subject: str) -> object:
        """Answer ``GET /packages/own``, or ``/packages/all`` for every member that runs tasks.

        With ``.NAME`` behind either, a node also tells the versions of that package which its pip can get.
        With ``.files.QUESTION``, it answers for `swarm.daemon.storage.job_files` instead; with
        ``.files.room``, how many more bytes its store takes. With ``.files.keep.MARK.SIZE``, it copies the
        snapshot whose head has that mark and size.
        """
        subject, _, name = subject.partition(".")
        if subject == "all":
            return await self._of_all(name)
        if name == "files.room":
            return {"files": [await trio.to_thread.run_sync(lambda: self._bound() - store_size(self._store))]}
        if asked := _KEEP.fullmatch(name):
            return {"is_kept": await self._keep(*asked.groups())}
        if name.startswith("files."):
            programs = self._programs_of(f"{name}.".split(".")[2])
            return {
                "files": await trio.to_thread.run_sync(answer_about_files, self._store, name[6:], programs)
            }
        if name:
            is_asked = re.fullmatch(r"[a-z0-9][a-z0-9-]{0,200}", name) and not self._why_closed()
            ask = partial(trio.to_thread.run_sync, abandon_on_cancel=True, limiter=self._one_pip)
            return {"offered": await ask(self._offered, name) if is_asked else None}
        return {**await trio.to_thread.run_sync(self._own), "closed": self._why_closed()}

    async def _of_all(self, name: str) -> list[dict[str, Any]]:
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
            for member, told in await self._ask_all(name)
            if member.facts.get("cores")
        ]

    async def copy_out(self, mark: str) -> bool:
        """Have another node cache a snapshot; return whether one has. Raises OSError and DecodeError."""
        head, members = self._head(mark.split(".")[1]), self._members()
        hosts = [one.facts.get("host") for one in members if one.node_id == self._me]
        others = [
            one
            for one in members
            if one.node_id != self._me and one.state == "alive" and one.facts.get("cores")
        ]
        target = f"/packages/own.files.keep.{mark}.{len(head.data)}"
        wait_s = ANSWER_TIMEOUT_S + sum([one.size for one in head.stored]) / SLOWEST_BYTES_S
        for one in sorted(others, key=lambda one: one.facts.get("host") in hosts):
            with contextlib.suppress(TransportError, ProtocolError):
                answer = await self._objects.get_json(
                    one.node_id, one.addresses, target, ANSWER_SIZE_MAX, wait_s
                )
                if answer == {"is_kept": True}:
                    return True
        return False

    async def _keep(self, job: str, digest: str, attempt: str, kind: str, size: str) -> bool:
        """Clients find the copy only once it is whole. If its job is removed meanwhile, it goes too."""
        names, is_kept = [digest], False
        with contextlib.suppress(OSError, DecodeError):
            begun = mark_used(self._store, job, digest)
            is_whole = not await self.fetch([(bytes.fromhex(digest), int(size))])
            wanted = [(one.digest, one.size) for one in self._head(digest).stored]
            lacking = [size for one, size in wanted if not (self._store / wheel_file(one)).exists()]
            is_whole = is_whole and await self._make_room(sum(lacking)) and begun.exists()
            names += [one.hex() for one, _ in wanted if is_whole]
            for name in names[1:]:
                mark_used(self._store, job, name)
            for at in range(0, len(wanted), _SEGMENTS_AT_ONCE):
                is_whole = is_whole and not await self.fetch(wanted[at : at + _SEGMENTS_AT_ONCE], True)
            for name in names if is_whole else ():
                await trio.to_thread.run_sync(sync_file, self._store / wheel_file(bytes.fromhex(name)))
            if is_whole and begun.exists():
                mark_used(self._store, job, f"{digest}.{attempt}", kind)
                is_kept = True
        await trio.to_thread.run_sync(remove_unmarked, self._store, names)
        return is_kept

    def _head(self, digest: str) -> Head:
        with open_in_store(self._store / wheel_file(bytes.fromhex(digest))) as file:
            return Head(file.read(CHECKPOINT_SIZE_MAX))

    async def fetch(self, wanted: list[tuple[bytes, int]], may_share: bool = False) -> str:
        """Copy wheels, given by digest and size, from the peers that have them; return why not, else ""."""
        if wanted and wanted[0][0] == ONLY_ROOM:
            return "" if await self._make_room(wanted[0][1]) else "its disk has no room"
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
                    await self._objects.fetch_object(
                        wheel_name(digest), digest, size, sources, self._store, may_share
                    )
                except TransportError:
                    return "no node within its reach has their wheels; submit the work again"
                except OSError as error:
                    return f"its store cannot be written: {error.strerror}"
        return ""

    def _own(self) -> dict[str, object]:
        answer_about_files(self._store, "")  # which removes what has expired
        _evict_wheels(self._store, sum([size for _, size, _ in _wheels_in(self._store)]) - WHEELS_SIZE_MAX)
        wheels = [path.name for _, _, path in _wheels_in(self._store)]
        told = {"platform": list(own_platform()), "packages": installed_versions()}
        return {**told, "wheels": wheels, "room": self._bound()}

    def _offered(self, name: str) -> list[str] | None:
        """Return the versions that the node's index has, and those that it has got from there before."""
        found = versions_offered(name, INDEX_TIMEOUT_S)
        folder = self._store.parent / ENVIRONMENTS
        files = [path.name for path in (*folder.glob("*/*.whl"), *folder.glob(f"*/{PACKAGES}/*.dist-info"))]
        kept = [file.removesuffix(".dist-info").split("-") for file in files]
        return None if found is None else found + [one[1] for one in kept if normalized(one[0]) == name]

    async def _ask_all(self, name: str = "") -> list[tuple[Member, dict[str, Any]]]:
        """Return the present members, each with its answer; that of a silent one is empty."""
        present = [member for member in self._members() if member.state in PRESENT]
        found: list[tuple[Member, dict[str, Any]]] = [(one, {}) for one in present]

        subject, wait_s = (f"own.{name}", INDEX_TIMEOUT_S * ("." not in name)) if name else ("own", 0.0)

        async def ask(one: Member, told: dict[str, Any]) -> None:
            with contextlib.suppress(TransportError, ProtocolError, OSError):
                if one.node_id == self._me:
                    answer = await self.answer(subject)
                else:
                    get = self._objects.get_json
                    answer = await get(
                        one.node_id, one.addresses, f"/packages/{subject}", ANSWER_SIZE_MAX, wait_s
                    )
                told.update(answer if isinstance(answer, dict) else {})

        with trio.move_on_after(ANSWER_TIMEOUT_S + wait_s):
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
