"""Bringing back the files that a command has written into its copy of the client's folder."""

from __future__ import annotations

import contextlib
import filecmp
import os
import pickle
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from swarm.core.errors import SwarmError
from swarm.formats.file_names import LocalNames
from swarm.tools.agents import DATA, END, VALUE, Stream
from swarm.tools.commands import send_from

FOLDERS_MAX: Final = 1000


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


def keep_folder(stream: Stream, folders: list[str]) -> None:
    """In an agent: make folders, say so, and at the first control send the files that have changed since."""
    for name in folders:
        Path(name).mkdir(parents=True, exist_ok=True)
    before = dict(_files())
    stream.send(VALUE)
    if stream.controls.get():
        for path, state in _files():
            if before.get(path) != state:
                with path.open("rb") as file:
                    stream.send(VALUE, pickle.dumps((str(path), path.stat().st_mode & 0o777)))
                    send_from(file.fileno(), stream)
                stream.send(END)


def _files() -> Iterator[tuple[Path, tuple[int, int]]]:
    for folder, folders, names in os.walk("."):
        folders[:] = [name for name in folders if name != "__pycache__"]
        for path in [Path(folder, name) for name in names]:
            if path.is_file():
                yield path, (path.stat().st_size, path.stat().st_mtime_ns)


def fetch_files(
    stream: Stream, node: str, root: Path, fetched: set[Path], say: Callable[[str], object]
) -> None:
    """Store what :func:`keep_folder` sends; each file appears whole.

    Args:
        stream: to that function.
        node: its name. A file that differs from one in `fetched` is stored with this as a suffix.
        root: the client's folder.
        fetched: the files of other nodes; these are added.
        say: takes a line for the user.

    Raises:
        SwarmError: the node is lost, or a file cannot be stored.
    """
    stream.control(True)
    messages, names = iter(stream), LocalNames(say)
    for _, head in messages:
        name, mode = pickle.loads(head)
        path = names.place(root, name)
        partial = path.with_name(f".swarm-{uuid.uuid4().hex}")
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            if not _receive(messages, partial):
                break
            partial.chmod(mode)
            if path in fetched and not filecmp.cmp(path, partial, shallow=False):
                path = path.with_name(f"{path.name}.{node}")
                say(f"several nodes wrote {name}; the version of {node} is in {path.relative_to(root)}")
            partial.replace(path)
            fetched.add(path)
        except OSError as error:
            raise SwarmError(f"cannot store {name} from {node}: {error.strerror}") from None
        finally:
            with contextlib.suppress(OSError):
                partial.unlink()
    stream.result()


def _receive(messages: Iterator[tuple[int, memoryview]], path: Path) -> bool:
    with path.open("wb") as file:
        for kind, data in messages:
            if kind != DATA:
                return True
            file.write(data)
    return False
