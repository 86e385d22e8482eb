"""The template whose forks are submitted scripts.

It is a new Python, started with the script's path and variables, that has paused in `sitecustomize`. A fork
returns from there, so Python itself runs the script, prints its errors, waits for its threads and ends it.
`swarm.exec.runtime.programs.warm_scripts` is the executor's side.
"""

# ruff: noqa: PTH109, PTH118 - these are the paths that Python itself makes
from __future__ import annotations

import atexit
import ctypes
import gc
import os
import socket
import sys
import time
from pathlib import Path
from typing import Any, Final, final

from swarm.exec.isolation import priority
from swarm.exec.runtime.templates.messages import Launch, Lookups, Settings, receive, send
from swarm.exec.runtime.templates.registry import REFUSAL_S, Status
from swarm.exec.runtime.templates.template import Template
from swarm.serialization.modules.leading_imports import is_installed_folder
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.workspace import opens
from swarm.workspace.recorder import IMPORT_MARKS

_ARGUMENTS_FIELD: Final = 45
"""Of /proc/self/stat behind the name: where the command line begins. The next one is where it ends."""


@final
class ScriptTemplate(Template):
    """Turns a Python that is about to run a script into a template."""

    _unsent_s = REFUSAL_S  # a package that is never sent, such as an editable one, would end it in each run

    def serve(self) -> None:
        """Return in a fork that is ready to run the script; the template itself ends here."""
        self._parent = os.getppid()
        del os.environ["PYTHONPATH"]  # which is private
        path = sys.path[:]
        sys.path[:] = self._settings.path
        # These two would reach for the executor, and for the project.
        hook = _finder("ImportHook")
        last_finder = _finder("_LastFinder")
        sys.meta_path.remove(last_finder)
        ask = hook and hook.ask
        if hook:
            hook.ask = self._fetch
        main = vars(sys.modules["__main__"])
        main["__file__"] = self._settings.script
        atexit.register(_thaw)  # which runs after the handlers of the script
        _show_command_line(["swarm-template"])
        gc.freeze()  # the checks look at the objects that are not frozen
        if not (given := self._serve()):
            os._exit(0)
        self._status.close()
        del main["__file__"]
        sys.path[:] = path
        sys.meta_path.append(last_finder)
        if hook:
            hook.ask = ask
        self._become_script(*given)

    def _after_imports(self) -> None:
        LOCAL_MODULES.look()
        if reuse := sys.modules.get("swarm.exec.runtime.reuse.script_environment"):
            reuse.read_distributions()
        opens.filter_code(frozenset(opens.TREE_ACTIONS + opens.VIEW_ACTIONS), True)

    def _lookups(self) -> Lookups:
        """No module of the script's own may be hidden, not even by the standard library."""
        loaded = frozenset([name.partition(".")[0] for name in sys.modules])
        return super()._lookups()._replace(preloaded=loaded - {"__main__"})

    def _fork(self, order: Launch) -> bool:
        """Return True in a new process that has become the executor's child, and has its tracer."""
        if middle := os.fork():
            os.waitpid(middle, 0)
            return False
        middle = os.getpid()
        if os.fork():
            os._exit(0)
        while os.getppid() == middle:
            time.sleep(0.001)
        if os.getppid() != self._parent:  # the system lets it adopt no orphans
            os._exit(0)
        os.setpgid(0, 0)
        opens.allow_tracer(order.tracer)
        send(self._executor, os.getpid())
        is_traced, _ = receive(self._executor)
        if not is_traced:
            os._exit(0)
        return True

    def _become_script(self, launch: Launch, streams: list[int]) -> None:
        for number, descriptor in enumerate(streams):
            os.dup2(descriptor, number)
            os.close(descriptor)
        opens.install_filter(*launch.stops)
        os.chdir(launch.folder)
        python, _, *argv = launch.argv
        if os.path.join(os.getcwd(), argv[0]) != self._settings.script:
            os.execve(python, launch.argv, launch.variables)  # noqa: S606 - no shell is wanted
        priority.set_process_name(Path(python).name)
        _show_command_line(launch.argv)
        sys.argv[:] = argv
        sys.orig_argv[:] = launch.argv
        os.environ.update(
            {name: text for name, text in launch.variables.items() if name in self._settings.private}
        )
        _, _, os.environ["PYTHONPATH"] = os.environ["PYTHONPATH"].partition(
            os.pathsep
        )  # as `sitecustomize` does
        added = dict.fromkeys(map(os.path.abspath, launch.added))
        sys.path[:0] = [folder for folder in added if folder not in sys.path]
        begin, end = IMPORT_MARKS
        for path in (begin, *self._found.paths, end):  # for the record of the tracer
            os.access(path, os.F_OK)


def serve(text: str) -> None:
    """Be a template, given the descriptors of its requests and its status, and its private variables."""
    requests, status_file, *private = text.split()
    priority.die_with_parent()
    status = Status(int(status_file))
    os.close(int(status_file))
    os.set_inheritable(int(requests), False)
    path = tuple(filter(is_installed_folder, sys.path))
    prefix = sys.prefix if _finder("ImportHook") else ""
    settings = Settings((), tuple(private), path, prefix, script=sys.argv[0])
    ScriptTemplate(settings, socket.socket(fileno=int(requests)), status).serve()


def _thaw() -> None:
    """Let Python's end free all. The script's variables are in a frozen dictionary, and may be open files."""
    gc.collect()  # in place of Python's first collection, which would go through all packages
    gc.disable()
    gc.unfreeze()


def _finder(kind: str) -> Any:
    """Return the finder of a class that Python has loaded from a copy of its module, None for none."""
    return next((finder for finder in sys.meta_path if type(finder).__name__ == kind), None)


def _show_command_line(words: list[str]) -> None:
    """Replace what `ps` shows, as far as there is room. Python has its own copy. Source: proc_pid_stat(5)."""
    fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
    start, end = map(int, fields[_ARGUMENTS_FIELD : _ARGUMENTS_FIELD + 2])
    ctypes.memset(start, 0, end - start)
    text = os.fsencode("\0".join(words))[: max(0, end - start - 1)]
    ctypes.memmove(start, text, len(text))
