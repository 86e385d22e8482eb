"""What a command takes along from this computer: files, directories and standard input."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.shared import complain

if TYPE_CHECKING:
    from swarm.client.specs.parts import Data
    from swarm.workspace.project import Workspace

STDIN_PATIENCE_S: Final = 5.0
"""Programs often inherit a pipe that nobody ever writes to or closes; waiting for that would never end."""


def shared_inputs(paths: Iterable[Path], command: Sequence[str]) -> dict[str, Data]:
    """Return the files of ``--with`` by their path in the task's folder, and a program such as ``./run.sh``.

    A file below the current directory keeps its relative path; any other is placed by its name.

    Raises:
        ConfigError: one cannot be read.
        UsageError: two would have the same path.
    """
    from swarm.client.specs.local_inputs import read_input

    sources: dict[str, Path] = {}
    program = Path(command[0])
    is_local = "/" in command[0] and not program.is_absolute() and ".." not in program.parts
    for path in [*paths, *([program] if is_local and os.path.isfile(program) else [])]:  # noqa: PTH113 - a Path may raise
        whole, here = absolute(path), Path.cwd()
        place = whole.relative_to(here).as_posix() if here in whole.parents else whole.name
        if sources.setdefault(place, whole) != whole:
            raise click.UsageError(f"--with {path} and {sources[place]} would both be called {place!r}")
    covered = [place for place in sources if any([up.as_posix() in sources for up in Path(place).parents])]
    return {place: read_input(path) for place, path in sources.items() if place not in covered}


def workspace_for(
    words: Sequence[str],
    given: dict[str, Any],
    inputs: Iterable[str],
    in_place: bool = False,
    shared: Iterable[Path] = (),
) -> Workspace:
    """Return the workspace of a command line; `inputs` are the paths that its tasks get in another way."""
    from swarm.workspace.project import Workspace

    workspace = Workspace(detached=bool(given["word"]) or not given["is_attached"], in_place=in_place)
    workspace.leave_out([Path(given["checkpoint"]).as_posix()] if given["checkpoint"] else [])
    for path in shared:
        workspace.add(path)
    workspace.scan(words, given["env"], list(inputs))
    return workspace


def use_workspace(workspace: Workspace | None, options: dict[str, Any]) -> None:
    """Add a workspace to the options of tasks, and say what is sent and what is not."""
    if workspace is not None:
        for line in workspace.report():
            complain(line)
        options["environment"] = workspace.environment(options.get("environment"))


def absolute(path: Path) -> Path:
    """Return a path from the root, without ``..``; a symbolic link keeps its own name."""
    return Path(os.path.abspath(path))  # noqa: PTH100 - resolve() follows links


def piped_input(is_wanted: bool | None) -> bytes | None:
    """Return all of standard input, None if there is none.

    Args:
        is_wanted: True waits for it however long it takes, False leaves it alone. None reads a pipe or file,
            and says so if nothing arrives within `STDIN_PATIENCE_S`.
    """
    first = b"" if is_wanted is False else _first_byte(None if is_wanted else STDIN_PATIENCE_S)
    if first is None:
        complain(
            f"no standard input arrived in {STDIN_PATIENCE_S:g} s, so the command runs without it; "
            "--stdin waits for it and --no-stdin skips the wait"
        )
    return first + sys.stdin.buffer.read() if first else None


def has_piped_input() -> bool:
    """Return whether data is waiting in standard input; it cannot be read afterwards."""
    return bool(_first_byte(0.1))


def _first_byte(patience_s: float | None) -> bytes | None:
    """Return the first byte of standard input, b"" if it has none, None if none came in time.

    A terminal is read only without a time limit.
    """
    try:
        descriptor = sys.stdin.fileno()
    except (AttributeError, OSError, ValueError):  # there is none
        return b""
    if patience_s is not None and os.isatty(descriptor):
        return b""
    first: list[bytes] = []

    def read_first() -> None:
        with contextlib.suppress(OSError):
            first.append(os.read(descriptor, 1))

    reader = threading.Thread(target=read_first, name="swarm stdin", daemon=True)
    reader.start()
    reader.join(patience_s)
    return None if reader.is_alive() else b"".join(first)
