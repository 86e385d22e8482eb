"""When the hosts of a scenario come and go, without simulating anything in between.

The faults are performed on hosts that do nothing, so a seed gives the same outages in both models.
"""

from __future__ import annotations

from functools import partial
from typing import Final, NamedTuple, final

from sims.mesh.engine import Engine
from sims.mesh.host import Host
from sims.mesh.observer import Observer
from sims.protocol.driver import install
from sims.recording.excuses import Excuses
from sims.recording.rows import LEFT
from sims.scenario.mesh import HostNames
from sims.scenario.model import Scenario
from sims.staging.acting import Actor
from sims.staging.agenda import Agenda
from sims.staging.stage import build_cluster

UP: Final = "up"
DOWN: Final = "down"
NOTICED: Final = "noticed"


class Change(NamedTuple):
    """A host comes `UP`, goes `DOWN`, or its absence is `NOTICED`."""

    time_s: float
    host: int
    kind: str


@final
class _Silent:
    def __init__(self, *_: object) -> None:
        self.take_effects = list


@final
class _Changes(Observer):
    def __init__(self, engine: Engine, agenda: Agenda, detection_s: float) -> None:
        self._engine: Final = engine
        self._agenda: Final = agenda
        self._detection_s: Final = detection_s
        self.rows: Final[list[Change]] = []

    def run_until(self, time_s: float) -> None:
        self._engine.now = time_s  # past the periodic events of disks and streams

    def on_boot(self, host: Host, now: float) -> None:
        self.rows.append(Change(now, host.index, UP))

    def on_down(self, host: Host, how: str, now: float) -> None:
        self.rows.append(Change(now, host.index, DOWN))
        delay_s = 0.0 if how == LEFT else self._detection_s
        self._agenda.note(now + delay_s, partial(self._notice, host, host.epoch))

    def _notice(self, host: Host, epoch: int, now: float) -> None:
        if host.epoch == epoch:
            self.rows.append(Change(now, host.index, NOTICED))


def host_changes(scenario: Scenario) -> list[Change]:
    """Return the changes until the end of a scenario, in order. A host that is back soon is not `NOTICED`."""
    cluster, agenda = build_cluster(scenario), Agenda()
    changes = _Changes(cluster.engine, agenda, scenario.policy.detection_s)
    cluster.observers.append(changes)
    install(cluster, _Silent, {})
    actor = Actor(cluster, scenario, HostNames(scenario.groups()), agenda, Excuses(scenario.nodes))
    if scenario.formed:
        actor.form()
    actor.plan()
    agenda.run(changes, scenario.seconds, lambda: False)
    return changes.rows
