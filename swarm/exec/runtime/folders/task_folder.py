"""The folder of an executor's tasks, as functions, commands, scripts and steps use it.

It has two forms:

* `swarm.exec.runtime.folders.plain_folder.PlainFolder` is not traced. All its files are there before a task
  starts: none, or those of an archive.
* `swarm.exec.runtime.folders.task_tree.TaskTree` is a workspace. A watcher traces its tasks, and fetches each
  file when it is first opened.

A program uses it in this order: `run_program` around all, `place_for`, `vacate`, its inputs are put, `adopt`,
`changes` or `watch_writes`, the program runs, `check`. A plain call only uses `calls`.
"""

from __future__ import annotations

import contextlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Protocol, TypeVar

from swarm.exec.runtime.data.files import AsSent, inside
from swarm.workspace.file_return import FileReturn

if TYPE_CHECKING:
    from swarm.exec.runtime.watcher.server import Watcher
    from swarm.trees.changes import Written
    from swarm.trees.layout import Layout
    from swarm.trees.originals import Original

T = TypeVar("T")


class CallFolder(Protocol):
    """The current directory of plain calls.

    Attributes:
        is_entered: the next call need not enter it; whoever changes the directory clears this.
    """

    is_entered: bool

    def enter(self) -> None:
        """Make it the current directory."""

    def leave(self) -> str:
        """End a call; return the path of a file that it wrote in vain, "" for none."""


class ChangedFiles(Protocol):
    """What one task changes in its folder.

    Attributes:
        root: the top of the folder.
        mark: shows in output that has a path of the folder; b"" if such paths are replaced.
        named: the outside paths that the task names. Where nothing sees it, they count as used.
        unrelocated: the gathered files that work only on this node.
    """

    root: Path
    mark: bytes
    named: list[str]
    unrelocated: list[str]

    def written(self, tails: Path) -> dict[str, Written | None]:
        """Return the changes so far (`swarm.workspace.writes.written_so_far`); any thread may call it."""

    def gather(self, target: Path, warn: Callable[[str], object]) -> dict[str, Original]:
        """Move what the task wrote into a folder, and return the versions that it had."""


class TaskFolder(ABC):
    """See the module's text. What is implemented here is all that a folder without a watcher needs.

    Attributes:
        home: the executor's scratch folder, which holds this one.
        folder: where programs run if it `has_files`. Else each runs in its own scratch folder.
        is_workspace: whether it stands for the client's folder, with its modes, times and paths.
        file_return: how what its tasks write reaches the client.
        warned_job: the last one that was told of files that its programs lose.
    """

    home: Path
    folder: Path
    calls: CallFolder
    has_files = False
    is_workspace = False
    file_return = FileReturn()
    warned_job = ""

    @abstractmethod
    def run_program(self, run: Callable[[], T], say: Callable[[int, bytes], None], /) -> T:
        """Run a task that is no plain call, and restore the folder afterwards; `say` streams output."""

    def place_for(self, scratch: Path) -> Path:
        """Return where a program runs, given its scratch folder."""
        return self.folder if self.has_files else scratch

    def as_seen(self, place: Path, /) -> Path:
        """Return the path at which a task sees that place."""
        return place

    def vacate(self, paths: Iterable[str]) -> None:
        """Remove the files at the paths that a task has of its own; they return when it has ended."""
        for path in paths if self.has_files else ():
            with contextlib.suppress(OSError):
                inside(self.folder, path).unlink()

    @abstractmethod
    def adopt(self, digests: Mapping[str, bytes] = {}, /) -> None:
        """Let what was put into the folder count as given to the task, with the known digests by path."""

    @abstractmethod
    def changes(self, scratch: Path, as_sent: AsSent, /) -> ChangedFiles:
        """Return what will tell the changes of a task whose files return; `as_sent` opens its inputs."""

    @abstractmethod
    def watch_writes(self, scratch: Path, is_expected: Callable[[str], bool], /) -> Callable[[], list[str]]:
        """Return what will name the files that a program has written, if only its outputs return."""

    def return_undeclared(self, _declared: list[str], /) -> bool:
        """Return whether the client gets what such a program wrote besides some paths, and gather that."""
        return False

    def tracer(self) -> Watcher | None:
        """Return what records the system calls of programs, in another process; None if nothing does."""
        return None

    def traced(self, work: Callable[..., T], *arguments: object) -> T:
        """Call a function that uses paths as the task means them, and may need files to arrive."""
        return work(*arguments)

    def untraced(self, work: Callable[..., T], *arguments: object) -> T:
        """Call a function that opens no file of the folder, without a stop for the tracer at each path."""
        return work(*arguments)

    def printed(self, data: bytes) -> bytes:
        """Return a piece of a task's output as the client is to see it."""
        return data

    def rewrite_printed(self, _stdout: Path, /) -> None:  # noqa: B027 - optional
        """Do the same to a file that holds all of it."""

    def check(self) -> None:  # noqa: B027 - optional
        """Raise AttemptFailed if the task has needed a file that could not arrive."""

    def doubts(self) -> dict[str, str]:
        """Return why the gathered files may differ from a local run's, for `pack_originals`."""
        return {}

    def layout(self) -> Layout | None:
        """Return where the client's folders lie in it, if it is a workspace."""
        return None

    @abstractmethod
    def helper_pids(self) -> list[int]:
        """Return the children of this executor that watch its tasks."""
