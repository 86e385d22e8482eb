"""Offers the steps of a new job what another job has finished; see `swarm.workspace.steps.earlier_runs`."""

from __future__ import annotations

import contextlib
import functools
import posixpath
from collections import defaultdict
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, NamedTuple, final

from swarm.client.errors import Refused
from swarm.client.management.task_records import finished_tasks
from swarm.client.reuse.finished_tasks import Present, change_of_settings
from swarm.client.reuse.node_check import changed_files
from swarm.client.specs.parts import Data
from swarm.client.specs.source_files import SourceFile
from swarm.client.steps.results import StepResults, saved_position
from swarm.exec.ipc.missed_files import OUTSIDE_MARK
from swarm.exec.runtime.reuse.task_record import TaskRecord, is_results_folder, task_record_untrusted
from swarm.home.directory import Home, default_home
from swarm.trees.results import has_appended
from swarm.trees.save_log import SaveLog
from swarm.wire.messages import ENCODING_RAW
from swarm.workspace.observations import Seen, digest_at, names_in, version_at
from swarm.workspace.steps.earlier_runs import EarlierRun, packed_runs
from swarm.workspace.steps.layers import FILE, SAVED_TAIL, TAIL, TAILS, Change, histories
from swarm.workspace.steps.records import StepRecord
from swarm.workspace.tracing.builds import absent_here

if TYPE_CHECKING:
    from swarm.client.management.results import Listing, Result
    from swarm.client.management.session import WorkSession


class _Finished(NamedTuple):
    run: EarlierRun
    of_node: TaskRecord | None
    environment: bytes


