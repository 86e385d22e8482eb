"""Leaves out of a map, or another job of commands, the tasks that the planner finds done in an earlier one.

A reused task becomes empty data, as in a plain retry, so its inputs are not sent again. Its results stay with
the job that made them, so they are printed in their order and saved only once.
"""

from __future__ import annotations

import contextlib
import functools
import mmap
import os
import tarfile
from collections import Counter
from collections.abc import Collection, Iterable
from itertools import dropwhile, takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.cli.jobs.retrying.submissions import Submission, submission_of
from swarm.cli.shared import complain
from swarm.client.connection.script_restart import ask_patiently
from swarm.client.management.misses import sought_names
from swarm.client.management.queries import ENDED
from swarm.client.management.results import CREATED, Listing, Result, list_results
from swarm.client.management.task_records import FinishedTask, finished_tasks
from swarm.client.reuse.earlier_runs import EarlierRuns, Run
from swarm.client.reuse.forcing import forced_nodes
from swarm.client.reuse.planner import Graph, Plan
from swarm.client.reuse.record_check import Present, RecordCheck
from swarm.client.reuse.reports import print_plan, reuse_line
from swarm.client.reuse.saved_changes import SavedChanges
from swarm.client.specs.options import make_options
from swarm.client.specs.parts import Data
from swarm.client.steps.graph_changes import saved_position
from swarm.core.errors import SwarmError
from swarm.core.ids import JOB_ID_SIZE, parse_short, short
from swarm.home.directory import Home, default_home
from swarm.results.save_log import SaveLog
from swarm.serialization.folders.snapshots import PiecesFile
from swarm.trees.descriptors import reading
from swarm.trees.layout import from_result_name, is_within
from swarm.trees.originals import CLAIMED, NEW_MODE, UNOBSERVED_NEW, read_originals
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import TaskSpec, data_output_untrusted
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_MEMBER, ENCODING_RAW, KIND_DATA, KIND_PROGRAM
from swarm.wire.slices import member_untrusted
from swarm.workspace.steps.layers import FOLDER
from swarm.workspace.steps.records import BLANK

if TYPE_CHECKING:
    from swarm.cli.submit.arguments import JobArguments
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

_NOTHING: Final = Data(b"", ENCODING_RAW).payload()
_OF_DELIVERY: Final = ("inputs", "times", "write", "uses", "record")
"""The keys of a program's payload that say how it gets its files, and not what it does."""


class _Input(NamedTuple):
    """Its `time_ns` is None unless it has that of the user's file."""

    digest: bytes
    encoding: int
    time_ns: int | None = None


class _Command(NamedTuple):
    """Its key leaves out the files that it is given, which its own results may have replaced."""

    key: bytes
    inputs: dict[str, _Input]


class _Finished(NamedTuple):
    """A task of the earlier job, with the result that has its files."""

    files: Result
    task: FinishedTask
    command: _Command


