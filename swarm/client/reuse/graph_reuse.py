"""Gives a graph the results of earlier jobs: after a restart or a retry of its script, or when asked to.

A script's job says in `REUSE` what its command line has asked for: ``rerun`` has patterns, and ``is_dry``
stands for ``--dry-run``. The job of a graph has `GraphPickling.digests` there if its keys are identities.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import itertools
import os
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Hashable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.connection.script_restart import ask_patiently, pick_up_graph
from swarm.client.console.stderr import say, say_once
from swarm.client.errors import Refused
from swarm.client.jobs.building.task_keys import TaskKeys
from swarm.client.jobs.collector import without_collector
from swarm.client.jobs.reruns import script_folder
from swarm.client.management.journal import jobs_of_scripts, retry_chain
from swarm.client.management.task_records import finished_tasks
from swarm.client.program_end import fail_at_exit
from swarm.client.reuse.cached_results import CachedResults
from swarm.client.reuse.earlier_runs import EarlierRuns, Submission, key_parts_of, sample_of
from swarm.client.reuse.expected_items import ExpectedGraph, latest_splits
from swarm.client.reuse.forcing import forced_nodes, nodes_matching
from swarm.client.reuse.graph_pickling import GraphPickling
from swarm.client.reuse.lineage import Lineage, earlier_graphs, inherited_lineage, place_of
from swarm.client.reuse.module_sources import read_sources
from swarm.client.reuse.planner import OTHER_KEY, Graph, Plan
from swarm.client.reuse.record_check import RecordCheck
from swarm.client.reuse.reports import print_plan, reuse_line
from swarm.client.specs.environments import packed_environment
from swarm.client.specs.local_inputs import folder_until_exit
from swarm.client.specs.sendable import readable
from swarm.core.errors import SwarmError
from swarm.exec.ipc.environment import attached, described
from swarm.exec.ipc.submitter import inherited_shell
from swarm.exec.ipc.variables import (
    CHECKPOINT_VARIABLE,
    IGNORE_READS_MARK,
    RECORD_READS_MARK,
    RECORDS_VARIABLE,
)
from swarm.exec.runtime.reuse.script_environment import ANY_MODULE, forget_versions, module_version
from swarm.packages.platforms import installed_folders
from swarm.serialization.caching.stable_digests import ALL_TEXT, AS_STORED
from swarm.wire.batches import cut_rows
from swarm.wire.facts import digest_of
from swarm.wire.job_part import KEY_PARTS, NOT_REUSED, REUSE, SAMPLE
from swarm.workspace.project import Workspace

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.management.session import WorkSession
    from swarm.client.reuse.saved_changes import SavedChanges
    from swarm.wire.facts import Completion

REASONS_MAX: Final = 10_000
FINISHING_S: Final = 10.0
"""How long a restarted script waits for the running tasks of the graph that it has replaced."""
_SCRIPT: Final = Path(getattr(sys.modules["__main__"], "__file__", ""))
_HAS_RESUMED: Final = os.path.lexists(os.environ.get(CHECKPOINT_VARIABLE, ""))
"""A script that resumes skips graphs, and must not get their results for later, equal ones."""
_lock = threading.Lock()
if hasattr(os, "register_at_fork"):  # another thread may hold it
    os.register_at_fork(after_in_child=lambda: globals().update(_lock=threading.Lock()))


@final
class _Script:
    """What the graphs of a submitted script share, given the short id of its job.

    Attributes:
        request: what its command line has asked for; None if nothing.
        unmatched: the patterns of ``--rerun`` that no graph has matched yet.
    """

    def __init__(self, mesh: WorkSession, script: str) -> None:
        chain = retry_chain(mesh, script)
        rows = ask_patiently(mesh, "jobs", {"script": script})
        row: dict[str, Any] = next((row for row in rows if row["job"] == script), {})
        if len(chain) > 1 or len(rows) > 1 or row.get("restarts"):
            rows = jobs_of_scripts(mesh, chain)
        graphs = [[] if _HAS_RESUMED else _graphs_of(rows, parent) for parent in chain]
        self.request: dict[str, Any] | None = row.get(REUSE)
        self.unmatched = set[str]((self.request or {}).get("rerun", ()))
        self._row = row
        self._chain = chain
        self._submissions = [
            Submission(some, parent == script, True)
            for parent, some in zip(chain, graphs, strict=True)
            if some
        ]
        self._earlier: dict[bool, EarlierRuns] = {}
        self._taken: set[bytes] = set()
        atexit.register(self._refuse_unmatched)

    def earlier_runs(self, mesh: WorkSession, is_asked: bool) -> EarlierRuns:
        """Return the runs of its earlier attempts and retried jobs, and if asked those of its folder."""
        if is_asked not in self._earlier:
            others = _submissions_from(mesh, self._row, self._chain) if is_asked and not _HAS_RESUMED else []
            self._earlier[is_asked] = EarlierRuns([*self._submissions, *others], self._taken)
        return self._earlier[is_asked]

    def owner(self) -> tuple[str, str]:
        """Return the folder from which it was submitted, and by whom."""
        return self._row.get("folder", ""), self._row.get("submitter", "")

    def _refuse_unmatched(self) -> None:
        for pattern in sorted(self.unmatched):
            say(f"swarm: --rerun {pattern!r} has matched no task; `swarm job` lists them\n")
            fail_at_exit()


_scripts: Final[dict[str, _Script]] = {}


@final
class GraphReuse:
    """Accompanies one graph from before it is built until it is sent.

    Args:
        job: empty.
        script: the short id of the job whose script this program is, else "".
        is_asked: whether the caller of `Mesh.run_graph` has asked for reuse.
        rerun, dry_run: as for `Mesh.run_graph`.
        updated: of the job whose update this is.

    Attributes:
        pickling: the block in which the graph is built.

    Raises:
        SwarmError: the mesh is out of reach.
    """

    def __init__(
        self,
        mesh: WorkSession,
        job: ClientJob,
        script: str,
        is_asked: bool,
        rerun: list[Hashable],
        dry_run: bool,
        updated: SavedChanges | None = None,
    ) -> None:
        self._mesh = mesh
        self._job = job
        self._parent = script
        self._rerun = rerun
        self._updated = updated
        with _lock:
            if script and script not in _scripts:
                _scripts[script] = _Script(mesh, script)
        self._script = _scripts.get(script)
        self._request = self._script.request if self._script else None
        self._is_of_task = "caller" in job.meta and RECORDS_VARIABLE in os.environ
        self._lineage = inherited_lineage(mesh) if self._is_of_task else None
        self._is_asked = (
            is_asked or self._request is not None or bool(self._lineage and self._lineage.is_asked)
        )
        self._is_dry = dry_run or bool(self._request and self._request.get("is_dry"))
        job.builder.key_graph()
        if script and not inherited_shell().is_judged:  # 0.9 has submitted it, and it may be starting again
            readable = AS_STORED
        else:  # a task lacks the script
            readable = ALL_TEXT if self._is_of_task else read_sources(_SCRIPT).readable
        pickling = GraphPickling(readable)
        job.meta[REUSE] = pickling.digests  # which grow while the graph is built
        self.pickling = pickling.active()
        if not (script or self._is_of_task):
            job.meta.setdefault("origins", [_own_folder()])
            job.builder.setup.use_environment(_traced(job))
            forget_versions()  # a notebook may have installed packages since its last graph

    def prepare(self, kept: list[int]) -> None:
        """Let the built graph leave records, and offer it the runs that still count.

        If an earlier attempt of the script has submitted an equal graph, the job becomes that one instead.

        Raises:
            GraphError: a name in `rerun` matches no task.
            SystemExit: the script was submitted with ``--dry-run``.
            SwarmError: the mesh is out of reach.
        """
        job = self._job
        forced = self._forced()
        if job.builder.signer is None:  # a signature covers the tasks' environments
            job.builder.describe_client(functools.partial(_with_records, self._records_variable()))
        assert job.builder.keys is not None, "the constructor has given it keys"
        keys = job.builder.keys
        job.meta[SAMPLE] = sample_of(keys.of_runs)
        job.meta[KEY_PARTS] = keys.parts
        may_look = self._is_asked or keys.has_reusable
        with _lock:
            earlier = self._earlier_runs(may_look)
            if self._script is not None and not self._is_dry:
                replaced = pick_up_graph(self._mesh, job, self._parent, kept)
                if job.builder.is_found():
                    earlier.note_followed(self._mesh, job.job)
                    return
                _wait_until_still(self._mesh, replaced)
            self._pass_on_lineage(earlier, forced, keys)
            if may_look or not earlier.is_empty:
                with _planning(self._is_of_task):
                    self._plan(earlier, forced, keys)
        if self._request and self._request.get("is_dry"):
            raise SystemExit

    def _records_variable(self) -> str:
        if self._is_of_task:  # without skeletons, the files of modules count
            installed, script, name = os.environ[RECORDS_VARIABLE].split(" ", 2)
            return f"{installed} {script.partition(':')[0]}: {name}"
        modules = read_sources(_SCRIPT).digests  # building may have imported modules
        name = str(_SCRIPT).removeprefix(f"{script_folder()}/") if self._parent else _SCRIPT.name
        packages = module_version(ANY_MODULE) if self._parent else _digest_of_installed()
        return f"{packages} {self._parent}:{modules} {name}"

    def _pass_on_lineage(self, earlier: EarlierRuns, forced: set[int], keys: TaskKeys) -> None:
        job = self._job
        job.is_reusable = self._lineage is not None and not (forced or keys.limited)
        if self._lineage is not None:
            place = self._lineage.place
        elif self._script is not None:
            place = place_of(*self._script.owner(), job.meta.get("session_number"))
        else:
            place = place_of(_own_folder(), job.meta["submitter"])
        if not (job.is_named or (self._is_of_task and self._lineage is None)):
            job.meta.update(Lineage(place, self._is_asked, earlier.retried, forced | keys.limited).to_meta())

    def _earlier_runs(self, is_asked: bool) -> EarlierRuns:
        if self._is_of_task:
            return EarlierRuns(
                earlier_graphs(self._mesh, self._lineage, is_asked) if self._lineage else [], set()
            )
        if self._script is not None:
            return self._script.earlier_runs(self._mesh, is_asked)
        return EarlierRuns(self._own_submissions(is_asked), set())

    def _own_submissions(self, is_asked: bool) -> list[Submission]:
        chain = retry_chain(self._mesh, self._updated.job) if self._updated else []
        rows = {row["job"]: row for row in ask_patiently(self._mesh, "jobs", {})} if chain else {}
        own = {"folder": _own_folder(), "submitter": self._job.meta["submitter"]}
        others = _submissions_from(self._mesh, own, chain) if is_asked else []
        return [Submission([rows[job]], is_retried=True) for job in chain if job in rows] + others

    def _forced(self) -> set[int]:
        builder = self._job.builder
        patterns = (self._request or {}).get("rerun", ())
        if not (patterns or self._rerun):
            return set()
        names = {node: builder.task_name(task) for node, task in builder.graph.nodes.items()}
        names |= {node: names[node].partition("[")[0] for node in builder.graph.fan_outs}
        forced = forced_nodes(self._rerun, names)
        for pattern in patterns:
            if (nodes := nodes_matching(pattern, names)) and self._script is not None:
                self._script.unmatched.discard(pattern)
            forced += nodes
        return {task for node in forced for task in builder.graph.tasks_of(node)}

    def _plan(self, earlier: EarlierRuns, forced: set[int], keys: TaskKeys) -> None:
        mesh, job = self._mesh, self._job
        expected, plan = self._plan_with_items(earlier, forced, keys)
        specs = expected.specs
        stored = CachedResults(mesh, job.job)
        needed = plan.settle(stored.has)
        while not (self._is_dry or stored.adopt({expected.tasks[at]: one for at, one in needed.items()})):
            needed = plan.settle(stored.has)
        if self._updated is not None:
            self._updated.refuse_second_change(
                {specs[task].name: plan.reasons.get(task) for task in plan.open}
            )
        for task, report in plan.reports():
            job.builder.guard.take(expected.tasks[task], report)
        if self._is_dry:
            print_plan(plan, specs)
        else:
            self._offer(plan.take_offers(expected.tasks))
        by_reason: dict[str, list[int]] = {}
        for task, reason in itertools.islice(plan.reasons.items(), REASONS_MAX):
            by_reason.setdefault(reason or "they had not succeeded, or are new", []).append(
                expected.tasks[task]
            )
        if not job.is_named:  # which has the same content at each submission
            job.meta[NOT_REUSED] = by_reason
        if self._is_of_task and not self._is_dry:  # a fan-out may have thousands
            return
        total = expected.run_count()
        reasons = list(filter(None, plan.reasons.values()))
        line = reuse_line(total - len(plan.open), total, reasons, len(plan.open) - len(plan.reasons))
        if job.is_of_calls and total == 1:  # a loop may submit thousands
            say_once(line)
        else:
            say(f"swarm: {'would have ' if self._is_dry else ''}{line}\n")
        if len(plan.open) > len(plan.reasons) and job.is_graph and not self._is_dry:
            mesh.on_close.append(self._say_outcome)

    def _plan_with_items(
        self, earlier: EarlierRuns, forced: set[int], keys: TaskKeys
    ) -> tuple[ExpectedGraph, Plan]:
        """Match the job's tasks and the items that it expects, and let it tell the leader of those."""
        builder = self._job.builder
        specs = builder.pending_specs()
        earlier.read_for(self._mesh, keys.of_runs)
        expected = ExpectedGraph(specs, keys.by_task, latest_splits(specs, keys.by_task, earlier))
        while other := expected.corrected(plan := self._match(expected, earlier, forced, keys)):
            expected = other
        for root, payload in expected.roots().items():
            builder.graph.templates[root].payload = payload
        return expected, plan

    def _match(self, expected: ExpectedGraph, earlier: EarlierRuns, forced: set[int], keys: TaskKeys) -> Plan:
        mesh, job = self._mesh, self._job
        own_keys = expected.own_keys()
        earlier.read_for(mesh, own_keys)
        runs = [run for key in own_keys for run in earlier.untaken(key)]
        script = Path(os.environ[RECORDS_VARIABLE].split(" ", 2)[2]) if self._is_of_task else _SCRIPT
        check = RecordCheck(mesh, runs, job, script, self._updated)
        wanted = [at for at, task in enumerate(expected.templates) if job.table.is_wanted(task)]
        forced = {at for at, task in enumerate(expected.templates) if task in forced}
        parts_of = functools.cache(functools.partial(key_parts_of, mesh))

        def difference(key: bytes, earlier_job: str) -> str:
            part = keys.difference(key, parts_of(earlier_job))
            why = f"{part} has changed" if part else OTHER_KEY
            if bool(earlier.rows[earlier_job].get("parent")) != ("parent" in job.meta):
                # A submitted script may move to a node with other paths, so its keys leave the folder out.
                why += ", or they name the script's folder and only one run was under `swarm submit`"
            return why

        graph = Graph(expected.specs, expected.keys, wanted, forced, self._is_asked, difference)
        return Plan(graph, earlier, check)

    def _say_outcome(self, _cancel: bool) -> None:
        """Tell how many tasks were reused, now that it is known which inputs have come out the same."""
        job = self._job
        if job.state == "done":
            with contextlib.suppress(SwarmError):
                tasks = finished_tasks(self._mesh, job.job, of_graph=True)
                count = sum([not task.origin.startswith(job.job) for _, task in tasks])
                say(f"swarm: in the end, {count:,} of {job.counts[0]:,} tasks were reused\n")

    def _offer(self, offers: list[Completion]) -> None:
        for rows in cut_rows([completion.to_wire() for completion in offers]):
            ask_patiently(self._mesh, "offer", {"job": self._job.job, "completions": rows})


