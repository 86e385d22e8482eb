"""What has changed for one finished command. Its own results, once they are saved, are no change."""

from __future__ import annotations

import contextlib
import functools
import io
import mmap
import os
import posixpath
import stat
import tarfile
from collections import defaultdict
from collections.abc import Callable, Container
from pathlib import Path, PurePosixPath
from typing import Any, Final, NamedTuple, TypeAlias, final

from swarm.client.specs.environments import workspace_entries, workspace_of
from swarm.core.ids import DIGEST_SIZE
from swarm.exec.runtime.reuse.script_environment import is_written_by_script
from swarm.exec.runtime.reuse.task_record import TaskRecord, behind_links, digest_of_modules, digest_of_names
from swarm.trees.descriptors import reading
from swarm.trees.layout import from_result_name, is_within
from swarm.trees.originals import APPENDED, DELETED, digest_and_size, read_originals
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import Output
from swarm.wire.layer_views import FILE, REMOVED, encoded
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_MEMBER, ENCODING_RAW
from swarm.wire.slices import member_untrusted
from swarm.workspace.capture import is_unlisted
from swarm.workspace.manifest import WITHHELD, Entry
from swarm.workspace.observations import ABSENT, FOLDER, digest_at, version_at, version_of

Content: TypeAlias = tuple[bytes, int]
"""The digest and the encoding of an input."""
_LINE_BYTES_MAX: Final = 4096
_OF_DELIVERY: Final = ("inputs", "times", "write", "record")
"""The keys of a program's payload that say how it gets its files, and not what it does."""


class Command(NamedTuple):
    """What a program's task is.

    Attributes:
        key: equal for equal commands.
        inputs: by their paths.
        linked: those that may be links into a node's store, where their use is not observed.
        times: of those that have the time of the user's file.
    """

    key: str
    inputs: dict[str, Content]
    linked: set[str]
    times: dict[str, int]


def command_of(payload: bytes, inputs: list[Output | None]) -> Command:
    """Return that of a task. An input is None if it has yet to be computed, and then equals no other."""
    order: Any = unpack_untrusted(payload)
    given = [(os.urandom(16), 0) if one is None else content_of(one) for one in inputs]
    order["argv"] = [one if isinstance(one, str) else given[one["input"]] for one in order["argv"]]
    order["stdin"] = None if order.get("stdin") is None else given[order["stdin"]]
    key = ascii(sorted([one for one in order.items() if one[0] not in _OF_DELIVERY]))
    places = order.get("inputs", {})
    large = {
        place
        for place, at in places.items()
        if (one := inputs[at]) and one.data is None and one.encoding == ENCODING_RAW
    }
    contents = {place: given[at] for place, at in places.items()}
    return Command(key, contents, large - {*order.get("write", ())}, order.get("times", {}))


def content_of(given: Output) -> Content:
    """Return that of an input, also if it travels in a pack."""
    if given.encoding != ENCODING_MEMBER:
        return given.digest, given.encoding
    entry = member_untrusted(given.data or b"")[1]
    return entry.digest, entry.encoding


@final
class Folder:
    """The folder of a job as it is now.

    Attributes:
        created, replaced: the paths at which the job has made something, and changed or deleted something.
    """

    def __init__(self, root: Path) -> None:
        self.root, self.created, self.replaced = root, set[Path](), set[Path]()
        self.modules_in = functools.cache(digest_of_modules)
        self._listings: dict[str, set[bytes]] = {}

    def path_of(self, name: str) -> Path:
        """Return where a name of a record is."""
        return Path(os.path.normpath(self.root / name))

    def is_as_seen(self, name: str, record: TaskRecord) -> bool:
        """Return whether a task would find at a name what it has found there."""
        before, now = record.versions.get(name), version_at(self.path_of(name))
        if before == now:
            return name not in record.listed or record.listed[name] in self._listings_of(name)
        if not before:
            return before == () and name not in record.read and is_unlisted(self.root, name)
        return record.seen_at(name).matches(self.path_of(name), now)

    def _listings_of(self, name: str) -> set[bytes]:
        """Return the digests of a folder's names, with and without what the job itself has done there."""
        if name not in self._listings:
            folder, self._listings[name] = self.path_of(name), set()
            with contextlib.suppress(OSError):
                now = {one for one in folder.iterdir() if not is_unlisted(folder, one.name)}
                before = (now - self.created) | {one for one in self.replaced if one.parent == folder}
                self._listings[name] = {digest_of_names([one.name for one in some]) for some in (now, before)}
        return self._listings[name]


