"""Showing what the tasks of a job print; see `swarm.client.console.task_output`."""

from __future__ import annotations

import atexit
import weakref
from typing import Final

from swarm.client.console.notebook import cells, is_notebook
from swarm.client.console.stderr import relay
from swarm.client.console.task_output import LineCutter
from swarm.client.jobs.job import ClientJob

_cutters: Final[weakref.WeakSet[LineCutter]] = weakref.WeakSet()


@atexit.register
def _show_unfinished_lines() -> None:
    for cutter in list(_cutters):
        cutter.finish()


def show_output(job: ClientJob) -> None:
    """Show what the tasks of a job print from now on."""

    def on_line(task: int, _stream: int, line: bytes) -> None:
        show(f"{job.task_name(task)} | {line.decode('utf-8', 'replace')}\n")

    def on_change(changed: ClientJob) -> None:
        if changed.is_finished():
            cutter.finish()

    show = cells().relay if is_notebook() else relay
    cutter = LineCutter(on_line)
    _cutters.add(cutter)
    job.on_output.append(cutter.take)
    job.on_checkpoint.append(lambda scope: cutter.finish(scope.may_run))
    job.on_change.append(on_change)
