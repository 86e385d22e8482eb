"""Parts that this node was asked to keep and has not confirmed: their objects are still being fetched.

A part may refer to bytes that its client put into the store of the node that took it. A keeper confirms
a part only when it has those too: what is acknowledged survives that node.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import DropObject, Effect, FetchObject
from swarm.core.ids import Address, JobId, NodeId, ObjectName
from swarm.wire.checkpoint import Scope
from swarm.wire.facts import Output
from swarm.wire.job_part import JobPart

FETCH_BYTES_S: Final = 1_000_000
"""Who is asked to keep a part is given the time to fetch at this rate what the part refers to."""


@final
class Promise:
    """A part to confirm to all `askers`, under the numbers of their requests, once `missing` is empty."""

    def __init__(self, sender: NodeId, request: int, job: JobId, number: int) -> None:
        self.askers: Final[dict[tuple[NodeId, int], bool]] = {(sender, request): True}
        self.job: Final = job
        self.number: Final = number
        self.missing: dict[ObjectName, bool] = {}


@final
class Keeping:
    """All parts that wait for objects."""

    def __init__(self) -> None:
        self._open: dict[tuple[JobId, int], Promise] = {}
        self._outputs: dict[ObjectName, Output] = {}
        self._spared: dict[ObjectName, bool] = {}  # deletions that were put off for a fetch

    def is_open(self, job: JobId, number: int) -> bool:
        """Return whether a part waits for objects."""
        return (job, number) in self._open

    def begin(
        self, promise: Promise, part: JobPart, sources: list[NodeId], scope: Scope | None = None
    ) -> list[FetchObject]:
        """Let a part wait for the objects it refers to; return the fetches that were not under way already.

        With nothing to wait for, its `missing` is empty and nothing is kept of it here.

        Args:
            promise: for the part.
            part: decoded.
            sources: nodes that may have the objects, to be asked in this order.
            scope: of the job's last checkpoint; nobody has the objects of tasks that it has forgotten.
        """
        fetches: list[FetchObject] = []
        for task, number, output in part.stored_objects():
            if scope is None or scope.needs_task(task):
                name = (promise.job, task, number)
                promise.missing[name] = True
                if name not in self._outputs:
                    self._outputs[name] = output
                    fetches.append(_fetch(name, output, sources))
        if promise.missing:
            before = self._open.get((promise.job, promise.number))
            if before is not None:  # who took it from its client asks, and the leader
                promise.askers.update(before.askers)
            self._open[(promise.job, promise.number)] = promise
        return fetches

    def on_fetched(self, name: ObjectName) -> list[Promise]:
        """Take that an object is here; return the parts that lack nothing any more."""
        self._outputs.pop(name, None)
        self._spared.pop(name, None)
        complete: list[Promise] = []
        for key in list(self._open):
            promise = self._open[key]
            if promise.missing.pop(name, False) and not promise.missing:
                complete.append(self._open.pop(key))
        return complete

    def on_missing(self, name: ObjectName) -> list[Promise]:
        """Take that an object cannot be had; return the parts that cannot be confirmed."""
        self._outputs.pop(name, None)
        broken: list[Promise] = []
        for key in list(self._open):
            if name in self._open[key].missing:
                broken.append(self._open.pop(key))
        return broken

    def wanted(self, name: ObjectName) -> Output | None:
        """Return the object of that name when a part waits for it."""
        return self._outputs.get(name)

    def without_drops(self, effects: list[Effect]) -> list[Effect]:
        """Return effects less the deletion of objects for which parts wait: their fetch finds them here."""
        if not self._outputs:
            return effects
        kept: list[Effect] = []
        for effect in effects:
            if not isinstance(effect, DropObject) or effect.name not in self._outputs:
                kept.append(effect)
            else:
                self._spared[effect.name] = True
        return kept

    def take_spared(self, name: ObjectName) -> bool:
        """Return, once, whether the deletion of an object was put off for a fetch."""
        return self._spared.pop(name, False)

    def forget_job(self, job: JobId) -> None:
        """Forget the parts and objects of a job."""
        for key in list(self._open):
            if key[0] == job:
                del self._open[key]
        for name in list(self._outputs):
            if name[0] == job:
                del self._outputs[name]
                self._spared.pop(name, None)


def fetch_time_s(brought: list[Output]) -> float:
    """Return how long a keeper may take to fetch those of a client's objects that are in stores."""
    return sum([output.size for output in brought if output.data is None]) / FETCH_BYTES_S


def _fetch(name: ObjectName, output: Output, sources: list[NodeId]) -> FetchObject:
    places: list[tuple[NodeId, list[Address]]] = [(node, []) for node in sources]
    return FetchObject(name, output.digest, output.size, places, output.encoding)
