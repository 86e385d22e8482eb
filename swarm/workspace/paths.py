"""Absolute paths into the project, which has another place on each computer."""

from __future__ import annotations

import contextlib
import io
import itertools
import mmap
import os
import pickle
import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Final, final

from swarm.trees.layout import FOLDERS_VARIABLE, optional

BASE_PREFIXES: Final = (sys.base_prefix, os.path.realpath(sys.base_prefix))
"""Where Python is installed. pyenv and Homebrew name it by a link, while its libraries load by real paths."""
LASTING_VARIABLE: Final = "SWARM_LASTING_FOLDER"
"""Tells the command of a schedule or service its folder, where unsent files look like placeholders."""
TREE_PREFIX: Final = "workspace-"
"""Begins the name of the folder that holds a tree, which itself has the name of the client's folder."""
UNOBSERVED: Final = "/././."
"""Ends the path of a folder that Python's importer or swarm lists, and not the task."""
MADE_AS_PARENT: Final = "/.//."
"""Ends the path by which Python tells that `os.makedirs` makes a folder on the way to another, or that
Pillow creates an image. Both have missed the name once, and would do the same if it existed."""
OWN_USE: Final = 0x53574D31
"""A `dir_fd` that no process has. The kernel ignores it beside an absolute path, and the tracer's filter
lets such a call pass: so swarm uses its own files without a stop."""
_BEFORE: Final = r"(?:(?<![\w.~)}-])|(?<=-[A-Za-z]))"
_AFTER: Final = r"(?![\w.+@~-])"
_PIECE_BYTES: Final = 256 * 1024
_CONTROL: Final = re.compile(rb"[\0-\7\x0e-\x1a]")
_PICKLE_START: Final = pickle.PROTO + b"\5"


def open_own(path: str | Path, flags: int) -> int:
    """Do `os.open` with an absolute path, unseen by the tracer."""
    return os.open(path, flags, 0o666, dir_fd=OWN_USE)


_OWN_ROOT: Final = "/proc/self/root" if hasattr(os, "O_PATH") and os.path.exists("/proc/self/root") else ""


def is_link(path: str) -> bool:
    """Return whether a path is a symbolic link. The tracer does not see the test of an installed file."""
    try:
        os.readlink(path, dir_fd=OWN_USE if sys.platform == "linux" and "-packages/" in path else None)
    except (OSError, ValueError):
        return False
    return True


def real_path(path: str) -> str:
    """Do `os.path.realpath`, which is slow for the paths through /proc by which a tracer reaches files."""
    if not path.startswith("/proc/"):
        return os.path.realpath(path)
    try:
        descriptor = os.open(path, os.O_PATH)
    except OSError:
        folder, _, name = path.rpartition("/")
        is_new = name not in ("", ".", "..") and not os.path.lexists(path)
        return f"{real_path(folder).rstrip('/')}/{name}" if is_new else os.path.realpath(path)
    try:
        found = os.readlink(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)
    return found if found[0] == "/" else os.path.realpath(path)


def quick_real_path(path: str) -> str:
    """Do `os.path.realpath` for an absolute path, with the help of /proc if there is one; in the watcher."""
    return real_path(_OWN_ROOT + path)


def scratch_of(root: Path | str) -> Path:
    """Return the scratch folder of the executor that has a tree at `root`."""
    return Path(root).parent.parent


def is_filled(path: Path, is_on_node: bool = False) -> bool:
    """Return whether there is a file that can be read without fetching it: placeholders have no blocks."""
    with contextlib.suppress(OSError, ValueError):
        is_on_node = is_on_node or TREE_PREFIX in str(path) or FOLDERS_VARIABLE in os.environ
        return path.is_file() and (not is_on_node or _has_content(path.stat()))
    return False


def is_withheld(path: Path) -> bool:
    """Return whether a file is a placeholder that cannot be filled. Asking does not fail a traced task."""
    try:
        if path.is_file() and not is_filled(path):
            os.close(os.open(optional(path), os.O_RDONLY))
    except OSError:
        return True
    return False


def _has_content(status: os.stat_result) -> bool:
    return getattr(status, "st_blocks", 1) > 0 or not status.st_size


def _pieces_of_text(file: IO[bytes]) -> Iterator[bytes]:
    """Yield a file in pieces that end where no path goes on. JSON may be one line of any length."""
    rest: list[bytes] = []
    while piece := file.read(_PIECE_BYTES):
        end = max(piece.rfind(b"\n"), piece.rfind(b'"')) + 1
        if end:
            yield b"".join([*rest, piece[:end]])
            rest.clear()
        rest.append(piece[end:])
    yield b"".join(rest)


