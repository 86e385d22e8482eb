"""Sessions: a graph is built in one, submitted, and freed with it."""

from __future__ import annotations

import contextlib
import graphlib
import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Self

from swarm.compat.rain.client import active
from swarm.compat.rain.client.active import get_active_session
from swarm.compat.rain.client.data import DataObject
from swarm.compat.rain.client.graph import Graph
from swarm.compat.rain.client.rpc import DataObjectState, TaskState
from swarm.compat.rain.client.task import Task
from swarm.compat.rain.model.attributes import ObjectSpec, TaskSpec
from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.errors import RainException
from swarm.compat.rain.model.ids import ID
from swarm.compat.rain.sessions.attached import AttachedRun
from swarm.compat.rain.sessions.run import Run, object_info
from swarm.compat.rain.sessions.serverless import ServerlessRun

__all__ = ["Session", "get_active_session"]

Item = Task | DataObject


class Session:
    """Made by `Client.new_session`. In its ``with`` block it is the active session; the end closes it.

    When a task fails, the others are stopped, and every method that needs the cluster raises the same
    `TaskException` from then on. ``Session(None, 1)`` has no server: a graph can be built in it, but not
    submitted.

    Attributes:
        session_id: unique in the cluster.
        active: False once it is closed.
        detached: it goes on when its client is gone.
        tasks, dataobjs: what has been submitted.
    """

    def __init__(
        self,
        client: object,
        session_id: int,
        run: Run | None = None,
        detached: bool = False,
        *,
        default: bool = False,
    ) -> None:
        self.client = client
        self.session_id = session_id
        self.active = True
        self.detached = detached
        self.tasks: list[Task] = []
        self.dataobjs: list[DataObject] = []
        self._run = run or ServerlessRun(session_id)
        self._numbers = itertools.count(10)
        self._tasks: list[Task] = []
        self._dataobjs: list[DataObject] = []
        self._functions: dict[Callable[..., Any], tuple[DataObject, str]] = {}
        if default:
            self.set_as_default()

    @property
    def task_count(self) -> int:
        """The number of tasks that have not been submitted."""
        return len(self._tasks)

    @property
    def dataobj_count(self) -> int:
        """The number of data objects that have not been submitted."""
        return len(self._dataobjs)

    def __enter__(self) -> Self:
        if not self.active:
            raise RainException("Session is closed")
        active.bound.append(self)
        return self

    def __exit__(self, kind: type[BaseException] | None, *_error: object) -> None:
        active.bound.pop()
        self._end(cancel=not self.detached)

    def __repr__(self) -> str:
        return f"<Session session_id={self.session_id}>"

    @contextlib.contextmanager
    def bind_only(self) -> Iterator[Self]:
        """Make it the active session for a ``with`` block, without closing it at the end."""
        self.__enter__()
        try:
            yield self
        finally:
            active.bound.pop()

    def set_as_default(self) -> None:
        """Make it the active session outside of ``with`` blocks, until it is closed."""
        active.default[:] = [self]

    def close(self) -> None:
        """Stop its tasks and free its data; harmless the second time."""
        if self.detached and not self.active:
            self._run.end(cancel=True)
        self._end(cancel=True)

    def keep_all(self) -> None:
        """Keep all data objects that have not been submitted."""
        for dataobj in self._dataobjs:
            dataobj.keep()

    def submit(self) -> None:
        """Send the tasks and data objects that were created since the last time.

        Raises:
            RainException: an input cannot be had, or a specification is invalid; nothing was sent.
        """
        self._run.check()
        for dataobj in self._dataobjs:
            if dataobj.is_kept():
                _check_has_source(dataobj)
        for task in self._tasks:
            for given in task.inputs:
                self._check_input(task, given)
        self._run.submit(_producers_first(self._tasks), self._dataobjs)
        self._take_as_submitted()

    def wait(self, items: Iterable[Item]) -> None:
        """Wait until all of some tasks and data objects are finished.

        Raises:
            TaskException: a task of the session has failed.
            RainException: one has not been submitted.
        """
        for item in _submitted(items):
            _run_of(item).wait_until(lambda item=item: _is_finished(item))  # type: ignore[misc]  # a default
            _mark_finished(item)

    def wait_some(self, items: Iterable[Item]) -> tuple[list[Task], list[DataObject]]:
        """Wait until at least one is finished; return the finished tasks and data objects. As `wait`."""
        given = _submitted(items)
        if any([item._session is not self for item in given]):
            raise RainException("wait_some takes only tasks and data objects of its own session")
        self._run.wait_until(lambda: not given or any(map(_is_finished, given)))
        finished = [item for item in given if _is_finished(item)]
        for item in finished:
            _mark_finished(item)
        return [t for t in finished if isinstance(t, Task)], [
            o for o in finished if isinstance(o, DataObject)
        ]

    def wait_all(self) -> None:
        """Wait until everything that was submitted is finished; raises as `wait`."""
        self._run.wait_until(lambda: not self._run.pending)
        everything: list[Item] = [*self.tasks, *self.dataobjs]
        for item in everything:
            _mark_finished(item)

    def fetch(self, dataobject: DataObject) -> DataInstance:
        """Wait for a kept data object, update it, and return its data.

        Raises:
            TaskException: a task of the session has failed.
            RainException: it is not kept, or has not been submitted.
        """
        if not dataobject.is_kept():
            raise RainException(f"Can't fetch object {dataobject} without keep flag.")
        run = _run_of(_submitted([dataobject])[0])
        run.check()
        data = run.fetch(dataobject) if dataobject._data is None else dataobject._data
        dataobject.state, dataobject.info = DataObjectState.finished, object_info(dataobject)
        return DataInstance(dataobject.spec.data_type, data=data, spec=dataobject.spec, info=dataobject.info)

    def unkeep(self, dataobjects: Iterable[DataObject]) -> None:
        """Let kept data objects be removed once no task needs them.

        Raises:
            TaskException: a task of the session has failed.
            RainException: one is not kept; nothing was changed.
        """
        given: list[Any] = list(dataobjects)
        for dataobj in given:
            if not isinstance(dataobj, DataObject):
                raise TypeError(f"Not a DataObject: {dataobj!r}")
            if not dataobj.is_kept():
                raise RainException(f"Object {dataobj.id} is not kept")
            if dataobj.state is not None:
                _run_of(dataobj).check()
        for dataobj in given:
            dataobj._keep = False
            _run_of(dataobj).release(dataobj)

    def update(self, items: Iterable[Item]) -> None:
        """Bring `state` and `info` of tasks and data objects up to date; raises as `wait`."""
        update_items(items)

    def make_graph(self, show_ids: bool = True) -> Graph:
        """Return the graph of all its tasks and data objects, submitted or not."""
        return Graph([*self.tasks, *self._tasks], [*self.dataobjs, *self._dataobjs], show_ids)

    def _next_id(self) -> ID:
        return ID(self.session_id, next(self._numbers))

    def _check_input(self, task: Task, given: DataObject) -> None:
        if given._session is not self:
            raise RainException(f"Input object {given!r} for task {task.id} is from a different session")
        if given.state is not None and given._producer is not None and not given.is_kept():
            raise RainException(f"Task {task.id} uses {given!r} of an earlier submit, which is not kept")
        _check_has_source(given)

    def _take_as_submitted(self) -> None:
        # An object with neither is what a constructor that raised has left behind.
        sound = [item for item in self._dataobjs if item._producer is not None or item._data is not None]
        for task in self._tasks:
            task.state = TaskState.notAssigned
        for dataobj in sound:
            dataobj.state = DataObjectState.unfinished
        self.tasks += self._tasks
        self.dataobjs += sound
        self._tasks, self._dataobjs = [], []

    def _restore(self, run: AttachedRun) -> None:
        """Build the graph that another client has submitted. Constants come without their data."""
        objects: dict[ID, DataObject] = {}
        for manifest in run.manifests():
            for fields, is_kept in manifest["objects"]:
                dataobj = DataObject(session=self)
                dataobj.spec, dataobj._keep = ObjectSpec._from_json(fields), is_kept
                objects[dataobj.id] = dataobj
            for fields, number in manifest["tasks"]:
                spec = TaskSpec._from_json(fields)
                inputs = [(given.label or None, objects[given.id]) for given in spec.inputs]
                for key in spec.outputs:
                    objects[key].spec.label = objects[key].spec.label or None
                task = Task(
                    inputs, [objects[key] for key in spec.outputs], session=self, task_type="attached"
                )
                task.spec, task._origin = spec, ()
                run.adopt(task, number)
        for dataobj in objects.values():
            if dataobj._producer is None:
                dataobj._data, dataobj._keep = b"", False
        self._take_as_submitted()

    def _end(self, cancel: bool) -> None:
        if self in active.default:
            active.default.clear()
        if self.active:
            self.active = False
            self._tasks, self._dataobjs, self._functions = [], [], {}
            self._run.close(cancel)


