"""Checks the edges of a program's graph, and saves the files of its tasks in the program's folder."""

from __future__ import annotations

import contextlib
import functools
import itertools
import math
import os
from collections import Counter
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast, final

from swarm.client.connection.script_restart import Patient
from swarm.client.console.stderr import say_line
from swarm.client.jobs.task_errors import SharedUpdates, error_of
from swarm.client.management.control import report_fault
from swarm.client.management.destinations import scope_of
from swarm.client.management.misses import misses_of
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.client.management.results import Listing, Result, list_results
from swarm.client.management.session import Session
from swarm.client.management.task_records import finished_tasks
from swarm.client.specs.allowed_misses import allows_missing, may_miss
from swarm.client.steps.graph_changes import GraphFolder, save_steps
from swarm.client.steps.results import LayerFreed, StepResults
from swarm.core.errors import GraphError, SwarmError
from swarm.core.ids import short
from swarm.exec.ipc.missed_files import OUTSIDE_MARK, advice_for
from swarm.exec.ipc.variables import (
    ALLOW_MISSING_VARIABLE,
    IGNORE_READS_MARK,
    NODE_VARIABLE,
    UNCHECKED_VARIABLE,
)
from swarm.exec.runtime.current import current
from swarm.home.directory import known_home
from swarm.results.doubts import standing_doubt
from swarm.results.headers import repeated_header
from swarm.results.layers import save_in_copy
from swarm.results.saver import Saver
from swarm.results.sources import Place, SaveRules, Source
from swarm.trees.originals import UNRELOCATED
from swarm.wire.facts import MISSING_EDGE, PROGRAM_NOT_FOUND, Failure
from swarm.wire.messages import ERROR_TASK
from swarm.workspace.steps import layers
from swarm.workspace.steps.edges import missing_edges, names_from_outside, shared_updates, why_unverified
from swarm.workspace.steps.layers import TAIL
from swarm.workspace.tracing.builds import absent_here

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.workspace.project import Workspace
    from swarm.workspace.steps.records import StepRecord


