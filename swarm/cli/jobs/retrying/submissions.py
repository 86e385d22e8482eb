"""The command line of each job that was submitted here, which `swarm retry --update` runs again.

It stays on this computer: its paths mean nothing elsewhere, and no other may choose which files are sent.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from swarm.core.errors import ConfigError
from swarm.core.ids import short
from swarm.home.directory import MODE_FILE, Home, read_json_file

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.workspace.project import Workspace

RECORDS_MAX: Final = 500
BYTES_MAX: Final = 256 * 1024 * 1024
INPUT_BYTES_MAX: Final = 8 * 1024 * 1024
WORDS: Final = "swarm.submission.words"
UPDATE: Final = "swarm.submission.update"
_INPUT: Final = "swarm.submission.input"
"""Keys of click's `Context.meta`."""


class Submission(NamedTuple):
    """How a job was submitted.

    Attributes:
        command, words: ``submit`` or ``map``, and what followed it.
        input_file: from which its standard input was redirected, else "".
        input_text: else the bytes of that input, as Latin-1; None if they were not kept.
        included, shared: the folders of its workspace outside `folder`, and the paths of ``--with``.
        packages: the stamp of this computer's installation.
        takes_extras: whether the extras of its packages were sent ahead.
        began_at: the `time.time` before its files were read.
    """

    command: str
    words: list[str]
    folder: str
    input_file: str
    input_text: str | None
    included: list[str]
    shared: list[str]
    packages: str
    takes_extras: bool
    began_at: float

    def with_options(self, options: list[str]) -> Submission:
        """Return it with further options, which take precedence."""
        at = self.words.index("--") if "--" in self.words else len(self.words)
        return self._replace(words=[*self.words[:at], *options, *self.words[at:]])


def note_input(data: bytes | None) -> None:
    """Take the standard input that the running command has read; None if it has left some unread."""
    _meta()[_INPUT] = data


def running_update() -> Any:
    """Return the `Update` for which the command line is run again, None if the user has typed it."""
    return _meta().get(UPDATE)


def current_submission(
    opened: Mesh, workspace: Workspace | None, shared: Iterable[Path]
) -> Submission | None:
    """Return the running command's submission, None if it is neither `swarm submit` nor `swarm map`."""
    from swarm.client.inference.catalogs import Installation

    if WORDS not in _meta():
        return None
    (command, words, began_at), data, file = _meta()[WORDS], _meta().get(_INPUT, b""), ""
    with contextlib.suppress(OSError):
        if data and (path := Path("/proc/self/fd/0").readlink()).stat().st_size == len(data):
            data, file = b"", str(path)
    return Submission(
        command,
        words,
        str(Path.cwd()),
        file,
        None if data is None or len(data) > INPUT_BYTES_MAX else data.decode("latin-1"),
        list(map(str, workspace.included() if workspace else ())),
        list(map(str, shared)),
        Installation().stamp(),
        opened.following.may_leave,
        began_at,
    )


def remember_submission(job: bytes, submission: Submission | None) -> None:
    """Keep it for a job, if the home can be written, and drop the oldest beyond the bounds."""
    if submission is None:
        return
    with contextlib.suppress(OSError, ConfigError):
        path, size_bytes = _path_of(short(job)), 0
        for folder in (path.parent.parent, path.parent):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.touch(MODE_FILE)
        path.write_text(json.dumps(submission._asdict()), encoding="utf-8")
        for count, one in enumerate(sorted(os.scandir(path.parent), key=lambda one: -one.stat().st_mtime_ns)):
            size_bytes += one.stat().st_size
            if (count >= RECORDS_MAX or size_bytes > BYTES_MAX) and one.name != path.name:
                Path(one).unlink()


def submission_of(job: str) -> Submission | None:
    """Return the submission of a job, given its whole short id; None if there is none, or it is damaged."""
    with contextlib.suppress(ConfigError, KeyError, TypeError):
        record = read_json_file(_path_of(job)) or {}
        found = Submission(*[record[name] for name in Submission._fields])
        texts = [
            found.folder,
            found.input_file,
            found.input_text or "",
            *found.words,
            *found.included,
            *found.shared,
        ]
        if found.command in ("submit", "map") and {*map(type, texts)} == {str}:
            return found
    return None


def forget_submission(job: str) -> None:
    """Delete that of a job, if there is one."""
    with contextlib.suppress(OSError, ConfigError):
        _path_of(job).unlink()


def _meta() -> dict[str, Any]:
    ctx = click.get_current_context(silent=True)
    return {} if ctx is None else ctx.meta


def _path_of(job: str) -> Path:
    return Home().submissions / f"{job}.json"
