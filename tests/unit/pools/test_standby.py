"""The spare processes of a pool, on systems that list their descriptors elsewhere or not at all."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import sys

import pytest

from swarm.pools.calls import NeedsClient
from swarm.pools.snapshot.standby import Standby, stand_by


def work_without(missing, *initargs):
    listdir = os.listdir
    os.listdir = lambda path: listdir(f"{path}/absent" if path in missing else path)
    stand_by(*initargs)


@contextlib.contextmanager
def standby_without(*missing):
    context = multiprocessing.get_context("fork")
    with contextlib.closing(Standby(context, None, (), False)) as standby:
        (worker := context.Process(target=work_without, args=(missing, *standby.initargs))).start()
        worker.join()
        yield standby


@pytest.mark.skipif(sys.platform != "linux", reason="it needs /proc")
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_spare_answers_or_the_pool_is_told_why_there_is_none():
    with standby_without("/dev/fd") as standby:
        assert standby.call(repr) == "None"
    with standby_without("/dev/fd", "/proc/self/fd") as standby, pytest.raises(NeedsClient, match="/fd"):
        standby.call(repr)