def leave_out_finished(
    opened: Mesh, job: ClientJob, now: Submission, args: JobArguments, environment: bytes, updated: str = ""
) -> None:
    """Replace the tasks of a job that the `updated` one has done, or else the last map with its command.

    Raises:
        SwarmError: ``--rerun`` names no task, a file would be changed twice, or the mesh is out of reach.
    """
    specs = job.builder.pending_specs()
    total = job.builder.run_count
    earlier = updated or _last_map(opened, now)
    before = (earlier and submission_of(earlier)) or now
    results = list_results(opened, earlier, say=complain)[1] if earlier else Listing([], None)
    finished = _finished_in(opened, results)
    commands = _commands_in(specs)
    root = Path(args.working_dir or "").resolve()
    saved = _saved_changes(updated, root, finished.values(), args) if updated else None

    runs = EarlierRuns([], set())
    if any([spec.options.reuse_s > 0 for spec in specs]):  # the age of each run counts
        runs.rows.update({row["job"]: row for row in ask_patiently(opened, "jobs", {})})
    graph = {key: run.task for key, run in finished.items()}
    for key, run in finished.items():
        runs.by_key[key].append(Run(run.task, graph, False, {}))
        runs.names[run.files.name] = ""
    has_other_packages = now.packages != before.packages
    present = Present(has_other_packages, now.included != before.included, sought_names(opened, results))
    every = [run for some in runs.by_key.values() for run in some]
    check = RecordCheck(opened, every, job, Path(), saved, environment, present)

    names = set(forced_nodes(args.rerun, {specs[task].name: specs[task].name for task in job.table.bare}))
    forced = {task for task in job.table.bare if specs[task].name in names}
    outdated = {
        index: why
        for index, command in commands.items()
        if command.key in finished and (why := _why_outdated(finished[command.key], command, root, saved))
    }
    keys = [commands[index].key if index in commands else b"" for index in range(len(specs))]
    plan = Plan(Graph(specs, keys, (), forced, outdated=outdated), runs, check)
    reused = {index: finished[command.key] for index, command in commands.items() if index not in plan.open}
    if saved is not None:
        saved.refuse_second_change({specs[index].name: plan.reasons.get(index) for index in plan.open})
        running = {specs[index].name for index in plan.open}
        is_in_place = args.is_tree and args.save is not None and args.save.resolve() == root
        for key in sorted(finished.keys() - {commands[index].key for index in reused}):
            run = finished[key]
            _refuse_repetition(opened, run, root, is_in_place and run.files.name in running)

    line = reuse_line(len(reused), total, list(filter(None, plan.reasons.values())))
    if args.dry_run:
        print_plan(plan, specs)
        complain(f"would have {line}")
        return
    if reused:
        job.builder.replace_pending(_replacements(specs, reused))
        pairs = [number for index, run in reused.items() for number in (index, run.files.order)]
        job.meta.update(retry_of=parse_short(earlier, JOB_ID_SIZE), shift=0, reused=pairs)
    complain(f"job {short(job.job)} {line}")


def content_of(given: Output) -> tuple[bytes, int]:
    """Return the digest and the encoding of an input, also if it travels in a pack."""
    content = member_untrusted(given.data or b"")[1] if given.encoding == ENCODING_MEMBER else given
    return content.digest, content.encoding


def _last_map(opened: Mesh, now: Submission) -> str:
    """Return the latest ended map with the command and folder of a submission, "" if there is none."""

    def command_of(submission: Submission) -> tuple[str, list[str]]:
        words = dropwhile(lambda word: word != "--", submission.words)
        return submission.folder, list(takewhile(lambda word: word != ":::", words))

    for row in reversed(opened.jobs()):
        earlier = submission_of(row["job"]) if row["state"] in ENDED else None
        if earlier is not None and earlier.command == "map" and command_of(earlier) == command_of(now):
            return str(row["job"])
    return ""


def _finished_in(opened: Mesh, results: Listing) -> dict[bytes, _Finished]:
    tasks_of = functools.cache(lambda job: dict(finished_tasks(opened, job)))
    counts = Counter[bytes]()
    found = {}
    for own in results:
        if (task := tasks_of(own[0].job).get(own[0].task)) and task.payload:
            command = _command_of(task.payload, [*task.inputs], counts)
            files = next((result for result in own if result.role == CREATED), own[0])
            found[command.key] = _Finished(files, task, command)
    return found


def _commands_in(specs: list[TaskSpec]) -> dict[int, _Command]:
    data = [data_output_untrusted(spec.payload) if spec.kind == KIND_DATA else None for spec in specs]
    counts = Counter[bytes]()
    return {
        index: _command_of(spec.payload, [data[source] for source in spec.inputs[::2]], counts)
        for index, spec in enumerate(specs)
        if spec.kind == KIND_PROGRAM
    }


def _command_of(payload: bytes, inputs: list[Output | None], counts: Counter[bytes]) -> _Command:
    """Return that of the next task. An input is None if it has yet to be computed, and equals no other."""
    order: Any = unpack_untrusted(payload)
    given = [content_of(output) if output else (os.urandom(16), ENCODING_RAW) for output in inputs]
    order["argv"] = [word if isinstance(word, str) else given[word["input"]] for word in order["argv"]]
    order["stdin"] = None if order.get("stdin") is None else given[order["stdin"]]
    digest = digest_of(
        ascii(sorted([pair for pair in order.items() if pair[0] not in _OF_DELIVERY])).encode()
    )
    counts[digest] += 1  # equal commands may draw random numbers
    times = order.get("times", {})
    by_place = {}
    for place, position in order.get("inputs", {}).items():
        content, encoding = given[position]
        by_place[place] = _Input(content, encoding, times.get(place))
    return _Command(digest + counts[digest].to_bytes(4), by_place)


