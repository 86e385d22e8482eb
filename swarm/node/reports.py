"""What a node reports: to the leader about the work it does, to its log about the leader."""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, LeaderChanged, Message, Notify
from swarm.core.ids import NO_BALLOT, Ballot, NodeId, ObjectName, short
from swarm.exec.worker.core import ExecCore
from swarm.exec.worker.reports import Reports
from swarm.wire.batches import cut_rows
from swarm.wire.codec import Frame
from swarm.wire.levels import LEVEL
from swarm.wire.messages import (
    COMPLETIONS,
    INVENTORY,
    OBJECT_COPIED,
    OBJECT_LOST,
    REPORT_WANTED,
    RETRACTED,
    SNAPSHOT_TAKEN,
    TASK_OUTPUT,
    TASKS_BESIDE,
)

TERM_ENDED: Final = "term_ended"
"""Event: this node has dropped all that it knew as a leader."""


@final
class Asked:
    """The last question of a leader for a report."""

    def __init__(self) -> None:
        self._last: tuple[Ballot, int] = (NO_BALLOT, 0)

    def has_overtaken(self, frame: Frame) -> bool:
        """Return whether a leader gave this order before its last question, and so takes it for lost."""
        given = (frame.stamp.ballot, frame.stamp.beat)
        if frame.kind == REPORT_WANTED:
            self._last = max(self._last, given)
        return given < self._last


def report_rows(core: ExecCore, reports: Reports) -> list[tuple[int, list[object]]]:
    """Return (kind, rows) of the messages that tell the leader `reports`, each of a bounded size."""
    completions: list[object] = [[job, completion.to_wire()] for job, completion in reports.completions]
    returned: list[object] = [list(attempt) for attempt in reports.returned]
    messages: list[tuple[int, list[object]]] = []
    _add_batches(messages, TASK_OUTPUT, list(reports.output))  # who hears of an end has heard all before it
    _add_batches(messages, TASKS_BESIDE, [list(attempt) for attempt in reports.beside])
    _add_batches(messages, COMPLETIONS, completions)
    _add_batches(messages, OBJECT_LOST, list(reports.lost))
    _add_batches(messages, RETRACTED, returned)
    _add_batches(messages, OBJECT_COPIED, copy_rows(core, reports.copied))
    return messages


def take_snapshot_reports(core: ExecCore, leader: NodeId) -> list[Effect]:
    """Return the messages about new snapshots, behind those that say where their segments are."""
    batches = cut_rows(copy_rows(core, core.segments))
    messages: list[Effect] = [Message(leader, OBJECT_COPIED, [batch]) for batch in batches]
    messages.extend([Message(leader, SNAPSHOT_TAKEN, body) for body in core.snapshots.values()])
    core.segments.clear()
    core.snapshots.clear()
    return messages


def copy_rows(core: ExecCore, names: list[ObjectName]) -> list[object]:
    """Return rows [job, task, output, digest] of those objects that are here."""
    rows: list[object] = []
    for name in names:
        output = core.find_object(name)
        if output is not None:
            rows.append([name[0], name[1], name[2], output.digest])
    return rows


def give_back(core: ExecCore, leader: NodeId, ballot: Ballot, now: float) -> list[Effect]:
    """Give back what has not started; return the messages that tell a leader so.

    What tasks printed is told again to a leader that asks for the first time, with the next reports.

    The inventory that follows does not name it either, but a question that comes late, through a relay
    perhaps, is answered by an inventory that counts no more.
    """
    core.printed.tell_again(ballot)
    if core.quarantine[0] != ballot:
        core.quarantine = (NO_BALLOT, "")  # A new leader finds out anew, also one that led before.
    core.lifecycle.end_races()
    waiting, _ = core.inventory()
    rows: list[object] = [list(attempt) for attempt in core.retract(waiting, now)]
    return [Message(leader, RETRACTED, [batch]) for batch in cut_rows(rows)]


def inventory_of(core: ExecCore, leader: NodeId, request: int, now: float) -> list[Message]:
    """Return the INVENTORY that answers `request`; of many objects, most go before it in batches."""
    running, objects = core.inventory()
    beside, run_times = core.beside.attempts(), core.holding.run_times(now)
    rows: list[object] = [[*attempt, attempt in beside, run_times.get(attempt, 0)] for attempt in running]
    copies: list[object] = [[name[0], name[1], name[2], digest] for name, digest, _, _ in objects]
    batches = cut_rows(copies) or [[]]
    messages = [Message(leader, OBJECT_COPIED, [batch]) for batch in batches[:-1]]
    return [*messages, Message(leader, INVENTORY, [request, rows, batches[-1], True, LEVEL])]


def leadership_news(change: LeaderChanged) -> Notify:
    """Return what the log says of a change of leader; nobody is ""."""
    leader = short(change.leader) if change.leader else ""
    return Notify("leader_changed", {"leader": leader, "counter": change.ballot[0]})


def _add_batches(messages: list[tuple[int, list[object]]], kind: int, rows: list[object]) -> None:
    for batch in cut_rows(rows):
        messages.append((kind, batch))
