"""The folder of the submitted script or the task that this process is, as its own tasks get it.

They have the workspace of the outer job, and what was written into it since as layers.
"""

from __future__ import annotations

import contextlib
import functools
import os
import threading
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.client.specs.parts import Data
from swarm.client.specs.source_files import SourceFile
from swarm.core.errors import StorageError
from swarm.exec.ipc import own_files
from swarm.exec.ipc.environment import INHERITED_VARIABLE, described, entered_folder
from swarm.exec.runtime.folders.entered import entered as executor
from swarm.wire.messages import ENCODING_LAYER, INLINE_SIZE_MAX
from swarm.workspace.inotify import FolderEvents

if TYPE_CHECKING:
    from swarm.workspace.steps.own_layers import OwnFiles

_pinned: Final[ContextVar[list[Data] | None]] = ContextVar("layers", default=None)


@final
class OwnFolder:
    """Safe in any thread.

    Args:
        entered: has the environment of this process.
        ask: returns what this process has written, or why that is not known.
        is_watched: whether asking costs more than watching the folder does.

    Attributes:
        entered: as given.
        root: the project, as this process sees it.
        is_in: returns whether an environment has its workspace.
        is_whole: whether the last layers had the content of all files.
    """

    def __init__(
        self, entered: Path, root: Path, ask: Callable[[], OwnFiles | str], is_watched: bool
    ) -> None:
        self.entered: Final = entered
        self.root: Final = root
        self.is_whole = True
        self._workspace = described((entered / "description").read_bytes()).workspace
        self._ask = ask
        self._events = FolderEvents(is_watched)
        self._watched: set[str] = set()
        self._is_current = False
        self._layers: dict[str, Data] = {}
        self.is_in = functools.cache(self._has_own_workspace)
        self._lock = threading.Lock()

    @contextlib.contextmanager
    def pinned(self, environment: bytes) -> Iterator[None]:
        """Give the tasks that this thread submits inside the block the present layers."""
        token = _pinned.set(self.layers_for(environment))
        try:
            yield
        finally:
            _pinned.reset(token)

    def layers_for(self, environment: bytes, may_be_pinned: bool = True) -> list[Data]:
        """Return the layers for a task that is submitted now; none if it runs in another folder.

        Raises:
            StorageError: they cannot be made.
        """
        if not self.is_in(environment):
            return []
        if may_be_pinned and (pinned := _pinned.get()) is not None:
            return pinned
        with self._lock:
            if self._events.take() != set() or not self._is_current:
                self._is_current = False
                self._update()
            return list(self._layers.values())

    def _has_own_workspace(self, environment: bytes) -> bool:
        return bool(environment) and described(environment).workspace == self._workspace

    def _update(self) -> None:
        answer = self._ask()
        if isinstance(answer, str):
            raise StorageError(f"the files that this program has written cannot go to its tasks: {answer}")
        self._layers = {path: self._layers.get(path) or _layer_at(Path(path)) for path in answer.layers}
        self.is_whole = answer.is_whole
        # A folder may have been made anew, so all are watched again. A new one may have changed until now.
        for folder in answer.folders:
            self._events.watch(folder, "")
        self._is_current = self._watched.issuperset(answer.folders)
        self._watched = set(answer.folders)


def own_folder() -> OwnFolder | None:
    """Return that of a script or task that runs in its submitter's workspace, else None."""
    if (tree := executor.tree) is not None and tree.is_inheritable():
        return OwnFolder(Path(entered_folder()), tree.seen_folder, tree.own_files, is_watched=False)
    return _of_script(os.environ.get(INHERITED_VARIABLE, ""), os.getpid())


@functools.cache
def _of_script(entered: str, _process: int) -> OwnFolder | None:
    if not (entered and Path(entered, own_files.REQUESTS).exists()):
        return None
    root = Path(os.environ[own_files.FOLDER_VARIABLE])
    return OwnFolder(Path(entered), root, functools.partial(own_files.ask, Path(entered)), is_watched=True)


def _layer_at(path: Path) -> Data:
    is_small = path.stat().st_size <= INLINE_SIZE_MAX
    return Data(path.read_bytes() if is_small else SourceFile.at(path), ENCODING_LAYER, "files")
