"""`swarm results --follow` and `--exec`: print, save or handle each task's results when it ends."""

from __future__ import annotations

import contextlib
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from swarm.cli.jobs.following.terminal import write_stream
from swarm.cli.jobs.saving.ended_tasks import EndedTask, EndedTasks
from swarm.cli.jobs.saving.result_handler import ResultHandler
from swarm.cli.jobs.saving.result_text import described, shown, shown_pieces
from swarm.cli.shared import complain, print_json
from swarm.cli.text import counted
from swarm.client.management.queries import ENDED
from swarm.client.management.result_files import ResultFolder, writing_into

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh


def stream_results(
    opened: Mesh,
    tasks: EndedTasks,
    handler: ResultHandler | None,
    save: Path | None,
    as_json: bool,
    waits: bool,
) -> int:
    """Deliver the tasks that have ended, and if it `waits` all others too; return the exit code.

    Raises:
        SwarmError: the handler has failed, a directory cannot be written, or the mesh is out of reach.
    """
    saved = None if save is None else ResultFolder(save, complain)
    if save is not None:
        with writing_into(save, "--save"):
            pass
    if handler is not None and handler.handled:
        complain(f"skipping {counted(len(handler.handled), 'task')} handled before; --restart handles all")
    for listed in tasks.follow(() if handler is None else handler.handled, waits):
        task = _fetched(opened, listed, is_lazy=not as_json)
        with contextlib.ExitStack() as stack:
            folders = saved
            if saved is not None:
                saved.reserve(tasks.names)
            elif handler is not None:
                folders = ResultFolder(
                    Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="swarm-")))
                )
            if folders is not None and task.results:
                folders.save(task.results)
            if handler is not None and folders is not None:
                folder = folders.folder_of(task.index, task.name)
                with writing_into(folder, "--save"):
                    pass
                handler.handle(task, folder, shown(task.results, True, False) if task.results else b"")
            else:
                _show(task, as_json, saved is not None)
    if tasks.state != "done" and tasks.state in ENDED:
        complain(f"job {tasks.job} {'has failed' if tasks.state == 'failed' else 'was cancelled'}")
        return 1
    return 0


def _fetched(opened: Mesh, task: EndedTask, is_lazy: bool) -> EndedTask:
    from swarm.client.errors import CODE_NO_MESH, Refused

    try:
        return replace(task, results=[result.fetched(opened, is_lazy) for result in task.results])
    except Refused as error:
        if error.code == CODE_NO_MESH:
            raise
        return replace(task, state="lost", error=f"cannot fetch its results: {error}", results=[])


def _show(task: EndedTask, as_json: bool, is_saved: bool) -> None:
    if as_json:
        results = [described(result, result.value()) for result in task.results]
        print_json(
            {
                "task": task.index,
                "name": task.name,
                "state": task.state,
                "error": task.error,
                "results": results,
            }
        )
    elif task.state != "done":
        complain(": ".join(filter(None, [f"task {task.name!r} {task.state}", task.error])))
    elif task.results:
        for piece in shown_pieces(task.results, False, not is_saved):
            write_stream(1, piece)