@final
class Relocation:
    """Replaces the paths of one folder by those of another.

    Args:
        sources: the paths of the first.
        target: that of the second.
        of_trees: also replace the trees that other executors have of the workspace at `target`.

    Attributes:
        last: the path that was replaced last.
    """

    def __init__(self, sources: Sequence[str], target: str, of_trees: bool = False) -> None:
        self.target, self.last = target, ""
        name = target[target.rfind(f"/{TREE_PREFIX}", 0, target.rfind("/")) :]
        forms = [re.escape(one) for one in sorted(sources, key=len, reverse=True)]
        forms[:0] = [r"(?:/[^/\n\0:'\"]+){1,32}?" + re.escape(name)] * of_trees
        self._marks = [os.fsencode(one) for one in (*sources, *[name] * of_trees)]
        self._pattern = rf"{_BEFORE}({'|'.join(forms)}){_AFTER}((?:\\[^\\\n'\"]+)*)"

    def is_in(self, data: bytes | mmap.mmap) -> bool:
        """Return whether some bytes may have such a path."""
        for mark in self._marks:  # every call is searched
            if data.find(mark) >= 0:
                return True
        return False

    def text(self, text: str) -> str:
        """Return a text with the paths replaced."""
        is_there = self.is_in(text.encode(errors="replace"))
        return re.sub(self._pattern, self._replacement, text) if is_there else text

    def printed(self, data: bytes) -> bytes:
        """Return output with the paths replaced, unless it is binary."""
        return os.fsencode(self.text(os.fsdecode(data))) if self.is_in(data) and b"\0" not in data else data

    def rewrite(self, path: Path) -> None:
        """Replace the paths in a text file, which keeps its mode and times; raises OSError."""
        if {"\\", '"'} & {*self.target}:  # JSON and the like would need it escaped
            return
        with path.open("rb") as file:
            starts = range(0, path.stat().st_size, _PIECE_BYTES)
            size = _PIECE_BYTES + max(map(len, self._marks), default=0)
            if not any(self.is_in(os.pread(file.fileno(), size, at)) for at in starts):
                return
            while piece := file.read(_PIECE_BYTES):
                if _CONTROL.search(piece):
                    return
            file.seek(0)
            draft = path.with_name(os.urandom(8).hex())
            try:
                with draft.open("xb") as copy:
                    copy.writelines(self.text(piece.decode()).encode() for piece in _pieces_of_text(file))
            except UnicodeError:  # a binary format may have the lengths of its strings
                draft.unlink()
            else:
                shutil.copystat(path, draft)
                draft.replace(path)

    def unfinished_at(self, data: bytes) -> int:
        """Return where such a path may begin that goes on in the next piece of output; else the length."""
        at = max(len(data) - max(map(len, self._marks), default=0), 0)
        while (at := data.find(b"/", at)) >= 0:
            if any([mark.startswith(data[at:]) for mark in self._marks]):
                return at
            at += 1
        return len(data)

    def pickled(self, data: bytes) -> bytes:
        """Return a pickle with the paths in its strings replaced, and what follows it as it is."""
        if not self.is_in(data) or not data.startswith(_PICKLE_START):
            return data
        import pickletools  # few tasks need it

        with contextlib.suppress(ValueError):  # bytes that only begin like a pickle
            result, view, end = io.BytesIO(), memoryview(data), None
            for (code, value, start), (_, _, end) in itertools.pairwise(pickletools.genops(data)):
                if code.name != "FRAME":  # frames are optional, and their lengths would be wrong
                    result.write(self._operation(code.name, value) or view[start:end])
            result.write(view[end:])
            return result.getvalue()
        return data

    def _operation(self, name: str, value: object) -> bytes:
        if isinstance(value, str) and "UNICODE" in name and (text := self.text(value)) != value:
            code, body = pickle.BINUNICODE8, text.encode(errors="surrogatepass")
        elif isinstance(value, bytes) and (inner := self.pickled(value)) is not value:
            code, body = pickle.BINBYTES8, inner
        else:
            return b""
        return code + len(body).to_bytes(8, "little") + body

    def _replacement(self, match: re.Match[str]) -> str:
        self.last = match[1]
        return self.target + (match[2].replace("\\", "/") if "\\" in match[1] else match[2])
