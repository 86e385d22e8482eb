"""The tasks of an ended job, for a new job that does what this one did not: the answer to `swarm retry`.

A job that has ended stays ended: its facts only grow. So what it did not do is done by a new job, with the
same tasks in the same order. What has to run again is

* what failed or was cancelled, or never ran;
* what is done, but its result is kept or needed by something that runs again, and nobody has it any more: a
  small one is in the facts, a large one may be in a store, unless it was given up when nothing needed it;
* what is kept or needed likewise, and rests on a result that is recomputed: that one may come out otherwise.

Every other task becomes data: its first output where something that runs again needs that, else no bytes.
Data has one output, so further outputs that are needed become data tasks in front of all the others, whose
numbers shift by as many. Kept results stay with the old job, which the new one names in ``retry_of``.

The items of fan-outs become ordinary tasks, and all tasks are then numbered in the order of their places.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import INDEX_MAX, NODE_ID_SIZE, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_DONE
from swarm.scheduler.jobs.task_graph import is_available, own_inputs
from swarm.scheduler.jobs.task_pages import DATA, KEPT, selector
from swarm.scheduler.jobs.task_states import DONE, FAILED, Task
from swarm.scheduler.leader.status.paging import Cursor
from swarm.scheduler.records.core import JobRecords
from swarm.wire.codec import pack
from swarm.wire.facts import Completion, Output, digest_of
from swarm.wire.failed_inputs import digest_of_failure
from swarm.wire.fan_outs import FAN_OUTS, places_in
from swarm.wire.job_part import (
    COMMANDS,
    KEY_PARTS,
    STEPS,
    JobPart,
    TaskOptions,
    TaskSpec,
    data_payload,
    has_record,
    options_untrusted,
)
from swarm.wire.messages import (
    ENCODING_ITEMS,
    ENCODING_MEMBER,
    ENCODING_RAW,
    ENCODING_STEP,
    KIND_DATA,
    KIND_FOREIGN,
    KIND_GROUP,
    KIND_PROGRAM,
)
from swarm.wire.snapshots import PAYLOAD_KEY
from swarm.wire.stacks import as_rest, is_freed

TASKS_MAX: Final = 5_000
BYTES_MAX: Final = 4 * 1024 * 1024
"""Of tasks in one answer, about; it ends behind the task that reaches one of both."""

_NOTHING: Final = data_payload(Output(digest_of(b""), 0, ENCODING_RAW, b""))
_RESULTS: Final = selector([DONE], KEPT, DATA)
_FINISHED: Final = selector([DONE], excluded=DATA)
_RUNS: Final = 1
_NEEDED: Final = 2
_STALE: Final = 4


@final
class _Plan:
    """Which tasks run again, found from the last task to the first, a slice at a time.

    Attributes:
        left: how many tasks have not been looked at.
        order, ranks: the tasks by their places, and if there are items, the position of each in that.
        revisits: tasks to look at once more, because their marks have changed.
        marks: for each task, _RUNS, _NEEDED if something that runs again needs its first output, and _STALE
            if it rests on a recomputed result.
        further: the other (task, output) that are needed; in the end those of tasks that do not run.
        runs: how many tasks do.
        forced: a task that runs in any case, -1 for none.
        lost: the name of an argument that is needed and lost, "" for none.
    """

    def __init__(self, job: Job) -> None:
        self.left = job.counters.tasks
        self.marks: Final = bytearray(job.counters.tasks)
        places = places_in(job.fan_outs.places(job.counters.tasks)) if job.fan_outs.lists else {}
        self.order: Final = list(places) or range(job.counters.tasks)
        self.ranks: Final = {index: rank for rank, index in enumerate(places)}
        self.revisits: Final[list[int]] = []
        self.further: dict[tuple[int, int], bool] = {}
        self.runs, self.lost = 0, ""
        self.forced = -1

    def is_made(self) -> bool:
        """Return whether no task is left to look at."""
        return not self.left and not self.revisits

    def advance(self, job: Job, records: JobRecords, count: int) -> None:
        """Look at so many more tasks."""
        while count > 0 and not self.is_made():
            count, mark = count - 1, job.tasks.mark()
            if self.revisits:
                self._look_at(job, job.tasks[self.revisits.pop()], records)
            else:
                self.left -= 1
                if self.left in job.tasks:
                    self._look_at(job, job.tasks[self.left], records)
            job.tasks.repack(mark)
            if self.is_made():
                self.further = {one: True for one in sorted(self.further) if not self.marks[one[0]] & _RUNS}

    def _look_at(self, job: Job, task: Task, records: JobRecords) -> None:
        if _is_left_out(job, task.index):
            return
        task = _as_submitted(job, task)
        spec, marks = task.spec, self.marks[task.index]
        is_open = task.state != DONE or task.index == self.forced
        is_new = not marks & _RUNS and (is_open or self._is_lost(job, task, records))
        # What has tolerated a failure is stale too.
        if task.state in (DONE, FAILED) and (marks & _STALE or (is_new and not task.is_data)):
            for index in task.dependents:
                if not self.marks[index] & _STALE:
                    self.marks[index] |= _STALE
                    self.revisits.append(index)
        if not is_new:
            return
        self.marks[task.index] |= _RUNS
        self.runs += 0 if task.is_data else 1
        self.lost = spec.name if spec.kind == KIND_DATA or _has_items(job, task.index) else self.lost
        if spec.function >= 0:
            self._need(spec.function, 0)
        inputs = own_inputs(task) + job.layers.of_ended(job.tasks, task)
        for position in range(0, len(inputs), 2):
            self._need(inputs[position], inputs[position + 1])

    def _need(self, index: int, number: int) -> None:
        if index >= self.left and not self.is_needed(index, number) and not self.marks[index] & _RUNS:
            self.revisits.append(index)
        if number:
            self.further[(index, number)] = True
        else:
            self.marks[index] |= _NEEDED

    def is_needed(self, index: int, number: int) -> bool:
        """Return whether something that runs again needs an output."""
        return (index, number) in self.further if number else self.marks[index] & _NEEDED != 0

    def _is_lost(self, job: Job, task: Task, records: JobRecords) -> bool:
        for number in range(task.output_count()):
            is_needed = self.is_needed(task.index, number)
            is_wanted = is_needed or (task.is_kept and task.spec.kind != KIND_DATA)
            is_void = task.index in job.groups.by_task or self.marks[task.index] & _STALE != 0
            find = available_input if is_needed else available_output
            if is_wanted and (is_void or find(job, task, number, records) is None):
                return True
            if is_needed and number and not _is_plain(task, number):
                return True
        return False


def _is_expanded(job: Job, template: int) -> bool:
    items = job.fan_outs.lists.get(job.fan_outs.roots[template])
    return items is not None and items.is_made() and items.made > 0


def _has_items(job: Job, index: int) -> bool:
    """Return whether a task is the split of items that are ordinary tasks now, and would not follow it."""
    templates = job.fan_outs.templates
    return any(
        [templates[root].inputs[0] == index and _is_expanded(job, root) for root in job.fan_outs.lists]
    )


def _is_left_out(job: Job, index: int) -> bool:
    """Return whether a task is a column whose items all exist, or an item of another column."""
    column = job.fan_outs.template_of(index)
    return column in job.fan_outs.joins and _is_expanded(job, column) == (column == index)


def _as_submitted(job: Job, task: Task) -> Task:
    """Return a task, but a template in place of its group if the new job has to find its items."""
    spec = job.fan_outs.templates.get(task.index)
    if spec is None or _is_expanded(job, task.index):
        return task
    template = Task(task.index, spec, task.state)
    template.is_data = spec.kind == KIND_FOREIGN
    template.dependents = task.dependents
    return template


def _is_plain(task: Task, number: int) -> bool:
    """Return whether an output is of use without the other ones, unlike a table."""
    return task.outputs is None or task.outputs[number].encoding != ENCODING_ITEMS


def again(
    job: Job,
    records: JobRecords,
    cursor: Cursor,
    first: int,
    reruns_script: bool = False,
) -> object:
    """Return some tasks of a new job that does what an ended one did not, or why there is nothing to do.

    Args:
        job: the ended one.
        records: know the small outputs that were released.
        cursor: pages without rows are returned until the plan is made.
        first: number of the first task of the new job that is wanted.
        reruns_script: the last task runs again although it is done: a graph of that script has failed.

    Returns:
        ``job``, ``name``, ``on_error``, ``priority`` and ``keep_s`` of the old job; in ``total`` how many
        tasks it has that are not data; ``again``, how many of those run again; ``tasks``, the length of the
        new job; ``shift``; ``part``, the tasks from `first` on as a job part; ``bring``, the numbers of those
        whose bytes the client has to bring, and in ``sources`` their [task, output] in the old job.
    """
    refusal = _refusal(job)
    if refusal:
        return refusal
    plan = _plan_of(job, cursor.is_new and not first)
    plan.forced = job.counters.tasks - 1 if reruns_script else -1
    plan.advance(job, records, job.slice_tasks if cursor.is_paged else INDEX_MAX)
    if not plan.is_made():
        cursor.has_more = True
        return cursor.finish([], "sources")
    if not plan.runs and job.end.verdict == VERDICT_DONE and not job.counters.failed:
        return f"job {short(job.job)} is done: there is nothing to run again"
    if plan.lost:
        return _lost_input(job, plan.lost)
    further = list(plan.further)
    places = {source: place for place, source in enumerate(further)}
    specs: list[TaskSpec] = []
    bring: list[int] = []
    sources: list[object] = []
    size, mark = 0, job.tasks.mark()
    for place in range(first, len(further) + len(job.tasks)):
        source = further[place] if place < len(further) else (plan.order[place - len(further)], 0)
        task = job.tasks[source[0]]
        if plan.marks[task.index] & _RUNS:
            specs.append(_shifted(job, _as_submitted(job, task), places, plan))
        else:
            output = available_input(job, task, source[1], records) if plan.is_needed(*source) else None
            payload = _NOTHING if output is None else data_payload(output)
            specs.append(TaskSpec(KIND_DATA, task.spec.name, -1, payload, [], 1, task.spec.options, False))
            if output is not None and output.data is None:
                bring.append(place)
                sources.append([source[0], source[1]])
        size += len(specs[-1].payload)
        if len(specs) >= TASKS_MAX or size >= BYTES_MAX:
            break
    job.tasks.repack(mark)
    return {
        "job": job.job,
        "name": job.meta.name,
        "on_error": "fail" if job.fails_whole else "continue",
        "priority": job.meta.priority,
        **{
            key: job.meta.raw.get(key)
            for key in [
                "keep_s",
                "origins",
                "allows_missing",
                "in_order",
                "has_workspace",
                STEPS,
                COMMANDS,
                PAYLOAD_KEY,
                FAN_OUTS,
            ]
        },
        "total": job.counts()[0],
        "again": plan.runs,
        "tasks": len(further) + len(job.tasks),
        "shift": len(further),
        "part": JobPart(first, {}, specs).to_wire(),
        "bring": bring,
        "sources": sources,
    }


def _plan_of(job: Job, is_first_page: bool) -> _Plan:
    plan = job.retry.plan
    if isinstance(plan, _Plan) and not (is_first_page and plan.is_made()):
        return plan
    made = job.retry.plan = _Plan(job)
    return made


def finished_tasks(
    job: Job, records: JobRecords, first: object, of_graph: bool, is_brief: bool
) -> dict[str, object]:
    """Return a page of the tasks with results, from task `first` on, for `swarm retry --update`.

    ``records`` has [task, whether a result is lost, the output with its record or -1, that record if it is
    small, payload, environment, inputs]; payload and inputs only of programs. ``next`` is the next page.
    With `of_graph` it has all finished tasks with their inputs, followed by their key, name and outputs.
    If it `is_brief`, None stands for the environment of the row before.
    """
    environment: bytes | None = None
    rows: list[object] = []
    answer: dict[str, object] = {"records": rows, KEY_PARTS: job.meta.raw.get(KEY_PARTS, {})}
    size = 0
    start = max(first, 0) if isinstance(first, int) else 0
    for task in job.tasks.read(
        job.tasks.find(_FINISHED if of_graph else _RESULTS, start, job.slice_tasks + 1)
    ):
        index = task.index
        if len(rows) >= job.slice_tasks or size >= BYTES_MAX:
            answer["next"] = index
            break
        spec, outputs = task.spec, task.outputs or []
        available = [available_output(job, task, number, records) for number in range(len(outputs))]
        is_lost = any([output is None for output in available])
        number = len(outputs) - 1 if has_record(spec) else -1
        row: list[object] = [
            index,
            is_lost,
            number,
            outputs[number].data if number >= 0 else None,
            b"",
            None if is_brief and spec.options.environment == environment else spec.options.environment,
            [],
        ]
        environment = spec.options.environment
        if of_graph:
            facts = records.facts_of(job.job).of_task(index) if is_lost else []
            made = [(available[at] or with_data(one, at, facts)).to_wire() for at, one in enumerate(outputs)]
            row[6] = _inputs_of(job, task)
            row.extend([job.keys.of(index), spec.name, made])
        elif spec.kind == KIND_PROGRAM and not job.meta.has_steps:
            row[4], row[6] = spec.payload, _inputs_of(job, task)
            if number < 0 and outputs:
                row[3] = outputs[0].record  # a brief one
        rows.append(row)
        size += len(pack(row))
    return answer


def _inputs_of(job: Job, task: Task) -> list[object]:
    """Return the objects that a task has got, with bytes only where those say what is in a pack."""
    found: list[object] = []
    inputs = own_inputs(task)
    for position in range(0, len(inputs), 2):
        source, number = job.tasks.get(inputs[position]), inputs[position + 1]
        outputs = [] if source is None else source.outputs or []
        if number < len(outputs):
            one = outputs[number]
        else:
            one = Output(digest_of_failure(job.job, inputs[position]), 0, ENCODING_RAW, None)
        data = one.data if one.encoding == ENCODING_MEMBER else None
        found.append(Output(one.digest, one.size, one.encoding, data).to_wire())
    return found


def _lost_input(job: Job, name: str) -> str:
    what = "one of its inputs" if name == "data" else f"its input {name!r}"
    cure = "start the nodes that are off and retry, or submit it again"
    return f"job {short(job.job)} cannot be run again: no running node has {what}; {cure}"


def _refusal(job: Job) -> str:
    """Return why a job cannot be run again, "" when it can."""
    name = short(job.job)
    if not job.end.verdict:
        return f"job {name} has not ended; wait for it, or `swarm cancel {name}`"
    if job.meta.is_process:
        return f"job {name} is an actor or a process; start it again from your program"
    if job.meta.is_session:
        return f"job {name} is what a script submitted task by task; run the script again"
    if not job.parts.has_all():
        return f"job {name} never came whole; submit it anew"
    return ""


def with_data(output: Output, number: int, facts: list[Completion]) -> Output:
    """Return an output with its bytes, if one of the completions of its task carries them."""
    for completion in facts:
        for made in (completion.outputs or [])[number : number + 1]:
            if made.data is not None and made.digest == output.digest:
                # It may be of another attempt, which had other programs.
                return Output(
                    made.digest, made.size, made.encoding, made.data, output.unstarted, output.record
                )
    return output


def available_output(job: Job, task: Task, number: int, records: JobRecords) -> Output | None:
    """Return an output of a task that is done, None when nobody has it any more."""
    if task.outputs is None or (job.retry.has_lost_segments and not task.is_data):
        return None
    output = task.outputs[number]
    if output.data is None:
        output = with_data(output, number, records.facts_of(job.job).of_task(task.index))
    return output if output.data is not None or (not task.is_released and is_available(task)) else None


def available_input(job: Job, task: Task, number: int, records: JobRecords) -> Output | None:
    """Return an `available_output` as a task gets it: a freed layer is gone, and its rest is a layer."""
    output = available_output(job, task, number, records)
    if output is None or is_freed(output):
        return None
    return as_rest(output) if job.has_layers and output.encoding == ENCODING_STEP else output


def _shifted(job: Job, task: Task, places: dict[tuple[int, int], int], plan: _Plan) -> TaskSpec:
    """Return a task with the numbers of the new job, which begins with the outputs in `places`."""

    def moved(index: int) -> int:
        return plan.ranks.get(index, index) + len(places)

    spec = task.spec
    own = own_inputs(task)
    inputs: list[int] = []
    for position in range(0, len(own), 2):
        source = (own[position], own[position + 1])
        inputs.extend([places[source], 0] if source in places else [moved(source[0]), source[1]])
    layers = job.layers.of_ended(job.tasks, task)
    for position in range(0, len(layers), 2):
        source = (layers[position], layers[position + 1])
        if source in places:  # else its task runs again, and the leader passes the new one on
            inputs.extend([places[source], 0])
    function = moved(spec.function) if spec.function >= 0 else -1
    count, options = spec.output_count, spec.options
    if spec.kind == KIND_GROUP and options.tolerated:  # a join
        options = TaskOptions(tags=options.tags, tolerated=tuple(range(len(own) // 2)))
    if options.pin:  # the node may have restarted since
        options = options_untrusted([*options.to_wire()[:-1], options.pin[:NODE_ID_SIZE]])
    return TaskSpec(
        spec.kind,
        spec.name,
        function,
        spec.payload,
        inputs,
        count,
        options,
        spec.is_kept,
        spec.hints,
        spec.signature,
    )
