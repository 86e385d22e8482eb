"""A session that this client submits to.

The mesh keeps a task's outputs while its future is held. Each future is held until its task has finished, so
that the client hears the report, and after that only while an output is kept.

A task that reads a stream does not depend on its producer in the mesh. It is held back here until the first
chunk was heard, so that readers cannot take up all room while their producers wait.
"""

from __future__ import annotations

import contextlib
import functools
import json
import math
import re
import threading
import time
from collections import Counter, deque
from typing import TYPE_CHECKING, Any, Final, final

import swarm
from swarm.adapter import on_first_item, task_of
from swarm.compat.rain.cluster.event_log import EventLog
from swarm.compat.rain.executor.runner import EXECUTOR_TAG, run_task
from swarm.compat.rain.model.errors import RainException, TaskFailure
from swarm.compat.rain.sessions.run import DataObject, End, Run, Task
from swarm.errors import AttemptsExhausted, ConfigError, SwarmError, TaskFailed

if TYPE_CHECKING:
    from swarm import Future, Mesh

IN_FLIGHT_MAX: Final = 4000
"""Unfinished tasks that the mesh has at once. Each costs the client 5 kB, so later ones wait in order."""
NOT_SENT: Final = -1
_LIVE: Final = (b"", None, 0)
"""The source of an input that is read as a stream while it is made."""
EVENT_ITEMS_MAX: Final = 1000
ACCEPT_TIMEOUT_S: Final = 10.0
MANIFEST: Final = "rain manifest"
"""The name of the task whose result describes one submission of a detached session."""


def job_suffix(session_id: int) -> str:
    """Return how the name of a session's job ends."""
    return f" (Rain session {session_id})"


def session_of_job(name: str) -> int | None:
    """Return the session that a job's name tells, None for a job that is no Rain session."""
    found = re.search(r" \(Rain session (\d+)\)$", name)
    return int(found[1]) if found else None


