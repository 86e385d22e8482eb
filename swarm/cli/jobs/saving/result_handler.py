"""The command of `swarm results --exec`, and the record of the tasks that it has handled."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import sqlite3
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final, final

from swarm.cli.jobs.saving.ended_tasks import EndedTask
from swarm.core.errors import StorageError, SwarmError

FOLDER: Final = '"%SWARM_RESULT_DIR%"' if os.name == "nt" else '"$SWARM_RESULT_DIR"'
"""What ``{}`` becomes: names of tasks reach the shell only through variables, so they stay text."""
VARIABLE_CHARACTERS_MAX: Final = 8000


def with_folder(command: str) -> str:
    """Return a command in which each ``{}`` is the folder as part of one word, also inside quotes."""
    quotes = '"' if os.name == "nt" else "\"'"
    opened = [""]  # the open quote of the command, and of each $(...) that the text is in
    parts: list[str] = []
    for part in re.findall(r"\{\}|\$\(|.", command, re.DOTALL):
        quote = opened[-1]
        if parts[-1:] == ["\\"] and quote != "'" and os.name != "nt" and part != "{}":
            parts[-1] += part
            continue
        parts.append(quote + FOLDER + quote if part == "{}" else part)
        if part == quote or (not quote and part in quotes):
            opened[-1] = "" if quote else part
        elif (part == "$(" and quote != "'") or (part == "(" and not quote):
            opened.append("")
        elif part == ")" and not quote and len(opened) > 1:
            opened.pop()
    return "".join(parts)


@final
class ResultHandler:
    """Runs a shell command for tasks of one job, and remembers on disk for which it has succeeded.

    Args:
        command: for the shell.
        job: the whole id of the job.
        folder: where such records are; there is one for each job and command.

    Attributes:
        handled: indexes of tasks.

    Raises:
        StorageError: the record cannot be opened, or another process has it open.
    """

    def __init__(self, command: str, job: str, folder: Path) -> None:
        self._command = command
        self._job = job
        self._path = folder / f"{job}-{hashlib.blake2b(os.fsencode(command), digest_size=8).hexdigest()}.db"
        with self._explained():
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._record = sqlite3.connect(self._path, timeout=0, isolation_level=None)
            self._record.executescript(
                "PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE;"
                "CREATE TABLE IF NOT EXISTS handled (task INTEGER PRIMARY KEY); COMMIT"
            )
            self.handled: Final = {task for (task,) in self._record.execute("SELECT task FROM handled")}

    def forget(self) -> None:
        """Take that no task has been handled."""
        with self._explained():
            self._record.execute("DELETE FROM handled")
        self.handled.clear()

    def handle(self, task: EndedTask, folder: Path, text: bytes) -> None:
        """Run the command for a task whose files are in `folder`, with `text` as its standard input.

        Raises:
            SwarmError: the command has failed; the task does not count as handled.
        """
        told = {
            "SWARM_JOB": self._job,
            "SWARM_TASK_NAME": task.name,
            "SWARM_TASK_STATE": task.state,
            "SWARM_TASK_ERROR": task.error,
            "SWARM_RESULT_DIR": str(folder.absolute()),
        }
        variables = {name: value.replace("\0", "")[:VARIABLE_CHARACTERS_MAX] for name, value in told.items()}
        command = with_folder(self._command)
        ran = subprocess.run(command, shell=True, input=text, env=os.environ | variables, check=False)  # noqa: S602
        if ran.returncode:
            raise SwarmError(
                f"the --exec command exited with {ran.returncode} for task {task.name!r};"
                " run `swarm results` with the same command again to continue from that task"
            )
        with self._explained():
            self._record.execute("INSERT INTO handled VALUES (?)", (task.index,))
        self.handled.add(task.index)

    def close(self) -> None:
        """Let another process have the record."""
        self._record.close()

    @contextlib.contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except (OSError, sqlite3.Error) as error:
            if getattr(error, "sqlite_errorname", "") == "SQLITE_BUSY":
                raise StorageError(
                    f"another `swarm results` runs this --exec command for job {self._job}; stop it first"
                ) from None
            raise StorageError(
                f"cannot record handled tasks in {self._path}: {error}; delete it or choose another --home"
            ) from None
