"""Finds the edges that a graph lacks, from the records of its steps.

A step sees only the changes of its ancestors. So the records, and the answer, do not depend on timing.
All items of a fan-out are one step, and are unordered.
"""

from __future__ import annotations

import bisect
import functools
import posixpath
from collections import defaultdict
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from typing import Final, NamedTuple, TypeAlias, final

from swarm.trees.layout import steps_to
from swarm.workspace.observations import Seen
from swarm.workspace.steps.layers import FILE, FOLDER, LINK, REMOVED, TAIL, TAILS
from swarm.workspace.steps.reachability import Reachability
from swarm.workspace.steps.records import DECLARED, StepRecord
from swarm.workspace.steps.wildcards import matches

EDGES_MAX: Final = 20
_CACHES: Final = frozenset([".cache", ".mypy_cache", ".pytest_cache", ".ruff_cache"])

_WHOLE: Final = (FILE, LINK, REMOVED)

_Outcome: TypeAlias = tuple[int, bytes]
"""The kind and digest of what a run has left at a name."""


class MissingEdge(NamedTuple):
    """A run, how it uses a file, and an unordered run that changes it, or one that keeps it on a node."""

    user: StepRecord
    use: str
    file: str
    writer: StepRecord

    def __str__(self) -> str:
        user, writer = self.user, self.writer
        if self.file in writer.left_outside:
            return (
                f"step {user.name!r} {self.use} {self.file!r}, which step {writer.name!r} left on its node; "
                "write it into the current folder, or pass --unchecked if all nodes share that disk"
            )
        change = "removes" if writer.changes[self.file][0] == REMOVED else "writes"
        cure = f"let {user.step!r} need {writer.step!r}, or the reverse"
        if user.order[0] == writer.order[0]:
            cure = "give each item its own path, with a placeholder"
        return f"step {user.name!r} {self.use} {self.file!r}, which step {writer.name!r} {change}; {cure}"


class _Use(NamedTuple):
    """How a run uses a name, and the outcomes or kinds of changes there that make no difference to it."""

    run: StepRecord
    verb: str
    name: str
    harmless: tuple[object, ...] = ()

    def minds(self, outcome: _Outcome) -> bool:
        return outcome not in self.harmless and outcome[0] not in self.harmless


@final
class _Writers:
    """The runs that have changed one name, with their outcomes, by their numbers in a `Reachability`."""

    def __init__(self, changes: Iterable[tuple[StepRecord, _Outcome]], order: Reachability) -> None:
        self._order = order
        self._changes = sorted(changes, key=lambda change: order.numbers[change[0].order[0]])
        self._numbers = [order.numbers[run.order[0]] for run, _ in self._changes]
        outcomes = [outcome for _, outcome in self._changes]
        self._new_outcomes = [at for at in range(1, len(outcomes)) if outcomes[at] != outcomes[at - 1]]
        self._new_outcomes.append(len(outcomes))

    def rival(self, use: _Use) -> StepRecord | None:
        """Return an unordered run that matters to a use. Ordered and equal ones are skipped in bulk."""
        step = use.run.order[0]
        at = 0
        while at < len(self._changes):
            other, outcome = self._changes[at]
            number = self._order.next_unordered(step, self._numbers[at])
            if number > self._numbers[at]:
                at = bisect.bisect_left(self._numbers, number)
            elif not use.minds(outcome):
                at = self._new_outcomes[bisect.bisect_right(self._new_outcomes, at)]
            elif other is use.run or (use.verb == "fans out over" and other.order[0] == step):
                at += 1  # a fan-out has its items before any of them runs
            else:
                return other
        return None


def missing_edges(records: Iterable[StepRecord]) -> list[MissingEdge]:
    """Return the first `EDGES_MAX`, one for each pair of steps. The records include their ancestors'.

    Unordered runs may change the same file, unless a run reads what another has left there, or a run has
    `begun` it that would have added to an existing one, as to a database.
    """
    graph = _Graph(records)
    found: dict[frozenset[int], MissingEdge] = {}
    for edge in graph.conflicts():
        found.setdefault(frozenset([edge.user.order[0], edge.writer.order[0]]), edge)
        if len(found) == EDGES_MAX:
            break
    return list(found.values())


