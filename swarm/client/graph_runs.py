"""What follows the submission of a graph in its script: random generators move on, and tasks may run there.

Those run in the thread that waits for the graph, as in a local run. Only for a program that looks at single
futures, or runs under `swarm.aio`, do they get a thread of their own.
"""

from __future__ import annotations

import contextlib
import contextvars
import os
import threading
import time
import weakref
from collections.abc import Callable, Hashable, Mapping
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.in_script import memory
from swarm.client.state.job_rules import JobRules
from swarm.client.state.sharing import Sharing
from swarm.core.errors import GraphError, SwarmError, TaskCancelled
from swarm.state.generators import digest_of_generator

if TYPE_CHECKING:
    from swarm.client.in_script.graph_watch import GraphWatch
    from swarm.client.in_script.mesh_rounds import MeshRounds
    from swarm.client.in_script.script_run import ScriptRun
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.job import ClientJob

_open: Final[weakref.WeakSet[GraphRun]] = weakref.WeakSet()
_uses: Final[dict[bytes, list[int]]] = {}
"""By the digest of a generator's state: how many graphs have started from it, and how many are open."""


@final
class GraphRun:
    """That of one graph.

    Args:
        defaults: the options of nodes that do not say theirs.

    Attributes:
        salt: as in `GraphRules`. It is set if a graph that nobody has waited for has the same generator.
        job, futures: those that the user holds.
        watch: of that job, if it is submitted.
        shown_job: the id of its first round, if that job was not submitted.
        nodes: runs its rounds; None if all its tasks run in this process.
    """

    def __init__(self, sharing: Sharing, defaults: Mapping[str, Any]) -> None:
        self.sharing: Final = sharing
        self.job: ClientJob
        self.futures: Mapping[Hashable, Future[Any]] = {}
        self.watch: GraphWatch | None = None
        self.nodes: MeshRounds | None = None
        self.shown_job = b""
        self._defaults: Final = defaults
        self._folder: Final = os.getcwd() if os.path.exists(".") else ""  # noqa: PTH109, PTH110 - it may be gone
        self._context: Final = contextvars.copy_context()
        self._lock: Final = threading.RLock()
        self._script: ScriptRun | None = None
        self._is_eager = False
        self._thread: threading.Thread | None = None
        self._moved: dict[Any, Any] | None = None
        generators = sharing.generators()
        self._digests = {digest_of_generator(one) for one in generators}
        sharing.bases.update({id(one): digest_of_generator(one) for one in generators})
        count = max([_uses[digest][0] for digest in self._digests if digest in _uses], default=0)
        self.salt: Final = b"%d" % count if count else b""
        self._count: Final = count

    def rules(self, is_checked: bool) -> JobRules:
        """Return those of the job of the whole graph."""
        return JobRules(self.sharing, is_checked, self.salt)

    def is_known_to_need_script(self) -> bool:
        """Return whether one of its functions has needed it in an earlier graph or run."""
        return bool(known := memory.remembered()) and not self.sharing.kinds().isdisjoint(known)

    def open(self, job: ClientJob, futures: Mapping[Hashable, Future[Any]], watch: GraphWatch | None) -> None:
        """Take the job that the user gets, before it is submitted."""
        self.job, self.futures, self.watch = job, futures, watch
        job.on_read, job.graph_run = self.catch_up, self
        if watch is not None:
            watch.on_due = self._on_due
            _open.add(self)
        for digest in self._digests:
            _uses[digest] = [self._count + 1, _uses.get(digest, [0, 0])[1] + 1]

    def script(self, job: ClientJob, kept: set[Hashable]) -> ScriptRun:
        """Return what runs tasks here; raises GraphError and ConfigError if the graph is faulty."""
        from swarm.client.in_script.script_run import ScriptRun  # most graphs never need it

        self._script = self._script or ScriptRun(
            job, self.sharing, kept, self._defaults, self.nodes, self.salt
        )
        return self._script

    def is_due(self) -> bool:
        """Return whether the graph waits for the script, and no thread goes on with it."""
        return self.is_left_to_script() and self._thread is None and not self.job.is_finished()

    def is_left_to_script(self) -> bool:
        """Return whether the job that the user holds has ended in the mesh, or was never there."""
        return self.watch.is_due if self.watch is not None else self._script is not None

    def go_on_unasked(self) -> None:
        """Let the graph go on without anybody waiting for it; any thread."""
        self._is_eager = True
        self._on_due()

    def _on_due(self) -> None:
        if self._is_eager and self._lock.acquire(blocking=False):  # else another thread goes on with it
            try:
                if self.is_due():
                    arguments = (self._go_on_in_thread,)
                    self._thread = threading.Thread(
                        target=self._context.run, args=arguments, name="swarm graph"
                    )
                    self._thread.start()
            finally:
                self._lock.release()

    def _go_on_in_thread(self) -> None:
        try:
            self.go_on(None)
        except BaseException as error:  # the program would wait for ever
            failure = GraphError(f"the script could not go on with the graph: {error!r}")
            self._in_session(lambda: self.job.fail_with(failure))

    def go_on(self, timeout: float | None) -> None:
        """Run the rest of a graph that `is_due`, and end its job.

        Raises:
            TimeoutError: it has not ended in so many seconds; another call goes on.
            KeyboardInterrupt: then it is cancelled.
        """
        deadline = None if timeout is None else time.monotonic() + timeout
        with self._lock:
            if self.job.is_finished():
                return
            try:
                self._drive(deadline)
            except TimeoutError:
                raise
            except SwarmError as error:
                self._end_with(error)
            except BaseException:
                self._end_with(TaskCancelled("the graph was interrupted in the script"))
                raise

    def _drive(self, deadline: float | None) -> None:
        for other in list(_open):  # what tasks of this graph change from now on is not the script's doing
            other._note_moved()
        script = self.script(self.job, set(self.futures))
        script.begin(self.watch)
        with script.as_submitted(self._folder, self._moved or {}):
            script.driver.run(deadline)
        self._close()
        self._in_session(lambda: script.settle(self.futures))

    def _note_moved(self) -> None:
        if self._moved is None and not self.job.is_finished():
            found = {
                watch: (watch.rebound(), list(filter(watch.is_steady, watch.mutated())))
                for watch in self.sharing.all_watches()
            }
            self._moved = {watch: changes for watch, changes in found.items() if any(changes)}

    def _end_with(self, error: SwarmError) -> None:
        self._close()
        if self.nodes is not None:
            self.nodes.cancel()

        def end() -> None:
            if not self.job.is_finished():
                self.job.fail_with(error)
                self.job.state = "cancelled" if isinstance(error, TaskCancelled) else "failed"

        self._in_session(end)

    def cancel(self) -> None:
        """End a graph that has been left to the script; any thread."""
        self._end_with(TaskCancelled("the job is cancelled"))

    def _in_session(self, function: Callable[[], object]) -> None:
        if self.nodes is None:
            function()
        else:
            self.nodes.in_session(function)

    def catch_up(self) -> None:
        """Move the script's generators on by what the tasks have drawn, if the job has ended."""
        if self._digests and self.job.is_finished():
            self._close()
            for drawn in self.watch.verdict().draws if self.watch is not None else ():
                drawn.apply()

    def jobs(self) -> list[ClientJob]:
        """Return those that end with the graph."""
        return [self.job, *filter(None, [self.nodes and self.nodes.current])]

    def _close(self) -> None:
        _open.discard(self)
        digests, self._digests = self._digests, set()
        for digest in digests:
            with contextlib.suppress(KeyError):
                _uses[digest][1] -= 1
                if not _uses[digest][1]:
                    del _uses[digest]

    def unkept(self, node: Hashable) -> tuple[tuple[str, ...], list[Any]] | None:
        """Return what `ScriptRun.value_of` does."""
        return self._script.value_of(node) if self._script is not None else None

    def has_run_here(self) -> bool:
        """Return whether the script has gone on with the graph, so that its first job lacks results."""
        return self._script is not None