def update_items(items: Iterable[Item]) -> None:
    """Bring `state` and `info` of tasks and data objects of any sessions up to date."""
    given = _submitted(items)
    runs = dict.fromkeys([_run_of(item) for item in given])
    for run in runs:
        run.refresh()
    asked = {_run_of(item) for item in given if isinstance(item, Task) and item._end is None}
    rows = {run: run.rows() for run in asked}
    for run in runs:
        run.check()
    for item in given:
        if isinstance(item, DataObject):
            is_needed = item.is_kept() or item._consumers > 0
            done = DataObjectState.finished if is_needed else DataObjectState.removed
            item.state, item.info = (
                done if _is_finished(item) else DataObjectState.unfinished,
                object_info(item),
            )
            continue
        run, end = _run_of(item), item._end
        row = rows.get(run, {}).get(run.pending.get(item, -1))
        item.state, item.info = TaskState.finished if end else task_state(item, row), run.info_of(end)


def task_state(task: Task, row: dict[str, Any] | None) -> TaskState:
    """Return the state of a task of whose end the client has not heard, by what the mesh says of it."""
    needed = [given for place, given in enumerate(task.inputs) if place not in task._streams]
    if row is None or row["state"] == "waiting" or not all(map(_is_finished, needed)):
        return TaskState.notAssigned  # also one that the mesh has sent ahead to wait beside its producer
    return TaskState.ready if row["state"] == "ready" else TaskState.running


