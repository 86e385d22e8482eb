"""The thread in which the done callbacks of a mesh run, so that they hold up no network traffic."""

from __future__ import annotations

import contextlib
import threading
from collections import deque
from collections.abc import Callable
from typing import Final, final

IDLE_S: Final = 1.0
"""The thread ends after so long without work, and is started again when there is some."""


@final
class CallbackThread:
    """Calls functions one after the other, in the order in which they came."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._queue: deque[Callable[[], object]] = deque()
        self._thread: threading.Thread | None = None
        self._is_ending = False

    def put(self, function: Callable[[], object]) -> None:
        """Have a function called."""
        with self._changed:
            self._queue.append(function)
            self._changed.notify()
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="swarm callbacks", daemon=True)
                self._thread.start()

    def is_current(self) -> bool:
        """Return whether the caller is one of the functions."""
        return threading.current_thread() is self._thread

    def drain(self) -> None:
        """Wait until all functions have returned, unless one of them asks; no thread lingers afterwards."""
        with self._changed:
            self._is_ending, thread = True, self._thread
            self._changed.notify()
        if thread is not None and not self.is_current():
            thread.join()

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue or self._is_ending, IDLE_S)
                if not self._queue:
                    self._thread = None
                    return
            with contextlib.suppress(KeyboardInterrupt):  # raised by hand: signals go to the main thread
                self._queue.popleft()()
