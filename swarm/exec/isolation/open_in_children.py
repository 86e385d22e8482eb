"""Which files the processes below this one have open, such as the workers of a pool."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from swarm.exec.isolation.usage import PROC, descendants_of
from swarm.formats.file_names import IS_WINDOWS
from swarm.trees.descriptors import Inode, inode_of


def open_in_children(paths: list[Path]) -> set[Inode]:
    """Return files that they have open, with all such among some paths; OSError if that cannot be told."""
    if IS_WINDOWS:
        return {inode_of(path.stat()) for path in paths if is_locked_by_windows(path)}
    if not (PROC / "self/fd").is_dir():
        return set(dict(open_in_group("-p", f"^{os.getpid()}")))
    found: set[Inode] = set()
    for pid in descendants_of(os.getpid()):
        with contextlib.suppress(OSError), os.scandir(PROC / f"{pid}/fd") as links:  # it may have ended
            for link in links:
                with contextlib.suppress(OSError):
                    found.add(inode_of(link.stat()))
    return found


def is_locked_by_windows(path: Path) -> bool:
    """Return whether any process has a file open there."""
    try:
        path.rename(path)  # Windows refuses that while any process has it open
    except PermissionError:
        return True
    return False


def open_in_group(*options: str) -> Iterator[tuple[Inode, dict[str, str]]]:
    """Do :func:`listed_by_lsof` for this process group."""
    return listed_by_lsof("-g", str(os.getpgrp()), *options)


def listed_by_lsof(*options: str) -> Iterator[tuple[Inode, dict[str, str]]]:
    """Yield the open files that some options select, with their fields: macOS has `lsof`, and no /proc.

    It takes a while, and raises OSError.
    """
    command = ["lsof", "-nPw", *options, "-F", "faGDi"]
    variables = {"PATH": os.pathsep.join([*os.get_exec_path(), "/usr/sbin"])}
    text = subprocess.run(command, capture_output=True, text=True, check=False, env=variables).stdout
    for lines in text.split("\nf"):  # that field begins each file
        fields = {line[0]: line[1:] for line in lines.split()}
        if fields.keys() >= {"D", "i"}:
            yield (int(fields["D"], 16), int(fields["i"])), fields