@final
class OwnRun(Run):
    """See the module's text."""

    def __init__(self, mesh: Mesh, session_id: int, log: EventLog, name: str, detached: bool) -> None:
        self._job = mesh.open_job(name[:100] + job_suffix(session_id), fail_fast=True, detached=detached)
        super().__init__(mesh, self._job.id, session_id, log)
        self._is_detached = detached
        self._has_submitted = False
        self._node_tags: set[str] = set()
        self._sending = threading.RLock()
        self._unsent: deque[Task] = deque()
        self._held: dict[Task, list[Task]] = {}  # unsent ones, by the task that has to be sent or begin first
        self._unsent_count = 0
        self._silent: set[Task] = set()  # producers of streams that have told nothing yet
        self._begun: set[Task] = set()  # and those that have, and are not finished
        self._uses: Counter[DataObject] = Counter()  # by the tasks that are not sent
        self._futures: dict[object, Future[Any]] = {}
        """Of kept objects: that of its producer, or of the constant itself."""

    def submit(self, tasks: list[Task], dataobjs: list[DataObject]) -> None:
        self._node_tags |= self._executor_tags(tasks)
        try:  # before anything is sent
            for task in tasks:
                specs = [task.spec, *[item.spec for item in [*task.inputs, *task.outputs]]]
                json.dumps([task.spec.config, *[spec.user for spec in specs]])
                task_of(run_task, (), {}, _options(task, self._node_tags))
        except (TypeError, ValueError, ConfigError) as error:
            raise RainException(f"a task cannot be submitted: {error}") from error
        self._record_submit(tasks, dataobjs)
        self._has_submitted = True
        with self._sending, self._changed:
            for task in tasks:
                self.pending[task] = NOT_SENT
                for given in task.inputs:
                    given._consumers += 1
                    self._uses[given] += 1
            self._unsent.extend(tasks)
            self._unsent_count += len(tasks)
            if not self._is_detached:  # which has to send everything now
                producers = [task.inputs[place]._producer for task in tasks for place in task._streams]
                unsent = [producer for producer in producers if self.pending.get(producer) == NOT_SENT]
                self._silent.update([producer for producer in unsent if producer._is_generator])
        numbers = self._send()
        if self._is_detached and self._error is None:
            self._add_manifest(tasks, numbers, dataobjs)

    def read(self, dataobj: DataObject) -> bytes:
        return self._futures[dataobj][dataobj._position + 1].fetched()[0]

    def release(self, dataobj: DataObject) -> None:
        with self._sending:
            if dataobj not in self._uses:
                self._futures.pop(dataobj, None)

    def end(self, cancel: bool) -> None:
        self._job.close(cancel)
        if cancel and self._has_submitted:
            self._futures.clear()
            self._discard()

    def refresh(self) -> str:
        return self._job.reason

    def _send(self) -> list[int]:
        """Give the mesh the tasks that there is room for, and return their numbers."""
        numbers: list[int] = []
        room = math.inf if self._is_detached else IN_FLIGHT_MAX
        with self._sending, self._job.bunch():
            while self._unsent and self._error is None and self._in_flight() < room:
                task = self._unsent.popleft()
                if self._is_held(task):
                    continue
                try:
                    numbers.append(self._add(task))
                except (SwarmError, TypeError, ValueError) as error:
                    self._unsent.appendleft(task)
                    # When the job has ended, the callback of a task in flight may still say why.
                    if not (self._job.reason and self._in_flight()):
                        self._fail(str(error))
                    break
        return numbers

    def _in_flight(self) -> int:
        return len(self.pending) - self._unsent_count

    def _is_held(self, task: Task) -> bool:
        """Put a task aside if it has to wait for the beginning of a stream, or for one that does."""
        for place, given in enumerate(task.inputs if self._silent or self._held else ()):
            producer = given._producer
            is_silent = producer in self._silent and place in task._streams
            if is_silent or self.pending.get(producer) == NOT_SENT:
                self._held.setdefault(producer, []).append(task)
                return True
        return False

    def _on_heard(self, producer: Task) -> None:
        """Send the readers of a stream that has begun, or whose producer has finished."""
        with self._sending:
            self._begun.discard(producer)
            if producer._end is None:
                self._begun.add(producer)
            self._silent.discard(producer)
            self._unsent.extendleft(reversed(self._held.pop(producer, ())))
            self._send()

    def _add(self, task: Task) -> int:
        """Submit a task and return its number."""
        live = {
            place: self._shared_outputs(task.inputs[place])
            for place in task._streams
            if task.inputs[place]._producer in self._begun
        }
        sources = [_LIVE if place in live else self._source(given) for place, given in enumerate(task.inputs)]
        arguments = (_description(task), sources, live, task in self._silent)
        future = self._job.submit(task_of(run_task, arguments, {}, _options(task, self._node_tags)))
        for given in task.inputs:
            self._uses[given] -= 1
            if not self._uses[given]:
                del self._uses[given]
                if not given.is_kept():
                    self._futures.pop(given, None)
        for output in task.outputs:
            if output in self._uses or output.is_kept():
                self._futures[output] = future
        self.pending[task] = future.task
        self._unsent_count -= 1
        self._unsent.extendleft(reversed(self._held.pop(task, ())))
        if task in self._silent:
            on_first_item(future, functools.partial(self._on_heard, task))
        future.add_done_callback(functools.partial(self._on_done, task))
        return future.task

    def _shared_outputs(self, dataobj: DataObject) -> tuple[object, object]:
        future = self._futures[dataobj]
        return self._job.share(future), self._job.share(future[1])

    def _source(self, dataobj: DataObject) -> tuple[object, object, int]:
        """Return an input as `run_task` takes it."""
        if dataobj._producer is not None:
            future = self._futures[dataobj]
            return swarm.as_file(future[dataobj._position + 1], write=None), future, dataobj._position
        if dataobj not in self._futures:
            self._futures[dataobj] = self._job.put(dataobj._data)
        return swarm.as_file(self._futures[dataobj], write=None), None, 0

    def _on_done(self, task: Task, future: Future[Any]) -> None:
        if self._error is not None:
            return
        try:
            end = End(_shared(future.result()), *(future.ran or ("", 0.0)), time.time())
            self._record(task, end)
        except SwarmError as error:
            if isinstance(error.__cause__, TaskFailure):
                self._fail(error.__cause__.args[0], task, error.__cause__.args[1])
            else:
                lost = "Lost connection to executor\n" if isinstance(error, AttemptsExhausted) else ""
                self._fail(f"{lost}{error}", task if isinstance(error, TaskFailed) else None)
            return
        self._finish(task, end)
        if task._is_generator:
            self._on_heard(task)
        elif self._unsent and not self._is_detached and self._in_flight() <= IN_FLIGHT_MAX * 3 // 4:
            self._send()

    def _record_submit(self, tasks: list[Task], dataobjs: list[DataObject]) -> None:
        for first in range(0, max(len(tasks), len(dataobjs)) if self._log.is_on else 0, EVENT_ITEMS_MAX):
            specs = [task.spec._to_json() for task in tasks[first : first + EVENT_ITEMS_MAX]]
            for spec in specs:
                if spec["task_type"] == "py/":
                    del spec["config"]  # pickles
            objects = [item.spec._to_json() for item in dataobjs[first : first + EVENT_ITEMS_MAX]]
            self._log.add("ClientSubmit", self._session_id, tasks=specs, dataobjs=objects)

    def _record(self, task: Task, end: End) -> None:
        if self._log.is_on:
            info = self.info_of(end)._to_json()
            begun = {name: info[name] for name in ("governor", "start_time") if name in info}
            self._log.add(
                "TaskStarted", self._session_id, end.heard_at - end.duration_s, task=task.id, info=begun
            )
            self._log.add("TaskFinished", self._session_id, task=task.id, info=info)

    def _executor_tags(self, tasks: list[Task]) -> set[str]:
        """Return the tags of the nodes, if any task is for an external executor."""
        if all([task.task_type.startswith(("py/", "buildin/")) for task in tasks]):
            return set()
        return {tag for node in self._mesh.nodes() if node["state"] == "alive" for tag in node["tags"] or ()}

    def _add_manifest(self, tasks: list[Task], numbers: list[int], dataobjs: list[DataObject]) -> None:
        """Leave in the mesh what `Client.attach_session` needs."""
        manifest = {
            "tasks": [(task.spec._to_json(), number) for task, number in zip(tasks, numbers, strict=True)],
            "objects": [(item.spec._to_json(), item.is_kept()) for item in dataobjs],
        }
        future = self._job.submit(swarm.task(bytes, json.dumps(manifest).encode(), name=MANIFEST, cpus=0))
        self._futures[future] = future
        with contextlib.suppress(TimeoutError):  # then the mesh has the tasks, whatever happens to the client
            future.result(ACCEPT_TIMEOUT_S)


@functools.lru_cache(maxsize=64)
def _shared(report: bytes) -> bytes:
    return report


def _description(task: Task) -> str:
    inputs, outputs = [[item.spec._to_json() for item in side] for side in (task.inputs, task.outputs)]
    return json.dumps([task.spec._to_json(), inputs, outputs], separators=(",", ":"))


def _options(task: Task, node_tags: set[str]) -> dict[str, Any]:
    """Return the options of the swarm task. Its name is what the scheduler estimates durations by."""
    units = dict(task.spec.resources)
    tags = units.pop("tags", ())
    tags = [tags] if isinstance(tags, str) else list(tags)
    executor = EXECUTOR_TAG + task.task_type.partition("/")[0]
    is_program = task.task_type == "buildin/run"
    return {
        "name": task.name or (" ".join(task.spec.config["args"])[:40] if is_program else task.task_type),
        "outputs": len(task.outputs) + 1,
        "cpus": units.pop("cpus", 1),
        "memory": units.pop("memory", 0),
        "tags": [*tags, executor] if executor in node_tags else tags or (),  # else it fails wherever it runs
        "python": task._python,
        "resources": units or (),
    }
