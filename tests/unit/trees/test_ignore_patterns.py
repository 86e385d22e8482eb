"""Unusual patterns mean what they mean to git."""

import pytest

from swarm.trees.ignore_files import IgnoreRules


@pytest.mark.parametrize(
    ("pattern", "ignored", "sent"),
    [
        ("key[[:digit:]]", "key7", "keyd]"),
        ("[![:upper:][:punct:]]x", "ax", "]x"),
        ("[[]draft]", "[draft]", "d"),
        ("*" * 40 + " logs", "old logs", "a long name that has no such end"),
    ],
)
def test_a_pattern(tmp_path, pattern, ignored, sent):
    rules = IgnoreRules(tmp_path, [pattern])
    assert (rules.covers(ignored), rules.covers(sent)) == (True, False)
