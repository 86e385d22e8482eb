"""Completing the wheels for other platforms, with the real pip."""

import os

import pytest

from swarm.cli.node.provisioning import wheels_for
from swarm.provision.wheel_choice import describe
from swarm.provision.wheelhouse import complete, debian_platform, missing
from tests.wheels import make_wheel

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("offline", [False, True])
def test_a_failed_download_is_reported(tmp_path, monkeypatch, capsys, offline):
    monkeypatch.setenv("PIP_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.delenv("PIP_FIND_LINKS", raising=False)
    assert wheels_for([debian_platform("3.13", "aarch64")], [], offline, tmp_path / "home", tmp_path)
    assert ("could not be downloaded" in capsys.readouterr().err) != offline


def test_one_missing_wheel_hides_no_other(tmp_path, monkeypatch):
    monkeypatch.setenv("PIP_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(make_wheel(tmp_path / "index", "present").parent))
    paths = [make_wheel(tmp_path, name, "50") for name in ("pip", "cryptography", "cffi")]
    paths += [make_wheel(tmp_path, "swarm_mesh", needs=["absent", "middle", "other; extra == 'more'"])]
    paths += [make_wheel(tmp_path, "middle", needs=["present"])]
    wheels, platform = {describe(path): path for path in paths}, debian_platform("3.13", "aarch64")
    assert missing(wheels, platform) == ["absent", "present"]
    assert not complete(wheels, [platform], tmp_path / "cache", download=True)
    assert missing(wheels, platform) == ["absent"]
