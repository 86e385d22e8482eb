"""Delivering the results of a job: each is fetched once, then saved, printed or kept for JSON."""

from __future__ import annotations

import contextlib
import math
import time
from collections import deque
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

from swarm.cli.jobs.following.follow import PAUSE_FACTOR, PAUSE_MIN_S
from swarm.cli.jobs.following.terminal import write_stream
from swarm.cli.jobs.saving.result_text import shown, shown_pieces
from swarm.cli.shared import complain
from swarm.client.errors import Refused
from swarm.client.management.control import report_fault
from swarm.client.management.destinations import destination_of
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.client.management.result_files import ResultFolder, flat_file, writing_into
from swarm.client.management.results import (
    CREATED,
    STDOUT,
    VALUE,
    Listing,
    Result,
    has_files,
    list_results,
    report_fetched,
)
from swarm.core.errors import StorageError, SwarmError
from swarm.core.ids import short
from swarm.results.sources import SaveRules
from swarm.trees.originals import UNRELOCATED
from swarm.trees.walk import listed as listed_names

if TYPE_CHECKING:
    from swarm.cli.jobs.saving.result_tree import ResultTree
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh
    from swarm.client.steps.results import StepResults
    from swarm.workspace.steps.edges import MissingEdge
    from swarm.workspace.steps.records import StepRecord

LISTING_S: Final = 0.001
"""The most that listing one task costs a leader. A longer wait for its answer has other causes."""
STEPS_PAUSE_S: Final = 2.0
"""Between the listings of a graph, whose files nobody sees before its end."""
AHEAD_COUNT: Final = 6
AHEAD_BYTES_MAX: Final = 4 * 1024 * 1024
BATCH_TASKS_MAX: Final = 500
BATCH_BYTES_MAX: Final = 8 * 1024 * 1024
"""Tasks are saved in batches, since each transaction waits for the disk a few times."""


