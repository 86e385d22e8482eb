"""The files that a Python task looks for in vain, and then does without: an empty glob raises no error.

An audit hook sees listings and opened files. It cannot be removed, and it slows down code that calls `id` a
lot, such as `copy.deepcopy`. So an executor gets it only with the first code that lists a folder, or that
opens a file and catches errors. `os.path.exists` has no audit event; there, the texts that the function and
its arguments hold stand for the paths.
"""

from __future__ import annotations

import contextlib
import functools
import glob
import itertools
import os
import re
import sys
from pathlib import Path
from typing import Any, Final, final

from swarm.exec.ipc.missed_files import has_match, missed_note
from swarm.exec.ipc.variables import LIBRARIES_VARIABLE, NODE_VARIABLE
from swarm.exec.runtime.calls.named_paths import texts_in
from swarm.exec.runtime.current import current
from swarm.exec.runtime.listing_order import audited_caller
from swarm.exec.runtime.workspace.locked_opens import LISTS, listen, unheard
from swarm.trees.changes import SELECTION_VARIABLE
from swarm.workspace.paths import is_filled

_LISTS: Final = re.compile(r"\b(?:[ir]?glob|listdir|scandir|iterdir)\b|(?:\.|^)walk\b")
_OPENS: Final = re.compile(r"\b(?:open|read_\w+|load|loadtxt)\(")
_CATCHES: Final = re.compile(r"\b(?:except|suppress)\b")
_TESTS: Final = re.compile(r"\b(?:l?exists|is_?file|is_?dir|imread)\b")
_GLOBS: Final = ("glob.glob", "pathlib.Path.glob", "pathlib.Path.rglob")
_EVENTS: Final = frozenset(["open", *LISTS, *_GLOBS])
_NOT_USERS: Final = re.compile(
    r"/(?:bin|dev|etc|lib\w*|opt|proc|run|sbin|sys|usr|var)(?:/|$)|/(?:.*/)?\.|.*(?:\.pyc?|__pycache__.*)$"
)
_LOOKS_MAX: Final = 1024
"""Paths that are checked for one task."""
_MISSED_MAX: Final = 32
_LENGTH_MAX: Final = 512
_MODULES_MAX: Final = 200
_SHARE: Final = "pass the task a swarm.localfiles.share(path)"


@final
class Lookups:
    """Collects what the tasks of an executor miss.

    Args:
        own: the node's folder, in which only the task's current directory counts.

    Attributes:
        is_active: whether :meth:`begin` and :meth:`end` have anything to do.
        tests_paths: the code that was noted last asks whether paths exist.
    """

    def __init__(self, own: Path) -> None:
        self.is_active = self.tests_paths = False
        self._own = (f"{own}/", f"{sys.prefix}/")
        self._is_hooked = False
        self._project: list[Path] = []
        self._folder = ""
        self._looked: set[str] = set()
        self._missed: list[str] = []
        self._told: set[str] = set()

    def note_code(self, text: str) -> None:
        """Take the source or the names of code that a task is going to run."""
        if current.sees_misses:  # then nothing has to be guessed
            return
        needs_hook, tests_paths = _kinds_of(text)
        self.tests_paths |= tests_paths
        if (needs_hook or tests_paths) and not self.is_active:
            self.is_active = True
            self.begin()
        if needs_hook and not self._is_hooked:
            self._is_hooked = True
            listen(_EVENTS, self._on_event)

    def enter_job(self, project: list[Path]) -> None:
        """Begin the tasks of another job, which import from the folders of `working_dir` and `py_modules`."""
        self._told.clear()
        if project != self._project and not current.sees_misses:
            self._project = list(project)
            self.tests_paths = False
            libraries = os.environ.get(LIBRARIES_VARIABLE, "").split()
            own = (
                one
                for at in project
                for one in at.rglob("*.py")
                if one.relative_to(at).parts[0] not in libraries and is_filled(one)
            )
            for path in itertools.islice(own, _MODULES_MAX):
                with contextlib.suppress(OSError):
                    self.note_code(path.read_text("utf-8", "replace"))

    def begin(self) -> None:
        """Begin a task in the current directory."""
        with contextlib.suppress(OSError):
            self._folder = os.getcwd()  # noqa: PTH109 - quicker
            self._looked = set()
            self._missed = []

    def end(self, held: object) -> str:
        """Return the note about what a task has missed, "" for none; `held` is its function and arguments."""
        for text in texts_in(held) if self.tests_paths else ():
            if text.strip("./") and text.isprintable() and "://" not in text:
                self._look(text if "*" in text else glob.escape(text))
        if not self._missed:
            return ""
        self._told = {*self._missed, *(self._told if len(self._told) < _LOOKS_MAX else ())}
        cure = _SHARE
        if SELECTION_VARIABLE in os.environ:
            cure = "use a relative path, and name the files with --with (--files for Spark)"
        elif not all([pattern.startswith("/") for pattern in self._missed]):
            cure = f"send your folder with workspace=True, or {cure}"
        return missed_note(self._missed, os.environ.get(NODE_VARIABLE, "a node"), cure)

    def _on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if len(self._looked) >= _LOOKS_MAX:
            return
        with contextlib.suppress(Exception):  # a descriptor for a path; an error here would be the task's
            path = os.fsdecode("." if args[0] is None else args[0])
            caller = audited_caller(event, sys._getframe(3))  # noqa: SLF001 - `inspect` is large
            module = caller.f_globals.get("__name__", "").partition(".")[0]
            if event == "open":
                if not args[2] & os.O_CREAT:
                    self._look(glob.escape(path))
            elif event == "glob.glob":
                # This event lacks the root_dir.
                self._look(os.path.join(caller.f_locals.get("root_dir") or "", path))  # noqa: PTH118
            elif event in _GLOBS:
                self._look(f"{glob.escape(path)}/{'**/' * event.endswith('rglob')}{args[1]}")
            elif module not in ("glob", "pathlib", "importlib") or caller.f_code.co_name in (
                "iterdir",
                "walk",
            ):
                self._look(f"{glob.escape(path)}/*")

    def _look(self, pattern: str) -> None:
        if pattern in self._looked or len(pattern) > _LENGTH_MAX or len(self._missed) >= _MISSED_MAX:
            return
        self._looked.add(pattern)
        with contextlib.suppress(OSError):  # the current directory is gone
            whole = os.path.abspath(pattern)  # noqa: PTH100 - a Path may raise
            name = whole.removeprefix(f"{self._folder}/")
            if not (name in self._told or name.startswith(self._own) or _NOT_USERS.match(name)):
                if not (name in self._missed or unheard(has_match, pattern)):
                    self._missed.append(name)


@functools.lru_cache(maxsize=256)
def _kinds_of(text: str) -> tuple[bool, bool]:
    """Return whether code may miss files in a way that the hook sees, and in one that it does not."""
    return bool(_LISTS.search(text) or (_CATCHES.search(text) and _OPENS.search(text))), bool(
        _TESTS.search(text)
    )
