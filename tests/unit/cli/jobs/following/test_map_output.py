"""What several runs of one task print is shown once."""

import pytest

from swarm.cli.jobs.following.map_output import MapOutput

FOLDER = b"/scratch/abcdefghijklmnop.3.%d"


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ([b"a\nb\n"], [b"a", b"\nb\n"], b""),
        ([b"a\nbad\n"], [b"a\nb", b"est\n", b"a\n"], b"best\na\n"),
        ([b"a\n"], [b"a\n", b"a\n"], b"a\n"),
        ([FOLDER % 1 + b"/x\n"], [FOLDER % 22 + b"/x\n"], b""),
        ([], [b"a\n"], b"a\n"),
    ],
)
def test_a_later_attempt_is_shown_from_its_first_new_line(first, second, expected):
    shown = {1: [], 2: []}
    output = MapOutput(None, lambda _task, attempt, _stream, data: shown[attempt].append(data))
    for attempt, pieces in ((1, first), (2, second)):
        for piece in pieces:
            output.take(0, attempt, 2, piece)
    assert (shown[1], b"".join(shown[2])) == (first, expected)
