"""The files that a program adds to its context, and the environment that brings them to the nodes."""

from __future__ import annotations

import filecmp
import shutil
import sys
import tempfile
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any, Final

import py4j
import pyspark

import swarm
from swarm.adapter.files import Workspace, is_home, mentions_of
from swarm.adapter.serialization import take_as_installed, unpack_archive
from swarm.compat.spark.errors import ILLEGAL_ARGUMENT, JobFailed, java_errors

_FOR_TASKS: Final = (
    *("cloudpickle", "core", "errors", "errors/exceptions", "logger", "resource", "sql", "sql/classic"),
    *("sql/functions", "sql/pandas", "sql/streaming", "ml", "ml/linalg", "ml/param", "mllib", "mllib/linalg"),
    *("ml/torch", "mllib/stat"),
)
"""The subpackages of pyspark that nodes receive. The rest is jars, or of no use without a JVM."""
_AHEAD_BYTES: Final = 1_000_000
"""Larger files that a program names are probably read by the driver, so they wait until a task opens them."""


class AddedFiles:
    """A folder with copies of the added files; tasks run in a copy of it.

    Attributes:
        root: the folder, inside `home`.
        files: where the files came from, as URIs.
        archives: the same for archives.
    """

    def __init__(self, home: Path, mesh: swarm.Mesh) -> None:
        self.root = home / "userFiles"
        self.root.mkdir()
        take_as_installed(self.root)
        self.files: list[str] = []
        self.archives: list[str] = []
        self._mesh = mesh

    def add(self, location: str, is_recursive: bool = False) -> None:
        """Copy a file, or a folder if asked to, from this computer, the mesh or the web."""
        with tempfile.TemporaryDirectory(dir=self.root.parent) as scratch:
            uri, source, name = self._fetch(location, Path(scratch))
            target = self.root / (name or source.name)
            if source.is_dir():
                if not is_recursive:
                    raise JobFailed(f"Added file {uri} is a directory and recursive is not turned on.")
                shutil.copytree(source, target, dirs_exist_ok=True)
            elif not target.exists():
                shutil.copyfile(source, target)
                target.chmod(0o755)  # as Spark does, for `pipe`
            elif not filecmp.cmp(source, target, shallow=False):
                raise JobFailed(f"File {target.name} was already added with other contents than {uri}")
        if uri not in self.files:
            self.files.append(uri)

    def add_archive(self, location: str) -> None:
        """Unpack a zip or tar archive into a folder with its name, or with the name after ``#``."""
        with tempfile.TemporaryDirectory(dir=self.root.parent) as scratch:
            uri, source, name = self._fetch(location, Path(scratch))
            target = self.root / (name or source.name)
            if not unpack_archive(source, target):
                raise JobFailed(f"{uri} is no zip or tar archive; add it with addFile", ILLEGAL_ARGUMENT)
        if uri not in self.archives:
            self.archives.append(uri)

    def _fetch(self, location: str, scratch: Path) -> tuple[str, Path, str]:
        """Return the URI, a place on this computer, and the name after ``#``."""
        location, _, name = (location, "", "") if Path(location).exists() else location.partition("#")
        parts = urllib.parse.urlsplit(location)
        path = scratch / Path(parts.path).name
        with java_errors():
            if parts.scheme in ("http", "https", "ftp"):
                urllib.request.urlretrieve(location, path)  # noqa: S310 - the scheme is checked
            elif parts.scheme in ("hdfs", "swarm"):
                from swarm.fs import FileSystem

                FileSystem(self._mesh).get(parts.path if parts.scheme == "hdfs" else location, path)
            else:
                is_uri = parts.scheme in ("file", "local")
                path = Path(urllib.request.url2pathname(parts.path) if is_uri else location).absolute()
                location = f"file:{path.as_posix()}"
        if not path.exists():
            raise JobFailed(f"File {location} does not exist", "java.io.FileNotFoundException")
        return location + (name and f"#{name}"), path, name


class ProgramFiles:
    """The files beside a program: tasks see them as they are at each action, and what they write comes back.

    Attributes:
        folder: of the program, relative to the current one; tasks import from it.
    """

    def __init__(self) -> None:
        is_script = getattr(sys.modules["__main__"], "__spec__", None) is None and sys.argv[0].endswith(".py")
        self._mentions = mentions_of(sys.argv if is_script else [])
        program = Path(sys.argv[0])
        self._mentions.read.discard(program.as_posix())
        folder = program.absolute().parent
        self.folder = folder.relative_to(Path.cwd()).as_posix() if Path.cwd() in folder.parents else "."
        self._workspaces: dict[tuple[Path, int], Workspace] = {}
        self._sent: dict[Path, Any] = {}
        self._said: set[str] = set()

    def environment(self, added: AddedFiles, given: dict[str, Any]) -> dict[str, Any]:
        """Return an environment with the files for the next action."""
        key = (Path.cwd(), len(added.files + added.archives))
        if key in self._workspaces and not is_home(Path.cwd()):
            return self._workspaces[key].environment(given)
        limit: dict[str, Any] = {} if is_home(Path.cwd()) else {"scan_bytes": _AHEAD_BYTES}
        files = Workspace(in_place=True, live=True, flag="--files", relocate=False, **limit)
        selection = files.selection
        files.add(added.root, "")
        selection.add_mentioned(
            self._mentions, [name for name, path in selection.files.items() if path.is_file()]
        )
        # In a home folder tasks get only the files that the program names, so those are looked for each time.
        if key in self._workspaces and self._sent == selection.versions():
            return self._workspaces[key].environment(given)
        self._workspaces, self._sent = {key: files}, selection.versions()
        for line in files.report():
            if (subject := line.partition(" (")[0]) not in self._said:
                self._said.add(subject)
                say(line)
        return files.environment(given)


def say(line: str) -> None:
    """Tell the user something, unless it is empty."""
    sys.stderr.write(line and f"swarm: {line}\n")


def pyspark_modules(home: Path) -> list[str]:
    """Return folders in `home` with the modules that tasks may need, for the option `py_modules`."""
    for package in (pyspark, py4j):
        source = Path(package.__file__).parent
        folders = [source, *[source / name for name in _FOR_TASKS if (source / name).is_dir()]]
        for folder in folders:
            target = home / source.name / folder.relative_to(source)
            target.mkdir()
            for path in [*folder.glob("*.py"), *folder.glob("*.json")]:
                shutil.copyfile(path, target / path.name)
    return [str(home / "pyspark"), str(home / "py4j")]
