"""A job's results for the page: a list with previews, and downloads laid out as by `swarm results --save`."""

from __future__ import annotations

import contextlib
import shutil
import threading
from dataclasses import replace
from pathlib import Path
from typing import Final, final

from swarm.cli.dashboard.http import HttpError, field, page_of
from swarm.cli.jobs.saving.delivery import Delivery, default_folder
from swarm.cli.jobs.unfinished.failed import fetch_failed_files
from swarm.cli.shared import size_text
from swarm.client.management.queries import asker, job_row, started_jobs, whole_job
from swarm.client.management.result_files import ResultFolder, file_name
from swarm.client.management.results import CREATED, FILE, Result, has_files, is_text, list_results
from swarm.client.mesh import Mesh
from swarm.client.monitor import Row
from swarm.client.views.arguments import calls_of
from swarm.client.views.job_model import JobModel
from swarm.core.errors import SwarmError

PREVIEW_SIZE_MAX: Final = 200
RESULT_SIZE_MAX: Final = 20_000
LISTED_BYTES_MAX: Final = 100_000_000
"""The names of files are known once they are fetched, which beyond this size waits for a click."""


@final
class Results:
    """Lists results, and keeps the files of the job that was listed last in a temporary folder."""

    def __init__(self, folder: Path) -> None:
        self._root = folder / "results"
        self._version: object = None
        self._files: dict[str, Path] = {}
        self._lock = threading.Lock()

    def listing(self, mesh: Mesh, wish: Row) -> Row:
        """Return a page of the values, and one of the files, whose names contain ``search``; blocks."""
        row = whole_job(asker(mesh), field(wish, "job", ""))
        search = field(wish, "search", "").casefold()
        own = _kept(mesh, row["job"])
        tasks = [(row["job"], results) for results in own]
        tasks += [(job, results) for job in started_jobs(row) for results in _kept(mesh, job)]
        found = _matching(mesh, tasks, search)
        size = sum([result.size for results in own for result in results])
        answer = {
            "results": _rows(mesh, found[page_of(wish)]),
            "found": len(found),
            "count": len(tasks),
            "size": size,
        }
        if size > LISTED_BYTES_MAX and not field(wish, "fetch", False):
            return {**answer, "files": None}
        with self._lock:
            self._fetch(mesh, row, any(map(has_files, own)))
            names = [name for name in self._files if search in name.casefold()]
            files = [
                {"name": name, "size": self._files[name].stat().st_size} for name in names[page_of(wish)]
            ]
            return {**answer, "files": files, "files_found": len(names), "files_count": len(self._files)}

    def copy_file(self, mesh: Mesh, job: str, name: str, folder: Path) -> Path:
        """Copy one of a job's files into a folder, and return the copy; blocks.

        Raises:
            HttpError: it has no such file.
        """
        with self._lock:
            self._fetch(mesh, whole_job(asker(mesh), job), has_results=True)
            if name not in self._files:
                raise HttpError(404, "the job has no such file")
            return Path(shutil.copy(self._files[name], folder))

    def _fetch(self, mesh: Mesh, row: Row, has_results: bool) -> None:
        version = (row["job"], row["state"], row["tasks"])
        if version != self._version:
            self._version, self._files = None, {}
            shutil.rmtree(self._root, ignore_errors=True)
            if has_results or row["state"] in _UNFINISHED:
                paths = _save(mesh, row["job"], "", self._root, only_files=True)
                self._files = {path.relative_to(self._root).as_posix(): path for path in paths}
            self._version = version


_UNFINISHED: Final = ("failed", "cancelled")


def _kept(mesh: Mesh, job: str) -> list[list[Result]]:
    listing = list_results(mesh, job, True, lambda _line: None)[1]
    return [results for results in listing if any([result.size for result in results])]


def _matching(
    mesh: Mesh, tasks: list[tuple[str, list[Result]]], search: str
) -> list[tuple[str, list[Result]]]:
    """Return the tasks whose names contain some text; with a "#", as the page shows them: ``name#number``."""
    runners = {results[0].job for _, results in tasks} if "#" in search else set()
    known = {runner: JobModel(runner).refresh(asker(mesh)).tasks for runner in runners}

    def label(result: Result) -> str:
        row = known.get(result.job, {}).get(result.task)
        return result.name if row is None else f"{result.name}#{row.number}"

    return [(job, results) for job, results in tasks if search in label(results[0]).casefold()]


