"""The Java classes that programs reach through `sc._jvm`: log4j's loggers and Hadoop's file system."""

from __future__ import annotations

import os
import posixpath
import shutil
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from swarm.compat.spark.errors import ILLEGAL_ARGUMENT, JavaObject, JobFailed, java_errors
from swarm.datasets.files import parse_path
from swarm.datasets.listing import Entry, matching

LOG_LEVELS: Final = ("ALL", "TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL", "OFF")

log_levels: Final = {"": "INFO"}
"""By the name of the logger; that of the root is empty."""


class Logger(JavaObject):
    """Writes a program's own messages to standard error. Spark's classes have none here."""

    JAVA_NAME = "sc._jvm.Logger"

    def __init__(self, name: object = "") -> None:
        self._name = str(name)

    def setLevel(self, level: object) -> None:
        """Choose the least level that is shown."""
        name = str(level).rpartition(".")[2].upper()
        log_levels[self._name] = name if name in LOG_LEVELS else "DEBUG"  # as `Level.toLevel` does

    def __getattr__(self, name: str) -> Any:
        if name.upper() not in LOG_LEVELS[1:-1]:
            return super().__getattr__(name)

        def log(message: object) -> None:
            owner = max(
                [one for one in log_levels if not one or f"{self._name}.".startswith(f"{one}.")], key=len
            )
            if LOG_LEVELS.index(name.upper()) >= LOG_LEVELS.index(log_levels[owner]):
                sys.stderr.write(f"{name.upper()} {self._name or 'root'}: {message}\n")

        return log


class HadoopPath(JavaObject):
    """A path of this computer or of the mesh; its own scheme says which, whatever file system is asked."""

    JAVA_NAME = "sc._jvm.Path"

    def __init__(self, *parts: object) -> None:
        self._text = posixpath.join(*map(str, parts))
        if not all(map(str, parts)):
            raise JobFailed("Can not create a Path from an empty string", ILLEGAL_ARGUMENT)

    def toString(self) -> str:
        """Return it as it was given."""
        return self._text

    __str__ = toUri = toString

    def getName(self) -> str:
        """Return its last part."""
        return posixpath.basename(self._text.rstrip("/"))

    def getFileSystem(self, conf: Any) -> FileSystem:
        """Return the file system of a context's settings."""
        return FileSystem(conf)


class FileSystem(JavaObject):
    """Hadoop's `FileSystem`, as far as programs use it around their input and output."""

    JAVA_NAME = "sc._jvm.FileSystem"

    def __init__(self, *arguments: Any) -> None:
        *uri, conf = arguments
        self._datasets = conf.datasets
        self._is_of_mesh = bool(uri) and str(uri[0]).startswith(("hdfs:", "swarm:"))

    def _parsed(self, path: object) -> tuple[str, str]:
        text = str(path)
        return parse_path(f"hdfs:///{text}" if self._is_of_mesh and ":/" not in text else text)

    def _of_mesh(self) -> Any:
        from swarm.fs import FileSystem

        return FileSystem(self._datasets.mesh)

    def _find(self, path: object) -> Entry | None:
        with java_errors():
            scheme, plain = self._parsed(path)
            return self._datasets.storage.tree(scheme).find(plain)  # type: ignore[no-any-return]

    def exists(self, path: object) -> bool:
        """Return whether anything is there."""
        return self._find(path) is not None

    def isDirectory(self, path: object) -> bool:
        """Return whether a folder is there."""
        return (found := self._find(path)) is not None and found.is_dir

    def delete(self, path: object, recursive: bool = True) -> bool:
        """Remove a file or a folder, and return whether there was one."""
        if (found := self._find(path)) is None:
            return False
        with java_errors():
            if self._parsed(path)[0]:
                self._of_mesh().remove(found.path, recursive=recursive)
            elif not found.is_dir or Path(found.path).is_symlink():
                Path(found.path).unlink()
            else:
                (shutil.rmtree if recursive else os.rmdir)(found.path)
        return True

    def mkdirs(self, path: object) -> bool:
        """Make a folder and those above it."""
        with java_errors():
            scheme, plain = self._parsed(path)
            if scheme:
                self._of_mesh().mkdir(plain)
            else:
                Path(plain).mkdir(parents=True, exist_ok=True)
        return True

    def listStatus(self, path: object) -> list[Any]:
        """Return what is in a folder."""
        with java_errors():
            scheme, plain = self._parsed(path)
            tree, found = self._datasets.storage.tree(scheme), self._find(path)
            return [
                _status(scheme, one)
                for one in ([found] if found and not found.is_dir else tree.inside(plain))
            ]

    def globStatus(self, pattern: object) -> list[Any]:
        """Return what matches a pattern."""
        with java_errors():
            scheme, plain = self._parsed(pattern)
            return [_status(scheme, one) for one in matching(self._datasets.storage.tree(scheme), plain)]


def _status(scheme: str, entry: Entry) -> JavaObject:
    path = HadoopPath(f"{scheme}://{entry.path}" if scheme else f"file:{entry.path}")
    return JavaObject(getPath=lambda: path, isDirectory=lambda: entry.is_dir, isFile=lambda: not entry.is_dir)


def _set_level(name: object, level: object) -> None:
    Logger(name).setLevel(level)


CALLS: Final[dict[str, Callable[..., Any]]] = {
    **{
        f"{owner}.{call}": Logger
        for owner in ("Logger", "LogManager")
        for call in ("getLogger", "getRootLogger")
    },
    "Level.toLevel": str,
    "Configurator.setLevel": _set_level,
    "Configurator.setRootLevel": Logger().setLevel,
    "Path": HadoopPath,
    "URI": str,
    "URI.create": str,
    "FileSystem.get": FileSystem,
    "FileSystem.getLocal": FileSystem,
    "PythonUtils.toSeq": list,
}
"""Constructors and static methods, by their names without the package."""
