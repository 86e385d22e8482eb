"""Has the client confirm what commands, scripts, steps and functions use outside their folder.

A node's file may stand in for the client's only if the client has an equal one, or outside ``~`` none. What
differs makes a command doubtful, and is noted for the job's last lines. So is what the client could not be
asked about. The calls of a pool are confined instead, and their findings return with their results.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

from swarm.exec.ipc.missed_files import DOUBT, UNASKED, pattern_for
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.findings import (
    ABSENT,
    CONFIRMED,
    DIFFERENT,
    FONTS_CURE,
    MOVED_CURE,
    SAME_SIZE,
    TOLERATED,
    Finding,
)
from swarm.workspace.folders.identity import is_on_network
from swarm.workspace.folders.view import python_folders
from swarm.workspace.surroundings import Surroundings, with_digest


@final
class OutsideFiles:
    """Those of one job's tasks in one executor.

    Args:
        around: records their uses.
        ask: returns the client's verdicts, without those that it cannot give now.
        cure: how the user sends a file, with ``{}`` for its name.
        beside: how the paths around the project begin, which mean the client's even if it cannot say so.

    Attributes:
        patterns: what the next note is to say.
        may_go_home: whether the running command would start again on the client's node if it failed now.
        stopped_at: the paths that the running command was kept from changing.
    """

    def __init__(
        self,
        around: Surroundings,
        ask: Callable[[list[Finding]], dict[Finding, int]],
        cure: str = "",
        beside: tuple[str, ...] = (),
    ) -> None:
        self.around: Final = around
        self.patterns: list[str] = []
        self._ask = ask
        self._cure = cure
        self._beside = beside
        self._began_ns = time.time_ns()
        around.guard = self._guard
        self.begin(os.get_exec_path(), may_go_home=False)

    def begin(self, search_path: list[str], may_go_home: bool) -> None:
        """Begin the record of a command, or of the functions of a job."""
        self.may_go_home = may_go_home
        self.stopped_at: list[str] = []
        self.around.begin([*sys.path, *python_folders()], search_path, os.environ.get("TMPDIR", "/tmp"))  # noqa: S108

    def confirm(self) -> dict[Finding, int]:
        """Return the client's verdicts on those findings since the last call that differ from its disk."""
        found = self.around.take_findings()
        verdicts = self._ask(list(found))
        hashed = [
            with_digest(finding, path, is_large_too=finding in verdicts)
            for finding, path in found.items()
            if verdicts.get(finding, SAME_SIZE) == SAME_SIZE
        ]
        verdicts |= self._ask(hashed)
        differing = {
            finding: verdict for finding, verdict in verdicts.items() if verdict in (DIFFERENT, TOLERATED)
        }
        self.patterns += [pattern_for(finding, DOUBT) for finding in differing]
        self.patterns += [pattern_for(finding, UNASKED) for finding in hashed if finding not in verdicts]
        return differing

    def absent_programs(self, names: list[str]) -> list[str]:
        """Return those of some programs that the client is known to lack too, or does without."""
        verdicts = self._ask([Finding("program", name, ABSENT) for name in names])
        return [finding.name for finding, verdict in verdicts.items() if verdict != DIFFERENT]

    def differs(self, finding: Finding) -> bool:
        """Return whether the client is known to have something else."""
        return self._ask([finding]).get(finding) == DIFFERENT

    def error_for(self, finding: Finding) -> FileUnavailable:
        """Return why a task fails that needs the client's disk for a finding."""
        if finding.is_moved:
            return FileUnavailable(f"it moves a file of yours to {finding.shown!r} on a node; {MOVED_CURE}")
        deed = "changes" if finding.is_change else "needs your version of"
        cure = FONTS_CURE if finding.is_fonts else self._cure.format(finding.shown)
        if "{!r}" in self._cure and not finding.is_fonts:  # Python's `workspace=` sends a copy
            cure += f", and let the task use it as {Path(finding.name).name!r}"
        if finding.base == "home" and finding.state and not (finding.is_change or finding.is_fonts):
            cure += "; if you have none, remove the node's"
        return FileUnavailable(f"it {deed} {finding.shown!r}, which is outside the workspace; {cure}")

    def _guard(self, finding: Finding, path: str, destroys: bool) -> None:
        """Stop a change that is meant for the client's disk, if it can be made there or does harm here."""
        if not (destroys or self.may_go_home):
            return
        verdict = self._ask([finding]).get(finding)
        if verdict == DIFFERENT or (verdict != CONFIRMED and destroys and self._is_namesake(path)):
            self.stopped_at.append(finding.shown)
            raise self.error_for(finding)
        if verdict != CONFIRMED and destroys:
            self.patterns.append(pattern_for(finding, UNASKED))

    def _is_namesake(self, path: str) -> bool:
        is_old = os.lstat(path).st_ctime_ns < self._began_ns
        return is_old and path.startswith(self._beside) and not is_on_network(path)
