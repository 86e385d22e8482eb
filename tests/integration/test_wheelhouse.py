"""Completing the wheels for other platforms, with the real pip."""

import importlib.metadata
import os
import re

import pytest

from swarm.cli.node.provisioning import wheels_for
from swarm.provision.wheel_choice import choose, describe
from swarm.provision.wheelhouse import PYTHONS, complete, debian_platform, laptop_platforms, missing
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


def test_the_line_knows_every_supported_python():
    classifiers = " ".join(importlib.metadata.metadata("swarm-mesh").get_all("Classifier"))
    assert tuple(re.findall(r"Python :: (3\.\d+)", classifiers)) == PYTHONS


def test_laptops_get_the_wheels_of_their_own_python_and_markers(tmp_path, monkeypatch):
    index, cache = tmp_path / "index", tmp_path / "cache"
    monkeypatch.setenv("PIP_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(index))
    for python, system in (("cp312", "manylinux_2_28_x86_64"), ("cp314", "macosx_11_0_x86_64")):
        make_wheel(index, "cffi", tag=f"{python}-{python}-{system}")
        for version in ("48", "49"):
            make_wheel(index, "cryptography", version, f"cp311-abi3-{system}", needs=["cffi"])
    make_wheel(index, "cffi", tag="cp315-cp315-macosx_11_0_x86_64")
    needs = ["msgpack", "cryptography>=42", "cryptography<49; sys_platform == 'darwin'"]
    paths = [make_wheel(tmp_path, name, "50") for name in ("pip", "msgpack")]  # the index has no faster one
    wheels = {describe(path): path for path in (*paths, make_wheel(tmp_path, "swarm_mesh", needs=needs))}
    names = ("3.12-linux-x86_64", "3.14-darwin-x86_64", "3.15-darwin-x86_64")
    laptops = [one for one in laptop_platforms() if str(one) in names]
    complete(wheels, laptops, cache, download=True)
    chosen = [{wheel.name: wheel.version for wheel in choose(wheels, one)} for one in laptops]
    assert [versions["cryptography"] for versions in chosen] == ["49", "48", "48"]
