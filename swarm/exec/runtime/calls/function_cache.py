"""The functions that an executor keeps loaded.

As in a process pool, each call starts from the function as it was submitted: its closure, its own state, the
globals and classes of the script. Loading it for each call would do that; it is skipped when the fingerprint
proves that earlier calls changed nothing. The variables of the project's modules are not looked at, so what a
module caches stays for further calls of the same job, as in a worker of a pool. No job sees another's.
"""

from __future__ import annotations

import gc
import os
import sys
from collections import OrderedDict
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any, Final, final

from swarm.exec.isolation.limits import memory_in_use
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.worker.function_table import RecentFunctions
from swarm.serialization import sent_modules
from swarm.serialization.caching.fingerprint import is_importable, is_outside_script, script_fingerprint
from swarm.serialization.caching.witness import Witness, witness_of
from swarm.serialization.labels import Labelled
from swarm.serialization.modules.local_modules import later_modules
from swarm.serialization.namespaces import Namespaces, put_back
from swarm.serialization.serialize import load_function_and_state, split_folder
from swarm.serialization.shared_parts import WithParts
from swarm.state.generators import may_have_generator
from swarm.state.variables import Variable, kind_of

JOBS_MAX: Final = 3
"""Jobs whose functions stay loaded: an executor is not told when one ends."""
JOB_BYTES_MAX: Final = 8 * 1024 * 1024
"""Pickled size of the loaded functions of one job; the newest stays, whatever its size."""
GARBAGE_BYTES_MAX: Final = 16 * 1024 * 1024
"""Growth of the process after which dropped functions are collected: they are cycles, and the garbage
collector counts objects, not bytes."""
_SIZE_MIN: Final = 32 * 1024
"""What a small function counts for, which bounds their number."""


@final
class LoadedFunction:
    """A function that is ready to be called.

    Attributes:
        call: the callable.
        parts: objects in it that arguments may name; see `swarm.serialization.shared_parts`.
        function: the user's own in that.
        state: the pickle of its `ScriptState`, b"" for none.
        folder: the submitter's current directory if it runs there, else "".
        namespaces: its modules and classes.
        of_modules: those of its classes that belong to modules which can be imported.
        size: what it counts for in the cache, in bytes.
        is_new: whether it has not been called yet.
        kind: is equal for the closures and bound methods of one function.
        sources: its generators, None while they are not known.
        watched: set while `TaskChecks` compares it after each call, so that it need not be before.
        exempt: the variables in which that lets calls keep something.
        has_noted_libraries: whether `LibraryVariables` knows its modules.
        told: what its calls have reported.
    """

    def __init__(self, data: bytes) -> None:
        data, self.folder = split_folder(data)
        if self.folder:
            os.chdir(self.folder)  # loading may open files
        with Namespaces() as self.namespaces:
            whole, self.state = load_function_and_state(data)
        self._assignments = sent_modules.assignments[0]
        self._whole = whole
        self.call: Callable[..., Any] = whole.func if isinstance(whole, WithParts) else whole
        self.parts = whole.parts if isinstance(whole, WithParts) else []
        self.function = self.call.function if isinstance(self.call, Labelled) else self.call
        self.is_new = True
        self.kind = kind_of(self.function)
        self.sources: list[Any] | None = None if may_have_generator(data) else []
        self.watched: Any = None
        self.exempt: list[Variable] = []
        self.has_noted_libraries = False
        self.told: set[str] = set()
        self.size = max(len(data), _SIZE_MIN)
        self._members = {kind: dict(vars(kind)) for kind in self.namespaces.classes}
        self.of_modules = [kind for kind in self._members if is_importable(kind)]
        self._fingerprint: bytes | None = None
        self._witness: Witness | None = None

    def remember(self) -> None:
        """Note how it is, before its first call."""
        self._fingerprint = script_fingerprint(self._whole)
        self._witness = witness_of(self._whole, is_outside_script)

    def reset(self) -> bool:
        """Put back what was in its classes; return whether it is as it was submitted then."""
        if self._assignments != sent_modules.assignments[0]:  # another function has brought other values
            return False
        for kind in self._members:
            put_back(kind, self._members[kind])
        if self.watched is not None or (self._witness is not None and self._witness.holds(self.call)):
            return True
        return self._fingerprint is not None and script_fingerprint(self._whole) == self._fingerprint

    def keep_module_state(self) -> None:
        """Keep what a call did to the classes of modules, before another function fills them."""
        for kind in self.of_modules:
            self._members[kind] = dict(vars(kind))


