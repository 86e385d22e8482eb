"""Which run of traced work counts, and where the task runs next until one does.

*Home* is the submitter's own node. A task is *open* from its first run that is held back until a run counts.

============================  =============================================================================
With a workspace and a home   A doubtful or failed run is repeated at home, and that run counts. So is the
                              first clean run of each kind; the others of that kind wait for this *check*.
                              If the results differ, the node runs the task again, to show what varies
Otherwise                     A run that failed, or in which a program crashed, is repeated once on another
                              node. One that could not start a program is repeated on the nodes that are not
                              known to lack it
============================  =============================================================================

A run that is not repeatable counts as it is. Any other of a kind that has differed never does, even if its
task has to wait for home. A home that cannot start a program is a node like the others.
Functions and scripts have no checks, and send evidence only if they had trouble, or run again at home.
All of this is soft state; `swarm.scheduler.validation.reviewer` records the choices.
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple, TypeVar, final

from swarm.core.comparison import Difference, Parts, differences, parts_of_files, repeated
from swarm.core.ids import NodeId
from swarm.wire.evidence import UNPACKED, Doubt, Evidence
from swarm.wire.facts import Completion

K = TypeVar("K")
V = TypeVar("V")

CONFIRMATIONS: Final = 3
"""An exit status is believed once so many second runs have ended in the same way, and none otherwise."""
SAMPLED_EVERY: Final = 17
"""It is still repeated in one of so many tasks. A prime does not fall in step with the rows of a sweep."""
DISCARDED_MAX: Final = 2
"""A node is left out after so many useless runs in a row. One may be the fault of its input."""
DISCARDED_PAUSE_S: Final = 600.0
PROGRAM_PAUSE_S: Final = 60.0
"""How long a node is left out for that, and for a missing program, which the user may soon install."""
ENTRIES_MAX: Final = 4096
"""Of each table. What is not remembered is not believed."""
_CONTRADICTED: Final = -1


class Run(NamedTuple):
    """An attempt that has ended. `reporter` is the `Worker` that has told so itself, if one has."""

    completion: Completion
    evidence: Evidence
    reporter: object = None

    @property
    def node(self) -> NodeId:
        """Where it ran."""
        return self.completion.node

    @property
    def is_home(self) -> bool:
        """Whether that is on the submitter's computer."""
        return self.node in self.evidence.home

    @property
    def is_reference(self) -> bool:
        """Whether it is what the user would have got without swarm."""
        return self.is_home and self.evidence.has_workspace

    @property
    def status(self) -> str:
        """How it has failed, "" for a success."""
        failure = self.completion.failure
        return "" if failure is None else failure.status or failure.message

    @property
    def has_crash(self) -> bool:
        """Whether one of its programs has crashed, which a pipeline may hide."""
        return any([one.is_crash for one in self.evidence.doubts])

    @property
    def is_beyond_review(self) -> bool:
        """Whether it counts whatever else is known, if it is the task's only run."""
        is_good = self.is_home if self.evidence.has_workspace else not (self.status or self.has_crash)
        return not self.evidence.is_repeatable or (is_good and not self.evidence.unstarted)


class Exclusion(NamedTuple):
    """Why and for how long a node gets no more tasks like one, and the program that it lacks."""

    why: str
    pause_s: float = math.inf
    program: str = ""


