"""Durations as people write them."""

import pytest

from swarm.core.durations import duration_s
from swarm.core.errors import ConfigError

SPELLINGS = {
    0: [0, "0", "0s"],
    0.25: [0.25, ".25", "250ms", "250 milliseconds"],
    90: [90, "90", " 90 ", "9e1", "90s", "90 SECS", "1.5m", "1m30s", "0:01:30"],
    5400: ["1h30m", "1h 30min", "1 hour, 30 minutes", "1.5 h", "1.5\xa0hrs", "1:30:00"],
    604_800: ["7d", "7 days", "1 week", "7-00:00:00"],
}
WRONG = ["", "soon", "-1", "-1s", "nan", "inf", "1:30", "1h30", "1,5h", "1m1m", "2 months", "9" * 400]


@pytest.mark.parametrize("seconds", SPELLINGS)
def test_spellings_of_one_duration(seconds):
    assert {duration_s(value, "x") for value in SPELLINGS[seconds]} == {seconds}


@pytest.mark.parametrize("value", [*WRONG, True, None, [1]], ids=lambda value: str(value)[:10])
def test_anything_else_is_refused_with_examples(value):
    with pytest.raises(ConfigError, match=r"^keep is a duration such as 90s, .{,140}$"):
        duration_s(value, "keep")
