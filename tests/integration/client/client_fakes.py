"""Nodes and a network that are none, for the engine of a client, under a clock that jumps."""

from __future__ import annotations

import math
import pickle
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import trio
import trio.testing

from swarm import Mesh, aio
from swarm.client.connection.transport import Sources
from swarm.core.errors import (
    ConnectFailed,
    ConnectionLost,
    StorageError,
)
from swarm.core.ids import NO_BALLOT, Address, NodeId, ObjectName
from swarm.net.streams.activity import Activity
from swarm.wire.codec import Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.facts import Completion, Output, digest_of
from swarm.wire.job_part import job_part_untrusted
from swarm.wire.messages import (
    CLIENT_ACCEPTED,
    CLIENT_CALL,
    CLIENT_RELEASE,
    CLIENT_REPLY,
    CLIENT_SUBMIT,
    CLIENT_UPDATE,
    CLIENT_WATCH,
    CLIENT_WELCOME,
    ENCODING_PICKLE,
    ENCODING_RAW,
    KIND_DATA,
)


class FakeMesh:
    """Nodes that accept everything and answer each task with its index; shared truth, like the real one."""

    def __init__(self, *names: str) -> None:
        self.names = names
        self.dead: set[str] = set()
        self.why_away = ""
        self.mute: list[str] = []
        self.activities: dict[str, Activity] = {}
        self.is_silent = False
        self.parts: dict[tuple[bytes, int], bytes] = {}
        self.submissions: list[tuple[str, int]] = []
        self.closed: dict[bytes, int] = {}
        self.cancelled: list[bytes] = []
        self.released: list[int] = []
        self.puts: list[tuple[str, int]] = []
        self.is_working = True
        self.reason = ""
        self.is_acknowledging = True
        self.is_welcoming = True
        self.store_is_full = False
        self.large: bytes | None = None
        self.holders: list[str] = []
        self.givers: list[str] = []
        self.lost_transfers = 0
        self.dial_s = 0.0
        self.links: list[FakeLink] = []
        self.refusals: list[int] = []

    def address(self, name: str) -> Address:
        return (name, 7117)

    def node(self, name: str) -> NodeId:
        return name.encode().ljust(16, b".")

    def kill(self, name: str) -> None:
        self.dead.add(name)
        for link in self.links:
            if link.name == name:
                link.break_off()

    def work(self, job: bytes) -> list[object]:
        """Return completions of everything kept, or nothing while not working."""
        rows: list[object] = []
        for (owner, _), blob in sorted(self.parts.items()):
            part = job_part_untrusted(blob)
            for index, task in enumerate(part.tasks, part.first_task):
                if owner == job and task.kind != KIND_DATA and task.is_kept and self.is_working:
                    data = pickle.dumps(index)
                    output = Output(digest_of(data), len(data), ENCODING_PICKLE, data)
                    if self.large is not None:
                        output = Output(digest_of(self.large), len(self.large), ENCODING_RAW, None)
                    node = self.node(self.names[0])
                    rows.append(Completion(index, 1, node, b"", 0.0, [output], None).to_wire())
        return rows

    def details(self, job: bytes) -> list[object]:
        """Return what the mesh tells of the tasks of a job while it does not work."""
        parts = [job_part_untrusted(blob) for (owner, _), blob in sorted(self.parts.items()) if owner == job]
        rows = [row for part in parts for row in enumerate(part.tasks, part.first_task)]
        return [{"task": index, "state": "ready"} for index, task in rows if task.kind != KIND_DATA]

    def state(self, job: bytes) -> str:
        if job in self.cancelled:
            return "cancelled"
        return "done" if job in self.closed and self.is_working else "running"