@final
class FileSaver:
    """Serves one job; its methods block, and raise SwarmError and OSError.

    Args:
        folder: as for `GraphFiles`.
    """

    def __init__(self, mesh: Session, job: ClientJob, folder: Workspace | Path) -> None:
        self._mesh: Any = Patient(mesh)  # a graph outlives the loss of its leader
        self._job = job.job
        self._news = job.news
        self._is_of_task = "caller" in job.meta
        self._may_be_reused = self._is_of_task and job.is_reusable
        self._folder = folder
        self._root = folder if isinstance(folder, Path) else folder.root
        self._results = StepResults(self._mesh)
        self._submitted_at = cast("float", job.meta.get("submitted_at", 0.0))
        self._has_script = job.watch is not None
        self._skipped: Collection[int] = ()
        self._faults: list[str] = []
        self._saved_tasks: set[str] = set()
        self._saved: dict[str, tuple[int, int]] = {}  # the order of the last change of each name

    def save(self, state: str, skipped: Collection[int] = ()) -> SwarmError | None:
        """Save the files of the tasks that have finished since the last call.

        Args:
            state: in which the job has ended, "" while it runs.
            skipped: the tasks that do not count.

        Returns:
            Any error about a missing edge or program.
        """
        self._skipped = skipped
        listing = list_results(self._mesh, self._job)[1]
        while True:
            try:
                return self._save(listing, state)
            except LayerFreed:
                before, listing = listing, list_results(self._mesh, self._job)[1]
                if list(map(_layer_of, self._steps(before))) == list(map(_layer_of, self._steps(listing))):
                    raise

    def _save(self, listing: Listing, state: str) -> SwarmError | None:
        steps = self._steps(listing)
        # Until the end, it is not known which steps are unordered.
        records = self._results.graph_records(listing, self._skipped) if state else []
        for edge in missing_edges(records):
            if self._has_script and (places := shared_updates(records)):
                return _shared(str(edge), places)
            report_fault(self._mesh, self._job, f"missing edge: {edge}")
            return error_of(Failure(ERROR_TASK, MISSING_EDGE, str(edge), "", b""), edge.user.name, "")
        if self._has_script and (error := self._repeated_header(steps, records)):
            return error
        if UNCHECKED_VARIABLE not in os.environ and (why := why_unverified(records)):
            return GraphError(f"{why}; order them, or use `swarm submit --unchecked`")
        if self._is_of_task:
            self._repeat_uses(records or [run for step in steps for run in self._results.records(step)])
        if self._may_be_reused and state == "done" and not self._saved_tasks:
            self._pass_records_on()
            if not any([record.is_reused for record in records]):  # whose files stay if they are there
                os.access(IGNORE_READS_MARK, os.F_OK)
        self._save_new(steps)
        if state and self._faults and not allows_missing():
            cure = f"{ALLOW_MISSING_VARIABLE}=1 accepts the results as they are"
            return GraphError(f"{self._faults[0]}; {cure}")
        if state != "done":
            return None
        if error := self._missed_error(listing) or self._late_error(listing, steps):
            return error
        with contextlib.suppress(SwarmError, TimeoutError):  # its layers merely stay for longer
            self._mesh.call("fetched", {"job": self._job, "files": True}, ASK_TIMEOUT_S)
        return None

    def _repeated_header(self, steps: list[Result], records: list[StepRecord]) -> SwarmError | None:
        """Return an error for the tasks that have each found one table empty, and have begun it."""
        appended = Counter([name for run in records for name, one in run.changes.items() if one[0] == TAIL])
        if max(appended.values(), default=0) < 2 or self._saved_tasks:
            return None
        for name, parts in layers.histories(itertools.chain(*self._results.changes(steps))).items():
            tails = [part for part in parts if part.kind == TAIL and part.size]
            heads = (next(part.pieces()) for part in tails)
            first = next(heads, b"") if len(tails) > 1 else b""
            if first and (
                why := next(filter(None, (repeated_header(name, first, one) for one in heads)), "")
            ):
                return _shared(why, frozenset([part.order[0] for part in tails]))
        return None

    def _missed_error(self, listing: Listing) -> SwarmError | None:
        if NODE_VARIABLE in os.environ:  # the command that has submitted this program reports on it
            return None
        if not (misses := misses_of(self._mesh, listing, self._news.missed_data)):
            return None
        what = (misses[0].deed or "looked in vain for {}").format(repr(misses[0].name))
        cure = f"{advice_for(misses)}; {ALLOW_MISSING_VARIABLE}=1 accepts the results as they are"
        return GraphError(f"the files are saved, but a task {what}; {cure}")

    def _repeat_uses(self, records: list[StepRecord]) -> None:
        """Look at what the tasks of a task have used, so that its own record has it for the outer graph."""
        for name in names_from_outside(records):
            os.access(self._root / name, os.F_OK)
        for record in records:
            for folder in record.listed:
                for pattern in record.wildcards.get(folder, ("*",)):
                    list((self._root / folder).glob(pattern))

    def _pass_records_on(self) -> None:
        """Let the record of the running task include those of its graph."""
        tasks = finished_tasks(self._mesh, self._job, of_graph=True)
        records = {id(task.record): task.record for _, task in tasks}
        found = [record.dependencies for record in records.values() if record is not None]
        if len(found) == len(records):
            current.own_work.ended.append(found)

    def _steps(self, listing: Listing) -> list[Result]:
        return [
            outputs[-1] for outputs in listing if outputs[-1].step and outputs[-1].task not in self._skipped
        ]

    def _save_new(self, steps: list[Result]) -> None:
        new = [step for step in steps if step.save_key not in self._saved_tasks]
        if any([step.size for step in new]):
            if isinstance(self._folder, Path):
                self._save_in_copy(new)
            else:
                self._save_in_workspace(self._folder, steps)
            self._faults += self._saver.take_faults()
        self._saved_tasks.update([step.save_key for step in new])

    @functools.cached_property
    def _saver(self) -> Saver:
        if isinstance(self._folder, Path):
            return Saver(self._root, say_line, SaveRules(Place.COPY))
        rules = SaveRules(before_change=self._folder.preserve)
        return Saver(self._folder.top, say_line, rules, known_home(), scope_of(self._job, self._root))

    def _save_in_copy(self, new: list[Result]) -> None:
        files = layers.combined(itertools.chain(*self._results.changes(new)))
        current = {
            name: parts
            for name, parts in files.items()
            if parts[0].kind == TAIL or self._saved.get(name, (0, 0)) <= parts[0].order
        }
        runs = [run for step in new for run in self._results.records(step)]
        doubts = {program: text for run in runs for program, text in run.doubts.items()}
        doubt = standing_doubt(doubts, self._root, short(self._job))
        save_in_copy(
            self._saver, current, lambda staged: Source(staged, "graph", new[0].save_key, doubt=doubt)
        )
        for name, parts in files.items():
            self._saved[name] = max(parts[-1].order, self._saved.get(name, (0, 0)))

    def _save_in_workspace(self, workspace: Workspace, steps: list[Result]) -> None:
        layout = workspace.header.layout
        rename = layout.tree_name if layout.top else layout.result_name
        folder = GraphFolder(
            self._saver, self._root, rename, self._submitted_at, self._submitted_at or math.inf
        )
        saved = save_steps(folder, self._results, steps, self._saved_tasks)
        workspace.note_returned([file.name for file in saved if file.is_new and not file.is_beside])

    def _late_error(self, listing: Listing, steps: list[Result]) -> SwarmError | None:
        if stored := self._results.unrelocated(steps):
            return GraphError(f"the files are saved, but in {stored[0]!r} a step left {UNRELOCATED}")
        names = {step.task: step.name for step in steps}
        for task, program in listing.unstarted(self._job):
            if program.startswith(OUTSIDE_MARK) and not may_miss(program[1:]):  # even if its note was lost
                text = f"step {names.get(task, '')!r} used the node's {program[1:]!r} in place of yours"
                return GraphError(f"the files are saved, but {text}; add it to workspace=[…]")
            if not absent_here([program], self._root):
                text = f"it could not start {program!r}, which this computer has; install it on the nodes"
                return error_of(
                    Failure(ERROR_TASK, PROGRAM_NOT_FOUND, text, "", b""), names.get(task, ""), ""
                )
        return None


def _layer_of(step: Result) -> tuple[int, int]:
    return step.task, step.output


def _shared(message: str, places: frozenset[int]) -> SharedUpdates:
    updates = SharedUpdates(message)
    updates.places = places
    return updates
