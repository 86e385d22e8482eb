"""One node as a pure state machine, which the daemon and the simulator both drive."""

from swarm.node.core import Node

__all__ = ["Node"]
