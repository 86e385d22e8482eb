"""The quick way to resolve the paths of traced calls."""

import os
import sys

import pytest

from swarm.workspace.paths import real_path


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_the_kernel_resolves_a_path_as_python_does(tmp_path):
    (tmp_path / "folder").mkdir()
    (tmp_path / "file").touch()
    for name, goal in {"inward": "folder", "dangling": "/missing/file", "loop": "loop"}.items():
        (tmp_path / name).symlink_to(goal)
    names = ["folder", "file", "inward", "dangling", "loop", "new", "..", ".", ""]
    pipe = os.pipe()
    paths = [f"/proc/self/root{tmp_path}/{first}/{second}" for first in names for second in names]
    paths += [f"/proc/self/root{tmp_path}/{name}" for name in names]
    paths += ["/proc/self/root/missing", f"/proc/self/fd/{pipe[0]}", "/proc/0/cwd/file", f"{tmp_path}/inward"]
    assert list(map(real_path, paths)) == list(map(os.path.realpath, paths))
    for descriptor in pipe:
        os.close(descriptor)
