"""The files of a job: collected into a working directory by the driver, and made ready on each node."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import tarfile
import tempfile
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

from swarm.adapter.files import Selection, Workspace, mentions_of, walk
from swarm.adapter.serialization import unpack_archive
from swarm.adapter.variables import portable_variables
from swarm.compat.hadoop.options import Job
from swarm.datasets.files import Block, parse_path
from swarm.errors import ConfigError

_ROOT: Final = ".hadoop"
"""Below the working directory, so that no file shadows a module; hidden, so programs may leave files."""
_SYSTEM_FOLDERS: Final = ("/bin/", "/dev/", "/etc/", "/proc/", "/sbin/", "/sys/", "/usr/")
_SNIFFED_BYTES: Final = 1024
_SCRIPT_BYTES_MAX: Final = 1024 * 1024
_READS_VARIABLE: Final = re.compile(
    rb"""(?:\$(?!ENV\b)\{?|(?:environ|[gG]etenv|ENVIRON|ENV|\benv)(?:\.get|\.fetch)?[\[({.]\s*["']?)([A-Za-z_]\w*)"""
)
"""As shells, Python, awk, Perl, Ruby, R and JavaScript do."""
_MANIFEST_SCRIPT: Final = "manifest-setup.sh"
_DOWNLOAD: Final = re.compile(rb"\S.* fs -copyToLocal \$INPUT_URI ")
_STAND_INS: Final = {
    "pipes.py": "from shlex import quote\n",
    "distutils/__init__.py": "",
    "distutils/spawn.py": "from shutil import which as find_executable\n",
    "distutils/version.py": "import re\nLooseVersion = lambda v: [*map(int, re.findall('[0-9]+', v))]\n",
}
"""What mrjob imports of the modules that Python 3.12 and 3.13 removed, so that nodes need no packages."""


def collect(job: Job, folder: Path, download: Callable[[str, Path], object], selection: Selection) -> None:
    """Fill an empty folder with the files that a job lists, and make its commands refer to them.

    Args:
        job: scripts of this computer that its commands name are sent too.
        folder: gets copies, which Hadoop renames and makes executable.
        download: copies a file or a folder of the mesh.
        selection: gets the local ones, and those that the commands mention.

    Raises:
        ConfigError: two files have one name, or an archive is none.
        FileNotFoundError: one is missing.
    """
    folder /= _ROOT
    folder.mkdir()
    for kind, entries in (("job", job.files), ("archives", job.archives)):
        (folder / kind).mkdir()
        for entry in dict.fromkeys(entries):
            source, _, name = entry.partition("#")
            scheme, path = parse_path(source)
            name = name or Path(path).name
            if "/" in name or any((folder / other / name).exists() for other in ("job", "archives")):
                raise ConfigError(f"{entry} cannot be called {name!r} in the job; add another #NAME to it")
            target = folder / kind / name
            copy = shutil.copytree if Path(path).is_dir() else shutil.copyfile
            (download if scheme else copy)(path, target)
            if not scheme:
                selection.add(Path(path), name)
            if kind == "archives" and not (target.is_file() and _is_archive(target)):
                raise ConfigError(f"{source} is no zip, jar or tar archive; send it with -files")
    for words in job.commands.values():
        if not is_mrjob(job):
            _add_mentioned(job, words, selection, folder)
        words[:] = [
            word
            if word.removeprefix("./") in {*selection.files, *selection.withheld}
            else _shipped(word, folder / "job")
            for word in words
        ]
    if reads_manifest(job):
        script = folder / "job" / _MANIFEST_SCRIPT
        script.write_bytes(_DOWNLOAD.sub(b'mv "$swarm_input_copy" ', script.read_bytes()))
    if (folder / "job/mrjob.zip").exists():
        for name, text in _STAND_INS.items():
            (folder / "modules" / name).parent.mkdir(exist_ok=True)
            (folder / "modules" / name).write_text(text)


def _add_mentioned(job: Job, words: list[str], selection: Selection, folder: Path) -> None:
    """Select what a command and its scripts mention, under the paths that it has here."""
    here = f"{Path.cwd().as_posix()}/"
    words[:] = [
        f"./{word.removeprefix(here)}" if word.startswith(here) and _is_data(word) else word for word in words
    ]
    local = [str(selection.files.get(word.removeprefix("./"), word)) for word in words]
    mentions = mentions_of(local, job.variables.values())
    mentions.read.difference_update(
        [word for word in local if word.startswith(("/", ".."))]
    )  # see `_shipped`
    selection.add_mentioned(mentions, [path.name for path in folder.glob("archives/*")])
    program = words[0].removeprefix("./")
    source = selection.files.get(program)
    target = folder / "job" / program
    if source is not None and source.is_file() and not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, target)


def named_variables(job: Job, folder: Path, selection: Selection) -> dict[str, str]:
    """Return the variables of this process that the commands of a job, or its collected scripts, read.

    In Hadoop's standalone mode programs inherit all of them.
    """
    texts = [os.fsencode(word) for words in job.commands.values() for word in words]
    for path in [*(folder / _ROOT / "job").rglob("*"), *selection.files.values()]:
        if path.is_file() and path.stat().st_size <= _SCRIPT_BYTES_MAX:
            texts.append(path.read_bytes())
    names = {name.decode() for text in texts for name in _READS_VARIABLE.findall(text)}
    names -= job.variables.keys()
    return {name: value for name, value in portable_variables().items() if name in names}


def _is_data(word: str) -> bool:
    """Return whether a path is no installed program, such as the Python of a virtual environment."""
    return Path(word).parent.name != "bin"


def add_to(workspace: Workspace, folder: Path) -> None:
    """Put a collected folder into a workspace."""
    root = folder / _ROOT
    for archive in root.glob("archives/*"):
        unpack_archive(archive, root / "unpacked" / archive.name, any_links=True)
    for link in [entry for entry in walk(root / "unpacked", is_strict=False) if entry.is_link]:
        workspace.add_link(link.name, link.path.readlink().as_posix())
        link.path.unlink()
    _make_executable(root)
    for path in [*root.glob("job/*"), *root.glob("unpacked/*")]:
        workspace.add(path, path.name)


def _make_executable(folder: Path) -> None:
    for path in folder.rglob("*"):
        if not path.is_symlink():
            path.chmod(path.stat().st_mode | 0o700)


def environment(job: Job, folder: Path, local: Selection) -> dict[str, Any]:
    """Return the environment of a job without a workspace. Each job gets its own executors."""
    files = Selection()
    files.add(folder, "")
    for name, path in local.files.items():
        if f"{_ROOT}/archives/{name}" not in files.files:
            files.files.setdefault(f"{_ROOT}/job/{name}", path)
    files.scripts.update(local.scripts)
    return {
        "working_dir": files,
        "env_vars": {} if is_mrjob(job) else {"SWARM_HADOOP_JOB": job.properties["mapreduce.job.id"]},
    }


def is_mrjob(job: Job) -> bool:
    """Return whether mrjob has made the job. It names all its files, and leaves some of its own in tasks."""
    return any(["--step-num=" in word for words in job.commands.values() for word in words])


def reads_manifest(job: Job) -> bool:
    """Return whether this is mrjob's `mapper_raw`, whose input is a list of files.

    Its script would download each with `hadoop fs`. Programs have no access to the mesh, so the task does it.
    """
    return _MANIFEST_SCRIPT in job.commands.get("mapper", ())


@contextlib.contextmanager
def input_copy(file: Block) -> Iterator[dict[str, str]]:
    """Download a file of a manifest in a task, and give the variable by which the script finds it."""
    with tempfile.TemporaryDirectory(dir=prepare()[0]) as folder:
        path = Path(folder, "input")
        with file.open() as source, path.open("wb") as copy:
            shutil.copyfileobj(source, copy)
        yield {"swarm_input_copy": str(path)}


def _is_archive(path: Path) -> bool:
    return tarfile.is_tarfile(path) or zipfile.is_zipfile(path)


def _shipped(word: str, folder: Path) -> str:
    """Return a word of a command for the nodes, which cannot see the text file that it may name."""
    path = Path(word)
    if not os.path.isfile(word) or word.startswith(_SYSTEM_FOLDERS):  # noqa: PTH113 - any word, however long
        return word
    with path.open("rb") as file:
        is_text = b"\0" not in file.read(_SNIFFED_BYTES)
    target = folder / path.name
    if is_text and not target.exists():
        shutil.copyfile(path, target)
    is_there = target.is_file() and target.read_bytes() == path.read_bytes()
    return f"./{path.name}" if is_there and "/" in word else word


def prepare() -> tuple[Path, dict[str, str]]:
    """Return the folder in which programs run, and variables for them; unpack once in each executor."""
    root = Path.cwd() / _ROOT
    if not root.exists():  # the job has a workspace
        return root.parent, {}
    folder, variables = root / "job", {}
    if not (root / "ready").exists():
        folder.mkdir(parents=True, exist_ok=True)
        for archive in root.glob("archives/*"):
            unpack_archive(archive, folder / archive.name, any_links=True)
        _make_executable(folder)
        (root / "ready").touch()
    if (root / "modules").exists():
        variables["PYTHONPATH"] = str(root / "modules")
    return folder, variables
