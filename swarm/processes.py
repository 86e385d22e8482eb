"""Long-lived processes, channels and actors: what they need besides `Mesh.spawn` and `Mesh.actor`.

::

    from swarm.processes import Receiver, Sender, parent_pid

    child = mesh.spawn(lambda: Sender(parent_pid()).send("hello"))
    print(Receiver(child.pid).recv())
"""

from __future__ import annotations

from typing import Final

from swarm.client.mesh import own_mesh
from swarm.client.processes.channels import Receiver, Sender, aselect, select
from swarm.client.processes.errors import (
    ActorDied,
    ChannelError,
    NameTaken,
    NoCapacity,
    PeerExited,
    PeerLost,
    UnknownActor,
    WouldBlock,
)
from swarm.client.processes.handles import ActorHandle, call_actor, pid_of
from swarm.client.processes.mailbox import own_pid, parent_pid, restart_count
from swarm.client.processes.pids import Pid
from swarm.client.processes.process import ExitStatus, Process
from swarm.client.processes.serving import current_actor, exit_actor
from swarm.wire.processes import LIVING

__all__ = [
    "LIVING_STATES",
    "ActorDied",
    "ActorHandle",
    "ChannelError",
    "ExitStatus",
    "NameTaken",
    "NoCapacity",
    "PeerExited",
    "PeerLost",
    "Pid",
    "Process",
    "Receiver",
    "Sender",
    "UnknownActor",
    "WouldBlock",
    "aselect",
    "call_actor",
    "current_actor",
    "exit_actor",
    "own_mesh",
    "own_pid",
    "parent_pid",
    "pid_of",
    "restart_count",
    "select",
]

LIVING_STATES: Final = LIVING
"""The states in :meth:`swarm.Mesh.processes` of a process or actor that has not ended."""