class FakeLink:
    def __init__(self, mesh: FakeMesh, name: str) -> None:
        self.mesh, self.name = mesh, name
        self.send, self.receive = trio.open_memory_channel[bytes](1000)
        self.is_broken = False
        self.watched: dict[bytes, bool] = {}
        if mesh.is_welcoming:
            peers = [
                [mesh.node(peer), peer, *mesh.address(peer)] for peer in mesh.names if peer not in mesh.dead
            ]
            self.say(CLIENT_WELCOME, mesh.node(name), name, b"", peers)

    def say(self, kind: int, *body: object) -> None:
        self.send.send_nowait(pack_frame(kind, Stamp(self.mesh.node(self.name), NO_BALLOT, 0), list(body)))

    def update(self, job: bytes, is_whole: bool = False) -> None:
        rows = self.mesh.work(job)
        counts = [len(rows), len(rows), 0, 0]
        self.say(
            CLIENT_UPDATE, job, self.mesh.state(job), 1, counts, rows, self.mesh.reason, is_whole, len(rows)
        )

    def break_off(self) -> None:
        self.send.close()
        self.is_broken = True

    async def send_messages(self, payloads: Sequence[bytes]) -> None:
        await trio.lowlevel.checkpoint()
        if self.name in self.mesh.dead or self.is_broken:
            raise ConnectionLost("dead")
        for payload in payloads:
            frame = unpack_frame_untrusted(payload)
            if self.name not in self.mesh.mute:
                self.take(frame.kind, frame.body)

    def take(self, kind: int, body: list[Any]) -> None:
        mesh = self.mesh
        if kind == CLIENT_SUBMIT:
            request, job, part, blob, total = body[:5]
            mesh.submissions.append((self.name, part))
            if mesh.is_acknowledging:
                mesh.parts[job, part] = blob
                if total:
                    mesh.closed[job] = total
                self.say(CLIENT_ACCEPTED, request, job, part, [self.name])
            if job in self.watched:
                self.update(job)
        elif kind == CLIENT_WATCH:
            self.watched[body[1]] = True
            if not mesh.is_silent:
                self.update(body[1], True)
        elif kind == CLIENT_RELEASE:
            mesh.released += body[1]
        elif kind == CLIENT_CALL:
            self.answer(*body)

    def answer(self, request: int, op: str, args: dict[str, Any]) -> None:
        mesh = self.mesh
        if op == "close":
            mesh.closed[args["job"]] = args["parts"]
        elif op == "cancel" and "task" in args:  # as a leader of 0.1.0
            self.say(CLIENT_REPLY, request, False, {"code": 1, "message": "no such task"})
            return
        elif op == "cancel":
            mesh.cancelled.append(args["job"])
        elif op in ("locate", "fetch") and mesh.refusals:
            self.say(CLIENT_REPLY, request, False, {"code": mesh.refusals.pop(), "message": "not now"})
            return
        elif op in ("locate", "fetch"):
            assert mesh.large is not None
            value = {"size": len(mesh.large), "digest": digest_of(mesh.large), "encoding": ENCODING_RAW}
            if op == "locate":
                value["holders"] = [mesh.node(name) for name in mesh.holders]
            elif mesh.store_is_full:
                self.say(CLIENT_REPLY, request, False, {"code": 3, "message": "no room"})
                return
            elif self.name not in mesh.holders:
                mesh.holders.append(self.name)
            self.say(CLIENT_REPLY, request, True, value)
            return
        elif op == "fail":
            self.say(CLIENT_REPLY, request, False, {"code": 4, "message": "not allowed"})
            return
        value = {"tasks_detail": mesh.details(args["job"])} if op == "job" else {"op": op}
        self.say(CLIENT_REPLY, request, True, value)
        for job in [] if mesh.is_silent else self.watched:
            self.update(job)

    def ping(self) -> None:
        pass

    def take_activity(self) -> Activity:
        return self.mesh.activities.get(self.name, Activity.HEARD)

    async def receive_messages(self) -> list[bytes]:
        try:
            return [await self.receive.receive()]
        except trio.EndOfChannel:
            raise ConnectionLost("the node is gone") from None

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()
        self.receive.close()


