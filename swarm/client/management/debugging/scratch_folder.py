"""A task's folder on this computer: the submitted files, and over them what its ancestors wrote."""

from __future__ import annotations

import itertools
import json
import os
import shutil
import stat
from pathlib import Path
from typing import NamedTuple

from swarm.client.management.debugging.real_paths import RealPaths
from swarm.client.management.debugging.stored_task import ANNOUNCED_BYTES, StoredTask
from swarm.client.management.queries import Say, warn
from swarm.exec.ipc.environment import IMPORT_FOLDERS_VARIABLE, attached, described
from swarm.exec.ipc.variables import PASSES_FILES_VARIABLE
from swarm.exec.runtime.data.packed_inputs import unpack_members
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.results.layers import save_in_copy
from swarm.results.saver import Saver
from swarm.results.sources import Place, SaveRules, Source
from swarm.serialization.folders.archives import unpack_files
from swarm.trees.walk import listed
from swarm.wire.messages import ENCODING_LAYER, ENCODING_RAW
from swarm.workspace.manifest import WITHHELD, Entry, Manifest, manifest_untrusted
from swarm.workspace.packs import MAGIC, Pack, chunks_in, manifest_in
from swarm.workspace.paths import Relocation
from swarm.workspace.project import Workspace
from swarm.workspace.steps import layers


class ScratchFolder(NamedTuple):
    """Where a task runs, and what it gets there.

    Attributes:
        path: its current directory.
        import_path: goes before `sys.path`.
        variables: of its environment.
        relocation: from absolute paths of the submitted folder to this one; None without a workspace.
        inputs: the task's own.
        real_paths: of its modules.
    """

    path: Path
    import_path: list[Path]
    variables: dict[str, str]
    relocation: Relocation | None
    inputs: list[TaskInput]
    real_paths: RealPaths


def build_folder(task: StoredTask, root: Path, is_updated: bool, say: Say) -> ScratchFolder:
    """Build the folder of a task below `root`; if `is_updated`, from this computer's files as they are now.

    Raises:
        OSError: it cannot be written.
    """
    description = described(task.environment)
    inputs = list(task.inputs)
    while inputs and inputs[-1].encoding == ENCODING_LAYER:
        inputs.pop()
    folder = root / "folder"
    folder.mkdir()
    relocation = None
    real_paths = RealPaths(folder, folder)
    if description.workspace:
        later = None
        if files := attached(task.environment).files:
            pack = TaskInput([b"", ENCODING_RAW, files, None], root)
        elif (pack := inputs.pop()).read(len(MAGIC)) != MAGIC:
            later = pack
            pack = inputs.pop()
        with pack.open() as file:
            manifest = manifest_untrusted(manifest_in(file))
            manifest = manifest_untrusted(later.read(), manifest.entries) if later else manifest
            _copy_workspace(manifest, None if is_updated else Pack(file), folder, say)
        layout = manifest.header.layout
        sources = [layout.top.rstrip("/")] if layout.top else manifest.header.roots.splitlines()
        relocation = Relocation(sources, str(folder)) if any(sources) else None
        real_paths = RealPaths(folder, Path(sources[0]) if any(sources) else folder)
        folder /= layout.project
    own_count = len(inputs) - description.archive_count()
    archives = iter(inputs[own_count:])
    modules = root / "modules"
    places = [folder] if description.working_dir else []
    for place in places + [modules] * len(description.modules):
        with next(archives).open() as archive:
            unpack_files(archive, place)
    is_stack = bool(description.variables.get(PASSES_FILES_VARIABLE))
    _apply_layers([given for given in task.inputs if given.encoding == ENCODING_LAYER], folder, is_stack)
    variables = {
        name: value for name, value in description.variables.items() if not name.startswith("SWARM_")
    }
    inner = json.loads(description.variables.get(IMPORT_FOLDERS_VARIABLE, "[]"))
    import_path = [folder, *[folder / name for name in inner], Path.cwd() if is_updated else modules]
    return ScratchFolder(
        folder, import_path, variables, relocation, unpack_members(inputs[:own_count]), real_paths
    )


def _copy_workspace(manifest: Manifest, pack: Pack | None, tree: Path, say: Say) -> None:
    """Write the submitted files. Those that were never sent can only come from this computer."""
    header = manifest.header
    origin = Path(header.layout.top or header.roots.partition("\n")[0])
    entries = dict(manifest.entries)
    if pack is None and (project := origin / header.layout.project).is_dir():  # the fix may be a new file
        for name, entry in Workspace(project).entries().items():
            entries.setdefault(header.layout.tree_name(name), entry)
    entries = {name: entry for name, entry in entries.items() if entry.state not in WITHHELD}
    size = sum([entry.size for entry in entries.values() if entry.is_file])
    if size >= ANNOUNCED_BYTES:
        say(f"copying {size / 1e6:,.0f} MB of files to {tree}")
    changed: list[str] = []
    for name, entry in entries.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        if entry.is_folder:
            (tree / name).mkdir(exist_ok=True)
        elif stat.S_ISLNK(entry.mode):
            (tree / name).symlink_to(os.fsdecode(entry.data))
        elif not (pack and _unpack(pack, entry, tree / name)):
            is_here = (origin / name).is_file()
            if is_here:
                shutil.copy2(origin / name, tree / name)
            if pack and not (is_here and (origin / name).stat().st_mtime_ns == entry.mtime_ns):
                changed.append(name)
    if changed:
        say(f"warning: {listed(changed)} changed or vanished after the submission; the mesh has no copy")


def _unpack(pack: Pack, entry: Entry, path: Path) -> bool:
    """Write a file if the pack has all of it; return whether it has."""
    digests = chunks_in(entry.data) if entry.size else []
    if (entry.size and not entry.data) or not all(digest in pack.places for digest in digests):
        return False
    with path.open("wb") as file:
        file.writelines(pack.read(digest) or b"" for digest in digests)
    path.chmod(stat.S_IMODE(entry.mode))
    return True


def _apply_layers(given: list[TaskInput], folder: Path, is_stack: bool) -> None:
    each = [layers.layer_untrusted(layer.path or layer.read()) for layer in given]
    changes = layers.stacked(each) if is_stack else itertools.chain(*each)
    saver = Saver(folder, warn, SaveRules(Place.COPY))
    save_in_copy(saver, layers.combined(changes), lambda staged: Source(staged, "task", ""))
