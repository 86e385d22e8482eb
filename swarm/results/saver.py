"""The saver: the one place that writes the files of tasks into a folder of the user's.

It decides about all changes (`decisions`, by the rule of `conflicts`) before it makes one (`transaction`).
A kill or a power cut leaves each of the user's files under its old name or its new one, and the next saver in
that folder completes the rest (`journal`).
"""

from __future__ import annotations

import contextlib
import os
import posixpath
import stat
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.formats.file_names import LocalNames
from swarm.results.actions import Action, FileState, in_safe_order
from swarm.results.changes import Change, Kind
from swarm.results.conflicts import Judge
from swarm.results.decisions import Decisions
from swarm.results.durability import sync_all
from swarm.results.journal import Journal
from swarm.results.moves import is_same_time
from swarm.results.planned_folder import PlannedFolder
from swarm.results.reports import Report, SavedFile
from swarm.results.save_log import Fact, SaveLog, version_text
from swarm.results.sources import Place, SaveRules, Source, Turn
from swarm.results.staging import StagingArea
from swarm.results.transaction import Plan, Transaction
from swarm.trees.hard_links import try_link

if TYPE_CHECKING:
    from swarm.home.directory import Home
    from swarm.trees.changes import Version

UNPLANNED_APPEND_BYTES_MAX: Final = 4096
"""No kill splits a write that is this small."""


@final
class Saver:
    """Saves into one folder; use it from one thread at a time. Its methods raise OSError.

    Args:
        root: stands for the folder of each task. It exists.
        say: takes lines for the user.
        home: keeps the plans of transactions. A `Place.COPY` needs none.
        scope: names the job and this folder, if other commands may save there too. Then each transaction is
            durable, and :meth:`has_saved` knows of it. Otherwise only one that displaces a file is synced.
    """

    def __init__(
        self,
        root: Path,
        say: Callable[[str], object],
        rules: SaveRules = SaveRules(),  # noqa: B008 - it is frozen
        home: Home | None = None,
        scope: str = "",
    ) -> None:
        self.root: Final = root
        self._say = say
        self._rules = rules
        self._is_copy = rules.place == Place.COPY
        self._top = os.path.abspath(root) if self._is_copy else os.path.realpath(root)
        self._subject = f"saved\0{scope}" if scope else ""
        self._log = SaveLog(home.saved if home and scope else None)
        self._journal = Journal(home.saving, home.saved, self._top, say) if home else None
        self._report = Report(root, self._top, rules.sources)
        self._names = LocalNames(say)
        self._turns: dict[str, Turn | None] = {}
        self._unedited: set[Version] = set()
        self._caches: set[str] = set()
        self._unsynced: set[str] = set()  # a later task may remove the files from which these were made
        if self._journal is not None:
            self._journal.complete_earlier()

    @property
    def faults(self) -> dict[str, str]:
        """By name, why a saved file is not what a local run would have left, with the cure."""
        return self._report.faults

    def take_faults(self) -> list[str]:
        """Return and forget the `faults`."""
        faults = list(self.faults.values())
        self.faults.clear()
        return faults

    def new_area(self, apart: Iterable[Path] = ()) -> StagingArea:
        """Return where to stage the files of one :meth:`save`."""
        return StagingArea(self.root, apart, self._is_copy)

    def has_saved(self, key: str | None = None, turn: Turn | None = None) -> bool:
        """Return whether a task of the scope is saved in this folder, or with None, whether any is.

        The files of such a task then count as those of its `turn`, and not as the user's.
        """
        is_saved = bool(self._subject) and self._log.has(self._subject, key)
        if is_saved and key is not None:
            self._turns[key] = turn
        return is_saved

    def save(self, sources: Sequence[Source], also_saved: Iterable[str] = ()) -> list[SavedFile]:
        """Apply the changes of some tasks in one transaction. What would destroy a file is saved beside it.

        Args:
            sources: the tasks, in the order in which they count.
            also_saved: the keys of further tasks whose changes are among them.

        Raises:
            Conflict: see there.
            OSError: a file cannot be saved, which it names. Then new files may be saved, but no byte is lost.
            ValueError: a link leads out of the folder; nothing has changed.
        """
        changes = [source.staged.changes() for source in sources]
        self._report.saved.clear()
        self._report.lines.clear()
        with contextlib.ExitStack() as stack:
            journal = self._enter_turn(stack) if self._subject else None
            plan = self._decide(sources, changes, also_saved)
            contents = _link_moved_files(plan)
            if not self._subject and _needs_plan(plan.actions):
                journal = self._enter_turn(stack)
            for action in plan.actions:
                if action.old and not action.old.is_folder and action.kind is not None:
                    self._rules.before_change(Path(action.place))
            if journal is not None and sources:
                sources[0].staged.area.new_path("")  # a plan needs a folder, also if it only removes
                plan.folders = list({folder: None for one in sources for folder in one.staged.area.folders()})
            self._perform(plan, contents, journal if sources else None)
        return list(self._report.saved)

    def _enter_turn(self, stack: contextlib.ExitStack) -> Journal | None:
        has_turn = self._journal is not None and stack.enter_context(self._journal.turn())
        return self._journal if has_turn else None

    def _decide(self, sources: Sequence[Source], changes: list[list[Change]], keys: Iterable[str]) -> Plan:
        decided_at = time.time()
        folder = PlannedFolder(self._top, self._names, self._log, self._turns)
        judge, restarted = Judge(folder, self._rules, self._unedited), set[str]()
        for source, some in zip(sources, changes, strict=True):
            self._turns[source.key] = source.turn
            some = self._without_spare_caches(some, source)  # noqa: PLW2901 - they are the same changes
            Decisions(source, folder, self._rules, judge, self._report, restarted).decide(some)
        _spare_other_spellings(folder.actions)
        saved = [*keys, *[source.key for source in sources]] if self._subject else []
        facts = [Fact(self._subject, key) for key in saved]
        return Plan(self._top, in_safe_order(folder.actions), facts, decided_at=decided_at)

    def _perform(self, plan: Plan, contents: list[str], journal: Journal | None) -> None:
        displaces = any([action.displaces for action in plan.actions])
        is_durable = not self._is_copy and (displaces or journal is not None)
        if journal is not None:
            journal.commit(plan, [*contents, *self._unsynced])
        elif is_durable:
            sync_all([*contents, *self._unsynced])
        if is_durable:
            self._unsynced.clear()
        elif not self._is_copy:
            self._unsynced.update([one for action in plan.actions for one in _with_parent(action.place)])
        # A single replacement is atomic, so nothing depends on when it reaches the disk.
        is_phased = is_durable and (journal is not None or len(plan.actions) > 1)
        try:
            error = Transaction(
                plan, self._log, self._report, is_durable=is_phased, is_copy=self._is_copy
            ).run()
        except KeyboardInterrupt as interrupt:  # the rest takes only a moment
            if journal is None:
                raise
            Transaction(plan, self._log, self._report, is_durable=True, is_resumed=True).run()
            error = interrupt
        if journal is not None:
            journal.forget(plan)
        self._report.tell(self._say)
        if error is not None:
            raise error

    def _without_spare_caches(self, changes: list[Change], source: Source) -> list[Change]:
        """Leave out a hidden cache that a task has begun anew, where the folder has one already.

        Tasks are not sent such caches, so each makes its own. A mixture of two might be inconsistent.
        """
        spare = []
        for tag in [one for one in changes if one.name.endswith("/CACHEDIR.TAG") and one.content]:
            cache = posixpath.dirname(tag.name)
            is_new = not (tag.found and tag.found.size) and not (self._is_copy or self._rules.is_strict)
            if is_new and posixpath.basename(cache).startswith("."):
                is_forced = self._rules.place == Place.RESULTS or source.is_forced(tag.name)
                if tag.name in self._caches or (not is_forced and (self.root / tag.name).exists()):
                    spare.append(f"{cache}/")
                self._caches.add(tag.name)
        return [one for one in changes if not one.name.startswith(tuple(spare))]


