"""The real workers of a pool, which wait before their initializer while its calls run on the mesh.

They have the program's globals exactly as the start method leaves them. One of them pickles what the nodes
need of those. If the pool turns out to need this computer, they go on as if nothing had happened.
"""

from __future__ import annotations

import multiprocessing
import os
import signal
from collections.abc import Callable, Iterable
from multiprocessing.connection import wait
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.compat.multiprocessing.calls import NeedsClient
from swarm.compat.multiprocessing.inspection import Inspector, Mentions
from swarm.compat.multiprocessing.process_state import ProcessState, current_state

if TYPE_CHECKING:
    from swarm.adapter.workers import Name


class Layer(NamedTuple):
    """A part of the program, the Pythons that can load it, and what it mentions.

    The value of the first is the initializer and its arguments, and only that one has a `state`.
    """

    data: bytes
    python: str
    mentions: Mentions
    state: ProcessState | None


@final
class Standby:
    """The pool's end of the workers that run :func:`stand_by`.

    Attributes:
        initargs: the arguments of that function.
        processes: those workers, for the pool to fill in.
    """

    def __init__(self, context: Any, initializer: Callable[..., object] | None, initargs: Any) -> None:
        self._requests, requests = context.Pipe()
        (start, self._start), (end, self._end) = context.Pipe(False), context.Pipe(False)
        self.initargs: Final = (context.Lock(), requests, start, end, initializer, initargs)
        self.has_initializer: Final = _is_for_nodes(initializer)
        self.processes: list[Any] = []
        self.is_forked: Final = context.get_start_method() == "fork"
        self._is_released = False

    def layer(self, names: Iterable[Name]) -> Layer:
        """Return the next layer, with some definitions; raises NeedsClient."""
        self._requests.send(sorted(names))
        if self._requests not in wait(
            [self._requests, self.initargs[3], *[one.sentinel for one in self.processes]]
        ):
            raise NeedsClient("")  # the real pool tells why a worker has ended
        answer: Layer | str = self._requests.recv()
        if isinstance(answer, str):
            raise NeedsClient(answer)
        return answer

    def release(self, to_work: bool) -> None:
        """Let the workers go on, with their initializer if they are `to_work`; only the first time counts."""
        if not self._is_released:
            self._is_released = True
            (self._start if to_work else self._end).send_bytes(b".")


def stand_by(first: Any, requests: Any, start: Any, end: Any, initializer: Any, initargs: Any) -> None:
    """Be the initializer of a real worker. Nobody reads `start` and `end`, so later workers see them too."""
    parent: Any = multiprocessing.parent_process()
    signals = [start, end, parent.sentinel]
    handler = signal.signal(signal.SIGINT, signal.SIG_IGN)  # the program gets it too, and decides
    if first.acquire(False):
        _serve(requests, signals, (initializer, initargs) if _is_for_nodes(initializer) else (None, ()))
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


def _serve(requests: Any, signals: list[Any], value: object) -> None:
    from swarm.adapter.workers import ImageWriter  # the other workers do not need it
    from swarm.compat.multiprocessing.library_setup import setup_steps

    writer = ImageWriter(inspector := Inspector())
    while wait([requests, *signals]) == [requests]:
        names = requests.recv()
        try:
            data = writer.layer(names, value)
            state = current_state(True)._replace(steps=tuple(setup_steps())) if value else None
            requests.send(Layer(data, writer.python, inspector.mentions(data), state))
        except NeedsClient as reason:
            requests.send(str(reason))
        except Exception as error:
            requests.send(f"{repr(names[0][1]) if names else 'its initializer'} cannot be sent: {error}")
        value = None
