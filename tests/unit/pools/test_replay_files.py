"""When the files of a recorded batch still count in another attempt."""

import os

import pytest

from swarm.pools.calls import Conflict
from swarm.pools.replay.files import _confirm, _content
from swarm.wire.facts import digest_of
from swarm.workspace.observations import version_at


@pytest.mark.parametrize("is_read", [True, False])
def test_a_new_time_matters(tmp_path, is_read):
    (path := tmp_path / "target").write_text("built")
    content = _content(path, version_at(path), is_read)
    assert _confirm(tmp_path, "target", content) == version_at(path)
    os.utime(path, (1, 1))
    with pytest.raises(Conflict):
        _confirm(tmp_path, "target", content)


def test_a_record_of_0_7_has_no_time_for_a_file_that_was_read(tmp_path):
    (path := tmp_path / "target").write_text("built")
    assert _confirm(tmp_path, "target", (0o600, 5, digest_of(b"built"), 0)) == version_at(path)


def test_other_content_of_the_same_size_matters_for_a_file_that_was_read(tmp_path):
    (path := tmp_path / "settings").write_text("rate=1")
    read = (0o600, 6, digest_of(b"rate=1"), 0)
    path.write_text("rate=2")
    with pytest.raises(Conflict):
        _confirm(tmp_path, "settings", read)
