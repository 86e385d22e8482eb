"""What a phone is given by default, so that Android does not kill its processes."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from swarm.daemon.config.config_file import load_settings
from swarm.daemon.sensors import host
from swarm.exec.isolation.android import CHILD_COUNT_MAX, CORES_DEFAULT, is_android
from swarm.home.options import DaemonOptions


def cores(folder: Path, options: DaemonOptions) -> float:
    return load_settings(options, {}, folder / "swarm.toml", folder).cores


def test_a_phone_gives_one_core_unless_its_owner_says_more(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host, "core_count", lambda: 8.0)
    monkeypatch.setattr(host, "memory_bytes", lambda: 2**36)
    monkeypatch.delenv("ANDROID_ROOT", raising=False)
    assert not is_android()
    assert cores(tmp_path, DaemonOptions()) == 8.0
    monkeypatch.setenv("ANDROID_ROOT", "/system")
    assert is_android()
    assert cores(tmp_path, DaemonOptions()) == CORES_DEFAULT
    assert cores(tmp_path, DaemonOptions(cores="4")) == 4.0
    assert CHILD_COUNT_MAX == 4


def test_python_for_android_is_known_by_its_own_function(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ANDROID_ROOT", raising=False)
    monkeypatch.setattr(sys, "getandroidapilevel", lambda: 24, raising=False)
    assert is_android()
