"""Puts the files that futures write into the folder of the script or task that has submitted them.

Such futures are stacked steps (`swarm.exec.runtime.steps.stacked_steps`): what one writes is a layer among
its outputs. So a script that starts again gets the files of the tasks that it finds, with their results.

A task sees the program's folder, and on top of it the layers of its ancestors. A layer that was saved is part
of that folder, and must not be applied again: it would repeat an append, or hide a later change. So a result
with such a layer in its ancestry is passed on as data, and not as the output of its task.
"""

from __future__ import annotations

import threading
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.console.stderr import say_line
from swarm.client.jobs.downloads import Downloads
from swarm.client.jobs.task_errors import unsaved_error
from swarm.client.specs.allowed_misses import refuse_faults
from swarm.client.specs.environments import with_variables
from swarm.client.specs.parts import Data, Inputs
from swarm.core.ids import short
from swarm.exec.ipc.variables import AS_SUBMITTED_VARIABLE, PASSES_FILES_VARIABLE
from swarm.wire.facts import Output, completion_untrusted
from swarm.wire.step_outputs import has_step_outputs

if TYPE_CHECKING:
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.job import ClientJob, Update
    from swarm.client.specs.own_folder import OwnFolder
    from swarm.results.saver import Saver
    from swarm.results.staging import Staged

_OF_STEPS: Final = {PASSES_FILES_VARIABLE: "1", AS_SUBMITTED_VARIABLE: "1"}


