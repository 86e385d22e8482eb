"""The life cycle of a task with a quorum, as a table. Every case is decided for all orders of its facts."""

from __future__ import annotations

from itertools import permutations

import pytest

from swarm.scheduler.jobs import tally as steps
from swarm.scheduler.jobs.tally import Tally
from swarm.wire.facts import Completion, Failure, Output, digest_of
from swarm.wire.messages import ENCODING_PICKLE, ENCODING_RAW, ERROR_EXECUTOR_DIED, ERROR_NODE, ERROR_TASK
from swarm.wire.validation import DIFFERENT, EQUAL, UNDECIDED, Validation, key_of, verdict_output

FAULTS_MAX = 3
TWO, THREE = Validation(2, 2, 1), Validation(3, 3, 2)
SPARE = Validation(2, 3, 1)
ADAPTIVE = Validation(2, 1, 1, is_adaptive=True)
COMPARED = Validation(2, 2, 1, comparer=b"f")
CHECKED = Validation(2, 2, 1, comparer=b"f", has_check=True)

# Facts: `1a` node 1 answered the bytes a; `1p` to `1r` pickles; `1L` and `1M` large bytes; a suffix `+` from
# a trusted node, `*` accepted by a leader, `-` lost, `'` from other inputs. `1!` an error, `1#` a crash, `1?`
# the node's fault. `p=q`, `p/q` and `p~q`: a comparison found them equal or different, or raised.
CASES = [
    (TWO, "", "run 2"),
    (SPARE, "", "run 3"),
    (Validation(1, 1, 0), "1a", "accept 1a"),
    (TWO, "1a", "run 1"),
    (SPARE, "1a", "run 2"),
    (TWO, "1a 2a", "accept 1a"),
    (SPARE, "1a 2a", "accept 1a"),
    (TWO, "1a 1a", "run 1"),
    (TWO, "1a 2b", "run 1"),
    (TWO, "1a 2b 3b", "accept 2b"),
    (SPARE, "1a 2a 3b", "accept 1a"),
    (TWO, "1a 2b 3c", "no agreement"),
    (Validation(2, 2, 1, 5), "1a 2b 3c", "run 1"),
    (Validation(2, 2, 1, 2), "1a 2b", "no agreement"),
    (Validation(2, 2, 1, 3), "1a 2b 3!", "no agreement"),
    (Validation(2, 2, 5, 3), "1! 2!", "run 1"),
    (THREE, "1a 2a", "run 1"),
    (THREE, "1a 2a 3b", "run 1"),
    (THREE, "1a 2b 3c", "run 2"),
    (THREE, "1a 2a 3b 4a", "accept 1a"),
    (THREE, "1a 2a 3b 4b 5c", "no agreement"),
    (Validation(2, 5, 1), "1a 2a 3b 4b 5b", "accept 3b"),
    (TWO, "1!", "run 2"),
    (TWO, "1! 2a", "run 1"),
    (TWO, "1! 2!", "too many errors"),
    (TWO, "1! 2#", "too many errors"),
    (TWO, "1! 2! 3a 4a", "accept 3a"),
    (Validation(2, 2, 0), "1a 2!", "too many errors"),
    (Validation(2, 2, 0), "1? 2?", "run 2"),
    (TWO, "1? 2? 3?", "too many errors"),
    (TWO, "1a' 2a", "run 1"),
    (TWO, "1a' 2a'", "run 2"),
    (TWO, "1p 2p", "accept 1p"),
    (TWO, "1p 2q", "compare 1p 2q"),
    (TWO, "1p 2q p=q", "accept 1p"),
    (TWO, "1p 2q p/q", "run 1"),
    (TWO, "1p 2q p~q", "run 1"),
    (TWO, "1p 2q p=q p/q", "run 1"),
    (TWO, "1p 2q 3r p/q", "compare 1p 3r"),
    (SPARE, "1p 2p 3q", "compare 1p 3q"),
    (SPARE, "1p 2p 3q p/q", "accept 1p"),
    (THREE, "1p 2q 3r p=q q=r p/r", "accept 2q"),
    (TWO, "1p 2q 3! 4!", "too many errors"),
    (COMPARED, "1a 2b", "compare 1a 2b"),
    (COMPARED, "1a 2a", "accept 1a"),
    (COMPARED, "1a 2b* a=b", "accept 2b"),
    (CHECKED, "1a 2a", "compare 1a 1a"),
    (CHECKED, "1a 2a a=a", "accept 1a"),
    (CHECKED, "1a a/a", "run 2"),
    (CHECKED, "1a 2a a/a", "too many errors"),
    (ADAPTIVE, "", "run 1"),
    (ADAPTIVE, "1a", "run 1"),
    (ADAPTIVE, "1a+", "accept 1a"),
    (ADAPTIVE, "1a*", "accept 1a"),
    (ADAPTIVE, "1a+ 2b", "run 1"),
    (ADAPTIVE, "1a 2b*", "accept 2b"),
    (TWO, "1L*- 2L-", "run 1"),
    (TWO, "1L*- 2L- 3L", "accept 3L"),
    (TWO, "1L*- 2L- 3M", "run 1"),
    (TWO, "1L- 1L", "run 1"),
]


def outputs_of(letter):
    content = letter.encode()
    encoding = ENCODING_PICKLE if letter in "pqr" else ENCODING_RAW
    return [Output(digest_of(content), 1, encoding, None if letter.isupper() else content)]


def add(tally, attempt, fact):
    if fact[0].isalpha():
        verdict = {"=": EQUAL, "/": DIFFERENT, "~": UNDECIDED}[fact[1]]
        told = verdict_output(key_of(outputs_of(fact[0])), key_of(outputs_of(fact[2])), verdict, "")
        tally.add(Completion(0, attempt, b"9" * 16, b"", 0.1, [told], None))
        return
    node = fact[0].encode() * 16
    if fact[1] in "!#?":
        kind = {"!": ERROR_TASK, "#": ERROR_EXECUTOR_DIED, "?": ERROR_NODE}[fact[1]]
        tally.add(Completion(0, attempt, node, b"", 0.1, None, Failure(kind, "", "it broke", "", b"")))
        return
    inputs = b"other" if "'" in fact else b""
    vote = tally.add(Completion(0, attempt, node, inputs, 0.1, outputs_of(fact[1]), None))
    vote.is_trusted, vote.is_lost = "+" in fact, "-" in fact
    if "*" in fact:
        tally.add_choice(attempt, node)


def text_of(step, facts):
    if step.kind == steps.RUN:
        return f"run {step.runs}"
    names = {
        steps.COMPARE: "compare",
        steps.ACCEPT: "accept",
        steps.TOO_MANY_ERRORS: "too many errors",
        steps.NO_AGREEMENT: "no agreement",
    }
    return " ".join([names[step.kind], *[facts[vote.completion.attempt - 1][:2] for vote in step.votes]])


@pytest.mark.parametrize(
    ("rules", "facts", "expected"), CASES, ids=[f"{one[1]} -> {one[2]}" for one in CASES]
)
def test_the_next_step_follows_from_the_facts_in_any_order(rules, facts, expected):
    for order in permutations(enumerate(facts.split(), 1)):
        tally = Tally(rules)
        for attempt, fact in order:
            tally.next_step(b"", FAULTS_MAX)
            add(tally, attempt, fact)
        assert text_of(tally.next_step(b"", FAULTS_MAX), facts.split()) == expected, order
