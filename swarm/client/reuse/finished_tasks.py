"""Decides, task by task, which commands of a new job an earlier job has already done.

It looks only at tasks as the mesh gets them, whatever has built them. One that is reused becomes empty data,
as in a plain retry, and its results stay with the job that made them. A task whose result another one needs
always runs, and so does that other one.
"""

from __future__ import annotations

import functools
import glob
import json
import shutil
from collections import defaultdict, deque
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from swarm.client.management.results import CREATED, Listing, Result
from swarm.client.management.task_records import FinishedTask, finished_tasks
from swarm.client.reuse.node_check import changed_files
from swarm.client.reuse.task_changes import Command, FileChanges, Folder, command_of
from swarm.client.specs.options import make_options
from swarm.client.specs.parts import Data
from swarm.core.errors import SwarmError
from swarm.exec.ipc.environment import Description, described
from swarm.exec.ipc.submitter import SUBMITTER_VARIABLE, Submitter
from swarm.packages.catalog import CATALOG_VARIABLE
from swarm.wire.job_part import TaskSpec, data_output_untrusted
from swarm.wire.messages import ENCODING_RAW, KIND_DATA, KIND_PROGRAM

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.exec.runtime.reuse.task_record import TaskRecord

_NOTHING: Final = Data(b"", ENCODING_RAW).payload()
_which: Final = functools.lru_cache(256)(shutil.which)


class Present(NamedTuple):
    """What the tasks of the new job do not tell of this computer.

    Attributes:
        root, destinations: the folder that they see, and those that take their results.
        has_other_packages, has_other_folders: since the earlier job; the latter are those outside `root`.
        missed: the last part of each pattern by which the earlier job has missed the user's data.
    """

    root: Path
    destinations: list[Path]
    has_other_packages: bool
    has_other_folders: bool
    missed: set[str]


class Plan(NamedTuple):
    """The outcome.

    Attributes:
        reused: for some new tasks, the `Result.order` of their results.
        replacements: what stands for those, and for the data that only they need.
        reasons: one for each task that had succeeded and runs again.
        appended: the files here to which such tasks have appended before.
    """

    reused: dict[int, int]
    replacements: dict[int, TaskSpec]
    reasons: list[str]
    appended: set[str]


class _Earlier(NamedTuple):
    results: list[Result]
    task: FinishedTask
    command: Command


def plan_reuse(mesh: Mesh, results: Listing, specs: list[TaskSpec], present: Present) -> Plan:
    """Return what a job with some tasks can take from the results of an earlier one.

    Raises:
        SwarmError: a task would run on its own result, or the mesh is out of reach.
    """
    plan, folder, by_key = Plan({}, {}, [], set()), Folder(present.root), _earlier_by_key(mesh, results)
    records = [one.task.record for some in by_key.values() for one in some if one.task.record]
    folder.created.update(
        present.destinations, [folder.path_of(name) for one in records for name in one.created]
    )
    folder.replaced.update([folder.path_of(name) for one in records for name in one.replaced])
    changed = changed_files(mesh, {(one.node, file) for one in records for file in one.node_files})
    objects = [data_output_untrusted(one.payload) if one.kind == KIND_DATA else None for one in specs]
    needed = {source for spec in specs for source in spec.inputs[::2]}
    for index, spec in enumerate(specs):
        if spec.kind != KIND_PROGRAM or index in needed:
            continue
        command = command_of(spec.payload, [objects[source] for source in spec.inputs[::2]])
        if not by_key[command.key]:
            continue
        earlier = by_key[command.key].popleft()
        files = FileChanges(earlier.command, command, folder, functools.partial(_archive_of, mesh, earlier))
        record, why = earlier.task.record, _change_of(earlier.task, spec, files, present)
        if record and not why:
            why = next((one.change() for one in record.node_files if (record.node, one) in changed), "")
        if not why:
            plan.reused[index] = earlier.results[0].order
            continue
        if name := files.consumed_input(record):
            raise SwarmError(
                f"finished tasks must run again because {why}, but task {spec.name!r} has already replaced "
                f"or deleted its input {name!r}; restore the inputs, or map only the remaining ones"
            )
        plan.reasons.append(why)
        plan.appended.update(files.appended(record) if record else ())
    return plan._replace(replacements=_replacements(specs, plan.reused))


