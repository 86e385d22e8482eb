"""The executors of a node, under trio: starts, feeds, hears and kills them.

The fork server (`swarm.exec.runtime.forkserver`) makes the processes; this module keeps the node's ends.
Everything the node asks is synchronous and immediate; answers come by callback, from trio tasks, one at a
time:

* ``on_ready(executor, pid)`` once per successful start;
* ``on_frame(executor, frames)`` with the frames of `swarm.wire.executor_frames` but READY, in order;
* ``on_exit(executor, reason, status, last_output)`` once per :meth:`ExecutorPool.spawn_nowait`, after all
  that the executor said, and after its process group was killed. `status` is "" if the node has ended it.

The fork server starts with the first executor, and ends `REST_S` after the last. A process that hibernates
(`swarm.exec.pool.hibernation`) keeps its number, and the callbacks hear nothing of its change of executors.

Callbacks may call the pool back. Should the fork server die, its executors are killed with all that their
tasks started, these tasks fail by the fault of the node, and another server is started. What a node and its
fork server left that were killed at once goes when the next node of the same home starts.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import math
import os
import signal
import socket
import subprocess
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any, Final

import trio

from swarm.core.effects import ExecutorTask
from swarm.core.errors import DecodeError
from swarm.core.ids import short
from swarm.core.resources import whole_cores
from swarm.exec.ipc.node_requests import announce_stop
from swarm.exec.ipc.server_frames import (
    ENDED,
    FREEZE,
    HOLD,
    KILL,
    PREPARE,
    REPLACED,
    SPAWN,
    TEMPLATES,
    TERMINATE,
    THROTTLE,
)
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.ipc.withdrawal import end_withdrawal, withdraw
from swarm.exec.isolation.killing import kill_marked, reason_of_end, status_text
from swarm.exec.isolation.limits import ISOLATED, NONE, Limits, output_offence
from swarm.exec.isolation.limits import VARIABLE as LIMITS_VARIABLE
from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.exec.isolation.usage import can_measure
from swarm.exec.pool.cgroups import ExecutorGroups, find_groups
from swarm.exec.pool.folder_writers import FolderWriters
from swarm.exec.pool.hibernation import Hibernation
from swarm.exec.pool.link import ExecutorLink
from swarm.exec.pool.pins import reset_pins
from swarm.exec.pool.server_process import MARK_VARIABLE, mark_of, start_server, wait_or_kill
from swarm.exec.pool.watchdog import TOO_SMALL, Watchdog
from swarm.wire.executor_frames import (
    CLAIM,
    GRACE,
    GRACE_S,
    HIBERNATE,
    LEFT,
    RANGE,
    READY,
    RECALLED,
    RENAME,
    STOP_REASONS,
    STOPPED,
    WHEELS,
    WITHDRAWN,
    ExecutorFrameReader,
    pack_executor_frame,
)
from swarm.wire.facts import Failure
from swarm.wire.messages import ERROR_NODE, ERROR_TASK, KIND_PROCESS
from swarm.wire.orders import without_attachment

RESTART_DELAY_S: Final = 0.5
"""Between the death of a fork server and the start of the next."""
REST_S: Final = 60.0
"""How long a fork server stays without executors."""
STOP_S: Final = GRACE_S + 2.0
"""Between SIGTERM and SIGKILL for a process, which first gives its command `GRACE_S`."""
STORE_S: Final = 900.0
"""For storing the files of a stopped script or command: some gigabytes on an SD card."""
_POLL_S: Final = 0.02

_SERVER_LOST: Final = "the fork server of this node was killed, and with it all tasks that ran here"

OnReady = Callable[[int, int], None]
OnExit = Callable[[int, str, str, str], None]
OnFrame = Callable[[int, list[list[object]]], None]
_NO_ROOM: Final = (errno.EAGAIN, errno.EMSGSIZE)
"""How sending to a full socket fails; macOS gives the second if descriptors are attached."""


class ExecutorPool:
    """All executors of a node.

    Args:
        store: folder of the node's objects as files; made when missing.
        scratch: folder for scratch files of tasks; everything in it is deleted at start and end.
        environment: variables that executors see besides those of this process.
        on_ready, on_exit, on_frame: see the top of this module.
        limits: what tasks may use.

    Attributes:
        fetch_wheels: copies wheels into the store, given digests and sizes; returns why not, else "".
        fetch_range: returns the answer to the fields of a frame RANGE.
        members: returns a value that changes with the living members of the mesh and their tags.
        node_name: returns what the mesh calls this node at present.
    """

    def __init__(
        self,
        store: Path,
        scratch: Path,
        environment: dict[str, str],
        on_ready: OnReady,
        on_exit: OnExit,
        on_frame: OnFrame,
        limits: Limits | None = None,
    ) -> None:
        self._store = store.absolute()
        self._scratch = scratch.absolute()
        limits = limits or Limits()
        self._mark = mark_of(self._scratch)
        self._environment = {**environment, LIMITS_VARIABLE: limits.to_text(), MARK_VARIABLE: self._mark}
        self._limits = limits
        self._groups: ExecutorGroups | None = None
        self._on_ready = on_ready
        self._on_exit = on_exit
        self._on_frame = on_frame
        self._links: dict[int, ExecutorLink] = {}
        self._hibernations: dict[int, Hibernation] = {}
        """By executor, until the woken process asks for grace: from then on it stops by itself."""
        self.members: Callable[[], object] = tuple
        self.node_name: Callable[[], str] = lambda: environment.get(NODE_VARIABLE, "")
        writers = FolderWriters(self._store, environment)
        self._watchdog = Watchdog(
            limits, self._scratch, self._links.values, self._stop_task, self._hold_task, writers
        )
        self._generation = 0
        self._orders: deque[tuple[bytes, Sequence[int]]] = deque()
        self._in_flight: deque[Sequence[int]] = deque()
        """Sent descriptors stay open until their receipt: macOS flushes sockets that only a message holds."""
        self._order_given = trio.Event()
        self._nursery: trio.Nursery | None = None
        self._cancel = trio.CancelScope()
        self._finished = trio.Event()
        self.prepared = trio.Event()
        self._server: subprocess.Popen[bytes] | None = None
        self._server_wanted = trio.Event()
        self._link_ended = trio.Event()
        self._share = 1.0
        self._is_frozen = False
        self.fetch_wheels: Callable[[list[tuple[bytes, int]]], Awaitable[str]] | None = None
        self.fetch_range: Callable[[list[object]], Awaitable[bytes | str]] | None = None
        names = (
            "spawned",
            "killed",
            "recalled",
            "ended",
            "queue_full",
            "bad_frames",
            "servers",
            "server_failures",
            "over_limits",
        )
        self._counts = dict.fromkeys(names, 0)

    # What the node asks

    def spawn_nowait(self, executor: int, is_own: bool = False) -> None:
        """Start executor number `executor`, which must not be running; tasks may be given at once.

        One that `is_own` has normal priority. A node that isolates its tasks takes nobody's word for that.
        """
        assert self._nursery is not None, "the pool is not running"
        assert executor not in self._links, f"executor {executor} is running"
        self._generation += 1
        home = self._scratch / f"{executor}-{self._generation}"
        try:
            link = ExecutorLink(
                executor, self._generation, home, self._deliver, self._limits.held_output_bytes()
            )
        except OSError as error:  # out of descriptors
            self._hibernations.pop(executor, None)
            reason = f"could not be started: {error}"
            self._nursery.start_soon(self._tell_exit_soon, executor, reason)
            return
        self._links[executor], link.is_own = link, is_own
        self._counts["spawned"] += 1
        if self._groups is not None:
            link.group = self._groups.make(home.name, self._limits)
        group = "" if link.group is None else str(link.group.place)
        order = [SPAWN, executor, link.generation, str(self._store), str(home), group]
        order.append(is_own and self._limits.sandbox != ISOLATED)
        self._order(order, link.take_child_ends())
        self._server_wanted.set()
        self._nursery.start_soon(self._serve_link, link)

    def warm_up_nowait(self, modules: Sequence[str] = ()) -> None:
        """Have the fork server load its modules and these now, and set `prepared`: tasks are expected."""
        self._order([PREPARE, list(modules)])
        self._server_wanted.set()

    def run_nowait(self, executor: int, tasks: list[ExecutorTask]) -> None:
        """Give tasks to a started executor, which runs them one after the other.

        An executor that has just ended takes nothing: `on_exit` tells. One that reads nothing while too
        much is waiting is killed.
        """
        link = self._links.get(executor)
        if link is None or link.kill_reason:
            return
        if link.withdrawn:
            link.withdrawn = 0
            end_withdrawal(link.home)
        if tasks[0].kind == KIND_PROCESS:
            link.process, link.members = tasks[0], self.members()
        if tasks[0].units:
            link.resources = [name for name, _ in tasks[0].units]
        if link.group is not None:
            environment = without_attachment(tasks[0].environment)
            is_made = link.environment == environment  # what makes it may need more than the task
            cpus = tasks[0].cpus  # the watchdog alone keeps a process to a fraction, after its start
            cpus = whole_cores(cpus) if tasks[0].kind == KIND_PROCESS else cpus
            link.group.bound(tasks[0].memory_bytes if is_made else 0, cpus)
            link.environment = environment
        if (name := self.node_name()) != (link.node_name or self._environment.get(NODE_VARIABLE, "")):
            link.node_name = name
            link.answer([RENAME, name])
        if not link.send_nowait(tasks):
            self._counts["queue_full"] += 1
            self.kill_nowait(executor, "did not take its tasks: too many bytes are waiting")
        if self._watchdog.is_asleep:
            self._watchdog.wake()

    def recall_nowait(
        self, executor: int, handles: list[int], is_begun: bool = False, is_starting: bool = False
    ) -> None:
        """Take back those of the tasks that an executor has not begun; `on_frame` gets RECALLED with them.

        Of an executor that has ended, or is being killed, `on_exit` tells instead. The flags are those of
        `RecallTasks`.
        """
        link = self._links.get(executor)
        if link is None or link.kill_reason or self._nursery is None:
            return
        if is_begun:
            self._nursery.start_soon(self._withdraw, link, handles[0], is_starting)
            return
        if link.withdrawn in handles:
            self._nursery.start_soon(self._stop_withdrawn, link, handles[0])
            return
        link.recall(handles)
        self._counts["recalled"] += 1
        self._nursery.start_soon(self._tell_recalled, link)

    def answer_claim_nowait(self, executor: int, names: list[str], holder: str) -> None:
        """Tell an executor all resources that it has claimed, and a job that holds the one that it named."""
        link = self._links.get(executor)
        if link is not None:
            link.claimed = names
            link.answer([CLAIM, names, holder])

    def kill_nowait(self, executor: int, reason: str, *, with_grace: bool = False) -> None:
        """Kill an executor and everything it started; `on_exit` tells `reason`.

        One that has ended, or is being killed, is no error. `with_grace`, a process that has asked for it
        first gets SIGTERM and up to `STOP_S`. So does a script or command, for one of `STOP_REASONS`.
        """
        link = self._links.get(executor)
        if executor in self._hibernations and self._nursery is not None:
            self._tell_frames(executor, self._hibernations.pop(executor).stop())
            if link is None:
                self._nursery.start_soon(self._tell_exit_soon, executor, reason)
        if link is None or link.kill_reason:
            return
        link.kill_reason = reason
        link.is_hibernating = False
        self._counts["killed"] += 1
        if with_grace and link.wants_grace and self._nursery is not None:
            self._nursery.start_soon(self._kill_when_stopped, link)
        elif with_grace and reason in STOP_REASONS and link.program() and self._nursery is not None:
            self._nursery.start_soon(self._stop_program, link)
        else:
            self._order_kill(link)

    async def stop_processes(self) -> None:
        """Have the processes that want grace stop, and wait up to `STOP_S`. They stay, idle, until killed."""
        for executor, hibernation in list(self._hibernations.items()):
            self._tell_frames(executor, hibernation.stop())
            if executor in self._links:  # it is just waking
                self._dismiss(self._links[executor])
        if self._hibernations:
            await trio.sleep(_POLL_S)  # the node passes on their last output
        async with trio.open_nursery() as nursery:
            for link in self._links.values():
                if link.wants_grace:
                    nursery.start_soon(self._stop_process, link)

    async def _stop_process(self, link: ExecutorLink) -> None:
        if not link.is_terminated:
            link.is_terminated = True
            self._order([TERMINATE, link.generation])
        with trio.move_on_after(STOP_S):
            while link.wants_grace and link.is_open:  # noqa: ASYNC110 - it is rare, and short
                await trio.sleep(_POLL_S)
        link.wants_grace = False
        await trio.sleep(_POLL_S)  # the node passes on its last output

    async def _kill_when_stopped(self, link: ExecutorLink) -> None:
        await self._stop_process(link)
        self._order_kill(link)

    async def _stop_program(self, link: ExecutorLink) -> None:
        link.is_terminated = True
        began = trio.current_time()
        announce_stop(link.home)
        self._order([TERMINATE, link.generation])
        while link.program() and trio.current_time() - began < (STORE_S if link.wants_grace else STOP_S):  # noqa: ASYNC110 - it is rare
            await trio.sleep(_POLL_S)
        if link.is_open:
            self._order_kill(link)

    def programs_of(self, job: str) -> list[tuple[int, Path, bool]]:
        """Return the scripts and commands of a job: task, scratch folder, and whether it is being stopped."""
        return [
            (key[1], link.home, bool(link.kill_reason))
            for link in self._links.values()
            if (key := link.program()) and short(key[0]) == job
        ]

    def freeze_nowait(self, is_frozen: bool) -> None:
        """Let all executors and everything they started stand still, or go on."""
        self._is_frozen = is_frozen
        self._watchdog.note_frozen(is_frozen)
        if self._server is not None:
            self._order([FREEZE, is_frozen])

    def throttle_nowait(self, share: float) -> None:
        """Let executors run for this share of the time only, above 0 to 1."""
        if share != self._share:
            self._share = share
            if self._server is not None:
                self._order([THROTTLE, share])

    def bound_memory_nowait(self, most_bytes: int) -> None:
        """Let all tasks together fill no more memory than this, 0 for no bound besides the limits."""
        self._watchdog.bound_memory(most_bytes)

    def pids(self) -> dict[int, int]:
        """Return the process ids of the executors that are ready, by number."""
        return {number: link.pid for number, link in self._links.items() if link.pid}

    def running(self) -> dict[int, ExecutorLink]:
        """Return the executors that are in the middle of a task, by its handle; only to be read."""
        return {handle: link for link in self._links.values() if (handle := link.running()[0]) and link.pid}

    def own_count(self) -> int:
        """Return how many executors run work that a user of this machine waits for."""
        return sum([link.is_own and link.is_busy() for link in list(self._links.values())])

    def server_pid(self) -> int:
        """Return the process id of the fork server, 0 while there is none."""
        return 0 if self._server is None else self._server.pid

    def limits_held(self) -> dict[str, object]:
        """Return the level of the sandbox, and what enforces the limits of memory, CPU and processes."""
        return {
            "sandbox": self._limits.sandbox,
            "control_groups": self._groups is not None,
            "controllers": [] if self._groups is None else self._groups.controllers(),
            "watchdog": can_measure(),
        }

    def statistics(self) -> dict[str, int]:
        """Return counts of executors, recalls, full queues, bad frames, servers, offences, looks for them."""
        return {**self._counts, "looks": self._watchdog.look_count}

    # Life

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until cancelled or :meth:`aclose`; started once executors can be spawned."""
        self._store.mkdir(parents=True, exist_ok=True)
        self._scratch.mkdir(parents=True, exist_ok=True)
        if any(self._scratch.iterdir()):  # the last node here was killed, perhaps with its fork server
            await self._kill_marked()
        self._remove_scratch()
        if self._limits.sandbox != NONE:
            self._groups = await trio.to_thread.run_sync(find_groups)
        try:
            with self._cancel:
                async with trio.open_nursery() as nursery:
                    self._nursery = nursery
                    nursery.start_soon(self._watchdog.run)
                    task_status.started()
                    while True:
                        await self._server_wanted.wait()
                        if (control := self._start_server()) is not None:
                            await self._serve(control)
        finally:
            self._nursery = None
            pins = [pin for link in self._links.values() for pin in link.pins()]
            for link in self._links.values():
                link.close()
            self._links.clear()
            self._drop_orders()
            with trio.CancelScope(shield=True):
                await self._wait_for_server()
                await reset_pins(pins)
                await trio.to_thread.run_sync(self._remove_scratch)
                if self._groups is not None:
                    await trio.to_thread.run_sync(self._groups.close)
            self._finished.set()

    async def aclose(self) -> None:
        """Kill all executors and the fork server, and wait until they are gone. Tells no `on_exit`."""
        self._cancel.cancel()
        if self._nursery is not None:
            await self._finished.wait()

    def _start_server(self) -> socket.socket | None:
        """Start the fork server; None when that fails, and with it every executor that was to start."""
        try:
            self._server, ours = start_server(self._limits, self._environment)
        except OSError as error:  # out of processes, or an update has taken the interpreter away
            self._counts["server_failures"] += 1
            self._drop_orders()
            for link in list(self._links.values()):
                self._end(link, f"the fork server does not start: {error}")
            return None
        self._counts["servers"] += 1
        self._order([THROTTLE, self._share])
        self._order([FREEZE, self._is_frozen])
        return ours

    async def _serve(self, control: socket.socket) -> None:
        """Talk with the fork server until it is not needed, or dies; then its executors are told as ended."""
        is_unused = False

        async def end_when_unused(scope: trio.CancelScope) -> None:
            nonlocal is_unused
            while not is_unused:
                self._link_ended = trio.Event()
                with trio.move_on_after(math.inf if self._links else REST_S):
                    await self._link_ended.wait()
                is_unused = not self._links and not self._link_ended.is_set()
            self._drop_orders()
            scope.cancel()

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._send_orders, control)
                nursery.start_soon(end_when_unused, nursery.cancel_scope)
                await self._hear_server(control)
                nursery.cancel_scope.cancel()
        finally:
            trio.lowlevel.notify_closing(control)
            control.close()  # whatever happened: this ends the server and all it started
            self._watchdog.templates = []
        await self._wait_for_server()
        if not is_unused:
            await self._end_orphans()
            await trio.sleep(RESTART_DELAY_S)

    async def _kill_marked(self) -> None:
        await trio.to_thread.run_sync(kill_marked, f"{MARK_VARIABLE}={self._mark}")

    async def _end_orphans(self) -> None:
        for link in self._links.values():
            if link.pid:
                with contextlib.suppress(OSError):
                    os.killpg(link.pid, signal.SIGKILL)
        await self._kill_marked()
        self._drop_orders()
        for link in list(self._links.values()):
            if link.kill_reason:
                self._end(link, link.kill_reason)
            else:
                link.offence = (link.running()[0], _SERVER_LOST, 0.0, ERROR_NODE)
                self._end(link, _SERVER_LOST)

    async def _hear_server(self, control: socket.socket) -> None:
        reader = ExecutorFrameReader()
        while True:
            await trio.lowlevel.wait_readable(control)
            try:
                data = control.recv(65536)
            except BlockingIOError:
                continue
            except OSError:
                return
            if not data:
                return
            for frame in reader.feed(data):
                self._on_server_frame(frame)

    def _on_server_frame(self, frame: list[Any]) -> None:
        if frame[0] == ENDED:
            self._on_ended(frame)
        elif frame[0] == SPAWN:
            for descriptor in self._in_flight.popleft():
                os.close(descriptor)
        elif frame[0] == PREPARE:
            self.prepared.set()
        elif frame[0] == TEMPLATES:
            self._watchdog.templates = frame[1]
        elif frame[0] == REPLACED:
            for link in self._links.values():
                if link.generation == frame[1]:
                    link.successor = frame[2]
                    link.pid = link.pid and link.successor  # else READY is still on its way

    async def _send_orders(self, control: socket.socket) -> None:
        while True:
            if not self._orders:
                self._order_given = trio.Event()
                await self._order_given.wait()
            await trio.lowlevel.wait_writable(control)
            await trio.lowlevel.checkpoint_if_cancelled()  # later orders are for the next server
            while self._orders:
                data, descriptors = self._orders[0]
                try:
                    sent = socket.send_fds(control, [data], descriptors)
                except OSError as error:
                    if error.errno in _NO_ROOM:
                        break
                    return  # the server died; its reader tells
                if descriptors:
                    self._in_flight.append(descriptors)
                if sent < len(data):
                    self._orders[0] = (data[sent:], [])
                    break
                self._orders.popleft()

    async def _wait_for_server(self) -> None:
        server = self._server
        if server is None:
            return
        await trio.to_thread.run_sync(wait_or_kill, server)
        self._server = None

    # Executors

    async def _serve_link(self, link: ExecutorLink) -> None:
        with link.scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_until_closed, link.write)
                nursery.start_soon(self._hear_output, link, 1)
                nursery.start_soon(self._hear_output, link, 2)
                try:
                    await _until_closed(link.read)
                except DecodeError as error:
                    self._kill_garbled(link, error)
                else:
                    if link.is_open:  # it ended, or its code closed the channel and it cannot be used
                        self._order_kill(link)

    async def _tell_recalled(self, link: ExecutorLink) -> None:
        try:
            link.tell_recalled()
        except DecodeError as error:
            self._kill_garbled(link, error)

    async def _withdraw(self, link: ExecutorLink, handle: int, is_starting: bool) -> None:
        is_too_late = is_starting and link.has_started
        if link.running()[0] == handle and not is_too_late and withdraw(link.home, is_starting):
            link.withdrawn = handle
            self._on_frame(link.executor, [[WITHDRAWN, handle]])

    async def _stop_withdrawn(self, link: ExecutorLink, handle: int) -> None:
        """Stop a command. If that takes long, the answer leaves it out, and the core kills its executor."""
        announce_stop(link.home)
        with trio.move_on_after(STOP_S):
            while link.is_busy():  # noqa: ASYNC110 - it is rare
                await trio.sleep(_POLL_S)
        if link.is_open and not (link.kill_reason or link.is_busy()):
            end_withdrawal(link.home)
        if link.is_open:
            self._deliver(link, [[RECALLED, [] if link.is_busy() else [handle]]])

    def _kill_garbled(self, link: ExecutorLink, error: DecodeError) -> None:
        self._counts["bad_frames"] += 1
        self.kill_nowait(link.executor, f"sent something that is no frame: {error}")

    async def _hear_output(self, link: ExecutorLink, stream: int) -> None:
        await _until_closed(link.read_output, stream)
        if link.is_open and link.flooded():
            self._order_kill(link)

    def _deliver(self, link: ExecutorLink, frames: list[list[object]]) -> None:
        if self._links.get(link.executor) is not link:
            return
        if link.held:
            self._hold_task(link.executor, link.held)  # its task may have ended meanwhile
        if frames[0][0] == READY:
            pid = frames[0][1]
            assert isinstance(pid, int), "READY names a process"
            link.pid = link.successor or pid
            if link.executor not in self._hibernations:
                self._on_ready(link.executor, pid)
            frames = frames[1:]
        if link.wanted and self._nursery is not None:
            self._nursery.start_soon(self._bring_wheels, link, link.wanted)
            link.wanted, frames = [], [frame for frame in frames if frame[0] != WHEELS]
        if link.wanted_range and self._nursery is not None:
            self._nursery.start_soon(self._bring_range, link, link.wanted_range)
            link.wanted_range, frames = [], [frame for frame in frames if frame[0] != RANGE]
        if link.has_told_grace:
            link.has_told_grace, frames = False, [frame for frame in frames if frame[0] != GRACE]
            self._on_grace(link)
        if link.process is not None:
            for frame in frames:
                if frame[0] == HIBERNATE and not (
                    link.kill_reason or link.is_terminated or link.is_hibernating
                ):
                    self._hibernations[link.executor] = Hibernation(link.process, frame)
                    self._dismiss(link)
            frames = [frame for frame in frames if frame[0] != HIBERNATE]
        self._tell_frames(link.executor, frames)

    def _tell_frames(self, executor: int, frames: list[list[object]]) -> None:
        if frames:
            self._on_frame(executor, frames)

    def _on_grace(self, link: ExecutorLink) -> None:
        if not link.is_hibernating:
            self._hibernations.pop(link.executor, None)
        if not link.wants_grace and not link.is_terminated:
            link.status = link.status if link.kill_reason else "SIGTERM"
            self.kill_nowait(link.executor, "killed by SIGTERM")  # which somebody else has sent

    def _dismiss(self, link: ExecutorLink) -> None:
        """End the executor of a process that hibernates."""
        link.is_hibernating = True
        link.wants_grace = False
        self._order_kill(link)

    async def _wake_later(self, executor: int, hibernation: Hibernation, members: object) -> None:
        with hibernation.scope:
            tell = functools.partial(self._tell_frames, executor)
            await hibernation.wait(tell, lambda: self.members() != members)
        if not hibernation.scope.cancel_called:
            self.spawn_nowait(executor)
            self.run_nowait(executor, [hibernation.task])

    async def _bring_wheels(self, link: ExecutorLink, wanted: list[tuple[bytes, int]]) -> None:
        link.answer([WHEELS, await self.fetch_wheels(wanted) if self.fetch_wheels else "it has no peers"])

    async def _bring_range(self, link: ExecutorLink, fields: list[object]) -> None:
        link.answer([RANGE, await self.fetch_range(fields) if self.fetch_range else "it has no peers"])

    def _on_ended(self, frame: list[Any]) -> None:
        _, generation, status, words = frame
        for link in self._links.values():
            if link.generation == generation:
                code, own_reason = os.waitstatus_to_exitcode(status), link.kill_reason or words
                link.status = link.status if own_reason else status_text(code)
                self._end(link, own_reason or reason_of_end(code))
                return

    def _stop_task(self, executor: int, handle: int, reason: str, seen_s: float, fault: int) -> None:
        """The task `handle` broke a limit: kill its executor; `_end` tells why. 0 is any task, or none."""
        if executor < 0:
            self._order([TEMPLATES, [-executor]])
        link = self._links.get(executor)
        if link is None:
            return
        running = link.running()[0]
        if not handle and not running:  # only the core knows that no task is on its way there
            self._on_frame(executor, [[LEFT, 0]])
        elif handle in (0, running):
            link.offence = (running, reason, seen_s, fault)
            self._counts["over_limits"] += 1
            self.kill_nowait(executor, reason)

    def _hold_task(self, executor: int, handle: int) -> None:
        """Let an executor stand still if it runs the task `handle`, else let it go on."""
        link = self._links.get(executor)
        if link is None:
            return
        held = handle if handle == link.running()[0] else 0
        if held != link.held:
            link.held = held
            self._order([HOLD, link.generation, held != 0])

    def _end(self, link: ExecutorLink, reason: str) -> None:
        """Tell of the end of an executor, and of the task for which it was killed, if there is one."""
        if link.group is not None:
            why, handle = link.group.offence(), link.running()[0]
            if why and handle:
                link.offence = (handle, why, 0.0, ERROR_TASK)
        if link.flooded() and link.flooded() == link.running()[0]:
            reason = output_offence(self._limits.output_bytes)
            link.offence = (link.flooded(), reason, 0.0, ERROR_TASK)
            self._counts["over_limits"] += 1
        try:
            link.finish()
        except DecodeError:
            self._counts["bad_frames"] += 1
        if link.offence is not None and link.offence[0]:
            handle, why, seen_s, fault = link.offence
            kind = ERROR_TASK if fault == TOO_SMALL else fault
            failure = Failure(kind, "", why, link.last_output(), is_of_node=fault == TOO_SMALL)
            self._on_frame(link.executor, [[STOPPED, handle, failure.to_wire(), seen_s]])
        del self._links[link.executor]
        self._link_ended.set()
        self._counts["ended"] += 1
        if self._nursery is not None:
            self._nursery.start_soon(trio.to_thread.run_sync, _remove_places, link)
        self._tell_end(link, reason)

    def _tell_end(self, link: ExecutorLink, reason: str) -> None:
        if link.is_hibernating and self._nursery is not None:
            hibernation = self._hibernations[link.executor]
            if not hibernation.scope.cancel_called:
                self._nursery.start_soon(self._wake_later, link.executor, hibernation, link.members)
            return
        self._hibernations.pop(link.executor, None)
        if link.pins() and self._nursery is not None:
            self._nursery.start_soon(self._tell_exit_after_reset, link, reason)
        else:
            self._on_exit(link.executor, reason, link.status, link.last_output())

    async def _tell_exit_after_reset(self, link: ExecutorLink, reason: str) -> None:
        """Its pins stay reserved until then, so that a reset never hits their next owner."""
        await reset_pins(link.pins())
        self._on_exit(link.executor, reason, link.status, link.last_output())

    async def _tell_exit_soon(self, executor: int, reason: str) -> None:
        self._on_exit(executor, reason, "", "")

    def _order_kill(self, link: ExecutorLink) -> None:
        self._order([KILL, link.generation])

    def _order(self, frame: list[object], descriptors: Sequence[int] = ()) -> None:
        self._orders.append((pack_executor_frame(frame), descriptors))
        self._order_given.set()

    def _drop_orders(self) -> None:
        for descriptors in [*self._in_flight, *[order[1] for order in self._orders]]:
            for descriptor in descriptors:
                os.close(descriptor)
        self._in_flight.clear()
        self._orders.clear()
        self._server_wanted = trio.Event()

    def _remove_scratch(self) -> None:
        for place in self._scratch.iterdir():
            if place.is_dir() and not place.is_symlink():
                remove_folder(place)
            else:
                place.unlink(missing_ok=True)


async def _until_closed(work: Callable[..., Any], *args: object) -> None:
    with contextlib.suppress(trio.ClosedResourceError):
        await work(*args)


def _remove_places(link: ExecutorLink) -> None:
    if link.group is not None:
        link.group.remove()
    remove_folder(link.home)
