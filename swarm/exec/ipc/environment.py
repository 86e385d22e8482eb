"""How a client describes an environment to the executors (`swarm.exec.runtime.environments`)."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.orders import attachment_of, with_attachment, without_attachment

INHERITED_VARIABLE: Final = "SWARM_ENVIRONMENT"
"""Tells a script the folder with the environment that it runs in: what it submits runs in the same."""
PACKAGES_VARIABLE: Final = "SWARM_PACKAGES_OF"
"""Tells the command of a schedule or service that folder. Its tasks get those packages, and its own files."""
DUE_VARIABLE: Final = "SWARM_CRON_TIME"
"""Tells the command of a schedule for which time it runs."""

COLLECT_WHEELS: Final = b"cswarm.exec.environments\ncollect_wheels\n."
"""A pickle of `collect_wheels` under the name that all releases know; Windows cannot import its module."""

PLATFORMS_VARIABLE: Final = "SWARM_WHEEL_PLATFORMS"
"""Tells that task the platforms of the mesh, separated by spaces."""

COLLECTOR_RETRIES: Final = 16
"""It gives up after about so many nodes."""

NOT_COLLECTED: Final = "this node cannot download the wheels: "
"""Begins its failure. The node may still take part, with the wheels from another."""

NEEDS_VARIABLE: Final = "SWARM_FILES_NEED"
"""The needs (see `needed_modules`) of the files in `working_dir`, separated by spaces."""

IMPORT_FOLDERS_VARIABLE: Final = "SWARM_IMPORT_FOLDERS"
"""A JSON list of the folders in the working directory that come before the modules in `sys.path`."""

LOCKED: Final = "# lock "
"""Followed by the lock's digest, it is the only line of requirements of an environment with a lock."""

_entered: Final[list[str]] = []


def note_entered(folder: str) -> None:
    """Remember the folder with the description and the archives of this executor's environment."""
    _entered[:] = [folder]


def entered_folder() -> str:
    """Return that folder, "" outside an executor and in one without an environment."""
    return _entered[0] if _entered else ""


class Description(NamedTuple):
    """What `TaskOptions.environment` says.

    Attributes:
        variables: of the environment of processes.
        working_dir: digest of its archive, b"" for none.
        modules: digests of the archives of modules.
        requirements: lines as in a requirements file of pip, or one that stands for a lock.
        workspace: names the project whose tree is the working directory, b"" for none. Its files are an
            input behind the archives, so that an executor keeps its tree from one job to the next. A task
            that sees a later version has that manifest as a further input.
        asks_client: whether the mesh gets it with an `Attachment`.
    """

    variables: dict[str, str]
    working_dir: bytes
    modules: list[bytes]
    requirements: list[str]
    workspace: bytes = b""
    asks_client: bool = False

    def packed(self) -> bytes:
        """Return the bytes for `TaskOptions.environment`."""
        return pack(list(self))

    def archive_count(self) -> int:
        """Return how many inputs are the same for all its tasks; they follow those of the task itself."""
        return bool(self.working_dir) + len(self.modules) + bool(self.requirements)


class Attachment(NamedTuple):
    """What an environment has of one job. As inputs it would slow tiny tasks, and move their indexes.

    Attributes:
        job: the short id of the job for which the ticket holds, "" for any.
        ticket: see `swarm.client.processes.desk`; b"" if no client waits.
        is_nested: whether a task has submitted the job.
        files: the pack of the workspace, b"" if that is an input.
    """

    job: str = ""
    ticket: bytes = b""
    is_nested: bool = False
    files: bytes = b""

    def packed_with(self, description: bytes) -> bytes:
        """Return the bytes for `TaskOptions.environment`."""
        return with_attachment(description, pack(list(self)))


def attached(packed: bytes) -> Attachment:
    """Return the attachment of an environment, an empty one if it has none."""
    fields: Any = unpack_untrusted(data) if (data := attachment_of(packed)) else ()
    return Attachment(*fields)


def is_locked(requirements: list[str]) -> bool:
    """Return whether the requirements of an environment stand for a lock."""
    return len(requirements) == 1 and requirements[0].startswith(LOCKED)


def described(packed: bytes) -> Description:
    """Return what the bytes of a description say; b"" stands for an environment without anything."""
    if not packed:
        return Description({}, b"", [], [])
    fields: Any = unpack_untrusted(without_attachment(packed))
    return Description(*fields)
