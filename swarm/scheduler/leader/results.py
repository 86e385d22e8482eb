"""The results of a job as clients are told them, and the standard output that programs kept as a result."""

from __future__ import annotations

from typing import Final

from swarm.core.errors import DecodeError
from swarm.core.ids import NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import DONE, Task
from swarm.scheduler.leader.subscriptions import completion_of
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import data_bytes, without_data
from swarm.wire.job_part import TaskSpec
from swarm.wire.messages import KIND_PROGRAM, KIND_SCRIPT

ANSWER_BYTES_MAX: Final = 4 * 1024 * 1024
"""Of small results in one answer; the client asks for the others one by one, or for the next page."""
ROW_BYTES: Final = 128
"""Of a row without its name and data, about."""

ROLE_VALUE: Final = "value"
ROLE_STDOUT: Final = "stdout"
ROLE_FILE: Final = "file"
ROLE_CREATED: Final = "created"
"""What an output is: a return value, standard output, a declared file or directory, or all new files."""


def results_of(job: Job, first: object = None, bytes_max: int = ANSWER_BYTES_MAX) -> dict[str, object]:
    """Return the answer to "results": a row for each kept output.

    Args:
        job: which.
        first: the task to begin with. The answer then is a page of about `bytes_max`, and ``next`` is where
            the following one begins. With None it has all rows, and small outputs up to `bytes_max`.
        bytes_max: see `first`.
    """
    rows: list[object] = []
    answer: dict[str, object] = {"state": job.state(), "job": job.job, "results": rows}
    if job.retry_of:
        answer["retry_of"], answer["shift"] = job.retry_of, job.shift
    inline_bytes, page_bytes = 0, 0
    for task in job.tasks.unpacked():
        if isinstance(first, int) and task.index < first:
            continue
        if task.state != DONE or not task.is_kept or task.outputs is None or task.is_data:
            continue
        if isinstance(first, int) and page_bytes + inline_bytes >= bytes_max:
            answer["next"] = task.index
            break
        roles = output_roles(task.spec)
        for number, output in enumerate(task.outputs):
            data = output.data if inline_bytes + output.size <= bytes_max else None
            role, path = roles.get(number, (ROLE_VALUE, ""))
            inline_bytes += 0 if data is None else len(data)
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
    return answer


def outcomes_of(job: Job, args: dict[str, object]) -> dict[str, object]:
    """Return the answer to "outcomes": [number or name, completion] of the tasks asked for that have ended.

    Args:
        job: which.
        args: ``tasks`` by number, and ``names`` of tasks that have at least the number ``first``.
    """
    numbers, names, first = args.get("tasks"), args.get("names"), args.get("first")
    asked: list[tuple[object, Task]] = []
    for number in numbers if isinstance(numbers, list) else []:
        if isinstance(number, int) and number in job.tasks:
            asked.append((number, job.tasks[number]))
    if isinstance(names, list) and names and isinstance(first, int):
        wanted = {name: True for name in names if isinstance(name, str)}
        for task in reversed(job.tasks.unpacked()) if first < job.task_count else []:
            if task.index < first:
                break
            if task.spec.name in wanted:
                asked.append((task.spec.name, task))
    rows: list[object] = []
    room = ANSWER_BYTES_MAX
    for which, task in asked:
        completion = completion_of(task)
        if completion is not None:
            rows.append([which, completion.to_wire() if room > 0 else without_data(completion).to_wire()])
            room -= data_bytes(completion)
    return {"outcomes": rows, "count": job.task_count, "has_ended": job.verdict != ""}


def calls_of(job: Job, names: dict[NodeId, str]) -> list[object]:
    """Return the answer to "calls": [node, whether it runs, payload] of tasks that run or keep outputs."""
    rows: list[object] = []
    room = ANSWER_BYTES_MAX
    for task in job.tasks.unpacked():
        is_held = task.state == DONE and not task.is_released
        is_running = len(task.running) > 0 and not task.waiting_count  # not merely given ahead
        if not task.is_data and task.spec.payload and (is_held or is_running):
            node = next(iter(task.running.values()), task.ran_on)
            room -= len(task.spec.payload)
            if room > 0 or (task.running and room > -ANSWER_BYTES_MAX):
                rows.append([names.get(node, ""), not is_held, task.spec.payload])
    return rows


def captured_stdout(job: Job, only: object) -> list[object]:
    """Return log rows with the standard output of finished programs, which is a result and so in no log.

    Args:
        job: which.
        only: the index of one task, None for all.

    Returns:
        Rows as of "logs", with ``size``; ``data`` is None where the output is too large for the answer.
    """
    rows: list[object] = []
    room = ANSWER_BYTES_MAX
    for task in job.tasks.unpacked():
        outputs = task.outputs
        if task.state != DONE or outputs is None or (only is not None and task.index != only):
            continue
        for number, told in output_roles(task.spec).items():
            if told[0] == ROLE_STDOUT and 0 <= number < len(outputs) and outputs[number].size:
                data = outputs[number].data if outputs[number].size <= room else None
                room -= 0 if data is None else len(data)
                row: dict[str, object] = {"task": task.index, "attempt": max(task.attempts, 1), "stream": 1}
                row["offset"], row["data"], row["node"] = 0, data, task.ran_on
                row["size"] = outputs[number].size
                rows.append(row)
    return rows


def output_roles(spec: TaskSpec) -> dict[int, tuple[str, str]]:
    """Return (role, path) by output, from the payload that `swarm.exec.runtime.programs` describes."""
    roles: dict[int, tuple[str, str]] = {}
    if spec.kind not in (KIND_PROGRAM, KIND_SCRIPT):
        return roles
    try:
        order = unpack_untrusted(spec.payload)
    except DecodeError:
        return roles
    if not isinstance(order, dict):
        return roles
    for role in (ROLE_STDOUT, ROLE_CREATED):
        number: object = order.get(role)
        if isinstance(number, int):
            roles[number] = (role, "")
    files: object = order.get("outputs")
    if isinstance(files, dict):
        for path, index in files.items():
            if isinstance(path, str) and isinstance(index, int):
                roles[index] = (ROLE_FILE, path)
    return roles
