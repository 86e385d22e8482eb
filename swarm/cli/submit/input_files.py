"""What a command takes along from this computer: files, directories and standard input."""

from __future__ import annotations

import contextlib
import functools
import os
import select
import stat
import sys
import threading
from collections.abc import Container, Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.jobs.retrying.submissions import note_input
from swarm.cli.shared import complain
from swarm.cli.submit.arguments import JobArguments
from swarm.results.interrupted import complete_saves
from swarm.trees.walk import absolute, is_in_any, listed, walk

if TYPE_CHECKING:
    from swarm.client.specs.parts import Data
    from swarm.trees.mentions import Mentions
    from swarm.workspace.project import Workspace

SMALL_BYTES_MAX: Final = 4 * 1024 * 1024
STDIN_PATIENCE_S: Final = 5.0
"""Programs often inherit a pipe that nobody ever writes to or closes; waiting for that would never end."""


def shared_inputs(
    paths: Iterable[Path], command: Sequence[str], workspace: Workspace | None = None
) -> dict[str, Data]:
    """Return the files of ``--with`` by their path in the task's folder, and a program such as ``./run.sh``.

    A file below the current directory keeps its relative path; any other is placed by its name. The secrets
    in a folder are named, and left to the `workspace`. Without one they stay here.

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
    inputs: dict[str, Data] = {}
    left_out: set[str] = set()
    for place, path in sorted(sources.items()):
        if place in left_out or not is_in_any(place, sources):
            without = set_aside(path, place, sources, workspace)
            left_out.update([f"{place}/{name}" for name in without])
            inputs[place] = read_input(path, without)
    return {place: inputs[place] for place in sources if place in inputs}


def writable_among(shared: dict[str, Data], program: str) -> list[str]:
    """Return the shared inputs that stand for files of a workspace, and so keep their modes and times.

    A large file stays a read-only link, since each task would have to copy it. The `program` stays
    executable, whatever its mode.
    """
    from swarm.wire.messages import ENCODING_DIRECTORY

    return [
        place
        for place, one in shared.items()
        if (one.encoding == ENCODING_DIRECTORY or one.size <= SMALL_BYTES_MAX)
        and os.path.lexists(place)
        and Path(place) != Path(program)
    ]


def set_aside(folder: Path, place: str, asked: Container[str], workspace: Workspace | None) -> set[str]:
    """Return the names that the archive of a folder goes without, and tell of them and of its secrets."""
    from swarm.trees.secrets import leads_out, secrets_among

    if not os.path.isdir(folder):  # noqa: PTH112 - a Path may raise
        return set()
    entries = list(walk(folder, is_strict=False))
    links = {entry.name for entry in entries if entry.is_link and leads_out(entry.path, folder)}
    if names := [f"{place}/{link}" for link in sorted(links) if f"{place}/{link}" not in asked]:
        cure = "to send it, add it with --with" if Path.cwd() in folder.parents else "put a copy in its place"
        complain(f"not sending {listed(names)} (a link out of the folder); {cure}")
    files = [entry.name for entry in entries if entry.is_file and f"{place}/{entry.name}" not in asked]
    secrets = {
        name: top for name, top in secrets_among(folder, files).items() if f"{place}/{top}" not in asked
    }
    if workspace is not None:
        workspace.add_files({f"{place}/{name}": folder / name for name in secrets}, place, secrets)
    elif names := sorted({f"{place}/{top}" for top in secrets.values()}):
        complain(f"not sending {listed(names)} (hidden or private); to send it, add it with --with")
    return {*links, *secrets}


def workspace_for(
    words: Sequence[str], args: JobArguments, in_place: bool = False
) -> tuple[Workspace, list[Path]]:
    """Return the workspace of a command line, not scanned yet, and what ``--with`` puts into the project.

    A path outside stays where it is. The project also gets a copy of a file that the work does not name so.
    """
    from swarm.trees.privacy import is_home
    from swarm.trees.selection import mentions_of
    from swarm.workspace.project import Workspace

    complete_saves(Path(), complain)
    workspace = Workspace(detached=args.is_detached, in_place=in_place)
    workspace.fit_to_folder()
    workspace.leave_out([Path(args.checkpoint).as_posix()] if args.checkpoint else [])
    here, copied, needs_tracing = Path.cwd(), list[Path](), False
    mentions = functools.cache(lambda: mentions_of(words, args.env))
    for path in sorted([Path(os.path.expanduser(given)) for given in args.shared], key=absolute):  # noqa: PTH111 - a Path may raise
        whole = absolute(path)
        is_inside = path == Path() or (here in whole.parents and not (path.is_absolute() and is_home(here)))
        if is_inside or (whole.anchor != here.anchor or here == here.parent):
            copied.append(path)
            continue
        is_nested = workspace.covers(whole)
        workspace.include(whole)
        if not is_nested and here not in whole.parents and _is_used_by_name(whole, mentions()):
            copied.append(path)
        else:
            needs_tracing = True
    workspace.needs_tracing = needs_tracing
    workspace.include_arguments(words[1:])
    return workspace, copied


def _is_used_by_name(path: Path, mentions: Mentions) -> bool:
    paths = mentions.read | mentions.written
    return path.is_file() and path not in [absolute(os.path.expanduser(named)) for named in paths]  # noqa: PTH111 - likewise


def use_workspace(workspace: Workspace | None, options: dict[str, Any]) -> None:
    """Add a workspace to the options of tasks, and say what is sent and what is not."""
    if workspace is not None:
        for line in workspace.report():
            complain(line)
        options["environment"] = workspace.environment(options.get("environment"))


def piped_input(is_wanted: bool | None) -> bytes | None:
    """Return all of standard input; None if nothing has arrived in time, so that reading it must fail.

    Args:
        is_wanted: True waits for it however long it takes, False leaves it alone. None waits so only for a
            pipe that was made for this command, and for any other `STDIN_PATIENCE_S`.
    """
    first = (
        b""
        if is_wanted is False
        else _first_byte(None if is_wanted or awaited_own_pipe() else STDIN_PATIENCE_S)
    )
    if first is None:
        complain(
            f"no standard input arrived in {STDIN_PATIENCE_S:g} s, so the command cannot read it; "
            "--stdin waits for it and --no-stdin skips the wait"
        )
        note_input(None)
        return None
    note_input(data := first + sys.stdin.buffer.read() if first else b"")
    return data


def awaited_own_pipe() -> bool:
    """Wait for standard input if it is a pipe that was made for this command, and return whether it is.

    The parent process has no end of such a pipe, so nobody has merely left it open. Only Linux tells.
    """
    parent = os.getppid()
    try:
        pipe = os.fstat(sys.stdin.fileno())
        if sys.platform != "linux" or not stat.S_ISFIFO(pipe.st_mode) or os.getsid(parent) != os.getsid(0):
            return False
        if any(os.path.samestat(end.stat(), pipe) for end in Path(f"/proc/{parent}/fd").iterdir()):
            return False
    except (AttributeError, OSError, ValueError):  # there is no input, or the parent is another user's
        return False
    if not select.select([sys.stdin], [], [], STDIN_PATIENCE_S)[0]:
        complain("waiting for standard input; --no-stdin ignores it")
    return True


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
