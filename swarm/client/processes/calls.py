"""The caller's side of an actor: calls in order, their futures, and what a restart does to them.

Calls travel on the port CALLS, and everything that must not wait behind them on REPLIES. A message's number
names the call, and its tag is one of the kinds below plus, for a value, its encoding.
"""

from __future__ import annotations

import itertools
import os
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final, final
from weakref import WeakValueDictionary

from swarm.channels.endpoint import ENDED, RESTARTED, Event
from swarm.client.callback_thread import CallbackThread
from swarm.client.jobs.events import OnItem
from swarm.client.jobs.future_source import FutureSource
from swarm.client.jobs.futures import Future
from swarm.client.jobs.notices.unretrieved import UnretrievedErrors
from swarm.client.jobs.task_errors import error_of
from swarm.client.processes.errors import ActorDied
from swarm.client.processes.post import Post
from swarm.client.processes.values import Input, load_parts, own_globals, with_inputs
from swarm.core.errors import SwarmError, TaskFailed
from swarm.core.ids import short
from swarm.exec.runtime.failures import failure_of
from swarm.exec.runtime.this_task import this_task
from swarm.serialization.serialize import dump_value, load_exception
from swarm.wire import processes as words
from swarm.wire.channel_frames import CALLS, REPLIES
from swarm.wire.codec import Body, pack, unpack_body_untrusted, unpack_untrusted
from swarm.wire.facts import Output, failure_untrusted
from swarm.wire.messages import ENCODING_PICKLE

if TYPE_CHECKING:
    from swarm.channels.streams import Bytes

ENCODING_MASK: Final = 7
CALL: Final = 0
"""the pickle of ((method, *args), kwargs)"""
CALL_WITH_INPUTS: Final = 8
"""see `with_inputs`"""
RESULT: Final = 16
ITEM: Final = 24
LAST_ITEM_SENT: Final = 32
ERROR: Final = 40
"""msgpack [failure, name of the node]"""
CANCEL: Final = 48
CRASH: Final = 56
WANT: Final = 64
"""to a caller, from a task that has a call's future as an argument: the number under which it is offered"""

_INTENDED: Final = (words.EXITED, words.KILLED)
"""Calls that these fates leave without a result are no errors to print."""
_FATES: Final = {
    words.EXITED: "has exited",
    words.KILLED: "was killed",
    words.LOST: "is lost with its node, and has no restarts left",
    words.UNKNOWN: "is not known to the mesh",
}


@final
class CallFuture(Future[Any]):
    """The future of a call of an actor's method.

    Attributes:
        message: tag and bytes of the call, kept until it has ended; None while it waits for arguments.
        offset: where it was queued on the stream to the actor.
        retries: how often it may yet be sent again, -1 for always.
        items: of a generator, as (bytes, encoding); None for any other method.
        waiter: the task that brings its result to other tasks, if there is one.
        readers: get the items.
        heard_count: items from the present run of the actor.
    """

    items: list[tuple[bytes, int]] | None = None
    waiter: Future[Any] | None = None
    readers: Sequence[OnItem] = ()
    heard_count = 0
    offset = -1

    def __init__(self, calls: ActorCalls, number: int, name: str, retries: int) -> None:
        super().__init__(calls, number)
        self.calls = calls
        self.name = name
        self.retries = retries
        self.message: tuple[int, list[Bytes]] | None = None

    def task_name(self) -> str:
        """Return the name of the method."""
        return self.name

    def subscribe(self, on_item: OnItem) -> Callable[[], object]:
        """Send the items of a generator method to a function, also those of one that has ended."""
        with self.calls.post.lock:
            for item in self.items or ():
                on_item(item)
            self.readers = [*self.readers, on_item]

        def unsubscribe() -> None:
            with self.calls.post.lock:
                self.readers = [reader for reader in self.readers if reader is not on_item]

        return unsubscribe

    def load_item(self, data: bytes, encoding: int) -> Any:
        """Return the value of an item of the stream."""
        return load_parts([data], encoding)

    def fetched(self) -> tuple[bytes, int]:
        """Return the bytes and the encoding of the result, waiting for them."""
        found = super().fetched()
        return found if self.items is None else dump_value(self.result())[:2]

    def as_input(self, job: FutureSource, submit: Callable[..., Future[Any]]) -> Future[Any]:
        """Return what stands for it among the inputs of a task: itself, or a task that waits for it."""
        if self.done() and self.failure() is None:
            return self
        if self.waiter is None or self.waiter.job is not job:
            self.waiter = self.calls.offer(self, submit)
        return self.waiter

    def _load(self, data: bytes | None = None) -> Any:
        if self.items is not None and self.failure() is None:
            return [load_parts([item], encoding) for item, encoding in self.items]
        with own_globals():
            return super()._load(data)


