"""How many events per second the engine takes.

The benchmark calls this as it is, and once more compiled together with a copy of `sims/mesh/engine.py`, as
the handlers of the simulator are, in a process of its own.
"""

from __future__ import annotations

import time

from sims.mesh.engine import Engine, Event, Handler

EVENTS = 2_000_000
HOSTS = 1_000


class Ticking(Handler):
    """Lets every event happen again after the pause it carries."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    def handle(self, event: Event) -> None:
        """See Handler."""
        pause_s = event.first
        assert isinstance(pause_s, float)
        self._engine.schedule(event.time_s + pause_s, 0, event.target, pause_s, None)


def events_per_s() -> float:
    """Return how many events the engine takes in a second."""
    engine = Engine()
    for host in range(HOSTS):
        engine.schedule(0.0, 0, host, 1.0 + host / HOSTS, None)
    start = time.perf_counter()
    engine.run(1.5 * EVENTS / HOSTS, Ticking(engine))
    return engine.executed / (time.perf_counter() - start)
