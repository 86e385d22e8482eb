"""What the command of a service or schedule sees of the files that its snapshot lacks.

Other work shares the lasting folder, so it gets no placeholders. Instead, the command's system calls are
answered from the manifest wherever the folder has nothing: such a file is listed and has its status.
Folders, links and empty files have no content, so they are created at their first use.
"""

from __future__ import annotations

import contextlib
import errno
import os
import shlex
import stat
import struct
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

from swarm.workspace import opens
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.manifest import WITHHELD, Entry

_DIRENT: Final = struct.Struct("=QqHB")
_ERRORS: Final = {opens.READ_LINK: errno.EINVAL, opens.ATTRIBUTES: errno.ENOTSUP}


@final
class UnsentFiles:
    """The view of one run.

    Args:
        folder: the lasting folder.
        entries: of the workspace, without the files that were sent.
        scratch: a private folder, for sparse files whose status is shown.
        say: takes a line for the log.

    Attributes:
        absent: the entries that the folder lacks, by their folder and last name.
    """

    def __init__(
        self, folder: Path, entries: dict[str, Entry], scratch: Path, say: Callable[[str], object]
    ) -> None:
        self._root = folder.resolve()
        self._scratch = scratch
        self._say = say
        self.absent: Final[dict[str, dict[str, Entry]]] = {}
        self._listings: dict[str, list[bytes]] = {}  # what is still to be listed, by descriptor in /proc
        for name, entry in entries.items():
            if not os.path.lexists(f"{self._root}/{name}"):
                parent, _, last = name.rpartition("/")
                self.absent.setdefault(parent, {})[last] = entry

    def answer(self, request: opens.Request) -> int | None:
        """Return the result of a call, or None if it may go on; see `Tracer`.

        Raises:
            FileUnavailable: it needs content that was not sent.
            OSError: it cannot be answered.
        """
        if request.action == opens.LIST:
            return self._list(request)
        self._listings = {key: rest for key, rest in self._listings.items() if os.path.lexists(key)}
        if request.source:
            self._check_movable(request.source)
        name, entry = self._find(request.path, request.follows_links)
        is_removal = request.action == opens.REMOVE
        if entry is None:
            return -errno.ENOTEMPTY if is_removal and self._inside(name) else None
        if request.action == opens.LOOK:
            request.redirect(self._stand_in(name, entry))
            return None
        if request.action in _ERRORS:
            return -_ERRORS[request.action]
        flags, (parent, _, last) = request.flags, name.rpartition("/")
        if flags & os.O_CREAT and flags & os.O_EXCL:
            return -errno.EEXIST
        if entry.is_file and flags & os.O_DIRECTORY:
            return -errno.ENOTDIR
        is_append = flags & (os.O_ACCMODE | os.O_APPEND | os.O_TRUNC) == os.O_WRONLY | os.O_APPEND
        if not entry.is_file or not (is_append or flags & os.O_TRUNC or is_removal):
            raise _unavailable(name, entry)
        if is_append:
            self._say(f"{name!r} was not sent, so on this node it has only what is appended")
        if request.source and not os.path.lexists(request.source):
            return None
        del self.absent[parent][last]
        return 0 if is_removal and not request.source else None

    def _find(self, path: str, follows_links: bool) -> tuple[str, Entry | None]:
        """Return the name that a path leads to, and its entry if its content is missing."""
        # Each step is resolved by itself, since `..` may follow a folder that has yet to be created.
        above, _, last = path.rstrip("/").rpartition("/")
        if above and not os.access(above, os.F_OK):
            name, entry = self._find(above, True)
            if entry is not None and entry.is_folder:
                raise _unavailable(f"{name}/{last}", entry)
        if (parent := self._name_of(above)) is None:
            name, entry = "/", None
        else:
            name, entry = f"{parent}/{last}".lstrip("/"), self.absent.get(parent, {}).get(last)
        if parent is not None and entry is not None:
            if not os.path.lexists(self._root / name):
                if _has_content(entry):
                    return name, entry
                _create(self._root / name, entry)
            del self.absent[parent][last]
        if follows_links and (target := _missing_target(f"{above}/{last}")):
            return self._find(str(Path(above, target)), True)
        return name, None

    def _name_of(self, folder: str) -> str | None:
        try:
            descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY)
        except OSError:
            return None
        try:
            real = os.readlink(f"/proc/self/fd/{descriptor}")  # noqa: PTH115 - quicker
        finally:
            os.close(descriptor)
        before, _, name = f"{real}/".partition(f"{self._root}/")
        return None if before else name[:-1]

    def _inside(self, folder: str) -> dict[str, Entry]:
        known = self.absent.get(folder, {})
        return {key: one for key, one in known.items() if not os.path.lexists(f"{self._root}/{folder}/{key}")}

    def _check_movable(self, path: str) -> None:
        name, entry = self._find(path, False)
        if entry is not None:
            raise _unavailable(name, entry)
        if os.path.isdir(path):  # noqa: PTH112 - a Path may raise
            for folder in [absent for absent in self.absent if f"{absent}/".startswith(f"{name}/")]:
                for inner in self._inside(folder).values():
                    raise _unavailable(name, inner)

    def _stand_in(self, name: str, entry: Entry) -> str:
        path = self._scratch / name
        if not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            _create(path, entry)
        return str(path)

    def _list(self, request: opens.Request) -> int | None:
        """Answer getdents64 with the absent names, before the kernel gives the others."""
        folder, (descriptor, address, room) = self._name_of(request.path), request.arguments[:3]
        if folder is None or folder not in self.absent:
            return None
        process = int(Path(f"/proc/{request.pid}/status").read_bytes().partition(b"\nTgid:")[2].split()[0])
        if (key := f"/proc/{process}/fd/{descriptor}") not in self._listings:
            if Path(f"/proc/{request.pid}/fdinfo/{descriptor}").read_bytes().split()[1] != b"0":
                return None
            for last, entry in self._inside(folder).items():
                if not _has_content(entry):  # if it were created during the listing, it would be listed twice
                    _create(self._root / folder / last, entry)
            self._listings[key] = [_dirent(last, entry) for last, entry in self._inside(folder).items()]
        rest, data = self._listings[key], bytearray()
        if not rest:
            del self._listings[key]
            return None
        while rest and len(data) + len(rest[-1]) <= room:
            data += rest.pop()
        request.write(address, bytes(data))
        return len(data) or -errno.EINVAL


