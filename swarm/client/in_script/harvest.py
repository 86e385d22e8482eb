"""Takes from an ended job the outcomes that count, and saves the files of those tasks."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.connection.script_restart import Patient
from swarm.client.errors import Refused
from swarm.client.in_script.graph_watch import GraphWatch, is_own_failure
from swarm.client.in_script.items import split_here
from swarm.client.in_script.units import Role, Unit, Units
from swarm.client.in_script.values import Value
from swarm.client.jobs.task_errors import SharedUpdates, error_of
from swarm.client.management.results import list_results
from swarm.client.management.task_records import finished_tasks
from swarm.core.errors import TaskError
from swarm.exec.runtime.failures import AttemptFailed
from swarm.wire.facts import Failure, Output
from swarm.wire.fan_outs import KEYS, item_list_of
from swarm.wire.messages import ERROR_DEPENDENCY
from swarm.wire.slices import slices_untrusted
from swarm.wire.step_outputs import has_step_outputs

if TYPE_CHECKING:
    from swarm.client.state.verdicts import Verdict


def failed_need(unit: Unit, error_of_unit: Callable[[Unit], TaskError | None]) -> TaskError | None:
    """Return the error of a unit that cannot run because another has failed, else None."""
    for need, is_tolerated in unit.needs.items():
        if (cause := error_of_unit(need)) is not None and not is_tolerated:
            failure = Failure(ERROR_DEPENDENCY, "", f"not run: it needs {need.name}, which failed")
            error = error_of(failure, unit.name, "", cause)
            error.__cause__ = cause.__cause__
            return error
    return None


@final
class Harvest:
    """That of one job.

    Args:
        is_whole: whether it is the job of the user's whole graph. Else the keys of its graph are units.

    Attributes:
        verdict: on its reports.
        tasks: the task of each unit that it had.
        counted: the units whose outcomes count, with their errors.
        updaters: the units that have updated a file beside another.
    """

    def __init__(self, mesh: Any, watch: GraphWatch, is_whole: bool) -> None:
        self._mesh: Final[Any] = Patient(mesh)
        self._watch: Final = watch
        self._job: Final = watch.job
        self._is_whole: Final = is_whole
        self.verdict: Final[Verdict] = watch.verdict()
        self.tasks: dict[Unit, int] = {}
        self.counted: dict[Unit, TaskError | None] = {}
        self.updaters: list[Unit] = []
        self._finished: Final = dict(finished_tasks(self._mesh, self._job.job, of_graph=True))
        self._banned: Final = set[int]()
        self._updating: Final = set[int]()
        self._values: Final[dict[tuple[int, int], Value]] = {}
        self._item_values: dict[Unit, tuple[int, int] | Value] = {}

    def take(self, make_units: Callable[[], Units]) -> Units:
        """End the units that count, and return all. For the whole graph, `make_units` gives new ones.

        Raises:
            SwarmError: the mesh is out of reach, an edge is missing, or files cannot be saved.
        """
        self._ban_places(self._watch.updaters)
        while True:
            units = make_units()
            self._choose(units)
            if self._fetch() and self._save():
                break
        self.updaters = [unit for unit, task in self.tasks.items() if task in self._updating]
        for unit, error in self.counted.items():
            if not unit.has_ended():
                units.end(unit, None if error else self._values_of(unit), error)
        return units

    def _choose(self, units: Units) -> None:
        self.tasks, self.counted, self._item_values = {}, {}, {}
        for unit in units.in_order():
            if unit.has_ended():
                continue
            if (task := self._task_of(unit)) is not None:
                self.tasks[unit] = task
            if not all([need in self.counted or need.has_ended() for need in unit.needs]):
                continue
            if error := failed_need(unit, lambda need: self.counted.get(need) or need.error):
                self.counted[unit] = error
            elif unit.role is Role.JOIN:
                self.counted[unit] = None
            elif unit.role is Role.SPLIT and self._is_whole:
                self._choose_split(units, unit, task)
            elif task is not None and not self._is_banned(unit, task):
                self._choose_task(unit, task)

    def _is_banned(self, unit: Unit, task: int) -> bool:
        key = unit.node.key if self._is_whole else unit
        return task in self._banned or (unit.role is Role.TASK and key in self.verdict.invalid)

    def _choose_task(self, unit: Unit, task: int) -> None:
        if task in self._finished:
            self.counted[unit] = None
        elif (completion := self._watch.failures.get(task)) and is_own_failure(completion):
            assert completion.failure is not None, "it has failed"
            node = self._job.mesh.node_name(completion.node)
            self.counted[unit] = error_of(completion.failure, unit.name, node)

    def _choose_split(self, units: Units, split: Unit, task: int | None) -> None:
        commands = self._job.builder.graph.commands
        if not split.sources and split.node.key in commands:  # the script has made these items before
            works = commands[split.node.key]
            labels = [work.name.partition("[")[2][:-1] for work in works]
            items = units.expand(split, labels, len(works), {split.node.key: works})
            self.counted |= dict.fromkeys([split, *items])
        elif not split.sources and split.node.attributes.get("for_files") is None:
            with contextlib.suppress(AttemptFailed):  # the driver meets it again
                split_here(units, split, None)
        elif task is not None and task not in self._banned:
            self._choose_task(split, task)
            if task in self._finished:
                self._expand(units, split, task)

    def _expand(self, units: Units, split: Unit, task: int) -> None:
        table = item_list_of(self._finished[task].outputs, b"")
        try:
            keys = self._value(task, KEYS).copy()
        except Refused:  # it was released, since no task is left that needs it
            keys = len(table.labels)
        for at, item in enumerate(units.expand(split, table.labels, keys, {})):
            value = table.value(at)
            is_stored = value.data is None
            self._item_values[item] = (task, table.output_number(at)) if is_stored else _inline(value)
            self.counted[item] = None

    def _task_of(self, unit: Unit) -> int | None:
        graph = self._job.builder.graph
        node = unit.node.key
        if not self._is_whole:
            return graph.nodes.get(unit)
        if unit.role is Role.SPLIT:
            return graph.splits.get(node)
        if unit.role is not Role.TASK:
            return graph.collectors.get((node, unit.is_tolerant)) if unit.role is Role.COLLECTOR else None
        if node in graph.commands:
            return graph.tasks_of(node)[unit.order[1] - 1]
        if unit.node.fans_out():
            return self._items.get((graph.fan_outs[node][0], unit.name))
        return graph.nodes[node]

    @functools.cached_property
    def _items(self) -> dict[tuple[int, str], int]:
        """The ended tasks of fan-outs, by their templates and names."""
        names = {
            task: one.inputs_digest.decode(errors="replace") for task, one in self._watch.failures.items()
        }
        names |= {task: finished.name for task, finished in self._finished.items()}
        return {(self._job.builder.template_of(task), name): task for task, name in names.items()}

    def _fetch(self) -> bool:
        """Fetch the values that are still needed; return False if some task has to run again for one."""
        readers = {unit: unit.readers + unit.is_kept for unit in self.counted}
        for unit in self.counted:
            for source in unit.sources.values():
                readers[source] = readers.get(source, 0) - 1
        count = len(self._banned)
        for unit, error in self.counted.items():
            if error is None and readers[unit] > 0:
                for place in self._places_of(unit):
                    try:
                        self._value(*place)
                    except Refused:  # its node is lost, or an invalid reader has used it up
                        self._banned.add(place[0])
        return len(self._banned) == count

    def _places_of(self, unit: Unit) -> list[tuple[int, int]]:
        if unit.role is Role.ITEM:
            place = self._item_values.get(unit)
            return [place] if isinstance(place, tuple) else []
        if unit.work is None:
            return []
        return [(self.tasks[unit], at) for at in range(len(unit.work.output_names()) or 1)]

    def _value(self, task: int, number: int) -> Value:
        if (task, number) not in self._values:
            if self._job.is_sliced(task):
                data, _ = self._mesh.fetch_output(self._job.job, task, 0)
                slices = [Value(one) for one in slices_untrusted(data)]
                self._values.update({(task, at): value for at, value in enumerate(slices)})
            elif (output := self._finished[task].outputs[number]).data is None:
                self._values[task, number] = Value(self._mesh.fetch_output(self._job.job, task, number))
            else:
                self._values[task, number] = _inline(output)
        return self._values[task, number]

    def _values_of(self, unit: Unit) -> list[Value]:
        if isinstance(value := self._item_values.get(unit), Value):
            return [value]
        places = self._places_of(unit)
        if all([place in self._values or self._is_inline(*place) for place in places]):
            return [self._value(*place) for place in places]
        return []

    def _is_inline(self, task: int, number: int) -> bool:
        return not self._job.is_sliced(task) and self._finished[task].outputs[number].data is not None

    def _save(self) -> bool:
        """Save the files of the tasks that count; return False if some turn out not to."""
        if self._job.files is None:
            return True
        counted = {task for unit, task in self.tasks.items() if unit in self.counted or unit.has_ended()}
        skipped = {
            *self.tasks.values(),
            *[task for (template, _), task in self._items.items() if task != template],
        }
        has_layers = any([has_step_outputs(finished.outputs) for finished in self._finished.values()])
        state = "failed" if any(self.counted.values()) else "done"
        error = self._job.files.save_without(skipped - counted, state, has_layers)
        if isinstance(error, SharedUpdates):
            self._ban_places(error.places)
            return False
        if error is not None:
            raise error
        return True

    def _ban_places(self, places: frozenset[int]) -> None:
        if places:
            _, place_of = list_results(self._mesh, self._job.job)[1].orders()[0]
            tasks = [task for task in [*self._finished, *self._watch.failures] if place_of(task) in places]
            self._updating.update(tasks)
            self._banned.update(tasks)


def _inline(output: Output) -> Value:
    assert output.data is not None, "it rides in its completion"
    return Value((output.data, output.encoding))
