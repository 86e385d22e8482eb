"""What the files of an MPI program say about its needs, and the line of shell that starts it on a node."""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from swarm.core.errors import ConfigError
from swarm.core.machines import program_architecture
from swarm.tools.mpi_request import MPICH, OPEN_MPI, Program
from swarm.trees.walk import absolute

_LIBRARIES: Final = {OPEN_MPI: (b"libmpi.so.40\0",), MPICH: (b"libmpich.so.12\0", b"libmpi.so.12\0")}
_SPAWNS: Final = re.compile(rb"\0(MPI_Comm_spawn|mpi_comm_spawn)|MPIPoolExecutor\b|\.Spawn(_multiple)?\(")
_WRITES: Final = re.compile(
    rb"\0(MPI_File|mpi_file)_i?write|\0H5Pset_fapl_mpio|\bMODE_(CREATE|WRONLY|RDWR)\b|driver *= *.mpio"
)
_IMPORT: Final = re.compile(rb"^[ \t]*(?:from|import)[ \t]+([\w., \t]+)", re.MULTILINE)
_MODULE_ENDS: Final = (".py", "/__init__.py")
_SEARCHED: Final = ("PATH", "LD_LIBRARY_PATH", "PYTHONPATH")
"""These extend the node's own values."""


class Needs(NamedTuple):
    """What a node must have: an MPI, an architecture, an installed program (each "" for any), and mpi4py."""

    vendor: str
    machine: str
    program: str
    needs_mpi4py: bool


class Examined(NamedTuple):
    """A program, as the nodes run it.

    Attributes:
        line: of shell; it starts in the node's copy of the current folder.
        search: by variable, the folders of its libraries and modules.
        spawns: it seems to start further processes with MPI.
        writes: it seems to write files with MPI-IO.
    """

    line: str
    search: dict[str, str]
    needs: Needs
    spawns: bool
    writes: bool


def examine(program: Program, vendor: str) -> Examined:
    """Look at a program in the current folder; `vendor` is the MPI that the user wants, or "".

    Raises:
        ConfigError: it cannot run on a node.
    """
    root, folder = Path.cwd(), _absolute(program.folder)
    if not (folder.is_dir() if folder.is_relative_to(root) else Path(program.folder).is_absolute()):
        raise ConfigError(f"-wdir {program.folder} is no folder in the current one, and only that is sent")
    name, *arguments = program.words
    places = [_absolute(folder / name), _absolute(name)] if "/" in name or not shutil.which(name) else []
    path = next((one for one in places if one.is_relative_to(root) and one.is_file()), None)
    words, search, machine = [shell_word(word) for word in program.words], dict[str, list[Path]](), ""
    sent = [one for one in [_absolute(folder / word) for word in arguments] if one.is_relative_to(root)]
    sent = [one for one in sent if os.path.isfile(one)]  # noqa: PTH113 - a Path raises for a long word
    if path:
        if not os.access(path, os.X_OK):
            cure = f"run `python3 {name}`" if path.suffix == ".py" else "compile it, or use chmod +x"
            raise ConfigError(f"{name} is not executable; {cure}")
        words[0] = (
            f"./{shlex.quote(str(path.relative_to(root)))}" if folder == root else shell_word(str(path))
        )
    elif "/" in name and not name.startswith("/"):
        raise ConfigError(f"{name} is no file in the current folder, and only that is sent to the nodes")
    # A tool such as `time` or `valgrind` has the program among its arguments.
    programs = [path] if path else [one for one in sent if os.access(one, os.X_OK)][:1]
    binaries, search["LD_LIBRARY_PATH"] = _with_libraries(programs)
    code = b"".join(binaries)
    linked = [key for key, files in _LIBRARIES.items() if any(map(code.__contains__, files))]
    if vendor and linked and vendor not in linked:
        raise ConfigError(f"{name} is linked with {linked[0]}, not with {vendor}; leave out --mpi")
    is_python = not path and Path(name).name.startswith("python")
    if is_python:
        code = _python_code(arguments, folder) + f"\n{shlex.join(arguments)}".encode(errors="replace")
        search["PYTHONPATH"] = _run_as_module(words, arguments, folder) if b"MPIPoolExecutor" in code else []
    elif binaries:
        machine = program_architecture(binaries[0]) if path else ""
    elif path:
        code = _with_imports(path)
    needs = Needs(
        vendor or "".join(linked[:1]), machine, "" if path else name, is_python and b"mpi4py" in code
    )
    steps = [*exports(program.variables), f"cd {shell_word(str(folder))}"]
    spawns = bool(_SPAWNS.search(code)) and "mpi4py.futures" not in arguments  # its workers are ranks
    line = " && ".join([*steps, f"exec {' '.join(words)}"])
    return Examined(line, _joined(search), needs, spawns, bool(_WRITES.search(code)))