def _saved_changes(job: str, root: Path, finished: Iterable[_Finished], args: JobArguments) -> SavedChanges:
    runs = []
    changes = []
    for run in finished:
        runs.append((run.files.name, run.task.record or BLANK))
        changes += [change._replace(order=(0, run.files.order)) for change in run.task.changes()]
    saved = SavedChanges(job, root, runs, changes)
    destinations = [folder.resolve() for folder in (args.save, args.output) if folder]
    saved.own.update([path.relative_to(root).as_posix() for path in destinations if root in path.parents])
    return saved


def _why_outdated(run: _Finished, now: _Command, root: Path, saved: SavedChanges | None) -> str:
    """Return why a run does not count for a reason that its dependencies do not show, else ""."""
    record = run.task.record or BLANK
    if run.task.is_lost:
        return "their results are lost"
    changes = {change.name: change for change in run.task.changes()}

    def is_as_left(name: str) -> bool:
        return name in changes and saved_position([changes[name]], root / name) >= 0

    for place in sorted({place for place, _ in run.command.inputs.items() ^ now.inputs.items()}):
        given = run.command.inputs.get(place)
        is_read = place in record.seen and record.seen[place].is_read and place not in record.made
        if given and given.encoding == ENCODING_DIRECTORY:
            # The dependencies have the versions of its files, if the workspace lists those.
            used = [name for name in record.seen if is_within(name, place) and name not in changes]
            is_same = all([record.seen[name].version for name in used])
        elif saved is not None:
            is_same = is_as_left(place) or (place in record.first_lines and not is_read)
        else:
            is_same = is_as_left(place) and not is_read
        if not is_same:
            return f"{place!r} has changed"
    # The earlier results are saved as the earlier job's: appends only once, and over no other version.
    for name, line in record.first_lines.items():
        if saved is None:
            return f"they append to {name!r}"
        key = run.files.recomputes or run.files.save_key
        if not _has(root / name, line) and SaveLog(Home(default_home()).saved).has_appended(root / name, key):
            return f"their lines were removed from {name!r}"
    for name, change in changes.items() if saved is None else ():
        is_restored = name in record.made and not os.path.lexists(root / name)
        if change.kind != FOLDER and not (is_restored or is_as_left(name)):
            return f"{name!r} has changed"
    return ""


def _refuse_repetition(opened: Mesh, run: _Finished, root: Path, runs_in_place: bool) -> None:
    """Raise SwarmError if the saved files have an effect of a finished task that no longer counts."""
    task = f"task {run.files.name!r}"
    if run.task.record is not None:
        for name, line in run.task.record.first_lines.items():
            if _has(root / name, line):
                raise SwarmError(
                    f"{task} no longer counts, but {name!r} has what it appended; "
                    "remove the job's lines or the file, and retry"
                )
    elif runs_in_place and run.files.role == CREATED and run.files.size and not run.task.is_lost:
        with tarfile.open(
            fileobj=PiecesFile(run.files.fetched(opened, is_lazy=True).content()), mode="r|"
        ) as archive:
            originals = read_originals(archive.pax_headers.get("comment", ""))
        for name, original in originals.items():
            is_new = original.change == CLAIMED or original in (NEW_MODE, UNOBSERVED_NEW)
            if not (is_new or original.is_at(root / from_result_name(name))):
                raise SwarmError(
                    f"{task} has changed {name!r}, and has no record that shows whether it may do so twice; "
                    "leave out --update to run only the unfinished tasks, or submit the work again"
                )


def _replacements(specs: list[TaskSpec], reused: Collection[int]) -> dict[int, TaskSpec]:
    """Return empty data for the reused tasks, and for the data that only they need."""
    unused = {source for index in reused for source in specs[index].inputs[::2]}
    unused -= {
        source for index, spec in enumerate(specs) if index not in reused for source in spec.inputs[::2]
    }
    return {
        index: TaskSpec(KIND_DATA, specs[index].name, -1, _NOTHING, [], 1, make_options(), False)
        for index in (*reused, *[source for source in unused if specs[source].kind == KIND_DATA])
    }


def _has(path: Path, line: bytes) -> bool:
    with contextlib.suppress(OSError, ValueError), reading(path) as file:  # ValueError: it is empty
        return bool(line) and mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ).find(line) >= 0
    return False
