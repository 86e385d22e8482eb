"""What headers, project files and locks declare, and which environment is the user's."""

from __future__ import annotations

import hashlib
import inspect
import sys
import venv
import zipfile
from pathlib import Path

import pytest

from swarm.client.inference.planning import Planning
from swarm.client.packages.declared import declarations, falls_back
from swarm.client.packages.origins import Origins
from swarm.client.packages.requirements import read_requirements
from swarm.core.errors import ConfigError
from swarm.packages.active import active, following_shell
from swarm.packages.installed import installed_here
from tests import wheels
from tests.unit.client.packages import test_planning
from tests.unit.client.packages.test_planning import ARM, INTEL, node, releases
from tests.wheels import make_wheel

laptop = test_planning.laptop


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def sent(laptop, missing=(), header="", script="job.py"):
    """Return what a board gets for a script that imports all that is installed, and the `missing`."""
    source = "".join(f"# {line} \r\n" for line in ["/// script", *header.splitlines(), "///"])
    found = declarations(Path(script), source, laptop.installed, dict.fromkeys(laptop.installed, ""), missing)
    return releases(Planning([node()], laptop.installed, *found).lock(lambda *_: ""))[0]


def project(folder, name, needs=(), more=""):
    """Write a project that builds without an index."""
    backend = '[build-system]\nrequires = []\nbuild-backend = "maker"\nbackend-path = ["."]\n'
    write(
        f"{folder}/pyproject.toml", f"{backend}[project]\nname = {name!r}\ndependencies = {[*needs]}\n{more}"
    )
    build = f"build_wheel = lambda to, *_, **__: make_wheel(Path(to), {name!r}, needs={needs}).name"
    write(f"{folder}/maker.py", inspect.getsource(wheels) + build)


@pytest.mark.slow
def test_a_stale_requirements_file_neither_stops_nor_changes_the_work(laptop):
    laptop.install("units", "2.0")
    make_wheel(Path("index"), "units", "1.0")
    make_wheel(Path("index"), "old", needs=["units<2"])
    make_wheel(Path("index"), "plots")
    make_wheel(Path("index"), "rebuilt")
    stale = (
        "units==1.0|x @ file:///gone|-r gone.txt|-f gone|-e .|a b|old|y; os_name ~= 'a'|--index-strategy a"
    )
    write("requirements.txt", f"{stale}|rebuilt==1.0 --hash=sha256:00|plots".replace("|", "\n"))
    assert sent(laptop) == ["units-2.0"]
    assert sent(laptop, {"?charts"}, script="scripts/job.py") == ["plots-1.0", "units-2.0"]


def test_an_installed_build_is_looked_for_where_the_project_says(laptop):
    laptop.install("fast", "1.0+cpu", INTEL)
    make_wheel(Path("wheels"), "fast", "1.0+cpu", ARM)
    write("requirements.txt", "--find-links wheels\nfast==0.1")
    assert sent(laptop) == ["fast-1.0+cpu"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "table",
    [
        '[tool.uv.sources]\nLab = {path = "mine/lab/lab-1.0-py3-none-any.whl"}',
        (
            '[tool.uv.sources]\nlab = [{index = "a", marker = "platform_machine == \'armv7l\'"}]\n'
            '[[tool.uv.index]]\nname = "a"\nurl = "mine"\nexplicit = true'
        ),
        '[[tool.uv.index]]\nurl = "empty"\n[[tool.uv.index]]\nurl = "mine"',
        (
            '[tool.uv.sources]\nlab = {index = "a"}\n'
            '[[tool.uv.index]]\nname = "a"\nurl = "flat"\nformat = "flat"'
        ),
    ],
)
def test_a_source_is_followed_although_the_index_has_a_namesake(laptop, monkeypatch, table):
    monkeypatch.delenv("PIP_NO_INDEX")
    monkeypatch.setenv("PIP_INDEX_URL", laptop.root.as_uri())
    make_wheel(Path("index"), "lab", "9.0")
    make_wheel(Path("flat"), "lab")
    write("mine/lab/index.html", f'<a href="{make_wheel(Path("mine/lab"), "lab").name}"></a>')
    assert sent(laptop, header=f'dependencies = ["lab"]\n{table}') == ["lab-1.0"]
    write("pyproject.toml", f'[project]\ndependencies = ["lab"]\n{table}')
    assert sent(laptop, {"lab"}) == sent(laptop, {"?other_name"}) == ["lab-1.0"]


@pytest.mark.slow
def test_members_of_a_workspace_bring_each_other(laptop):
    sources = "[tool.uv.sources]\nlab = {workspace = true}\nbase = {workspace = true}"
    write("pyproject.toml", f'[tool.uv.workspace]\nmembers = ["parts/*"]\n{sources}')
    for name, needs in {"app": ["lab"], "lab": ["base"], "base": []}.items():
        project(f"parts/{name}", name, needs)
        make_wheel(Path("index"), name, "9.0")
    assert sent(laptop, {"lab"}, script="parts/app/job.py") == ["base-1.0", "lab-1.0"]


def test_a_repository_as_a_source():
    source = {"git": "https://example.org/lab", "tag": "v1", "subdirectory": "py"}
    origins = Origins({"tool": {"uv": {"sources": {"lab": source}}}}, Path(), "")
    assert origins.followed("lab[x]>1") == ["lab[x] @ git+https://example.org/lab@v1#subdirectory=py"]


