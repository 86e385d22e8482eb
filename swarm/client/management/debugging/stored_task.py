"""Finds a task of a job, and fetches its function and inputs."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.management.queries import Ask, Say, asker, job_details, locate_task, started_jobs, with_work
from swarm.core.errors import SwarmError
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.trees.walk import listed
from swarm.wire.facts import Output, outputs_untrusted
from swarm.wire.messages import KIND_PROGRAM, KIND_PYTHON
from swarm.wire.ranges import MARK
from swarm.wire.slices import slices_untrusted

if TYPE_CHECKING:
    from swarm.client.management.session import Session

ANNOUNCED_BYTES: Final = 50_000_000
"""From this size on, the user is told what takes time."""


class StoredTask(NamedTuple):
    """A task as it was submitted, with all that it was given.

    Attributes:
        row: as `swarm job` lists it.
        function: None for a command.
        inputs: followed by those of its environment, and its layers.
        step_records: of a step that has failed.
    """

    row: dict[str, Any]
    function: TaskInput | None
    payload: bytes
    environment: bytes
    inputs: list[TaskInput]
    step_records: bytes


class _Source(NamedTuple):
    """A row of `swarm.scheduler.leader.answers.task_inputs`."""

    task: int
    output: int
    slice_number: int
    name: str
    state: str
    is_stored: bool
    made: Output | None


def fetch_task(mesh: Session, job: str, name: str | None, store: Path, say: Say) -> StoredTask:
    """Fetch a task, by default the first that has failed; large inputs are written into `store`.

    Raises:
        SwarmError: there is no such task, it is neither a function nor a command, or an input is not stored.
    """
    ask = asker(mesh)
    job, row = _first_failed(ask, job) if name is None else locate_task(ask, job, name, say)
    answer = ask("again", {"job": job, "task": row["task"], "records": True})
    if answer["kind"] not in (KIND_PYTHON, KIND_PROGRAM) or answer["payload"].startswith(MARK):
        raise SwarmError(
            f"{row['name']!r} is no single function or command; for a script, use `python -m pdb SCRIPT`"
        )
    sources = _sources_in(answer)
    size = sum([source.made.size for source in sources if source.made])
    if size >= ANNOUNCED_BYTES:
        say(f"fetching {size / 1e6:,.0f} MB of inputs")
    fetched = [_fetched(mesh, answer["job"], source, store) for source in sources]
    if gone := [source for source, given in zip(sources, fetched, strict=True) if given is None]:
        raise SwarmError(f"task {row['name']!r} cannot run here: {_why_gone(ask, job, gone)}")
    inputs = list(filter(None, fetched))
    function = inputs.pop() if answer["kind"] == KIND_PYTHON else None
    return StoredTask(row, function, answer["payload"], answer["environment"], inputs, answer["step_records"])


def _first_failed(ask: Ask, job: str) -> tuple[str, dict[str, Any]]:
    """Return a task that has failed by itself, and its job; a script's own failure comes last."""
    details = with_work(ask, job_details(ask, job))
    for candidate in [*reversed(started_jobs(details)), job]:
        for row in job_details(ask, candidate)["tasks_detail"]:
            if row["state"] == "failed" and row["node"]:
                return candidate, row
    raise SwarmError(f"no task of job {job} has failed; name one, as `swarm job {job}` lists them")


def _sources_in(answer: dict[str, Any]) -> list[_Source]:
    return [
        _Source._make([*fields, stored and outputs_untrusted([stored])[0]])
        for *fields, stored in answer["inputs"]
    ]


def _why_gone(ask: Ask, job: str, gone: list[_Source]) -> str:
    for source in gone:
        if source.state == "failed":
            return f"its input {source.name!r} has failed; `swarm debug {job}` takes the first failure"
        if source.state != "done":
            return f"its input {source.name!r} is {source.state}; wait for it, or retry the job"
    needed = {source.task: source.name for source in gone}
    waiting = list(needed)
    for task in waiting:
        if not needed[task]:
            return "a large argument or the job's files are no longer stored; submit the job again"
        for source in _sources_in(ask("again", {"job": job, "task": task})):
            if not source.is_stored and source.task not in needed:
                needed[source.task] = source.name
                waiting.append(source.task)
    names = list(dict.fromkeys([source.name for source in gone]))
    tasks = listed([needed[task] for task in sorted(needed)])
    return (
        f"the result of {listed(names)} is no longer stored, and running {tasks} would rebuild it; "
        f"run the graph with keep={names[:8]}"
    )


def _fetched(mesh: Session, job: bytes, source: _Source, store: Path) -> TaskInput | None:
    if source.made is None:
        return None
    digest = source.made.digest
    encoding = source.made.encoding
    data = source.made.data
    if data is None:
        try:
            data = mesh.fetch_output(job, source.task, source.output)[0]
        except Refused as error:
            if error.code == CODE_NO_MESH:  # it may come back
                raise
            return None
    if source.slice_number >= 0:
        data, encoding = slices_untrusted(data)[source.slice_number]
    elif source.made.data is None:
        (store / digest.hex()).write_bytes(data)
        return TaskInput([digest, encoding, None, digest.hex()], store)
    return TaskInput([digest, encoding, data, None], store)
