"""The scrubber finds damage that nobody has asked about, and deletes nothing."""

import errno
import os
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from swarm.core.ids import object_path
from swarm.daemon.storage.disk_faults import DiskFaults
from swarm.daemon.storage.kept_objects import KeptObjects
from swarm.daemon.storage.scrubber import Scrubber
from swarm.wire.facts import Output, digest_of
from swarm.wire.files import BLOCKS_PREFIX

NAME = (BLOCKS_PREFIX + b"x", 1, 2)


@pytest.mark.parametrize("fault", ["flipped bit", "bad sector"])
def test_damage_is_found_in_the_background_and_remembered(tmp_path, monkeypatch, fault):
    right = bytes(20_000)
    seen = b"\1" + right[1:] if fault == "flipped bit" else bytes(4096) + b"?" * 4096 + right[8192:]
    (tmp_path / object_path(NAME)).write_bytes(seen if fault == "flipped bit" else right)
    rows, pread = [], os.pread

    def read(descriptor, size, start):
        if fault == "bad sector" and start <= 5000 < start + size:
            raise OSError(errno.EIO, "bad sector")
        return pread(descriptor, size, start)

    monkeypatch.setattr(os, "pread", read)
    driver = Mock(persist=lambda row: rows.append((row.table, row.key, row.value)))
    kept, known = KeptObjects(tmp_path, driver.persist), {NAME: Output(digest_of(right), len(right), 0, None)}

    async def main():
        with trio.CancelScope() as scope:
            driver.on_object_damaged.side_effect = lambda *_: scope.cancel()
            await Scrubber(tmp_path, kept, known.get, driver, DiskFaults([], driver, False), Mock()).run()

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    driver.on_object_damaged.assert_called_once_with(NAME, digest_of(seen), len(right))
    assert KeptObjects(tmp_path, Mock()).restore(rows, bool) == [(NAME, digest_of(seen), len(right), 0)]
    DiskFaults(rows, driver, True).tell()
    driver.update_facts.assert_called_with({"disk_faults": 2})
