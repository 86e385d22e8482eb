"""The results of a job as clients are told them, and the standard output that programs kept as a result."""

from __future__ import annotations

from typing import Final

from swarm.core.errors import DecodeError
from swarm.core.ids import NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_pages import DATA, KEPT, PROGRAM, RELEASED, selector
from swarm.scheduler.jobs.task_states import ASSIGNED, DONE, FAILED, Task
from swarm.scheduler.leader.status.paging import Cursor
from swarm.scheduler.leader.status.subscriptions import completion_of
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import Completion, Output, data_bytes, without_data
from swarm.wire.job_part import TaskSpec, without_record
from swarm.wire.messages import KIND_PROGRAM, KIND_SCRIPT
from swarm.wire.stacks import as_rest, is_freed

ANSWER_BYTES_MAX: Final = 4 * 1024 * 1024
"""Of small results in one answer; the client asks for the others one by one, or for the next page."""
ROW_BYTES: Final = 128
"""Of a row without its name and data, about."""
ARGUMENTS_COUNT_MAX: Final = 200
ARGUMENTS_BYTES_MAX: Final = 4096

ROLE_VALUE: Final = "value"
ROLE_STDOUT: Final = "stdout"
ROLE_FILE: Final = "file"
ROLE_CREATED: Final = "created"
"""What an output is: a return value, standard output, a declared file or directory, or all new files."""
ROLE_SIZE: Final = "size"
"""How much a streamed command has printed. That is no result: answers have it under ``printed``."""

_RESULTS: Final = selector([DONE], KEPT, DATA)
_CALLS: Final = selector([ASSIGNED, DONE], excluded=DATA | RELEASED)
_PROGRAMS: Final = selector([DONE], PROGRAM)
_ENDED: Final = selector([DONE, FAILED])


def results_of(
    job: Job, cursor: Cursor, first: object = None, bytes_max: int = ANSWER_BYTES_MAX, only: object = None
) -> dict[str, object]:
    """Return the answer to "results": a row for each kept output.

    Args:
        job, cursor: which, and which page of the answer.
        first: the task to begin with. The answer then is a page of about `bytes_max`, and ``next`` is where
            the following one begins. With None it has all rows, and small outputs up to `bytes_max`.
        bytes_max: see `first`.
        only: the index of the one task that is wanted, kept or not.
    """
    rows: list[object] = []
    answer: dict[str, object] = {**_about(job), "results": rows}
    printed: list[object] = []
    page_bytes, unstarted = 0, list[object]()
    if isinstance(first, int):
        cursor.first = first
    indexes = [only] if isinstance(only, int) and only in job.tasks else cursor.select(job, _RESULTS)
    if isinstance(first, int) and cursor.has_more:  # the client asks for the pages itself
        answer["next"], cursor.has_more = cursor.first, False
    for task in job.tasks.read(indexes):
        if isinstance(first, int) and page_bytes + cursor.used_bytes >= bytes_max:
            answer["next"] = task.index
            break
        if task.outputs:
            for program in task.outputs[0].unstarted:
                unstarted.append([task.index, program])
                answer["unstarted"] = unstarted
                page_bytes += len(program)
        roles = output_roles(task.spec)
        for number, output in _told_outputs(job, task):
            data = output.data if cursor.used_bytes + output.size <= bytes_max else None
            role, path = roles.get(number, (ROLE_VALUE, ""))
            if role == ROLE_SIZE:
                printed.append([task.index, output.data])
                answer["printed"] = printed
                continue
            cursor.used_bytes += 0 if data is None else len(data)
            page_bytes += ROW_BYTES + len(task.spec.name) + len(path)
            rows.append(
                {
                    "task": task.index,
                    "output": number,
                    "name": task.spec.name,
                    "size": output.size,
                    "encoding": output.encoding,
                    "digest": output.digest,
                    "data": data,
                    "role": role,
                    "path": path,
                }
            )
    if job.fan_outs.templates and "next" not in answer:
        answer["places"] = job.fan_outs.places(job.counters.tasks)
    return answer


def _about(job: Job) -> dict[str, object]:
    """Return what an answer to "results" says besides its rows."""
    answer: dict[str, object] = {"state": job.end.state(), "job": job.job}
    if job.meta.retry_of:
        answer["retry_of"], answer["shift"] = job.meta.retry_of, job.meta.shift
        if isinstance(job.meta.raw.get("reused"), list):
            answer["reused"] = job.meta.raw["reused"]
    if isinstance(job.meta.raw.get("origins"), list):
        answer["origins"] = job.meta.raw["origins"]
    return answer


def _told_outputs(job: Job, task: Task) -> list[tuple[int, Output]]:
    """Return the results of a task with their numbers; the rest of a freed layer takes its place."""
    outputs = list(enumerate(without_record(task.spec, task.outputs or [])))
    if len(outputs) > 2 and is_freed(outputs[-2][1]) and job.layers.is_replaced(task.index):
        outputs[-2] = (outputs[-1][0], as_rest(outputs[-1][1]))
    return outputs


