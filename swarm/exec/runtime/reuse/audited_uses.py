"""What the functions of a graph use on a node that cannot trace, as Python's audit events tell it.

They tell all of it while only Python and the libraries of `swarm.workspace.tracing.libraries` are at work.
After a program or other native code, every record of the executor is incomplete.
"""

from __future__ import annotations

import _posixsubprocess
import os
import posix
import sys
import threading
from pathlib import Path
from traceback import walk_stack
from typing import Any, Final, final

from swarm.exec.runtime.folders.task_tree import TaskTree
from swarm.exec.runtime.watcher.call_observer import CallObserver, shared_byte
from swarm.exec.runtime.workspace.audited_calls import request_for
from swarm.exec.runtime.workspace.locked_opens import EVENTS, STARTS, audit_tests, listen, unheard
from swarm.workspace.observations import Observations
from swarm.workspace.observer import Begun, TaskObserver, installation
from swarm.workspace.opens import LIST, LOOK, Request
from swarm.workspace.paths import UNOBSERVED
from swarm.workspace.steps.listings import Listings
from swarm.workspace.tracing.libraries import has_hidden_code, may_start
from swarm.workspace.tracing.trace import Trace

_HIDING: Final = (*STARTS, "ctypes.dlopen")
_HOOKS: Final = ("swarm.exec.runtime.workspace.", "swarm.exec.runtime.listing_order", __name__)


@final
class AuditedUses:
    """Stands in for the watcher's `take_call`, in the executor itself."""

    def __init__(self, tree: TaskTree, node_home: Path) -> None:
        self._is_complete = True
        self._tree = tree
        self._node_home = node_home.resolve()
        self._skipped = (*installation(), f"{node_home}/", f"{self._node_home}/")
        self._module_count = 0
        self._effect = ""
        self._call: CallObserver | None = None
        self._listings = Listings(str(tree.root))
        audit_tests()
        posix.stat = os.stat  # the importer's
        _posixsubprocess.fork_exec = _announced(_posixsubprocess.fork_exec)
        listen(EVENTS.union(_HIDING), self._on_event)

    def take_call(self, activity: Path, _search_path: list[str]) -> tuple[Trace, Observations, Begun] | None:
        """Return what `Watcher.take_call` does."""
        tree = self._tree
        last = self._call
        listings = self._listings
        paths = TaskObserver(str(tree.root), self._skipped, layout=tree.header.layout)
        self._call = CallObserver(paths, last.activity if last else shared_byte(activity), self._node_home)
        self._listings = Listings(str(tree.root))
        if last is None:
            return None
        if self._module_count != len(sys.modules):
            self._module_count = len(sys.modules)
            self._is_complete &= not has_hidden_code()
        if not self._is_complete:
            tree.reserve()
            last.note(None)
            self._call.note(None)
        trace = last.paths.with_paths(Trace(True, effect=self._effect or unheard(last.effect)))
        self._effect = ""
        return trace, tree.watcher.observations_of(last.paths, listings), last.paths.begun()

    def _on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if self._call is None:
            return
        if event == "sqlite3.connect":  # ATTACH opens further files without an event
            self._effect = "it uses SQLite"
            self._call.activity[0] = True
        if event in _HIDING:
            callers = _callers()
            is_importing = any(
                [name.endswith(("importlib._bootstrap", "_frozen_importlib")) for name in callers]
            )
            if not may_start(next(name for name in callers if not _is_standard(name)), is_importing):
                self._is_complete = False
                self._call.note(None)
        elif request := request_for(event, args):
            request.pid = threading.get_native_id()  # a mark counts only for the thread that has set it
            if request.action != LIST:
                self._listings.note_path(0, request.given, False)
            elif str(args[0]).endswith(UNOBSERVED):
                return
            else:
                self._listings.note_listing(0, request.path)
            self._call.note(request)
            # The entries have a `stat` that raises no event. These modules use only their names and kinds.
            if event == "os.scandir" and not _callers()[0].startswith(("os", "glob", "pathlib")):
                for name in os.listdir(request.path):  # noqa: PTH208 - the request needs a text
                    self._call.note(Request.of_python(LOOK, f"{request.path}/{name}"))


def _callers() -> list[str]:
    """Return the modules of the calls that have led to an event, the innermost first."""
    names = [str(frame.f_globals.get("__name__")) for frame, _ in walk_stack(None)]
    return [name for name in names if not name.startswith(_HOOKS)] + [""]


def _is_standard(module: str) -> bool:
    return module.partition(".")[0] in sys.stdlib_module_names


def _announced(fork_exec: Any) -> Any:
    """Give an event to the function by which `multiprocessing` and joblib start their workers."""

    def start(*arguments: object) -> Any:
        sys.audit("os.posix_spawn", *arguments[:3])
        return fork_exec(*arguments)

    return start
