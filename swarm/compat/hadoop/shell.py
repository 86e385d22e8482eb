"""`hadoop fs` on the mesh's files. Listings and errors have Hadoop's form, which mrjob and scripts parse."""

from __future__ import annotations

import errno
import fnmatch
import getpass
import os
import posixpath
import re
import shutil
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

import swarm.adapter
from swarm.datasets.files import BLOCK_BYTES_MAX, Block, parse_path
from swarm.errors import ConfigError, ConnectFailed
from swarm.patterns import expand_choices

if TYPE_CHECKING:
    from swarm.compat.hadoop.local_output import LocalOutput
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
    "df": ("h", 0, _ANY),
    "du": ("s h", 0, _ANY),
    "expunge": ("immediate", 0, 0),
    "find": ("", 0, _ANY),
    "get": ("f p", 1, _ANY),
    "getmerge": ("nl", 2, _ANY),
    "head": ("", 1, 1),
    "ls": ("R d h C t S r", 0, _ANY),
    "mkdir": ("p", 1, _ANY),
    "moveFromLocal": ("f p", 2, _ANY),
    "mv": ("", 2, _ANY),
    "put": ("f p", 1, _ANY),
    "rm": ("r R f skipTrash", 1, _ANY),
    "rmdir": ("", 1, _ANY),
    "setrep": ("R w", 2, _ANY),
    "stat": ("", 1, _ANY),
    "tail": ("", 1, 1),
    "test": ("e d f s z", 1, 1),
    "text": ("", 1, _ANY),
    "touch": ("c", 1, _ANY),
    "touchz": ("", 1, _ANY),
}
"""The flags of each, and how many paths it takes at least and at most."""
_PRINT: Final = ("cat", "head", "tail", "text")
_FOR_LOCAL_OUTPUT: Final = (*_PRINT, "count", "du", "find", "get", "getmerge", "ls", "rm", "stat", "test")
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

    Args:
        words: what follows `fs`.
        escaped: makes a line with names fit for a terminal. A program that reads a listing gets it unchanged.

    Raises:
        ConfigError: it is unknown, or has other flags, another number of paths or an empty one.
    """

    def __init__(self, words: Sequence[str], escaped: Callable[[str], str] = str) -> None:
        given = words[0] if words else ""
        name, *rest = *_ALIASES.get(given, given).split(" "), *words[1:]
        self._name = name[1:]
        self._escaped = escaped
        if name[:1] != "-" or self._name not in _COMMANDS:
            raise ConfigError(f"`fs` has no command {given!r}; use -{', -'.join(_COMMANDS)}")
        known, least, most = _COMMANDS[self._name]
        self._flags: set[str] = set()
        self._setting = self._take_setting(rest) if self._name == "find" else ""
        while rest and rest[0].startswith("-") and rest[0] != "-":
            self._flags.add(flag := rest.pop(0)[1:])
            if flag not in known.split():
                raise ConfigError(f"`fs {given}` has no flag -{flag}; it has {known or 'none'}")
        if not least <= len(rest) <= most:
            raise ConfigError(
                f"`fs {given}` takes {least}{'' if least == most else ' or more'} paths, not {len(rest)}"
            )
        if "" in rest:  # as from an unset variable; it would stand for the user's whole folder
            raise ConfigError(f"`fs {given}` was given an empty path; write . for your folder")
        if self._name in ("chgrp", "chmod", "chown", "setrep") or (
            name == "-stat" and "%" in rest[0] and rest[1:]
        ):
            self._setting = rest.pop(0)
        if self._name == "setrep" and not (self._setting.isdecimal() and int(self._setting)):
            raise ConfigError(f"`fs -setrep` takes a number of copies from 1, not {self._setting!r}")
        self._paths = rest
        self._write_mode = "wb" if "f" in self._flags else "xb"

    def _take_setting(self, words: list[str]) -> str:
        """Remove the expression of ``-find``, and return it as a regular expression for names."""
        start = next((at for at, word in enumerate(words) if word.startswith("-")), len(words))
        tests, words[start:] = [word for word in words[start:] if word != "-print"], []
        if tests and (len(tests) != 2 or tests[0] not in ("-name", "-iname")):
            raise ConfigError(f"`fs -find` takes -name PATTERN or -iname PATTERN, not {' '.join(tests)!r}")
        choices = "|".join(
            map(fnmatch.translate, expand_choices(tests[1].replace("[^", "[!") if tests else "*"))
        )
        return f"(?i:{choices})" if "-iname" in tests[:1] else choices

    def run(self, connect: Callable[[], FileSystem], local: LocalOutput) -> int:
        """Run it for each path, print a line for each that fails, and return the exit code.

        Args:
            connect: gives the mesh's files; it is not needed for a job's output on this computer.
            local: that output.
        """
        self._connect = connect
        self._local = local
        paths = self._paths or ["."]
        code = 0
        if self._name in ("appendToFile", "cp", "get", "getmerge", "moveFromLocal", "mv", "put"):
            *paths, self._target = paths if len(paths) > 1 else [*paths, "."]
            self._has_several = len(paths) > 1
        act: Callable[[str], int | None] = getattr(self, f"_{self._name.lower()}")
        for path in paths[:1] if self._name in ("appendToFile", "getmerge") else paths:
            try:
                self._choose_files(path)
                code = act(path) or code
            except BrokenPipeError:
                raise
            except OSError as error:
                line = f"{self._name}: `{error.filename or path}': {error.strerror or error}"
                sys.stderr.write(f"{self._escaped(line)}\n")
                code = 1
        return code

    def _choose_files(self, path: str) -> None:
        """Take the mesh's files, unless they lack a path that is a job's output on this computer."""
        self._files: Any = self._local
        takes_copies = self._name in (*_PRINT, "getmerge") or (
            path.startswith("file:") and self._name != "rm"
        )
        is_here = self._name in _FOR_LOCAL_OUTPUT and path != "." and self._local.holds(path, takes_copies)
        if is_here and path.startswith("file:"):
            return
        try:
            self._files = self._connect()
        except ConnectFailed:
            if not is_here or swarm.adapter.is_mesh_known():
                raise
        else:
            if is_here and not self._matches(path, may_lack=True):
                self._files = self._local
            elif is_here and self._local.holds(path, takes_copies=False):
                note = f"{path} is taken from the mesh; for the one here, write file://{parse_path(path)[1]}"
                sys.stderr.write(f"{self._name}: {self._escaped(note)}\n")

    def _absolute(self, path: str) -> str:
        return parse_path(path)[1] if self._files is self._local else _mesh_path(path)

    def _print(self, line: str) -> None:
        line = "\t".join(map(self._escaped, line.split("\t"))) if sys.stdout.isatty() else line
        sys.stdout.buffer.write(f"{line}\n".encode(errors="surrogateescape"))

    def _matches(self, path: str, may_lack: bool = False) -> list[Info]:
        pattern = self._absolute(path)
        if self._files.exists(pattern):
            return [self._files.stat(pattern)]
        found = list(
            dict.fromkeys(info for choice in expand_choices(pattern) for info in self._files.glob(choice))
        )
        if not found and not may_lack:
            raise _error(errno.ENOENT, path)
        return found

    def _contents(self, path: str) -> list[Info]:
        """Return the matches, with what is in each folder in its place."""
        matches = self._matches(path, may_lack=not self._paths)
        if self._flags & {"d", "s"}:
            return matches
        return [
            entry for info in matches for entry in self._files.list(info.path, recursive="R" in self._flags)
        ]

    def _shown(self, info: Info, given: str) -> str:
        """Return a path in the form in which its pattern was given."""
        if prefix := re.match(r"hdfs://[^/]*|swarm://|file:(//)?", given):
            return prefix[0] + info.path
        return (
            info.path
            if ":/" in given or given[:1] == "/"
            else posixpath.relpath(info.path, self._absolute("."))
        )

    def _size(self, size: float) -> str:
        units = ["", " K", " M", " G", " T"]
        while "h" in self._flags and size >= 1024 and units[1:]:
            size, units = round(size / 1024, 1), units[1:]
        return f"{size}{units[0]}"

    def _ls(self, path: str) -> None:
        found = self._contents(path)
        if self._flags & {"t", "S"}:
            found.sort(key=lambda info: -info.mtime if "t" in self._flags else -info.size)
        if "r" in self._flags:
            found.reverse()
        if found and not self._flags & {"R", "C", "d"} and self._files.isdir(self._absolute(path)):
            self._print(f"Found {len(found)} items")
        for info in found:
            kind = "drwxr-xr-x   -" if info.is_dir else f"-rw-r--r-- {info.copies:3}"
            when = time.strftime("%Y-%m-%d %H:%M", time.localtime(info.mtime))
            details = f"{kind} swarm swarm {self._size(info.size):>10} {when} "
            self._print(("" if "C" in self._flags else details) + self._shown(info, path))

    def _du(self, path: str) -> None:
        for info in self._contents(path):
            usage = self._files.usage(info.path)
            self._print(f"{self._size(usage.size)}  {self._size(usage.stored)}  {self._shown(info, path)}")

    def _df(self, _path: str) -> None:
        """Nodes do not tell the sizes of their disks, so only what is used is known."""
        self._print(f"Filesystem  Size  {'Used':>12}  Available  Use%")
        self._print(f"hdfs:///       -  {self._size(self._files.usage('/').stored):>12}          -     -")

    def _tree(self, top: Info) -> list[Info]:
        """Return a file, or a folder with all that is below it."""
        return [top, *self._files.list(top.path, recursive=True)] if top.is_dir else [top]

    def _below(self, path: str) -> list[Info]:
        """Return the matches, each with all that is in it."""
        return [info for match in self._matches(path) for info in self._tree(match)]

    def _find(self, path: str) -> None:
        for info in self._below(path):
            if re.match(self._setting, info.name):
                self._print(self._shown(info, path))

    def _stat(self, path: str) -> None:
        for info in self._matches(path):
            when = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(info.mtime))
            kind = ("directory", 755, "rwxr-xr-x") if info.is_dir else ("regular file", 644, "rw-r--r--")
            facts = {
                **dict(zip("FaA", kind, strict=True)),
                "b": info.size,
                "n": info.name,
                "r": info.copies,
                "o": 0 if info.is_dir else BLOCK_BYTES_MAX,
                **dict.fromkeys("ug", "swarm"),
                **dict.fromkeys("xy", when),
                **dict.fromkeys("XY", int(info.mtime * 1000)),
            }
            pieces = re.split("%(.)", self._setting or "%y")
            self._print(
                "".join([str(facts.get(one, one)) if at % 2 else one for at, one in enumerate(pieces)])
            )

    def _setrep(self, path: str) -> None:
        for info in [info for info in self._below(path) if not info.is_dir]:
            if info.copies != int(self._setting):
                with (
                    self._files.open(info.path) as file,
                    self._files.open(
                        info.path, "wb", copies=int(self._setting), replaces=info.version
                    ) as copy,
                ):
                    shutil.copyfileobj(file, copy)
            self._print(f"Replication {self._setting} set: {self._shown(info, path)}")

    def _expunge(self, _path: str) -> None:
        """There is no trash, so it is empty already."""

    def _count(self, path: str) -> None:
        for info in self._matches(path):
            found = self._tree(info)
            sizes = [file.size for file in found if not file.is_dir]
            numbers = f"{len(found) - len(sizes):12} {len(sizes):12} {self._size(sum(sizes)):>18}"
            self._print(f"{numbers} {self._shown(info, path)}")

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
        if not found and "c" not in self._flags:
            self._files.write_bytes(_mesh_path(path), b"", overwrite=False)
        for info in found:
            if info.size and self._name == "touchz":
                raise _error(errno.EEXIST, self._shown(info, path))
            self._files.open(info.path, "ab").close()  # keeps what somebody writes meanwhile

    _touch = _touchz

    def _rm(self, path: str) -> None:
        found = self._matches(path, may_lack=True)
        if not found and "f" not in self._flags and self._local.holds(path, takes_copies=True):
            here = "; the one on this computer stays, since `swarm hadoop` did not write it"
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT) + here, path)
        for info in found or self._matches(path, may_lack="f" in self._flags):
            if info.is_dir and not self._flags & {"r", "R"}:
                raise _error(errno.EISDIR, self._shown(info, path))
            self._files.remove(info.path, recursive=True)
            self._print(f"Deleted {self._shown(info, path)}")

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

    def _movefromlocal(self, path: str) -> None:
        local = Path(parse_path(path)[1])
        if local.resolve() in (Path.cwd(), *Path.cwd().parents):
            raise OSError(errno.EINVAL, "the current folder cannot be moved; use -put", path)
        self._files.put(local, self._place(local.name))
        (shutil.rmtree if local.is_dir() and not local.is_symlink() else os.unlink)(local)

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
        sources = []
        for path in self._paths[:-1]:
            self._choose_files(path)
            sources += [(self._files, info) for info in self._contents(path) if not info.is_dir]
        with Path(self._target).open("wb") as merged:
            for files, info in sources:
                with files.open(info.path) as file:
                    shutil.copyfileobj(file, merged)
                if "nl" in self._flags:
                    merged.write(b"\n")

    def _mv(self, path: str) -> None:
        for info in (matches := self._matches(path)):
            self._files.rename(info.path, self._place(info.name, len(matches)))

    def _cp(self, path: str) -> None:
        for match in (matches := self._matches(path)):
            place = self._place(match.name, len(matches))
            for info in self._tree(match):
                target = place + info.path[len(match.path) :]
                if info.is_dir:
                    self._files.mkdir(target)
                    continue
                with self._files.open(info.path) as file, self._files.open(target, self._write_mode) as copy:
                    shutil.copyfileobj(file, copy)
