"""Sizes mean the same wherever people write them: what nodes offer, what tasks ask for."""

from __future__ import annotations

import pytest

from swarm.client.specs.options import size_bytes
from swarm.core.sizes import size_of
from swarm.daemon.config.config_file import parse_size


@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("4096", 4096),
        ("2G", 2 * 10**9),
        ("2 GB", 2 * 10**9),
        ("2Gi", 2 * 2**30),
        ("2 GiB", 2 * 2**30),
        ("100 MiB", 104_857_600),
        ("1.5m", 1_500_000),
        ("10 kib", 10_240),
        ("1T", 10**12),
        ("12B", 12),
    ],
)
def test_one_meaning(text: str, size: int) -> None:
    assert size_of(text) == size
    assert parse_size(text, "--memory") == size_bytes(text) == size


@pytest.mark.parametrize("text", ["", "B", "G", "1X", "1MM", "1I", "-1", "1e3", "nan", "1.2.3", "1 2", "٣"])
def test_what_is_no_size(text: str) -> None:
    assert size_of(text) == -1.0