def outcomes_of(job: Job, cursor: Cursor, args: dict[str, object]) -> dict[str, object]:
    """Return the answer to "outcomes": [number or name, completion] of the tasks asked for that have ended.

    Args:
        job, cursor: which, and which page of the answer.
        args: ``tasks`` by number, and ``names`` of tasks that have at least the number ``first``.
    """
    numbers, names, first = args.get("tasks"), args.get("names"), args.get("first")
    asked: list[tuple[object, Completion | None]] = []
    for number in numbers if isinstance(numbers, list) and cursor.is_new else []:
        if isinstance(number, int) and number in job.tasks:
            asked.append((number, completion_of(job.tasks[number])))
    if isinstance(names, list) and names and isinstance(first, int):
        wanted = {name: True for name in names if isinstance(name, str)}
        cursor.first = max(cursor.first, first)
        for task in job.tasks.read(cursor.select(job, _ENDED)[::-1]):
            if task.spec.name in wanted:
                asked.append((task.spec.name, completion_of(task)))
    rows: list[object] = []
    for which, completion in asked:
        if completion is not None:
            has_room = cursor.used_bytes < ANSWER_BYTES_MAX
            rows.append([which, (completion if has_room else without_data(completion)).to_wire()])
            cursor.used_bytes += data_bytes(completion)
    return {"outcomes": rows, "count": job.counters.tasks, "has_ended": job.end.verdict != ""}


def calls_of(job: Job, cursor: Cursor, names: dict[NodeId, str]) -> list[object]:
    """Return the answer to "calls": [node, whether it runs, payload] of tasks that run or keep outputs."""
    rows: list[object] = []
    for task in job.tasks.read(cursor.select(job, _CALLS)):
        is_held, payload = task.state == DONE, job.payload_of(task)
        if payload and (is_held or not task.waiting_count):  # not merely given ahead
            node = next(iter(task.running.values()), task.ran_on)
            cursor.used_bytes += len(payload)
            if cursor.used_bytes < ANSWER_BYTES_MAX * (2 if task.running else 1):
                rows.append([names.get(node, ""), not is_held, payload])
    return rows


def arguments_of(job: Job, wanted: object) -> list[object]:
    """Return [task, number, kind, payload if small, its size, names of inputs] of some tasks."""
    asked = wanted[:ARGUMENTS_COUNT_MAX] if isinstance(wanted, list) else []
    rows: list[object] = []
    for task in job.tasks.read([one for one in asked if isinstance(one, int) and one in job.tasks]):
        names: list[str] = []
        for index in task.spec.inputs[:16:2]:
            source = job.tasks.get(index)
            is_data = source is None or source.is_data or not source.spec.name
            names.append("" if source is None or is_data else f"{source.spec.name[:60]}#{source.number}")
        size = job.inputs.calls.sizes.get(task.index, len(task.spec.payload))
        payload = job.payload_of(task) if size <= ARGUMENTS_BYTES_MAX else b""
        rows.append([task.index, task.number, task.spec.kind, payload, size, names])
    return rows


def captured_stdout(job: Job, cursor: Cursor, only: object) -> list[object]:
    """Return log rows with the standard output of finished programs, which is a result and so in no log.

    Args:
        job, cursor: which, and which page of the answer.
        only: the index of one task, None for all.

    Returns:
        Rows as of "logs", with ``size``; ``data`` is None where the output is too large for the answer.
    """
    rows: list[object] = []
    indexes = [only] if isinstance(only, int) else cursor.select(job, _PROGRAMS)
    for task in job.tasks.read([index for index in indexes if index in job.tasks]):
        outputs = task.outputs or []
        for number, told in output_roles(task.spec).items():
            if told[0] == ROLE_STDOUT and 0 <= number < len(outputs) and outputs[number].size:
                fits = cursor.used_bytes + outputs[number].size <= ANSWER_BYTES_MAX
                data = outputs[number].data if fits else None
                cursor.used_bytes += 0 if data is None else len(data)
                row: dict[str, object] = {"task": task.index, "attempt": max(task.attempts, 1), "stream": 1}
                row["offset"], row["data"], row["node"] = 0, data, task.ran_on
                row["size"] = outputs[number].size
                rows.append(row)
    return rows


def order_of(spec: TaskSpec) -> dict[object, object]:
    """Return the fields in the payload of a program or script; none for other tasks and faulty payloads."""
    try:
        order = unpack_untrusted(spec.payload) if spec.kind in (KIND_PROGRAM, KIND_SCRIPT) else None
    except DecodeError:
        return {}
    return order if isinstance(order, dict) else {}


def output_roles(spec: TaskSpec) -> dict[int, tuple[str, str]]:
    """Return (role, path) by output, from the payload that `swarm.exec.runtime.programs` describes."""
    roles: dict[int, tuple[str, str]] = {}
    order = order_of(spec)
    for role in (ROLE_STDOUT, ROLE_CREATED, ROLE_SIZE):
        number: object = order.get(role)
        if isinstance(number, int):
            roles[number] = (role, "")
    files: object = order.get("outputs")
    if isinstance(files, dict):
        for path, index in files.items():
            if isinstance(path, str) and isinstance(index, int):
                roles[index] = (ROLE_FILE, path)
    return roles
