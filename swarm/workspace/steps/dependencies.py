"""The part of a `StepRecord` that a planner compares before it reuses the run."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from swarm.wire.facts import digest_of
from swarm.wire.layer_views import Entries, Watched, encoded
from swarm.workspace.observations import Seen, names_in
from swarm.workspace.steps.task_record import NodeFile

INHERITED: Final = (-1,)
"""The version of a name that an earlier call has found in a layer."""
NETWORK: Final = "they use the network"
"""The obstacle of a run that has no other."""


class Dependencies(NamedTuple):
    """All that a run's result may depend on, besides its code and inputs. It differs from node to node.

    Attributes:
        obstacle: why the result must not be reused, else "".
        uses_network: it becomes the `obstacle` when the record is packed, unless there is another.
        files: those of `StepRecord.seen`, and those that imports, earlier calls or its own graphs have used.
        of_worker: those of `files` that only imports or earlier calls have used, and may have kept.
        asked: the names that it has looked for and then created; see `swarm.workspace.observer.Begun`.
        listed: the :func:`digest_of_names` of each folder.
        inherited: its view of the layers (`swarm.wire.layer_views`).
        sought: the last part of each path that a command has missed, and ``*`` if it has listed any folder.
        node_files: what it has used outside its folders.
        of_imports: the names of those `node_files` that only imports or earlier calls' libraries have used.
        uses_packages: whether it has started a Python.
        modules: then the :func:`digest_of_modules` of the folders that it may have imported from.
        packages: the versions of those that it may have imported or missed; None if it may have used any.
        sources: the files of the project's modules that it may have imported, by module.
        loads_code: whether it has got one of those by its name, as pickle does; its key does not cover that.
        imported: those of `sources` that its own ``import`` statements have named; nor does it cover these.
        report: of a function, the pickle of its `swarm.state.script_state.Report` if it has made one.
    """

    node: str = ""
    obstacle: str = ""
    uses_network: bool = False
    files: dict[str, Seen] = {}  # noqa: RUF012 - records are never changed
    of_worker: tuple[str, ...] = ()
    asked: tuple[str, ...] = ()
    listed: dict[str, bytes] = {}  # noqa: RUF012
    inherited: Entries = {}  # noqa: RUF012
    sought: tuple[str, ...] = ()
    node_files: tuple[NodeFile, ...] = ()
    of_imports: tuple[str, ...] = ()
    uses_packages: bool = False
    modules: dict[str, bytes] = {}  # noqa: RUF012
    packages: dict[str, str] | None = None
    sources: dict[str, str] = {}  # noqa: RUF012
    loads_code: bool = False
    imported: tuple[str, ...] = ()
    report: bytes = b""

    def change_at(self, name: str) -> str:
        """Return the reason to give if one of the `files` is no longer as it was."""
        if name in self.of_worker:
            return f"their worker had loaded {name!r}, which has changed"
        return f"{name!r} has changed"

    def outside_data(self) -> set[str]:
        """Return the paths that it has used on its node, apart from installed programs and imports."""
        return {file.name for file in self.node_files if os.pathsep not in file.search} - {*self.of_imports}

    def watched(self) -> Watched:
        """Return what it may have seen of the layers."""
        return Watched(set(map(encoded, self.files)), set(map(encoded, self.listed)))


UNKNOWN: Final = Dependencies(obstacle="they have no record of what they read")


def is_results_folder(name: str) -> bool:
    """Return whether a name is that of a folder in which swarm saves a job's results by default."""
    return re.fullmatch(r"swarm-[a-z2-7]{16}(-failed|-partial)?", name) is not None


def digest_of_names(names: Iterable[str]) -> bytes:
    """Return a digest of the names in a folder, without swarm's folders of results."""
    return digest_of(ascii(sorted([name for name in names if not is_results_folder(name)])).encode())


def digest_of_modules(folder: Path) -> bytes:
    """Return a digest of the names of a folder's modules: an import that fails leaves no trace."""
    return digest_of_names([name for name in names_in(folder) if name.endswith(".py") and name[0] != "."])
