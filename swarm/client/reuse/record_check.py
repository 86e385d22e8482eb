"""Compares what a finished task has used with what it would find now."""

from __future__ import annotations

import functools
import glob
import json
import os
import shutil
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.client.inference.secret_file import version_of
from swarm.client.reuse.node_check import changed_files
from swarm.client.reuse.workspace_version import Unlisted, WorkspaceVersion
from swarm.core.ids import DIGEST_SIZE
from swarm.exec.ipc.environment import Description, described
from swarm.exec.ipc.submitter import SUBMITTER_VARIABLE, Submitter
from swarm.exec.ipc.variables import RECORDS_VARIABLE
from swarm.exec.runtime.reuse.script_environment import is_inferred, package_version
from swarm.packages.catalog import CATALOG_VARIABLE
from swarm.serialization.modules.local_modules import loaded_modules
from swarm.wire.job_part import REUSE
from swarm.wire.layer_views import FOLDER, TAIL, Entries, encoded
from swarm.workspace.steps.dependencies import INHERITED, NETWORK, UNKNOWN, Dependencies
from swarm.workspace.steps.indexes import index_of
from swarm.workspace.steps.layers import layer_untrusted

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.management.session import WorkSession
    from swarm.client.reuse.earlier_runs import Run
    from swarm.client.reuse.saved_changes import SavedChanges
    from swarm.wire.job_part import TaskSpec

_OF_FOLDER: Final = (stat.S_IFDIR,)
_which: Final = functools.lru_cache(256)(shutil.which)


class Present(NamedTuple):
    """What the tasks of a map do not tell of this computer.

    Attributes:
        has_other_packages, has_other_folders: since the earlier job; the folders are the added ones.
        missed: the last part of each pattern by which the earlier job has missed the user's data.
    """

    has_other_packages: bool = False
    has_other_folders: bool = False
    missed: frozenset[str] = frozenset()


@final
class RecordCheck:
    """Checks some runs for a job that has not been sent, given the file of the running script.

    What the job that is `updated` has saved is no change. A map's tasks have an `environment` of their own.

    Attributes:
        indexes: of the layers that have what the script has written.

    Raises:
        SwarmError: the mesh is out of reach.
    """

    def __init__(
        self,
        mesh: WorkSession,
        runs: Iterable[Run],
        job: ClientJob,
        script: Path,
        updated: SavedChanges | None = None,
        environment: bytes = b"",
        present: Present | None = None,
    ) -> None:
        records = {id(run.task.dependencies): run.task.dependencies for run in runs}
        environment = environment or job.builder.setup.environment
        layers = job.builder.files.folder_layers(environment) if job.builder.files.folder_layers else []
        sources = [layer.data if layer.file is None else Path(layer.file.path) for layer in layers]
        self.indexes = [index_of(layer_untrusted(source)) for source in sources]
        used = {(record.node, file) for record in records.values() for file in record.node_files}
        self._changed_on_nodes = changed_files(mesh, used, environment)
        self._present = present or Present()
        self._identity = workspace_in(environment)
        self._saved_by_update = updated.own if updated else set()
        self._workspace = functools.cache(
            lambda: WorkspaceVersion(environment, script, self._saved_by_update)
        )
        self._consumed = updated.consumed if updated else {}
        self._appended = updated.appended if updated else set()
        self._modules = loaded_modules()
        self._digests: Any = job.meta.get(REUSE, {})
        self._results: dict[int, frozenset[bytes]] = {}
        self._known: dict[tuple[object, ...], str] = {}  # many tasks share one record

    def change_of(self, spec: TaskSpec, run: Run) -> str:
        """Return why a run does not count for a task with its key, inputs and layers aside; else ""."""
        record = run.task.dependencies
        if record is UNKNOWN:
            return record.obstacle
        written = run.task.written()
        if written is None:
            return "they write too many files"
        if why := self._change_of_modules(record, run.digests):
            return why
        patterns = run.task.patterns()
        results = self._results_of(run) if patterns else frozenset()
        environments = (run.task.environment, spec.options.environment)
        may_use_network = spec.options.reuse_s > 0 and record.uses_network
        case = (id(record), may_use_network, *environments, results, *written.items(), *patterns.items())
        if case not in self._known:
            if may_use_network and record.obstacle == NETWORK:
                record = record._replace(obstacle="")
            self._known[case] = self._change_in(record, written, *environments, Unlisted(results, patterns))
        return self._known[case]

    def _results_of(self, run: Run) -> frozenset[bytes]:
        """Return the names that the tasks of a run's graph have written."""
        if id(run.graph) not in self._results:
            indexes = [task.written() or {} for task in run.graph.values()]
            self._results[id(run.graph)] = frozenset().union(*indexes)
        return self._results[id(run.graph)]

    def views_of(self, record: Dependencies) -> tuple[Entries, Entries]:
        """Return the view that a function would have without its ancestors' layers, and the one that it had.

        What an earlier run has written may be in the workspace now, and counts the same there.
        """
        now = {encoded(name): FOLDER for name in record.files if self._workspace().is_folder(name)}
        for name, entry in record.inherited.items():
            if self._workspace().has_entry(name.decode(errors="surrogatepass"), entry, False):
                now[name] = entry
        before = {encoded(name): FOLDER for name, seen in record.files.items() if seen.version == _OF_FOLDER}
        return record.watched().view_of([now, *self.indexes]), before | record.inherited

    def _change_of_modules(self, record: Dependencies, before: dict[str, str]) -> str:
        names = {
            module
            for module, file in record.sources.items()
            if file in record.imported and before.get(module)
        }
        # A module without a digest may have led to any other.
        if record.loads_code or len(names) < len(record.imported):
            names = {*before, *self._digests}
        changed = [name for name in names if before.get(name) != self._digests.get(name)]
        if not changed:
            return ""
        what = f"the module {max(changed)!r}" if max(changed) else "a variable of a module"
        return f"{what} has changed, and they may load it"

    def _change_around(
        self, record: Dependencies, earlier: bytes, environment: bytes, has_other_packages: bool
    ) -> str:
        """Return what differs outside the workspace, else ""."""
        present = self._present._replace(has_other_packages=True) if has_other_packages else self._present
        changed = (
            file.change() for file in record.node_files if (record.node, file) in self._changed_on_nodes
        )
        return _change_of_settings(record, earlier, environment, present) or next(changed, "")

    def _change_in(
        self, record: Dependencies, written: Entries, earlier: bytes, environment: bytes, unlisted: Unlisted
    ) -> str:
        if not self._identity or workspace_in(environment) != self._identity:
            return "they do not see the script's folder"
        packages, skeletons, statements = zip(_state_in(earlier), _state_in(environment), strict=True)
        if why := self._change_around(record, earlier, environment, packages[0] != packages[1]):
            return why
        covered = set[str]()  # by the task's key
        has_started_python = record.packages is None
        compared = statements if record.loads_code else skeletons
        if compared[0] == compared[1] != "" and not has_started_python:
            covered = {
                file
                for module, file in record.sources.items()
                if module in self._modules and (file not in record.imported or self._digests.get(module))
            }

        def is_skipped(name: str) -> bool:
            seen = record.files[name]
            if name in covered or name in self._consumed or seen.version == _OF_FOLDER:
                return True
            # Layers are compared apart, but below one that only appends the folder's own file counts too.
            entry = record.inherited.get(encoded(name), b"")
            if (entry or seen.version == INHERITED) and entry[:1] != TAIL:
                return True
            if name in record.asked and name not in self._saved_by_update:
                return False
            # Its own result, once it is saved, is no change.
            if seen.is_read and seen.version:
                return False
            own = written.get(encoded(name), b"")
            return (own[:1] == TAIL and name in self._appended) or self._workspace().has_entry(
                name, own, True
            )

        for name in record.asked:
            # Also after an update, it may have to empty a folder.
            if self._workspace().is_folder(name) and encoded(name) not in record.inherited:
                return f"{name!r} exists now"
        name = self._workspace().first_change(record, is_skipped, unlisted)
        return name and record.change_at(name)


