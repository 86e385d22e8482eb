"""When an installation compiles, and what it does otherwise; on a small project with swarm's build files."""

import importlib.metadata
import os
import resource
import shutil
import subprocess
import sys
import tarfile
import zipfile

import pytest
from click.testing import CliRunner

import swarm.version
from swarm.cli.doctor.evidence import Evidence
from swarm.cli.doctor.judging import judge
from swarm.cli.main import cli
from swarm.provision.wheel_choice import choose, describe, normalized, this_platform
from swarm.provision.wheelhouse import debian_platform, repack_installed
from swarm.version import WHY_PURE_FILE
from tests.machines import Machine
from tests.test_repository import ROOT, load

PROJECT = """
[project]
name = "small"
version = "1"
optional-dependencies.build = ["mypy"]
[tool.setuptools]
packages = ["swarm", "swarm.core"]
[tool.swarm-build.compiled]
"swarm.core" = ["timers"]
"""
ON_A_LAPTOP = "import build_host; build_host.why_unsuited = str"
GROUP = {"proc/self/cgroup": "0::/user/session"}
needs_compiler = pytest.mark.skipif(bool(load("setup.py").compiler_missing()), reason="needs a C compiler")


@pytest.fixture
def project(tmp_path):
    (tmp_path / "tools").mkdir()
    (tmp_path / "swarm/core").mkdir(parents=True)
    for name in (
        "setup.py",
        "MANIFEST.in",
        "tools/build_backend.py",
        "tools/build_host.py",
        "swarm/version.py",
    ):
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "swarm/__init__.py").write_text("NUMBER: int = 'an interpreted module may have type errors'")
    for name in ("core/__init__", "core/timers"):
        (tmp_path / f"swarm/{name}.py").write_text("NUMBER: int = 1\n")
    (tmp_path / "pyproject.toml").write_text(PROJECT)
    return tmp_path


def call(project, hook, before=ON_A_LAPTOP, **variables):
    """Call a hook of the backend as an installer does; return the exit code and the last line."""
    code = f"import sys; sys.path.insert(0, 'tools'); {before}; import build_backend as b; print(b.{hook})"
    variables = {**os.environ, "SWARM_MYPYC": "", **variables}
    done = subprocess.run(
        [sys.executable, "-P", "-c", code],
        cwd=project,
        env=variables,
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, (done.stderr if done.returncode else done.stdout).splitlines()[-1]


def install(project, before=ON_A_LAPTOP, **variables):
    """Return whether the installed project is compiled, and the reason that it gives."""
    code, name = call(project, "build_wheel('dist')", before, **variables)
    assert code == 0, name
    shutil.rmtree(project / "site", ignore_errors=True)
    with zipfile.ZipFile(project / "dist" / name) as wheel:
        wheel.extractall(project / "site")
    look = "import swarm.core.timers, swarm.version as v; print(v.is_compiled(), v.why_pure(), end='')"
    said = subprocess.check_output([sys.executable, "-E", "-c", look], cwd=project / "site", text=True)
    assert said.startswith("False") == name.endswith("py3-none-any.whl")
    return said.startswith("True"), said.partition(" ")[2]


@needs_compiler
@pytest.mark.slow
def test_a_failure_to_compile_ends_pure_unless_compiling_was_demanded(project):
    is_compiled, reason = install(project, CC="false")
    assert not is_compiled
    assert reason.startswith("compiling failed")
    assert "false" in reason
    assert call(project, "build_wheel('dist')", CC="false", SWARM_MYPYC="1")[0] == 1
    assert install(project) == (True, "")


@needs_compiler
@pytest.mark.slow
def test_mypy_is_not_required_where_it_cannot_be_had(project):
    offline = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(project)}
    assert call(project, "get_requires_for_build_wheel()", **offline) == (0, "[]")
    assert call(project, "get_requires_for_build_wheel()", SWARM_MYPYC="1", **offline) == (0, "['mypy']")
    assert install(project, f"{ON_A_LAPTOP}; sys.modules['mypyc'] = None") == (
        False,
        "mypy was not available",
    )