@final
class Review:
    """The open tasks of one job, and what the runs so far have shown of the nodes.

    Attributes:
        open: by task, the runs that are held back, oldest first.
        wanted: by open task, the nodes of which one is to run it; none while it waits for a check.
        waiting_count: how many open tasks were READY after the last pass.
        paused: the nodes that get no new task in this pass.
        contradicted: by node, how many of its runs had trouble that the run which counts had not, and which.
        unchecked: how many runs have counted without their check because of an effect, and one of those.
        proven: the nodes of which a success has counted.
        command_times: by node, the sums of `Evidence.cpu_s` and `Evidence.waited_s` of the runs that count,
            and how many of those measured them.
    """

    def __init__(self) -> None:
        self.open: Final[dict[int, list[Run]]] = {}
        self.wanted: Final[dict[int, list[NodeId]]] = {}
        self.waiting_count = 0
        self.paused: Final[dict[NodeId, bool]] = {}
        self.proven: Final[dict[NodeId, bool]] = {}
        self.contradicted: Final[dict[NodeId, tuple[int, str]]] = {}
        self.unchecked = (0, "")
        self.command_times: Final[dict[NodeId, tuple[float, float, int]]] = {}
        self._checks: Final[dict[object, dict[NodeId, str]]] = {}  # by kind and node: the difference, or ""
        self._checking: Final[dict[object, int]] = {}
        self._confirmed: Final[dict[Doubt, int]] = {}
        self._lacking: Final[dict[tuple[str, NodeId], bool]] = {}
        self._found: Final[dict[str, bool]] = {}
        self._discarded: Final[dict[NodeId, tuple[int, str]]] = {}
        self._builds: Final[dict[tuple[str, str], bool]] = {}  # of what has counted -> is it like home's?
        self._other_bytes: Final[dict[object, bool]] = {}

    # Deciding

    def decide(self, runs: list[Run], able: list[NodeId], is_last_task: bool) -> Run | list[NodeId]:
        """Return the run of a task that counts, or else its entry for `wanted`.

        Args:
            runs: at least one, oldest first.
            able: the nodes that could run the task, now or when they have room.
            is_last_task: nothing is left to place, so no run is made only to learn about a node.
        """
        last, reference = runs[-1], _reference_among(runs)
        if reference is not None and not reference.evidence.unstarted:
            may_learn = last is reference and not is_last_task
            disputed = [one.node for one in runs if may_learn and self._is_disputed(one, reference)]
            return [node for node in disputed if node in able][:1] or reference
        if not last.evidence.is_repeatable:
            return last
        if self._check_of(last) and reference is None:
            tried = [one.node for one in runs]
            others = [node for node in able if node not in tried and not self._has_differed(node)]
            good = [node for node in others if node in last.evidence.home or node in self.proven]
            return good or others or list(last.evidence.home)
        home = [node for node in last.evidence.home if node in able]
        if last.evidence.has_workspace and home and reference is None:
            return self._with_home(runs, home, able)
        return self._without_home(runs, able)

    def _with_home(self, runs: list[Run], home: list[NodeId], able: list[NodeId]) -> Run | list[NodeId]:
        run = runs[-1]
        if self.is_doubtful(run):
            return home
        if not run.evidence.is_checked or self._check_of(run) == "":
            return run
        index, kind = run.completion.task, run.evidence.kind()
        checked = self._checking.get(kind, index)
        is_under_way = checked != index and self.wanted.get(checked) and kind in _kinds(self.open[checked])
        if is_under_way and run.node in able:  # without its node, a check may never come to an end
            return []
        _put(self._checking, kind, index)
        needs_sample = not run.evidence.sample and len(runs) == 1 and not run.status and run.node in able
        return [run.node] if needs_sample else home

    def _without_home(self, runs: list[Run], able: list[NodeId]) -> Run | list[NodeId]:
        if len(runs) == 1 and runs[0].evidence.lack and runs[0].evidence.home and able:
            return able  # a script is stopped early only in its first attempt
        best = max([one for one in reversed(runs) if not self._check_of(one)], key=self._merit)
        tried, unstarted = [one.node for one in runs], best.evidence.unstarted
        others = [node for node in able if node not in tried]
        if unstarted:
            others = [node for node in others if not self._lacks_any(node, unstarted)]
        elif not (best.status or best.has_crash) or len(runs) > 1 or not self.is_doubtful(best):
            return best
        home = [node for node in others if node in best.evidence.home]
        return home or [node for node in others if node in self.proven] or others or best

    def _merit(self, run: Run) -> tuple[bool, ...]:
        is_whole = not run.evidence.unstarted
        is_clean = is_whole and not (run.status or self.is_doubtful(run))
        has_started = run.status not in ("126", "127")  # as shells and loaders say
        is_proven = run.node in self.proven
        return (
            is_clean,
            run.is_reference,
            is_whole,
            not run.has_crash,
            not run.status,
            has_started,
            run.is_home,
            is_proven,
        )

    def is_doubtful(self, run: Run) -> bool:
        """Return whether a run had trouble that is not known to be the same at home."""
        doubts = [one for one in run.evidence.doubts if not self._home_lacks(one.missing, run)]
        if not doubts:
            return run.status != ""
        is_sampled = run.completion.task % SAMPLED_EVERY == 0
        return is_sampled or any([self._confirmed.get(one, 0) < CONFIRMATIONS for one in doubts])

    def _check_of(self, run: Run) -> str | None:
        """Return how such runs differ from home's, "" if they do not, None if that is unknown."""
        checks = {} if run.is_home else self._checks.get(run.evidence.kind(), {})
        # Once a node has differed, the others of its kind answer for themselves.
        return checks.get(run.node, "" if checks and not any(checks.values()) else None)

    def _has_differed(self, node: NodeId) -> bool:
        return any([checks.get(node) for checks in self._checks.values()])

    def _is_comparable(self, run: Run, reference: Run) -> bool:
        has_samples = bool(run.evidence.sample and reference.evidence.sample)
        is_alike = run.status == reference.status and not _extra_doubts(run, reference)
        return has_samples and is_alike and not run.is_home and self._check_of(run) is None

    def _is_disputed(self, run: Run, reference: Run) -> bool:
        is_comparable = self._is_comparable(run, reference)
        return is_comparable and not all([one.is_binary for one in _differences([run], reference)])

    def _home_lacks(self, program: str, run: Run) -> bool:
        return any([(program, node) in self._lacking for node in run.evidence.home])

    def _lacks_any(self, node: NodeId, programs: tuple[str, ...]) -> bool:
        return any([(name, node) in self._lacking for name in programs])

    # Learning

    def note_run(self, run: Run) -> None:
        """Take which programs a node has and lacks."""
        for name, _ in run.evidence.builds:
            _put(self._found, name, True)
            self._lacking.pop((name, run.node), None)
        for doubt in run.evidence.doubts:
            if doubt.missing:
                _put(self._lacking, (doubt.missing, run.node), True)

    def note_unable_home(self, runs: list[Run]) -> None:
        """Take that home lacks what a task needs, so that runs like these cannot be checked."""
        for run in runs:
            if not (run.is_home or self.is_doubtful(run)) and self._check_of(run) is None:
                self._note_check(run, "")
                _put(self._other_bytes, run.evidence.kind(), True)

    def close(self, runs: list[Run], winner: Run) -> None:
        """Learn from the runs of a task, of which one counts."""
        self.drop(winner.completion.task)
        if not winner.is_reference and _reference_among(runs) is not None:
            self.note_unable_home([winner])
        if not (winner.status or winner.has_crash or winner.evidence.unstarted):
            self.proven[winner.node] = True
            self._discarded.pop(winner.node, None)
        self._note_if_unchecked(winner)
        self._add_times(winner.node, winner.evidence)
        is_like_home = self._check_of(winner) == "" and winner.evidence.kind() not in self._other_bytes
        for build in () if winner.status else winner.evidence.builds:
            _put(self._builds, build, self._builds.get(build, False) or is_like_home or winner.is_home)
        if winner.is_home or winner.node in self.proven:
            for node in dict.fromkeys([one.node for one in runs if one.node != winner.node]):
                self._compare([one for one in runs if one.node == node], winner)

    def _add_times(self, node: NodeId, evidence: Evidence) -> None:
        if evidence.cpu_s > 0:
            cpu_s, waited_s, count = self.command_times.get(node, (0.0, 0.0, 0))
            self.command_times[node] = (cpu_s + evidence.cpu_s, waited_s + evidence.waited_s, count + 1)

    def _note_if_unchecked(self, run: Run) -> None:
        evidence = run.evidence
        is_due = evidence.home and evidence.has_workspace and evidence.is_checked and not run.is_home
        if is_due and evidence.effect and self._check_of(run) != "":
            self.unchecked = (self.unchecked[0] + 1, evidence.effect)

    def drop(self, index: int) -> None:
        """Forget the runs of a task."""
        self.open.pop(index, None)
        self.wanted.pop(index, None)

    def _compare(self, runs: list[Run], winner: Run) -> None:
        """Learn from the discarded runs of one node."""
        run, extra = runs[0], _extra_doubts(runs[0], winner)
        # Without its workspace a map has no reference, and any node that works may confirm a failure.
        may_confirm = winner.is_reference or not run.evidence.has_workspace
        for doubt in [one for one in run.evidence.doubts if one.build]:
            count = self._confirmed.get(doubt, 0)
            is_contradicted = count == _CONTRADICTED or doubt in extra or run.status != winner.status
            _put(self._confirmed, doubt, _CONTRADICTED if is_contradicted else count + may_confirm)
        lasting = [one for one in run.evidence.doubts if not (one.build or one.missing)]
        for name in () if winner.evidence.unstarted or winner.status else run.evidence.unstarted:
            _put(self._found, name.rpartition("/")[2], True)
        if run.evidence.lack:
            self._note_discarded(run, "")  # the user has had a line for all nodes
        elif extra or (run.completion.failure is not None and not winner.status):
            what = extra[0].text if extra else run.status
            self.contradicted[run.node] = (self.contradicted.get(run.node, (0, ""))[0] + 1, what)
            self._note_discarded(run, f"{what} there, which no second run confirmed")
        elif winner.is_reference and lasting:
            self._note_discarded(run, f"{lasting[0].text}, so its tasks had to run again on this computer")
        elif winner.is_reference and run.evidence.is_checked:
            self._check(runs, winner)

    def _check(self, runs: list[Run], reference: Run) -> None:
        if runs[0].status != reference.status:
            there, here = runs[0].status or 0, reference.status or 0
            self._note_check(runs[0], f"the exit code is {there} there and {here} here")
        elif failures := _failures_at_home(reference, runs[0]):
            self._note_check(runs[0], f"{failures[0]} here and not there")
        elif sampled := [one for one in runs if self._is_comparable(one, reference)]:
            found = _differences(sampled, reference)
            texts = [str(one) for one in found if not one.is_binary]
            if found:
                _put(self._other_bytes, sampled[0].evidence.kind(), True)
            if not texts or len(sampled) > 1:
                self._note_check(sampled[0], texts[0] if texts else "")

    def _note_check(self, run: Run, difference: str) -> None:
        kind = run.evidence.kind()
        _put(self._checks, kind, {**self._checks.get(kind, {}), run.node: difference})

    def _note_discarded(self, run: Run, why: str) -> None:
        self._discarded[run.node] = (self._discarded.get(run.node, (0, ""))[0] + 1, why)

    # Consequences

    def exclusion_of(self, run: Run, has_counted: bool) -> Exclusion | None:
        """Return why the node of a run is of no use for tasks like this one, if that is known."""
        for name in [one.missing for one in run.evidence.doubts if one.missing]:
            is_needed = name in run.evidence.unstarted or not (has_counted or self._home_lacks(name, run))
            if is_needed and name.rpartition("/")[2] in self._found:
                why = f"program {name!r} was not found on this node; check the name, or install it there"
                return Exclusion(why, PROGRAM_PAUSE_S, name)
        if difference := self._check_of(run):
            cure = "give it the same programs and locale, or accept its results with --unchecked"
            return Exclusion(f"{difference}; {cure}")
        count, why = self._discarded.get(run.node, (0, ""))
        if count >= DISCARDED_MAX and not has_counted:
            return Exclusion(why, DISCARDED_PAUSE_S)
        return None

    def mixed_programs(self) -> list[str]:
        """Return the programs of which several builds did the work, unless checks found them to agree."""
        by_name: dict[str, list[bool]] = {}
        for (name, _), is_like_home in self._builds.items():
            by_name.setdefault(name, []).append(is_like_home)
        return sorted([name for name, builds in by_name.items() if len(builds) > 1 and not all(builds)])


