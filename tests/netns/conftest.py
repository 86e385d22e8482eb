"""What tests between namespaces are given."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.leaks import without_leaks
from tests.netns.household import Household
from tests.netns.lab import Lab


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Give a network without hosts; in the end its nodes have left nothing, and it is taken apart."""
    with without_leaks(Lab()) as made:
        yield made


@pytest.fixture(scope="session")
def running_household() -> Iterator[Household]:
    """Give the one household of all tests that do not damage it."""
    with Household() as made:
        made.start()
        yield made


@pytest.fixture
def house(running_household: Household) -> Household:
    """Give the shared household, with an empty project folder on its laptop."""
    running_household.clear_work()
    return running_household