@final
class WorkspaceVersion:
    """The workspace that the functions of a script's graph would get in an environment, given that script.

    The `saved` names have the results of the job that is updated.
    """

    def __init__(self, environment: bytes, script: Path, saved: Container[str] = ()) -> None:
        self._saved = saved
        self._entries, self._layout = workspace_entries(environment)
        self._root, self._script = Path.cwd(), script.absolute()
        if own := workspace_of(environment):
            self._root, self._layout = own.root, own.header.layout
        self._names = defaultdict[str, list[str]](list)
        for folder, name in map(posixpath.split, self._entries):
            self._names[folder or "."].append(name)
        self._digests_of = functools.cache(self._digests_of_folder)

    def is_folder(self, name: str) -> bool:
        """Return whether it has a folder at a name."""
        place = self._layout.tree_name(name)
        return place == "." or self._entries.get(place, Entry(0)).is_folder

    def has_entry(self, name: str, wanted: bytes, may_fetch: bool) -> bool:
        """Return whether it has at a name what an entry of a view says.

        The content of a file that was not sent ahead is unknown, unless it `may_fetch` that.
        """
        entry = self._entries.get(self._layout.tree_name(name))
        if entry is None or wanted[:1] != FILE:
            return entry is None and wanted == REMOVED
        digest = entry.data[:DIGEST_SIZE] or (digest_at(self._root / name) if may_fetch else b"")
        return wanted == FILE or wanted[1 : 1 + DIGEST_SIZE] == digest

    def first_change(self, record: TaskRecord, skipped: Callable[[str], bool]) -> str:
        """Return a name at which a function would observe something else, "" if there is none.

        Args:
            record: of the function. The layers are taken to be as it has seen them.
            skipped: returns whether a change at a name does not count.
        """
        changed = [name for name in record.versions if not (self._is_as_seen(name, record) or skipped(name))]
        for ending, digests in (("", record.listed), (".py", record.modules)):
            for folder, digest in digests.items():
                above = [
                    (last.decode(errors="surrogatepass"), entry != REMOVED)
                    for name, entry in record.inherited.items()
                    for start, _, last in [name.rpartition(b"/")]
                    if start == encoded(folder)
                ]
                if digest not in self._digests_of(folder, ending, tuple(above)):
                    changed.append(f"{folder}/*{ending}" if ending else folder)
        return min(changed, default="")

    def _digests_of_folder(self, folder: str, ending: str, above: tuple[tuple[str, bool], ...]) -> set[bytes]:
        """Return the digests of a folder's names, with and without what the job itself has saved there."""
        now = self._names[self._layout.tree_name(folder)]
        before = [name for name in now if posixpath.normpath(f"{folder}/{name}") not in self._saved]
        listings = [dict.fromkeys(names, True) | dict(above) for names in (now, before)]
        return {
            digest_of_names(
                [name for name, is_there in listing.items() if is_there and name.endswith(ending)]
            )
            for listing in listings
        }

    def _is_as_seen(self, name: str, record: TaskRecord) -> bool:
        place, before = self._layout.tree_name(name), record.versions[name]
        entry = Entry(stat.S_IFDIR) if place == "." else self._entries.get(place)
        if before and (entry is None or stat.S_ISLNK(entry.mode)):
            (target,) = behind_links(self._root, [name])
            return before == version_of(self._entries.get(self._layout.tree_name(target)))
        if entry is None:
            above = filter(None, map(self._entries.get, map(str, PurePosixPath(place).parents)))
            return all([parent.is_folder for parent in above])  # else a link may lead to it
        path, version = self._root / name, version_of(entry)
        if before == version or (before and path == self._script and name not in record.read):
            return True  # a traceback tests the script, and so does `Path(__file__).resolve()`
        if name in record.read and (entry.state in WITHHELD or version_at(path)[:3] != version[:3]):
            return False  # the script has changed it, unlike what its tasks get
        return record.seen_at(name).matches(
            path, version, name in self._saved or is_written_by_script(entry.mtime_ns)
        )


