"""Obeying the leader: what its orders make this node's execution core do."""

from __future__ import annotations

from swarm.core.effects import Effect, KeepObject, Message, PushObject, RepairBlock
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, NODE_ID_SIZE, AttemptKey, Ballot, JobId, NodeId, ObjectName
from swarm.exec.worker.core import ExecCore
from swarm.node.claims import Claims
from swarm.node.exchange import Brought
from swarm.node.reports import copy_rows
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.recovery.inventory import Found
from swarm.wire.codec import Body, body_of, list_of
from swarm.wire.files import BLOCK_BYTES, blocks_untrusted, is_block
from swarm.wire.messages import (
    ASSIGN,
    BLOCK_REPAIR,
    CANCEL_ATTEMPTS,
    ENCODING_GROUP,
    JOB_FORGET,
    OBJECT_COPIED,
    OBJECT_FORWARD,
    OBJECT_GIVE,
    OBJECT_KEEP,
    OBJECT_LOST,
    OBJECT_PUSH,
    OBJECT_WANTED,
    QUARANTINED,
    RELEASE_OBJECTS,
    RETRACT,
    RETRACTED,
)
from swarm.wire.orders import (
    PAYLOAD_AT,
    Assignment,
    GroupDescription,
    InputRef,
    assignment_untrusted,
    attempts_untrusted,
    forwards_untrusted,
    given_objects_untrusted,
    restore_environments,
    wanted_objects_untrusted,
)


def obey(
    core: ExecCore,
    records: JobRecords,
    brought: Brought,
    leader: NodeId,
    ballot: Ballot,
    kind: int,
    body: Body,
    now: float,
) -> list[Effect]:
    """Carry out an order and return the answers to it.

    Args:
        core: does the work.
        records: know which jobs have ended long ago: nothing of those runs, and the leader is told.
        brought: knows which objects belong to parts that are kept here: those stay.
        leader, ballot: who ordered, and under which ballot; the fence was checked before.
        kind: one of ORDERS of `swarm.wire.messages` but REPORT_WANTED.
        body: of the message.
        now: seconds.

    Raises:
        DecodeError: the body is malformed; nothing was done.
    """
    if kind == ASSIGN:
        assignments = restore_environments(body.take_list())
        core.stores_results = body.has_more() and body.take_bool()
        core.batch_pause_s = body.take_number() if body.has_more() else 0.0
        core.lifecycle.own_jobs = body.take_ids(JOB_ID_SIZE) if body.has_more() else []
        cuts = dict.fromkeys(body.take_ints(), True) if body.has_more() else None
        return _assign(core, records, leader, assignments, cuts, now)
    if kind == OBJECT_GIVE:
        _take_given(core, body.take_list(), now)
        return []
    if kind == OBJECT_FORWARD:
        core.forward(forwards_untrusted(body.take_list()), now)
        return []
    if kind == QUARANTINED:
        core.quarantine = (ballot, body.take_text())
        return []
    if kind == OBJECT_WANTED:
        wanted = wanted_objects_untrusted(body.take_list())
        return _fetch(core, leader, wanted, body.has_more() and body.take_bool(), now)
    if kind in (OBJECT_KEEP, OBJECT_PUSH):
        return _keep_or_push(core, brought.claims, leader, kind == OBJECT_PUSH, body.take_list())
    if kind == BLOCK_REPAIR:
        return [_repair(body)]
    attempts = attempts_untrusted(body.take_list())
    if kind == CANCEL_ATTEMPTS:
        core.cancel(attempts, now)
    elif kind == RELEASE_OBJECTS:
        if body.has_more() and body.take_bool():
            attempts = [name for name in attempts if not brought.claims.has(name)]
        core.release([name for name in attempts if not brought.is_part_of(records, name)], now)
    elif kind == RETRACT:
        return [Message(leader, RETRACTED, [_retract(core, attempts, body, now)])]
    return []


def _retract(core: ExecCore, attempts: list[AttemptKey], flags: Body, now: float) -> list[object]:
    is_begun = flags.has_more() and flags.take_bool()
    may_run_on = flags.has_more() and flags.take_bool()
    if is_begun:
        core.withdraw(attempts, may_run_on, now)
    elif may_run_on:
        core.withdraw_starting(attempts, now)
    return [list(attempt) for attempt in core.retract(attempts, now)]


