"""The fake nodes of these tests cannot be asked about packages."""

import pytest

from swarm.client.inference.following import INFER_VARIABLE


@pytest.fixture(autouse=True)
def without_packages(monkeypatch):
    monkeypatch.setenv(INFER_VARIABLE, "0")