@final
class ActorCalls(FutureSource):
    """The calls of this endpoint to one actor, and the source of their futures.

    Args:
        caller: has them all.
        pid: of the actor.
        label: what messages call it.
        concurrency: how many calls it runs at once.
    """

    def __init__(self, caller: Caller, pid: bytes, label: str, concurrency: int) -> None:
        self.job = pid
        self.post: Final = caller.post
        self.offer: Final = caller.offer
        self.open: Final[dict[int, CallFuture]] = {}
        self._caller = caller
        self._label = label
        self._concurrency = concurrency
        self._unretrieved = UnretrievedErrors(fails_program=True)
        self._held: deque[tuple[CallFuture, bytes, list[Input]]] = deque()

    def start(self, name: str, tag: int, payload: bytes, inputs: list[Input], retries: int) -> CallFuture:
        """Send a call behind all earlier ones, once its inputs are done; see `dump_arguments`."""
        future = CallFuture(self, next(self._caller.numbers), name, retries)
        futures = [given for given in inputs if isinstance(given, Future)]
        with self.post.lock:
            is_alone = not self.open
            self.open[future.task] = future
            if is_alone:
                self._caller.watch(self, True)
            if not futures and not self._held:
                future.message = (
                    (CALL_WITH_INPUTS, with_inputs(payload, inputs)) if inputs else (tag, [payload])
                )
                self._send(future, is_alone)
                return future
            self._held.append((future, payload, inputs))
        for given in futures:
            given.add_waker(self._on_input)
        return future

    def is_holding(self) -> bool:
        """Return whether calls wait here for futures among their arguments."""
        return bool(self._held)

    def on_reply(self, event: Event) -> None:
        """Take what the actor says about a call."""
        future, kind = self.open.get(event.number), event.tag & ~ENCODING_MASK
        if future is None:
            return
        data, encoding = b"".join(event.parts), event.tag & ENCODING_MASK
        if kind == RESULT:
            self._end(future, Output(b"", len(data), encoding, data))
        elif kind == ERROR:
            body = unpack_body_untrusted(data)
            error = error_of(failure_untrusted(body.take_list()), future.name, body.take_text())
            self._unretrieved.add(future.index, error)
            self._end(future, error)
        elif kind == LAST_ITEM_SENT:
            future.items = future.items or []
            self._end(future, Output(b"", 0, ENCODING_PICKLE, b""))
        else:
            future.items = future.items or []
            future.heard_count += 1
            if future.heard_count > len(future.items):  # after a restart the first ones come again
                future.items.append((data, encoding))
                for reader in future.readers:
                    reader((data, encoding))

    def on_restart(self, event: Event) -> None:
        """Send again what has no answer, or fail it if it may have run and has no retries left.

        Only the oldest calls can have been running, so only they use up a retry: the one that crashes the
        actor does not take those behind it along.
        """
        for position, future in enumerate([one for one in self.open.values() if one.message is not None]):
            may_have_run = future.offset < event.reached[CALLS]
            if may_have_run and event.was_forgotten:
                self._end(future, self._death(future, "was out of reach for too long"))
            elif may_have_run and future.retries == 0:
                self._end(future, self._death(future, "has restarted, and the call has no retries left"))
            else:
                future.retries -= may_have_run and future.retries > 0 and position < self._concurrency
                future.heard_count = 0
                self._send(future, False)

    def fail_all(self) -> None:
        """Fail the open calls, because the actor or this endpoint has ended."""
        for future in list(self.open.values()):
            self._end(future, self._why_not(future))

    # The source of futures

    def drop(self, future: Future[Any]) -> None:
        """Print the error of a call if nobody has retrieved it."""
        self._unretrieved.forget(future.index)

    def dismiss(self, task: int) -> None:
        """Do not print the error of a call."""
        self._unretrieved.dismiss(task)

    def cancel_task(self, task: int) -> None:
        """Tell the actor not to begin a call, or to stop it if it is a generator or a coroutine."""
        with self.post.lock:
            future = self.open.get(task)
            if future is not None:
                if future.message is not None and self.post.error is None:
                    self.post.send(self.post.peer(self.job), REPLIES, CANCEL, task, [])
                self._forget(future)
                self.post.changed.notify_all()
        self._on_input(None)

    def is_running(self, task: int) -> bool:
        """Return whether a call was sent and is among those that the actor can run at once."""
        with self.post.lock:
            return task in itertools.islice(self.open, self._concurrency) and self.open[task].offset >= 0

    def call_back(self, function: Callable[[], object], is_later: bool = False) -> None:
        """Have a function of the user's called where it may block."""
        self._caller.callbacks.put(function)

    def reason_text(self) -> str:
        """Return one line about the actor."""
        peer, row = self.post.core.peers.get(self.job), self.post.rows.get(self.job, {})
        state = words.RUNNING if peer is not None and peer.is_present else row.get("state", words.WAITING)
        reason = f"; {row['reason']}" if row.get("reason") and state != words.RUNNING else ""
        return f"actor {self._label} {short(self.job)} is {state}, with {len(self.open)} open calls{reason}"

    # Sending

    def _send(self, future: CallFuture, is_urgent: bool) -> None:
        post, peer = self.post, self.post.peer(self.job)
        if peer.fate or post.error is not None:
            self._end(future, self._why_not(future))
            return
        assert future.message is not None, "a call is sent when it has its arguments"
        tag, parts = future.message
        future.offset = peer.outgoing[CALLS].end
        post.core.send(peer, CALLS, tag, future.task, parts, time.monotonic())
        if is_urgent:
            post.write()
        else:  # the actor is busy anyway, so calls that follow each other leave together
            post.write_soon()

    def _on_input(self, _done: object) -> None:
        if self._held:
            self._caller.resolver.put(self._send_held)

    def _send_held(self) -> None:
        """Send the calls whose turn has come; in a thread of its own, as large results are fetched."""
        while self._held:
            future, payload, inputs = self._held[0]
            if not future.done() and not all([given.done() for given in inputs]):
                return
            try:
                outcome = (CALL_WITH_INPUTS, with_inputs(payload, [] if future.done() else inputs))
            except SwarmError as error:
                with self.post.lock:
                    self._end(future, error)
                    self.post.changed.notify_all()
                continue
            with self.post.lock:
                self._held.popleft()
                if not future.done():
                    future.message = outcome
                    self._send(future, True)
                    self.post.changed.notify_all()

    def _end(self, future: CallFuture, outcome: Output | SwarmError) -> None:
        self._forget(future)
        if isinstance(outcome, TaskFailed) and self.post.peer(self.job).fate not in _INTENDED:
            self._unretrieved.add(future.index, outcome)
        future.settle(outcome)

    def _forget(self, future: CallFuture) -> None:
        future.message = None
        if self.open.pop(future.task, None) is not None and not self.open:
            self._caller.watch(self, False)

    def _why_not(self, future: CallFuture) -> SwarmError:
        if self.post.error is not None:
            return self.post.error
        fate, row = self.post.peer(self.job).fate, self.post.rows.get(self.job, {})
        if fate != words.FAILED or not row.get("failure"):
            return self._death(future, _FATES.get(fate, "has failed"))
        self._caller.known_failures.add(self.job)
        failure = failure_untrusted(row["failure"])
        what = f"{failure.type_name}: {failure.message}" if failure.type_name else failure.message
        where = f" on {row['node']}" if row["node"] else ""
        error = self._death(future, f"has failed{where}: {what}")
        error.node = row["node"] or ""
        error.remote_traceback = failure.traceback
        error.__cause__ = load_exception(failure.pickled)
        return error

    def _death(self, future: CallFuture, how: str) -> TaskFailed:
        return ActorDied(
            f"{future.name} has no result: actor {self._label} {short(self.job)} {how}", future.name
        )