def shared_updates(records: Iterable[StepRecord]) -> frozenset[int]:
    """Return the places of the runs that conflict only in that each reads and updates one file or folder.

    Any order of them is right. The set is empty if there is any other conflict.
    """
    places = set[int]()
    for edge in _Graph(records).conflicts():
        if not (_updates(edge.user, edge.file) and _updates(edge.writer, edge.file)):
            return frozenset()
        places.update([edge.user.order[0], edge.writer.order[0]])
    return frozenset(places)


def _updates(run: StepRecord, name: str) -> bool:
    """Return whether what a run leaves at a name, or beside it, may follow from what it has found there."""
    folder = posixpath.dirname(name)
    written = [one for one in (*run.changes, *run.claimed) if posixpath.dirname(one) == folder]
    if name in run.claimed or (name in written and (name in run.seen or name in run.begun)):
        return True
    return bool(written) and (folder or ".") in run.listed


def why_unverified(runs: list[StepRecord]) -> str:
    """Name an untraced run that may have needed the files of an unordered one, "" if there is none."""
    untraced = [one for one in runs if one.is_checked and not (one.of_node or one.is_serial)]
    if not untraced:
        return ""
    changes = [
        (one, (FILE, b""))
        for one in runs
        if any([kind != FOLDER and digest != DECLARED for kind, digest, _ in one.changes.values()])
    ]
    writers = _Writers(changes, _order_of(runs, [run for run, _ in changes]))
    for run in untraced:
        if other := writers.rival(_Use(run, "reads", "")):
            return f"step {run.name!r} was not traced, and may have lacked the files of {other.name!r}"
    return ""


def names_from_outside(runs: list[StepRecord]) -> set[str]:
    """Return those that some runs have seen, unless an ancestor among them had made the file or folder."""
    makers: dict[str, int] = {}  # the first step for each name
    for run in sorted(runs, key=lambda run: run.order, reverse=True):
        makers |= {name: run.order[0] for name, (kind, _, _) in run.changes.items() if kind in (FILE, FOLDER)}
    order = _order_of(runs, [run for run in runs if run.changes])

    def is_made_before(name: str, step: int) -> bool:
        if makers.get(name, step) >= step:
            return False
        number = order.numbers[makers[name]]
        return order.next_unordered(step, number) > number

    return {
        name
        for run in runs
        for name, seen in run.seen.items()
        if not (seen.is_inherited and is_made_before(name, run.order[0]))
    }


