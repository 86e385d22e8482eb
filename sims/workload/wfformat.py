"""Workflows of WfCommons (wfcommons.org) as task graphs: WfFormat 1.4, and 1.5 and later.

A file that a task writes is an object. One that no task writes is among the `input_files`. A dependency
that carries no file is an object of no bytes. What a user expects of a task is the mean of its kind.
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from graphlib import CycleError, TopologicalSorter
from statistics import fmean
from typing import Final, NoReturn, final

from sims.workload.graph import AMOUNT, NUMBER_MAX, GraphBuilder, TaskGraph
from swarm.core.errors import GraphError

_NO_FILE: Final = ""


@final
class _Field:
    """A value of the document, which knows its place for messages."""

    def __init__(self, value: object, file: str, path: str = "") -> None:
        self.value: Final = value
        self._file: Final = file
        self._path: Final = path

    def __getitem__(self, key: str) -> _Field:
        if not isinstance(self.value, Mapping):
            self.refuse("an object")
        return _Field(self.value.get(key), self._file, f"{self._path}.{key}".lstrip("."))

    def rows(self) -> list[_Field]:
        """Return the items of a list; none if it is missing."""
        if self.value is None:
            return []
        if not isinstance(self.value, list):
            self.refuse("a list")
        return [_Field(row, self._file, f"{self._path}[{place}]") for place, row in enumerate(self.value)]

    def rows_by(self, key: str) -> dict[str, _Field]:
        """Return the objects of a list by a field that tells them apart."""
        found: dict[str, _Field] = {}
        for row in self.rows():
            if found.setdefault(row[key].text(), row).value != row.value:
                row[key].refuse("unique")
        return found

    def text(self) -> str:
        """Return a name."""
        if not isinstance(self.value, str) or not self.value:
            self.refuse("a text")
        return self.value

    def number(self, default: float | None = None) -> float:
        """Return an amount, or `default` if it is missing."""
        value = default if self.value is None else self.value
        if isinstance(value, bool) or not isinstance(value, (int, float)) or not 0 <= value <= NUMBER_MAX:
            self.refuse(AMOUNT)
        return value

    def refuse(self, wanted: str) -> NoReturn:
        """Raise the GraphError that says what belongs here."""
        shown = "missing" if self.value is None else repr(self.value)[:60]
        raise GraphError(f"{self._file}: {self._path} is {shown}, it must be {wanted}")


@dataclass
class _Task:
    row: _Field
    name: str
    duration_s: float
    cpus: float
    reads: dict[str, float] = field(default_factory=dict)
    writes: dict[str, int] = field(default_factory=dict)

    def kind(self) -> str:
        """Return its category, else its name without a running number."""
        name = str(self.row["name"].value or self.name)
        return str(self.row["category"].value or re.sub(r"(?<=.)_(ID)?\d+$", "", name))


def graph_of_workflow(document: Mapping[str, object], where: str) -> TaskGraph:
    """Return the graph of a parsed WfFormat file.

    Raises:
        GraphError: names the file `where`, the field and its value.
    """
    root = _Field(document, where)
    version = re.fullmatch(r"(\d{1,3})\.(\d{1,3})(\.\d+)?", str(root["schemaVersion"].value))
    number = (int(version[1]), int(version[2])) if version else (0, 0)
    if number < (1, 4):
        root["schemaVersion"].refuse("1.4 or later; WfFormat's wfcommons-migrate-instance.py converts files")
    tasks = _tasks_1_4(root["workflow"]) if number == (1, 4) else _tasks_1_5(root["workflow"])
    needs = _dependencies(tasks)
    durations_s: dict[str, list[float]] = {}
    for task in tasks:
        durations_s.setdefault(task.kind(), []).append(task.duration_s)
    means_s = {kind: fmean(values) for kind, values in durations_s.items()}
    outputs = [{file: output for output, file in enumerate(task.writes)} for task in tasks]
    builder = GraphBuilder(str(document.get("name") or where), "wfcommons")
    numbers: dict[int, int] = {}
    for place in _in_order(tasks, needs, where):
        task = tasks[place]
        inputs = [(numbers[parent], outputs[parent][file]) for parent, file in needs[place]]
        numbers[place] = builder.add(
            task.kind(), task.duration_s, inputs, list(task.writes.values()), task.cpus, means_s[task.kind()]
        )
        made = {file for _, file in needs[place]}
        if files := {file: size for file, size in task.reads.items() if file not in made}:
            builder.input_files[numbers[place]] = files
    return builder.build()


def _task_rows(tasks: _Field, key: str) -> dict[str, _Field]:
    rows = tasks.rows_by(key)
    if not rows:
        tasks.refuse("a list of at least one task")
    return rows


def _tasks_1_4(workflow: _Field) -> list[_Task]:
    tasks: list[_Task] = []
    rows = workflow["tasks"].rows()
    has_names = len({row["name"].text() for row in rows}) == len(rows)
    key = "name" if has_names or rows[0]["id"].value is None else "id"
    for name, row in _task_rows(workflow["tasks"], key).items():
        task = _Task(row, name, row["runtimeInSeconds"].number(), row["cores"].number(1) or 1)
        for file in row["files"].rows():
            path, link = f"{file['path'].value or ''}{file['name'].text()}", file["link"].text().lower()
            if link == "input":
                task.reads[path] = file["sizeInBytes"].number(0)
            elif link == "output":
                task.writes[path] = round(file["sizeInBytes"].number())
            else:
                file["link"].refuse("'input' or 'output'")
        tasks.append(task)
    return tasks


def _tasks_1_5(workflow: _Field) -> list[_Task]:
    files = workflow["specification"]["files"].rows_by("id")
    runs = workflow["execution"]["tasks"].rows_by("id")
    tasks: list[_Task] = []
    for name, row in _task_rows(workflow["specification"]["tasks"], "id").items():
        if name not in runs:
            row["id"].refuse("in workflow.execution.tasks too, with its runtimeInSeconds")
        task = _Task(
            row, name, runs[name]["runtimeInSeconds"].number(), runs[name]["coreCount"].number(1) or 1
        )
        for file in row["inputFiles"].rows() + row["outputFiles"].rows():
            if file.text() not in files:
                file.refuse("the id of one of workflow.specification.files")
        task.reads = {
            file.text(): files[file.text()]["sizeInBytes"].number(0) for file in row["inputFiles"].rows()
        }
        for file in row["outputFiles"].rows():
            task.writes[file.text()] = round(files[file.text()]["sizeInBytes"].number())
        tasks.append(task)
    return tasks


def _parents(tasks: list[_Task]) -> list[set[int]]:
    """Return the parents of each task; either end may declare a dependency."""
    places = {str(task.row["id"].value): place for place, task in enumerate(tasks)}
    places.update({task.name: place for place, task in enumerate(tasks)})
    parents: list[set[int]] = [set() for _ in tasks]
    for place, task in enumerate(tasks):
        for other in task.row["parents"].rows() + task.row["children"].rows():
            if other.text() not in places:
                other.refuse("a task of the workflow")
        parents[place].update([places[other.text()] for other in task.row["parents"].rows()])
        for other in task.row["children"].rows():
            parents[places[other.text()]].add(place)
    return parents


def _dependencies(tasks: list[_Task]) -> list[list[tuple[int, str]]]:
    """Return (parent, file) of all inputs of each task; a parent that gives no file gets an empty one."""
    writers: dict[str, set[int]] = {}
    for place, task in enumerate(tasks):
        for file in task.writes:
            writers.setdefault(file, set()).add(place)
    needs: list[list[tuple[int, str]]] = []
    for place, parents in enumerate(_parents(tasks)):
        inputs: list[tuple[int, str]] = []
        for file in tasks[place].reads:
            sources = writers.get(file, set())
            # Recorded workflows reuse names of files: then only a parent's file can be meant.
            sources = sources & parents if len(sources) > 1 else sources - {place}
            inputs += [(source, file) for source in sorted(sources)]
        for parent in sorted(parents - {source for source, _ in inputs}):
            tasks[parent].writes[_NO_FILE] = 0
            inputs.append((parent, _NO_FILE))
        needs.append(inputs)
    return needs


def _in_order(tasks: list[_Task], needs: list[list[tuple[int, str]]], where: str) -> list[int]:
    """Return the tasks with parents first, and otherwise as in the file."""
    sorter = TopologicalSorter(
        {place: [parent for parent, _ in inputs] for place, inputs in enumerate(needs)}
    )
    try:
        sorter.prepare()
    except CycleError as error:
        cycle = " -> ".join([tasks[place].name for place in error.args[1][:8]])
        raise GraphError(f"{where}: the parents and files of tasks form a cycle: {cycle}") from None
    ready: list[int] = []
    order: list[int] = []
    while sorter.is_active():
        for place in sorter.get_ready():
            heapq.heappush(ready, place)
        order.append(heapq.heappop(ready))
        sorter.done(order[-1])
    return order
