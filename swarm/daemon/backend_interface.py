"""What the driver asks of the world: one method for each effect that leaves the node.

Named here so that the driver can be tested with a world that only notes; the real one is
`swarm.daemon.backend`.
"""

from __future__ import annotations

from typing import Protocol

from swarm.core.effects import (
    AnswerClaim,
    FetchObject,
    ForwardObject,
    GatherSlices,
    KeepObject,
    PushObject,
    RecallTasks,
    RepairBlock,
    RunTasks,
)
from swarm.core.ids import Address, NodeId, ObjectName


class World(Protocol):
    """What performs the effects that leave the node; nothing here may await or raise."""

    def send_packet(self, destination: Address, payload: bytes) -> None:
        """Send one datagram."""
        ...

    def send_hello(self, payload: bytes) -> None:
        """Send one datagram by every means of discovery."""
        ...

    def send_message(self, peer: NodeId, addresses: list[Address], payload: bytes) -> None:
        """Queue a message for a peer's stream."""
        ...

    def send_to_client(self, session: int, payload: bytes) -> None:
        """Queue a frame for a client's session."""
        ...

    def fetch_object(self, effect: FetchObject | GatherSlices | RepairBlock) -> None:
        """Begin to copy an object; each effect says how it is answered."""
        ...

    def forward_object(self, effect: ForwardObject) -> None:
        """Begin to send a value to another node; a failure is told by `on_object_pushed`."""
        ...

    def push_object(self, effect: PushObject) -> None:
        """Begin to copy an object to another node; answered by `on_object_pushed`."""
        ...

    def keep_object(self, effect: KeepObject) -> None:
        """Begin to bring an object onto the disk; see `swarm.core.effects.KeepObject`."""
        ...

    def spill_object(self, name: ObjectName, data: bytes) -> None:
        """Write a small object into the own store at once."""
        ...

    def read_object(self, name: ObjectName) -> None:
        """Begin to read an object of the own store; answered by `on_object_read`."""
        ...

    def drop_object(self, name: ObjectName, cached_digest: bytes) -> None:
        """Delete an object of the own store; see `DropObject`."""
        ...

    def spawn_executor(self, executor: int, is_own: bool) -> None:
        """Begin to start an executor."""
        ...

    def run_tasks(self, effect: RunTasks) -> None:
        """Queue tasks for an executor."""
        ...

    def answer_claim(self, effect: AnswerClaim) -> None:
        """Tell an executor which resources it has claimed."""
        ...

    def recall_tasks(self, effect: RecallTasks) -> None:
        """Take back tasks that an executor has not begun; answered by a frame `RECALLED`."""
        ...

    def kill_executor(self, executor: int, reason: str) -> None:
        """Kill an executor."""
        ...

    def freeze_executors(self, is_frozen: bool) -> None:
        """Let all executors stand still, or go on."""
        ...