def _earlier_by_key(mesh: Mesh, results: Listing) -> defaultdict[str, deque[_Earlier]]:
    tasks_of = functools.cache(lambda job: dict(finished_tasks(mesh, job)))
    by_key = defaultdict[str, deque[_Earlier]](deque)
    for own in results:
        if (task := tasks_of(own[0].job).get(own[0].task)) and task.payload:
            command = command_of(task.payload, [*task.inputs])
            by_key[command.key].append(_Earlier(own, task, command))
    return by_key


def _archive_of(mesh: Mesh, earlier: _Earlier) -> bytes:
    created = [one for one in earlier.results if one.role == CREATED and not earlier.task.is_lost]
    return b"".join([one.fetched(mesh).data or b"" for one in created])


def _change_of(task: FinishedTask, spec: TaskSpec, files: FileChanges, present: Present) -> str:
    """Return why a finished task cannot stand for a new one with its command, apart from its node's files."""
    if task.is_lost or (record := task.record) is None:
        return "their results are lost" if task.is_lost else "they have no record of what they read"
    if why := change_of_settings(record, task.environment, spec.options.environment, present):
        return why
    name = files.first(record, bool(_description(spec.options.environment).workspace))
    return name and f"{name!r} has changed"


def change_of_settings(record: TaskRecord, earlier: bytes, environment: bytes, present: Present) -> str:
    """Return why a run in an `earlier` environment does not count in another, apart from files; else ""."""
    before, now = _description(earlier), _description(environment)
    names = {name for name, _ in before.variables.items() ^ now.variables.items()}
    variables = sorted([name for name in names if not name.startswith("SWARM_")])
    has_other_packages = (
        present.has_other_packages
        or (before.modules, before.requirements) != (now.modules, now.requirements)
        or CATALOG_VARIABLE in names & before.variables.keys() & now.variables.keys()
    )
    shells = [_shell(one.variables.get(SUBMITTER_VARIABLE, "")) for one in (before, now)]
    programs = [
        [_which(one.name, path=shell.search_paths.get("PATH")) for one in record.node_files if one.search]
        for shell in shells
    ]
    changes = {
        record.obstacle: bool(record.obstacle),
        f"the variable {''.join(variables[:1])} has changed": bool(variables),
        "the command's script, or a file that it names, has changed": before.working_dir != now.working_dir,
        "the locale has changed": shells[0].locale != shells[1].locale,
        "PATH leads to other programs": programs[0] != programs[1],
        "packages have changed": has_other_packages and record.uses_packages,
        "other folders are sent": present.has_other_folders
        and not all([one.search for one in record.node_files]),
        "they looked in vain for files of this computer": not present.missed.isdisjoint(
            [*record.sought, *map(glob.escape, record.sought)]
        ),
    }
    return next(filter(changes.get, changes), "")


@functools.lru_cache(16)
def _description(environment: bytes) -> Description:
    return described(environment) if environment else Description({}, b"", [], [])


@functools.lru_cache(16)
def _shell(variable: str) -> Submitter:
    return Submitter(*json.loads(variable)[: len(Submitter._fields)]) if variable else Submitter([], {}, None)


def _replacements(specs: list[TaskSpec], reused: dict[int, int]) -> dict[int, TaskSpec]:
    unused = {
        source for index in reused for source in specs[index].inputs[::2] if specs[source].kind == KIND_DATA
    }
    unused -= {source for index, one in enumerate(specs) if index not in reused for source in one.inputs[::2]}
    return {
        index: TaskSpec(KIND_DATA, specs[index].name, -1, _NOTHING, [], 1, make_options(), False)
        for index in (*reused, *unused)
    }
