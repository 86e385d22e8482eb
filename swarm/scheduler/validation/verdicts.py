"""What people are told about the runs of a task with a quorum."""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NodeId, name_of
from swarm.scheduler.jobs.tally import NO_AGREEMENT, Tally, Vote
from swarm.wire.facts import Completion, Failure
from swarm.wire.messages import ENCODING_PICKLE, ENCODING_RAW, ERROR_RESULT
from swarm.wire.plain_values import scalar_text
from swarm.wire.validation import EQUAL

SHOWN_MAX: Final = 60
"""Characters of one result or error."""


def failure_of(tally: Tally, kind: int, names: dict[NodeId, str]) -> Failure:
    """Return the failure of a task whose next step is TOO_MANY_ERRORS or NO_AGREEMENT.

    Too many errors raise the exception of the last one, as without a quorum.
    """
    answers = who_answered(tally, names)
    if kind == NO_AGREEMENT:
        message = f"no {tally.rules.quorum} results agree, and no run is left (max_runs): {answers}"
        return Failure(ERROR_RESULT, "NoQuorum", message)
    failed = sorted(tally.errors or tally.faults, key=_order)
    last = failed[-1].failure if failed else None
    if last is None:
        return Failure(ERROR_RESULT, "NoQuorum", f"too many invalid results (max_errors): {answers}")
    message = f"{last.message} (too many errors: {answers})"
    return last.with_message(message)


def why_of(tally: Tally, running: list[str], names: dict[NodeId, str]) -> str:
    """Return the line of `swarm job` about a task that is done, or runs on the nodes with these names."""
    answers, winner = who_answered(tally, names), tally.winner
    if winner is not None:
        is_alone = tally.rules.is_adaptive and len(tally.votes) == 1
        return f"not checked, as its node is trusted: {answers}" if is_alone else f"validated: {answers}"
    doing = f"runs on {' and '.join(running)}" if running else "waits for a node"
    return "; ".join([text for text in [f"quorum of {tally.rules.quorum}: {doing}", answers] if text])


def who_answered(tally: Tally, names: dict[NodeId, str]) -> str:
    """Return in one line which nodes gave which result or error; "" before the first."""
    groups: list[list[Vote]] = []
    for vote in tally.votes_on(tally.inputs):
        alike = [group for group in groups if tally.relation(group[0], vote) == EQUAL]
        if alike:
            alike[0].append(vote)
        else:
            groups.append([vote])
    texts: list[str] = []
    for group in groups:
        who = " and ".join(list({name_of(vote.node, names): True for vote in group}))
        remark = " (invalid)" if tally.is_rejected(group[0]) else ""
        texts.append(f"{who} answered {_value_text(group[0])}{remark}")
    for completion in sorted(tally.errors + tally.faults, key=_order):
        failure = completion.failure
        what = "" if failure is None else failure.type_name or failure.message[:SHOWN_MAX]
        texts.append(
            f"{name_of(completion.node, names)} failed with {what or 'an unreadable comparison result'}"
        )
    if tally.complaint:
        texts.append(tally.complaint)
    return "; ".join(list(dict.fromkeys(texts)))


def _value_text(vote: Vote) -> str:
    """Return a result if it is short and plain, else its size and digest: a daemon unpickles nothing."""
    first = vote.outputs[0]
    digest = vote.key.hex()[:8]
    text = ""
    if first.data is not None and first.size <= 4 * SHOWN_MAX:
        if first.encoding == ENCODING_RAW:
            text = repr(first.data)[1:]
        elif first.encoding == ENCODING_PICKLE:
            text = scalar_text(first.data)
    if text and len(text) <= SHOWN_MAX:
        return text if len(vote.outputs) == 1 else f"{text} and more (digest {digest})"
    return f"{sum([output.size for output in vote.outputs])} bytes with digest {digest}"


def _order(completion: Completion) -> tuple[int, NodeId]:
    return (completion.attempt, completion.node)
