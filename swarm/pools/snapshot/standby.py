"""The real workers of a pool, which wait before their initializer while its calls run on the mesh.

They have the program's globals and libraries exactly as the start method leaves them. One of them pickles
what the nodes need of those, and a second tells it which values the two share. If the pool turns
out to need this computer, they go on as if nothing had happened.
"""

from __future__ import annotations

import multiprocessing
import os
import signal
from collections.abc import Callable, Iterable
from multiprocessing.connection import wait
from typing import TYPE_CHECKING, Any, Final, final

from swarm.pools.calls import NeedsClient

if TYPE_CHECKING:
    from swarm.adapter.workers import Name
    from swarm.pools.snapshot.layers import Layers


@final
class Standby:
    """The pool's end of the workers that run :func:`stand_by`.

    Attributes:
        initargs: the arguments of that function.
        processes: those workers, for the pool to fill in.
        is_serial: whether the pool has one worker on the mesh too.
    """

    def __init__(self, context: Any, initializer: Callable[..., object] | None, initargs: Any) -> None:
        self._lines, lines = zip(context.Pipe(), context.Pipe(), strict=True)
        (start, self._start), (self._ended, self._end) = context.Pipe(False), context.Pipe(False)
        posts = [(context.Lock(), line) for line in lines]
        self.is_forked: Final = context.get_start_method() == "fork"
        self.initargs: Final = (posts, start, self._ended, self.is_forked, initializer, initargs)
        self.has_initializer: Final = _is_for_nodes(initializer)
        self.processes: list[Any] = []
        self.is_serial = False
        self._is_released = False

    def layers(self, names: Iterable[Name], packages: Iterable[str]) -> Layers:
        """Return the next layers, with some definitions and the settings of packages; raises NeedsClient."""
        from swarm.pools.snapshot.libraries.settings import REFERENCE, reference_of

        answer = self._ask(0, (sorted(names), sorted(packages)))
        while type(answer) is tuple:
            topic, subject = answer
            if topic == REFERENCE:
                answer = self._ask(0, reference_of(*subject))
            elif len(self.processes) > 1:
                answer = self._ask(0, self._ask(1, subject))
            else:  # many workers on the mesh must not all draw the numbers of the only real one
                answer = self._ask(0, None if self.is_serial else [""] * len(subject[1]))
        return answer  # type: ignore[no-any-return]

    def release(self, to_work: bool) -> None:
        """Let the workers go on, with their initializer if they are `to_work`; only the first time counts."""
        if not self._is_released:
            self._is_released = True
            (self._start if to_work else self._end).send_bytes(b".")

    def _ask(self, worker: int, request: object) -> Any:
        (line := self._lines[worker]).send(request)
        if line not in wait([line, self._ended, *[one.sentinel for one in self.processes]]):
            raise NeedsClient("")  # the real pool tells why a worker has ended
        if isinstance(answer := line.recv(), NeedsClient):
            raise answer
        return answer


def stand_by(posts: Any, start: Any, end: Any, is_forked: bool, initializer: Any, initargs: Any) -> None:
    """Be the initializer of a real worker. Nobody reads `start` and `end`, so later workers see them too."""
    parent: Any = multiprocessing.parent_process()
    signals = [start, end, parent.sentinel]
    handler = signal.signal(signal.SIGINT, signal.SIG_IGN)  # the program gets it too, and decides

    def receive(line: Any) -> Any:
        if wait([line, *signals]) != [line]:
            raise EOFError
        return line.recv()

    try:
        if posts[0][0].acquire(False):
            _write_layers(
                posts[0][1],
                receive,
                is_forked,
                (initializer, initargs) if _is_for_nodes(initializer) else None,
            )
        elif posts[1][0].acquire(False):
            _compare(posts[1][1], receive)
    except EOFError:
        pass
    ready = wait(signals)
    signal.signal(signal.SIGINT, handler)
    if parent.sentinel in ready:
        os._exit(1)
    if end not in ready and initializer is not None:
        initializer(*initargs)


def _is_for_nodes(initializer: Any) -> bool:
    """Return False for none, and for tqdm's lock on the terminal: one thread writes for all nodes."""
    name = getattr(initializer, "__module__", ""), getattr(initializer, "__name__", "")
    return initializer is not None and name != ("tqdm.std", "set_lock")


def _write_layers(line: Any, receive: Callable[[Any], Any], is_forked: bool, initializer: object) -> None:
    from swarm.pools.snapshot.layers import LayerWriter  # the other workers do not need it

    def ask(topic: str, subject: object) -> Callable[[], Any]:
        line.send((topic, subject))
        return lambda: receive(line)

    writer = None
    while True:
        names, packages = receive(line)
        try:
            writer = writer or LayerWriter(ask, initializer, is_forked)
            line.send(writer.write(names, packages))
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