@final
class FinishedSteps:
    """Those among the results of a job. It has to live until the new job is sent.

    Args:
        is_update: whether the new job goes on from that one, and must apply no change twice. Otherwise a step
            that has appended to a file, or replaced its input, runs again as it would in a script.

    Attributes:
        offer: the `EarlierSteps` of the new job, given first the steps that have to run in any case.

    Raises:
        SwarmError: the mesh is out of reach.
    """

    def __init__(self, mesh: WorkSession, results: Listing, present: Present, is_update: bool = True) -> None:
        self._results, self._present, self._root = StepResults(mesh), present, present.root
        self._log = SaveLog(Home(default_home()).saved)
        self._appended: set[str] = set()
        self.offer, self._is_own = functools.cache(self._offer), functools.cache(self._is_own_result)
        tasks_of, finished = functools.cache(lambda job: dict(finished_tasks(mesh, job))), list[_Finished]()
        # A reused run would not tell again that it has lacked one of this computer's programs or files.
        self._lacking = {
            (job, task)
            for job, _ in results.jobs()
            for task, name in results.unstarted(job)
            if name.startswith(OUTSIDE_MARK) or not absent_here([name], self._root)
        }
        for own in results:
            if own[-1].step and (task := tasks_of(own[0].job).get(own[0].task)) and not task.is_lost:
                with contextlib.suppress(Refused):
                    finished += self._runs_of(own, task.environment)
        self._histories = histories([change for one in finished for change in one.run.changes])
        self._renewed = {
            one.name for some in self._histories.values() for one in some if one.kind not in TAILS
        }
        records = [one.of_node for one in finished if one.of_node]
        self._changed = changed_files(mesh, {(one.node, file) for one in records for file in one.node_files})
        self._by_name = defaultdict[str, list[_Finished]](list)
        for one in finished:
            has_appends = any([change.kind in TAILS for change in one.run.changes])
            if not is_update and (has_appends or self._consumed(one.run.record)):
                continue
            for name in {one.run.record.name, one.run.record.step}:
                self._by_name[name].append(one)

    def _runs_of(self, task: list[Result], environment: bytes) -> list[_Finished]:
        first, *others = [
            Change((0, 0), "", FILE, one.encoding, size=one.size, source=self._results.source_of(one))
            for one in task[:-1]
        ]
        changes = defaultdict[object, list[Change]](list)
        for one in self._results.changes(task[-1]):
            changes[one.order].append(self._tail(one, task[0]) if one.kind in TAILS else one)
        found, offset = [], 0
        for record in self._results.records(task[-1]):
            outputs = [first._replace(offset=offset, size=record.stdout_bytes), *others]
            may_count = record.of_node and (task[0].job, task[0].task) not in self._lacking
            of_node = task_record_untrusted(record.of_node) if may_count else None
            found.append(
                _Finished(EarlierRun(record, outputs, changes[record.order], [], ""), of_node, environment)
            )
            offset += record.stdout_bytes
        return found

    def _tail(self, change: Change, task: Result) -> Change:
        path = self._root / change.name
        was_saved = change.kind == SAVED_TAIL or has_appended(
            self._log, path, f"{task.job.hex()} {task.task}"
        )
        is_saved = was_saved and sum(version_at(path)[1:2]) >= max(change.size, 1)
        if is_saved:
            self._appended.add(change.name)
        return change._replace(kind=SAVED_TAIL if is_saved else TAIL)

    def _offer(self, forced: tuple[str, ...], name: str, environment: bytes) -> Data | None:
        is_forced = any([name == step or name.startswith(f"{step}[") for step in forced])
        runs = []
        for run, of_node, before in self._by_name.get(name, ()):
            consumed = self._consumed(run.record) or self._saved_append(run)
            if (
                of_node is not None
                and not is_forced
                and not change_of_settings(of_node, before, environment, self._present)
                and not any([(of_node.node, one) in self._changed for one in of_node.node_files])
            ):
                runs.append(run._replace(unchanged=self._unchanged(run.record), consumed=consumed))
            elif consumed:
                runs.append(EarlierRun(run.record, [], [], [], consumed))
        if not runs:
            return None
        return Data(SourceFile.at(self._results.spooled(packed_runs(runs))), ENCODING_RAW, "earlier runs")

    def _is_own_result(self, name: str) -> bool:
        return saved_position(self._histories.get(name, []), self._root / name) >= 0

    def _unchanged(self, record: StepRecord) -> list[str]:
        found = [
            name
            for name, one in record.seen.items()
            if not one.is_inherited and self._counts_as(one, name, record)
        ]
        for folder, names in record.listed.items():
            patterns = record.wildcards.get(folder, ("*",))
            for last in names.keys() ^ names_in(self._root / folder):
                name = posixpath.normpath(f"{folder}/{last}")
                is_skipped = name in self._histories and not any([fnmatchcase(last, one) for one in patterns])
                is_own = (name in record.changes or last in names) and self._is_own(name)
                is_result = is_results_folder(name) or self._root / name in self._present.destinations
                found += [name] * (is_result or (name not in record.seen and (is_skipped or is_own)))
        return found

    def _counts_as(self, seen: Seen, name: str, record: StepRecord) -> bool:
        """Return whether a name that has another version than a run has seen is no change for that run.

        The results of other steps are a change: it may have looked for them in order to remove them.
        """
        if (now := version_at(path := self._root / name)) == seen.version:
            return False
        if seen.matches(path, now, self._is_own(name)):
            return True
        if name not in record.changes:
            return not now and self._is_own(name)
        if name in self._appended:
            return not seen.is_read
        if seen.is_missed and path.is_dir() and len(self._histories[name]) == 1:  # else no step empties it
            return all(
                f"{name}/{one.relative_to(path).as_posix()}" in record.changes for one in path.rglob("*")
            )
        return self._is_own(name)

    def _consumed(self, record: StepRecord) -> str:
        for name in sorted(record.changes.keys() & record.seen.keys()):
            seen = record.seen[name]
            if seen.is_read and seen.version[1:] and not seen.is_inherited and self._is_own(name):
                if digest_at(self._root / name) != seen.digest:
                    return name
        return ""

    def _saved_append(self, run: EarlierRun) -> str:
        """Return a file here that has what a run appended, and that no step begins anew; else ""."""
        names = [change.name for change in run.changes if change.kind == SAVED_TAIL]
        return next((name for name in names if name not in self._renewed), "")
