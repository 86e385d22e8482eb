"""`hadoop fs` on the mesh's files. Listings and errors have Hadoop's form, which mrjob and scripts parse."""

from __future__ import annotations

import errno
import getpass
import os
import posixpath
import re
import shutil
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.datasets.files import Block, parse_path
from swarm.errors import ConfigError
from swarm.patterns import expand_choices

if TYPE_CHECKING:
    from swarm.fs import FileSystem, Info

_PEEK_BYTES: Final = 1024
_ANY: Final = 1_000_000
_COMMANDS: Final = {
    "appendToFile": ("", 2, _ANY),
    "cat": ("", 1, _ANY),
    "chgrp": ("R", 2, _ANY),
    "chmod": ("R", 2, _ANY),
    "chown": ("R", 2, _ANY),
    "count": ("h", 1, _ANY),
    "cp": ("f p", 2, _ANY),
    "du": ("s h", 0, _ANY),
    "get": ("f p", 1, _ANY),
    "getmerge": ("nl", 2, _ANY),
    "head": ("", 1, 1),
    "ls": ("R d h C", 0, _ANY),
    "mkdir": ("p", 1, _ANY),
    "mv": ("", 2, _ANY),
    "put": ("f p", 1, _ANY),
    "rm": ("r R f skipTrash", 1, _ANY),
    "rmdir": ("", 1, _ANY),
    "tail": ("", 1, 1),
    "test": ("e d f s z", 1, 1),
    "text": ("", 1, _ANY),
    "touchz": ("", 1, _ANY),
}
"""The flags of each, and how many paths it takes at least and at most."""
_ALIASES: Final = {
    "-copyFromLocal": "-put",
    "-copyToLocal": "-get",
    "-dus": "-du -s",
    "-lsr": "-ls -R",
    "-rmr": "-rm -r",
}


def mesh_url(path: str) -> str:
    """Return a path as a URL; a relative one is below the user's folder, as in HDFS."""
    return (
        path
        if ":/" in path
        else "hdfs://" + posixpath.normpath(posixpath.join("/user", getpass.getuser(), path))
    )


def _mesh_path(path: str) -> str:
    scheme, absolute = parse_path(mesh_url(path))
    if not scheme:
        raise ConfigError(
            f"{path} is a file of this computer; `fs` works on the mesh's, such as hdfs:///data"
        )
    return absolute


def _error(number: int, path: str) -> OSError:
    return OSError(number, os.strerror(number), path)


