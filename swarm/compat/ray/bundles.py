"""Shares the bundles of a placement group among its tasks and actors.

The actor of the group keeps a `Ledger`. A task waits with its submitter until the ledger has room for its
`Claim`, so it occupies no process meanwhile; an actor starts at once and waits before its constructor. The
submitter releases a task's claim. The ledger finds out by itself when an actor has ended, or a task whose
submitter is gone.
"""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.compat.ray import session
from swarm.errors import SwarmError
from swarm.reservations import fits

if TYPE_CHECKING:
    from swarm import Future, processes

Bundle = dict[str, float]
Place = tuple[str, dict[str, str]]
"""The id of a node, and the environment variables that name GPUs there."""

ACTOR_LOOK_S: Final = 0.2
TASK_LOOK_S: Final = 3.0
"""Between questions whether the holder of a claim has ended, while another claim waits."""
UNKNOWN_S: Final = 30.0
"""How long a claim lasts whose holder the mesh does not know."""
_ENDED: Final = ("done", "failed", "cancelled")


class Claim(NamedTuple):
    """What one task or actor wants of a group.

    Attributes:
        group: the actor of the group.
        key: names the claim.
        demand: by Ray's names of resources.
        bundles: the numbers of those that would do.
    """

    group: processes.ActorHandle
    key: str
    demand: Bundle
    bundles: tuple[int, ...]

    def ask(self, method: str, *args: object) -> Future[Any]:
        """Call a method of the group's `Ledger` about this claim."""
        from swarm.processes import call_actor  # executors do without the client if they can

        answer = call_actor(self.group, "in_ledger", (method, self.key, *args))
        answer.dismiss()  # the task or actor reports a removed group
        return answer

    def tell(self, method: str, *args: object) -> None:
        """Do the same where no answer is needed; a group that is gone needs no telling."""
        with contextlib.suppress(SwarmError):
            _ = self.ask(method, *args)

    def settle(self, holder: dict[str, object] | None) -> None:
        """Tell who holds it, as the arguments of the question "job"; None if nobody does any more."""
        if holder is None:
            self.tell("release")
        else:
            self.tell("bind", holder)


_Waiting = tuple[Claim, Callable[[], bool], Callable[["Future[Place]"], object]]
_lock: Final = threading.Lock()
_queues: Final[dict[object, deque[_Waiting]]] = {}


def enqueue(claim: Claim, is_wanted: Callable[[], bool], start: Callable[[Future[Place]], object]) -> None:
    """Call `start` with the ledger's answer once a task's claim is granted, unless it is not wanted any more.

    Of equal claims only the first is at the ledger, where each takes a thread.
    """
    kind = (claim.group, tuple(sorted(claim.demand.items())), claim.bundles)
    with _lock:
        queue = _queues.setdefault(kind, deque())
        queue.append((claim, is_wanted, start))
        if len(queue) > 1:
            return
    _ask_for_first(kind, queue)


def _ask_for_first(kind: object, queue: deque[_Waiting]) -> None:
    def pop() -> bool:
        with _lock:
            queue.popleft()
            if not queue:
                del _queues[kind]
            return bool(queue)

    def on_answer(answer: Future[Place]) -> None:
        start(answer)
        if pop():
            _ask_for_first(kind, queue)

    while True:
        claim, is_wanted, start = queue[0]
        if is_wanted():
            answer = claim.ask("acquire", claim.demand, claim.bundles)
            if not answer.done():
                answer.add_done_callback(on_answer)
                return
            start(answer)  # here, or a long queue for a removed group would recurse
        if not pop():
            return


@dataclass
class _Grant:
    """A part of a bundle that is taken.

    Attributes:
        holder: the question "job" for its task or actor, empty until that is submitted.
        asked_at: when the mesh was last asked about the holder.
        unknown_since: since when it has not known the holder; infinity while it does.
    """

    bundle: int
    demand: Bundle
    gpus: dict[str, float]
    holder: dict[str, object] = field(default_factory=dict)
    asked_at: float = field(default_factory=time.monotonic)
    unknown_since: float = math.inf