@contextlib.contextmanager
def _planning(is_in_task: bool) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        stack.enter_context(without_collector())  # it would take a quarter of the time
        if is_in_task:  # which has not used the files of earlier runs by comparing them
            os.access(IGNORE_READS_MARK, os.F_OK)
            stack.callback(os.access, RECORD_READS_MARK, os.F_OK)
        yield


def _own_folder() -> str:
    return readable(str(Path.cwd().resolve()))


def _digest_of_installed() -> str:
    """Return what changes whenever a package is installed here, without reading the packages' files."""
    folders = [str(folder) for _, folder in installed_folders(sys.path).values()]
    times = [os.lstat(folder).st_ctime_ns for folder in folders]
    return digest_of(ascii([folders, times]).encode()).hex()


def _traced(job: ClientJob) -> bytes:
    """Return a job's environment with a workspace, without which nodes do not observe what tasks read."""
    environment = job.builder.setup.environment
    if environment and (described(environment).workspace or described(environment).working_dir):
        return environment
    return packed_environment({"inherit": environment, "workspace": _empty_workspace()}, job)


@functools.cache
def _empty_workspace() -> Workspace:
    return Workspace(folder_until_exit("swarm-"), detached=True, relocate=False)


def _with_records(variable: str, environment: bytes) -> bytes:
    if not (environment and (given := described(environment)).workspace):
        return environment
    found = given._replace(variables={**given.variables, RECORDS_VARIABLE: variable}).packed()
    return attached(environment).packed_with(found)


