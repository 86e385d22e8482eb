"""What tasks need besides the nodes' Python, from a mapping of the user to the inputs of tasks.

An environment is a mapping with some of these keys::

    requirements    lines as in pip's requirements files, or the path of such a file
    py_modules      modules, packages and wheels: paths, or modules that are imported here
    working_dir     a folder; functions run in a copy of it, and can import what is in it
    workspace       in its place: a `swarm.workspace.project.Workspace`
    excludes        patterns in git's syntax for what is left out of both
    ignore_files    names of further files with such patterns, such as .gitignore
    env_vars        variables
    inherit         True inside a task: its own environment fills in the other keys and further variables

Folders are packed when the environment is first named, at most once for each session or program. Left out are
``.git`` and the like, caches, virtual environments, and what the patterns in files ``.swarmignore`` name.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import io
import json
import os
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextvars import ContextVar
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final, Protocol
from weakref import WeakSet

from swarm.client.console.notebook import is_notebook
from swarm.client.console.stderr import say_line
from swarm.client.specs.parts import Data, PendingTask
from swarm.client.specs.sendable import checked_text, checked_variables
from swarm.client.specs.source.source_needs import needs_of_source
from swarm.client.specs.source_files import SourceFile
from swarm.client.specs.workspaces import SessionFiles, for_many_tasks
from swarm.core.errors import ConfigError, SwarmError
from swarm.core.ids import DIGEST_SIZE
from swarm.core.machines import TRANSFERS_TAG
from swarm.exec.ipc.environment import (
    COLLECT_WHEELS,
    COLLECTOR_RETRIES,
    IMPORT_FOLDERS_VARIABLE,
    INHERITED_VARIABLE,
    LOCKED,
    NEEDS_VARIABLE,
    PLATFORMS_VARIABLE,
    Attachment,
    Description,
    attached,
    described,
    entered_folder,
    is_locked,
)
from swarm.exec.ipc.submitter import umask_variables
from swarm.exec.ipc.variables import (
    AS_SUBMITTED_VARIABLE,
    IN_PLACE_VARIABLE,
    NO_WORKSPACE_VARIABLE,
    NODE_VARIABLE,
    PASSES_FILES_VARIABLE,
    PROGRAM_VARIABLE,
    RECORDS_VARIABLE,
)
from swarm.packages import catalog
from swarm.results.interrupted import complete_saves
from swarm.serialization.folders.archives import packed_files
from swarm.serialization.modules.needed_modules import LAZY, OPTIONAL, needs_in_file
from swarm.serialization.serialize import dump_plain_call
from swarm.trees.ignore_files import IGNORE_FILE, IgnoreRules
from swarm.trees.layout import Layout
from swarm.trees.secrets import package_files
from swarm.trees.selection import Selection, mentions_of
from swarm.trees.walk import absolute, listed
from swarm.wire.facts import digest_of
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import ENCODING_PICKLE, ENCODING_RAW, KIND_PYTHON
from swarm.workspace.manifest import AHEAD, Entry, Manifest, manifest_untrusted
from swarm.workspace.packs import manifest_in
from swarm.workspace.project import Workspace

if TYPE_CHECKING:
    from swarm.client.packages.requirements import Requirements

KEYS: Final = ("requirements", "py_modules", "working_dir", "excludes", "ignore_files", "env_vars", "inherit")
SIZE_MAX: Final = 256 * 1024 * 1024
"""Bytes of the files of a working directory, or of one module; data belongs into `mesh.put` and inputs."""

_program_name: Final = functools.cache(lambda: os.urandom(8).hex())
"""Is drawn at its first use, since a template may not draw while it imports."""
_FOUND_VARIABLE: Final = "SWARM_FOUND_MODULES"
"""How many of the last modules of an environment were not asked for."""
_UNASKED_SIZE_MAX: Final = 100_000_000
_ATTACHED_BYTES_MAX: Final = 1024 * 1024
_PICKLES: Final = (".pkl", ".pickle", ".joblib", ".sav")
_PICKLES_MAX: Final = 16
_STANDARD_LIBRARY: Final = f"{Path(os.__file__).parent}{os.sep}"

_archives: Final[dict[bytes, list[Data]]] = {}
_holders: Final[dict[bytes, WeakSet[object]]] = {}
"""The archives of an environment stay while one of these lives."""
_workspaces: Final[dict[bytes, Workspace | list[Data]]] = {}
"""By their field in a description: its identity, then a serial number. An inherited one is its inputs."""
_pinned: Final[ContextVar[tuple[Workspace, dict[str, Entry]] | None]] = ContextVar("version", default=None)
_known: Final[dict[str, bytes]] = {}
_requirements_read: Final[dict[tuple[str, ...], Requirements]] = {}


def packed_environment(environment: Mapping[str, Any] | None, holder: object = sys) -> bytes:
    """Return an environment as `TaskOptions.environment` has it, b"" for none.

    Args:
        environment: see the module's text.
        holder: its files are kept in memory while this lives; by default for ever.

    Raises:
        ConfigError: names the faulty value.
    """
    if not environment:
        return b""
    if not isinstance(environment, Mapping):
        raise ConfigError(f"an environment is a mapping with {', '.join(KEYS)}, not {environment!r}")
    unknown = [key for key in environment if key not in (*KEYS, "workspace")]
    if unknown:
        raise ConfigError(f"an environment has no {unknown[0]!r}; it has {', '.join(KEYS)}")
    text = f"{Path.cwd()}\0{json.dumps(dict(environment), sort_keys=True, default=repr)}"
    if text not in _known:
        own = _pack(environment)
        if lower := environment.get("inherit"):  # an executor passes the packed one of its mesh
            own = on_top_of(lower if isinstance(lower, bytes) else _read_entered(entered_folder()), own)
        _known[text] = own
    if holder is sys and "workspace" in environment and _holders.get(_known[text]):
        return _known[text]  # it watches folders, so it goes with the executor that has made it
    return _held(_known[text], holder)


def _held(packed: bytes, holder: object) -> bytes:
    _holders.setdefault(packed, WeakSet()).add(holder)
    return packed


def extended(
    environment: bytes, modules: list[Data], lock: bytes, holder: object, asks_client: bool = False
) -> bytes:
    """Return an environment with further modules, and with a lock in place of its requirements."""
    if not (modules or lock or asks_client):
        return environment
    base = described(environment)
    modules = [one for one in modules if one.key[:-1] not in base.modules]
    archives, count = archives_of(environment), _count_before_lock(base)
    last = [Data(lock, ENCODING_RAW, "packages")] if lock else archives[count:]
    packed = Description(
        {**base.variables, _FOUND_VARIABLE: str(len(modules))} if modules else base.variables,
        base.working_dir,
        [*base.modules, *[one.key[:-1] for one in modules]],
        [LOCKED + digest_of(lock).hex()] if lock else base.requirements,
        base.workspace,
        asks_client or base.asks_client,
    ).packed()
    _archives[_held(packed, holder)] = [*archives[:count], *modules, *last]
    return packed


def with_variables(environment: bytes, variables: dict[str, str], holder: object) -> bytes:
    """Return an environment with further variables."""
    base = described(environment)
    packed = base._replace(variables={**base.variables, **variables}).packed()
    _archives[_held(packed, holder)] = archives_of(environment)
    return packed


def with_inherited_packages(environment: bytes, entered: str, holder: object) -> bytes:
    """Return an environment with the lock and the found modules of the running task, given its folder."""
    outer = described(Path(entered, "description").read_bytes())
    end = _count_before_lock(outer)
    first = end - min(int(outer.variables.get(_FOUND_VARIABLE, 0)), len(outer.modules))
    modules = [Data(Path(entered, str(at)).read_bytes(), ENCODING_RAW, "module") for at in range(first, end)]
    lines = described(environment).requirements
    from swarm.client.packages.requirements import are_installed  # most work names no requirements

    lock = inherited_lock(entered) if is_locked(outer.requirements) and are_installed(lines) else b""
    passed = (*catalog.VARIABLES, IMPORT_FOLDERS_VARIABLE)
    told = {name: text for name, text in outer.variables.items() if name in passed}
    environment = with_variables(environment, told, holder) if told else environment
    return extended(environment, modules, lock, holder, catalog.CATALOG_VARIABLE in told)


def inherited_lock(entered: str) -> bytes:
    """Return the lock of the running task's packages, given its folder; b"" if it has none."""
    outer = described(Path(entered, "description").read_bytes())
    position = _count_before_lock(outer)
    return Path(entered, str(position)).read_bytes() if is_locked(outer.requirements) else b""


