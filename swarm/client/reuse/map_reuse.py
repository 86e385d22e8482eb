"""Gives the planner the commands of a map, and those that an earlier map has finished.

A reused task becomes empty data, as in a plain retry. Its results stay with the job that made them, so they
are printed in their order and saved only once.
"""

from __future__ import annotations

import contextlib
import functools
import mmap
import os
import posixpath
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.client.connection.script_restart import ask_patiently
from swarm.client.management.left_files import LeftFile, left_files
from swarm.client.management.results import Result
from swarm.client.management.task_records import FinishedTask, finished_tasks
from swarm.client.reuse.earlier_runs import EarlierRuns, Run
from swarm.client.reuse.planner import Graph, Plan
from swarm.client.reuse.record_check import Present, SettingsCheck, workspace_in
from swarm.client.reuse.workspace_version import WorkspaceVersion
from swarm.client.specs.options import make_options
from swarm.client.specs.parts import Data
from swarm.core.errors import SwarmError
from swarm.home.directory import Home, default_home
from swarm.results.save_log import SaveLog
from swarm.trees.descriptors import reading
from swarm.trees.layout import is_within
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import TaskSpec, data_output_untrusted
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_MEMBER, ENCODING_RAW, KIND_DATA, KIND_PROGRAM
from swarm.wire.slices import member_untrusted
from swarm.workspace.observations import ABSENT, FOLDER, digest_at
from swarm.workspace.steps import layers

if TYPE_CHECKING:
    from swarm.client.management.session import WorkSession
    from swarm.wire.layer_views import Entries
    from swarm.workspace.steps.task_record import TaskRecord

_NOTHING: Final = Data(b"", ENCODING_RAW).payload()
_OF_DELIVERY: Final = ("inputs", "times", "write", "record")
"""The keys of a program's payload that say how it gets its files, and not what it does."""


class _Input(NamedTuple):
    """Its `time_ns` is None unless it has that of the user's file; the use of a link is not observed."""

    digest: bytes
    is_folder: bool
    time_ns: int | None = None
    may_be_link: bool = False


class _Command(NamedTuple):
    key: bytes
    inputs: dict[str, _Input]


class _Finished(NamedTuple):
    results: list[Result]
    task: FinishedTask
    command: _Command


def _command_of(payload: bytes, inputs: list[Output | None]) -> _Command:
    """Return that of a task. An input is None if it has yet to be computed, and then equals no other."""
    order: Any = unpack_untrusted(payload)
    given = list(map(_input_of, inputs))
    order["argv"] = [word if isinstance(word, str) else given[word["input"]][:2] for word in order["argv"]]
    order["stdin"] = None if order.get("stdin") is None else given[order["stdin"]][:2]
    key = ascii(sorted([pair for pair in order.items() if pair[0] not in _OF_DELIVERY]))
    by_place = {
        place: given[at]._replace(
            time_ns=order.get("times", {}).get(place),
            may_be_link=given[at].may_be_link and place not in order.get("write", ()),
        )
        for place, at in order.get("inputs", {}).items()
    }
    return _Command(digest_of(key.encode()), by_place)


def content_of(given: Output) -> tuple[bytes, int]:
    """Return the digest and the encoding of an input, also if it travels in a pack."""
    content = member_untrusted(given.data or b"")[1] if given.encoding == ENCODING_MEMBER else given
    return content.digest, content.encoding


def _input_of(given: Output | None) -> _Input:
    if given is None:
        return _Input(os.urandom(16), False)
    digest, encoding = content_of(given)
    is_large = given.data is None and given.encoding == ENCODING_RAW
    return _Input(digest, encoding == ENCODING_DIRECTORY, may_be_link=is_large)


def _numbered(commands: Iterable[_Command]) -> Iterator[bytes]:
    """Yield the keys of some commands. Equal ones may draw random numbers, so each has a key of its own."""
    counts = Counter[bytes]()
    for command in commands:
        counts[command.key] += 1
        yield command.key + counts[command.key].to_bytes(4)


