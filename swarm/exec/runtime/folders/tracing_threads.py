"""The threads of an executor whose tasks are traced.

The main thread is traced, since functions run in it. A command is looked after by a thread that is not, and
which has a third one start the command and use the paths that the task names.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Final, TypeVar, final

T = TypeVar("T")

_SIGNALS_S: Final = 0.25


@final
class TracingThreads:
    """Make it in the main thread, before that installs the filter: a thread inherits it when it starts.

    Attributes:
        is_tracing: False once tasks have to run without the filter, which cannot be removed.
    """

    def __init__(self) -> None:
        self.is_tracing = True
        self._unfiltered = ThreadPoolExecutor(1)
        self._unfiltered_id = self._unfiltered.submit(threading.get_ident).result()
        self._filtered: ThreadPoolExecutor | None = None
        self._is_forked = False
        os.register_at_fork(after_in_child=self._on_forked)

    def _on_forked(self) -> None:
        self._is_forked = True

    def run(self, work: Callable[[], T], is_command: bool) -> T:
        """In the main thread: run a task that is no plain call."""
        if self.is_tracing and not is_command:
            return work()
        if self.is_tracing and self._filtered is None:
            self._filtered = ThreadPoolExecutor(1)
            self._filtered.submit(int)  # it has to start from this thread
        running = self._unfiltered.submit(work)
        while not wait([running], _SIGNALS_S).done:
            pass  # a signal that another thread has taken is handled only when this one wakes
        return running.result()

    def traced(self, work: Callable[..., T], *arguments: object) -> T:
        """Call a function in a thread that has the filter."""
        if self._filtered is None or not self.is_tracing or threading.get_ident() != self._unfiltered_id:
            return work(*arguments)
        return self._filtered.submit(work, *arguments).result()

    def untraced(self, work: Callable[..., T], *arguments: object) -> T:
        """Call a function in the thread that has none, while it `is_tracing`; a fork has no such thread."""
        if self._is_forked or threading.get_ident() == self._unfiltered_id:
            return work(*arguments)
        return self._unfiltered.submit(work, *arguments).result()
