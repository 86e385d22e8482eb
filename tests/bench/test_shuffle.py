"""A shuffle in small pieces costs little more than one in large pieces, and stays off the leader."""

import pytest

from tests.bench.shuffle import STYLES, run

pytestmark = pytest.mark.bench


def test_128_mib_in_small_pieces(capsys):
    figures = run([8, 128], 128, 3)
    with capsys.disabled():
        print("", *[f"{style} {size} x {size}: {row}" for (style, size), row in figures.items()], sep="\n")
    for style in STYLES:
        assert figures[style, 128]["seconds"] <= 2 * figures[style, 8]["seconds"]
        assert figures[style, 128]["all_mb"] <= 100
        assert figures[style, 128]["leader_mb"] <= 30