def _reference_among(runs: list[Run]) -> Run | None:
    return next((one for one in reversed(runs) if one.is_reference), None)


def _kinds(runs: list[Run]) -> list[object]:
    return [one.evidence.kind() for one in runs]


def _extra_doubts(run: Run, other: Run) -> list[Doubt]:
    shared = [one.text for one in other.evidence.doubts]
    if other.status and not (other.evidence.builds or shared):  # of an untraced run, only this end is known
        shared = [one.text for one in run.evidence.doubts if str(one.exit_code) == other.status]
    return [one for one in run.evidence.doubts if one.text not in shared]


def _failures_at_home(reference: Run, run: Run) -> list[str]:
    """Return the exit codes of children that only home has had, unless it lacks a program."""
    extra = _extra_doubts(reference, run)
    if any([one.missing or one.is_crash for one in extra]):
        return []
    return [one.text for one in extra if one.exit_code]


def _differences(runs: list[Run], reference: Run) -> list[Difference]:
    """Return the differences from home that all these runs of one node have."""
    first = _parts_of(runs[0])
    found = differences(_parts_of(reference), first)
    for again in runs[1:]:
        found = repeated(found, first, _parts_of(again))
    return found


def _parts_of(run: Run) -> Parts:
    files = {name: data for name, data in run.evidence.sample if not name.endswith(UNPACKED)}
    return parts_of_files(dict(run.evidence.sample)) | parts_of_files(files)  # which alone are listed


def _put(table: dict[K, V], key: K, value: V) -> None:
    if key in table or len(table) < ENTRIES_MAX:
        table[key] = value
