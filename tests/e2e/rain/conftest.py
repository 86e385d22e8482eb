"""The clusters that Rain's tests share."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path

import pytest

from tests.rain_clusters import Cluster


@pytest.fixture(scope="module")
def one(tmp_path_factory):
    """A governor with one CPU and some external executors."""
    config = tmp_path_factory.mktemp("rain") / "governor.toml"
    program = f"{sys.executable} {Path(__file__).with_name('cbor_executor.py')}"
    commands = {
        "demo": f"{program} demo",
        "misnamed": f"{program} other",
        "silent": "sh -c 'echo no socket today; exit 3'",
        "absent": "/no/such/program",
    }
    config.write_text(
        "".join([f'[executors.{name}]\ncommand = "{line}"\n' for name, line in commands.items()])
    )
    with contextlib.closing(Cluster()) as cluster:
        yield cluster.start([1], config)


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    """Governors with 1, 1 and 2 CPUs; the first has an external executor."""
    config = tmp_path_factory.mktemp("rain") / "governor.toml"
    program = f"{sys.executable} {Path(__file__).with_name('cbor_executor.py')}"
    config.write_text(f'[executors.demo]\ncommand = "{program} demo"\n')
    with contextlib.closing(Cluster()) as cluster:
        yield cluster.start([1, 1, 2], config)


@pytest.fixture
def machine():
    """A machine on which nothing runs yet."""
    with contextlib.closing(Cluster()) as cluster:
        yield cluster
