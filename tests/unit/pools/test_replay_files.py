"""When the files of a recorded batch still count in another attempt."""

import os

import pytest

from swarm.pools.calls import Conflict
from swarm.pools.replay.files import _confirm, _content
from swarm.workspace.observations import version_at


def test_a_new_time_matters_for_a_file_that_was_only_tested(tmp_path):
    (path := tmp_path / "target").write_text("built")
    read, tested = [_content(path, version_at(path), is_read) for is_read in (True, False)]
    assert _confirm(tmp_path, "target", tested) == version_at(path)
    os.utime(path, (1, 1))
    assert _confirm(tmp_path, "target", read) == version_at(path)
    with pytest.raises(Conflict):
        _confirm(tmp_path, "target", tested)


def test_other_content_of_the_same_size_matters_for_a_file_that_was_read(tmp_path):
    (path := tmp_path / "settings").write_text("rate=1")
    read = _content(path, version_at(path), True)
    path.write_text("rate=2")
    os.utime(path, (1, 1))  # the clock of the files may not have advanced
    with pytest.raises(Conflict):
        _confirm(tmp_path, "settings", read)
