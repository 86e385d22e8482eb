"""What the leader expects: how long tasks run, how large their outputs are, how fast nodes really are.

A task's estimate comes from the first of these that exists: its submitter's hint, corrected by how such hints
have turned out; earlier runs of its name; earlier runs of its *family*, the names that differ from it only in
numbers (``resize-17``, ``resize-18``); the first runs of other families with its function in its job. Means
fade exponentially. Durations are those on a node of speed 1.

Nodes measure their own speed with a short benchmark. That is corrected by comparing successive runs of one
family on different nodes, as in the Elo rating: what one node gains the other loses, and a comparison counts
the less, the more the runs of that family differ on a single node. Slots share caches, power and quotas, so a
mostly idle node gains nothing by beating a busy one.
"""

from __future__ import annotations

import math
import re
from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.jobs.task_states import Task
from swarm.wire.facts import Output

WEIGHT: Final = 0.2
"""Of the latest run in the means of a name. A family is more varied, so its means are longer."""
FAMILY_WEIGHT: Final = 0.05
TRUST: Final = 0.25
NAMES_MAX: Final = 10_000
NEW_NAMES_MIN: Final = 8
"""So many families of one function must have run before they tell what the next one is like."""
COMMON_RUNS: Final = 256
SMALL_BYTES: Final = 64 * 1024
"""After so many short runs with outputs below this size, a further name like them gets no profile."""
NODES_MAX: Final = 2_000
COMPARED_MIN_S: Final = 0.05
"""Shorter runs say little about a node's speed."""
PACE_GAIN: Final = 0.2
STEADY: Final = 0.15
"""Spread of the logarithms of run times on one node at which a comparison of nodes counts half."""
SETTLED_RUNS: Final = 200
SETTLED_SHARE: Final = 0.15
"""After so many runs of a family, a difference within twice its spread counts ever less, down to this share.
Otherwise chance makes equal nodes look up to 40 % apart, and their jobs are planned again and again."""
PACE_MAX: Final = math.log(8.0)
_NUMBERS: Final = re.compile(r"[0-9a-f]{8,}|[0-9]+")


@final
class Mean:
    """A mean that is plain at first and fades once it has 1 / `weight` samples."""

    def __init__(self, weight: float) -> None:
        self._weight: Final = weight
        self.count = 0
        self.value = 0.0

    def add(self, sample: float) -> None:
        """Take a sample."""
        self.count += 1
        self.value += (sample - self.value) * max(self._weight, 1.0 / self.count)


@final
class Profile:
    """What was measured of a name or of a family.

    Attributes:
        seconds, size_bytes: run time, and the size of one output.
        square_bytes: the square of that size, of a family.
        family: of a name; None for a family.
        trend: of a family, once it has had a hint or a run that is long enough to compare.
    """

    def __init__(self, weight: float, family: Profile | None) -> None:
        self.seconds: Final = Mean(weight)
        self.size_bytes: Final = Mean(weight)
        self.square_bytes: Final = Mean(weight)
        self.family: Final = family
        self.trend: Trend | None = None

    def add(self, duration_s: float, size_bytes: float) -> None:
        """Take a run; a size of -1 is none."""
        self.seconds.add(duration_s)
        if size_bytes >= 0:
            self.size_bytes.add(size_bytes)
            self.square_bytes.add(size_bytes * size_bytes)

    def is_common(self, duration_s: float, size_bytes: float) -> bool:
        """Return whether this stands for many names whose runs are short and small, as a further one is."""
        is_short = max(duration_s, self.seconds.value) < COMPARED_MIN_S
        is_small = max(size_bytes, self.size_bytes.value) < SMALL_BYTES
        return self.family is None and self.seconds.count >= COMMON_RUNS and is_short and is_small


@final
class Bias:
    """How the truth compares with hints; it starts from a small share of a hint that was right."""

    def __init__(self) -> None:
        self._hinted: Final = Mean(FAMILY_WEIGHT)
        self._true: Final = Mean(FAMILY_WEIGHT)

    def add(self, hinted: float, true: float) -> None:
        """Take a hint and how it turned out."""
        if not self._hinted.count:
            self._hinted.add(TRUST * hinted)
            self._true.add(TRUST * hinted)
        self._hinted.add(hinted)
        self._true.add(true)

    def corrected(self, hinted: float) -> float:
        """Return what to expect of a hint."""
        if self._hinted.value <= 0:
            return hinted + self._true.value
        return hinted * self._true.value / self._hinted.value