def shell_word(text: str) -> str:
    """Quote text for a node's shell, in which `$root` is the copy of the current folder."""
    for root in dict.fromkeys([str(Path.cwd()), _logical_root()]):
        before, found, after = re.sub(rf"(^|=){re.escape(root)}(?=/|$)", "\\1\0", text).partition("\0")
        if found and root != "/":
            return f'{shlex.quote(before)}"$root"{shlex.quote(after.replace(found, root))}'
    return shlex.quote(text)


def exports(variables: Mapping[str, str]) -> list[str]:
    """Return commands that set variables on a node, with paths below the current folder adapted."""
    commands = []
    for key, value in variables.items():
        rest = f'"${{{key}:+:${key}}}"' if key in _SEARCHED else ""
        commands.append(f"export {key}={':'.join(map(shell_word, value.split(':')))}{rest}")
    return commands


def own_search_paths() -> dict[str, str]:
    """Return the parts of this process's search paths for libraries and modules that are sent."""
    found = {key: _sent_folders(os.environ.get(key, "").split(":")) for key in _SEARCHED[1:]}
    return _joined(found)


def _joined(search: Mapping[str, list[Path]]) -> dict[str, str]:
    """Return the values of those search paths that have folders."""
    return {key: os.pathsep.join(map(str, paths)) for key, paths in search.items() if paths}


def _logical_root() -> str:
    """Return the current folder as the shell calls it, which may lead through links."""
    named = os.environ.get("PWD", "")
    return named if named.startswith("/") and Path(named).resolve() == Path.cwd() else str(Path.cwd())


def _absolute(path: str | Path) -> Path:
    whole = absolute(path)
    return Path.cwd() / whole.relative_to(_logical_root()) if whole.is_relative_to(_logical_root()) else whole


def _sent_folders(names: Iterable[str]) -> list[Path]:
    paths = [_absolute(name) for name in names if name]
    return [path for path in paths if path.is_relative_to(Path.cwd()) and os.path.isdir(path)]  # noqa: PTH112


def _with_libraries(programs: list[Path]) -> tuple[list[bytes], list[Path]]:
    """Return the content of ELF programs and of the project's libraries that they load, and their folders.

    Linkers write absolute run paths, which lead nowhere on a node.
    """
    roots = b"|".join([re.escape(os.fsencode(root)) for root in {str(Path.cwd()), _logical_root()}])
    files, contents, folders = list(programs), [], list[Path]()
    for file in files:
        content = file.read_bytes()
        if content.startswith(b"\x7fELF"):
            contents.append(content)
            texts = set(re.findall(rb"[\0:]((?:%s)[^\0:]*)(?=[\0:])" % roots, content))
            for folder in _sent_folders(map(os.fsdecode, sorted(texts, key=content.find))):
                named = [one for one in folder.glob("*.so*") if os.fsencode(one.name) + b"\0" in content]
                files += [one for one in named if one not in files and one.is_file()]
                folders += [folder] if named and folder not in folders else []
    return contents, folders


def _python_code(arguments: list[str], folder: Path) -> bytes:
    for word in [word for word in arguments if word.endswith(".py") and (folder / word).is_file()][:1]:
        if not Path(word).is_absolute() and not _absolute(folder / word).is_relative_to(Path.cwd()):
            raise ConfigError(
                f"{word} is outside the current folder, and only that is sent; cd {Path(word).parent}"
            )
        return _with_imports(folder / word)
    return b""


def _with_imports(script: Path) -> bytes:
    """Return the text of a script, and of the modules beside it that it imports."""
    files, texts = [script], []
    for file in files:
        texts.append(file.read_bytes())
        for name in re.findall(r"[\w.]+", b" ".join(_IMPORT.findall(texts[-1])).decode()):
            stem = name.strip(".").replace(".", "/")[:200]
            paths = [base / f"{stem}{end}" for base in (script.parent, file.parent) for end in _MODULE_ENDS]
            files += [one for one in dict.fromkeys(paths) if stem and one not in files and one.is_file()]
    return b"\n".join(texts)


def _run_as_module(words: list[str], arguments: list[str], folder: Path) -> list[Path]:
    """Have Python run a script with `-m`, and return the folder in which it is found.

    The workers of mpi4py load the main module by its name if it has one, else by a path of the first node.
    """
    at = next((index for index, word in enumerate(arguments) if word.endswith(".py")), None)
    if at is None or "-m" in arguments[:at] or "-c" in arguments[:at]:
        return []
    script = _absolute(folder / arguments[at])
    if "." in script.stem or not script.is_relative_to(Path.cwd()) or not script.is_file():
        return []
    words[at + 1] = f"-m {shlex.quote(script.stem)}"
    return [script.parent]