@final
class MapReuse:
    """The plan for a job of commands that has not been sent, and the planner's check of their records.

    Args:
        results: of the earlier job.
        specs, environment: of the new one; the latter as this client has packed it, with its workspace.
        root, destinations: the folder that its tasks see, and those that take their results.
        is_update: whether the changes that the earlier job has saved stand, and must not be made again.

    Raises:
        SwarmError: the mesh is out of reach.
    """

    def __init__(
        self,
        mesh: WorkSession,
        results: Iterable[list[Result]],
        specs: list[TaskSpec],
        environment: bytes,
        present: Present,
        root: Path,
        destinations: list[Path],
        is_update: bool,
    ) -> None:
        self._mesh = mesh
        self._specs = specs
        self._present = present
        self._root = root
        self._is_update = is_update
        tasks_of = functools.cache(lambda job: dict(finished_tasks(mesh, job)))
        finished = [
            _Finished(own, task, _command_of(task.payload, [*task.inputs]))
            for own in results
            if (task := tasks_of(own[0].job).get(own[0].task)) and task.payload
        ]
        self._finished = dict(zip(_numbered([run.command for run in finished]), finished, strict=True))
        data = [data_output_untrusted(spec.payload) if spec.kind == KIND_DATA else None for spec in specs]
        self._commands = {
            index: _command_of(spec.payload, [data[source] for source in spec.inputs[::2]])
            for index, spec in enumerate(specs)
            if spec.kind == KIND_PROGRAM
        }
        self._keys = dict(zip(self._commands, _numbered(self._commands.values()), strict=True))
        self._pairs: dict[bytes, _Pair] = {}  # by the origin of the run
        for index, key in self._keys.items():
            if run := self._finished.get(key):
                self._pairs[run.task.origin] = _Pair(mesh, root, run, self._commands[index])
        records = [run.task.record for run in finished if run.task.record]
        self._settings = SettingsCheck(mesh, records, environment)
        saved = {name for record in records for name in record.created}
        saved.update([path.relative_to(root).as_posix() for path in destinations if root in path.parents])
        self._workspace = WorkspaceVersion(environment, Path(), saved) if workspace_in(environment) else None

    def plan(self, forced: Collection[int]) -> Plan:
        """Return what runs; raises SwarmError if an update would apply a change twice."""
        earlier = EarlierRuns([], set())
        if any([spec.options.reuse_s > 0 for spec in self._specs]):  # the age of each run counts
            earlier.rows.update({row["job"]: row for row in ask_patiently(self._mesh, "jobs", {})})
        for key, run in self._finished.items():
            earlier.by_key[key].append(Run(run.task, {}, False, {}))
            earlier.names[run.results[0].name] = ""
        keys = [self._keys.get(index, b"") for index in range(len(self._specs))]
        # The results of a task that another one needs would have to be in the new job.
        needed = {source for spec in self._specs for source in spec.inputs[::2]}
        plan = Plan(Graph(self._specs, keys, (), {*forced, *needed}), earlier, self)
        if self._is_update:
            self._refuse_second_changes(plan)
        return plan

    def reused(self, plan: Plan) -> dict[int, int]:
        """Return the `Result.order` of the earlier results for each task that does not run."""
        return {
            index: self._finished[key].results[0].order
            for index, key in self._keys.items()
            if index not in plan.open
        }

    def replacements(self, reused: Collection[int]) -> dict[int, TaskSpec]:
        """Return empty data for the reused tasks, and for the data that only they need."""
        specs = self._specs
        unused = {source for index in reused for source in specs[index].inputs[::2]}
        unused -= {
            source for index, spec in enumerate(specs) if index not in reused for source in spec.inputs[::2]
        }
        return {
            index: TaskSpec(KIND_DATA, specs[index].name, -1, _NOTHING, [], 1, make_options(), False)
            for index in (*reused, *[source for source in unused if specs[source].kind == KIND_DATA])
        }

    def change_of(self, spec: TaskSpec, run: Run) -> str:
        """Return why a run does not count for a task with its key, else ""."""
        record, environment = run.task.record, spec.options.environment
        if run.task.is_lost:
            return "their results are lost"
        if record is None or self._workspace is None or not workspace_in(run.task.environment):
            return "they have no record of what they read"
        if why := self._settings.change_of(record, run.task.environment, environment, self._present):
            return why
        pair = self._pairs[run.task.origin]
        if name := pair.first_change(record, self._workspace, self._is_update):
            return f"{name!r} has changed"
        return pair.lost_append() if self._is_update else pair.unrepeatable_change(record)

    def views_of(self, _record: TaskRecord) -> tuple[Entries, Entries]:
        """Return nothing: the task of a map sees no layers."""
        return {}, {}

    def _refuse_second_changes(self, plan: Plan) -> None:
        running = {self._keys[index]: index for index in plan.reasons.keys() & self._keys.keys()}
        # The same item may now be at another position, or have another command.
        by_name = {self._specs[index].name: index for index in running.values()}
        for key, run in self._finished.items():
            if (index := running.get(key)) is None and run.task.origin in self._pairs:
                continue
            index = by_name.get(run.results[0].name) if index is None else index
            pair = _Pair(self._mesh, self._root, run, run.command if index is None else self._commands[index])
            why = "their items have changed" if index is None else plan.reasons[index]
            task = f"task {run.results[0].name!r}"
            if index is not None and (name := pair.consumed_input()):
                raise SwarmError(
                    f"finished tasks must run again because {why}, but {task} has already replaced or "
                    f"deleted its input {name!r}; restore the inputs, or map only the remaining ones"
                )
            for name in [name for name, is_there in pair.appends().items() if is_there]:
                raise SwarmError(
                    f"finished tasks no longer count because {why}, but {name!r} has what {task} appended "
                    "to it; remove the job's lines or the file, and retry"
                )


