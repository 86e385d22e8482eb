"""Keeps the plans of transactions in the home directory, so that a later command can complete them.

A plan counts from the moment at which each of its staging folders has the file `COMMITTED`. Plans are never
read from the user's folder, which may have come from anybody.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import shutil
import sqlite3
import zlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, Final, final

from swarm.results.actions import Action, FileState
from swarm.results.changes import Kind
from swarm.results.durability import sync_all
from swarm.results.reports import Report
from swarm.results.save_log import Fact, SaveLog, Writer
from swarm.results.staging import COMMITTED
from swarm.results.transaction import Plan, Transaction

LOCK_COUNT: Final = 64
"""Folders share the locks by their paths, so that the home does not get a file for each."""
_SILENT_S: Final = 5.0
_FIELDS: Final = [field.name for field in dataclasses.fields(Action)]


@final
class Journal:
    """That of one folder. Its methods raise OSError.

    Args:
        plans, log: the paths of `Home.saving` and `Home.saved`.
        top: the real path of the folder.
        say: takes lines for the user.
    """

    def __init__(self, plans: Path, log: Path, top: str, say: Callable[[str], object]) -> None:
        self._plans = plans
        self._log = log
        self._top = top
        self._say = say
        self._path: Path | None = None

    def complete_earlier(self) -> None:
        """Complete the interrupted transactions in the folder, and in those above and below it."""
        for path in self._related():
            with self._locked(int(path.name.partition("-")[0])):
                self._complete(path)

    @contextlib.contextmanager
    def turn(self) -> Iterator[bool]:
        """Keep other savers out of the folder during a block. Yield False if the home cannot be written."""
        self.complete_earlier()
        number = zlib.crc32(os.fsencode(self._top)) % LOCK_COUNT
        with self._locked(number) as is_locked:
            for path in self._related(f"{number}-"):  # the last holder has died meanwhile
                self._complete(path)
            self._path = self._plans / f"{number}-{os.urandom(8).hex()}.json"
            yield is_locked

    def commit(self, plan: Plan, contents: Iterable[str]) -> None:
        """In a :meth:`turn`: make a plan and the files that it needs durable, and then let it count."""
        assert self._path is not None, "it has its turn"
        rows = [[getattr(action, name) for name in _FIELDS] for action in plan.actions]
        head = json.dumps([plan.top, plan.folders, plan.decided_at])
        try:
            self._path.write_text(f"{head}\n{json.dumps([plan.facts, rows])}")
            above = [os.path.dirname(folder) for folder in plan.folders]
            own = map(str, (self._path, self._plans, self._plans.parent))
            sync_all({*contents, *plan.folders, *above, *own})
            for folder in plan.folders:
                Path(folder, COMMITTED).touch()
            sync_all(plan.folders)
        except BaseException:
            self.forget(plan)
            raise

    def forget(self, plan: Plan) -> None:
        """In the same turn: end a transaction."""
        assert self._path is not None, "it has its turn"
        _forget(self._path, plan.folders)

    def _related(self, prefix: str = "") -> list[Path]:
        related = []
        for path in sorted(self._plans.glob(f"{prefix}*.json")):
            with contextlib.suppress(FileNotFoundError), path.open() as file:
                try:
                    top = Path(json.loads(file.readline())[0])
                except ValueError:  # it is being written, or has never counted
                    top = Path(self._top)
                if top.is_relative_to(self._top) or Path(self._top).is_relative_to(top):
                    related.append(path)
        return related

    def _complete(self, path: Path) -> None:
        try:
            head, body = map(json.loads, path.read_text().split("\n"))
        except (FileNotFoundError, ValueError):
            path.unlink(missing_ok=True)
            return
        top, folders, decided_at = head
        if not os.path.isdir(top):  # its disk may come back
            return
        error = None
        if all([Path(folder, COMMITTED).exists() for folder in folders]):
            self._say(f"completing an interrupted save in {top}")
            facts, rows = body
            plan = Plan(top, list(map(_action_of, rows)), list(map(Fact._make, facts)), folders, decided_at)
            report = Report(Path(top), top, "tasks")
            try:
                error = Transaction(plan, SaveLog(self._log), report, is_durable=True, is_resumed=True).run()
            finally:
                report.tell(self._say)
        _forget(path, folders)
        if error is not None:
            raise error

    @contextlib.contextmanager
    def _locked(self, number: int) -> Iterator[bool]:
        """SQLite's locks work on every system, also between threads, and no child inherits them."""
        with contextlib.ExitStack() as stack:
            try:
                self._plans.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                self._plans.mkdir(mode=0o700, exist_ok=True)
                lock = sqlite3.connect(
                    self._plans / f"{number}.lock", timeout=_SILENT_S, isolation_level=None
                )
                stack.callback(lock.close)
                self._acquire(lock)
                is_locked = True
            except (OSError, sqlite3.Error):
                is_locked = False
            yield is_locked

    def _acquire(self, lock: sqlite3.Connection) -> None:
        has_said = False
        while True:
            try:
                lock.executescript("PRAGMA journal_mode = OFF; BEGIN EXCLUSIVE")
            except sqlite3.OperationalError as error:
                if error.sqlite_errorname != "SQLITE_BUSY":
                    raise
                if not has_said:
                    self._say("waiting for another program of swarm to save its files")
                has_said = True
            else:
                return


def _forget(path: Path, folders: list[str]) -> None:
    for folder in folders:
        Path(folder, COMMITTED).unlink(missing_ok=True)
    sync_all(folders)  # or a power cut could bring the plan back, after the user has restored a file
    for folder in folders:
        shutil.rmtree(folder, ignore_errors=True)
    path.unlink(missing_ok=True)


def _action_of(row: list[Any]) -> Action:
    action = Action(*row)
    action.kind = action.kind and Kind(action.kind)
    action.old = action.old and FileState(*action.old)
    action.original = action.original and FileState(*action.original)
    action.writer = action.writer and Writer(*action.writer)
    action.facts = list(map(Fact._make, action.facts))
    return action
