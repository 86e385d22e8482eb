"""What a failed import leaves in `sys.modules` does not keep values from travelling."""

import sys

import pytest

from swarm.serialization.modules.local_modules import LocalModules


def test_a_namespace_package_may_outlive_the_package_around_it(tmp_path, monkeypatch):
    (tmp_path / "broken/inner").mkdir(parents=True)
    (tmp_path / "broken/__init__.py").write_text("import broken.inner\nraise OSError")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(OSError, match=r"^$"):
        __import__("broken")
    try:
        assert b"broken.inner" not in LocalModules().names()
    finally:
        del sys.modules["broken.inner"]
