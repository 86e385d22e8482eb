"""What the local side of a check observes."""

import pytest

from swarm.pools.acceptance.sample import _program_of


@pytest.mark.parametrize(
    ("command", "name"),
    [
        (["/bin/grep", "-c", "x"], "grep"),
        (["sh", "-c", 'grep x "$0"', "data.txt"], "grep"),
        (["sh", "-c", 'grep x "$0"; exit 3', "data.txt"], "sh"),
    ],
)
def test_a_status_belongs_to_a_program_and_not_to_an_argument_of_its_shell(command, name):
    assert _program_of(command) == name
