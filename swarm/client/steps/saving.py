"""Checks the edges of a program's graph, and saves the files of its tasks in the program's folder."""

from __future__ import annotations

import contextlib
import itertools
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast, final

from swarm.client.connection.script_restart import Patient
from swarm.client.console.stderr import say_line
from swarm.client.jobs.task_errors import error_of
from swarm.client.management.control import report_fault
from swarm.client.management.kept_originals import KeptOriginals
from swarm.client.management.misses import misses_of
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.client.management.result_files import stage_result
from swarm.client.management.results import Listing, Result, list_results
from swarm.client.management.session import Session
from swarm.client.management.task_records import finished_tasks
from swarm.client.specs.allowed_misses import allows_missing, may_miss
from swarm.client.steps.results import LayerFreed, StepResults
from swarm.core.errors import GraphError, SwarmError
from swarm.exec.ipc.missed_files import OUTSIDE_MARK, advice_for
from swarm.exec.ipc.variables import (
    ALLOW_MISSING_VARIABLE,
    IGNORE_READS_MARK,
    NODE_VARIABLE,
    UNCHECKED_VARIABLE,
)
from swarm.exec.runtime.current import current
from swarm.home.directory import Home, default_home
from swarm.trees.layout import from_result_name
from swarm.trees.originals import UNRELOCATED
from swarm.trees.results import ResultWriter
from swarm.trees.staging import Staged
from swarm.wire.facts import MISSING_EDGE, PROGRAM_NOT_FOUND, Failure
from swarm.wire.messages import ERROR_TASK
from swarm.workspace.steps import layers
from swarm.workspace.steps.edges import missing_edges, names_from_outside, why_unverified
from swarm.workspace.steps.layers import TAIL
from swarm.workspace.steps.unpacking import apply_changes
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
        self._faults: list[str] = []
        self._saved_tasks: set[int] = set()
        self._saved: dict[str, tuple[int, int]] = {}  # the order of the last change of each name

    def save(self, state: str) -> SwarmError | None:
        """Save the files of the tasks that have finished since the last call.

        Args:
            state: in which the job has ended, "" while it runs.

        Returns:
            Any error about a missing edge or program.
        """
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
        records = self._results.graph_records(listing) if state else []
        for edge in missing_edges(records):
            report_fault(self._mesh, self._job, f"missing edge: {edge}")
            return error_of(Failure(ERROR_TASK, MISSING_EDGE, str(edge), "", b""), edge.user.name, "")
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
        found = [record for record in records.values() if record is not None]
        if len(found) == len(records):
            current.own_work.ended.append(found)

    def _steps(self, listing: Listing) -> list[Result]:
        return [outputs[-1] for outputs in listing if outputs[-1].step]

    def _save_new(self, steps: list[Result]) -> None:
        new = [step for step in steps if step.task not in self._saved_tasks]
        files = layers.combined(itertools.chain(*self._results.changes(new)))
        if isinstance(self._folder, Path):
            for name in sorted(files):
                first = files[name][0]
                if first.kind == TAIL or self._saved.get(name, (0, 0)) <= first.order:
                    self._faults += apply_changes(self._root / name, files[name])
        else:
            self._commit(self._folder, steps, set(files))
        self._saved_tasks.update([step.task for step in new])
        for name, parts in files.items():
            self._saved[name] = max(parts[-1].order, self._saved.get(name, (0, 0)))

    def _commit(self, workspace: Workspace, steps: list[Result], names: set[str]) -> None:
        """Save some names among the user's own files."""
        root = workspace.root
        top = workspace.top
        layout = workspace.header.layout

        def from_top(name: str) -> str:
            return layout.tree_name(from_result_name(name)) if layout.top else name

        writer = ResultWriter(top, say_line, Home(default_home()).saved, before_change=workspace.preserve)
        for archive in self._results.archives(steps, root, names, self._submitted_at) if names else ():
            with Staged(top) as staged:
                stage_result(archive, "", staged, rename=from_top)
                new = [entry.name for entry in staged.entries() if not os.path.lexists(top / entry.name)]
                keep = KeptOriginals(root, say_line).keeper(archive, staged.doubts)
                writer.commit(staged, archive.name, f"{archive.job.hex()} {archive.task}", keep=keep)
                workspace.note_returned(new)
        self._faults += writer.take_faults(set(map(layout.tree_name, workspace.returned)))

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
