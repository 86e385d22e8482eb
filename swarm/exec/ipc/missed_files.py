"""Files that a task did not find on its node. Only the client can tell whether the user meant its own.

A note has glob patterns. That of a folder which the task has listed is followed by the names that it saw,
each after a NUL. A pattern that begins with `_FINDING` is none: it has a `Finding` that is not confirmed.
"""

from __future__ import annotations

import contextlib
import glob
import json
import os
import posixpath
import re
import shlex
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, final

from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.wire.live import MISSED, WARNING

if TYPE_CHECKING:
    from swarm.workspace.findings import Finding

PLACEHOLDER: Final = "PATH"
"""Stands for the file in the cure of a note."""
_CURE: Final = f"to send it, add --with {PLACEHOLDER}"
OUTSIDE_MARK: Final = "?"
"""Begins a name in `Output.unstarted` that is one of `Trace.outside`."""
DOUBT, UNASKED, GUESS = range(3)
"""Why a note has a finding: it differs, the client could not be asked, or a task's text names it."""
_FINDING: Final = "\1"
_LEFT: Final = "left {} on the node"
_NO_FILE: Final = "/<unknown>"
"""Python tries to open this while it formats a traceback."""
_RETELL_S: Final = 60.0
"""A job's log keeps only its newest part."""
_PATTERN_BYTES_MAX: Final = 48_000
_TOLD_MAX: Final = 10_000
_NOTE: Final = re.compile(rf'{MISSED}(\[".*"\]) on (.*?); if they are on your computer, (.*)', re.DOTALL)
_MALFORMED: Final = (OSError, ValueError, TypeError, AttributeError, RecursionError)
_DEPTH_MAX: Final = 3
"""Of the folders that ``**`` stands for: a home directory would take minutes to search."""


def pattern_for(finding: Finding, why: int) -> str:
    """Return what stands for a finding in a note; `why` is `DOUBT`, `UNASKED` or `GUESS`."""
    return _FINDING + json.dumps([why, finding.state.hex(), *finding[:2], *finding[3:]])


def missed_note(patterns: list[str], node: str, cure: str) -> str:
    """Return the note about glob patterns that match nothing on a node."""
    return f"{MISSED}{json.dumps(patterns)} on {node}; if they are on your computer, {cure}"


@final
class MissNotes:
    """Writes the notes of an executor, in which each pattern appears once a minute for a job."""

    def __init__(self) -> None:
        self._job, self._told, self._retell_at = "", set[str](), 0.0

    def note(self, job: str, patterns: Iterable[str], cure: str) -> str:
        """Return the note about as many new patterns as fit, "" if there are none."""
        if job != self._job or len(self._told) > _TOLD_MAX or time.monotonic() > self._retell_at:
            self._job, self._told, self._retell_at = job, set(), time.monotonic() + _RETELL_S
        new, room = [], _PATTERN_BYTES_MAX
        for pattern in patterns:
            key, size = pattern.partition("\0")[0], len(json.dumps(pattern)) + 2
            if key not in self._told and size <= room and not key.endswith(_NO_FILE):
                self._told.add(key)
                new.append(pattern)
                room -= size
        return missed_note(new, os.environ.get(NODE_VARIABLE, "a node"), cure) if new else ""


class Miss(NamedTuple):
    """Something of this computer that a task has done without.

    Attributes:
        pattern, node, cure: as in its note.
        path: what matches here.
        project, base: where the job was submitted, and where a relative pattern begins.
        is_data: whether it is the user's data, so that the job's answer cannot be trusted.
        deed: what the task has done instead, with ``{}`` for the name; "" if it has found nothing.
        is_doubt: whether the run's outputs name its `pattern` too, behind `OUTSIDE_MARK`.
    """

    pattern: str
    node: str
    cure: str
    path: Path
    project: Path
    base: Path
    is_data: bool
    deed: str = ""
    is_doubt: bool = False

    @property
    def name(self) -> str:
        """Its path as the user would type it."""
        return _shown(self.path, self.project)

    @property
    def is_elsewhere(self) -> bool:
        """Whether the task would not find a copy in its own folder."""
        from swarm.trees.privacy import is_home  # nodes do not need it

        starts = ("~/", "/") if is_home(self.project) else ("~/",)
        return self.project not in self.path.parents or self.pattern.startswith(starts)