@final
class Trend:
    """What else is known of a family.

    Attributes:
        seconds, size_bytes: of its hints.
        latest: node -> logarithm of its latest run time there, relative to the hint if there was one.
        latest_node, latest_load: where it ran last, and the share of the slots that were in use there.
        spread: between successive values of `latest` on one node.
    """

    def __init__(self) -> None:
        self.seconds: Final = Bias()
        self.size_bytes: Final = Bias()
        self.latest: dict[NodeId, float] = {}
        self.latest_node: NodeId = b""
        self.latest_load = 1.0
        self.spread: Final = Mean(FAMILY_WEIGHT)


@final
class Estimates:
    """See the module's text.

    Attributes:
        profiles: by name.
        families: by :func:`family_of`.
        paces: node -> logarithm of its real speed relative to the one that it tells.
        changed: names whose profiles changed since somebody last emptied this.
    """

    def __init__(self, default_s: float, overhead_s: float) -> None:
        self._default_s: Final = default_s
        self._overhead_s: Final = overhead_s
        self.profiles: dict[str, Profile] = {}
        self.families: dict[str, Profile] = {}
        self.paces: dict[NodeId, float] = {}
        self.changed: dict[str, bool] = {}
        self._functions: Final[dict[tuple[JobId, int], Profile]] = {}
        self._last_name, self._last_family = "", ""

    def is_known(self, name: str) -> bool:
        """Return whether a task of this name or of its family has been measured."""
        return self._find(name) is not None

    def duration_s(self, name: str) -> float:
        """Return the estimate for a task of this name that has no hint, overhead included."""
        return self._seconds(self._find(name))

    def _seconds(self, profile: Profile | None) -> float:
        return (self._default_s if profile is None else profile.seconds.value) + self._overhead_s

    def is_measured(self, task: Task) -> bool:
        """Return whether the duration of a task is more than a guess."""
        hints = task.spec.hints
        return (hints is not None and hints.duration_s >= 0) or self._profile_of(task) is not None

    def task_s(self, task: Task) -> float:
        """Return the expected duration of a task, overhead included."""
        hints = task.spec.hints
        if hints is None or hints.duration_s < 0:
            return self._seconds(self._profile_of(task))
        trend = self._trend(task.spec.name)
        hinted_s = hints.duration_s
        return (hinted_s if trend is None else trend.seconds.corrected(hinted_s)) + self._overhead_s

    def output_bytes(self, task: Task, output: int) -> float:
        """Return the size of an output: the true one if it exists, else the expected one, -1 for unknown."""
        if task.outputs is not None and output < len(task.outputs):
            return float(task.outputs[output].size)
        hints = task.spec.hints
        if hints is not None and hints.sizes_bytes:
            hinted = float(hints.size_bytes(output))
            trend = self._trend(task.spec.name)
            return hinted if trend is None else trend.size_bytes.corrected(hinted)
        profile = self._profile_of(task)
        if profile is None or not profile.size_bytes.count:
            return -1.0
        # Of a family the root mean square: one giant output on a slow link costs more than many small save.
        return math.sqrt(profile.square_bytes.value) if profile.family is None else profile.size_bytes.value

    def pace(self, node: NodeId) -> float:
        """Return the real speed of a node relative to the one that it tells."""
        return math.exp(self.paces.get(node, 0.0))

    def observe(self, name: str, duration_s: float, speed: float, size_bytes: float = -1.0) -> Profile:
        """Take a run on a node of speed `speed` > 0, and the mean size of its outputs; return the family."""
        profile = self._profile(name)
        family = profile.family
        assert family is not None, "a name has a family"
        profile.add(duration_s * speed, size_bytes)
        family.add(duration_s * speed, size_bytes)
        self.changed[name] = True
        return family

    def observe_run(
        self,
        task: Task,
        node: NodeId,
        speed: float,
        duration_s: float,
        outputs: list[Output],
        load: float = 1.0,
    ) -> NodeId:
        """Take a success on a node of the believed `speed`; return the node it was compared with, if any.

        `load` is the share of that node's slots that were in use.
        """
        total_bytes = 0
        for output in outputs:
            total_bytes += output.size
        size_bytes, hints = total_bytes / max(len(outputs), 1), task.spec.hints
        known = self._profile_of(task)
        if hints is None and known is not None and known.is_common(duration_s, size_bytes):
            known.add(duration_s * speed, size_bytes)
            return b""
        if not self.is_known(task.spec.name):
            if len(self._functions) >= NAMES_MAX:
                self._functions.clear()
            key = (task.job, task.spec.function)
            self._functions.setdefault(key, Profile(FAMILY_WEIGHT, None)).add(duration_s * speed, size_bytes)
        family = self.observe(task.spec.name, duration_s, speed, size_bytes)
        if hints is None and duration_s < COMPARED_MIN_S:
            return b""
        trend = family.trend = family.trend or Trend()
        unit_s = 1.0
        if hints is not None and hints.duration_s >= 0:
            trend.seconds.add(hints.duration_s, duration_s * speed)
            unit_s = hints.duration_s
        if hints is not None and hints.sizes_bytes:
            hinted = sum([hints.size_bytes(number) for number in range(len(outputs))])
            trend.size_bytes.add(float(hinted), float(total_bytes))
        if duration_s < COMPARED_MIN_S or unit_s <= 0:
            return b""
        logarithm = math.log(duration_s * speed / unit_s) - self.paces.get(node, 0.0)
        return self._compare(trend, node, logarithm, load)

    def adopt(self, name: str, count: int, duration_s: float, size_bytes: float) -> None:
        """Take the means of so many runs that another leader has measured; a size of -1 is none."""
        self.observe(name, duration_s, 1.0, size_bytes)
        profile = self.profiles[name]
        profile.seconds.count, profile.seconds.value = max(count, 1), duration_s
        if size_bytes >= 0:
            profile.size_bytes.count, profile.size_bytes.value = max(count, 1), size_bytes

    def set_pace(self, node: NodeId, logarithm: float) -> None:
        """Take a node's entry of `paces`."""
        if node not in self.paces and len(self.paces) >= NODES_MAX:
            del self.paces[next(iter(self.paces))]
        self.paces[node] = max(-PACE_MAX, min(logarithm, PACE_MAX))

    def _profile(self, name: str) -> Profile:
        """Return the profile of a name, a new one if it has none; the oldest half makes room for it."""
        profile = self.profiles.get(name)
        if profile is None:
            if len(self.profiles) >= NAMES_MAX or len(self.families) >= NAMES_MAX:
                self.profiles, self.families = _newer_half(self.profiles), _newer_half(self.families)
                self.changed = {one: True for one in self.changed if one in self.profiles}
            stem = self.family_of(name)
            if stem not in self.families:
                self.families[stem] = Profile(FAMILY_WEIGHT, None)
            profile = self.profiles[name] = Profile(WEIGHT, self.families[stem])
        return profile

    def _find(self, name: str) -> Profile | None:
        profile = self.profiles.get(name)
        if profile is None and self.families:
            return self.families.get(self.family_of(name))
        return profile

    def _profile_of(self, task: Task) -> Profile | None:
        profile = self._find(task.spec.name)
        if profile is None and task.spec.function >= 0:
            profile = self._functions.get((task.job, task.spec.function))
            return profile if profile is not None and profile.seconds.count >= NEW_NAMES_MIN else None
        return profile

    def family_of(self, name: str) -> str:
        """Return :func:`family_of`, which is slow and is asked for many times while one task is placed."""
        if name != self._last_name:
            self._last_name, self._last_family = name, family_of(name)
        return self._last_family

    def _trend(self, name: str) -> Trend | None:
        profile = self._find(name)
        return None if profile is None else (profile.family or profile).trend

    def _compare(self, trend: Trend, node: NodeId, logarithm: float, load: float) -> NodeId:
        """Take the logarithm of a run time at the speed that its node tells; see `observe_run`."""
        other = trend.latest_node
        other_load = trend.latest_load
        trend.latest_load = load
        if node in trend.latest:
            trend.spread.add(abs(logarithm - trend.latest[node]))
        elif len(trend.latest) >= NODES_MAX:
            trend.latest = {}
        trend.latest[node], trend.latest_node = logarithm, node
        if other == node or other not in trend.latest or trend.spread.count < 3:
            return b""
        mine, theirs = self.paces.get(node, 0.0), self.paces.get(other, 0.0)
        slower = (logarithm + mine) - (trend.latest[other] + theirs)
        is_explained_by_load = load >= 2 * other_load if slower > 0 else other_load >= 2 * load
        if is_explained_by_load:
            return b""
        if trend.spread.count > SETTLED_RUNS:
            chance = max(-2.0 * trend.spread.value, min(slower, 2.0 * trend.spread.value))
            slower -= chance * (1.0 - max(SETTLED_RUNS / trend.spread.count, SETTLED_SHARE))
        noise = trend.spread.value / STEADY
        step = max(-1.0, min(slower, 1.0)) * PACE_GAIN / (1.0 + noise * noise * noise * noise)
        self.set_pace(node, mine - step)
        self.set_pace(other, theirs + step)
        return other


def family_of(name: str) -> str:
    """Return a name with "#" for each number."""
    return _NUMBERS.sub("#", name)


def _newer_half(profiles: dict[str, Profile]) -> dict[str, Profile]:
    return {name: profiles[name] for name in list(profiles)[-NAMES_MAX // 2 :]}
