"""What this computer has confirmed of the nodes' work on one function, and what it has yet to check."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import Final, final

from swarm.adapter.traces import DENIED, FAILED, Doubt, Trace, judge

_CONFIRMATIONS_MIN: Final = 3
_SAMPLE_FIRST, _SAMPLE_EACH = 8, 64
"""Of the batches with a confirmed failure. Each sample costs a node its batch and its warm worker."""
_DOUBTFUL_MAX: Final = 8
"""So many more of a node's batches may stay doubtful than have counted."""
_UNEXPLAINED_MAX: Final = 3


@final
class Evidence:
    """A *trait* is something that a check vouches for: a kind of node with a locale, or a build on that."""

    def __init__(self) -> None:
        self._checked: set[tuple[str, ...]] = set()
        self._differing: defaultdict[str, set[str]] = defaultdict(set)
        self._agreeing: set[str] = set()
        self._confirmations: Counter[Doubt] = Counter()
        self._contradicted: set[Doubt] = set()
        self._uses: Counter[Doubt] = Counter()
        self._balances: Counter[str] = Counter()
        self._suffixes: defaultdict[str, set[str]] = defaultdict(set)
        self._unexplained: defaultdict[str, Counter[str]] = defaultdict(Counter)

    def doubts(self, trace: Trace) -> list[Doubt]:
        """Return the failures and denials in some work that keep it from counting."""
        counts = self._confirmations.copy()  # replies arrive in other threads
        confirmed = {one for one in counts if counts[one] >= _CONFIRMATIONS_MIN} - self._contradicted
        return [one for one in judge(trace, (), confirmed) if one.kind in (FAILED, DENIED)]

    def take_sample(self, trace: Trace) -> bool:
        """Count a batch without open doubts; return whether its confirmed failures are due for a check."""
        found = failures_in(trace)
        self._uses.update(found)
        return any([self._uses[one] % _SAMPLE_EACH == _SAMPLE_FIRST for one in found])

    def unchecked(self, node: str, kind: str, locale: str, trace: Trace) -> set[tuple[str, ...]]:
        """Return the traits of some work that no check has had. Once a node differs, each is one itself."""
        traits: set[tuple[str, ...]] = {(kind, locale, *one) for one in [(), *trace.builds.items()]}
        return (traits - self._checked) | (
            {(node,)} if self._differing[kind] and node not in self._agreeing else set()
        )

    def on_agreed(self, node: str, traits: set[tuple[str, ...]]) -> None:
        """Take a check that has passed."""
        self._checked |= traits
        self._agreeing.add(node)

    def on_differed(self, node: str, kind: str, trace: Trace) -> bool:
        """Take a check that has failed; return whether the kind is to blame, and not only that node."""
        self._differing[kind].add(node)
        self._agreeing.discard(node)
        self._contradicted.update(judge(trace))
        has_agreed = any([one[0] == kind for one in self._checked])
        return len(self._differing[kind]) > 2 and not (trace.programs or has_agreed)

    def on_statuses(self, confirmed: Mapping[Doubt, int], contradicted: set[Doubt]) -> None:
        """Take for how many inputs home has had some failures too, and which it has not had."""
        self._confirmations.update(confirmed)
        self._contradicted |= contradicted

    def on_committed(self, node: str) -> None:
        """Take a batch that has counted."""
        self._balances[node] -= 1

    def on_doubtful(self, node: str) -> bool:
        """Take a batch that a check has left doubtful; return whether its node does not pay any more."""
        self._balances[node] += 1
        return self._balances[node] > _DOUBTFUL_MAX

    def unexplained(self, node: str, made: set[str], nearby: set[str]) -> tuple[set[str], bool]:
        """Return the types of file that a node seems not to make, and whether that is settled.

        Args:
            node, made: it, and the suffixes of the files that it has changed in a check.
            nearby: those of the files that the local run, or another call beside it, has changed.
        """
        self._suffixes[node] |= made
        found, before = nearby - self._suffixes[node], self._unexplained[node]
        counts = self._unexplained[node] = Counter(
            {one: before[one] + 1 for one in found if not before or one in before}
        )
        return set(counts), max(counts.values(), default=0) >= _UNEXPLAINED_MAX


def failures_in(trace: Trace) -> list[Doubt]:
    """Return the doubts about programs that have failed."""
    return [doubt for doubt in judge(trace) if doubt.kind == FAILED]