@final
class _Graph:
    def __init__(self, records: Iterable[StepRecord]) -> None:
        runs = self._runs = sorted(records, key=lambda run: run.order)
        self._changes = defaultdict[str, list[tuple[StepRecord, _Outcome]]](list)
        self._by_folder = defaultdict[str, dict[str, None]](dict)  # names that appear or disappear
        self._matches: dict[tuple[str, tuple[str, ...]], list[str]] = {}
        tags = [name for one in runs for name in (*one.changes, *one.seen) if name.endswith("/CACHEDIR.TAG")]
        caches = set(map(posixpath.dirname, tags))
        self._left = defaultdict[str, dict[int, tuple[str, StepRecord]]](dict)  # by path and step
        self._passed_on = {
            name for run in runs for name, seen in run.seen.items() if seen.is_inherited and seen.is_read
        }
        self._passed_on.update([name for run in runs for name in (*run.begun, *_successors(run))])
        for run in runs:
            for path in run.left_outside:
                for place in steps_to(path):
                    self._left[place].setdefault(run.order[0], (path, run))
            for name, (kind, digest, is_renamed) in run.changes.items():
                if _CACHES.isdisjoint(name.split("/")) and caches.isdisjoint(steps_to(name)):
                    self._changes[name].append((run, _outcome(kind, digest)))
                    if is_renamed:
                        self._by_folder[posixpath.dirname(name) or "."][name] = None

    @functools.cached_property
    def _replaced(self) -> list[str]:
        """The names that were there before a run has changed them."""
        return [
            name
            for name, changes in self._changes.items()
            if any([kind == REMOVED or name not in run.made for run, (kind, _) in changes if kind in _WHOLE])
        ]

    def conflicts(self) -> Iterator[MissingEdge]:
        """Yield all of them. Most uses have seen the only version of their name, and need no order."""
        outcomes = {name: {outcome for _, outcome in changes} for name, changes in self._changes.items()}
        contested = {
            use.name
            for run in self._runs
            for use in self._uses_of(run)
            if any(map(use.minds, outcomes.get(use.name, ())))
        }
        targets = [run for name in contested for run, _ in self._changes[name]]
        targets += [run for run in self._runs if run.left_outside]
        if not targets:
            return
        order = _order_of(self._runs, targets)
        writers = {name: _Writers(self._changes[name], order) for name in contested}
        for run in self._runs:
            for place in run.used_outside:
                for step, (path, writer) in self._left.get(place, {}).items():
                    number = order.numbers[step]
                    if step < run.order[0] and order.next_unordered(run.order[0], number) > number:
                        yield MissingEdge(run, "looks for", path, writer)
            for use in self._uses_of(run):
                if use.name in writers and (other := writers[use.name].rival(use)):
                    yield MissingEdge(run, use.verb, use.name, other)

    def _uses_of(self, run: StepRecord) -> Iterator[_Use]:
        """Yield all that an unordered run must not change."""
        own = {*run.made, *run.changes}
        appended = {name for name, change in run.changes.items() if change[0] in TAILS}
        for name, seen in run.seen.items():
            # Programs test their targets. But one that misses a log may begin it with a header.
            is_log = name in appended and (seen.is_read or seen.is_missed)
            if name not in own or is_log or (seen.is_read and seen.version):
                yield _Use(run, "reads" if seen.version else "misses", name, _equal_to(seen))
        yield from [_Use(run, "creates", name, (REMOVED,)) for name in run.claimed]
        yield from [_change_of(run, name) for name in run.changes if name in self._passed_on]
        if run.has_more_reads:
            yield from [_Use(run, "may read", name) for name in self._replaced if name not in own]
        for folder, names in run.listed.items():
            for name in self._matching(folder, run.wildcards.get(folder, ("*",))):
                if name not in own:
                    kinds = (FILE, FOLDER, LINK, TAIL) if posixpath.basename(name) in names else (REMOVED,)
                    yield _Use(run, "lists the folder of", name, kinds)
        for pattern in run.for_files:
            for name in [name for some in self._by_folder.values() for name in some]:
                if matches(pattern, name):
                    yield _Use(run, "fans out over", name, (FILE, TAIL) * pattern.endswith("/"))

    def _matching(self, folder: str, patterns: tuple[str, ...]) -> list[str]:
        if (folder, patterns) not in self._matches:
            self._matches[folder, patterns] = [
                name
                for name in self._by_folder.get(folder, ())
                if any([fnmatchcase(posixpath.basename(name), pattern) for pattern in patterns])
            ]
        return self._matches[folder, patterns]


def _order_of(runs: list[StepRecord], targets: list[StepRecord]) -> Reachability:
    return Reachability({run.order[0]: run.parents for run in runs}, {run.order[0] for run in targets})


def _successors(run: StepRecord) -> list[str]:
    """Return the files that a run may have moved or converted from the user's. They are no scratch files."""
    displaced = {
        name: seen.digest
        for name, (kind, digest, _) in run.changes.items()
        if kind in _WHOLE and (seen := run.seen.get(name)) and seen.version[1:] and not seen.is_inherited
        if seen.digest != digest or kind == REMOVED
    }
    if not displaced:
        return []
    files = {name: digest for name, (kind, digest, _) in run.changes.items() if kind == FILE}
    if len(files) <= len(displaced.keys() - files.keys()):
        return list(files)
    contents = set(displaced.values())
    return [name for name, digest in files.items() if digest in contents]


def _change_of(run: StepRecord, name: str) -> _Use:
    kind, digest, _ = run.changes[name]
    return _Use(run, "removes" if kind == REMOVED else "writes", name, (_outcome(kind, digest),))


def _outcome(kind: int, digest: bytes) -> _Outcome:
    return (TAIL, b"") if kind in TAILS else (kind, digest)


def _equal_to(seen: Seen) -> tuple[object, ...]:
    if len(seen.version) < 2:
        return (FOLDER if seen.version else REMOVED,)
    return (FILE, seen.digest), (LINK, seen.digest)
