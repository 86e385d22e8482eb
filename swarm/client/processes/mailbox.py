"""Everything that one pid has: its post, its unread messages and its calls; and whose pid is meant here.

A process has one mailbox for its life. A program has one for each mesh that it opens, made when it is first
needed. A task that opens no mesh uses one that its executor keeps.
"""

from __future__ import annotations

import atexit
import os
import signal
import threading
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any, Final, final
from weakref import WeakSet, WeakValueDictionary

from swarm.channels.endpoint import DELIVERED, Event
from swarm.client.connection.locate import Reach, find_reach
from swarm.client.processes.calls import CANCEL, CRASH, WANT, Caller
from swarm.client.processes.pids import Pid
from swarm.client.processes.post import LINGER_S, PRINTED, Post
from swarm.core.ids import JOB_ID_SIZE, Address
from swarm.wire.channel_frames import CALLS, MESSAGES, REPLIES
from swarm.wire.codec import pack

REMEMBERED_MAX: Final = 10_000
"""Of counts of output, and of cancellations: one may overtake its call, or come when that has ended."""

_posts: Final[WeakSet[Post]] = WeakSet()


def new_post(reach: Reach, addresses: list[Address], pid: bytes, is_program: bool) -> Post:
    """Return a `Post` that a forked child leaves to this process."""
    post = Post(reach, addresses, pid, is_program)
    _posts.add(post)
    return post


@final
class Mailbox:
    """See the module's text; the arguments are those of `Post`, with a new pid for a program.

    Attributes:
        unread: messages of channels, by sender.
        ends: the open senders and receivers, by their class's name and the peer.
        parent: who spawned the process, None for a program.
        restarts: how often the process has started before.
        requests: calls for the actor that the process is; they may come before it serves them.
        cancelled: numbers of such calls that are not wanted any more.
        printed: how many bytes each peer has said that it has printed.
        actor: the handle of the actor that the process is, None for none.
    """

    def __init__(self, reach: Reach, addresses: list[Address], pid: bytes = b"") -> None:
        self.mesh: Final = reach.mesh
        self.pid: Final = Pid(pid or os.urandom(JOB_ID_SIZE))
        self.parent: Pid | None = None
        self.actor: object = None
        self.restarts = 0
        self.cancelled: Final[dict[int, None]] = {}
        self.printed: Final[dict[bytes, int]] = {}
        self.requests: Final[SimpleQueue[Event]] = SimpleQueue()
        self.unread: Final[dict[bytes, deque[Event]]] = {}
        self.ends: Final[WeakValueDictionary[tuple[str, bytes], object]] = WeakValueDictionary()
        self.post: Final = new_post(reach, addresses, self.pid.bytes, is_program=not pid)
        self.post.handlers.append(self._on_event)
        self.caller: Final = Caller(self.post, result_of_call)

    def close(self, is_patient: bool = True, is_final: bool = True) -> None:
        """Do what `Post.close` does; if `is_patient`, calls that wait for arguments are sent first."""
        with self.post.changed:
            busy = self.caller.busy.values()
            self.post.changed.wait_for(
                lambda: not any([one.is_holding() for one in busy]), is_patient * LINGER_S
            )
        self.post.close(is_patient, is_final)

    def _on_event(self, event: Event) -> None:
        if event.kind == DELIVERED and event.port == MESSAGES:
            self.unread.setdefault(event.peer.pid, deque()).append(event)
        elif event.port == CALLS and event.tag != WANT:
            self.requests.put(event)
        elif event.port == REPLIES and event.tag == CANCEL:
            _remember(self.cancelled, event.number, None)
        elif event.port == REPLIES and event.tag == PRINTED:
            _remember(self.printed, event.peer.pid, event.number)
        elif event.port == REPLIES and event.tag == CRASH and not self.post.is_program:
            os.kill(os.getpid(), signal.SIGKILL)


@final
class Site:
    """Gives the mailbox for one mesh.

    Args:
        locate: returns how to reach the mesh, and the nodes to try.

    Attributes:
        on_close: called when the session has ended, after its tasks.
    """

    def __init__(self, locate: Callable[[], tuple[Reach, list[Address]]]) -> None:
        self.locate: Final = locate
        self.on_close: Final[list[Callable[[], object]]] = []
        self._lock = threading.Lock()
        self.own: Mailbox | None = None

    def mailbox(self) -> Mailbox:
        """Return the mailbox of the running process if it belongs to this mesh, else this site's own.

        Raises:
            ConnectFailed: no node takes a link.
        """
        with self._lock:
            if self.own is None:
                reach, addresses = self.locate()
                if process_box and process_box[0].mesh == reach.mesh:
                    return process_box[0]
                self.own = Mailbox(reach, addresses)
                atexit.register(self.close)
            return self.own

    def close(self, is_patient: bool = True) -> None:
        """Close the own mailbox, if there is one; see `Post.close`."""
        atexit.unregister(self.close)
        if self in open_sites:
            open_sites.remove(self)
        while self.on_close:
            self.on_close.pop()()
        if self.own is not None and self.own.post.error is None:
            self.own.close(is_patient)
            self.own.caller.callbacks.drain()


def _remember(table: dict[Any, Any], key: object, value: object) -> None:
    table[key] = value
    if len(table) > REMEMBERED_MAX:
        del table[next(iter(table))]


def _locate_any() -> tuple[Reach, list[Address]]:
    reach = find_reach()
    return reach, reach.addresses


process_box: Final[list[Mailbox]] = []
"""The mailbox of the process that this is, if it is one."""
open_sites: Final[list[Site]] = []
"""Those of the open meshes, the newest last."""
_fallback: Final = [Site(_locate_any)]


def current_mailbox() -> Mailbox:
    """Return the mailbox of this process, else of the innermost open mesh, else of the mesh found here.

    Raises:
        ConnectFailed: no mesh is known, or no node takes a link.
    """
    if process_box:
        return process_box[0]
    site = (open_sites or _fallback)[-1]
    if site is _fallback[0] and site.own is not None and site.own.post.error is not None:
        site = _fallback[0] = Site(_locate_any)  # an executor outlives the loss of its link
    return site.mailbox()


def own_pid() -> Pid:
    """Return the pid of the running process; a program or a task has one as long as its mesh is open.

    Raises:
        ConnectFailed: no mesh is known, or none of its nodes can be reached.
    """
    mailbox = current_mailbox()
    mailbox.post.announce()
    return mailbox.pid


def parent_pid() -> Pid | None:
    """Return the pid of whoever spawned the running process or actor; None outside of one."""
    return process_box[0].parent if process_box else None


def restart_count() -> int:
    """Return how often the running process or actor has been restarted; 0 outside of one."""
    return process_box[0].restarts if process_box else 0


def result_of_call(caller: bytes, number: int) -> Any:
    """Return the result of an actor's call that its caller offers; a task, on which others depend."""
    calls = current_mailbox().caller.calls_to(caller, "caller", 1)
    return calls.start("the call", WANT, pack(number), [], -1).result()


def _forget_in_child() -> None:
    """Leave the mailboxes to the parent: their threads are not in a forked child."""
    for post in _posts:
        post.leave_behind()
    process_box.clear()
    open_sites.clear()
    _fallback[0] = Site(_locate_any)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_in_child)
