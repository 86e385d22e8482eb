"""Decides which functions of a retried script's graph an earlier job has already done.

A task is found by its key, which covers its code, its arguments and the keys of its inputs. Its record tells
whether its files are unchanged. One that is reused becomes data: its result if that is needed, else nothing.
"""

from __future__ import annotations

import contextlib
import functools
import os
import sys
import tempfile
import threading
from collections import defaultdict
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, final

from swarm.client.console.stderr import say
from swarm.client.errors import Refused
from swarm.client.management.journal import jobs_of_scripts, retry_chain
from swarm.client.management.task_records import FinishedTask, finished_tasks
from swarm.client.reuse.finished_tasks import Present, change_of_settings, replacements_of, reuse_line
from swarm.client.reuse.node_check import changed_files
from swarm.client.reuse.task_changes import WorkspaceVersion
from swarm.client.specs.parts import Data
from swarm.client.specs.source_files import SourceFile
from swarm.core.ids import JOB_ID_SIZE, parse_short
from swarm.exec.ipc.environment import attached, described
from swarm.exec.ipc.variables import CHECKPOINT_VARIABLE, RECORDS_VARIABLE
from swarm.exec.runtime.reuse.script_environment import ANY_MODULE, module_version
from swarm.wire.facts import Output
from swarm.wire.job_part import STEPS, TaskSpec
from swarm.wire.messages import INLINE_SIZE_MAX, KIND_DATA

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

_SCRIPT: Final = Path(getattr(sys.modules["__main__"], "__file__", ""))
_HAS_RESUMED: Final = os.path.lexists(os.environ.get(CHECKPOINT_VARIABLE, ""))
"""A script that resumes skips graphs, and must not get their results for later, equal ones."""


class _Run(NamedTuple):
    job: bytes
    number: int
    task: FinishedTask


_lock: Final = threading.Lock()
_unused: Final[dict[str, dict[bytes, list[_Run]]]] = {}
"""By script and key, the earlier runs that no graph has taken yet, those of the latest job first."""


def reuse_calls(mesh: Mesh, job: ClientJob, script: str) -> None:
    """Let the functions of a script's unsent graph leave records, and leave out those that are done.

    Raises:
        SwarmError: the mesh is out of reach.
    """
    builder = job.builder
    if builder.signer is not None or STEPS in job.meta:  # a signature covers the tasks that make the inputs
        return
    variable = f"{module_version(ANY_MODULE)} {script} {_SCRIPT.name}"
    builder.describe_client(functools.partial(_with_records, variable))
    with _lock:
        if script not in _unused:
            _unused[script] = {} if _HAS_RESUMED else _earlier_runs(mesh, script)
        if not _unused[script]:
            return
        total, plan = builder.run_count, _Plan(mesh, job, _unused[script])
    builder.replace_pending(replacements_of(plan.specs, plan.reused))
    for task in plan.reused.keys() & plan.results.keys():
        builder.bring_pending(task, data := plan.results[task])
        if job.table.is_wanted(task):  # the mesh tells of no data
            job.table.settle(task, [Output(data.key[:-1], data.size, data.encoding, data.read())], False)
    say(f"swarm: {reuse_line(len(plan.reused), total, list(filter(None, plan.reasons.values())))}\n")


def _with_records(variable: str, environment: bytes) -> bytes:
    if not (environment and (given := described(environment)).workspace):
        return environment
    found = given._replace(variables={**given.variables, RECORDS_VARIABLE: variable}).packed()
    return attached(environment).packed_with(found)


def _earlier_runs(mesh: Mesh, script: str) -> dict[bytes, list[_Run]]:
    runs, scripts = dict[bytes, list[_Run]](), retry_chain(mesh, script)[1:]
    rows = jobs_of_scripts(mesh, scripts) if scripts else []
    for row in sorted(rows, key=lambda row: scripts.index(row["parent"])):
        if not (row.get("is_session") or row.get("is_auxiliary")):
            job = parse_short(row["job"], JOB_ID_SIZE)
            with contextlib.suppress(Refused):  # it has just expired
                for number, task in finished_tasks(mesh, job, of_graph=True):
                    runs.setdefault(task.key, []).append(_Run(job, number, task))
    return runs


