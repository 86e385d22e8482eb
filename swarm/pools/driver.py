"""What the mesh's side of a pool uses of its dispatcher, which loads that side only when it pays."""

from __future__ import annotations

import atexit
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, Protocol

if TYPE_CHECKING:
    from swarm.pools.acceptance.shared_globals import SharedGlobals
    from swarm.pools.core.scheduler import Scheduler
    from swarm.pools.options import Placement
    from swarm.pools.snapshot.standby import Standby
    from swarm.pools.work import Work


class Driver(Protocol):
    """The driver of a scheduler.

    Attributes:
        standby: has the program's globals. Without it, each call brings those of the script, as in joblib.
        tasks_max: after so many chunks a worker is replaced; 0 for never.
        folder, environ: those with which the real workers started.
        redirected: the streams that workers have in place of the standard ones, by descriptor.
        handlers: those of the loggers by name, and `started_at` the `time.time`, when the pool was made.
        has_initialized: whether a real worker is known to be past its initializer.
        on_taken: is called with the work that leaves the queue.
        cancellation: what all further calls raise.
        is_replayed: whether the program is a submitted script, whose calls are recorded for its next attempt.
        has_started: is set once a worker is ready.
        committing: is held while a batch takes effect.
    """

    scheduler: Scheduler
    placement: Placement
    standby: Standby | None
    tasks_max: int
    folder: str
    environ: dict[str, str]
    redirected: dict[int, Any]
    handlers: dict[str, list[Any]]
    started_at: float
    has_initialized: bool
    shared_globals: SharedGlobals
    on_taken: Callable[[Work], object]
    cancellation: BaseException | None
    is_stopped: bool
    is_replayed: bool
    has_started: threading.Event
    committing: threading.RLock

    def apply(self, handler: Callable[..., None], *args: Any) -> None: ...

    def post(self, function: Callable[..., object], *args: Any) -> None: ...

    def stop(self) -> None: ...

    def wait_for_start(self, timeout_s: float | None) -> None: ...

    def is_own_thread(self) -> bool: ...


drivers: Final[set[Driver]] = set()
"""Those whose threads run."""
_ended_counts: Final = [0, 0]
_counting: Final = threading.Lock()


def retire(driver: Driver) -> None:
    """Take a driver out of `drivers`; its calls still count."""
    with _counting:
        drivers.discard(driver)
        _ended_counts[0] += driver.scheduler.done_count
        _ended_counts[1] += driver.scheduler.total_count() or driver.scheduler.added_count


def call_counts() -> tuple[int, int | None]:
    """Return how many calls of all the program's pools are done, and their total if that is known."""
    with _counting:
        schedulers, (done, total) = [one.scheduler for one in list(drivers)], _ended_counts
    done += sum([one.done_count for one in schedulers])
    totals = [one.total_count() for one in schedulers]
    return done, None if None in totals else total + sum(filter(None, totals))


@atexit.register
def stop_all() -> None:
    """Drop the calls of all pools, as the end of the program does."""
    for driver in list(drivers):
        driver.stop()
