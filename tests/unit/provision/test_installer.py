"""The choice of wheels, and releases made of them."""

from __future__ import annotations

import os
import subprocess
import zipfile
from pathlib import Path

import pytest

from swarm.provision import installer, successor, wheel_choice
from swarm.provision.installer import activate, install
from swarm.provision.system_packages import outdone
from swarm.provision.wheel_choice import InstallError, Platform, Wheel, choose, describe
from tests.wheels import make_wheel

PURE = "swarm_mesh-1.0-py3-none-any.whl"
ARM64 = "swarm_mesh-1.0-cp311-cp311-linux_aarch64.whl"
ARMV7 = "swarm_mesh-1.0-cp313-cp313-manylinux_2_31_armv7l.whl"
MAC = "swarm_mesh-1.0-cp311-cp311-macosx_11_0_arm64.whl"
PI = Platform("3.11", "linux", "aarch64", 36)


def chosen(files: list[str], platform: Platform = PI) -> list[str]:
    return [wheel.file for wheel in choose([Wheel(file, "", 0, "") for file in files], platform)]


@pytest.mark.parametrize(
    ("platform", "expected"),
    [
        (PI, ARM64),
        (Platform("3.13", "linux", "aarch64", 41), PURE),
        (Platform("3.13", "linux", "armv7l", 41), ARMV7),
        (Platform("3.13", "linux", "armv7l", 28), PURE),
        (Platform("3.13", "linux", "armv6l", 41), PURE),
        (Platform("3.11", "android", "aarch64", 0), PURE),
        (Platform("3.11", "linux", "aarch64", 0), PURE),
        (Platform("3.11", "darwin", "aarch64", 0), MAC),
    ],
)
def test_a_platform_gets_the_best_wheel_that_it_can_run(platform: Platform, expected: str) -> None:
    assert chosen([PURE, ARM64, ARMV7, MAC], platform) == [expected]


def test_the_newest_version_that_supports_the_python_wins() -> None:
    newer = "swarm_mesh-1.10-py3-none-any.whl"
    assert chosen(
        [ARM64, "swarm_mesh-1.10rc1-py3-none-any.whl", newer, "swarm_mesh-1.9-py3-none-any.whl"]
    ) == [newer]
    wheels = [Wheel(PURE, "", 0, "!=3.14.1,>=3.11"), Wheel(newer, "", 0, ">=3.12")]
    assert choose(wheels, PI) == wheels[:1]


def test_cryptography_comes_only_with_cffi() -> None:
    files = [
        "cffi-2.0-cp311-cp311-manylinux2014_aarch64.whl",
        "cryptography-46-cp38-abi3-manylinux_2_28_aarch64.whl",
    ]
    assert chosen(files) == files
    assert chosen(files, PI._replace(python="3.13")) == []


def test_a_32_bit_system_on_a_64_bit_kernel_is_32_bit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wheel_choice.platform, "machine", lambda: "aarch64")
    monkeypatch.setattr(wheel_choice.struct, "calcsize", lambda _: 4)
    assert wheel_choice.this_platform().machine == "armv7l"


def small_swarm(folder: Path, version: str, daemon: str = "", needs=()) -> Path:
    path = make_wheel(folder, "swarm_mesh", version, needs=needs)
    with zipfile.ZipFile(path, "a") as wheel:
        wheel.writestr("swarm/__init__.py", "")
        wheel.writestr(
            "swarm/cli/main.py", f"import sys\ndef main(): print({version!r}, sys.prefix, sys.argv[1])"
        )
        wheel.writestr(f"swarm_mesh-{version}.data/purelib/swarm/daemon/daemon.py", daemon)
        points = "[console_scripts]\nswarm = swarm.cli.main:main\n"
        wheel.writestr(f"swarm_mesh-{version}.dist-info/entry_points.txt", points)
    return path


@pytest.fixture(autouse=True)
def _no_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(installer.os, "sync", lambda: None)


def test_an_unfinished_release_goes_unless_its_installer_runs(tmp_path: Path) -> None:
    drafts = [tmp_path / f"releases/.0.9-abcdef.{pid}" for pid in (2**30, 1)]
    for draft in drafts:
        (draft / "lib").mkdir(parents=True)
    install([small_swarm(tmp_path, "1.0")], tmp_path)
    assert [draft.exists() for draft in drafts] == [False, True]


def test_releases_stand_side_by_side_and_a_link_chooses(tmp_path: Path) -> None:
    prefix = tmp_path / "with space/swarm"
    first, second = [install([small_swarm(tmp_path, version)], prefix) for version in ("1.0", "2.0")]
    assert install([tmp_path / PURE], prefix) == first
    assert activate(prefix, second) is None
    assert activate(prefix, first) == second
    said = subprocess.check_output([prefix / "current/bin/swarm", "a b"], text=True, env={})
    assert said == f"1.0 {prefix}/current a b\n"