@final
class _Plan:
    """Which tasks of one graph are reused.

    Attributes:
        reused: those, with their earlier runs.
        reasons: why each other one runs; "" if it has not finished before.
        results: of the reused tasks that are needed.
    """

    def __init__(self, mesh: Mesh, job: ClientJob, earlier: dict[bytes, list[_Run]]) -> None:
        assert job.builder.keys is not None, "the jobs of scripts have keys"
        self._mesh, self.specs = mesh, job.builder.pending_specs()
        self.reused, self.reasons, self.results = dict[int, _Run](), dict[int, str](), dict[int, Data]()
        self._workspace, self._users = (
            WorkspaceVersion(job.builder.environment, _SCRIPT),
            defaultdict[int, list[int]](list),
        )
        self._names = {run.task.name for runs in earlier.values() for run in runs}
        offers = [earlier.get(key, []) for key in job.builder.keys.by_task]
        records = [run.task.record for runs in offers for run in runs if run.task.record]
        self._changed = changed_files(mesh, {(one.node, file) for one in records for file in one.node_files})
        for index, spec in enumerate(self.specs):
            if spec.kind != KIND_DATA:
                self._match(index, spec, offers[index])
        needed = [source for index in self.reasons for source in _inputs_of(self.specs[index])]
        needed += [(one, self.specs[one].output_count - 1) for one in self.reused if job.table.is_wanted(one)]
        for task, output in needed:
            if task in self.reused and (why := self._fetch(task, output)):
                needed += self._run_again(task, why)

    def _match(self, index: int, spec: TaskSpec, runs: list[_Run]) -> None:
        """Take the latest of some runs with a task's key that still counts, or note why none does."""
        why = "their code, arguments or inputs have changed" * (spec.name in self._names)
        for source in spec.inputs[::2]:
            self._users[source].append(index)
        for position, run in enumerate(runs):
            if not (change := self._change_of(spec, run.task)):
                self.reused[index] = runs.pop(position)
                return
            why = why if position else change
        self.reasons[index] = why

    def _change_of(self, spec: TaskSpec, earlier: FinishedTask) -> str:
        for position, (source, output) in enumerate(_inputs_of(spec)):
            if source in self.reasons:
                return self.reasons[source] or "their inputs have changed"
            if source in self.reused:  # another job may have computed it since
                made = self.reused[source].task.outputs[output]
                if [one.digest for one in earlier.inputs[position : position + 1]] != [made.digest]:
                    return "their inputs have changed"
        if (record := earlier.record) is None:
            return "they have no record of what they read"
        environments = earlier.environment, spec.options.environment
        present = Present(Path(), [], len(set(map(_packages_of, environments))) > 1, False, set())
        changed = [one for one in record.node_files if (record.node, one) in self._changed]
        if why := change_of_settings(record, *environments, present) or (changed and changed[0].change()):
            return why
        name = self._workspace.first_change(record)
        return name and f"{name!r} has changed"

    def _fetch(self, task: int, output: int) -> str:
        """Add the result of a reused task to `results`; return why that is not possible, else ""."""
        if output:
            return "a task that they need has several outputs"
        if task not in self.results:
            job, number, earlier = self.reused[task]
            content = earlier.outputs[0].data
            try:
                content = self._mesh.fetch_output(job, number, 0)[0] if content is None else content
            except Refused:
                return "a result that they need is no longer stored"
            self.results[task] = Data(_spooled(content), earlier.outputs[0].encoding, earlier.name)
        return ""

    def _run_again(self, first: int, why: str) -> list[tuple[int, int]]:
        """Let a task run after all, and its users, since its result may differ; return their inputs."""
        waiting, needed = [first], list[tuple[int, int]]()
        for task in waiting:
            if self.reused.pop(task, None):
                self.reasons[task] = why
                waiting += self._users[task]
                needed += _inputs_of(self.specs[task])
        return needed


def _inputs_of(spec: TaskSpec) -> list[tuple[int, int]]:
    return list(zip(spec.inputs[::2], spec.inputs[1::2], strict=True))


@functools.lru_cache(16)
def _packages_of(environment: bytes) -> str:
    return described(environment).variables.get(RECORDS_VARIABLE, "").partition(" ")[0]


def _spooled(content: bytes) -> bytes | SourceFile:
    """Move a large result to the script's temporary folder: all of them together may not fit in memory."""
    if len(content) <= INLINE_SIZE_MAX:
        return content
    with tempfile.NamedTemporaryFile(delete=False) as file:
        file.write(content)
    return SourceFile.at(Path(file.name))
