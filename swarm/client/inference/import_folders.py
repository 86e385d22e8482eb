"""The folders of a project from which tasks import, such as ``src`` after ``pip install -e .``.

A module is also sent by itself, but only in its place can it find the project's files through ``__file__``.
"""

from __future__ import annotations

import io
import zipfile
from collections.abc import Mapping
from pathlib import Path

from swarm.client.specs.environments import archives_of, workspace_of
from swarm.exec.ipc.environment import described
from swarm.packages.active import active


def import_folders(environment: bytes, modules: Mapping[Path, bytes]) -> list[str]:
    """Return the relative folders whose modules tasks can read whole, in the order of `sys.path`.

    A workspace gets the files of the modules that it would lack: they leave this computer anyway.

    Args:
        environment: has the workspace or working directory.
        modules: the archive of each of the user's modules, by its file or folder.
    """
    workspace, copied = workspace_of(environment), {}
    if workspace is None:
        if not (modules and environment and described(environment).working_dir):
            return []
        copied = _checksums(archives_of(environment)[0].data)

    root = Path.cwd() if workspace is None else workspace.root
    is_whole: dict[Path, bool] = {}
    for place, archive in modules.items():
        if (folder := place.parent.resolve()).is_relative_to(root):
            files = {
                (folder / name).relative_to(root).as_posix(): one for name, one in _checksums(archive).items()
            }
            is_there = files.items() <= copied.items() if workspace is None else workspace.complete(files)
            is_whole[folder] = is_whole.get(folder, True) and is_there
    order = dict.fromkeys([*[Path(one).resolve() for one in active().path], *is_whole]) if is_whole else {}
    return [folder.relative_to(root).as_posix() for folder in order if is_whole.get(folder)]


def _checksums(archive: bytes) -> dict[str, int]:
    with zipfile.ZipFile(io.BytesIO(archive)) as files:
        return {one.filename: one.CRC for one in files.infolist() if not one.is_dir()}
