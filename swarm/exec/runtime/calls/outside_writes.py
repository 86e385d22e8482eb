"""What a task writes outside its folder, where nobody would look for it.

Files in ``..`` would be deleted with the executor, so they are returned. Other paths may be meant for the
node, such as a shared disk, so their files stay and the user is told. Of those, only the paths that the
arguments, a script or a function name can be seen.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
import re
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, final

from swarm.exec.ipc.missed_files import GUESS, PLACEHOLDER, missed_note, pattern_for
from swarm.exec.ipc.node_requests import STOP
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.ipc.withdrawal import CLAIM, START, WAITS
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.current import current
from swarm.formats.terminal import printable
from swarm.trees.changes import version_at
from swarm.trees.layout import PARENT
from swarm.workspace.findings import CHANGING, Finding
from swarm.workspace.folders.identity import identity_of
from swarm.workspace.paths import TREE_PREFIX, is_filled

_OF_EXECUTOR: Final = re.compile(
    r"work|working_dir-\w{8}|workspace-\w{8}|environment|activity|own-.*|\.tmp|\.libraries"
)
_MARKS: Final = (CLAIM, START, STOP, WAITS)
_IN_WORD: Final = re.compile(r"""(?:^-\w|^|[\s<>|;&(='":,])((?:/|\.\./|~/|\$HOME/)[^\s<>|;&()'"]*)""")
_NOT_RESULTS: Final = re.compile(
    r"/+$|/(?:dev|proc|sys)/|/tmp/(?:$|tmp[^/]*/$|pymp-|joblib_)|.*/__pycache__/"
)
_CLOCK_TICK_NS: Final = 20_000_000
_LISTED_MAX: Final = 4096
_WATCHED_MAX: Final = 64
_SCRIPT_BYTES_MAX: Final = 64 * 1024
_SCRIPT_SUFFIXES: Final = (".sh", ".py", ".R", ".pl")

_FETCH: Final = f"fetch it with `swarm cp -r {{}}:{PLACEHOLDER} .`, or write to a swarm.localfiles.share()"


def note_writes(paths: Iterable[str], since_ns: int, own: Path) -> None:
    """Note which of some absolute paths a task has written; they stay on its node.

    Args:
        paths: of files or folders, or the beginnings of computed names, as ``/data/part-`` is one.
        since_ns: when the task began, by `time.time_ns`.
        own: a folder in which writing is expected.
    """
    home = os.environ.get("HOME", "~")
    expected = (f"{own}/", f"{sys.prefix}/", f"{home}/.")  # and hidden caches
    searched, told = _folders_of(current.attempt and current.attempt.job)
    for given in itertools.islice(paths, _WATCHED_MAX):
        place = os.path.normpath(home + given[1:] if given.startswith("~/") else given)
        # A bare slash is a separator far more often than a path.
        if place == "/" or f"{place}/".startswith(expected) or len(told) >= _WATCHED_MAX:
            continue
        for path in written_at(place, since_ns - _CLOCK_TICK_NS, searched):
            folder = path.rpartition("/")[0]
            if not (folder in told or f"{path}/".startswith(expected) or _NOT_RESULTS.match(f"{path}/")):
                told.add(folder)
                node = os.environ.get(NODE_VARIABLE, "a node")
                pattern = pattern_for(Finding("root", path, CHANGING, True, identity_of(folder)), GUESS)
                progress_reporting.note(missed_note([pattern], node, _FETCH.format(node)))


@functools.lru_cache(1)
def _folders_of(_job: str | None) -> tuple[set[str], set[str]]:
    """Return the folders that this executor has searched for a job, and those that it has warned of."""
    return set(), set()


def written_at(place: str, since_ns: int, searched: set[str]) -> Iterator[str]:
    """Yield the new and changed entries. Only a job's first task finds an overwritten file in a folder."""
    with contextlib.suppress(OSError, ValueError):
        folder = place if os.path.isdir(place) else os.path.dirname(place)  # noqa: PTH112, PTH120 - quicker
        paths = [place]
        if not os.path.isfile(place) and (os.stat(folder).st_ctime_ns >= since_ns or folder not in searched):  # noqa: PTH113, PTH116
            searched.add(folder)
            with os.scandir(folder) as entries:
                paths = [entry.path for entry in itertools.islice(entries, _LISTED_MAX)]
        for path in paths:
            if path.startswith(place) and path != folder and os.lstat(path).st_ctime_ns >= since_ns:
                yield path


@final
class OutsideWrites:
    """Made before a command starts with these arguments, which name the outside `places`.

    It runs in the workspace at `root`, if it has one, and otherwise in `folder`, where its files gather.
    """

    def __init__(self, folder: Path, arguments: Sequence[str], root: Path | None = None) -> None:
        self._folder, self._root = folder, root or folder
        self._beside = self._list_beside()
        paths = [path for word in arguments for path in (word, *_IN_WORD.findall(word))]
        self.places = list(dict.fromkeys(filter(None, map(self._place_of, paths))))
        self._began_ns = time.time_ns()

    def collect(self, has_stayed_inside: bool = False) -> list[str]:
        """Move what was written into ``..`` into the folder, and return the warnings."""
        node = os.environ.get(NODE_VARIABLE, "this node")
        warnings: list[str] = []
        for path, version in self._list_beside().items():
            if self._beside.get(path) != version:
                name = os.path.relpath(path, self._root)
                returned = name.replace("../", f"{PARENT}/")
                with contextlib.suppress(OSError):
                    (self._folder / returned).parent.mkdir(parents=True, exist_ok=True)
                    Path(path).rename(self._folder / returned)
                    where = f"is outside the task's folder on {node}"
                    warnings.append(f"{name!r} {where}; it is returned as {returned!r}")
        if not has_stayed_inside:  # else its trace shows that what has changed outside is the doing of others
            current.untraced(note_writes, self.places, self._began_ns, self._folder.parent)
        return list(map(printable, warnings))

    def _list_beside(self) -> dict[str, object]:
        own, scratch, above = self._folder.name, self._folder.parent, self._root.parent
        names = [name for name in os.listdir(scratch) if name not in _MARKS]  # noqa: PTH208
        others = [name for name in names if not name.startswith(own) and not _OF_EXECUTOR.fullmatch(name)]
        paths = [f"{scratch}/{name}" for name in others]
        if above.name.startswith(TREE_PREFIX):
            paths += [f"{above}/{name}" for name in os.listdir(above) if name != self._root.name]  # noqa: PTH208
        return {path: version_at(path) for path in paths}

    def _place_of(self, path: str) -> str:
        """Return the absolute path to watch for a word, "" if it names nothing outside."""
        path = re.sub(r"^(~|\$HOME)(?=/)", lambda _: os.environ.get("HOME", "~"), path)
        if not path.startswith(("/", "../")):
            return ""
        return os.path.normpath(self._root / re.split(r"[$*?`{%]", path)[0])  # the rest is computed


def with_scripts(folder: Path, command: Sequence[str]) -> list[str]:
    """Return the arguments of a command, and the text of the scripts in its folder that it names."""
    words = list(command[1:])
    for word in command[:3]:
        is_script = word.endswith(_SCRIPT_SUFFIXES) or (word == command[0] and word.startswith("./"))
        if is_script and not word.startswith("/") and is_filled(folder / word):
            with contextlib.suppress(OSError), (folder / word).open("rb") as file:
                text = file.read(_SCRIPT_BYTES_MAX)
                words += [] if b"\0" in text else [os.fsdecode(text)]
    return words
