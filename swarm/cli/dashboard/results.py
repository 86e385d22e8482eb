"""A job's results for the page: a list with previews, and downloads laid out as by `swarm results --save`."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from swarm.cli.dashboard.http import HttpError
from swarm.cli.jobs.delivery import Delivery, default_folder
from swarm.client.management.queries import asker, job_row
from swarm.client.management.result_files import ResultFolder, file_name
from swarm.client.management.results import CREATED, FILE, Result, has_files, is_text, list_results
from swarm.client.mesh import Mesh
from swarm.client.monitor import Row
from swarm.client.views.arguments import calls_of

LISTED_MAX: Final = 200
PREVIEW_SIZE_MAX: Final = 200


def result_list(mesh: Mesh, job: str, search: str) -> Row:
    """Return the first tasks with results whose name contains `search`, and how many there are; blocks."""
    tasks = [results for results in list_results(mesh, job, True)[1] if any([one.size for one in results])]
    found = [results for results in tasks if search.casefold() in results[0].name.casefold()]
    rows = [
        {
            "task": results[0].order,
            "name": results[0].name,
            "size": sum([result.size for result in results]),
            "preview": ", ".join(filter(None, map(_preview, results)))[:PREVIEW_SIZE_MAX],
        }
        for results in found[:LISTED_MAX]
    ]
    # After a retry, a task's index is that in the job that ran it.
    listed = [(results[0].job, results[0].task) for results in found[:LISTED_MAX]]
    calls = {
        one: calls_of(asker(mesh), one, [task for owner, task in listed if owner == one])
        for one in dict(listed)
    }
    for row, (owner, task) in zip(rows, listed, strict=True):
        row["number"], row["arguments"] = calls[owner].get(task, (None, ""))
    size = sum([result.size for results in tasks for result in results])
    return {"results": rows, "found": len(found), "count": len(tasks), "size": size}


def _is_file(result: Result) -> bool:
    return result.role in (FILE, CREATED)


def _preview(result: Result) -> str:
    if _is_file(result) or result.data is None:
        return result.key() if result.size and _is_file(result) else ""
    value = result.value()
    if isinstance(value, bytes):
        return value.decode().strip() if is_text(value) else "binary data"
    return repr(value)[:PREVIEW_SIZE_MAX]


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
    listing = list_results(mesh, job, True)[1]
    tasks = [results for results in listing if task in ("", str(results[0].order))]
    root = folder / "results"
    saved = ResultFolder(root)
    row = job_row(asker(mesh), job)
    if "has_workspace" in row and any(map(has_files, tasks)):
        tree = Delivery(root, None, as_json=False, is_quiet=True, is_tree=True)
        tree.deliver_steps(mesh, tasks, None if task else listing)
        tree.deliver(mesh, [own for results in tasks if (own := list(filter(_is_file, results)))])
        if tree.lost or tree.missing_edges:
            raise HttpError(409, f"some files are lost or stale; `swarm results {job} --save DIR` says why")
        saved = ResultFolder(root / default_folder(tasks[0][0].job))  # a task may be named like a file
        others = [[result for result in results if not _is_file(result)] for results in tasks]
    else:
        others = tasks
    for results in filter(None, others):
        saved.save([result.fetched(mesh) for result in results])
    files = [path for path in root.rglob("*") if not path.is_dir()]
    if not files:
        raise HttpError(404, "there are no results to download")
    for link in [path for path in root.rglob("*") if path.is_symlink()]:  # never send this machine's files
        target = link.readlink()
        link.unlink()
        link.write_text(str(target))
    if task and len(files) == 1:
        return files[0]
    name = file_name(tasks[0][0].name if task else f"swarm-{job[:8]}")
    return Path(shutil.make_archive(str(folder / "zip" / name), "zip", root))
