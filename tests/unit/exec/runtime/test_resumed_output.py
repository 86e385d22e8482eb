"""Wherever a program is interrupted, its output is that of an undisturbed run, or in doubt."""

from __future__ import annotations

import itertools
import json
import os
import random
import re

import pytest

from swarm.exec.runtime.unfinished.state_writes import StateWrites
from swarm.exec.runtime.unfinished.stdout_file import StdoutFile

STEPS = 7
SAVE = None
WORDS = ["ant", "bee", "cow", "dog", "elk", "fox", "gnu"]


def attempt(folder, program, how, checkpoint=(0, b"", "{}"), stop=None):
    """Return the checkpoint after so many events, or the output and the doubt in the end."""
    state, printed, note = checkpoint
    header, step_of = program
    events = [*header, *[(n + 1 if one is SAVE else one) for n in range(state, STEPS) for one in step_of(n)]]
    stdout, (reader, writer), dice = StdoutFile(folder, folder), os.pipe(), random.Random(state)
    with stdout.kept(print), os.fdopen(reader, "rb") as stdout.pipe, os.fdopen(writer, "wb"):
        stdout.restore([printed])
        writes = StateWrites(stdout, lambda: state, json.loads(note))
        writes.begin()
        own, edit_count = b"", len(stdout.edits)
        for event in [*events, "end\n"][:stop]:
            if isinstance(event, str):
                writes.take(data := event.replace("@", f"@{dice.random():.5f}").encode())
                own += data
            else:
                writes.on_write() if how == "announced" else None
                state = event
            if isinstance(event, str) or how == "polled":
                writes.look()
        writes.look()
        if stop is not None:
            return state, stdout.between(0, stdout.size), json.dumps(writes.note())
        doubt = writes.finish()
        for offset, dropped_end, dropped_header in stdout.edits[edit_count:]:
            assert stdout.between(0, offset) + dropped_end.encode("latin-1") == printed
            assert dropped_header.encode("latin-1") + stdout.between(offset, stdout.size) == own
        return re.sub(rb"@[0-9.]+", b"", stdout.between(0, stdout.size)), doubt


def outcomes(folder, program, how, first=1):
    """Yield whether the output is right and whether it is in doubt, for a checkpoint after each event."""
    right, doubt = attempt(folder, program, how)
    assert not doubt
    for stop in itertools.count():
        checkpoint = attempt(folder, program, how, stop=stop)
        if checkpoint[0] >= first:
            output, doubt = attempt(folder, program, how, checkpoint)
            yield output == right, bool(doubt)
        if checkpoint[1].endswith(b"end\n"):
            return


BEFORE_THE_STATE = {
    "silent": ([], lambda n: [SAVE]),
    "rows": ([], lambda n: [f"{n}\n", SAVE]),
    "header": (["a,b\n", "---\n"], lambda n: [f"{n},{n * n}\n", SAVE]),
    "progress": ([], lambda n: [f"begin {n}\n", *[f"part {n} {k}\n" for k in range(n % 3)], SAVE]),
    "words": ([], lambda n: [f"{WORDS[n]}\n", SAVE]),
    "seldom": ([], lambda n: [*[f"found {n}\n"] * (n in (2, 3, 5)), SAVE]),
    "all but one": ([], lambda n: [*[f"better {n}\n"] * (n != 4), SAVE]),
}
NEED_THE_ORDER = {
    "times": ([], lambda n: [f"@ begin {n}\n", f"loss {n} @\n", SAVE]),
    "equal": ([], lambda n: ["row\n", SAVE]),
    "ruled": ([], lambda n: ["---\n", f"{n}\n", SAVE]),
    "dots": ([], lambda n: [".", SAVE]),
    "one line": ([], lambda n: [f"{n} ", SAVE]),
    "few values": (["a\n"], lambda n: [f"{n in (2, 3, 6)}\n" if n else "none\n", SAVE]),
    "halves": ([], lambda n: [f"step {n}: ", "done\n", SAVE]),
}
AFTER_THE_STATE = {
    "rows": ([], lambda n: [SAVE, f"{n}\n"]),
    "words": (["names\n"], lambda n: [SAVE, f"{WORDS[n]}\n"]),
    "both": (["a,b\n"], lambda n: [f"begin {n}\n", SAVE, "saved\n", f"score {n} @\n"]),
    "alike": ([], lambda n: [f"{n} 1\n", SAVE, f"{n} 2\n"]),
}


@pytest.mark.parametrize("how", ["announced", "polled", "seen late"])
@pytest.mark.parametrize("name", BEFORE_THE_STATE)
def test_lines_before_the_state_stand_once(tmp_path, name, how):
    assert set(outcomes(tmp_path, BEFORE_THE_STATE[name], how)) == {(True, False)}


@pytest.mark.parametrize("how", ["announced", "polled"])
@pytest.mark.parametrize("name", NEED_THE_ORDER)
def test_equal_and_varying_lines_stand_once_when_a_step_is_known(tmp_path, name, how):
    assert set(outcomes(tmp_path, NEED_THE_ORDER[name], how, first=2)) == {(True, False)}
    assert all(is_right != has_doubt for is_right, has_doubt in outcomes(tmp_path, NEED_THE_ORDER[name], how))


@pytest.mark.parametrize("how", ["announced", "polled"])
@pytest.mark.parametrize("name", AFTER_THE_STATE)
def test_a_skipped_line_is_the_only_cause_of_doubt(tmp_path, name, how):
    assert set(outcomes(tmp_path, AFTER_THE_STATE[name], how)) == {(True, False), (False, True)}


def test_a_doubt_outlasts_a_second_checkpoint(tmp_path):
    program = AFTER_THE_STATE["rows"]
    first = attempt(tmp_path, program, "announced", stop=3)
    output, doubt = attempt(tmp_path, program, "announced", attempt(tmp_path, program, "announced", first, 4))
    assert (output, bool(doubt)) == (b"0\n2\n3\n4\n5\n6\nend\n", True)
