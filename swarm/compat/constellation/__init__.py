"""Constellation's interface: processes that spawn each other and exchange messages.

::

    from swarm.compat.constellation import Receiver, Resources, Sender, init, spawn

    init(Resources())
    child = spawn(Resources(), lambda parent: Sender(parent).send("hello"))
    print(Receiver(child).recv())

``python program.py`` runs this on an embedded mesh, and ``swarm deploy program.py`` on the real one.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Callable
from typing import Generic, TypeVar

import trio

from swarm import processes
from swarm.adapter import function_name
from swarm.compat.constellation import deployment, tree
from swarm.compat.constellation.embedded import start_embedded
from swarm.compat.constellation.resources import RESOURCES_DEFAULT, Cpu, Mem, Resources
from swarm.errors import LocalProtocolError
from swarm.processes import ChannelError, NoCapacity, PeerExited, PeerLost, Pid, WouldBlock, aselect, select

__all__ = [
    "RESOURCES_DEFAULT",
    "ChannelError",
    "Cpu",
    "Mem",
    "NoCapacity",
    "PeerExited",
    "PeerLost",
    "Pid",
    "Receiver",
    "Resources",
    "Sender",
    "WouldBlock",
    "aselect",
    "aspawn",
    "atry_spawn",
    "init",
    "pid",
    "resources",
    "select",
    "spawn",
    "try_spawn",
]

T = TypeVar("T")


def init(resources: Resources = RESOURCES_DEFAULT) -> None:
    """Say what the program's first process needs; call it once, before anything else here.

    Under `swarm deploy` the code before this call runs twice.

    Raises:
        LocalProtocolError: it has been called before, or this is a spawned process.
    """
    _check(resources, init)
    if not tree.own:
        tree.own.append(tree.Member(start_embedded(), resources))
    elif not deployment.is_program:
        raise LocalProtocolError(
            "init() has been called already; call it once, in the program's first process"
        )
    elif tree.own[0].resources is None:
        processes.Sender(processes.parent_pid()).send(resources)
        os._exit(0)  # no `finally` of the program is to run: it starts again, with these resources
    deployment.is_program.clear()


def pid() -> Pid:
    """Return the pid of this process."""
    _member()
    return processes.own_pid()


def resources() -> Resources:
    """Return what this process has asked for."""
    return _member().resources or RESOURCES_DEFAULT


def spawn(resources: Resources, function: Callable[[Pid], object]) -> Pid:
    """Start `function(parent_pid)` as a new process, waiting until a node has room, and return its pid.

    The function may be async. The process runs on when its parent has ended.

    Raises:
        NoCapacity: no node could ever run it; says why.
        SerializationError: the function, or something that it refers to, cannot be pickled.
    """
    return _spawn(resources, function, may_wait=True)


def try_spawn(resources: Resources, function: Callable[[Pid], object]) -> Pid:
    """Do what :func:`spawn` does, but raise `NoCapacity` at once if no node has room now."""
    return _spawn(resources, function, may_wait=False)


async def aspawn(resources: Resources, function: Callable[[Pid], object]) -> Pid:
    """Do what :func:`spawn` does under trio. After a cancellation the process may still start."""
    return await trio.to_thread.run_sync(spawn, resources, function, abandon_on_cancel=True)


async def atry_spawn(resources: Resources, function: Callable[[Pid], object]) -> Pid:
    """Do what :func:`try_spawn` does under trio."""
    return await trio.to_thread.run_sync(try_spawn, resources, function)


class Sender(processes.Sender, Generic[T]):
    """The sending end of the channel to a pid; see :class:`swarm.processes.Sender`."""

    def __init__(self, pid: Pid) -> None:
        _member()
        super().__init__(pid)


class Receiver(processes.Receiver, Generic[T]):
    """The receiving end of the channel from a pid; see :class:`swarm.processes.Receiver`."""

    def __init__(self, pid: Pid) -> None:
        _member()
        super().__init__(pid)


def _spawn(resources: Resources, function: Callable[[Pid], object], may_wait: bool) -> Pid:
    member = _member()
    _check(resources, spawn)
    if not callable(function):
        raise TypeError(f"{function!r} is not callable; spawn takes a function of the parent's pid")
    work = functools.partial(tree.run_child, function)
    return member.tree.start(processes.own_mesh(), resources, function_name(function), work, may_wait).pid


def _member() -> tree.Member:
    if not tree.own or deployment.is_program:
        raise LocalProtocolError("call init(Resources()) first, at the start of the program")
    return tree.own[0]


def _check(resources: object, taker: Callable[..., object]) -> None:
    if not isinstance(resources, Resources):
        raise TypeError(f"{taker.__name__}() takes Resources(...) as its first argument, not {resources!r}")