@final
class Caller:
    """All calls of one endpoint.

    Args:
        post: of the endpoint.
        waiter: the function of a task that returns the result of a call; it gets this pid and the number.
    """

    def __init__(self, post: Post, waiter: Callable[[bytes, int], object]) -> None:
        self.post: Final = post
        self.numbers: Final = itertools.count(int.from_bytes(os.urandom(7)))  # no earlier run had them
        self.callbacks: Final = CallbackThread()
        self.resolver: Final = CallbackThread()
        self.busy: Final[dict[bytes, ActorCalls]] = {}
        self.known_failures: Final[set[bytes]] = set()  # actors whose failure is the error of a call
        self._waiter = waiter
        self._actors: WeakValueDictionary[bytes, ActorCalls] = WeakValueDictionary()
        self._offered: dict[int, CallFuture] = {}
        post.handlers.append(self._on_event)
        post.wakers.add(self._on_change)

    def watch(self, calls: ActorCalls, is_busy: bool) -> None:
        """Take that an actor has open calls, or has none any more."""
        if is_busy:
            self.busy[calls.job] = calls
        else:
            del self.busy[calls.job]
        self.post.core.watch(self.post.peer(calls.job), CALLS, is_busy, time.monotonic())

    def offer(self, future: CallFuture, submit: Callable[..., Future[Any]]) -> Future[Any]:
        """Return the future of a task that fetches a call's result from here once it has one."""
        self.post.announce()
        number = next(self.numbers)
        self._offered[number] = future
        waiting = submit(future.name, self._waiter, self.post.core.pid, number)
        waiting.dismiss()  # its error becomes that of the tasks that need it
        waiting.add_done_callback(lambda _done: self._offered.pop(number))
        return waiting

    def calls_to(self, pid: bytes, label: str, concurrency: int) -> ActorCalls:
        """Return the calls to an actor: the same for all its handles, so that they have one order."""
        with self.post.lock:
            return self._actors.setdefault(pid, ActorCalls(self, pid, label, concurrency))

    def _on_event(self, event: Event) -> None:
        calls = self.busy.get(event.peer.pid)
        if event.port == CALLS and event.tag == WANT:
            self._on_want(event)
        elif calls is None:
            return
        elif event.kind == ENDED:
            calls.fail_all()
        elif event.kind == RESTARTED:
            calls.on_restart(event)
        elif event.port == REPLIES and RESULT <= event.tag < CANCEL:
            calls.on_reply(event)

    def _on_change(self) -> None:
        if self.post.error is not None:
            for calls in list(self.busy.values()):
                calls.fail_all()

    def _on_want(self, event: Event) -> None:
        self.post.core.consume(event.peer, CALLS, event.size)
        future = self._offered.get(Body([unpack_untrusted(b"".join(event.parts))]).take_int())

        def answer() -> None:
            try:
                if future is None:
                    raise SwarmError("the caller of the actor does not have this result any more")
                data, encoding = future.fetched()
                reply = (RESULT + encoding, data)
            except SwarmError as error:
                reply = (ERROR, error_message(error.__cause__ or error))
            with self.post.lock:
                self.post.send(event.peer, REPLIES, reply[0], event.number, [reply[1]])

        if future is None:
            self.resolver.put(answer)
        else:
            future.add_waker(lambda _done: self.resolver.put(answer))


def error_message(error: BaseException) -> bytes:
    """Return the bytes of an ERROR."""
    return pack([failure_of(error, with_cure=True).to_wire(), this_task().node])
