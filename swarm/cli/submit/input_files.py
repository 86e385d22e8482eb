"""What a command takes along from this computer: files, directories and standard input."""

from __future__ import annotations

import contextlib
import os
import sys
import tempfile
import threading
from collections.abc import Container, Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from swarm.cli.shared import complain

if TYPE_CHECKING:
    from swarm.client.specs.parts import Data

STDIN_PATIENCE_S: Final = 5.0
"""Programs often inherit a pipe that nobody ever writes to or closes; waiting for that would never end."""


def read_input(path: Path) -> Data:
    """Return a file, or a packed directory, as the input of a task.

    Raises:
        ConfigError: it cannot be read or is too large.
    """
    from swarm.client.jobs.graphs import INPUT_FILE_SIZE_MAX
    from swarm.client.specs.parts import Data
    from swarm.core.errors import ConfigError
    from swarm.serialization.directories import pack_directory
    from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_RAW

    try:
        with contextlib.ExitStack() as stack:
            file, encoding = path, ENCODING_RAW
            if path.is_dir():
                file = Path(stack.enter_context(tempfile.TemporaryDirectory()), "packed")
                encoding = ENCODING_DIRECTORY
                pack_directory(path, file)
            if file.stat().st_size > INPUT_FILE_SIZE_MAX:
                raise ConfigError(f"the input {str(path)!r} is larger than {INPUT_FILE_SIZE_MAX >> 30} GiB")
            return Data(file.read_bytes(), encoding)
    except ConfigError:
        raise
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ConfigError(f"cannot read the input {str(path)!r}: {reason}") from None


def shared_inputs(paths: Iterable[Path], command: Sequence[str]) -> dict[str, Data]:
    """Return the files of ``--with`` by their path in the task's folder, and a program such as ``./run.sh``.

    A file below the current directory keeps its relative path; any other is placed by its name.

    Raises:
        ConfigError: one cannot be read.
        UsageError: two would have the same path.
    """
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


def absolute(path: Path) -> Path:
    """Return a path from the root, without ``..``; a symbolic link keeps its own name."""
    return Path(os.path.abspath(path))  # noqa: PTH100 - resolve() follows links


def unsent_hint(command: Sequence[str], sent: Container[str]) -> str:
    """Return a hint if a word of a command names a file here that was not sent along, else ""."""
    for word in command[1:]:
        path = Path(word)
        is_sent = any([place.as_posix() in sent for place in (path, *path.parents)])
        if not is_sent and not path.is_absolute() and os.path.isfile(word):  # noqa: PTH113 - a Path may raise
            return f"{word!r} is a file on this computer; if the command reads it, add --with {word}"
    return ""


def piped_input(is_wanted: bool | None) -> bytes | None:
    """Return all of standard input, None if there is none.

    Args:
        is_wanted: True waits for it however long it takes, False leaves it alone. None reads a pipe or file,
            and says so if nothing arrives within `STDIN_PATIENCE_S`.
    """
    try:
        descriptor = sys.stdin.fileno()
    except (AttributeError, OSError, ValueError):  # there is none
        return None
    if is_wanted is False or (is_wanted is None and os.isatty(descriptor)):
        return None
    first: list[bytes] = []

    def read_first() -> None:
        with contextlib.suppress(OSError):
            first.append(os.read(descriptor, 1))

    reader = threading.Thread(target=read_first, name="swarm stdin", daemon=True)
    reader.start()
    reader.join(None if is_wanted else STDIN_PATIENCE_S)
    if reader.is_alive():
        complain(
            f"no standard input arrived in {STDIN_PATIENCE_S:g} s, so the command runs without it; "
            "--stdin waits for it and --no-stdin skips the wait"
        )
        return None
    return first[0] + sys.stdin.buffer.read() if first and first[0] else None
