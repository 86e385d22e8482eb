"""Bringing back the files that a command has written into its copy of the client's folder."""

from __future__ import annotations

import contextlib
import json
import os
import pickle
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

from swarm.core.errors import StorageError, SwarmError
from swarm.exec.runtime.calls.outside_writes import OutsideWrites, with_scripts
from swarm.exec.runtime.folders.entered import entered
from swarm.results.staging import Staged, why_not_saved
from swarm.tools.agents import DATA, END, VALUE, Stream
from swarm.tools.commands import send_from
from swarm.trees.originals import pack_originals, read_doubts, read_originals
from swarm.trees.walk import Entry, walk
from swarm.workspace.errors import NeedsPrivileges

FOLDERS_MAX: Final = 1000
COMMAND_VARIABLE: Final = "SWARM_WATCHED_COMMAND"
"""Tells an agent the words of the command, as JSON."""


def subfolders(root: Path) -> list[str]:
    """Return the shallowest folders below one: a program may write into those that are empty or not sent."""
    found = [root]
    for folder in found:
        with contextlib.suppress(OSError):
            inside = [path for path in folder.iterdir() if path.is_dir() and not path.is_symlink()]
            found += [path for path in inside if not path.name.startswith((".", "__"))][
                : FOLDERS_MAX - len(found)
            ]
    return [path.relative_to(root).as_posix() for path in found[1:]]


def serve_changes(stream: Stream, folders: list[str]) -> list[str]:
    """In an agent: make folders, say so, and at the first control send what has changed; return warnings."""
    tree = entered.tree
    assert tree is not None, "an allocation has a workspace"
    tree.link.handles_privileges = True
    outside = _prepare(folders)
    tree.adopt()
    stream.send(VALUE)
    if not stream.controls.get():
        return []
    warnings, gathered = outside.collect(), tree.folder.with_name("gathered")
    gathered.mkdir()
    originals = tree.gather(gathered, warnings.append)
    stream.send(VALUE, pack_originals(originals, tree.doubts()).encode())
    _send_entries(stream, walk(gathered))
    return warnings


def why_killed(_stream: Stream) -> tuple[list[str], str]:
    """In an agent: return the files that the command lacked, and why it cannot be traced, if it cannot."""
    try:
        return _failed_fetches(), ""
    except NeedsPrivileges as obstacle:
        return [], str(obstacle)


def _prepare(folders: list[str]) -> OutsideWrites:
    for name in folders:
        Path(name).mkdir(parents=True, exist_ok=True)
    return OutsideWrites(
        Path.cwd(), with_scripts(Path.cwd(), json.loads(os.environ.get(COMMAND_VARIABLE, "[]")))
    )


def _send_entries(stream: Stream, entries: Iterable[Entry]) -> None:
    for entry in entries:
        stream.send(VALUE, pickle.dumps((entry.name, entry.status.st_mode & ~0o7000)))
        if entry.is_file:
            with entry.path.open("rb") as file:
                send_from(file.fileno(), stream)
        elif entry.is_link:
            stream.send(DATA, os.fsencode(entry.path.readlink()))
        stream.send(END)


def _failed_fetches() -> list[str]:
    """Return why the node has killed the command, if it opened a file that could not arrive."""
    from swarm.exec.runtime.failures import AttemptFailed

    try:
        if entered.tree is not None:
            entered.tree.check()
    except AttemptFailed as error:
        return [error.failure.message]
    return []


def stage_changes(stream: Stream, node: str, staged: Staged, say: Callable[[str], object]) -> None:
    """Stage what :func:`serve_changes` sends from a node.

    Raises:
        SwarmError: the node is lost, or a file cannot be staged. The other files are staged first.
    """
    stream.control(True)
    messages, failure = iter(stream), ""

    def pieces() -> Iterator[memoryview]:
        for kind, data in messages:
            if kind != DATA:
                return
            yield data
        stream.result()
        raise SwarmError(f"{node} has stopped in the middle of a file")

    heads = (data for kind, data in messages if kind == VALUE)
    comment = bytes(next(heads, b"")).decode()
    staged.originals, staged.doubts = read_originals(comment), read_doubts(comment)
    for head in heads:
        name, mode = pickle.loads(head)
        try:
            staged.add(name, mode, pieces())
        except ValueError as error:
            say(f"{error}, so it is not returned from {node}")
        except OSError as error:
            if failure:
                say(why_not_saved(error))
            failure = failure or why_not_saved(error)
    for warning in stream.result() or ():
        say(warning)
    if failure:
        raise StorageError(failure)
