"""What a command says about a job while it follows it: its id, its progress, and events of the mesh."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from swarm.cli.jobs.restarts import Restarts
from swarm.client.management.queries import asker
from swarm.wire.progress import UNKNOWN_S, ProgressReport, Stage

if TYPE_CHECKING:
    from swarm.cli.jobs.following.terminal import Terminal
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

NAMES_SHOWN_MAX: Final = 3


@final
class JobStatus:
    """Shows one job from the leader's reports; used by the thread that follows it.

    Args:
        opened, terminal: the mesh, and where to print.
        is_script: report the restarts of the job.
        is_brief: print no lines of progress where there is no terminal for the bar.
    """

    def __init__(self, opened: Mesh, terminal: Terminal, is_script: bool, is_brief: bool) -> None:
        self._terminal = terminal
        self._is_script = is_script
        self._is_brief = is_brief
        self._report: ProgressReport | None = None
        self._absent: set[bytes] = set()
        self.restarts: Final = Restarts(asker(opened), terminal.say)

    def show(self, job: ClientJob) -> None:
        """Print what has changed, and draw the progress; cheap to call often."""
        if job.counts[0]:  # the mesh has accepted it
            self._terminal.say_heading()
        report = job.news.report
        if report is not None and report is not self._report:
            if self._report is not None:
                self._show_nodes(self._report, report)
            self.restarts.show({"restarts": report.restarts})
            self._report = report
        if self._is_script:
            self.restarts.look(job)  # the script may end before the next report
        self._terminal.show_progress(report or _own_counts(job), job.doing(), not self._is_brief)

    def _show_nodes(self, before: ProgressReport, now: ProgressReport) -> None:
        missing = {node: name for node, name in before.nodes.items() if node not in now.nodes}
        self._say_nodes([name for node, name in missing.items() if node not in now.departed], "lost")
        self._say_nodes([name for node, name in missing.items() if node in now.departed], "gone")
        self._say_nodes([name for node, name in now.nodes.items() if node in self._absent], "back")
        self._absent = (self._absent | missing.keys()) - now.nodes.keys()
        if now.leader != before.leader:
            self._terminal.say(f"node {now.nodes.get(now.leader, '?')} is the new leader")

    def _say_nodes(self, names: list[str], change: str) -> None:
        shown = ", ".join(sorted(names)[:NAMES_SHOWN_MAX])
        if len(names) > NAMES_SHOWN_MAX:
            self._terminal.say(f"{len(names)} nodes are {change} ({shown}, …); `swarm nodes` lists them")
        elif len(names) > 1:
            self._terminal.say(f"nodes {shown} are {change}")
        elif names:
            self._terminal.say(f"node {shown} is {change}")


def _own_counts(job: ClientJob) -> ProgressReport:
    """Return what the subscription says before the first report."""
    stage = Stage("tasks")
    stage.total, stage.done, stage.failed, stage.running = job.counts
    return ProgressReport(
        stages=[stage],
        left_s=UNKNOWN_S,
        is_lower_bound=False,
        leader=b"",
        nodes={},
        departed=[],
        working_count=0,
        restarts=[],
    )
