"""Starts an executor's scripts as forks of a template that has imported the client and their first packages.

The template is a child of the executor, and so is each fork. So limits, pauses and priorities reach them as
they reach a script that starts anew, which is what a script does whenever a fork might differ from it.
"""

from __future__ import annotations

import contextlib
import os
import re
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from importlib.machinery import PathFinder
from itertools import takewhile
from typing import Any, Final, final

from swarm.exec.ipc.environment import DUE_VARIABLE
from swarm.exec.ipc.variables import ATTEMPT_VARIABLE, CHECKPOINT_VARIABLE
from swarm.exec.isolation import usage
from swarm.exec.runtime import startup
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.folders.task_tree import TaskTree
from swarm.exec.runtime.programs.forked_script import fork_script
from swarm.exec.runtime.programs.process import Command
from swarm.exec.runtime.templates.handover import REQUESTS_MAX, await_imports, found_in, handover
from swarm.exec.runtime.templates.messages import (
    Launch,
    Lookups,
    Request,
    Settings,
    socket_pair,
)
from swarm.exec.runtime.templates.registry import Registry, Status
from swarm.serialization.modules.leading_imports import LeadingImports, project_folders

MEMORY_MIN_BYTES: Final = 600 * 1024 * 1024
"""With less available, a node does without: a template holds 60 MB or more for minutes."""
_CLIENT: Final = (
    "swarm.client.mesh",
    "swarm.client.packages.requirements",
    "swarm.client.reuse.graph_reuse",
    "swarm.client.specs.environments",
    "swarm.client.specs.own_folder",
    "swarm.client.steps.passing",
    "swarm.serialization.caching.stable_digests",
    "swarm.serialization.caching.witness",
    "swarm.workspace.steps.own_layers",
    "difflib",
    "encodings.ascii",
    "encodings.idna",
)
"""What a script loads when it runs a graph. None may import networkx, which the script may set up first."""
_USUALLY_SHARED: Final = sys.stdlib_module_names | {"networkx", "numpy", "pandas", "scipy", "swarm"}
"""The checks of a template decide in any case; for these, it pays to try at once."""
_IMPORTS_SWARM: Final = re.compile(r"^(import .*|from )\bswarm\b", re.MULTILINE)
_OF_ONE_RUN: Final = ("PYTHONPATH", "SWARM_JOB", ATTEMPT_VARIABLE, DUE_VARIABLE)
_WITH_PATHS: Final = ("SWARM_", "PATH", "PWD", "PYTHONPATH", "TMPDIR")
_AT_START: Final = ("swarm", "sitecustomize", "usercustomize")
_PROBE: Final = "import os; os._exit('SWARM_STARTUP' in os.environ)"
"""Fails if the `sitecustomize` of swarm is hidden. A template would then run the script itself, untraced."""


def _is_usually_shared(entry: str) -> bool:
    return re.findall(r"\w+", entry)[0] in _USUALLY_SHARED


