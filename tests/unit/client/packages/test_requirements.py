"""Requirements files that name files of the client, and wheels for other platforms."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarm.client.packages.downloads import platforms_of
from swarm.client.packages.requirements import read_requirements
from swarm.core.errors import ConfigError
from swarm.packages.resolver import download_wheels
from tests.wheels import make_wheel

WHEEL = "house-1.0-py3-none-any.whl"


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SWARM_HOME", str(tmp_path / "home"))
    make_wheel(tmp_path / "my wheels", "house")


@pytest.mark.parametrize(
    ("line", "rest"),
    [
        (f"my wheels/{WHEEL}", ""),
        (f"./my wheels/{WHEEL}[fast] ; os_name == 'posix'  # why", "[fast] ; os_name == 'posix'"),
        (f"house[fast] @ file://HERE/my%20wheels/{WHEEL}#sha256=0", "[fast]"),
        (f"HERE/my wheels/{WHEEL} \\\n --hash=sha256:0", "  --hash=sha256:0"),
    ],
)
def test_a_local_wheel_is_taken_along(tmp_path, line, rest):
    found = read_requirements([line.replace("HERE", str(tmp_path))])
    assert (found.lines[0], list(found.files)) == (f"./{WHEEL}{rest}", [WHEEL])


def test_a_rebuilt_wheel_is_another_environment(tmp_path):
    forms = ([f"my wheels/{WHEEL}"], ["-f 'my wheels'", "house"])
    before = [read_requirements(lines).lines for lines in forms]
    make_wheel(tmp_path / "my wheels", "house", source="FIXED = True")
    assert all(read_requirements(lines).lines not in before for lines in forms)


def test_included_files_begin_at_the_file_that_names_them(tmp_path):
    (tmp_path / "req").mkdir()
    Path("all.txt").write_text("-r req/base.txt\ngit+https://example.org/x.git#egg=x\n")
    Path("req/base.txt").write_text("--constraint=pins.txt\n--find-links '../my wheels'\nhouse\n")
    Path("req/pins.txt").write_text("house<2\n")
    found = read_requirements(Path("all.txt"))
    assert found.lines[:-1] == ["house", "git+https://example.org/x.git#egg=x", "-c constraints.txt"]
    assert (found.files, [path.name for path in found.links]) == ({"constraints.txt": b"house<2\n"}, [WHEEL])
    Path("req/pins.txt").write_text("-r ../all.txt\n")
    with pytest.raises(ConfigError, match="includes itself"):
        read_requirements(Path("all.txt"))


@pytest.mark.parametrize(
    ("line", "message"),
    [("-e .", "py_modules"), ("-f nowhere", "does not exist"), ("x.whl", "does not exist")],
)
def test_faulty_lines(line, message):
    with pytest.raises(ConfigError, match=message):
        read_requirements([line])


def test_wheels_and_dependencies_are_those_of_the_nodes_platform(tmp_path):
    index = tmp_path / "index"
    needs = [
        "house; platform_machine == 'armv7l' and python_version == '3.99'",
        "gone; python_version < '3.99'",
    ]
    for tag in ("cp399-cp399-manylinux_2_28_armv7l", "cp399-cp399-manylinux_2_28_x86_64"):
        make_wheel(index, "fast", tag=tag, needs=needs)
    nodes = [{"python": "3.99", "platform": "linux", "arch": arch, "slots": slots}
             for arch, slots in (("armv7l", 4), ("armv7l", 1), ("x86_64", 0))]  # fmt: skip
    requirements = read_requirements(["--no-index", "-f index", "-f 'my wheels'", "fast"])
    (wheels := tmp_path / "downloaded").mkdir()
    links = sorted({path.parent for path in requirements.links})
    assert download_wheels(requirements.lines, platforms_of(nodes), wheels, links, wheels)
    assert {one.name for one in wheels.iterdir()} == {"fast-1.0-cp399-cp399-manylinux_2_28_armv7l.whl", WHEEL}


def test_includes_may_be_nested_up_to_a_limit(tmp_path):
    for level in range(100):
        (tmp_path / f"{level}.txt").write_text(f"-r {level + 1}.txt\n")
    (tmp_path / "100.txt").write_text("six\n")
    assert read_requirements(tmp_path / "1.txt").lines == ["six"]
    with pytest.raises(ConfigError, match="more than 100 levels"):
        read_requirements(tmp_path / "0.txt")


def test_a_file_that_is_included_twice_is_read_once(tmp_path):
    for level in range(60):
        (tmp_path / f"{level}.txt").write_text(f"-r {level + 1}.txt\n" * 2)
    (tmp_path / "60.txt").write_text("six\n")
    assert read_requirements(tmp_path / "0.txt").lines == ["six"]


def test_lines_are_limited_in_length_and_number_but_not_in_hashes():
    for lines in ([f"six{' ' * 500_000}>1"], [f"--pre{' ' * 500_000}x"], ["--pre"] * 10_001):
        with pytest.raises(ConfigError, match="more than"):
            read_requirements(lines)
    assert len(read_requirements(["six==1" + f" \\\n    --hash=sha256:{'0' * 64}" * 1000]).lines) == 1