@pytest.mark.skipif(not Path("/bin/bash").exists(), reason="only bash exports functions")
def test_the_launcher_passes_exported_functions_on(tmp_path: Path) -> None:
    (tmp_path / installer.LAUNCHER).write_text("#!/bin/sh\n")  # as an earlier release has left it
    activate(tmp_path, install([small_swarm(tmp_path, "1.0")], tmp_path))
    words = [tmp_path / installer.LAUNCHER, "-c", "import os; print(*os.environ)"]
    assert "BASH_FUNC_f%%" in subprocess.check_output(words, text=True, env={"BASH_FUNC_f%%": "() { :; }"})


@pytest.mark.parametrize(
    ("daemon", "needs", "words"),
    [
        ("raise ValueError('broken')", [], "does not load on .*: ValueError: broken"),
        ("", ["not-there>=1"], "does not load .*not-there"),
        ("raise ImportError(\"No module named 'cryptography'\")", [], "apt install python3-cryptography"),
    ],
)
def test_a_release_that_does_not_load_leaves_nothing(tmp_path: Path, daemon, needs, words) -> None:
    wheel = small_swarm(tmp_path, "1.0", daemon, needs)
    with pytest.raises(InstallError, match=words):
        install([wheel], tmp_path / "share/swarm")
    assert list(tmp_path.iterdir()) == [wheel]


def test_a_phone_that_lacks_cffi_is_told_to_build_it(tmp_path: Path, monkeypatch) -> None:
    phone = wheel_choice.this_platform()._replace(system="android")
    monkeypatch.setattr(installer, "this_platform", lambda: phone)
    wheel = small_swarm(tmp_path, "1.0", "raise ImportError(\"No module named '_cffi_backend'\")")
    with pytest.raises(InstallError, match="pip install cffi"):
        install([wheel], tmp_path / "share/swarm")


@pytest.mark.parametrize(("name", "words"), [(PURE, "is damaged"), ("swarm.zip", "not named like a wheel")])
def test_what_is_no_wheel_is_named(tmp_path: Path, name: str, words: str) -> None:
    (tmp_path / name).write_text("text")
    with pytest.raises(InstallError, match=f"{name} .*{words}"):
        describe(tmp_path / name)


def test_the_pip_of_debian_12_is_not_for_later_pythons() -> None:
    files = ["pip-23.0.1-py3-none-any.whl"]
    assert (chosen(files), chosen(files, PI._replace(python="3.12"))) == (files, [])


def installed(packages: Path, name: str, version: str, *files: str) -> None:
    about = f"{name}-{version}.dist-info"
    texts = {f"{about}/METADATA": f"Name: {name}\nVersion: {version}\n", **dict.fromkeys(files, "")}
    texts[f"{about}/RECORD"] = "".join(f"{file},,\n" for file in texts)
    for file, text in texts.items():
        (packages / file).parent.mkdir(parents=True, exist_ok=True)
        (packages / file).write_text(text)


@pytest.mark.parametrize(
    ("version", "file", "bounds", "is_better"),
    [
        ("2.10", "a.py", "", True),
        ("2.9.0", "a.py", "", False),
        ("1.5", "a.py", ">=1", False),
        ("1.5", "a.so", ">=1", True),
        ("1.5", "a.so", ">=2", False),
        ("3", "a.py", " (>=1,<3.0)", False),
        ("3.0", "a.py", "~=2.1", False),
        ("2.10", "a.py", "~=2.1", True),
        ("2.10", "a.py", "==2.*", True),
        ("3.0", "a.py", "<3; sys_platform == 'aix'", True),
        ("3.0", "a.py", "<3; extra == 'test'", True),
    ],
)
def test_a_better_package_of_the_system_is_not_hidden(tmp_path, version, file, bounds, is_better) -> None:
    installed(tmp_path / "system", "gauge", version, f"gauge/{file}")
    installed(tmp_path / "system", "swarm_mesh", "99")
    wheels = [
        make_wheel(tmp_path, "gauge", "2.9"),
        make_wheel(tmp_path, "swarm_mesh", needs=[f"gauge{bounds}"]),
    ]
    assert outdone(wheels, [str(tmp_path / "system")]) == (wheels[:1] if is_better else [])


@pytest.mark.parametrize("daemon", ["", "import gauge"])
def test_a_wheel_is_left_out_only_if_swarm_loads_without_it(tmp_path, monkeypatch, daemon) -> None:
    gauge = make_wheel(tmp_path, "gauge")
    monkeypatch.setattr(installer, "outdone", lambda *_: [gauge])
    release = install([small_swarm(tmp_path, "1.0", daemon), gauge], tmp_path / "prefix")
    assert any(release.rglob("gauge.py")) == bool(daemon)


def test_the_owners_packages_follow_if_they_can_run_also_without_hard_links(tmp_path, monkeypatch, capsys):
    monkeypatch.delattr(os, "link")
    old = tmp_path / "old/python3.13/site-packages"
    installed(old, "plain", "1", "plain.py")
    installed(old, "native", "1", "native.py", "_native.cpython-313-aarch64-linux-android.so")
    for version, expected in (("3.13", {"plain", "native"}), ("3.14", {"plain"})):
        new = tmp_path / f"new/python{version}/site-packages"
        successor._keep_packages(old, new, ())
        assert {path.stem for path in new.glob("*.py")} == expected
        assert ("native" in capsys.readouterr().err) == ("native" not in expected)