@pytest.mark.parametrize(
    ("table", "source"),
    [
        *[
            ("tool.uv.sources", one)
            for one in ('{path = "gone"}', '{index = "a"}', "{workspace = true}", "{new = 1}", "3")
        ],
        ("tool.uv.sources", '{path = "index"}'),
        ("tool.poetry.dependencies", '{source = "ours"}'),
    ],
)
def test_a_source_that_cannot_be_followed_is_refused(laptop, table, source):
    make_wheel(Path("index"), "lab", "9.0")
    write("pyproject.toml", f'[project]\ndependencies = ["lab"]\n[{table}]\nlab = {source}')
    with pytest.raises(ConfigError, match=table):
        sent(laptop, {"lab"})
    assert sent(laptop, {"?lab"}) == []
    laptop.install("lab")
    assert sent(laptop) == ["lab-1.0"]


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ('[tool.poetry.dependencies]\nlab = "^1"', "[tool.poetry.dependencies]"),
        ('[dependency-groups]\ndev = ["lab"]', "[dependency-groups]"),
        ('[project]\ndynamic = ["dependencies"]', "dynamic"),
    ],
)
def test_an_unread_table_is_named_when_a_package_is_missing(laptop, capsys, text, named):
    laptop.install("units")
    write("pyproject.toml", text)
    for missing in ([], ["lab"]):
        sent(laptop, missing)
        assert (named in capsys.readouterr().err) == bool(missing)


@pytest.mark.parametrize("text", ["dependencies = [", "dependencies = 'numpy'", "dependencies = ['a b']"])
def test_a_malformed_header_is_refused_and_a_malformed_project_is_named(laptop, capsys, text):
    with pytest.raises(ConfigError):
        sent(laptop, header=text)
    write("pyproject.toml", f"[project]\n{text.replace('a b', 'b c')}")
    assert sent(laptop, {"camera"}) == []
    assert "ignored" in capsys.readouterr().err


@pytest.mark.slow
def test_a_pylock_gives_each_platform_its_locked_file(laptop):
    def entry(name, key, *tags, marker="os_name == 'posix'"):
        text = f'[[packages]]\nname = "{name}"\nmarker = "{marker}"\n'
        for path in [make_wheel(Path("locks", key), name, tag=tag) for tag in tags]:
            place = path.absolute().as_uri() if key == "url" else f"path/{path.name}"
            digest = hashlib.sha256(path.read_bytes()).hexdigest()
            text += f'[[packages.wheels]]\n{key} = "{place}"\nhashes = {{sha256 = "{digest}"}}\n'
        return text

    text = 'lock-version = "1.0"\ncreated-by = "test"\ndefault-groups = ["main"]\n'
    text += entry("fast", "url", INTEL, ARM) + entry("lint", "url", ARM, marker="'dev' in dependency_groups")
    write("locks/pylock.toml", text + entry("near", "path", ARM, marker="'main' in dependency_groups"))
    laptop.install("fast", "2.0")
    assert releases(laptop.lock([node()], lines=Path("locks/pylock.toml"))) == [["fast-1.0", "near-1.0"]]
    make_wheel(Path("locks/path"), "near", tag=ARM, source="CHANGED = True")
    with pytest.raises(ConfigError, match="HASHES"):
        laptop.lock([node()], lines=Path("locks/pylock.toml"))
    write("uv.lock", "version = 1")
    with pytest.raises(ConfigError, match="uv export"):
        read_requirements(Path("uv.lock"))


@pytest.mark.slow
def test_no_binary_builds_here_without_an_index(laptop):
    project("lab-1.0", "lab")
    make_wheel(Path("sources"), "lab", "2.0")
    zipfile.main(["-c", "sources/lab-1.0.zip", "lab-1.0"])
    make_wheel(Path("sources"), "plain")
    lines = ["-f sources", "--no-binary lab", "lab", "plain"]
    assert releases(laptop.lock([node()], lines=lines)) == [["lab-1.0", "plain-1.0"]]


@pytest.mark.parametrize("variable", ["VIRTUAL_ENV", "CONDA_PREFIX"])
def test_the_command_uses_the_active_environment(laptop, monkeypatch, variable):
    venv.create("env", symlinks=True)
    site = next(Path("env").glob("lib/*/site-packages"))
    zipfile.main(["-e", str(make_wheel(Path("made"), "units")), str(site)])
    write(site / "mine.pth", f"{laptop.root}/src\nimport sys; print('a greeting')")
    write("src/space/part.py", "")
    write("json.py", "raise SystemExit(1)")
    for name in ("VIRTUAL_ENV", "CONDA_PREFIX", "PYTHONPATH"):
        monkeypatch.setenv(name, str(laptop.root / ("env" if name == variable else "removed")))
    assert active().prefix == sys.prefix, "a program has its own packages"
    with following_shell():
        assert list(installed_here()) == ["units"]
        assert (active().places_of("space"), active().places_of("trio")) == ([f"{laptop.root}/src/space"], [])
        assert not falls_back({"camera", "?trio"}, None, "")
        assert falls_back({"trio"}, None, "")
        assert "trio" in installed_here()
    Path("env/bin/python").unlink()
    Path("env/bin/python").touch(0o755)
    with following_shell(), pytest.raises(ConfigError, match="env/bin/python"):
        active()
