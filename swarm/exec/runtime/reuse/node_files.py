"""The programs and files of its node that some work has used, in a form that nodes can check later."""

from __future__ import annotations

import contextlib
import functools
import os
import shutil
import sys
from pathlib import Path

from swarm.exec.runtime.current import current
from swarm.exec.runtime.folders.entered import entered
from swarm.exec.runtime.packages.import_hook import SETTINGS
from swarm.exec.runtime.workspace.locked_opens import unheard
from swarm.workspace.folders.library_caches import is_of_library
from swarm.workspace.folders.library_files import PLACES, unit_of
from swarm.workspace.steps.task_record import NodeFile
from swarm.workspace.tracing.builds import build_of
from swarm.workspace.tracing.trace import Program, Trace


def programs_of(trace: Trace, search: list[str]) -> frozenset[NodeFile]:
    """Return the installed programs that some work has started or lacked, given the folders of its PATH."""
    folders = [one for one in search if one.startswith("/") and not _is_sent(one)]
    found, whole = set[NodeFile](), os.pathsep.join(folders)
    for one in trace.programs:
        if one.path.startswith("/") and not (_is_sent(one.path) or _is_own_python(one)):
            folder, name = os.path.split(one.path)
            # Then a new program in an earlier folder is a change too.
            is_searched = _is_found(one, whole)
            found.add(
                NodeFile(one.name, whole, one.build) if is_searched else NodeFile(name, folder, one.build)
            )
    for folder, name in [os.path.split(one.name) for one in trace.missing]:
        if folder[:1] in ("", "/"):
            found.add(NodeFile(name, folder or whole, ""))
    return frozenset(found)


def uses_packages(trace: Trace) -> bool:
    """Return whether some work has started a Python, or a program that came with a package."""
    return any(
        [one.name.startswith("python") or _is_sent(one.path) or _is_own_python(one) for one in trace.programs]
    )


def version_at(path: str) -> str:
    """Return what tells the versions of a file or folder apart, "" if there is none."""
    try:
        status = Path(path).expanduser().stat()
    except OSError:
        return ""
    return f"{status.st_size}-{status.st_mtime_ns}"


def present_versions(files: list[tuple[str, str]]) -> tuple[list[tuple[str, str]], str]:
    """Be the task that answers for the name and search of each `NodeFile`, as `NodeCalls` expects it.

    Each gets two versions: where the work has looked, and where work on this node would look.

    Files and folders are looked at in view of the tracer. So the client confirms them as it did for the
    work, and this task fails if they differ there now.
    """
    seen = {name: version_at(name) for name, search in files if not search}
    for name in seen:
        with contextlib.suppress(OSError), os.scandir(Path(name).expanduser()) as entries:
            next(entries, None)
    if entered.tree:  # where nothing traces, no hook hears of those tests
        entered.tree.named += map(os.path.expanduser, seen)
    # A library's cache has an overlay, which the versions in a record do not show.
    sent = {
        name: version
        for name, version in seen.items()
        if not name.startswith("~/") or unit_of(name[2:], PLACES) or not is_of_library(name[2:])
    }
    versions = (
        (_build_in(name, search), _build_in(name, None if os.pathsep in search else search))
        if search
        else (sent[name] if name in sent else version_at(name),) * 2
        for name, search in files
    )
    return current.untraced(unheard, list, versions), ""  # what is not here is no miss of the user's work


def _build_in(name: str, search: str | None) -> str:
    return build_of(shutil.which(name, path=search) or "")


@functools.lru_cache(256)  # if another one comes to be found, that is started from then on
def _is_found(program: Program, search: str) -> bool:
    return _build_in(program.name, search) == program.build


def _is_sent(path: str) -> bool:
    """Return whether a path is in the virtual environment of the job, which may be gone later."""
    return path.startswith(f"{sys.prefix}/") and Path(sys.prefix, SETTINGS).exists()


def _is_own_python(program: Program) -> bool:
    return _is_at(program, sys.executable)


@functools.lru_cache(256)  # in a workspace, each step of a path stops for the tracer
def _is_at(program: Program, path: str) -> bool:
    return os.path.realpath(program.path) == os.path.realpath(path)