@final
class _Pair:
    """Compares the files of a finished task with those of a new one."""

    def __init__(self, mesh: WorkSession, root: Path, run: _Finished, now: _Command) -> None:
        self._mesh = mesh
        self._root = root
        self._run = run
        self._before = run.command.inputs
        self._now = now.inputs
        contents = [{place: given[:2] for place, given in some.items()} for some in (self._before, self._now)]
        self._differing = sorted({place for place, _ in contents[0].items() ^ contents[1].items()})

    def first_change(self, record: TaskRecord, workspace: WorkspaceVersion, is_update: bool) -> str:
        """Return a name at which the task would observe something else, "" if there is none."""

        def is_own_result(name: str) -> bool:
            if name not in record.written or (name in record.listed and name not in record.created):
                return False
            if name in record.read and name not in record.created and not is_update:
                return False
            return self._is_as_left(name) or (name in self._appended and name not in record.read)

        unobserved = [place for place, given in self._before.items() if given.may_be_link]
        names = {*record.versions, *unobserved, *self._before.keys() & record.written}
        as_inputs = {name: self._is_same_input(name, record) for name in sorted(names)}
        for name, is_same in as_inputs.items():
            if is_same is False and not is_own_result(name):
                return name
        return workspace.first_change(record, lambda name: as_inputs[name] is not None or is_own_result(name))

    def unrepeatable_change(self, record: TaskRecord) -> str:
        """Return why saving the task's files again would not do what running it does, else ""."""
        for name in record.written:
            is_there = self._digest_now(name) not in (ABSENT, FOLDER)
            if name in self._appended:
                return f"they append to {name!r}"
            folder, last = posixpath.split(name)
            patterns = record.wildcards.get(folder or ".", ()) if name in record.created else ()
            is_observed = name in record.asked or any([fnmatchcase(last, pattern) for pattern in patterns])
            if is_observed and self._digest_now(name) != ABSENT:
                return f"{name!r} exists now"
            if name in self._left and not self._is_as_left(name) and (is_there or name not in record.created):
                return f"{name!r} has changed"
        return ""

    def consumed_input(self) -> str:
        """Return a file that the task has read and its saved result has replaced or deleted, else ""."""
        record = self._run.task.record
        files = {place for place in self._differing if place in self._before}
        files = {place for place in files if not self._before[place].is_folder}
        if record is not None:  # one with an obstacle may lack reads
            files = {*files, *record.replaced}.intersection(record.read) | (
                files if record.obstacle else set()
            )
        return next(filter(self._is_as_left, sorted(files)), "")

    def appends(self) -> dict[str, bool]:
        """Return the files to which the task has appended, and whether each has the first of those lines."""
        record = self._run.task.record
        if record and not record.obstacle:
            if not any([self._path_of(name).is_file() for name in {*record.written} - {*record.replaced}]):
                return {}  # which spares the download
        return {name: _has(self._path_of(name), line) for name, line in self._appended.items() if line}

    def lost_append(self) -> str:
        """Return why the task has to run again if its saved lines were removed: they are saved only once."""
        key = f"{self._run.results[0].job.hex()} {self._run.results[0].task}"
        for name, is_there in self.appends().items():
            if not is_there and SaveLog(Home(default_home()).saved).has_appended(self._path_of(name), key):
                return f"their lines were removed from {name!r}"
        return ""

    def _is_same_input(self, name: str, record: TaskRecord) -> bool | None:
        """Return whether the task's inputs give it the same at a name; None if its workspace decides."""
        before = self._before.get(name)
        if around := [place for place in self._differing if is_within(name, place)]:
            if around == [name] and before and before.is_folder and name not in record.listed:
                return name in self._now or self._digest_now(name) == FOLDER
            # A workspace has the files of a folder one by one, and those that are no longer inputs.
            return None if record.versions.get(name) else False
        if not any([is_within(name, place) for place in self._now]):
            return None
        return before is None or before.is_folder or before.time_ns == self._now[name].time_ns

    def _is_as_left(self, name: str) -> bool:
        if (left := self._left.get(name)) is None:
            return False
        return self._digest_now(name) == {layers.FOLDER: FOLDER, layers.REMOVED: ABSENT}.get(
            left.kind, left.digest
        )

    def _digest_now(self, name: str) -> bytes:
        if (given := self._now.get(name)) is None:
            return digest_at(self._path_of(name))
        return FOLDER if given.is_folder else given.digest

    def _path_of(self, name: str) -> Path:
        return Path(os.path.normpath(self._root / name))

    @functools.cached_property
    def _left(self) -> dict[str, LeftFile]:
        return {} if self._run.task.is_lost else left_files(self._mesh, self._run.results)

    @functools.cached_property
    def _appended(self) -> dict[str, bytes]:
        return {name: left.first_line for name, left in self._left.items() if left.kind == layers.TAIL}


def _has(path: Path, line: bytes) -> bool:
    with contextlib.suppress(OSError, ValueError), reading(path) as file:  # ValueError: it is empty
        return mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ).find(line) >= 0
    return False