def misses_in(note: str, origins: Sequence[str], since: float) -> Iterator[Miss]:
    """On the client: yield what it has of the patterns in the note of a watched task.

    Args:
        note: from :func:`missed_note`.
        origins: where the job was submitted, by default the current folder, and others that relative paths
            may mean; the last is likeliest.
        since: when the job began, by `time.time`. Newer files may be its own results.
    """
    from swarm.trees.privacy import is_home  # nodes do not need these
    from swarm.workspace.folders.advice import is_users

    if not (found := _NOTE.fullmatch(note)) or PLACEHOLDER not in found[3]:
        return
    with contextlib.suppress(*_MALFORMED):
        folders, cure = list(map(Path, origins)) or [Path.cwd()], found[3].rstrip()
        for pattern in json.loads(found[1]):
            if pattern.startswith(_FINDING):
                yield from _unconfirmed(pattern, found[2], cure, folders[0], since)
                continue
            is_relative = not pattern.startswith("~/") and not Path(pattern.partition("\0")[0]).anchor
            for base in reversed(folders if is_relative else folders[:1]):
                if path := _users_file(pattern, base, since):
                    is_listed = pattern.partition("\0")[0].endswith("/*")
                    is_partial = is_relative and "\0" in pattern  # as those of a partial workspace are
                    is_own = is_users(path, folders[0]) or (not is_listed and _is_setting(path, folders))
                    is_data = not is_partial and _has_existed(path, since) and is_own
                    if is_listed and not is_partial:
                        if is_users(path.parent, folders[0]) or (is_data and is_home(path.parent)):
                            path = path.parent
                    yield Miss(pattern, found[2], cure, path, folders[0], base, is_data)
                    break


def _unconfirmed(pattern: str, node: str, cure: str, project: Path, since: float) -> Iterator[Miss]:
    """Yield the miss for a finding, unless this computer confirms it now."""
    from swarm.workspace.findings import (  # nodes do not need it here
        CONFIRMED,
        DIFFERENT,
        FONTS_CURE,
        MOVED_CURE,
        Finding,
    )

    why, state, base, name, *rest = json.loads(pattern.removeprefix(_FINDING))
    finding = Finding(base, name, bytes.fromhex(state), *rest)
    path = Path(finding.path_here(str(project)))
    if why == GUESS:
        if not finding.is_on_own_disk(str(path)):
            yield Miss(finding.shown, node, cure, path, project, project, False, _LEFT)
    # The disk of a script's node is not the user's.
    elif NODE_VARIABLE not in os.environ and (verdict := finding.verdict(project)) != CONFIRMED:
        deed = "used the node's own {} in place of yours" if finding.state else ""
        if finding.is_fonts:
            deed = "lacked the fonts in {}"
            cure = FONTS_CURE
        is_old = finding.is_change or finding.is_fonts or _has_existed(path, since) or not path.exists()
        deed = _LEFT if finding.is_change else deed
        if finding.is_moved:
            deed = "moved a file of yours to {} on the node"
            cure = MOVED_CURE
        yield Miss(
            finding.shown,
            node,
            cure,
            path,
            project,
            project,
            verdict == DIFFERENT and is_old,
            deed,
            why == DOUBT,
        )


def warnings_if_here(
    note: str, origins: Sequence[str], since: float, with_data: bool = True
) -> Iterator[tuple[str, str]]:
    """On the client: yield a subject and a warning for each pattern of a note that matches here."""
    for miss in misses_in(note, origins, since):
        if with_data or not miss.is_data:
            deed = "lists a folder without" if "\0" in miss.pattern else "uses the path"
            text = f"a task on {miss.node} {deed} {miss.name!r}, which swarm has not sent"
            if miss.deed:
                text = f"a task on {miss.node} {miss.deed.format(repr(miss.name))}"
            subject = str(miss.path.parent) if miss.deed == _LEFT else miss.name
            yield subject, f"{WARNING}{text}; {advice_for([miss])}\n"
    if (found := _NOTE.fullmatch(note)) and PLACEHOLDER not in found[3]:
        with contextlib.suppress(*_MALFORMED):
            for pattern in filter(has_match, json.loads(found[1])):
                text = (
                    f"a task on {found[2]} uses the path {pattern!r}, but swarm has not sent your files there"
                )
                yield pattern.rpartition("/")[0] or ".", f"{WARNING}{text}; {found[3].rstrip()}\n"


