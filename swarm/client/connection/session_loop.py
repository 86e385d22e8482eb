"""The trio loop in which a session runs: in a thread of its own, or the caller's under `swarm.aio`."""

from __future__ import annotations

import contextlib
import math
import os
import threading
from collections.abc import Awaitable, Callable
from queue import Empty, SimpleQueue
from typing import Any, Final, TypeVar, cast, final

import trio

from swarm.client.connection.engine import Engine, single_error
from swarm.core.errors import ConnectionLost, LocalProtocolError
from swarm.exec.ipc.variables import SESSION_MARK, TASK_SESSION_MARK
from swarm.exec.runtime.current import current

T = TypeVar("T")

_STEP_S: Final = 1.0
_CLOSED: Final = "this session is closed; open another with swarm.connect()"


@final
class SessionLoop:
    """Runs an engine, and lets other threads call into its loop; :meth:`start` sets `has_thread`."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._token: trio.lowlevel.TrioToken | None = None
        self._scope = trio.CancelScope()
        self._thread: threading.Thread | None = None
        self.has_thread = self._has_ended = False

    def start(self) -> None:
        """Connect in a new thread; ConnectFailed if no node can be reached."""
        ready, errors = threading.Event(), []

        async def run() -> None:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    await nursery.start(self.run)
                    ready.set()

        def main() -> None:
            if os.environ.get("SWARM_SCRIPT_PARENT") == str(os.getppid()):
                os.access(SESSION_MARK, os.F_OK)
            elif current.attempt is not None:
                os.access(TASK_SESSION_MARK, os.F_OK)
            try:
                trio.run(run)
            except BaseException as error:
                errors.append(single_error(error))
            finally:
                ready.set()

        self.has_thread = True
        self._thread = threading.Thread(target=main, name="swarm session", daemon=True)
        self._thread.start()
        ready.wait()
        if errors:
            self.join()
            raise errors[0]

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Connect in this loop, and stay connected until cancelled or no node is found any more."""
        self._token, self._thread = trio.lowlevel.current_trio_token(), threading.current_thread()
        try:
            await self._engine.run(task_status=task_status)
        finally:
            self._has_ended = True

    def stop(self) -> None:
        """End the thread of :meth:`start`, and wait for that."""
        self.call_soon(self._scope.cancel)
        self.join()

    def join(self) -> None:
        """Wait for the end of the thread of :meth:`start`."""
        if self.has_thread and self._thread is not None and self._thread.is_alive():
            self._thread.join()

    def is_running(self) -> bool:
        """Return whether the session goes on; in a forked child it does not."""
        return self._thread is not None and self._thread.is_alive() and not self._has_ended

    def is_own_thread(self) -> bool:
        """Return whether the caller runs in the thread of :meth:`start`."""
        return self.has_thread and threading.current_thread() is self._thread

    def call_soon(self, function: Callable[[], object]) -> bool:
        """Have a function called in the loop, at once under `swarm.aio`; return False if the loop is gone."""
        if self._token is None or self._thread is None or not self._thread.is_alive():
            return False
        if not self.has_thread and threading.current_thread() is self._thread and not self._has_ended:
            function()
            return True
        try:
            self._token.run_sync_soon(function)
        except trio.RunFinishedError:
            return False
        return True

    def call(self, function: Callable[[], Awaitable[T]], timeout: float | None = None) -> T:
        """Run an async function in the loop and return its result.

        Raises:
            TimeoutError: not done in `timeout` seconds.
            ConnectionLost: the session has ended.
            LocalProtocolError: the caller runs in the loop.
        """
        if threading.current_thread() is self._thread:
            raise LocalProtocolError(
                "this call would block the event loop of its mesh; await the result first"
            )
        outcome: SimpleQueue[tuple[Any, BaseException | None]] = SimpleQueue()

        async def run() -> None:
            try:
                with trio.fail_after(math.inf if timeout is None else timeout):
                    outcome.put((await function(), None))
            except trio.TooSlowError:
                outcome.put((None, TimeoutError(f"the mesh did not answer in {timeout} s")))
            except trio.Cancelled:
                outcome.put((None, self._engine._error or ConnectionLost(_CLOSED)))
                raise
            except BaseException as error:
                outcome.put((None, error))

        def start() -> None:
            try:
                trio.lowlevel.spawn_system_task(run)
            except RuntimeError:  # the loop is ending
                outcome.put((None, ConnectionLost(_CLOSED)))

        # Not by `trio.from_thread`, which refuses a caller that runs under another trio loop.
        if not self.is_running() or not self.call_soon(start):
            raise ConnectionLost(_CLOSED)
        while True:
            with contextlib.suppress(Empty):  # in steps that Ctrl-C can end also on Windows
                value, error = outcome.get(timeout=_STEP_S)
                break
        if error is not None:
            raise error
        return cast(T, value)