def _run_of(item: Item) -> Run:
    assert isinstance(item._session, Session), "there is no other kind of session"
    return item._session._run


def _is_finished(item: Item) -> bool:
    task = item if isinstance(item, Task) else item._producer
    return task is None or task._end is not None


def _mark_finished(item: Item) -> None:
    if isinstance(item, Task):
        item.state = TaskState.finished
    else:
        item.state = DataObjectState.finished


def _submitted(items: Iterable[object]) -> list[Item]:
    given: list[Item] = []
    for item in items:
        if not isinstance(item, (Task, DataObject)):
            raise TypeError(f"Neither Task or DataObject: {item!r}")
        if item.state is None:
            raise RainException(f"{'Task' if isinstance(item, Task) else 'Object'} {item} is not submitted")
        given.append(item)
    return given


def _check_has_source(dataobj: DataObject) -> None:
    if dataobj._producer is None and dataobj._data is None:
        raise RainException(f"Object {dataobj!r} has neither a producer nor data")


def _producers_first(tasks: list[Task]) -> list[Task]:
    """Return tasks in an order in which they can run. Only explicit `DataObject` outputs can make another."""

    def new_producers(task: Task) -> list[Task]:
        return [given._producer for given in task.inputs if given._producer and given.state is None]

    if all([producer.id < task.id for task in tasks for producer in new_producers(task)]):
        return tasks
    try:
        return list(graphlib.TopologicalSorter({task: new_producers(task) for task in tasks}).static_order())
    except graphlib.CycleError as error:
        raise RainException(f"the tasks form a cycle: {error.args[1]}") from None