def _rows(mesh: Mesh, tasks: list[tuple[str, list[Result]]]) -> list[Row]:
    # After a retry, a task's index is that in the job that ran it.
    by_runner: dict[bytes, list[int]] = {}
    for _, (first, *_) in tasks:
        by_runner.setdefault(first.job, []).append(first.task)
    calls = {runner: calls_of(asker(mesh), runner, indexes) for runner, indexes in by_runner.items()}
    rows = []
    for job, results in tasks:
        first = results[0]
        row = {
            "job": job,
            "task": first.order,
            "name": first.name,
            "preview": preview_of(results)[:PREVIEW_SIZE_MAX],
        }
        row["number"], row["arguments"] = calls[first.job].get(first.task, (None, ""))
        rows.append({**row, "size": sum([result.size for result in results])})
    return rows


def _is_file(result: Result) -> bool:
    return result.role in (FILE, CREATED)


def preview_of(results: list[Result]) -> str:
    """Return the beginning of a task's results as text; large ones and files are only named."""
    text = ", ".join([_preview(result) for result in sorted(results, key=_is_file) if result.size])
    if len(text) <= RESULT_SIZE_MAX:
        return text
    return f"{text[:RESULT_SIZE_MAX]}…\n(the Results tab has the whole as a download)"


def _preview(result: Result) -> str:
    if _is_file(result):
        return result.key()
    if result.data is None and result.pieces and result.size <= RESULT_SIZE_MAX:
        with contextlib.suppress(SwarmError):  # its node is away; the size is still known
            result = replace(result, data=b"".join(result.content()))
    if result.data is None:
        return f"<{size_text(result.size)}>"
    value = result.value()
    if isinstance(value, bytes):
        return value.decode().strip() if is_text(value) else "binary data"
    return repr(value)


def save_download(mesh: Mesh, job: str, task: str, folder: Path) -> Path:
    """Fetch results into an empty folder and return the file to send: the only one, or a zip archive.

    Args:
        mesh, job: where they are.
        task: the index of a task, "" for all.
        folder: temporary.

    Raises:
        HttpError: there are no such results.
        SwarmError: they cannot be fetched or written.
    """
    root = folder / "results"
    files = _save(mesh, job, task, root)
    if not files:
        raise HttpError(404, "there are no results to download")
    if task and len(files) == 1:
        return files[0]
    name = file_name(f"swarm-{job[:8]}-{task}".removesuffix("-"))
    return Path(shutil.make_archive(str(folder / "zip" / name), "zip", root))


def _save(mesh: Mesh, job: str, task: str, root: Path, only_files: bool = False) -> list[Path]:
    """Save results as `swarm results --save` does, and return their files in order."""
    listing = list_results(mesh, job, True, lambda _line: None)[1]
    tasks = [results for results in listing if task in ("", str(results[0].order))]
    saved = ResultFolder(root)
    row = job_row(asker(mesh), job)
    if "has_workspace" in row and any(map(has_files, tasks)):
        tree = Delivery(root, None, as_json=False, is_quiet=True, is_tree=True)
        tree.deliver_steps(mesh, tasks, None if task else listing)
        tree.deliver(mesh, [own for results in tasks if (own := list(filter(_is_file, results)))])
        if tree.lost or tree.missing_edges:
            raise HttpError(409, f"some files are lost or stale; `swarm results {job} --save DIR` says why")
        saved = ResultFolder(root / default_folder(tasks[0][0].job))  # a task may be named like a file
        others = [[result for result in results if not (only_files or _is_file(result))] for results in tasks]
    else:
        others = [list(filter(_is_file, results)) for results in tasks] if only_files else tasks
    for results in filter(None, others):
        saved.save([result.fetched(mesh, is_lazy=True) for result in results])
    if row["state"] in _UNFINISHED and not task:
        fetch_failed_files(mesh, job, root, is_quiet=True)
    for link in [path for path in root.rglob("*") if path.is_symlink()]:  # never send this machine's files
        target = link.readlink()
        link.unlink()
        link.write_text(str(target))
    return sorted([path for path in root.rglob("*") if not path.is_dir()])
