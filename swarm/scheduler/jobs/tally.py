"""The facts about the runs of one task with a quorum, and what follows from them.

This is BOINC's transitioner and validator for one work unit (Anderson, "BOINC: a platform for volunteer
computing", 2020). :meth:`Tally.next_step` is a function of the set of facts, whatever their order:

1. A result that a leader has recorded as accepted stays accepted.
2. A result is accepted when `quorum` different nodes agree with it, after it was compared with the others.
3. More than `errors_max` errors fail the task. What is the node's fault is no error, and has its own bound.
4. Results whose relation is unknown are compared. Equal bytes agree without that.
5. When no run is left, the task fails. Else as many runs are wanted as may still make a quorum.

Only results of the same inputs are counted together. A large result that is lost can neither win nor be
compared; it still supports what it is known to agree with, and its node may run the task again.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import NodeId
from swarm.wire.facts import Completion, Output
from swarm.wire.messages import ENCODING_RAW, ENCODING_VERDICT, ERROR_NODE
from swarm.wire.validation import DIFFERENT, EQUAL, Validation, key_of, verdict_untrusted

RUN: Final = 0
COMPARE: Final = 1
ACCEPT: Final = 2
TOO_MANY_ERRORS: Final = 3
NO_AGREEMENT: Final = 4

UNKNOWN: Final = -1
"""The relation of two results that have not been compared."""


@final
class Vote:
    """The result of one run.

    Attributes:
        key: stands for its bytes.
        is_large: whether some of it is only in the store of its node.
        is_lost: whether that is known to be gone.
        is_trusted: whether it may count alone, where the quorum is adaptive.
        is_scored: whether it is in the record of its node.
        instance: of its node when that reported it, None for an old fact.
    """

    def __init__(self, completion: Completion, outputs: list[Output]) -> None:
        self.completion: Final = completion
        self.outputs: Final = outputs
        self.node: Final = completion.node
        self.key: Final = key_of(outputs)
        self.is_large: Final = any([output.data is None for output in outputs])
        self.is_raw: Final = all([output.encoding == ENCODING_RAW for output in outputs])
        self.is_lost, self.is_trusted, self.is_scored = False, False, False
        self.instance: object = None


@final
class Step:
    """What is to be done for a task.

    Attributes:
        kind: RUN, COMPARE, ACCEPT, TOO_MANY_ERRORS or NO_AGREEMENT.
        votes: the one to accept, or the two to compare.
        runs: how many should be under way.
    """

    def __init__(self, kind: int, votes: list[Vote], runs: int = 0) -> None:
        self.kind: Final = kind
        self.votes: Final = votes
        self.runs: Final = runs


@final
class Tally:
    """Results, errors and comparisons of one task.

    Attributes:
        errors, faults: attempts that failed by themselves, and because of their nodes.
        complaint: what the last comparison said that raised an exception or rejected a result.
        winner: the accepted result, while the task is done.
        comparisons: the attempts that this leader gave out as comparisons -> who holds their large inputs.
        step: the last answer of `next_step`, for the inputs `inputs`; None when a fact has come since.
    """

    def __init__(self, rules: Validation) -> None:
        self.rules: Final = rules
        self.votes: Final[list[Vote]] = []
        self.errors: Final[list[Completion]] = []
        self.faults: Final[list[Completion]] = []
        self.complaint = ""
        self.winner: Vote | None = None
        self.comparisons: Final[dict[int, list[NodeId]]] = {}
        self.step: Step | None = None
        self.inputs = b""
        self._verdicts: Final[dict[bytes, int]] = {}
        self._chosen: Final[dict[tuple[int, NodeId], bool]] = {}

    def add(self, completion: Completion) -> Vote | None:
        """Take the end of a run or a comparison; return the vote if it is a result that is new."""
        self.step = None
        outputs, failure = completion.outputs, completion.failure
        if outputs is None:
            is_fault = failure is not None and (failure.kind == ERROR_NODE or failure.is_unmet_need())
            (self.faults if is_fault else self.errors).append(completion)
            return None
        if outputs and outputs[0].encoding == ENCODING_VERDICT:
            self._add_verdict(completion, outputs[0].data or b"")
            return None
        vote = Vote(completion, outputs)
        self.votes.append(vote)
        return vote

    def _add_verdict(self, completion: Completion, data: bytes) -> None:
        try:
            left, right, verdict, message = verdict_untrusted(data)
        except DecodeError:
            self.faults.append(completion)
            return
        pair = _pair(left, right)
        self._verdicts[pair] = min(verdict, self._verdicts.get(pair, EQUAL))
        self.complaint = message or self.complaint

    def add_choice(self, attempt: int, node: NodeId) -> None:
        """Take that a leader has accepted the result of an attempt on a node."""
        self._chosen[(attempt, node)] = True
        self.step = None

    def lose(self, node: NodeId | None) -> None:
        """Take that the large results on a node, or on all, are gone."""
        self.lose_votes([one for one in self.votes if one.is_large and (node is None or one.node == node)])

    def lose_votes(self, votes: list[Vote]) -> None:
        """Take that these large results are gone."""
        for vote in votes:
            vote.is_lost = True
        self.step = None

    def is_chosen(self, vote: Vote) -> bool:
        """Return whether a leader has accepted this result."""
        return (vote.completion.attempt, vote.node) in self._chosen

    def is_rejected(self, vote: Vote) -> bool:
        """Return whether a result has failed its check."""
        return self._verdicts.get(_pair(vote.key, vote.key), EQUAL) != EQUAL

    def relation(self, one: Vote, other: Vote) -> int:
        """Return EQUAL, DIFFERENT, UNDECIDED or UNKNOWN."""
        if self.is_rejected(one) or self.is_rejected(other):
            return DIFFERENT
        if one.key == other.key:
            return EQUAL
        if one.is_raw and other.is_raw and not self.rules.comparer:
            return DIFFERENT
        return self._verdicts.get(_pair(one.key, other.key), UNKNOWN)

    def votes_on(self, inputs: bytes) -> list[Vote]:
        """Return the results that were computed from these inputs, by attempt."""
        return sorted([vote for vote in self.votes if vote.completion.inputs_digest == inputs], key=_order)

    def support(self, vote: Vote, votes: list[Vote]) -> int:
        """Return how many different nodes agree with a result, its own included."""
        return len({other.node: True for other in votes if self.relation(vote, other) == EQUAL})

    def next_step(self, inputs: bytes, faults_max: int) -> Step:
        """Return what is to be done; see the module's text.

        Args:
            inputs: the digest of the task's accepted inputs.
            faults_max: so many faults of nodes fail the task.
        """
        step = self.step
        if step is None or inputs != self.inputs:
            step = self._decide(inputs, faults_max)
            self.step, self.inputs = step, inputs
        return step

    def _decide(self, inputs: bytes, faults_max: int) -> Step:
        for vote in self.votes:  # of several choices the one comes first that others have built on
            if self.is_chosen(vote) and not vote.is_lost and vote.completion.inputs_digest == inputs:
                return Step(ACCEPT, [vote])
        rules, votes = self.rules, self.votes_on(inputs)
        usable = [vote for vote in votes if not vote.is_lost and not self.is_rejected(vote)]
        errors = len(self.errors) + len([vote for vote in votes if self.is_rejected(vote)])
        is_spent = errors > rules.errors_max or len(self.faults) >= faults_max
        for vote in usable if rules.has_check else []:
            if _pair(vote.key, vote.key) not in self._verdicts:
                return Step(TOO_MANY_ERRORS, []) if is_spent else Step(COMPARE, [vote, vote])
        supports = [self.support(vote, votes) for vote in usable]
        most = max(supports) if supports else 0
        if most >= rules.quorum or (most > 0 and len(votes) == 1 and votes[0].is_trusted):
            best = usable[supports.index(most)]
            pair = [] if is_spent else self._uncompared([best], usable)
            return Step(COMPARE, pair) if pair else Step(ACCEPT, [best])
        if is_spent:
            return Step(TOO_MANY_ERRORS, [])
        pair = self._uncompared(usable, usable)
        if pair:
            return Step(COMPARE, pair)
        answers = len({vote.node: True for vote in usable})
        left = rules.runs_max - errors if rules.runs_max else max(2 * rules.quorum - 1, rules.copies)
        if answers >= left:
            return Step(NO_AGREEMENT, [])
        if usable:
            runs = max(rules.quorum - most, rules.copies - answers)
        else:  # one run may bring back what a quorum has agreed on
            runs = 1 if any([vote.is_lost for vote in votes]) else rules.copies
        return Step(RUN, [], min(runs, left - answers))

    def _uncompared(self, firsts: list[Vote], seconds: list[Vote]) -> list[Vote]:
        for one in firsts:
            for other in seconds:
                if self.relation(one, other) == UNKNOWN:
                    return [one, other]
        return []


def _pair(one: bytes, other: bytes) -> bytes:
    return one + other if one < other else other + one


def _order(vote: Vote) -> tuple[int, NodeId]:
    return (vote.completion.attempt, vote.node)