def _take_given(core: ExecCore, rows: list[object], now: float) -> None:
    for name, output in given_objects_untrusted(rows):
        if output.encoding == ENCODING_GROUP:
            core.groups.add(name[0], name[1], GroupDescription(output.data or b""))
        else:
            core.put_object(name, output, now)


def _repair(body: Body) -> Effect:
    block = blocks_untrusted([body.take_any()])[0]
    starts = body.take_ints()
    if not max(starts, default=0) < block.size <= 2 * BLOCK_BYTES:
        raise DecodeError(f"no block has {block.size} bytes and files at these offsets")
    return RepairBlock(block.name, block.size, starts, [(node, []) for node in body.take_ids(NODE_ID_SIZE)])


def _fetch(
    core: ExecCore, leader: NodeId, wanted: list[tuple[ObjectName, InputRef]], is_ahead: bool, now: float
) -> list[Effect]:
    here = [name for name, ref in wanted if core.fetch_object(name, ref, not is_ahead, now)]
    return [Message(leader, OBJECT_COPIED, [copy_rows(core, here)])] if here else []


def _keep_or_push(
    core: ExecCore, claims: Claims, leader: NodeId, is_push: bool, rows: list[object]
) -> list[Effect]:
    effects: list[Effect] = []
    lost: list[object] = []
    for fields in rows:
        row = Found.copy_untrusted(core.node_id, fields)
        name = (row.job, row.task, row.output)
        output = core.find_object(name)
        if output is not None and output.digest != row.digest and is_block(row.job):
            effects.append(Message(leader, OBJECT_COPIED, [copy_rows(core, [name])]))
        elif output is None or output.digest != row.digest:
            lost.append([*name, row.node])
        elif is_push:
            target = Body(list_of(fields)[4:]).take_id(NODE_ID_SIZE)
            effects.append(PushObject(name, row.digest, target, []))
        else:  # a block without a claim has just arrived, with the right digest
            effects.append(KeepObject(name, row.digest, claims.has(name)))
    if lost:
        effects.append(Message(leader, OBJECT_LOST, [lost]))
    return effects


def _find_payload(core: ExecCore, records: JobRecords, row: list[object]) -> bytes | None:
    """Return the payload that an assignment refers to; if it is not here, give the attempt back."""
    body, place = Body(row), body_of(row[PAYLOAD_AT])
    job, task, attempt = body.take_key()
    record = records.record(job)
    payload = None if record is None else record.payload_of(task, place.take_index(), place.take_bytes())
    if payload is None:
        core.lifecycle.give_back((job, task, attempt))
    return payload


def _assign(
    core: ExecCore,
    records: JobRecords,
    leader: NodeId,
    rows: list[object],
    cuts: dict[int, bool] | None,
    now: float,
) -> list[Effect]:
    wanted: list[Assignment] = []
    follows = False
    ended: dict[JobId, str] = {}
    for position, row in enumerate(rows):
        follows = follows and cuts is not None and position not in cuts
        if not isinstance(row, list):
            raise DecodeError("an assignment is an array")
        if len(row) > PAYLOAD_AT and isinstance(row[PAYLOAD_AT], list):
            payload = _find_payload(core, records, row)
            if payload is None:
                continue
            row = [*row[:PAYLOAD_AT], payload, *row[PAYLOAD_AT + 1 :]]  # noqa: PLW2901
        assignment = assignment_untrusted(row)
        verdict = records.verdict(assignment.job)
        record = records.record(assignment.job)
        if verdict:
            ended[assignment.job] = verdict
        elif record is None or record.scope is None or record.scope.may_run(assignment.task):
            assignment.follows, follows = follows, True
            wanted.append(assignment)
        else:  # the leader has yet to hear of a checkpoint, whose objects a run could overwrite
            core.lifecycle.give_back((assignment.job, assignment.task, assignment.attempt))
    core.assign(wanted, now)
    return [Message(leader, JOB_FORGET, [[records.tombstone(job)]]) for job in ended]
