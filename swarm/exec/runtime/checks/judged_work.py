"""Judges functions and scripts as commands are judged, so that they move to where they can be right.

======================================  =====================================================================
On a node that is not the submitter's   What follows
======================================  =====================================================================
A withheld file or variable is needed   The watcher has stopped the work. Its evidence sends it home
A program or outside file differs       The same for a script, at its first attempt. A function fails in a
                                        way that moves it to any other node
A program has crashed unnoticed         The work fails, and its evidence sends it home
Any other doubt                         A function gets evidence, and so does a graph's function that raises
======================================  =====================================================================

Work without any of these sends nothing, and its result counts at once.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, final

from swarm.exec.ipc.submitter import is_home, submitter
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.current import current
from swarm.exec.runtime.failures import AttemptFailed, sendable, wrong_result
from swarm.exec.runtime.import_probes import sitecustomize as import_probes
from swarm.exec.runtime.start_errors import not_found
from swarm.wire.messages import KIND_PYTHON
from swarm.workspace.paths import scratch_of
from swarm.workspace.tracing.judge import crashes, judge, unstarted
from swarm.workspace.tracing.trace import Trace

if TYPE_CHECKING:
    import mmap

    from swarm.exec.runtime.folders.task_tree import TaskTree
    from swarm.exec.runtime.reuse.call_records import CallRecords
    from swarm.exec.runtime.steps.stacked_steps import StackedSteps


@final
class JudgedWork:
    """Runs the tasks of one executor.

    Args:
        observer: runs and traces those of a graph; None for other work.
        tell: sends the evidence of an attempt.
    """

    def __init__(
        self, tree: TaskTree, observer: CallRecords | StackedSteps | None, tell: Callable[[bytes], None]
    ) -> None:
        self._tree = tree
        self._run = self._traced if observer is None else observer.run
        self._tell = tell
        self._is_home = is_home()
        self._path = scratch_of(tree.root) / "activity"
        self._activity: mmap.mmap | None = None
        if tree.is_tracing() and not self._is_home:
            import_probes.install()

    def run(self, attempt: Attempt, work: Callable[[], list[Any]]) -> list[object]:
        """Run a task, and return its outputs as they travel; raises AttemptFailed."""
        try:
            outputs = self._run(attempt, work)
        except AttemptFailed as error:
            current.is_retiring |= error.failure.is_of_node  # a library may keep what it has read
            if not error.failure.spares_node():
                self._judge(attempt, has_failed=True)
            raise
        if attempt.trace is not Attempt.trace or attempt.number > 1:
            is_believed = self._is_home or attempt.is_process or submitter().allows_missing
            crashed = [] if is_believed else crashes(attempt.trace)
            self._judge(attempt, has_failed=False, has_crash=bool(crashed))
            if crashed:
                cure = "repair the program there, or accept the results with --allow-missing"
                raise wrong_result(sendable(f"it went on although {crashed[0].text} on this node; {cure}"))
        return outputs

    def _traced(self, attempt: Attempt, work: Callable[[], list[Any]]) -> list[object]:
        """Run a call that is no step of a graph. Home needs a trace only to confirm another node's."""
        if self._activity is None:
            is_believed = self._is_home and attempt.number == 1
            if is_believed or attempt.kind != KIND_PYTHON or not self._tree.is_tracing():
                return work()
            from swarm.exec.runtime.watcher.call_observer import shared_byte  # only workspaces need it

            self._tree.untraced(self._path.write_bytes, b"\0")
            self._activity = self._tree.untraced(shared_byte, self._path)
            self._tree.watcher.take_call(self._path, os.get_exec_path())
        try:
            return work()
        finally:
            if self._activity[0]:
                observed = self._tree.watcher.take_call(self._path, os.get_exec_path())
                if observed and attempt.kind == KIND_PYTHON:  # a program has a trace of its own
                    attempt.trace, *_ = observed

    def _judge(self, attempt: Attempt, has_failed: bool, has_crash: bool = False) -> None:
        # A reviewed command has sent its evidence already, and the messages of a process cannot be undone.
        if attempt.has_evidence or attempt.is_process:
            return
        if attempt.kind != KIND_PYTHON:
            needs_home = not self._is_home and bool(attempt.lack or attempt.trace.outside or has_crash)
        elif self._is_home:  # from a second run, the leader learns which doubts are harmless
            attempt.trace = self._own_trace(attempt.trace)
            needs_home = attempt.number > 1
        else:
            attempt.trace = self._own_trace(attempt.trace)
            needs_home = bool(attempt.lack) or self._is_doubtful(attempt.trace)
            needs_home |= has_failed and submitter().is_reviewed
        if needs_home and submitter().home:
            from swarm.exec.runtime.evidence import evidence_of  # most work has no trouble

            self._tell(self._tree.untraced(evidence_of, attempt, True))

    def _is_doubtful(self, trace: Trace) -> bool:
        """Judge a call; raises AttemptFailed if it could not start a program that the client may have."""
        names = [missing.name for missing in trace.missing]
        absent = self._tree.watcher.absent_programs(names) if names else []
        for name in unstarted(trace):
            if name not in absent:
                raise AttemptFailed(not_found(name, may_move=trace.is_repeatable and submitter().may_repeat))
        return bool(judge(trace, absent))

    def _own_trace(self, trace: Trace) -> Trace:
        """Return that of a call. The Pythons that it starts are the workers of its pools."""
        if trace is Attempt.trace:  # it has made no system call that the tracer hears of
            return Trace(self._tree.is_tracing())
        children = [
            child._replace(is_worker=child.program.name.startswith("python")) for child in trace.children
        ]
        return trace._replace(children=tuple(children))