@final
class Shell:
    """One `fs` command.

    Raises:
        ConfigError: it is unknown, or has other flags, another number of paths or an empty one.
    """

    def __init__(self, words: Sequence[str]) -> None:
        given = words[0] if words else ""
        name, *rest = *_ALIASES.get(given, given).split(" "), *words[1:]
        self._name = name[1:]
        if name[:1] != "-" or self._name not in _COMMANDS:
            raise ConfigError(f"`fs` has no command {given!r}; use -{', -'.join(_COMMANDS)}")
        known, least, most = _COMMANDS[self._name]
        self._flags: set[str] = set()
        while rest and rest[0].startswith("-") and rest[0] != "-":
            self._flags.add(flag := rest.pop(0)[1:])
            if flag not in known.split():
                raise ConfigError(f"`fs {name}` has no flag -{flag}; it has {known or 'none'}")
        if not least <= len(rest) <= most:
            raise ConfigError(
                f"`fs {name}` takes {least}{'' if least == most else ' or more'} paths, not {len(rest)}"
            )
        if "" in rest:  # as from an unset variable; it would stand for the user's whole folder
            raise ConfigError(f"`fs {name}` was given an empty path; write . for your folder")
        self._paths = rest
        self._write_mode = "wb" if "f" in self._flags else "xb"

    def run(self, files: FileSystem) -> int:
        """Run it for each path, print a line for each that fails, and return the exit code."""
        self._files, paths, code = files, self._paths or ["."], 0
        if self._name in ("chgrp", "chmod", "chown"):
            paths = paths[1:]
        elif self._name in ("appendToFile", "cp", "get", "getmerge", "mv", "put"):
            *paths, self._target = paths if len(paths) > 1 else [*paths, "."]
            self._has_several = len(paths) > 1
        act: Callable[[str], int | None] = getattr(self, f"_{self._name.lower()}")
        for path in paths[:1] if self._name in ("appendToFile", "getmerge") else paths:
            try:
                code = act(path) or code
            except BrokenPipeError:
                raise
            except OSError as error:
                sys.stderr.write(f"{self._name}: `{error.filename or path}': {error.strerror or error}\n")
                code = 1
        return code

    def _matches(self, path: str, may_lack: bool = False) -> list[Info]:
        pattern = _mesh_path(path)
        if self._files.exists(pattern):
            return [self._files.stat(pattern)]
        found = list(dict.fromkeys(info for one in expand_choices(pattern) for info in self._files.glob(one)))
        if not found and not may_lack:
            raise _error(errno.ENOENT, path)
        return found

    def _contents(self, path: str) -> list[Info]:
        """Return the matches, with what is in each folder in its place."""
        matches = self._matches(path, may_lack=not self._paths)
        if self._flags & {"d", "s"}:
            return matches
        return [one for info in matches for one in self._files.list(info.path, recursive="R" in self._flags)]

    def _shown(self, info: Info, given: str) -> str:
        """Return a path in the form in which its pattern was given."""
        if prefix := re.match(r"hdfs://[^/]*|swarm://", given):
            return prefix[0] + info.path
        return (
            info.path if ":/" in given or given[:1] == "/" else posixpath.relpath(info.path, _mesh_path("."))
        )

    def _size(self, size: float) -> str:
        units = ["", " K", " M", " G", " T"]
        while "h" in self._flags and size >= 1024 and units[1:]:
            size, units = round(size / 1024, 1), units[1:]
        return f"{size}{units[0]}"

    def _ls(self, path: str) -> None:
        found = self._contents(path)
        if found and not self._flags & {"R", "C", "d"} and self._files.isdir(_mesh_path(path)):
            _print(f"Found {len(found)} items")
        for info in found:
            kind = "drwxr-xr-x   -" if info.is_dir else f"-rw-r--r-- {info.copies:3}"
            when = time.strftime("%Y-%m-%d %H:%M", time.localtime(info.mtime))
            details = f"{kind} swarm swarm {self._size(info.size):>10} {when} "
            _print(("" if "C" in self._flags else details) + self._shown(info, path))

    def _du(self, path: str) -> None:
        for info in self._contents(path):
            usage = self._files.usage(info.path)
            _print(f"{self._size(usage.size)}  {self._size(usage.stored)}  {self._shown(info, path)}")

    def _count(self, path: str) -> None:
        for info in self._matches(path):
            found = [info, *(self._files.list(info.path, recursive=True) if info.is_dir else [])]
            sizes = [one.size for one in found if not one.is_dir]
            numbers = f"{len(found) - len(sizes):12} {len(sizes):12} {self._size(sum(sizes)):>18}"
            _print(f"{numbers} {self._shown(info, path)}")

    def _chmod(self, path: str) -> None:
        """Only check the path: there are no owners or permissions, but set-up scripts set them."""
        self._matches(path)

    _chgrp = _chown = _chmod

    def _cat(self, path: str) -> None:
        for info in self._matches(path):
            with self._files.open(info.path) as file:
                shutil.copyfileobj(file, sys.stdout.buffer)

    def _text(self, path: str) -> None:
        for info in self._matches(path):
            sys.stdout.buffer.writelines(Block(info.path, 0, info.size, self._files.file(info.path)).chunks())

    def _head(self, path: str) -> None:
        for info in self._matches(path):
            sys.stdout.buffer.write(self._files.read_bytes(info.path, 0, _PEEK_BYTES))

    def _tail(self, path: str) -> None:
        for info in self._matches(path):
            sys.stdout.buffer.write(self._files.read_bytes(info.path, -_PEEK_BYTES))

    def _test(self, path: str) -> int:
        for info in self._matches(path, may_lack=True):
            facts = {"e": True, "d": info.is_dir, "f": not info.is_dir, "s": info.size, "z": not info.size}
            return 0 if all(facts[flag] for flag in self._flags) else 1
        return 1

    def _mkdir(self, path: str) -> None:
        self._files.mkdir(_mesh_path(path), exist_ok="p" in self._flags)

    def _touchz(self, path: str) -> None:
        found = self._matches(path, may_lack=True)
        if not found:
            self._files.write_bytes(_mesh_path(path), b"", overwrite=False)
        for info in found:
            if info.size:
                raise _error(errno.EEXIST, self._shown(info, path))
            self._files.open(info.path, "ab").close()  # keeps what somebody writes meanwhile

    def _rm(self, path: str) -> None:
        for info in self._matches(path, may_lack="f" in self._flags):
            if info.is_dir and not self._flags & {"r", "R"}:
                raise _error(errno.EISDIR, self._shown(info, path))
            self._files.remove(info.path, recursive=True)
            _print(f"Deleted {self._shown(info, path)}")

    def _rmdir(self, path: str) -> None:
        for info in self._matches(path):
            if not info.is_dir:
                raise _error(errno.ENOTDIR, self._shown(info, path))
            self._files.remove(info.path)

    def _place(self, name: str, count: int = 1, is_local: bool = False) -> str:
        """Return the path that one of `count` sources gets: inside the target if that is a folder."""
        target = parse_path(self._target)[1] if is_local else _mesh_path(self._target)
        is_dir, exists = (
            (os.path.isdir, os.path.lexists) if is_local else (self._files.isdir, self._files.exists)
        )
        is_inside = self._has_several or count > 1 or self._target.endswith("/") or self._target == "."
        if is_inside or is_dir(target):
            target = posixpath.join(target, name)
        if exists(target) and "f" not in self._flags:
            raise _error(errno.EEXIST, target)
        return target

    def _put(self, path: str) -> None:
        if path == "-":
            with self._files.open(self._place("-"), self._write_mode) as file:
                shutil.copyfileobj(sys.stdin.buffer, file)
        else:
            local = Path(parse_path(path)[1])
            self._files.put(local, self._place(local.name))

    def _appendtofile(self, _path: str) -> None:
        with self._files.open(_mesh_path(self._target), "ab") as joined:
            for path in self._paths[:-1]:
                if path == "-":
                    shutil.copyfileobj(sys.stdin.buffer, joined)
                    continue
                with Path(parse_path(path)[1]).open("rb") as file:
                    shutil.copyfileobj(file, joined)

    def _get(self, path: str) -> None:
        for info in (matches := self._matches(path)):
            self._files.get(info.path, self._place(info.name, len(matches), is_local=True))

    def _getmerge(self, _path: str) -> None:
        sources = [info for path in self._paths[:-1] for info in self._contents(path) if not info.is_dir]
        with Path(self._target).open("wb") as merged:
            for info in sources:
                with self._files.open(info.path) as file:
                    shutil.copyfileobj(file, merged)
                merged.write(b"\n" * ("nl" in self._flags))

    def _mv(self, path: str) -> None:
        for info in (matches := self._matches(path)):
            self._files.rename(info.path, self._place(info.name, len(matches)))

    def _cp(self, path: str) -> None:
        for match in (matches := self._matches(path)):
            place = self._place(match.name, len(matches))
            for info in [match, *(self._files.list(match.path, recursive=True) if match.is_dir else [])]:
                target = place + info.path[len(match.path) :]
                if info.is_dir:
                    self._files.mkdir(target)
                    continue
                with self._files.open(info.path) as file, self._files.open(target, self._write_mode) as copy:
                    shutil.copyfileobj(file, copy)


def _print(line: str) -> None:
    sys.stdout.buffer.write(f"{line}\n".encode())