class FakeTransport:
    def __init__(self, mesh: FakeMesh, found: Sequence[str] = ()) -> None:
        self.mesh = mesh
        self.found = found
        self.objects = self.reach = self.credentials = self
        self.digest_key = b""
        self.known_nodes = None
        self.own_node: list[Address] = []
        self.dialled: list[str] = []
        self.is_closed = False

    async def dial(self, address: Address) -> tuple[FakeLink, NodeId]:
        name = address[0]
        self.dialled.append(name)
        await trio.sleep(0.01)
        if name in self.mesh.dead or name not in self.mesh.names:
            raise ConnectFailed(f"{name} port {address[1]}: refused")
        link = FakeLink(self.mesh, name)
        self.mesh.links.append(link)
        return link, self.mesh.node(name)

    async def check_key(self, *_addresses) -> None:
        """This mesh never changes its key."""

    ask_about_key = check_key

    def refuse_retired_key(self) -> None:
        pass

    async def put_object(self, address: Address, name, *_item) -> None:
        await trio.lowlevel.checkpoint()
        if self.mesh.store_is_full:
            raise StorageError("the store is full")
        self.mesh.puts.append((address[0], name[1]))

    async def fetch(self, name: ObjectName, digest: bytes, size: int, sources: Sources) -> bytes:
        await trio.lowlevel.checkpoint()
        names = [address[0] for _, (address,) in sources if address[0] not in self.mesh.dead]
        await trio.sleep(self.mesh.dial_s * (len(sources) - len(names)))
        if not names or self.mesh.lost_transfers:
            self.mesh.lost_transfers = max(self.mesh.lost_transfers - 1, 0)
            raise ConnectionLost("dead")
        assert names[0] in self.mesh.holders, "only who has it is asked for it"
        self.mesh.givers.append(names[0])
        assert self.mesh.large is not None
        return self.mesh.large

    async def put_batch(self, address, objects, is_draft=False) -> bool:
        return False  # so that each upload is seen

    async def fetch_batch(self, node, address, wanted) -> dict[ObjectName, bytes]:
        return {}

    def node_addresses(self) -> list[Address]:
        return self.own_node

    def how_to_get_a_node(self) -> str:
        return "start one with `swarm join`"

    async def why_own_node_is_away(self) -> str:
        await trio.lowlevel.checkpoint()
        return self.mesh.why_away

    async def discover(self) -> list[Address]:
        await trio.sleep(0.5)
        return [self.mesh.address(name) for name in self.found]

    async def aclose(self) -> None:
        self.is_closed = True


Body = Callable[[aio.Mesh, FakeMesh], Any]


def run(
    body: Body,
    mesh: FakeMesh | None = None,
    first: Sequence[str] = ("a",),
    found: Sequence[str] = (),
    transport: FakeTransport | None = None,
) -> FakeTransport:
    """Run `body` with a connected mesh, under a clock that jumps."""
    fake = mesh or FakeMesh("a", "b", "c")
    transport = transport or FakeTransport(fake, found)
    clock = trio.testing.MockClock()

    async def main() -> None:
        trio.lowlevel.spawn_system_task(_skip_waits, clock)
        addresses = [fake.address(name) for name in first]
        with trio.fail_after(1000):
            async with aio._running(lambda: Mesh(transport, addresses, "testing", "test")) as opened:
                await body(opened, fake)

    trio.run(main, clock=clock)
    return transport


async def _skip_waits(clock):
    """Jump to the next deadline when all tasks wait, but not while a call is on its way through a thread."""
    while True:
        await trio.testing.wait_all_tasks_blocked(0.001)
        others = [thread for thread in threading.enumerate() if thread is not threading.current_thread()]
        if not any(map(_is_runnable, others)):
            found = trio.lowlevel.current_statistics()
            if not found.run_sync_soon_queue_size and 0 < found.seconds_to_next_deadline < math.inf:
                clock.jump(found.seconds_to_next_deadline)


def _is_runnable(thread):
    try:
        return ") R " in Path(f"/proc/self/task/{thread.native_id}/stat").read_text()
    except OSError:  # it has ended, or this is not Linux
        return False