def _wait_until_still(mesh: WorkSession, jobs: list[bytes]) -> None:
    """Give the running tasks of some abandoned jobs a moment to finish, so that they are reused."""
    give_up_at = time.monotonic() + FINISHING_S
    for job in jobs:
        with contextlib.suppress(Refused):  # it has expired
            while time.monotonic() < give_up_at:
                if not ask_patiently(mesh, "cancel", {"job": job, "abandon": True})["tasks"]["running"]:
                    break
                time.sleep(0.1)


def _graphs_of(rows: list[dict[str, Any]], script: str) -> list[dict[str, Any]]:
    return [
        row
        for row in rows
        if row.get("parent") == script and not (row.get("is_session") or row.get("is_auxiliary"))
    ]


def _submissions_from(mesh: WorkSession, own: dict[str, Any], skipped: list[str]) -> list[Submission]:
    """Return the submissions with the ``folder`` and ``submitter`` of a row, but for some scripts."""
    rows = ask_patiently(mesh, "jobs", {})
    children = defaultdict[str, list[dict[str, Any]]](list)
    for row in rows:
        children[row.get("parent", "")].append(row)
    submissions: list[Submission] = []
    for row in reversed(children[""]):
        is_alike = all([key in own and row.get(key) == own[key] for key in ("folder", "submitter")])
        if is_alike and row["job"] not in skipped and (REUSE in row or "script" in row):
            if graphs := _graphs_of(children[row["job"]], row["job"]) if "script" in row else [row]:
                submissions.append(Submission(graphs))
    return submissions