@pytest.mark.slow
def test_the_reason_does_not_reach_the_next_build(project):
    assert install(project, CC="no-cc") == (False, "the C compiler 'no-cc' is missing")
    assert install(project, SWARM_MYPYC="0") == (False, "")


def test_a_source_distribution_has_the_backend(project):
    with tarfile.open(project / "dist" / call(project, "build_sdist('dist')")[1]) as archive:
        assert {"small-1/tools/build_backend.py", "small-1/tools/build_host.py"} <= set(archive.getnames())


def test_an_old_python_is_told_how_to_get_a_newer_one(project):
    before = "sys.hexversion = 0x030906F0; sys.modules['setuptools'] = sys.modules['tomllib'] = None"
    code, line = call(project, "get_requires_for_build_wheel()", before)
    assert code == 1
    assert "brew install python" in line


@pytest.fixture
def build_host(monkeypatch):
    module = load("tools/build_host.py")
    monkeypatch.setattr(module, "loop_s", lambda: 0.005)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (resource.RLIM_INFINITY,) * 2)
    return module


@pytest.mark.parametrize(
    ("files", "word"),
    [
        ({**GROUP, "sys/fs/cgroup/memory.max": "max", "sys/fs/cgroup/cpu.max": "max 100000"}, ""),
        ({"proc/device-tree/model": "Apple MacBook\0", "proc/device-tree/chassis-type": "laptop\0"}, ""),
        ({"proc/device-tree/model": "Raspberry Pi 5\0"}, "board (Raspberry Pi 5)"),
        ({"proc/meminfo": "MemTotal: 8000000 kB\nMemAvailable: 409600 kB"}, "400 MiB"),
        ({**GROUP, "sys/fs/cgroup/user/memory.max": str(2**29)}, "512 MiB"),
        ({"proc/self/cgroup": "4:memory:/a", "sys/fs/cgroup/memory/a/memory.limit_in_bytes": "0"}, " 0 MiB"),
        ({**GROUP, "sys/fs/cgroup/user/session/cpu.max": "10000 100000"}, "minutes"),
    ],
)
def test_which_machines_compile(build_host, tmp_path, files, word):
    reason = build_host.why_unsuited(Machine(tmp_path, files).root)
    assert word in reason
    assert bool(word) == bool(reason)


def test_slow_machines_limited_address_spaces_and_phones_do_not(build_host, tmp_path, monkeypatch):
    monkeypatch.setattr(build_host, "loop_s", lambda: 0.2)
    assert "minutes" in build_host.why_unsuited(tmp_path)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (2**31, 2**31))
    assert "address space" in build_host.why_unsuited(tmp_path)
    monkeypatch.setenv("ANDROID_ROOT", "/system")
    assert "phone" in build_host.why_unsuited(tmp_path)


def test_the_version_and_the_doctor_give_the_reason(tmp_path, monkeypatch):
    monkeypatch.setattr("swarm.version.__file__", str(tmp_path / "version.py"))
    (tmp_path / WHY_PURE_FILE).write_text("cc is missing")
    assert "cc is missing" in CliRunner().invoke(cli, ["--version"]).output
    (finding,) = [one for one in judge(Evidence(why_pure="cc is missing")) if "cc is missing" in one.text]
    assert (finding.code, finding.level) == ("pure_build", "note")


@pytest.mark.slow
def test_either_build_hands_a_working_pure_one_to_other_platforms(tmp_path):
    others = {normalized(one.name) for one in importlib.metadata.distributions()} - {"swarm_mesh"}
    wheels = {describe(path): path for path in repack_installed(tmp_path, skip=others)}
    assert choose(wheels, this_platform())[0].is_pure != swarm.version.is_compiled()
    (chosen,) = choose(wheels, debian_platform("3.13", "armv6l"))
    shutil.unpack_archive(wheels[chosen], tmp_path / "board", "zip")
    look = "import swarm.node, swarm.version as v; assert not v.is_compiled(); print(v.__file__)"
    said = subprocess.check_output([sys.executable, "-E", "-c", look], cwd=tmp_path / "board", text=True)
    assert said.startswith(str(tmp_path))
