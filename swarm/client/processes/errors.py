"""The errors of processes, channels and actors."""

from __future__ import annotations

from swarm.core.errors import SwarmError, TaskFailed


class NoCapacity(SwarmError):
    """No node could ever run the process, or with `try_spawn` none has room now; nothing was started."""


class NameTaken(SwarmError, ValueError):
    """A living actor or process has this name already; nothing was started."""


class UnknownActor(SwarmError, LookupError):
    """The mesh has no living actor or process of this name or pid."""


class ActorDied(TaskFailed):
    """A call has no result because its actor ended or restarted; the method may or may not have run."""


class ChannelError(SwarmError):
    """The other end of a channel is gone; all its messages that arrived have been read."""


class PeerExited(ChannelError):
    """The peer ended by itself: its function returned or raised, or it exited with any code."""


class PeerLost(ChannelError):
    """The peer was killed, its node is lost, or the mesh does not know it."""


class WouldBlock(SwarmError):
    """No message is there at present."""
