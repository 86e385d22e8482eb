"""The folders of a project from which tasks import, such as ``src`` after `pip install -e .`.

A module in the workspace is source like any other file: tasks import it in its place, so it has its real
path, and its files count for reuse one by one. Only other modules travel as archives.
"""

from __future__ import annotations

import io
import json
import os
import zipfile
from collections.abc import Mapping
from pathlib import Path

from swarm.client.specs.environments import archives_of, extended, with_variables, workspace_of
from swarm.client.specs.parts import Data
from swarm.exec.ipc.environment import IMPORT_FOLDERS_VARIABLE, described
from swarm.packages.active import active
from swarm.wire.facts import digest_of

_SOURCES_VARIABLE = "SWARM_IMPORT_SOURCES"
"""Changes with the modules in those folders, since an executor keeps what it has imported."""


def with_own_modules(environment: bytes, modules: Mapping[Path, Data], holder: object) -> bytes:
    """Return an environment whose tasks can import some modules.

    Args:
        environment: may have a workspace or working directory.
        modules: the archive of each of the user's modules, by its file or folder.
        holder: as for `swarm.client.specs.environments.packed_environment`.
    """
    workspace = workspace_of(environment)
    root = Path.cwd() if workspace is None else workspace.root
    folders = _import_folders(environment, modules, root) if modules and environment else []
    is_source = workspace is None or not workspace.is_partial
    apart = [data for place, data in modules.items() if not (is_source and place.parent.resolve() in folders)]
    found = extended(environment, apart, b"", holder)
    if not folders:
        return found
    variables = {
        IMPORT_FOLDERS_VARIABLE: json.dumps([_name_of(folder, root) for folder in folders]),
        _SOURCES_VARIABLE: digest_of(b"".join([data.key for data in modules.values()])).hex(),
    }
    return with_variables(found, variables, holder)


def _import_folders(environment: bytes, modules: Mapping[Path, Data], root: Path) -> list[Path]:
    """Return the folders whose modules tasks can read whole, in the order of `sys.path`.

    A workspace gets the files of the modules that it would lack: they leave this computer anyway.
    """
    workspace, copied = workspace_of(environment), {}
    if workspace is None:
        if not described(environment).working_dir:
            return []
        copied = _checksums(archives_of(environment)[0].data)

    project = root if workspace is None else workspace.project
    is_whole: dict[Path, bool] = {}
    for place, archive in modules.items():
        if (folder := place.parent.resolve()).is_relative_to(project):
            checksums = _checksums(archive.data).items()
            files = {_name_of(folder / name, root): checksum for name, checksum in checksums}
            is_there = files.items() <= copied.items() if workspace is None else workspace.complete(files)
            is_whole[folder] = is_whole.get(folder, True) and is_there
    order = dict.fromkeys([*[Path(one).resolve() for one in active().path], *is_whole]) if is_whole else {}
    return [folder for folder in order if is_whole.get(folder)]


def _name_of(path: Path, root: Path) -> str:
    return Path(os.path.relpath(path, root)).as_posix()


def _checksums(archive: bytes) -> dict[str, int]:
    with zipfile.ZipFile(io.BytesIO(archive)) as files:
        return {one.filename: one.CRC for one in files.infolist() if not one.is_dir()}