def _count_before_lock(description: Description) -> int:
    """Return how many archives its working_dir and its modules have."""
    return bool(description.working_dir) + len(description.modules)


def packed_unasked(module: Path) -> Data:
    """Return the archive of a module without files that may be private; ConfigError if it is too large."""
    files = package_files(module.resolve(), say_line, [".*"], [".gitignore"]) if module.is_dir() else []
    if sum([path.stat().st_size for path in files]) > _UNASKED_SIZE_MAX:
        raise ConfigError(f"{module} has more than 100 MB; name it in py_modules (--py-module) to send it")
    return _packed_module(module, lambda _root: files)


def requirements_of(lines: list[str]) -> Requirements | None:
    """Return what the lines of an environment were read as, None if it is inherited."""
    return _requirements_read.get(tuple(lines))


def anchored(environment: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """Return an environment whose relative paths begin at a folder: that of the workflow it stands in."""
    found = dict(environment)
    for key in ("requirements", "working_dir"):
        if isinstance(found.get(key), str):
            found[key] = str(folder / found[key])
    if isinstance(found.get("py_modules"), (list, tuple)):
        found["py_modules"] = [str(folder / str(path)) for path in found["py_modules"]]
    return found


def archives_of(environment: bytes) -> list[Data]:
    """Return the archives of a packed environment, none for b"": `working_dir` and the modules come first."""
    return _archives[environment] if environment else []


def forget_environments() -> None:
    """Read folders again when they are next named, and drop the archives of sessions that are gone."""
    _known.clear()
    for packed in [packed for packed, holders in _holders.copy().items() if not holders]:
        _holders.pop(packed, None)
        _archives.pop(packed, None)
    for key in _workspaces.keys() - {described(packed).workspace for packed in list(_archives)}:
        _workspaces.pop(key, None)


def workspace_of(environment: bytes) -> Workspace | None:
    """Return the workspace of a packed environment, None if it has none that this process has made."""
    found = _workspaces.get(described(environment).workspace) if environment else None
    return found if isinstance(found, Workspace) else None


def workspace_entries(environment: bytes) -> tuple[dict[str, Entry], Layout]:
    """Return the latest version of an environment's workspace, which is empty if it has none."""
    found = _workspaces.get(described(environment).workspace, [])
    if isinstance(found, Workspace):
        return found.entries(), Layout()
    entries, layout = dict[str, Entry](), Layout()
    for one in found:
        with io.BytesIO(one.data) if one.file is None else Path(one.file.path).open("rb") as file:
            manifest = manifest_untrusted(manifest_in(file), entries)
        entries, layout = manifest.entries, manifest.header.layout
    return entries, layout


def module_digests(environment: bytes) -> dict[str, bytes]:
    """Return the digests of the Python files that an environment's workspace sends ahead, by path."""
    entries, layout = workspace_entries(environment)
    return {
        layout.own_name(name): one.data[:DIGEST_SIZE] or digest_of(b"")
        for name, one in entries.items()
        if name.endswith(".py") and one.is_file and (one.state == AHEAD or not one.size)
    }


def program_workspace(root: Path | None = None, is_live: bool = True) -> Workspace:
    """Return a new workspace for the tasks of this program, by default of the current folder."""
    complete_saves(Path(root or ""), say_line)
    workspace = Workspace(root, in_place=is_live, live=is_live, flag="workspace=[{!r}]")
    workspace.fit_to_folder()
    return workspace


def named_by_program() -> list[str]:
    """Return the files of the current folder that this program's script mentions."""
    named = Selection()
    if not is_notebook():  # its script is the kernel, whose imports would take minutes to search
        named.add_mentioned(mentions_of(sys.argv))
    return list(named.files)


def take_files_along(environment: bytes) -> None:
    """Prepare the live workspace of an environment, if it has one, for a graph that cannot fetch files."""
    workspace = workspace_of(environment)
    if workspace is not None and workspace.is_live and (line := workspace.take_along(named_by_program())):
        say_line(line)


def with_live_workspace(
    environment: Mapping[str, Any] | None, more: object, paths: object = True, of_project: Iterable[Path] = ()
) -> dict[str, Any]:
    """Return an environment for ``workspace=True``, or for a list of further paths; raises ConfigError.

    If `more` is the workspace itself, `paths` is that option. `of_project` has those of ``[tool.swarm]``.
    """
    paths = paths if isinstance(more, Workspace) else more
    paths = [] if paths is True else paths
    if not isinstance(paths, list | tuple) or not all([isinstance(one, str | os.PathLike) for one in paths]):
        raise ConfigError(f"workspace is True, False, or a list of further paths to send, not {paths!r}")
    forget_environments()
    workspace = more if isinstance(more, Workspace) else program_workspace()
    for path in paths:
        workspace.add(os.path.expanduser(path))  # noqa: PTH111 - a Path may raise
    for path in of_project:
        if path.is_relative_to(workspace.root):
            workspace.add(path)
        else:  # the program runs in a subfolder
            workspace.include(path)
    for path in [absolute(os.path.expanduser(given)) for given in paths]:  # noqa: PTH111 - likewise
        if path.is_relative_to(workspace.project) and not path.is_relative_to(workspace.root):
            workspace.include(path)
    files = [str(getattr(one, "__dict__", {}).get("__file__")) for one in list(sys.modules.values())]
    own = [file for file in files if "-packages" not in file and not file.startswith(_STANDARD_LIBRARY)]
    workspace.send_ahead([file for file in own if file.endswith(".py")])
    for line in workspace.skipped():
        say_line(line)
    given = dict(environment or {})
    if isinstance(variables := given.get("env_vars") or {}, Mapping):  # else packing names the fault
        given["env_vars"] = {**umask_variables(), **variables}
    return workspace.environment(given)


def with_workspace_of(source: bytes, environment: bytes, holder: object) -> bytes:
    """Return an environment with the workspace and the umask of `source`; for b"", with no workspace."""
    own = described(environment)
    if source:
        given = described(source)
        umask = {name: given.variables[name] for name in given.variables.keys() & umask_variables().keys()}
        own = own._replace(variables=umask | own.variables, workspace=given.workspace, asks_client=True)
    else:
        own = own._replace(workspace=b"")
    packed = own.packed() if any(own) else b""
    _archives[_held(packed, holder)] = archives_of(environment)
    return packed


def working_dir_error() -> ConfigError:
    """Return the error for a workspace beside a `working_dir`."""
    return ConfigError("an environment has no 'workspace'; pass workspace=True, without a working_dir")


def pinned_folder() -> str:
    """Return the folder of the workspace that this thread is `seeing`, else ""."""
    pinned = _pinned.get()
    return os.fspath(pinned[0].root) if pinned else ""


@contextlib.contextmanager
def seeing(workspace: Workspace, version: dict[str, Entry]) -> Iterator[None]:
    """Give the tasks that this thread submits inside the block an earlier version of a live workspace."""
    token = _pinned.set((workspace, version))
    try:
        yield
    finally:
        _pinned.reset(token)


def inherited_environment() -> bytes:
    """Return the environment that this script inside the mesh was submitted with, b"" for none."""
    return _read_entered(os.environ.get(INHERITED_VARIABLE, ""))


def in_own_folder(environment: bytes, entered: Path, holder: object) -> bytes:
    """Return an environment on top of that of this script or task, given its folder, and in its workspace."""
    inherited = _read_entered(str(entered))
    outer = described(inherited)
    own = described(environment)._replace(workspace=b"")
    # How the outer job treats what its tasks write does not hold for those of a task.
    of_job = (AS_SUBMITTED_VARIABLE, PASSES_FILES_VARIABLE, RECORDS_VARIABLE, IN_PLACE_VARIABLE)
    skipped = of_job if entered_folder() else ()
    lower = outer._replace(
        variables={name: text for name, text in outer.variables.items() if name not in skipped}
    )
    _archives[_held(lower.packed(), holder)] = _archives[inherited]
    _archives[_held(own.packed(), holder)] = archives_of(environment)
    return _held(on_top_of(lower.packed(), own.packed()), holder)


def origins_of(workspace: Workspace) -> list[str]:
    """Return a workspace's folders as the ``origins`` of a job have them."""
    return [os.fsencode(path).decode(errors="replace") for path in (workspace.root, *workspace.included())]


def on_top_of(lower: bytes, upper: bytes) -> bytes:
    """Return an environment that has what `upper` names, and the rest of `lower`; b"" if that is nothing."""
    base, own = described(lower or upper), described(upper)
    archives: list[Data] = []
    for field in range(1, 4):  # working_dir, modules, requirements: in the order of their archives
        source = upper if own[field] or not lower or (field == 1 and own.workspace) else lower
        counts = [0, bool(described(source).working_dir), len(described(source).modules), 1]
        archives += _archives[source][sum(counts[:field]) : sum(counts[: field + 1])]
    merged = Description(
        {**base.variables, **own.variables},
        b"" if own.workspace else own.working_dir or base.working_dir,
        own.modules or base.modules,
        own.requirements or base.requirements,
        b"" if own.working_dir else own.workspace or base.workspace,
        own.asks_client or base.asks_client,
    )
    _archives[merged.packed()] = archives
    return merged.packed() if any(merged) else b""


def _read_entered(folder: str) -> bytes:
    if not folder:
        return b""
    packed = Path(folder, "description").read_bytes()
    count = described(packed).archive_count()
    _archives[_held(packed, sys)] = [
        Data(Path(folder, str(i)).read_bytes(), ENCODING_RAW, "environment") for i in range(count)
    ]
    if key := described(packed).workspace:
        files = filter(os.path.lexists, [Path(folder, str(count + at)) for at in range(2)])
        contents = [SourceFile.at(file) if file.is_symlink() else file.read_bytes() for file in files]
        _workspaces[key] = [for_many_tasks(Data(one, ENCODING_RAW, "files")) for one in contents]
    return packed


def _pack(environment: Mapping[str, Any]) -> bytes:
    archives: list[Data] = []
    working_dir, needs = b"", ""
    files_of = functools.partial(
        package_files,
        excludes=_list_of(environment, "excludes"),
        ignore_files=_list_of(environment, "ignore_files"),
        say=say_line,
        is_named=True,
    )
    workspace, identity = _workspace_in(environment), b""
    if workspace is not None:
        identity, needs = workspace.identity() + workspace.serial, _needs_of(workspace.selection)
        _workspaces[identity] = workspace
    elif isinstance(environment.get("working_dir"), Selection):
        archives.append(_packed_selection(environment["working_dir"]))
        working_dir, needs = archives[0].key[:-1], _needs_of(environment["working_dir"])
    elif environment.get("working_dir"):
        root = _folder_of(environment["working_dir"])
        archives.append(_packed_tree(root, "", "working_dir", files_of))
        working_dir = archives[0].key[:-1]
    named = _list_of(environment, "py_modules")
    wheels = [Path(module).expanduser() for module in named if _is_wheel(module)]
    archives += [_packed_module(module, files_of) for module in named if not _is_wheel(module)]
    modules = [archive.key[:-1] for archive in archives[bool(working_dir) :]]
    variables = environment.get("env_vars") or {}
    if not isinstance(variables, Mapping):
        raise ConfigError(f"env_vars are a mapping of names to texts, not {variables!r}")
    for key, value in variables.items():
        if not str(key) or "=" in str(key) or "\0" in f"{key}{value}":
            raise ConfigError(
                f"env_vars has {key!r}: {value!r}; names have letters and no '=', values no zero byte"
            )
    checked = checked_variables(variables) | ({NEEDS_VARIABLE: needs} if needs else {})
    packed = Description(
        checked, working_dir, modules, _requirements(environment, wheels), identity, bool(identity)
    ).packed()
    _archives[packed] = archives
    return packed


def _workspace_in(environment: Mapping[str, Any]) -> Workspace | None:
    workspace, folder = environment.get("workspace"), environment.get("working_dir")
    if workspace is not None and (folder or not isinstance(workspace, Workspace)):
        raise working_dir_error()
    # A script that starts again on another node must submit the same bytes, as only an archive has them.
    if folder and not isinstance(folder, Selection) and NODE_VARIABLE not in os.environ:
        root = _folder_of(folder)
        rules = IgnoreRules(root, _list_of(environment, "excludes"), _list_of(environment, "ignore_files"))
        workspace = Workspace(root, whole=True, ignore=rules, relocate=False)
        for line in workspace.report():
            say_line(line)
    return workspace


def _folder_of(working_dir: object) -> Path:
    if not isinstance(working_dir, (str, os.PathLike)):
        raise ConfigError(f"working_dir is the path of a folder, not {working_dir!r}")
    root = Path(working_dir).expanduser().resolve()
    if not root.is_dir():
        raise ConfigError(f"working_dir {str(root)!r} is no folder")
    return root


def _list_of(environment: Mapping[str, Any], key: str) -> list[Any]:
    value = environment.get(key) or []
    if not isinstance(value, (list, tuple)):
        raise ConfigError(f"{key} is a list, not {value!r}")
    return list(value)


# Requirements


def _requirements(environment: Mapping[str, Any], wheels: list[Path]) -> list[str]:
    given = environment.get("requirements")
    if not given:
        return []
    from swarm.client.packages.requirements import read_requirements

    if isinstance(given, (str, os.PathLike)):
        found = read_requirements(Path(given).expanduser(), wheels)
    elif isinstance(given, (list, tuple)):
        found = read_requirements([checked_text(str(line), "the requirement") for line in given], wheels)
    else:
        raise ConfigError(f"requirements are a list such as ['numpy==2.1'] or a file, not {given!r}")
    _requirements_read[tuple(found.lines)] = found
    return [checked_text(line, "the requirement") for line in found.lines]


def _is_wheel(module: object) -> bool:
    return isinstance(module, (str, os.PathLike)) and str(module).endswith(".whl")


# Files


def _packed_module(module: object, files_of: Callable[[Path], list[Path]]) -> Data:
    if isinstance(module, ModuleType):
        path = _place_of(module)
    elif isinstance(module, (str, Path)):
        path = Path(module).expanduser()
    else:
        raise ConfigError(f"py_modules are paths or modules, not {module!r}")
    if path.is_dir():
        return _packed_tree(path.resolve(), f"{path.resolve().name}/", "the module", files_of)
    if path.suffix != ".py" or not path.is_file():
        raise ConfigError(f"py_modules names {str(module)!r}, which is neither a .py file nor a folder")
    return Data(packed_files([(checked_text(path.name, "the module"), path)]), ENCODING_RAW, path.name)


def _place_of(module: ModuleType) -> Path:
    """Return the file of a module, or the folder of its outermost package: it is imported through that."""
    outermost = sys.modules.get(module.__name__.partition(".")[0], module)
    places = list(dict.fromkeys(getattr(outermost, "__path__", ()))) or [getattr(module, "__file__", None)]
    if len(places) != 1 or places[0] is None:
        raise ConfigError(
            f"py_modules names the module {module.__name__!r}, which has no .py file or single folder; "
            f"name paths instead"
        )
    return Path(places[0])


def _packed_selection(selection: Selection) -> Data:
    try:
        sizes = [
            (path.stat().st_size, checked_text(name, "the file")) for name, path in selection.files.items()
        ]
        if sum([size for size, _ in sizes]) > SIZE_MAX:
            raise ConfigError(
                f"the files to send have more than {SIZE_MAX >> 20} MiB ({max(sizes)[1]!r} alone has "
                f"{max(sizes)[0] >> 20}); name it in {IGNORE_FILE}, or store it with `swarm fs put`"
            )
        return Data(packed_files(selection.files.items(), keeps_times=True), ENCODING_RAW, "files")
    except OSError as error:
        raise ConfigError(f"cannot send {error.filename!r}: {error.strerror}") from None


def _needs_of(selection: Selection) -> str:
    """Return what the scripts among some files import, and what their pickles, such as models, refer to."""
    found: set[str] = set()
    for path in selection.scripts:
        with contextlib.suppress(OSError):
            found |= needs_of_source(path.read_bytes(), prefix=LAZY)
    for path in [path for path in selection.files.values() if path.suffix in _PICKLES][:_PICKLES_MAX]:
        with contextlib.suppress(OSError), path.open("rb") as file:  # it may never be loaded
            found |= {OPTIONAL + need for need in needs_in_file(file) if need[0].isalpha()}
    return " ".join(sorted(found))


def _packed_tree(root: Path, prefix: str, what: str, files_of: Callable[[Path], list[Path]]) -> Data:
    """Return the archive of a folder.

    Raises:
        ConfigError: it is too large, or cannot be read.
    """
    files: list[tuple[str, Path]] = []
    largest = (0, "")
    size = 0
    cure = f"rename it, or exclude it with a * pattern in {IGNORE_FILE}"
    try:
        for path in files_of(root):
            name = checked_text(path.relative_to(root).as_posix(), "the file", cure)
            own = path.stat().st_size
            largest = max(largest, (own, name))
            size += own
            if size > SIZE_MAX:
                raise ConfigError(
                    f"{what} {str(root)!r} has more than {SIZE_MAX >> 20} MiB ({largest[1]!r} alone has "
                    f"{largest[0] >> 20}); name what tasks do not need in {IGNORE_FILE}"
                )
            files.append((prefix + name, path))
        return Data(packed_files(files), ENCODING_RAW, checked_text(root.name, "the folder"))
    except OSError as error:
        raise ConfigError(f"cannot read {what} {str(root)!r}: {error}") from None


# Inputs


class JobHost(Protocol):
    """What the environments of a job need of it and of its session."""

    def ticket(self) -> tuple[str, bytes]: ...
    def session_files(self) -> SessionFiles: ...
    def is_lasting(self) -> bool: ...


class JobEnvironments:
    """What the tasks of one job need for their environments, each brought or made once.

    Args:
        append_data: adds bytes that the client brings, and returns their task.
        append: adds a task and returns its number.
        is_kept: whether the mesh has to be told to keep them for later tasks.
        host: the job.

    Attributes:
        workspaces: those of this process, by the environments that the mesh gets.
    """

    def __init__(
        self,
        append_data: Callable[[Data, bool], int],
        append: Callable[[PendingTask], int],
        is_kept: bool,
        host: JobHost,
    ) -> None:
        self._host = host
        self.workspaces: Final[dict[bytes, Workspace]] = {}
        self._placed: dict[bytes, bytes] = {}
        self._packs: dict[Workspace, tuple[Data, dict[bytes, int], dict[str, Entry]]] = {}
        self._latest: dict[Workspace, tuple[dict[str, Entry], Data | None]] = {}
        self._last_version: tuple[dict[str, Entry], dict[str, Entry]] = (
            {},
            {},
        )  # as it is, and as it is sent
        self._is_kept = is_kept
        self._append_data = append_data
        self._append = append
        self._inputs: dict[bytes, list[int]] = {}
        self._wheels: dict[bytes, tuple[list[str], Data | None] | None] = {}

    def in_folder_of(self, source: bytes, environment: bytes) -> bytes:
        """Return the environment that a task names, with the workspace of its job unless it has a folder."""
        own = described(environment)
        if own.workspace or own.working_dir or NO_WORKSPACE_VARIABLE in own.variables:
            return environment
        return with_workspace_of(source, environment, self)

    def of_this_program(self, environment: bytes) -> bytes:
        """Return an environment that shares no executor with the tasks of another program."""
        program = os.environ.get(PROGRAM_VARIABLE, "" if entered_folder() else _program_name())
        return with_variables(environment, {PROGRAM_VARIABLE: program}, self) if program else environment

    def placed(self, environment: bytes) -> bytes:
        """Return an environment as the mesh gets it."""
        if environment not in self._placed:
            workspace, found = workspace_of(environment), environment
            if (description := described(environment)).asks_client:
                attachment = self._attachment(workspace)
                found = attachment.packed_with(environment)
                if workspace is not None:
                    # A graph gets no executors of an earlier program, whose libraries may keep old files.
                    if PASSES_FILES_VARIABLE not in description.variables:
                        description = description._replace(workspace=description.workspace[:DIGEST_SIZE])
                    shared = attachment.packed_with(description.packed())
                    found = shared if self.workspaces.get(shared, workspace) is workspace else found
                    self.workspaces[found] = workspace
                _archives[_held(found, self)] = _archives[environment]
            self._placed[environment] = found
        return self._placed[environment]

    def _attachment(self, workspace: Workspace | None) -> Attachment:
        if workspace is None:
            if entered := entered_folder() or os.environ.get(INHERITED_VARIABLE, ""):
                return Attachment("", Path(entered, "ticket").read_bytes(), is_nested=True)
            return Attachment(*self._host.ticket())
        files = self._pack_of(workspace)
        found = Attachment() if workspace.is_detached else Attachment(*self._host.ticket())
        # A task that names no files has no input before it, as in all releases: its index is 0.
        if workspace.is_for_one_task and not workspace.selection.files and files.size <= _ATTACHED_BYTES_MAX:
            return found._replace(files=files.read())
        return found

    def _pack_of(self, workspace: Workspace) -> Data:
        if workspace not in self._packs:
            entries, is_lasting = (
                self._version_of(workspace),
                workspace.is_detached or self._host.is_lasting(),
            )
            if is_lasting and workspace.is_whole and (rest := workspace.listing()[1]):
                raise ConfigError(
                    f"working_dir has more than {SIZE_MAX >> 20} MiB, and detached work cannot fetch "
                    f"{listed(rest)} later; name what tasks do not need in {IGNORE_FILE}"
                )
            files, cached = self._host.session_files().pack_of(workspace, entries, is_lasting)
            is_for_many = self._is_kept or workspace.is_in_place or workspace.is_whole
            made = (for_many_tasks(files) if is_for_many else files, cached, entries)
            if self._packs.setdefault(workspace, made) is made:  # else another thread was first
                self._latest[workspace] = (entries, None)
        return self._packs[workspace][0]

    def _version_of(self, workspace: Workspace) -> dict[str, Entry]:
        """Return the version for a task that is submitted now."""
        pinned = _pinned.get()
        version = pinned[1] if pinned and pinned[0] is workspace else workspace.refresh()
        known, sent = self._last_version
        if version is not known:
            is_alone = workspace.is_live and not self._host.ticket()[1]  # its tasks cannot ask for files
            sent = workspace.version_with(named_by_program(), version) if is_alone else version
            self._last_version = (version, sent)
        return sent

    def manifest_for(self, environment: bytes) -> Data | None:
        """Return the manifest for a task that is submitted now, None unless it differs from the job's first.

        Like :meth:`prepare`, it comes before :meth:`inputs_of` and may ask the mesh.
        """
        if (workspace := self.workspaces.get(environment)) is None:
            return None
        entries, latest = self._version_of(workspace), self._latest.get(workspace)
        if latest is None or latest[0] is not entries:
            packed = Manifest(workspace.header, entries, *self._packs[workspace][1:]).packed()
            latest = self._latest[workspace] = (
                entries,
                for_many_tasks(Data(packed, ENCODING_RAW, "manifest")),
            )
        return latest[1]

    def latest(self, workspace: Workspace) -> Manifest:
        """Return the version that :meth:`manifest_for` has seen last."""
        return Manifest(workspace.header, self._latest[workspace][0], *self._packs[workspace][1:])

    def prepare(self, environment: bytes, list_nodes: Callable[[], list[dict[str, Any]]]) -> None:
        """Gather what a node needs to download the wheels of an environment without a lock.

        It comes before :meth:`inputs_of`, and outside the builder's lock, since it asks the mesh.

        Raises:
            ConfigError: local packages cannot be sent.
        """
        if environment in self._wheels:
            return
        description = described(environment)
        if len(_archives[environment]) == description.archive_count():
            self._wheels[environment] = None
            return
        from swarm.client.packages.downloads import local_archive, platforms_of  # seldom needed

        found = _requirements_read[tuple(description.requirements)]
        found.check_for_passwords()
        try:
            platforms = platforms_of(list_nodes())
        except (SwarmError, TimeoutError):  # the event loop of `swarm.aio` cannot wait for an answer
            platforms = []
        local = Data(local_archive(found), ENCODING_RAW, "wheels") if found.files or found.links else None
        self._wheels[environment] = (platforms, local)

    def inputs_of(self, environment: bytes, manifest: Data | None = None) -> list[int]:
        """Return the inputs that a task in this environment has besides its own, as (task, output), flat."""
        known = self._inputs.get(environment)
        if known is None:
            known = self._inputs[environment] = self._make(environment)
        return known if manifest is None else [*known, self._append_data(manifest, False), 0]

    def without_folders(
        self, tasks: list[PendingTask], changed: Callable[..., TaskOptions]
    ) -> list[PendingTask]:
        """Return a job's tasks as they name it. Results and logs beside its files make it no other job."""
        stable = {
            key: described(key)._replace(workspace=one.named_content()).packed()
            for key, one in self.workspaces.items()
        }
        skipped = {self._inputs[key][-2] for key in stable if key in self._inputs and self._files_of(key)}
        found = [task for index, task in enumerate(tasks) if index not in skipped]
        for at, task in enumerate(found):
            if environment := stable.get(task.options.environment):
                options = changed(task.options, environment=environment)
                inputs = task.inputs[:-2] if task.inputs and task.inputs[-2] in skipped else task.inputs
                found[at] = dataclasses.replace(task, inputs=inputs, options=options, signature=b"")
        return found

    def _make(self, environment: bytes) -> list[int]:
        inputs: list[int] = []
        for archive in _archives[environment]:
            inputs += (self._append_data(archive, self._is_kept), 0)
        wheels = self._wheels[environment]
        if wheels is not None:
            inputs += (self._append(self._collector(described(environment).requirements, *wheels)), 0)
        for data in self._files_of(environment):
            inputs += (self._append_data(data, self._is_kept), 0)
        return inputs

    def _files_of(self, environment: bytes) -> list[Data]:
        """Return the inputs that an environment has for its workspace."""
        if (workspace := self.workspaces.get(environment)) is not None:
            return [] if attached(environment).files else [self._pack_of(workspace)]
        inherited = _workspaces.get(described(environment).workspace)
        return inherited if isinstance(inherited, list) else []

    def _collector(self, lines: list[str], platforms: list[str], local: Data | None) -> PendingTask:
        """Return the task that downloads wheels on a node; local packages are its working directory.

        It has an environment in any case: that makes the leader try it on one node after the other.
        """
        function = self._append_data(Data(COLLECT_WHEELS, ENCODING_PICKLE, "wheels"), True)
        payload = dump_plain_call((lines,), {})
        assert payload is not None, "a list of texts can be pickled"
        variables = {PLATFORMS_VARIABLE: " ".join(platforms), "SWARM_WHEELS_FOR": digest_of(payload).hex()}
        own = Description(variables, b"" if local is None else local.key[:-1], [], [])
        options = TaskOptions(1.0, 0, COLLECTOR_RETRIES, 0.0, (TRANSFERS_TAG,), "", environment=own.packed())
        inputs = [] if local is None else [self._append_data(local, self._is_kept), 0]
        return PendingTask(KIND_PYTHON, "wheels", function, payload, inputs, 1, options, self._is_kept)