@final
class JobState:
    """What an executor keeps for one job.

    Attributes:
        functions: by digest, the least recently used first.
        size: of them, in bytes.
        modules: what its tasks imported from `working_dir` and `py_modules`, while another job runs.
        warned: names of the functions about whose files it was warned.
    """

    def __init__(self) -> None:
        self.functions: OrderedDict[bytes, LoadedFunction] = OrderedDict()
        self.size = 0
        self.modules: dict[str, ModuleType] = {}
        self.warned: set[str] = set()


@final
class FunctionCache:
    """Loads functions, and keeps them within bounds.

    Args:
        project: the folders of `working_dir` and `py_modules`, once the executor has entered them.

    Attributes:
        job: of the task in progress.
        project: as given.
        before_call: is called when a function and its arguments are loaded.
    """

    def __init__(self, project: list[Path]) -> None:
        self.job = JobState()
        self.project = project
        self.before_call: Callable[[], object] = tuple
        self._jobs: OrderedDict[str, JobState] = OrderedDict()
        self._pickles: RecentFunctions[bytes] = RecentFunctions()
        self._collected_at_bytes = memory_in_use()[1]
        self._modules: tuple[int, list[ModuleType]] = (0, [])  # for a number of all modules

    def note(self, function: TaskInput) -> None:
        """Take the function of a frame, whatever becomes of its task: the node sends small ones once."""
        known = self._pickles.get(function.digest)
        if known is None:
            self._pickles.put(function.digest, function.data or b"")
        elif known:
            function.data = known

    def enter(self, job: str) -> None:
        """Begin a task of another job than the one before."""
        self.job.modules = _take_modules(self.project) if self._jobs else {}
        self.job = self._jobs.setdefault(job, JobState())
        self._jobs.move_to_end(job)
        sys.modules.update(self.job.modules)
        self._modules = (0, [])
        sent_modules.forget_late_modules()
        if len(self._jobs) > JOBS_MAX:
            self._jobs.popitem(last=False)
            self._collect()

    def load(self, function: TaskInput) -> LoadedFunction:
        """Return a function of the present job as it was submitted; raises whatever its loading raises."""
        job, digest = self.job, function.digest
        loaded = job.functions.get(digest)
        if loaded is not None:
            if loaded.reset():
                job.functions.move_to_end(digest)
                return loaded
            loaded = None  # or it would outlive the collection of garbage
            self._drop(digest)
        inward = relocated.paths.inward
        data = inward.pickled(function.read()) if inward else function.read()
        while job.functions and job.size + len(data) > JOB_BYTES_MAX:
            self._drop(next(iter(job.functions)))
        loaded = job.functions[digest] = LoadedFunction(data)
        job.size += loaded.size
        return loaded

    def start_afresh(self, loaded: LoadedFunction, with_modules: bool) -> None:
        """Have a function that a call has changed loaded again, and perhaps the project's modules too."""
        loaded.reset()
        for digest, other in list(self.job.functions.items()):
            if with_modules or other is loaded:
                self._drop(digest)
        if with_modules:
            _take_modules(self.project)
            self._modules = (0, [])
            sent_modules.forget_late_modules()

    def project_modules(self) -> list[ModuleType]:
        """Return the modules of the project that the present job has imported."""
        if self._modules[0] != len(sys.modules):
            self._modules = len(sys.modules), [sys.modules[name] for name in _files_in(self.project)]
        return self._modules[1]

    def _drop(self, digest: bytes) -> None:
        self.job.size -= self.job.functions.pop(digest).size
        self._collect()

    def _collect(self) -> None:
        used_bytes = memory_in_use()[1]
        if used_bytes > self._collected_at_bytes + GARBAGE_BYTES_MAX:
            gc.collect()
            used_bytes = self._collected_at_bytes = memory_in_use()[1]
        self._collected_at_bytes = min(self._collected_at_bytes, used_bytes)


def _take_modules(folders: list[Path]) -> dict[str, ModuleType]:
    """Take what was imported from these folders out of `sys.modules`, and return it.

    A package with an extension module stays: those cannot be imported twice.
    """
    packages: dict[str, bool] = {}
    for name, file in _files_in(folders).items():
        top = name.partition(".")[0]
        packages[top] = packages.get(top, True) and file.endswith((".py", ".pyc"))
    return {name: sys.modules.pop(name) for name in later_modules() if packages.get(name.partition(".")[0])}


def _files_in(folders: list[Path]) -> dict[str, str]:
    """Return the files of the modules that were imported from some folders, by name."""
    prefixes = tuple([f"{folder}/" for folder in folders])
    files = {
        name: getattr(module, "__dict__", {}).get("__file__")  # an attribute would wake lazy modules
        for name, module in (later_modules() if folders else {}).items()
    }
    return {name: file for name, file in files.items() if isinstance(file, str) and file.startswith(prefixes)}