@final
class WarmScripts:
    """Those of one executor.

    Args:
        fetch: answers a `Fetch`.
    """

    def __init__(self, tree: TaskTree, fetch: Callable[[str, str], bool]) -> None:
        self._tree = tree
        self._fetch = fetch
        self._node_path = handover.of_node.get("PYTHONPATH", "").split(os.pathsep)
        self._registry = Registry(partial(tree.untraced, self._start), count_max=1)
        self._started: list[subprocess.Popen[Any]] = []
        self._arguments: list[str] = []
        self._has_run = False

    def pids(self) -> list[int]:
        """Return the process id of the template, if there is one."""
        for process in self._started[:]:
            if process.poll() is not None:
                self._registry.forget(process.pid)
                self._started.remove(process)
        return self._registry.pids()

    @contextlib.contextmanager
    def prepared(self, command: Command, source: str, attempt: Attempt) -> Iterator[Command]:
        """Yield the command of a script, which has a `fork` if a template is ready for it."""
        with contextlib.ExitStack() as lines:
            if _IMPORTS_SWARM.search(source) and self._is_possible(command, attempt):
                with contextlib.suppress(OSError):  # out of descriptors or memory
                    command = self._with_fork(command, source, lines)
            else:  # its memory would count towards the script's limit
                for pid in self.pids():
                    self._registry.end(pid)
            yield command

    def _is_possible(self, command: Command, attempt: Attempt) -> bool:
        variables = command.variables or {}
        if variables["SWARM_STARTUP"] or CHECKPOINT_VARIABLE in variables or command.inherited:
            return False
        if attempt.memory_bytes or attempt.disk_bytes or attempt.cpus % 1 or attempt.units:
            return False
        # A template begins untraced, so the loader and Python's start would miss the project's files.
        given = {name: value for name, value in variables.items() if not name.startswith(_WITH_PATHS)}
        if "LD_PRELOAD" in given or handover.names_project(given, [str(self._tree.seen_folder)]):
            return False
        header = self._tree.header
        if not self._tree.is_tracing() or header.is_of_windows or header.why_partial:
            return False
        rests = self._tree.untraced(lambda: (usage.available_memory_bytes(), usage.container_rest_bytes()))
        return all([rest < 0 or rest >= MEMORY_MIN_BYTES for rest in rests])

    def _with_fork(self, command: Command, source: str, lines: contextlib.ExitStack) -> Command:
        variables = command.variables or {}
        _, _, name, *self._arguments = command.argv
        script = f"{self._tree.seen_folder / name}"
        path = variables["PYTHONPATH"].split(os.pathsep)
        added = [folder for folder in path if not self._is_of_template(folder)]
        own = [os.path.dirname(os.path.realpath(script))]  # noqa: PTH120 - as Python finds it
        own += [f"{self._tree.seen_folder / folder}" for folder in added]
        if any([(spec := PathFinder.find_spec(module, own)) and spec.origin for module in _AT_START]):
            return command
        folders = list(dict.fromkeys([*own, *project_folders()]))
        imports = LeadingImports(loaded=(), folders=folders)
        imports.read_script(source)
        entries = imports.entries()
        # A package that ends the template has those before it imported twice. A single run is spared that.
        if not self._has_run:
            entries = list(takewhile(_is_usually_shared, entries))
        self._has_run = True
        lasting = {name: value for name, value in variables.items() if name not in _OF_ONE_RUN}
        lasting["PYTHONPATH"] = os.pathsep.join(filter(self._is_of_template, path))
        settings = Settings(tuple(lasting.items()), _OF_ONE_RUN, script=script)
        if not (ready := self._ask(Request(settings, (*_CLIENT, *entries)), lines)):
            return command
        line, lookups = ready
        if found_in(folders, lookups, self._tree.seen_folder):
            return command
        # The script may put any folder of the project into `sys.path` before it imports one of these.
        if lookups.preloaded & self._tree.watcher.files.module_names():
            return command
        launch = Launch(
            command.argv, str(command.folder), variables, added, self._tree.link.pid, self._tree.stops
        )
        return command._replace(fork=partial(fork_script, line, launch))

    def _is_of_template(self, folder: str) -> bool:
        """Return whether an entry of PYTHONPATH is swarm's or the node's, and holds no files of the user."""
        if folder.startswith((f"{self._tree.home}/environment/", f"{sys.prefix}/lib/")):
            return True
        return folder.startswith("/") and folder in (*startup.__path__, *self._node_path)

    def _ask(self, request: Request, lines: contextlib.ExitStack) -> tuple[socket.socket, Lookups] | None:
        """Return the line to a template that has made some imports, and their lookups; None for none."""
        for _ in range(REQUESTS_MAX):
            self.pids()
            line, theirs = socket_pair()
            lines.enter_context(line)
            with theirs:
                self._registry.serve(request, theirs)
            if (answer := await_imports(line, self._fetch)) is not None:
                return (line, answer) if isinstance(answer, Lookups) else None
            for pid in self.pids():  # it is ending, and the registry has to learn why
                self._registry.end(pid)
        return None

    def _start(self, settings: Settings, requests: socket.socket) -> tuple[int, Status]:
        """Start a template, from a thread that is not traced: its imports have a tracer of their own."""
        variables = dict(settings.variables)
        start = partial(subprocess.Popen, cwd="/", stdin=subprocess.DEVNULL, process_group=0)
        quiet = subprocess.DEVNULL
        if start([sys.executable, "-c", _PROBE], env=variables, stdout=quiet, stderr=quiet).wait():
            raise OSError("another sitecustomize comes first")
        with tempfile.TemporaryFile(dir=self._tree.home) as file:
            status = Status(file.fileno())
            descriptors = (requests.fileno(), file.fileno())
            variables["SWARM_TEMPLATE"] = " ".join([*map(str, descriptors), *settings.private])
            # Python learns at its start that its output is a pipe. The arguments make room for a fork's.
            argv = [sys.executable, "-u", settings.script, *self._arguments]
            process = start(
                argv, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, pass_fds=descriptors
            )
        assert process.stdout is not None, "it has a pipe"
        process.stdout.close()
        self._started.append(process)
        return process.pid, status