@dataclass(eq=False, repr=False)
class Delivery:
    """Where the results of a job go.

    Attributes:
        save, output: the directories of ``--save`` and ``-o``.
        as_json: values are collected in `values`, and nothing is printed.
        is_quiet: nothing is printed.
        submitted: index -> the key and the output names of the tasks that this command submitted.
        is_tree: the files of all tasks are merged in `save`, and standard output is not saved.
        default: becomes `save` if that is None and tasks create files.
        before_change, run_times: as in `SaveRules`.
        mtime: as for `ResultTree`.
        origins: as for `Result`; a job with ``--id`` does not store them.
        submitted_at: files that have changed since this `time.time` are not replaced in a tree.
        is_resumed: the place is that of the job's submission, so what is saved there is not saved again.
        task_names: by index, of the tasks whose folders must not depend on the order in which they end.
        printed: indexes of the tasks whose standard output is printed already.
        on_saved: is given the results of each task once :meth:`keep_up` has dealt with its files.
        values: for JSON, each result with its value.
        lost: how many tasks had results that could not be fetched.
        runs, missing_edges, is_unverified: of a graph in the workspace, after :meth:`deliver_steps`.
    """

    save: Path | None
    output: Path | None
    as_json: bool
    is_quiet: bool = False
    submitted: Mapping[int, tuple[str, tuple[str, ...]]] = field(default_factory=dict)
    is_tree: bool = False
    default: Path | None = None
    before_change: Callable[[Path], object] = lambda _path: None
    mtime: float = 0
    run_times: Collection[float] = ()
    origins: tuple[str, ...] = ()
    submitted_at: float = field(default_factory=time.time)
    is_resumed: bool = False
    task_names: Mapping[int, str] = field(default_factory=dict)
    printed: Container[int] = ()
    on_saved: Callable[[list[Result]], None] = lambda _results: None
    values: list[list[tuple[Result, object]]] = field(default_factory=list)
    lost: int = 0
    runs: list[StepRecord] = field(default_factory=list)
    missing_edges: list[MissingEdge] = field(default_factory=list)
    is_unverified: bool = False
    _steps: StepResults | None = None
    _unrelocated: Collection[str] = ()
    _saved: set[int] = field(default_factory=set)
    _folder: ResultFolder | None = None
    _tree: ResultTree | None = None
    _first_job: bytes = b""
    _done_count: int = 0
    _look_at: float = field(default_factory=lambda: time.monotonic() + PAUSE_MIN_S)

    def prepare(self) -> None:
        """Make the directories, so that a wrong one is refused before the job runs; raises StorageError."""
        for folder, option in ((self.save, "--save"), (self.output, "-o")):
            if folder is not None:
                with writing_into(folder, option):
                    pass

    def keep_up(self, opened: Mesh, job: ClientJob, is_last: bool = False) -> None:
        """Save the files of the tasks that have ended while their job runs; cheap to call often.

        What fails here is tried again, and reported, by :meth:`deliver`.
        """
        begun, (total, done, _, _) = time.monotonic(), job.counts
        has_news, has_paused = done != self._done_count, begun >= self._look_at
        is_awaited = done == total and bool(job.reason)  # its end waits for copies of its results
        is_due = (has_news or has_paused) if is_awaited else (has_news and has_paused)
        if not is_last and (not is_due or job.is_finished()):
            return
        if job.table.bare and self.is_tree and not (job.table.bare.have_files or is_awaited or self.output):
            return  # the tasks of this map have only printed
        self._done_count, pause_s = done, PAUSE_MIN_S
        with contextlib.suppress(SwarmError, TimeoutError):
            tasks = list_results(opened, job.job, say=complain)[1]
            pause_s = max(pause_s, PAUSE_FACTOR * min(time.monotonic() - begun, done * LISTING_S))
            self.expect(tasks)
            if self.is_tree and (steps := _steps_among(tasks)):
                pause_s = max(pause_s, STEPS_PAUSE_S)
                self._step_results(opened).fetch_ahead(steps)  # they are saved once their edges are checked
                self.deliver_steps(opened, tasks if is_last else (), tasks)
            for batch in _in_batches(self._fetched_ahead(opened, tasks)) if self.save or self.output else ():
                # Until its job ends, a snapshot may give way to that of another attempt.
                due = [
                    listed
                    for listed in batch
                    if self._is_to_save(listed) and (is_last or not listed[0].pieces)
                ]
                self._save([[result.fetched(opened, is_lazy=True) for result in listed] for listed in due])
                for listed in batch:
                    self.on_saved(listed)
            if is_awaited and all([self._is_delivered(result) for listed in tasks for result in listed]):
                opened.call("saved", {"job": job.job, "tasks": done}, ASK_TIMEOUT_S)
        self._look_at = time.monotonic() + pause_s

    def _is_delivered(self, result: Result) -> bool:
        """Return whether a result is saved or printed, or so small that the job's record has it."""
        if result.role == STDOUT and result.order in self.printed:
            return True
        is_saved = result.order in self._saved and not (self.is_tree and result.role == STDOUT)
        return is_saved or (result.data is not None and not result.pieces)

    def expect(self, tasks: Listing) -> None:
        """Take the results so far: choose the default folder if need be, and find those that are saved.

        Raises:
            StorageError: an interrupted save cannot be completed.
        """
        first = next((result for results in tasks for result in results if has_files([result])), None)
        if first is not None and any(map(_has_files, tasks)):
            self._use_default()
        if self._first_job or (first is None and not self.is_resumed):
            return
        jobs = [job for job, _ in tasks.jobs()]
        self._first_job = jobs[-1]
        finished = {job for job in jobs if (place := destination_of(short(job))) and place.is_saved}
        tree = self._tree_for(first) if first and self.save and self.is_tree else None
        for listed in tasks if finished or (tree and tree.has_saved()) else ():
            is_saved = (tree is not None and tree.has_saved(listed[-1])) or listed[-1].job in finished
            if is_saved and self.is_resumed:
                self._saved.add(listed[0].order)

    def _tree_for(self, result: Result) -> ResultTree:
        from swarm.cli.jobs.saving.result_tree import ResultTree  # it loads SQLite

        assert self.save is not None, "the files have a place"
        if self._tree is None:
            origins = self.origins or result.origins
            # A graph's folder may have files of an earlier try. Edits there are known by their versions.
            keep_after = math.inf if result.step and self._saves_in_place(result) else self.submitted_at
            rules = SaveRules(
                keep_after=keep_after, before_change=self.before_change, run_times=self.run_times
            )
            job = self._first_job or result.job
            self._tree = ResultTree(self.save, origins, job, self.submitted_at, rules, self.mtime)
        return self._tree

    def _step_results(self, opened: Mesh) -> StepResults:
        from swarm.client.steps.results import StepResults

        self._steps = self._steps or StepResults(opened)
        return self._steps

    def deliver_steps(self, opened: Mesh, tasks: Iterable[list[Result]], whole: Listing | None) -> None:
        """Save the files of some steps, unless the `whole` graph lacks an edge; raises SwarmError."""
        if not (steps := _steps_among(tasks)):
            return
        from swarm.workspace.steps.edges import missing_edges, why_unverified

        results = self._step_results(opened)
        records = [] if whole is None else results.graph_records(whole)
        self.runs = [run for step in steps for run in results.records(step)]
        self.missing_edges = missing_edges(records)
        for edge in self.missing_edges:
            complain(f"missing edge: {edge}")
        if self.missing_edges and whole is not None:
            report_fault(opened, whole.jobs()[0][0], f"missing edge: {self.missing_edges[0]}")
        if why := why_unverified(records):
            self.is_unverified = True
            complain(f"{why}; if the edges are complete, submit the workflow with --unchecked")
        if self.save is not None and self.is_tree and not self.missing_edges:
            recorded = destination_of(short(steps[0].job))  # `swarm results --save` takes the present
            submitted_at = min(self.submitted_at, recorded.submitted_at) if recorded else 0.0
            skipped = {step.save_key for step in steps if step.order in self._saved}
            if any([step.size for step in steps]):
                self._tree_for(steps[0]).save_steps(results, steps, skipped, submitted_at)
            self._saved.update([step.order for step in steps])
            self._unrelocated = results.unrelocated(steps)

    def report_unrelocated(self) -> list[str]:
        """Name the files that work only on a node, and return them."""
        from swarm.client.specs.allowed_misses import allows_missing

        found = {name for saver in (self._tree, self._folder) if saver for name in saver.unrelocated}
        if names := [] if allows_missing() else sorted(found.union(self._unrelocated)):
            what = f"in {listed_names(names, 3)}, tasks left {UNRELOCATED}"
            complain(f"{what}; --allow-missing accepts the results as they are")
        return names

    def report_faults(self) -> list[str]:
        """Name the saved files that a local run would have left otherwise, and return them."""
        from swarm.client.specs.allowed_misses import allows_missing

        faults = {} if allows_missing() or self._tree is None else self._tree.faults
        for fault in list(faults.values())[:1]:
            complain(f"{fault}; --allow-missing accepts the results as they are")
        return sorted(faults)

    def deliver(self, opened: Mesh, tasks: Iterable[list[Result]]) -> None:
        """Fetch, save and print results. One that the mesh has lost is reported, and the others go on.

        Raises:
            SwarmError: a directory cannot be written, or no node answers any more.
        """
        for batch in _in_batches(self._fetched_ahead(opened, tasks)):
            fetched = []
            for listed in batch:
                with self._reporting_loss(listed):
                    fetched.append(self._fetched(opened, listed))
            try:
                self._save(list(filter(self._is_to_save, fetched)))
            except Refused:  # a snapshot is fetched while it is saved
                for results in filter(self._is_to_save, fetched):
                    with self._reporting_loss(results):
                        self._save([results])
            for results in fetched:
                if not self._is_to_save(results):
                    with self._reporting_loss(results):
                        self._show(opened, results)

    @contextlib.contextmanager
    def _reporting_loss(self, results: list[Result]) -> Iterator[None]:
        try:
            yield
        except Refused as error:
            self.lost += 1
            complain(f"cannot fetch the results of task {results[0].name!r}: {error}")

    def _is_printed(self, results: list[Result]) -> bool:
        return not (self.as_json or self.is_quiet or results[0].order in self.printed)

    def _fetched(self, opened: Mesh, listed: list[Result]) -> list[Result]:
        """Return the results of a task with the bytes that are needed."""
        is_printed, is_whole = self._is_printed(listed), self._is_to_save(listed) or self.as_json
        return [
            result.fetched(opened, is_lazy=not self.as_json)
            if is_whole or (is_printed and result.role in (STDOUT, VALUE))
            else result
            for result in listed
        ]

    def _show(self, opened: Mesh, results: list[Result]) -> None:
        is_saved = self.save is not None or self.output is not None
        is_printed = self._is_printed(results)
        if self.as_json:
            self.values.append([(result, result.value()) for result in results])
        try:
            if is_printed and results[-1].step:
                write_stream(1, self._shown_of_step(opened, results))
            elif is_printed:
                for piece in shown_pieces(results, len(self.submitted) == 1, not is_saved):
                    write_stream(1, piece)
        except BrokenPipeError:
            if not is_saved:
                raise
            self.is_quiet = True  # `| head` has seen enough, but the files are still wanted

    def _shown_of_step(self, opened: Mesh, results: list[Result]) -> bytes:
        runs = self._step_results(opened).records(results[-1])
        is_alone = len({run.step for run in self.runs[:1] + self.runs[-1:]}) == 1
        if self.missing_edges or not (runs[0].is_shown or is_alone):
            return runs[0].printed * (not self.missing_edges)
        if results[0].role == STDOUT:
            return b"".join(results[0].content())
        return runs[0].printed + shown(results[:-1], len(self.submitted) == 1, False)

    def _fetched_ahead(self, opened: Mesh, tasks: Iterable[list[Result]]) -> Iterator[list[Result]]:
        """Yield the tasks, fetching the next ones that are to be saved: a busy board is slow to answer."""
        from concurrent.futures import Future, ThreadPoolExecutor

        def fetch(listed: list[Result]) -> list[Result]:
            return [result.fetched(opened, is_lazy=True) for result in listed]

        def take() -> list[Result]:
            listed, future = window.popleft()
            return (
                listed if future is None or future.exception() else future.result()
            )  # the caller reports it

        window: deque[tuple[list[Result], Future[list[Result]] | None]] = deque()
        threads = ThreadPoolExecutor(AHEAD_COUNT)
        try:
            for listed in tasks:
                size = sum([result.size for result in listed if result.data is None and not result.pieces])
                is_wanted = 0 < size <= AHEAD_BYTES_MAX and self._is_to_save(listed)
                window.append((listed, threads.submit(fetch, listed) if is_wanted else None))
                while window and (len(window) > AHEAD_COUNT or window[0][1] is None):
                    yield take()
            while window:
                yield take()
        finally:
            threads.shutdown(wait=False, cancel_futures=True)

    def places_text(self) -> str:
        """Return the directories that have results, for a sentence."""
        return " and ".join(["this folder" if place == "." else place for place in self.places()])

    def places(self) -> list[str]:
        """Return the directories that have results."""
        return [str(place) for place in (self.save or self.output,) if place]

    def has_destination(self) -> bool:
        """Return whether results have another place or layout than the default one."""
        return bool(self.save or self.output or self.is_tree)

    def _is_to_save(self, results: list[Result]) -> bool:
        is_step = self.is_tree and results[-1].step  # those are saved together
        return bool(self.save or self.output) and not is_step and results[0].order not in self._saved

    def _save(self, tasks: list[list[Result]]) -> None:
        rest = tasks
        if self.save is not None and self.is_tree:
            if files := [own for results in tasks if (own := [one for one in results if has_files([one])])]:
                self._tree_for(files[0][0]).save(*files)
            rest = [
                [one for one in results if one.role == VALUE and not self._saves_in_place(one)]
                for results in tasks
            ]
        if self.save is not None and any(rest):
            if self._folder is None:
                self._folder = ResultFolder(self.save, complain)
                self._folder.reserve(self.task_names)
            self._folder.save(*filter(None, rest))
        if self.output is not None and tasks:
            flat = (flat_file(result, self._flat_name(result)) for results in tasks for result in results)
            ResultFolder(self.output, complain, "-o").save_files(flat)
        self._saved.update([results[0].order for results in tasks])

    def _saves_in_place(self, result: Result) -> bool:
        """Return whether `save` is the job's own folder, which gets only files that tasks have written."""
        return self.save is not None and str(self.save.resolve()) in (self.origins or result.origins)

    def _use_default(self) -> None:
        if self.save is None and self.default is not None:
            self.save = self.default
            self.default = None
            try:
                self.prepare()
            except StorageError as error:
                self.save = None
                self.lost += 1
                complain(str(error))

    def report_fetched(self, opened: Mesh, tasks: Iterable[list[Result]]) -> None:
        """Tell the mesh if these, all results of an ended job, are saved: a full store may then drop them."""
        if (self.save or self.output) and not self.lost:
            report_fetched(opened, tasks)

    def values_by_task(self) -> dict[str, object]:
        """Return the collected values by task; those of a task with several outputs by their names.

        Of a workflow task that another command submitted, only the last output: that is the released JSON of
        `attach` and `retry`.
        """
        found: dict[str, object] = {}
        for pairs in self.values:
            first = pairs[0][0]
            key, names = self.submitted.get(first.order, (first.name, ()))
            named = {
                names[one.output] if one.output < len(names) else one.key(): value for one, value in pairs
            }
            is_named = len(pairs) > 1 and (bool(names) or pairs[-1][0].role == CREATED)
            found[first.name if pairs[-1][0].step else key] = named if is_named else pairs[-1][1]
        return found

    def _flat_name(self, result: Result) -> str:
        key, names = self.submitted.get(result.order, (result.name, ()))
        return f"{key}-{names[result.output]}" if len(names) > max(result.output, 1) else key


def default_folder(job: bytes) -> Path:
    """Return where the files of a job go without ``--save``."""
    return Path(f"swarm-{short(job)}")


def _in_batches(tasks: Iterable[list[Result]]) -> Iterator[list[list[Result]]]:
    batch: list[list[Result]] = []
    size = 0
    for results in tasks:
        batch.append(results)
        size += sum([result.size for result in results])
        if len(batch) >= BATCH_TASKS_MAX or size >= BATCH_BYTES_MAX:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def _has_files(results: list[Result]) -> bool:
    return any([result.role == CREATED and result.size for result in results])


def _steps_among(tasks: Iterable[list[Result]]) -> list[Result]:
    return [task[-1] for task in tasks if task[-1].step]
