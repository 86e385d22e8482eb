"""Spare processes that keep a pool's globals and libraries exactly as the start method leaves them.

The first two real workers each fork one before their initializer. One spare pickles what the nodes need, and
the other tells it which values the two share. Windows has no fork, so there they start as workers do.
"""

from __future__ import annotations

import contextlib
import gc
import multiprocessing
import os
import signal
import sys
from collections.abc import Callable, Iterable, Mapping
from multiprocessing.connection import wait
from multiprocessing.util import Finalize
from typing import TYPE_CHECKING, Any, Final, final

from swarm.pools.calls import NeedsClient, initializer_errors, is_lack
from swarm.pools.usage import initializing

if TYPE_CHECKING:
    from swarm.adapter.workers import Name
    from swarm.pools.snapshot.layers import Layers

_ANSWER_S: Final = 300.0
_OBJECTS_PER_COLLECTION: Final = 1_000_000
"""The graphs of large libraries have nearly so many, and no garbage."""


@final
class Standby:
    """The pool's end of the workers that run :func:`stand_by`, and of their spares.

    Args:
        on_demand: the workers wait before their initializer until they are released.

    Attributes:
        initargs: the arguments of that function.
        processes: the first workers, for the pool to fill in.
        has_sibling: whether there is a second one, likewise.
        is_serial: whether the pool has one worker on the mesh too.
    """

    def __init__(
        self, context: Any, initializer: Callable[..., object] | None, initargs: Any, on_demand: bool
    ) -> None:
        self._lines, lines = zip(context.Pipe(), context.Pipe(), strict=True)
        (start, self._start), (self._ended, self._end) = context.Pipe(False), context.Pipe(False)
        self.is_forked: Final = context.get_start_method() == "fork"
        self.initializer: Final = initializer
        self.has_initializer: Final = _is_for_nodes(initializer)
        self.processes: list[Any] = []
        self.has_sibling = self.is_serial = self._is_closed = self._is_refused = False
        self._is_waiting = on_demand
        posts = [(context.Lock(), line) for line in lines if hasattr(os, "fork")]
        shared = self._ended, self.is_forked, initializer, initargs
        self.initargs: Final = (posts, start if on_demand else None, *shared)
        for at, line in enumerate(() if posts else lines):
            context.Process(target=_serve, args=(at, line, *shared), daemon=True).start()

    def wake(self, packages: set[str]) -> None:
        """Have the spare load its code and read some packages, while this process connects."""
        self._lines[0].send(packages)

    def layers(
        self,
        names: Iterable[Name],
        packages: Iterable[str],
        accept: Callable[[Any, str], None],
        topics: Mapping[str, Callable[..., object]],
    ) -> Layers:
        """Return the next layers, with some definitions and the settings of packages; raises NeedsClient.

        `accept` is given their mentions and Pythons, and may refuse them by raising. `topics` answer
        what the spare asks meanwhile, except of its sibling.
        """
        was_refused, self._is_refused = self._is_refused, True
        answer = self._ask(0, (sorted(names), sorted(packages), was_refused))
        while type(answer) is tuple:
            topic, subject = answer
            if topic in topics:
                answer = self._ask(0, topics[topic](*subject))
            elif self.has_sibling:
                answer = self._ask(0, self._ask(1, subject))
            else:  # many workers on the mesh must not all draw the numbers of the only real one
                answer = self._ask(0, None if self.is_serial else [""] * len(subject[1]))
        accept(answer.mentions, answer.python)
        self._is_refused = False
        return answer  # type: ignore[no-any-return]

    def call(self, function: Callable[..., Any], *args: Any) -> Any:
        """Return what a function gives in the spare for its `LayerWriter` and `args`; raises NeedsClient."""
        return self._ask(0, [function, *args])

    def release(self) -> None:
        """Let workers that start on demand go on to their initializer."""
        if self._is_waiting:
            self._is_waiting = False
            self._start.send_bytes(b".")

    def close(self) -> None:
        """End the spares. Workers that still wait go on without their initializer."""
        if not self._is_closed:
            self._is_closed = True
            self._end.send_bytes(b".")

    def _ask(self, spare: int, request: object) -> Any:
        (line := self._lines[spare]).send(request)
        sentinels = [one.sentinel for one in self.processes if self._is_waiting]
        if line not in (ready := wait([line, self._ended, *sentinels], _ANSWER_S)):
            # The real pool tells why a worker has ended.
            raise NeedsClient("" if ready else "the process that keeps its globals does not answer")
        if isinstance(answer := line.recv(), NeedsClient):
            raise answer
        return answer