@final
class ReturnedFiles:
    """Those of one job, which must not be checkpointed; safe in any thread."""

    def __init__(self, job: ClientJob, own: OwnFolder) -> None:
        self._job = job
        self._own = own
        self._futures: dict[int, Future[Any]] = {}  # held, or the mesh would not tell how they have ended
        self._parents: dict[int, list[int]] = {}
        self._children: dict[int, list[int]] = {}
        self._behind_saved: set[int] = set()  # tasks that have a saved layer, or descend from one that has
        self._unclaimed: dict[int, list[Output]] = {}  # of tasks that a restarted script has yet to submit
        self._writers: set[int] = set()
        self._saver: Saver | None = None
        self._task_counts: dict[int, int] = {}  # of the job when each was saved; later tasks see its files
        self._waiting: deque[tuple[Update, dict[int, list[Output]]]] = deque()
        self._lock = threading.Lock()
        self._saving = threading.Lock()

    # The program's threads

    def as_step(self, environment: bytes) -> bytes:
        """Return the environment of a task, which is a step if it runs in the program's folder."""
        return with_variables(environment, _OF_STEPS, self) if self._own.is_in(environment) else environment

    def layers_now(self, environment: bytes) -> list[Data]:
        """Return the program's layers, with all that was saved so far."""
        return self._own.layers_for(environment, may_be_pinned=False)

    def detach(self, inputs: Inputs) -> bool:
        """Wait for the inputs with saved layers behind them and make them data; False if there are none."""
        has_changed = False
        for position, source in enumerate(inputs.sources) if self._behind_saved else ():
            if isinstance(source, tuple) and source[0] in self._behind_saved:
                task, output = source
                future = self._futures.get(task) or self._job.table.held_of([task])[0]
                if future.exception() is None:
                    wanted = future[output] if self._job.builder.names.outputs_of(task) else future
                    inputs.sources[position] = Data(*wanted.fetched(), origin=object())
                    has_changed = True
        return has_changed

    def expect(self, future: Future[Any], inputs: Inputs | None) -> None:
        """Take a task that was just added. If it has ended already, its files are saved now."""
        task = future.index
        parents = [source[0] for source in inputs.sources if isinstance(source, tuple)] if inputs else []
        with self._lock:
            self._futures[task] = future
            if parents:
                self._parents[task] = parents
            for parent in parents:
                self._children.setdefault(parent, []).append(task)
            if not self._behind_saved.isdisjoint(parents):
                self._behind_saved.add(task)
            outputs = self._unclaimed.pop(task, None)
        if outputs is not None:
            self._save(task, outputs)
        future.add_waker(self._on_ended)

    def _on_ended(self, future: Future[Any]) -> None:
        if future.index not in self._writers:  # else later tasks may need its layer
            self._futures.pop(future.index, None)

    # The session's thread

    def holds(self, update: Update) -> bool:
        """Return whether the outcomes in an update have to wait for files; it is applied later then."""
        written: dict[int, list[Output]] = {}
        for row in filter(_is_long, update.completions):
            completion = completion_untrusted(row)
            task, outputs = completion.task, completion.outputs or []
            if has_step_outputs(outputs) and outputs[-2].size and task not in self._writers:
                with self._lock:
                    self._writers.add(task)
                    (written if task in self._futures else self._unclaimed)[task] = outputs
        if not (written or self._waiting):
            return False
        self._waiting.append((update, written))
        if len(self._waiting) == 1:
            self._begin_saving()
        return True

    def _begin_saving(self) -> None:
        written = [item for _, some in self._waiting for item in some.items()]
        threading.Thread(
            target=self._save_all, args=(written, len(self._waiting)), name="swarm saving"
        ).start()

    def _release(self, count: int) -> None:
        for _ in range(count):
            self._job.apply_update(*self._waiting.popleft()[0])
        if self._waiting:
            self._begin_saving()
        self._job.mesh.engine.notify()

    # Any thread that may block

    def _save_all(self, written: list[tuple[int, list[Output]]], count: int) -> None:
        job = self._job
        for task, outputs in sorted(written, key=lambda item: item[0]):
            try:
                self._save(task, outputs)
            except Exception as cause:  # the program would wait for ever
                error = unsaved_error(cause, job.task_name(task), "the mesh", True)
                job.mesh.in_session(partial(job.fail_task, task, error))
        job.mesh.in_session(partial(self._release, count))

    def _save(self, task: int, outputs: list[Output]) -> None:
        from swarm.results.doubts import standing_doubt
        from swarm.results.layers import save_in_copy
        from swarm.results.saver import Saver
        from swarm.results.sources import Place, SaveRules, Source, Turn  # most futures write no file
        from swarm.workspace.steps import layers
        from swarm.workspace.steps.records import step_records_untrusted

        downloads = Downloads(self._job.mesh)
        layer = outputs[-2].data or downloads.fetch(self._job.job, task, len(outputs) - 2)
        (record,) = step_records_untrusted(self._fetched(task, outputs, len(outputs) - 1))
        with self._lock:
            self._behind_saved |= _reachable(task, self._children, self._behind_saved)
        files = layers.combined(layers.layer_untrusted(layer))
        label = self._job.task_name(task)
        doubt = standing_doubt(record.doubts, self._own.root, short(self._job.job))

        def has_seen(other: Turn) -> bool:
            is_later = task >= self._task_counts[other.task]
            return is_later or other.task in _reachable(task, self._parents, set())

        def source_of(staged: Staged) -> Source:
            return Source(staged, label, str(task), Turn("", task), has_seen=has_seen, doubt=doubt)

        with self._saving:
            rules = SaveRules(Place.COPY, reports_updates=True)
            self._saver = saver = self._saver or Saver(self._own.root, say_line, rules)
            self._task_counts[task] = self._job.builder.task_count()
            save_in_copy(saver, files, source_of, set(filter(record.builds_on, files)))
            refuse_faults(saver.take_faults())

    def _fetched(self, task: int, outputs: list[Output], number: int) -> bytes:
        return outputs[number].data or self._job.mesh.fetch_output(self._job.job, task, number)[0]


def _is_long(row: Any) -> bool:
    """Return quickly whether a completion may have the further outputs of a step."""
    outputs = row[5] if isinstance(row, list) and len(row) > 5 else None
    return isinstance(outputs, list) and len(outputs) > 2


def _reachable(task: int, edges: dict[int, list[int]], known: set[int]) -> set[int]:
    """Return a task and those to which edges lead from it, without going through `known` ones."""
    found = {task}
    waiting = [task]
    while waiting:
        new = {other for other in edges.get(waiting.pop(), ()) if other not in found and other not in known}
        found |= new
        waiting += new
    return found
