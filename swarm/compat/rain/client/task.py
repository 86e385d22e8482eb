"""Tasks."""

from __future__ import annotations

import functools
import inspect
import traceback
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, ClassVar, Final

from swarm.compat.rain.client.active import SessionLike, get_active_session
from swarm.compat.rain.client.data import DataObject, Producer, to_dataobj
from swarm.compat.rain.client.output import OutputBase
from swarm.compat.rain.client.rpc import TaskState
from swarm.compat.rain.model.attributes import TaskInfo, TaskSpec, TaskSpecInput
from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.errors import RainException
from swarm.compat.rain.model.ids import ID
from swarm.compat.rain.model.labeled_list import LabeledList

_STACK_DEPTH: Final = 5
_OWN_FOLDER: Final = str(Path(__file__).parent)


class Task(Producer):
    """A task in a session. Subclass it, with `TASK_TYPE`, for the tasks of an external executor.

    Args:
        inputs: data objects or tasks with one output, each alone or as (label, input).
        outputs: how many, or a label, an `Output` or a new `DataObject` for each.
        config: any JSON value, for the executor.
        session: by default the active one.
        task_type: ``"executor/method"``; by default `TASK_TYPE`.
        cpus: how many it occupies.
        name: for people.
        user_spec: becomes `spec.user`.
        resources: what else it needs: ``memory`` (such as ``"512M"``), ``tags``, and units such as ``gpu``.

    Attributes:
        spec: what it is; `spec.user` may be changed until it is submitted.
        inputs, outputs: `LabeledList` of data objects.
        state: as of the last wait or update; None before it is submitted.
        info: as of the last update; None before.

    Raises:
        ValueError: it has no type.
        TypeError, RainException: an input or an output is something else.
    """

    TASK_TYPE: ClassVar[str | None] = None

    def __init__(
        self,
        inputs: Iterable[Any],
        outputs: int | Iterable[Any] | None,
        *,
        config: Any = None,
        session: SessionLike | None = None,
        task_type: str | None = None,
        cpus: int | None = 1,
        name: str | None = None,
        user_spec: Mapping[str, Any] | None = None,
        resources: Mapping[str, Any] | None = None,
    ) -> None:
        self._session = session = session or get_active_session()
        task_type = task_type or self.TASK_TYPE
        if task_type is None:
            raise ValueError(f"Provide {type(self).__name__}.TASK_TYPE or task_type=... information.")
        pairs = [given if isinstance(given, tuple) else (None, given) for given in inputs]
        self.inputs = LabeledList(pairs=[(label, to_dataobj(given)) for label, given in pairs])
        key = session._next_id()
        wanted = [None] * outputs if isinstance(outputs, int) else outputs or ()
        made = [_output_object(output, session) for output in wanted]
        self.outputs = LabeledList(pairs=[(output.spec.label, output) for output in made])
        for position, output in enumerate(made):
            output._producer, output._position = self, position
        self.spec = TaskSpec(
            id=key,
            task_type=task_type,
            config=config,
            inputs=[TaskSpecInput(id=given.id, label=label) for label, given in self.inputs.items()],
            outputs=[output.id for output in made],
            resources={**({} if cpus is None else {"cpus": cpus}), **(resources or {})},
            name=name,
            user=dict(user_spec or {}),
        )
        self.state: TaskState | None = None
        self.info: TaskInfo | None = None
        self._python = ""  # the only version that can load its pickles, if there is one
        self._is_generator = False
        self._streams: tuple[int, ...] = ()  # positions of the inputs that it reads chunk by chunk
        self._end: Any = None  # see `swarm.compat.rain.sessions.run.End`
        self._origin = _calling_lines()
        session._tasks.append(self)

    @property
    def id(self) -> ID:
        """Its identifier."""
        return self.spec.id

    @property
    def name(self) -> str | None:
        """Its name."""
        return self.spec.name

    @property
    def task_type(self) -> str:
        """Its type."""
        return self.spec.task_type

    @property
    def output(self) -> DataObject:
        """Its only output; RainException when it has none or several."""
        if len(self.outputs) != 1:
            raise RainException(f"Task {self!r} has no unique output (outputs={len(self.outputs)})")
        return to_dataobj(self)

    @property
    def _stack(self) -> str:
        """Where the program created it, as in a traceback."""
        frames = [traceback.FrameSummary(code.co_filename, line, code.co_name) for code, line in self._origin]
        return "".join(traceback.format_list(frames))

    def keep_outputs(self) -> None:
        """Keep all outputs."""
        for output in self.outputs:
            output.keep()

    def unkeep_outputs(self) -> None:
        """Unkeep all outputs."""
        self._session.unkeep(self.outputs)

    def fetch_outputs(self) -> list[DataInstance]:
        """Fetch all outputs."""
        return [output.fetch() for output in self.outputs]

    def wait(self) -> None:
        """Wait until it has finished; see `Session.wait`."""
        self._session.wait([self])

    def update(self) -> None:
        """Bring `state` and `info` up to date."""
        self._session.update([self])

    def __repr__(self) -> str:
        name = f" {self.name!r}" if self.name else ""
        return f"<{type(self).__name__} {self.id}{name}, {self._details()}>"

    def _details(self) -> str:
        return f"type {self.task_type}, {len(self.inputs)} inputs, {len(self.outputs)} outputs"


def _output_object(output: object, session: SessionLike) -> DataObject:
    if output is None or isinstance(output, str):
        return DataObject(output, session)
    if isinstance(output, OutputBase):
        return output.create_data_object(session)
    if not isinstance(output, DataObject):
        raise TypeError(f"Only `OutputBase`, `DataObject` and `str` allowed as outputs, not {output!r}")
    is_taken = output._producer is not None or output._data is not None or output.state is not None
    if is_taken or output._session is not session:
        raise RainException(f"{output!r} already has a producer or data, or is from a different session")
    return output


def _calling_lines() -> tuple[tuple[Any, int], ...]:
    """Return (code, line) of the user's innermost frames; formatting them for each task takes too long."""
    found: list[tuple[Any, int]] = []
    frame = inspect.currentframe()
    while frame is not None and len(found) < _STACK_DEPTH:
        if not frame.f_code.co_filename.startswith(_OWN_FOLDER):
            found.append((frame.f_code, frame.f_lineno))
        frame = frame.f_back
    return _shared(tuple(reversed(found)))


@functools.lru_cache(maxsize=64)
def _shared(lines: tuple[tuple[Any, int], ...]) -> tuple[tuple[Any, int], ...]:
    return lines