def stand_by(
    posts: Any, start: Any, end: Any, is_forked: bool, initializer: Any, initargs: Any, queue_lock: Any = None
) -> None:
    """Be the initializer of a real worker. Nobody reads `start` and `end`, so later workers see them too."""
    for at, (lock, line) in enumerate(posts):
        if lock.acquire(False):
            _fork_spare(at, line, end, is_forked, initializer, initargs)
            break
    if queue_lock is not None:
        Finalize(None, _release_if_held, (queue_lock,), exitpriority=0)
    if start is not None:
        parent: Any = multiprocessing.parent_process()
        handler = signal.signal(signal.SIGINT, signal.SIG_IGN)  # the program gets it too, and decides
        ready = wait([start, end, parent.sentinel])
        signal.signal(signal.SIGINT, handler)
        if parent.sentinel in ready:
            os._exit(1)
        if start not in ready:
            return
    try:
        if initializer is not None:
            with initializing():
                initializer(*initargs)
    except Exception as error:
        if not is_lack(error):
            raise
        initializer_errors.append(error)


def _release_if_held(lock: Any) -> None:
    """Ctrl-C can end an idle worker just as it gets the lock. The others would then never read their end."""
    if lock._semlock._is_mine():
        lock.release()


def _fork_spare(at: int, line: Any, end: Any, *rest: Any) -> None:
    generator = sys.modules.get("random")
    state = generator.getstate() if generator else None
    try:
        # A system without udev may lack /dev/fd.
        numbers = set(map(int, os.listdir("/proc/self/fd" if os.path.isdir("/proc/self/fd") else "/dev/fd")))
        if os.fork():
            return
    except OSError as error:
        line.send(NeedsClient(f"no process can keep its globals: {error}"))
        return
    try:
        if generator:  # a fork seeds it anew
            generator.setstate(state)
        # Whoever waits for the worker's pipes to close must not wait for this process.
        null = os.open(os.devnull, os.O_RDWR)
        for number in numbers - {line.fileno(), end.fileno()}:
            os.dup2(null, number)
        _serve(at, line, end, *rest)
    finally:
        os._exit(0)


def _serve(at: int, line: Any, end: Any, is_forked: bool, initializer: Any, initargs: Any) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)

    def receive(line: Any) -> Any:
        if wait([line, end]) != [line]:
            raise EOFError
        return line.recv()

    with contextlib.suppress(EOFError, ConnectionError):
        if at:
            _compare(line, receive)
        _write_layers(
            line, receive, is_forked, (initializer, initargs) if _is_for_nodes(initializer) else None
        )


def _is_for_nodes(initializer: Any) -> bool:
    """Return False for none, and for tqdm's lock on the terminal: one thread writes for all nodes."""
    name = getattr(initializer, "__module__", ""), getattr(initializer, "__name__", "")
    return initializer is not None and name != ("tqdm.std", "set_lock")


def _write_layers(line: Any, receive: Callable[[Any], Any], is_forked: bool, initializer: object) -> None:
    def ask(topic: str, subject: object) -> Callable[[], Any]:
        line.send((topic, subject))
        return lambda: receive(line)

    def new_writer() -> Any:
        from swarm.pools.snapshot.layers import LayerWriter  # most spares are never asked

        return LayerWriter(ask, initializer, is_forked)

    gc.freeze()  # a collection would copy the program's pages
    gc.set_threshold(_OBJECTS_PER_COLLECTION)
    writer, requests = None, list[Any]()
    while True:
        if type(request := receive(line)) is set:
            with contextlib.suppress(Exception, NeedsClient):  # the first request reports it
                (writer := new_writer()).read_ahead(request)
            continue
        if type(request) is list:
            try:
                line.send(request[0](writer, *request[1:]))
            except (Exception, NeedsClient) as error:
                line.send(NeedsClient(f"its globals cannot be compared: {error!r}"))
            continue
        names, packages, was_refused = request
        if was_refused:  # layers share one memo, so all are written again without that one
            writer, requests = None, requests[:-1]
        requests.append((names, packages))
        try:
            earlier = []
            if writer is None:
                writer = new_writer()
                earlier = [one for request in requests[:-1] for one in writer.write(*request).pickles]
            line.send(writer.write(names, packages)._replace(earlier=earlier))
        except NeedsClient as reason:
            line.send(reason)
        except EOFError:
            raise
        except Exception as error:
            line.send(
                NeedsClient(f"{repr(names[0][1]) if names else 'its initializer'} cannot be sent: {error}")
            )


def _compare(line: Any, receive: Callable[[Any], Any]) -> None:
    while True:
        function, subjects = receive(line)
        line.send(function(subjects))
