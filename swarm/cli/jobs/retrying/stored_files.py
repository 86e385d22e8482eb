"""The files of a stored job: which of them differ here now, and serving those that were not sent ahead."""

from __future__ import annotations

import contextlib
import io
import os
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, final

from swarm.cli.jobs.retrying.finished_commands import content_of
from swarm.client.specs.options import changed
from swarm.core.errors import ConfigError
from swarm.core.ids import DIGEST_SIZE
from swarm.exec.ipc.environment import attached, described
from swarm.wire.codec import unpack_untrusted
from swarm.wire.job_part import TaskOptions, TaskSpec, data_output_untrusted
from swarm.wire.messages import ENCODING_RAW, KIND_DATA, KIND_PROGRAM, KIND_SCRIPT
from swarm.wire.orders import without_attachment
from swarm.workspace.capture import is_unlisted
from swarm.workspace.manifest import Manifest, manifest_untrusted
from swarm.workspace.observations import digest_at, version_at
from swarm.workspace.packs import MAGIC, manifest_in
from swarm.workspace.project import Workspace
from swarm.workspace.steps.dependencies import is_results_folder

if TYPE_CHECKING:
    from swarm.cli.jobs.retrying.submissions import Submission
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh


@final
class StoredFiles:
    """Those of a retry that has all its tasks, and was not sent. They are served while this object lives."""

    def __init__(self, job: ClientJob, submission: Submission | None) -> None:
        self._job, self._submission, self._specs = job, submission, job.builder.pending_specs()
        self._tasks = [one for one in self._specs if one.kind in (KIND_PROGRAM, KIND_SCRIPT)]
        origins: Any = job.meta.get("origins") or ([submission.folder] if submission else [])
        self._origins = [Path(one) for one in origins if os.path.isdir(one)]  # noqa: PTH112 - never raises
        self._manifest = self._read_manifest()
        self._workspace: Workspace | None = None

    def changed(self) -> list[str] | None:
        """Return the paths that differ from what the tasks get, None if the job's folder is not here."""
        if not self._origins:
            return None
        found = [*self._changed_inputs(), *self._changed_in_workspace()]
        return list(dict.fromkeys(map(str, found)))

    def serve(self, opened: Mesh) -> None:
        """Let the tasks ask this process for files and packages, if it has the job's own folder."""
        # What may leave is decided here, and never by what the mesh has stored.
        submission, root = self._submission, Path(self._submission.folder) if self._submission else Path.cwd()
        if self._manifest is not None and self._is_root(root):
            self._workspace = workspace = Workspace(root)
            workspace.fit_to_folder()
            for path in [*submission.included, *submission.shared] if submission else ():
                with contextlib.suppress(ConfigError):  # it is gone, and a task that needs it says so
                    if Path(path).is_absolute() or path.startswith(("..", "~")):
                        workspace.include(path)
                    else:
                        workspace.add(root / path, path)
            self._job.session_files().serve(workspace)
        elif self._manifest is not None or submission is None:
            return
        if opened.following.offered():
            opened.following.with_catalog(b"")  # from then on, the session answers requests for packages
        self._job.builder.change_options(self._with_ticket)

    def preserve(self, path: Path) -> None:
        """Keep the version of a file that a result is about to replace; later tasks may ask for it."""
        if self._workspace is not None and not self._job.is_finished():
            self._workspace.preserve(path)

    def _with_ticket(self, options: TaskOptions) -> TaskOptions:
        packed = options.environment
        if options.signer or not (packed and described(packed).asks_client):  # a signature covers the ticket
            return options
        job, ticket = self._job.ticket()
        attachment = attached(packed)._replace(job=job, ticket=ticket)
        return changed(options, environment=attachment.packed_with(without_attachment(packed)))

    def _is_root(self, folder: Path) -> bool:
        with contextlib.suppress(OSError):
            return self._manifest is not None and str(folder.stat().st_ino) == self._manifest.header.inode
        return False

    def _bytes_of(self, task: int) -> bytes:
        if (spec := self._specs[task]).kind != KIND_DATA:
            return b""
        return data_output_untrusted(spec.payload).data or self._job.builder.pending.upload_of(task)

    def _read_manifest(self) -> Manifest | None:
        for task in self._tasks[:1]:
            if (packed := task.options.environment) and described(packed).workspace:
                files = attached(packed).files or self._bytes_of(task.inputs[-2])
                return manifest_untrusted(manifest_in(io.BytesIO(files))) if files.startswith(MAGIC) else None
        return None

    def _changed_inputs(self) -> Iterator[Path]:
        """Yield the script and its modules, and the files that commands were given."""
        inputs: dict[tuple[str, int], TaskSpec] = {}
        for task in self._tasks:
            order: Any = unpack_untrusted(task.payload)
            if task.kind == KIND_SCRIPT and "script" in self._job.meta:
                yield from _changed_sources(Path(str(self._job.meta["script"])), order)
            for place, position in order.get("inputs", {}).items():
                inputs[place, task.inputs[2 * position]] = self._specs[task.inputs[2 * position]]
        for (place, _), source in inputs.items():
            paths = [one / place for one in self._origins if version_at(one / place)]
            if paths and source.kind == KIND_DATA:
                digest, encoding = content_of(data_output_untrusted(source.payload))
                if encoding == ENCODING_RAW and digest not in map(digest_at, paths):
                    yield paths[-1]

    def _changed_in_workspace(self) -> Iterator[Path]:
        root = next(filter(self._is_root, [*self._origins, Path.cwd()]), self._origins[0])
        if self._manifest is None:
            return
        header, entries = self._manifest.header, self._manifest.entries
        top = Path(header.layout.top or root)
        for name, entry in entries.items():
            if entry.is_file and version_at(top / name)[1:3] != entry[1:3]:
                if not entry.data or digest_at(top / name) != entry.data[:DIGEST_SIZE]:
                    yield top / name
        # The new files of work in place are mostly its own results.
        folders = ["", *[name for name, one in entries.items() if one.is_folder and not one.state]]
        for folder in filter(
            header.layout.covers, folders if header.roots and not header.is_in_place else ()
        ):
            with contextlib.suppress(OSError):
                for path in sorted((top / folder).iterdir()):
                    name = path.relative_to(top).as_posix()
                    if not (name in entries or is_results_folder(path.name) or is_unlisted(top, name)):
                        yield path


def _changed_sources(path: Path, stored: dict[str, Any]) -> list[Path]:
    from swarm.client.specs.scripts import script_payload

    try:
        present: Any = script_payload(path, [])
    except ConfigError:  # it was valid when it was sent
        return [path]
    return [path] * (present["source"] != stored["source"]) + [
        path.parent / name
        for name, data in present["files"].items()
        if stored.get("files", {}).get((Path(stored["name"]).parent / name).as_posix()) != data
    ]