@final
class FileChanges:
    """Compares the files of one finished task with those that it would get now.

    Args:
        before, now: the task.
        fetch: returns the archive of the files that it has written.
    """

    def __init__(self, before: Command, now: Command, folder: Folder, fetch: Callable[[], bytes]) -> None:
        self._before, self._now, self._folder, self._fetch = before.inputs, now.inputs, folder, fetch
        self._linked = before.linked
        self._redated = {place for place, _ in before.times.items() ^ now.times.items()}
        self._differing = sorted({place for place, _ in before.inputs.items() ^ now.inputs.items()})

    def first(self, record: TaskRecord, has_workspace: bool) -> str:
        """Return a name at which the task would observe something else, "" if there is none."""
        for name in sorted({*record.versions, *self._linked, *self._before.keys() & record.written}):
            if not self._is_same(name, record, has_workspace) and not self._is_own_result(name, record):
                return name
        for name, digest in record.modules.items() if has_workspace else ():
            if self._folder.modules_in(self._folder.path_of(name)) != digest:
                return f"{name}/*.py"
        return ""

    def consumed_input(self, record: TaskRecord | None) -> str:
        """Return a file that the task has read and its saved result has replaced or deleted, else ""."""
        files = [one for one in self._differing if one in self._before and not self._is_folder(one)]
        if record is not None:
            files = sorted({*files, *record.replaced}.intersection(record.read))
        return next((one for one in files if self._left[0].get(one) == self._digest_now(one)), "")

    def appends(self, record: TaskRecord | None) -> dict[str, bool]:
        """Return the files to which the task has appended, and whether each has the first of those lines."""
        if record and not any(
            [self._folder.path_of(one).is_file() for one in {*record.written} - {*record.replaced}]
        ):
            return {}  # which spares the download
        return {name: _has(self._folder.path_of(name), line) for name, line in self._left[1].items() if line}

    def _is_same(self, name: str, record: TaskRecord, has_workspace: bool) -> bool:
        is_listed = name in record.listed
        if around := [place for place in self._differing if is_within(name, place)]:
            if around == [name] and name in self._before and self._is_folder(name) and not is_listed:
                return name in self._now or self._digest_now(name) == FOLDER
            # A workspace has the files of a folder one by one, and those that are no longer inputs.
            is_known = has_workspace and bool(record.versions.get(name))
            return is_known and self._folder.is_as_seen(name, record)
        if any([is_within(name, place) for place in self._now]):
            return name not in self._redated or (name in self._before and self._is_folder(name))
        if has_workspace:
            return self._folder.is_as_seen(name, record)
        before, now = [_names_below(name, some) for some in (self._before, self._now)]
        return before == now if is_listed else name == "." or bool(before) == bool(now)

    def _is_own_result(self, name: str, record: TaskRecord) -> bool:
        if name not in record.written or (name in record.listed and name not in record.created):
            return False
        left, appended = self._left
        return left.get(name) == self._digest_now(name) or (name in appended and name not in record.read)

    def _is_folder(self, place: str) -> bool:
        return self._before[place][1] == ENCODING_DIRECTORY

    def _digest_now(self, name: str) -> bytes:
        if name not in self._now:
            return digest_at(self._folder.path_of(name))
        return FOLDER if self._now[name][1] == ENCODING_DIRECTORY else self._now[name][0]

    @functools.cached_property
    def _left(self) -> tuple[dict[str, bytes], dict[str, bytes]]:
        """What the task has left at each name, as `digest_at` gives it, and the first line of each append."""
        appended: dict[str, bytes] = {}
        if not (data := self._fetch()):
            return {}, appended
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            originals = read_originals(archive.pax_headers.get("comment", ""))
            left = {
                from_result_name(name): ABSENT for name, one in originals.items() if one.change == DELETED
            }
            for member in archive:
                name = from_result_name(posixpath.normpath(member.name))
                if member.isdir():
                    left[name] = FOLDER
                elif member.isreg() and (file := archive.extractfile(member)):
                    left[name] = digest_and_size(file)[0]
                    if (
                        original := originals.get(posixpath.normpath(member.name))
                    ) and original.change == APPENDED:
                        file.seek(original.size)
                        appended[name] = file.readline(_LINE_BYTES_MAX)
        return left, appended


def _has(path: Path, line: bytes) -> bool:
    with contextlib.suppress(OSError, ValueError), reading(path) as file:  # ValueError: it is empty
        return mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ).find(line) >= 0
    return False


def _names_below(folder: str, places: dict[str, Content]) -> set[str]:
    start = "" if folder == "." else f"{folder}/"
    return {one.removeprefix(start).partition("/")[0] for one in places if one.startswith(start)}
