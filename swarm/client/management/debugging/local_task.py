"""A task of a job, loaded on this computer and ready to run in a scratch folder."""

from __future__ import annotations

import bdb
import contextlib
import os
import pdb  # noqa: T100 - this is the debugger's caller
import shutil
import sys
import sysconfig
import tempfile
import traceback
import weakref
from collections.abc import Callable, Iterator
from importlib.machinery import PathFinder
from pathlib import Path
from types import ModuleType, TracebackType
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.management.debugging.present_code import update_modules
from swarm.client.management.debugging.scratch_folder import build_folder
from swarm.client.management.debugging.stored_task import fetch_task
from swarm.client.management.queries import Say
from swarm.core.errors import SerializationError, StorageError, SwarmError
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.files import InputFiles
from swarm.exec.runtime.resolve_result import unfold
from swarm.serialization import serialize
from swarm.serialization.labels import Labelled
from swarm.serialization.namespaces import Namespaces
from swarm.serialization.shared_parts import WithParts, part_of
from swarm.serialization.source.sources import show_received

if TYPE_CHECKING:
    from swarm.client.management.session import Session

_LIBRARIES: Final = (sysconfig.get_path("stdlib"), str(Path(__file__).parents[3]) + os.sep, "<frozen ")


@final
class LocalTask:
    """A task with its function, arguments and files; made by :meth:`swarm.JobHandle.fetch_task`.

    Attributes:
        name: of the task.
        function, args, kwargs: its call. They may be changed before :meth:`run`. A command has no function.
        folder: a scratch copy of its files, which lasts as long as this object.
    """

    def __init__(self, mesh: Session, job: str, task: str | None, is_updated: bool, say: Say) -> None:
        root = self._root = Path(tempfile.mkdtemp(prefix="swarm-debug-")).resolve()
        weakref.finalize(self, shutil.rmtree, root, ignore_errors=True)
        try:
            self._stored: Final = fetch_task(mesh, job, task, root, say)
            self._scratch: Final = build_folder(self._stored, root, is_updated, say)
        except OSError as error:
            raise StorageError(f"cannot copy the task's files: {error}; TMPDIR says where they go") from None
        self._files: Final = InputFiles(self._scratch.inputs, root)
        self._modules: dict[str, ModuleType] = {}
        self.name: Final[str] = self._stored.row["name"]
        self.folder = self._scratch.path
        self.function: Callable[..., Any] | None = None
        self.args: tuple[Any, ...] = ()
        self.kwargs: dict[str, Any] = {}
        if self._stored.function is not None:
            with self._entered():
                self._load(self._stored.function.read(), is_updated, say)

    def __repr__(self) -> str:
        return f"<task {self.name!r} in {self.folder}>"

    def run(self, *, debug: bool = False) -> Any:
        """Call the function in :attr:`folder`, which is this process's current directory meanwhile.

        It returns the function's result and raises its error; with `debug`, it first stops in pdb at that
        error, or at Ctrl-C. A command raises SwarmError if it fails.
        """
        with self._entered():
            if self.function is None:
                from swarm.client.management.debugging.commands import run_command  # it loads click

                return run_command(self._stored, self._scratch)
            try:
                return unfold(self.function(*self.args, **self.kwargs), self.name, lambda *_item: None)
            except BaseException as error:
                if debug and not isinstance(error, bdb.BdbQuit):  # else the user has quit at a breakpoint
                    _post_mortem(error)
                raise

    @contextlib.contextmanager
    def _entered(self) -> Iterator[None]:
        path = sys.path[:]
        environment = dict(os.environ)
        modules = set(sys.modules)
        sys.modules.update({name: self._modules[name] for name in self._modules.keys() - modules})
        sys.path[:0] = map(str, self._scratch.import_path)
        sys.meta_path.insert(sys.meta_path.index(PathFinder), self._scratch.real_paths)
        os.environ.update(self._scratch.variables)
        try:
            with contextlib.chdir(self.folder):
                yield
        finally:
            sys.path[:] = path
            sys.meta_path.remove(self._scratch.real_paths)
            os.environ.clear()
            os.environ.update(environment)
            # A notebook must not find them when it imports its own.
            self._modules = {name: sys.modules.pop(name) for name in self._scratch_modules(modules)}

    def _scratch_modules(self, before: set[str]) -> list[str]:
        folders = tuple([f"{folder}{os.sep}" for folder in self._scratch.import_path])
        files = {name: _file_of(sys.modules[name]) for name in sys.modules.keys() - before}
        return [name for name, file in files.items() if file.startswith(folders) and not _is_library(file)]

    def _load(self, pickled: bytes, is_updated: bool, say: Say) -> None:
        before = set(sys.modules)
        payload = self._stored.payload
        pickled, folder = serialize.split_folder(pickled)
        if folder and os.path.isdir(folder):  # noqa: PTH112 - as under `swarm.local`, where it ran right there
            self.folder = Path(folder)
        if relocation := self._scratch.relocation:
            pickled = relocation.pickled(pickled)
            payload = relocated.given_call(relocation, payload, self._scratch.inputs)
        serialize.take_as_installed(self._root)  # else modules miss the script's changes
        try:
            with Namespaces() as of_function:
                whole = serialize.load_function_and_state(pickled)[0]
            parts = whole.parts if isinstance(whole, WithParts) else []
            with Namespaces(of_function) as namespaces:
                self.args, self.kwargs = serialize.load_call(payload, lambda which: self._input(which, parts))
        except Exception as error:  # loading imports modules, and runs the user's code
            cure = "; install it, or run this in the project's folder" * isinstance(error, ImportError)
            raise SerializationError(f"task {self.name!r} cannot be loaded here: {error!r}{cure}") from error
        function = whole.func if isinstance(whole, WithParts) else whole
        self.function = function.function if isinstance(function, Labelled) else function
        if not is_updated:
            show_received()
            return
        imported = [sys.modules[name] for name in self._scratch_modules(before)]
        script = namespaces.modules.get("__main__")
        if script is not None and not _file_of(script):
            raise SwarmError("the function was not defined in a file; in Python, pass it as function=")
        own = [module for module in namespaces.modules.values() if not _is_library(_file_of(module))]
        update_modules(
            [module for module in (*own, *imported) if _file_of(module)], self._scratch.real_paths.shown, say
        )

    def _input(self, which: serialize.InputId, parts: list[object]) -> object:
        inputs = self._scratch.inputs
        if isinstance(which, int):
            return part_of(parts, which) if which < 0 else inputs[which].load()
        if len(which) == 3:
            first, count, _ = which
            return [member.load() for member in inputs[first : first + count]]
        position, is_writable = which
        return self._files.put(position, f"input-{position}-{is_writable}", is_writable=True)


def _file_of(module: object) -> str:
    return str(getattr(module, "__dict__", {}).get("__file__") or "")  # an attribute would wake a lazy module


def _is_library(file: str) -> bool:
    return file.startswith(_LIBRARIES) or "-packages" in file


def _post_mortem(error: BaseException) -> None:
    """Print an error, and start pdb in the innermost frame of the user's own code."""
    frames: TracebackType | None = error.__traceback__
    while frames and frames.tb_next and frames.tb_frame.f_code.co_filename.startswith(_LIBRARIES):
        frames = frames.tb_next
    traceback.print_exception(type(error), error, frames)
    are_own = [not _is_library(frame.f_code.co_filename) for frame, _ in traceback.walk_tb(frames)]
    debugger = pdb.Pdb()
    if any(are_own) and not are_own[-1]:
        debugger.cmdqueue.append(f"up {are_own[::-1].index(True)}")
    debugger.reset()
    debugger.interaction(None, frames)