def _has_content(entry: Entry) -> bool:
    return entry.size > 0 or (entry.is_folder and entry.state in WITHHELD)


def _missing_target(link: str) -> str:
    """Return the target of a dangling link, and "" for anything else, a loop included."""
    with contextlib.suppress(OSError):
        target = os.readlink(link)  # noqa: PTH115 - quicker
        try:
            Path(link).stat()
        except FileNotFoundError:
            return target
    return ""


def _create(path: Path, entry: Entry) -> None:
    with contextlib.suppress(FileExistsError):  # other work was first
        if entry.is_folder:
            path.mkdir()
        elif entry.is_file:
            with path.open("xb") as file:
                if entry.size:
                    file.truncate(entry.size)
                os.fchmod(file.fileno(), entry.mode & 0o777)
        else:
            path.symlink_to(os.fsdecode(entry.data))
        os.utime(path, ns=(entry.mtime_ns,) * 2, follow_symlinks=False)


def _dirent(last: str, entry: Entry) -> bytes:
    name = os.fsencode(last)
    size = (_DIRENT.size + len(name) + 8) & ~7
    return (_DIRENT.pack(1, 0, size, stat.S_IFMT(entry.mode) >> 12) + name).ljust(size, b"\0")


def _unavailable(name: str, entry: Entry) -> FileUnavailable:
    reason = WITHHELD.get(entry.state, "not in the snapshot")
    return FileUnavailable(
        f"needs {name!r}, which was not sent ({reason}); to send it, add --with {shlex.quote(name)}"
    )