def _needs_plan(actions: list[Action]) -> bool:
    """Return whether an interruption could leave something that no local run would."""
    changing = [action for action in actions if action.kind is not None]
    if any([action.displaces for action in changing]):
        return len(changing) > 1 or any([one.kind == Kind.FOLDER or _has_folder(one) for one in changing])
    appends = [action for action in changing if action.kind == Kind.APPEND and action.old]
    return any([os.path.getsize(action.content) > UNPLANNED_APPEND_BYTES_MAX for action in appends])


def _has_folder(action: Action) -> bool:
    return action.kind == Kind.FILE and action.old is not None and action.old.is_folder


def _with_parent(place: str) -> tuple[str, str]:
    return place, os.path.dirname(place)


def _spare_other_spellings(actions: dict[str, Action]) -> None:
    """Remove no file that is needed under another spelling of its name, which this disk takes as equal."""
    needed = {action.old for action in actions.values() if action.kind is None}
    for action in actions.values():
        if action.kind == Kind.REMOVAL and action.old and action.old.ctime_ns and action.old in needed:
            action.kind = None


def _link_moved_files(plan: Plan) -> list[str]:
    """Let the staged copy of each moved file be that file itself, and return the paths that need a sync.

    So a rename keeps the inode, with all that a copy lacks, and none of its data is written.
    """
    actions = {action.place: action for action in plan.actions}
    contents = []
    for action in plan.actions:
        old = actions.get(action.moved_from)
        if old is not None and old.old is not None and old.displaces and action.content:
            old.old = old.old._replace(ctime_ns=0)
            _link(action, old.old)
        if action.original is None and (action.content or action.kind is None):
            contents.append(action.content or action.place)
        if action.writer is not None and not action.writer.version and action.kind != Kind.REMOVAL:
            version = version_text(os.lstat(action.content or action.place), action.mtime_ns)
            action.writer = action.writer._replace(version=version)
    return contents


def _link(action: Action, state: FileState) -> None:
    copy, own = os.lstat(action.content), os.lstat(action.moved_from)
    # Results are readable and writable for their owner, whatever the original was.
    mode = 0 if (own.st_mode | 0o600) & 0o777 == copy.st_mode & 0o777 else stat.S_IMODE(copy.st_mode)
    mtime_ns = 0 if is_same_time(own.st_mtime_ns, copy.st_mtime_ns) else copy.st_mtime_ns
    if os.path.samestat(copy, own):
        action.original = state
    elif state.matches(own) and (own.st_nlink == 1 or not (mode or mtime_ns)):  # other names would change too
        if try_link(action.moved_from, link := f"{action.content}-link"):
            os.replace(link, action.content)
            action.original, action.mode, action.mtime_ns = state, mode, mtime_ns