@final
class Ledger:
    """Who holds which part of the bundles; any thread may call it."""

    def __init__(self, bundles: list[Bundle], places: list[Place]) -> None:
        self._bundles, self._places = bundles, places
        self._grants: dict[str, _Grant] = {}
        self._changed = threading.Condition()
        self._turn = 0

    def acquire(self, key: str, demand: Bundle, bundles: tuple[int, ...], node: str = "") -> Place:
        """Wait until one of some bundles, on a node if that is given, has room; take it, and say where."""
        bundles = tuple([number for number in bundles if node in ("", self._places[number][0])])
        with self._changed:
            while not self._grant(key, demand, bundles):
                if not self._reap():
                    self._changed.wait(ACTOR_LOOK_S)
            grant = self._grants[key]
        gpus = {session.CUDA_VARIABLE: ",".join(grant.gpus)} if grant.gpus else {}
        return self._places[grant.bundle][0], gpus

    def choose(self, key: str, demand: Bundle, bundles: tuple[int, ...]) -> Place:
        """Return the node for an actor at once, and take its part of a bundle if there is room."""
        with self._changed:
            if self._grant(key, demand, bundles) or (self._reap(True) and self._grant(key, demand, bundles)):
                return self._places[self._grants[key].bundle][0], {}
            self._turn += 1
            actors = [grant for grant in self._grants.values() if "task" not in grant.holder]
            hopeful = [number for number in bundles if self._room(number, demand, actors) is not None]
            return self._places[(hopeful or bundles)[self._turn % len(hopeful or bundles)]][0], {}

    def bind(self, key: str, holder: dict[str, object]) -> None:
        """Note who holds a claim. An actor that `get_if_exists` has found keeps the one that it had."""
        with self._changed:
            if any([grant.holder == holder for other, grant in self._grants.items() if other != key]):
                self.release(key)
            elif key in self._grants:
                self._grants[key].holder = holder

    def release(self, key: str) -> None:
        """Free what a claim holds, if anything."""
        with self._changed:
            self._grants.pop(key, None)
            self._changed.notify_all()

    def release_cpus(self, key: str) -> None:
        """Free the CPUs of a task that waits for others, which may need them."""
        with self._changed:
            if key in self._grants:
                self._grants[key].demand.pop("CPU", None)
                self._changed.notify_all()

    def _grant(self, key: str, demand: Bundle, bundles: tuple[int, ...]) -> bool:
        """Give a claim room in the bundle with the fewest grants; return whether it has some now."""
        grants = list(self._grants.values())
        used = [grant.bundle for grant in grants]
        for number in sorted(bundles, key=used.count):
            if key not in self._grants and (gpus := self._room(number, demand, grants)) is not None:
                self._grants[key] = _Grant(number, demand, gpus)
        return key in self._grants

    def _room(self, number: int, demand: Bundle, grants: list[_Grant]) -> dict[str, float] | None:
        """Return the shares of GPUs that a demand gets in a bundle beside some grants; None without room."""
        inside = [grant for grant in grants if grant.bundle == number]
        left = {
            name: amount - sum([grant.demand.get(name, 0) for grant in inside])
            for name, amount in self._bundles[number].items()
        }
        count, share = math.ceil(demand.get("GPU", 0)), min(demand.get("GPU", 0), 1)
        gpus = self._places[number][1][session.CUDA_VARIABLE].split(",")
        free = [gpu for gpu in gpus if sum([grant.gpus.get(gpu, 0) for grant in inside]) + share <= 1 + 1e-9]
        return dict.fromkeys(free[:count], share) if fits(demand, left) and len(free) >= count else None

    def _reap(self, at_once: bool = False) -> bool:
        """Release the claims of holders that have ended, and return whether there were any."""
        before, now = len(self._grants), time.monotonic()
        for key, grant in list(self._grants.items()):
            pause_s = TASK_LOOK_S if "task" in grant.holder else 0 if at_once else ACTOR_LOOK_S
            if now >= grant.asked_at + pause_s:
                grant.asked_at = now
                if _has_ended(grant, now):
                    self.release(key)
        return len(self._grants) < before


def _has_ended(grant: _Grant, now: float) -> bool:
    with contextlib.suppress(
        SwarmError, TimeoutError
    ):  # its job is on the way, or forgotten, or there is no leader
        job = session.mesh().call("job", grant.holder) if grant.holder else {}
        rows = job.get("tasks_detail", [])
        if rows or job.get("state") in _ENDED:
            grant.unknown_since = math.inf
            return job["state"] in _ENDED or rows[-1]["state"] in _ENDED
    grant.unknown_since = min(grant.unknown_since, now)
    return now - grant.unknown_since > UNKNOWN_S
