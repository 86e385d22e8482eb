"""What the tests of the adapters are given."""

from __future__ import annotations

import pytest

import swarm


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=2, cores=1) as mesh:
        yield mesh


def pytest_configure(config):
    for marker in ("thread_unsafe", "no_cover"):
        config.addinivalue_line("markers", f"{marker}: used by joblib's own tests; no effect here")
