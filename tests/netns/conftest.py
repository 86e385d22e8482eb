"""What tests between namespaces are given."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.leaks import without_leaks
from tests.netns.lab import Lab


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Give a network without hosts; in the end its nodes have left nothing, and it is taken apart."""
    with without_leaks(Lab()) as made:
        yield made
