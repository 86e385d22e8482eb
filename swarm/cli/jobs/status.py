"""What a command says about a job while it follows it: its id, its progress, and events of the mesh."""

from __future__ import annotations

import math
import time
from typing import TYPE_CHECKING, Any, Final, final

from swarm.cli.jobs.restarts import Restarts
from swarm.cli.text import counted
from swarm.client.management.queries import asker
from swarm.client.node_rows import is_present, why_unavailable
from swarm.client.views.scripts import Row, script_with_work
from swarm.core.ids import short

if TYPE_CHECKING:
    from swarm.cli.jobs.terminal import Terminal
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

POLL_S: Final = 0.5
POLL_ROW_S: Final = 0.01
"""Is added for each row of the last answer, so that a large mesh is asked less often."""


@final
class JobStatus:
    """Shows one job; used by the thread that follows it.

    Args:
        opened, terminal: the mesh, and where to print.
        is_script: count the tasks that the job has started, and report its restarts.
        is_brief: print no lines of progress where there is no terminal for the bar.
    """

    def __init__(self, opened: Mesh, terminal: Terminal, is_script: bool, is_brief: bool) -> None:
        self._terminal, self._is_script, self._is_brief = terminal, is_script, is_brief
        self._nodes_poll, self._jobs_poll = _Poll(opened, "nodes"), _Poll(opened, "jobs")
        self._nodes: dict[str, Row] = {}
        self._leader = ""
        self._working_nodes = 0
        self._work: Row = {}
        self.restarts: Final = Restarts(asker(opened), terminal.say)

    def show(self, job: ClientJob) -> None:
        """Print what has changed, and draw the progress; cheap to call often."""
        if job.counts[0]:  # the mesh has accepted it
            self._terminal.say_heading()
        if nodes := self._nodes_poll.take({}):
            self._show_nodes(nodes)
        if self._is_script:
            self.restarts.look(job)
            self._update_work(short(job.job))
        total, done, failed, running = job.counts
        if self._work.get("total") and not self._work.get("is_total_unknown"):
            total, done, failed, running = [self._work[key] for key in ("total", "done", "failed", "running")]
        note = f"{running} running" + (f", {counted(self._working_nodes, 'node')}" if self._nodes else "")
        self._terminal.show_progress(total, done, failed, f"{note}  {job.doing()}", not self._is_brief)

    def _update_work(self, script: str) -> None:
        rows = self._jobs_poll.take({"script": script})  # a leader before 0.8 lists all jobs
        for row in rows:
            if row["job"] == script:
                self.restarts.show(row)
                # A new leader may not know the script's jobs yet.
                self._work = script_with_work(row, rows).get("work", {}).get("tasks", self._work)

    def _show_nodes(self, rows: list[Row]) -> None:
        changes: dict[str, list[str]] = {}
        for row in rows:
            before = self._nodes.get(row["id"])
            if before is not None and is_present(before) != is_present(row):
                change = "back" if is_present(row) else "gone" if row["state"] == "left" else "lost"
                changes.setdefault(change, []).append(row["name"])
            self._nodes[row["id"]] = row
        for change, names in changes.items():
            subject = f"node {names[0]} is" if len(names) == 1 else f"nodes {', '.join(sorted(names))} are"
            self._terminal.say(f"{subject} {change}")
        for row in rows:
            if row["leader"] and is_present(row):
                if self._leader not in ("", row["id"]):
                    self._terminal.say(f"node {row['name']} is the new leader")
                self._leader = row["id"]
        self._working_nodes = len([row for row in rows if not why_unavailable(row)])


@final
class _Poll:
    """Asks the mesh for a list again and again. It never waits: an election would hold up the output."""

    def __init__(self, opened: Mesh, op: str) -> None:
        self._opened, self._op = opened, op
        self._answers: list[Any] = []
        self._ask_at = 0.0

    def take(self, args: dict[str, object]) -> list[Row]:
        """Return the rows of an answer that has arrived, else none; send the next request when it is due."""
        now = time.monotonic()
        if self._answers:
            answer = self._answers.pop()
            rows = answer if isinstance(answer, list) else []  # else an error, such as "no leader"
            self._ask_at = now + POLL_S + POLL_ROW_S * len(rows)
            return rows
        if now >= self._ask_at:
            self._ask_at = math.inf
            self._opened.in_session(lambda: self._send(args))
        return []

    def _send(self, args: dict[str, object]) -> None:
        self._opened.engine.session.call(self._op, args, self._answers.append)
        self._opened.wake()