def advice_for(misses: Sequence[Miss]) -> str:
    """Return how to send all that the tasks of one job have missed."""
    from swarm.trees.privacy import is_home  # nodes do not need it

    if not (misses := [one for one in misses if not is_home(one.path)]):
        return "a home folder cannot be sent, so use a folder in it that exists"
    first = misses[0]
    if first.cure != _CURE:
        name = first.name
        cure = re.sub(
            f"('?){PLACEHOLDER}'?", lambda at: repr(name) if at[1] else shlex.quote(name), first.cure
        )
        is_copied = (not first.deed or "workspace=" in cure) and first.project not in first.path.parents
        return cure + f", and let the task use it as {first.path.name!r}" * is_copied
    by_top: dict[str, list[str]] = {}
    for one in misses:
        if not one.is_elsewhere:
            by_top.setdefault(one.name.partition("/")[0], []).append(one.name)
    inside = sorted(map(posixpath.commonpath, by_top.values()))
    outside = _folders_for({one.path for one in misses if one.is_elsewhere}, first.project)
    words = [word for name in (*inside, *outside) for word in ("--with", name)]
    return f"to send it, add {shlex.join(words)}"


def _folders_for(paths: set[Path], project: Path) -> list[str]:
    """Return as few folders as have all of some paths, and are no larger than need be."""
    from swarm.trees.privacy import is_home
    from swarm.workspace.folders.advice import path_to_send

    groups: dict[Path, list[Path]] = {}
    # Resolving a path tests each folder above it.
    for path in paths - {folder for one in paths for folder in one.parents}:
        is_own = path.is_relative_to(project) and not is_home(project)
        widest = project if is_own else path_to_send(path, project, is_wide=True)
        # A program that has missed one file may have stopped before it came to those in other subfolders.
        groups.setdefault(widest, []).append(path if path.is_dir() and not is_own else widest)
    return sorted([os.path.commonpath(group) for group in groups.values()])


def _is_setting(path: Path, folders: list[Path]) -> bool:
    """Return whether a path is hidden in the home folder, which work with added folders takes for its own."""
    from swarm.workspace.folders.added import project_of  # nodes do not need it

    home = _home()
    project = project_of(folders[0])
    has_added = not all(
        [one.is_relative_to(project if project in folders else folders[0]) for one in folders]
    )
    is_hidden = home in path.parents and path.parts[len(home.parts)].startswith(".")
    return has_added and is_hidden and not any([path.is_relative_to(one) for one in folders if one != home])


def _home() -> Path:
    return Path(os.path.expanduser("~")).resolve()  # noqa: PTH111 - it never raises


def _users_file(pattern: str, folder: Path, since: float) -> Path | None:
    from swarm.workspace.capture import is_unlisted  # nodes do not need it

    pattern, *seen = pattern.split("\0")
    if is_in_home := pattern.startswith("~/"):
        pattern = glob.escape(str(Path.home())) + pattern[1:]
    newer = None
    for match in glob.iglob(pattern, root_dir=folder):  # noqa: PTH207 - it may be absolute
        path = Path(os.path.normpath(folder / match))
        steps = [one for one in (path, *path.parents) if not folder.is_relative_to(one)]
        steps = [one for one in steps if one == path or one != _home() / ".cache"]
        if (steps or (is_in_home and path == folder)) and path.name not in seen and path.exists():
            if path == folder / ".git" or not any([is_unlisted(one.parent, one.name) for one in steps]):
                if _has_existed(path, since):
                    return path
                newer = None if path.is_relative_to(folder) else path
    return newer


def _has_existed(path: Path, moment: float) -> bool:
    """Return whether something was there at a `time.time`, even if it has changed since."""
    with contextlib.suppress(OSError):
        status = path.lstat()
        if min(getattr(status, "st_birthtime", status.st_ctime), _changed_at(path.parent)) <= moment:
            return True
        return not path.is_symlink() and any(_has_existed(one, moment) for one in path.iterdir())
    return False


def _changed_at(folder: Path) -> float:
    status = folder.stat()
    return max(status.st_ctime, status.st_mtime)  # on Windows the former is its creation


def _shown(path: Path, project: Path) -> str:
    return path.relative_to(project).as_posix() if project in path.parents else str(path)


def has_match(pattern: str) -> bool:
    """Return whether a glob pattern matches anything."""
    with contextlib.suppress(OSError, ValueError, re.error):
        for depth in range(_DEPTH_MAX + 1 if "**/" in pattern else 1):
            if any(glob.iglob(pattern.replace("**/", "*/" * depth, 1))):  # noqa: PTH207 - as the task's own
                return True
    return False
