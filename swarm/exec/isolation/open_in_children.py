"""Which files the processes below this one have open, such as the workers of a pool."""

from __future__ import annotations

import contextlib
import itertools
import os
import subprocess
from pathlib import Path

from swarm.exec.isolation.usage import PROC, process_tree
from swarm.formats.file_names import IS_WINDOWS
from swarm.trees.descriptors import Inode, inode_of


def open_in_children(paths: list[Path]) -> set[Inode]:
    """Return files that they have open, with all such among some paths; OSError if that cannot be told."""
    if IS_WINDOWS:
        return {inode_of(path.stat()) for path in paths if _is_in_use(path)}
    if not (PROC / "self/fd").is_dir():
        return _by_lsof()
    found: set[Inode] = set()
    for pid in process_tree(os.getpid())[1:]:
        with contextlib.suppress(OSError), os.scandir(PROC / f"{pid}/fd") as links:  # it may have ended
            for link in links:
                with contextlib.suppress(OSError):
                    found.add(inode_of(link.stat()))
    return found


def _is_in_use(path: Path) -> bool:
    try:
        path.rename(path)  # Windows refuses that while any process has it open
    except PermissionError:
        return True
    return False


def _by_lsof() -> set[Inode]:
    """Ask for the other processes of this one's group, as on macOS."""
    command = ["lsof", "-nPw", "-g", str(os.getpgrp()), "-p", f"^{os.getpid()}", "-F", "Di"]
    variables = {"PATH": os.pathsep.join([*os.get_exec_path(), "/usr/sbin"])}
    fields = subprocess.run(
        command, capture_output=True, text=True, check=False, env=variables
    ).stdout.split()
    pairs = itertools.pairwise(fields)
    return {(int(one[1:], 16), int(other[1:])) for one, other in pairs if one[0] + other[0] == "Di"}
