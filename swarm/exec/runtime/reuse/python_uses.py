"""Tells which code of an executor has opened a file, or has looked for a module by its name.

A library may keep what it has found, and then gives it to a later call without any system call. Only the code
of the user, whose variables can be inspected, and that of `_WITHOUT_CACHES` is known not to.
"""

from __future__ import annotations

import dis
import os
import re
import sys
import traceback
from collections.abc import Callable, Iterator
from importlib.machinery import ModuleSpec
from types import FrameType, ModuleType
from typing import Any, Final, final

from swarm.exec.runtime.folders.task_tree import TaskTree
from swarm.exec.runtime.progress_reporting import is_executor
from swarm.serialization.late_modules import IMPORTED_EVENT
from swarm.serialization.sent_modules import imported, with_variables
from swarm.serialization.serialize import dump_pieces

MODULES: Final = ""
"""Stands among the names for any of the project's modules that was asked for by its name."""
_WITHOUT_CACHES: Final = re.compile(
    r"(bz2|codecs|concurrent|configparser|contextlib|glob|gzip|lzma|os|pathlib|pickle|shutil|swarm|tarfile"
    r"|tempfile|threading|wave|zipfile|PIL\.Image|joblib\.numpy_pickle|networkx\.(readwrite|utils)|numpy\.lib"
    r"|pandas\.(io|core\.frame|core\.generic|util\._decorators)|scipy\.io|torch\.serialization)(\..*)?"
)
"""The modules that open a file each time that they are asked for it."""
_OPENING: Final = frozenset(["open", "os.listdir", "os.scandir", "ctypes.dlopen"])
_LOOKUP: Final = "swarm.lookup"
_IMPORT: Final = dis.opmap["IMPORT_NAME"]
_OF_PICKLES: Final = (imported.__code__, with_variables.__code__, dump_pieces.__code__)
"""These load what a task's function and arguments name, or pickle its result."""


class _WatchedSpec(ModuleSpec):
    """The import system consults a module's spec whenever it is asked for that module."""

    def __getattribute__(self, name: str) -> Any:
        sys.audit(_LOOKUP, super().__getattribute__("origin"))
        return super().__getattribute__(name)


@final
class PythonUses:
    """Observes one executor. Names are relative to the project, or absolute.

    Args:
        after_import: is called when a module has been imported and has got the script's variables.

    Attributes:
        sources: the files of the project's modules that it has imported, by module.
        direct: the names that only code without caches has used since :meth:`clear`.
        indirect: those that other code has used.
        imported: the files of the modules that the user's own ``import`` statements have named since then.
    """

    def __init__(self, tree: TaskTree, after_import: Callable[[], None]) -> None:
        self.sources: Final[dict[str, str]] = {}
        self.direct: Final = set[str]()
        self.indirect: Final = set[str]()
        self.imported: Final = set[str]()
        self._tree = tree
        self._after_import = after_import
        sys.addaudithook(self._on_audit)

    def clear(self) -> None:
        """Begin another call."""
        self.direct.clear()
        self.indirect.clear()
        self.imported.clear()

    def loads_code(self) -> bool:
        """Return whether the call has asked for a module of the project by its name."""
        return MODULES in self.direct or MODULES in self.indirect

    def name_in_project(self, path: str) -> str:
        """Return the name of an absolute path in the project, "" for any other."""
        for folder in (self._tree.folder, self._tree.seen_folder):
            if f"{path}/".startswith(f"{folder}/"):
                return path[len(str(folder)) + 1 :] or "."
        return ""

    def watch(self, name: str, module: ModuleType) -> bool:
        """Add a module to :attr:`sources` if it is the project's, and return whether it is."""
        variables = getattr(module, "__dict__", {})
        if file := self.name_in_project(str(variables.get("__file__"))):
            self.sources[name] = file
            if type(variables.get("__spec__")) is ModuleSpec:
                variables["__spec__"].__class__ = _WatchedSpec
        return bool(file)

    def _on_audit(self, event: str, args: tuple[Any, ...]) -> None:
        if event in _OPENING and isinstance(args[0], str | bytes | os.PathLike):
            path = os.path.normpath(os.fsdecode(args[0]))
            self._note(self.name_in_project(path) or path)
        elif event in (_LOOKUP, "exec"):
            if file := self.name_in_project(str(getattr(args[0], "co_filename", args[0]))):
                self._note_module(file)
        elif event == IMPORTED_EVENT and is_executor():  # what a fork looked at would count as the task's
            self._after_import()
        elif event == "os.fork":  # what the child imports is not heard here
            self.indirect.add(MODULES)

    def _note_module(self, file: str) -> None:
        frames = list(_callers())
        if any([frame.f_code in _OF_PICKLES for frame in frames]):
            return
        statements = [frame for frame in frames if frame.f_code.co_code[frame.f_lasti] == _IMPORT]
        if not (statements and self._is_users(statements[-1])):
            self._note(MODULES)
        elif len(statements) == 1:  # what that module imports in turn counts as a part of it
            self.imported.add(file)

    def _is_users(self, frame: FrameType) -> bool:
        variables = frame.f_globals
        return variables.get("__name__") == "__main__" or bool(
            self.name_in_project(str(variables.get("__file__")))
        )

    def _note(self, name: str) -> None:
        for frame in _callers():
            module = str(frame.f_globals.get("__name__"))
            if module == "swarm.exec.runtime.runner":
                break
            if not (_WITHOUT_CACHES.fullmatch(module) or self._is_users(frame)):
                self.indirect.add(name)
                return
        self.direct.add(name)


def _callers() -> Iterator[FrameType]:
    """Yield the frames of this thread outside this module, the innermost first."""
    for frame, _ in traceback.walk_stack(sys._getframe()):  # noqa: SLF001 - documented
        if frame.f_globals is not globals():
            yield frame