def workspace_in(environment: bytes) -> bytes:
    """Return what names the workspace of an environment, also in the form that the mesh gets."""
    return described(environment).workspace[:DIGEST_SIZE] if environment else b""


@functools.lru_cache(16)
def _state_in(environment: bytes) -> tuple[str, str, str]:
    """Return the digest of all packages and the `Sources.digests`, which `GraphReuse` has put there."""
    packages, script, *_ = described(environment).variables.get(RECORDS_VARIABLE, " ").split(" ")
    _, skeletons, statements, *_ = f"{script}::".split(":")
    return packages, skeletons, statements


def _change_of_settings(record: Dependencies, earlier: bytes, environment: bytes, present: Present) -> str:
    before, now = _description(earlier), _description(environment)
    names = {name for name, _ in before.variables.items() ^ now.variables.items()}
    variables = sorted([name for name in names if not name.startswith("SWARM_")])
    has_other_catalog = CATALOG_VARIABLE in names & before.variables.keys() & now.variables.keys()
    has_other_packages = (
        ((present.has_other_packages or has_other_catalog) and _imports_other_packages(record))
        or before.modules != now.modules
        or (before.requirements != now.requirements and not (is_inferred(before) and is_inferred(now)))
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
        "a variable that is not sent has changed": _has_other_secrets(*shells),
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


def _has_other_secrets(before: Submitter, now: Submitter) -> bool:
    """Two submissions may name different ones, as when only one is detached and so sends all modules."""
    if before.secret_version == now.secret_version:
        return False
    values = {name: os.environ[name] for name in before.secret_names if name in os.environ}
    # A run that had needed one of the `variable_names` would have been stopped.
    return version_of(values) != before.secret_version or not {*now.secret_names} <= {*before.variable_names}


def _imports_other_packages(record: Dependencies) -> bool:
    if record.packages is None:
        return True
    return any([package_version(name) != version for name, version in record.packages.items()])


@functools.lru_cache(16)
def _description(environment: bytes) -> Description:
    return described(environment) if environment else Description({}, b"", [], [])


@functools.lru_cache(16)
def _shell(variable: str) -> Submitter:
    return Submitter(*json.loads(variable)[: len(Submitter._fields)]) if variable else Submitter([], {}, None)
