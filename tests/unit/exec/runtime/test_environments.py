"""Environments: packed alike for equal content, entered by executors, their folders made once per node."""

from __future__ import annotations

import importlib
import io
import os
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any

import pytest

import swarm
from swarm.client.jobs.job import ClientJob
from swarm.client.specs import environments
from swarm.client.specs.environments import anchored, forget_environments, packed_environment
from swarm.client.specs.options import make_options
from swarm.core.errors import ConfigError
from swarm.exec.ipc.downloads import tell_executors, why_none
from swarm.exec.ipc.environment import COLLECT_WHEELS, described
from swarm.exec.runtime import environments as exec_environments
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.packages import pip_packages
from swarm.exec.runtime.packages.env_cache import MadeFolders
from swarm.serialization.folders.archives import packed_files, unpack_files
from swarm.wire.messages import ERROR_NODE, KIND_DATA, KIND_PYTHON
from tests.shortcuts import load_function
from tests.unit.client.client_harness import FakeOwner, call, take


def make(root: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def names_in(archive: bytes, folder: Path) -> list[str]:
    unpack_files(io.BytesIO(archive), folder)
    return sorted([path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file()])


def archives_on_node(environment):
    """Return the archives of an environment that a script on a node names."""
    forget_environments()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(environments.NODE_VARIABLE, "node")
        packed = packed_environment(environment)
    assert described(packed).working_dir == environments._archives[packed][0].key[:-1]
    return environments._archives[packed]


def test_equal_folders_are_equal_bytes_and_tools_run(tmp_path: Path) -> None:
    one = make(tmp_path / "one", {"b.txt": "b", "tool.sh": "#!/bin/sh"})
    two = make(tmp_path / "two", {"tool.sh": "#!/bin/sh", "b.txt": "b"})
    for root in (one, two):
        (root / "tool.sh").chmod(0o755)
        os.utime(root / "b.txt", (len(root.name), 10_000_000 + len(str(root))))
    archives = [packed_files([(path.name, path) for path in root.iterdir()]) for root in (one, two)]
    assert archives[0] == archives[1]
    assert names_in(archives[0], tmp_path / "out") == ["b.txt", "tool.sh"]
    assert os.access(tmp_path / "out/tool.sh", os.X_OK)


def test_a_working_directory_leaves_out_what_nobody_needs(tmp_path: Path) -> None:
    files = ["a.py", "pkg/b.py", ".git/config", "pkg/__pycache__/b.pyc", "env/pyvenv.cfg", "env/lib/x.py"]
    root = make(tmp_path / "work", dict.fromkeys([*files, "big/data.csv", "pkg/c.csv", "pkg/big/d"], "x"))
    (root / ".swarmignore").write_text("# data\n*.csv\n/big\npkg/bi*/\n")
    (archive,) = archives_on_node({"working_dir": str(root)})
    assert names_in(archive.data, tmp_path / "out") == [".swarmignore", "a.py", "pkg/b.py"]


@pytest.mark.skipif(not shutil.which("git"), reason="git is the reference")
@pytest.mark.parametrize(
    ("top", "inner"),
    [
        ("**/key.txt", ""),
        ("*.csv !x.csv", ""),
        ("*.csv", "!x.csv"),
        ("* !*/ !*.txt", ""),
        ("a/** !a/x.csv", ""),
        ("a/* !a/b", "/key.txt"),
        ("a/ !a/x.csv", ""),
        ("a/*.txt /x.csv", "b/"),
        ("a/**/y.csv [k]e?.txt !/key.txt", ""),
        ("*.csv !a/", ""),
        ("b !a", ""),
        ("key.txt/ \\#note", "*"),
    ],
)
def test_ignore_files_mean_what_they_mean_to_git(tmp_path: Path, top: str, inner: str) -> None:
    names = [
        folder + name for folder in ("", "a/", "a/b/") for name in ("key.txt", "x.csv", "y.csv", "#note")
    ]
    patterns = {".swarmignore": top.replace(" ", "\n"), "a/.swarmignore": inner}
    root = make(tmp_path / "work", dict.fromkeys(names, "x") | patterns)
    subprocess.run(["git", "init", "-q"], cwd=root, check=True)
    listing = ["git", "ls-files", "--others", "--exclude-per-directory=.swarmignore"]
    expected = subprocess.check_output(listing, cwd=root, text=True).split()
    (archive,) = archives_on_node({"working_dir": str(root)})
    assert names_in(archive.data, tmp_path / "out") == sorted(expected)


def test_excludes_and_further_ignore_files_hold_for_modules_too(tmp_path: Path) -> None:
    root = make(tmp_path / "work", {"a.py": "", "key": "", "a.log": "", ".gitignore": "key\n!a.log"})
    more = {"excludes": ["*.log", ".gitignore"], "ignore_files": [".gitignore"]}
    archives = archives_on_node({"working_dir": str(root), "py_modules": [str(root)], **more})
    sent = [names_in(one.data, tmp_path / str(i)) for i, one in enumerate(archives)]
    assert sent == [["a.py"], ["work/a.py"]]
    for wrong in ("*.log", [3], ["a\\"]):
        with pytest.raises(ConfigError, match="excludes"):
            packed_environment({"working_dir": str(root), "excludes": wrong})


def test_a_name_that_is_not_utf8_can_be_left_out(tmp_path: Path) -> None:
    root = make(tmp_path / "work", {"a.py": "", "caf\udce9.txt": ""})
    with pytest.raises(ConfigError, match=r"udce9.txt' is not UTF-8 .*; rename it, or .* in \.swarmignore"):
        archives_on_node({"working_dir": str(root)})
    (root / ".swarmignore").write_text("caf*.txt\n")
    (archive,) = archives_on_node({"working_dir": str(root)})
    assert names_in(archive.data, tmp_path / "out") == [".swarmignore", "a.py"]


def test_folders_are_read_again_for_each_session(tmp_path: Path) -> None:
    root = make(tmp_path / "work", {"a.py": "1"})
    first = packed_environment({"working_dir": str(root)})
    (root / "a.py").write_text("2")
    assert packed_environment({"working_dir": str(root)}) == first
    forget_environments()
    assert packed_environment({"working_dir": str(root)}) != first


@pytest.mark.parametrize(
    ("environment", "message"),
    [
        ({"pip": ["x"]}, "an environment has no 'pip'; it has requirements, py_modules"),
        ({"working_dir": "/nowhere/at/all"}, "working_dir '/nowhere/at/all' is no folder"),
        ({"working_dir": 5}, "working_dir is the path of a folder, not 5"),
        ({"py_modules": ["/nowhere.txt"]}, "neither a .py file nor a folder"),
        ({"py_modules": [sys]}, "py_modules names the module 'sys', which has no .py file"),
        ({"py_modules": "x"}, "py_modules is a list, not 'x'"),
        (
            {"requirements": ["./mine"]},
            "the requirement './mine' names a file or folder that does not exist",
        ),
        ({"requirements": ["-c pins.txt"]}, "pins.txt: cannot be read"),
        ({"requirements": "/nowhere.txt"}, "/nowhere.txt: cannot be read"),
        ({"env_vars": ["A=1"]}, "env_vars are a mapping"),
        ({"env_vars": {"A=B": "1"}}, "env_vars has 'A=B': '1'; names have letters"),
        ({"env_vars": {"A": "\0"}}, "env_vars has 'A': "),
    ],
)
def test_faulty_environments(environment: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message.replace(".", r"\.")):
        make_options(environment=environment)


def test_a_folder_that_is_too_large_names_its_largest_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(environments, "SIZE_MAX", 10)
    root = make(tmp_path / "work", {"a": "1" * 6, "b": "1" * 5})
    with pytest.raises(ConfigError, match=r"'a' alone has.*\.swarmignore"):
        archives_on_node({"working_dir": str(root)})


def test_paths_of_a_workflow_begin_at_its_file() -> None:
    folder = Path("/f")
    given = {"working_dir": "w", "requirements": "r.txt", "py_modules": ["m"]}
    expected = {"working_dir": "/f/w", "requirements": "/f/r.txt", "py_modules": ["/f/m"]}
    assert anchored({**given, "env_vars": {"A": "1"}}, folder) == {**expected, "env_vars": {"A": "1"}}
    assert anchored({"requirements": ["x"]}, folder) == {"requirements": ["x"]}


@pytest.mark.parametrize("name", ["lab_kit", "lab_kit.tools"])
@pytest.mark.parametrize("files", [["lab_kit/__init__.py", "lab_kit/tools.py"], ["lab_kit/tools.py"]])
def test_an_imported_module_is_sent_with_its_package_and_nothing_else(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, files: list[str]
) -> None:
    root = make(tmp_path / "work", dict.fromkeys([*files, "secret.txt"], ""))
    monkeypatch.chdir(root)
    monkeypatch.syspath_prepend(root)
    try:
        packed = packed_environment({"py_modules": [importlib.import_module(name)]})
    finally:
        for loaded in ("lab_kit", name):
            sys.modules.pop(loaded, None)
    (archive,) = environments._archives[packed]
    assert names_in(archive.data, tmp_path / "out") == files


def test_tasks_get_what_their_environment_needs_once(tmp_path: Path) -> None:
    make(tmp_path, {"helper.py": "x = 1"})
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    chosen = {"py_modules": [str(tmp_path / "helper.py")], "requirements": ["x==1"], "env_vars": {"A": "1"}}
    job.builder.setup.use_environment(packed_environment(chosen))
    held = [call(job, len, [1]), call(job, len, [2])]
    part = take(job)
    kinds = [task.kind for task in part.tasks]
    assert kinds == [KIND_DATA, KIND_DATA, KIND_DATA, KIND_PYTHON, KIND_PYTHON, KIND_PYTHON]
    wheels = part.tasks[3]
    assert (wheels.name, described(wheels.options.environment).archive_count(), wheels.inputs) == (
        "wheels",
        0,
        [],
    )
    assert wheels.options.tags == ("transfers=yes",), "not where the owner forbids downloads"
    assert [task.inputs for task in part.tasks[4:]] == [[1, 0, 3, 0]] * len(held)
    description = described(part.tasks[4].options.environment)
    assert (description.variables, description.requirements) == ({"A": "1"}, ["x==1"])
    assert description.archive_count() == 2


def test_a_folder_is_made_once_and_again_after_a_failure(tmp_path: Path) -> None:
    calls: list[int] = []

    def fill(folder: Path) -> None:
        calls.append(1)
        (folder / "a").write_text("a" * 100)
        if len(calls) == 1:
            raise OSError("full")
        time.sleep(0.1)  # the others come and wait

    with pytest.raises(OSError, match="full"):
        MadeFolders(tmp_path).folder("abc", fill)
    made = [MadeFolders(tmp_path) for _ in range(4)]
    threads = [threading.Thread(target=one.folder, args=("abc", fill)) for one in made]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(calls) == 2
    assert sorted([path.name for path in tmp_path.iterdir()]) == ["abc", "abc.lock", "abc.make"]


def test_unused_folders_go_when_all_are_too_large(tmp_path: Path) -> None:
    def fill(folder: Path) -> None:
        (folder / "a").write_text("x" * 100)

    users = [MadeFolders(tmp_path, 250) for _ in range(3)]
    for user, name in zip(users, ("kept", "one", "two"), strict=True):
        user.folder(name, fill)
        if name == "one":  # its process ends
            os.close(user._locks["one"])
    assert names_of_folders(tmp_path) == ["kept", "two"]


def test_a_killed_process_leaves_nothing_that_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fill(folder: Path) -> None:
        (folder / "a").write_text("x" * 100)

    def fill_in_part(folder: Path) -> None:
        fill(folder)
        raise KeyboardInterrupt

    with monkeypatch.context() as patched:
        patched.setattr(shutil, "rmtree", lambda *_args, **_keywords: None)  # they do not get so far
        with pytest.raises(KeyboardInterrupt):
            MadeFolders(tmp_path).folder("installing", fill_in_part)
        first = MadeFolders(tmp_path)
        first.folder("removing", fill)
        os.close(first._locks["removing"])
        MadeFolders(tmp_path, 150).folder("other", fill)
    assert names_of_folders(tmp_path) == ["installing.new", "other", "removing.new"]
    MadeFolders(tmp_path).folder("another", fill)
    assert names_of_folders(tmp_path) == ["another", "other"]


def names_of_folders(root: Path) -> list[str]:
    return sorted([path.name for path in root.iterdir() if path.is_dir()])


def test_a_node_that_may_copy_nothing_does_not_ask_the_package_index(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[str] = []

    def pip(words: list[str], _requirements: object, _scratch: Path) -> None:
        asked.append("wheels only" if "--no-index" in words else "index")
        if "--no-index" in words:
            raise pip_packages.EnvironmentFailed("they do not suit")

    monkeypatch.setattr(pip_packages, "_pip", pip)
    monkeypatch.setattr("swarm.packages.resolver.download_wheels", lambda *_: asked.append("index"))
    exec_environments.ExecutorEnvironment(tmp_path / "executor", tmp_path / "store", pytest.fail)
    wheels = packed_files([])
    tell_executors(tmp_path, "the network costs money")
    for attempt in (
        lambda: exec_environments.collect_wheels(["x==1"]),
        lambda: pip_packages.install(["x==1"], io.BytesIO(wheels), tmp_path / "out"),
    ):
        with pytest.raises(
            AttemptFailed, match=r"x==1 would have to be downloaded.*the network costs"
        ) as caught:
            attempt()
        assert caught.value.failure.kind == ERROR_NODE, "another node is tried"
    assert asked == ["wheels only"] * 2, "alone, and with the node's own packages"
    tell_executors(tmp_path, "")
    assert exec_environments.collect_wheels(["x==1"]) == wheels
    assert asked == ["wheels only", "wheels only", "index"]


def test_what_the_node_tells_executors_goes_through_no_link_of_theirs(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("of the user")
    (tmp_path / "environments").mkdir()
    for name in ("no-downloads", "no-downloads.draft"):
        (tmp_path / "environments" / name).symlink_to(tmp_path / "secret")
    tell_executors(tmp_path, "the network costs money")
    assert (tmp_path / "secret").read_text() == "of the user"
    assert why_none(tmp_path / "environments") == "the network costs money"


def test_packages_for_which_a_disk_has_no_room_are_no_fault_of_the_task(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    said = b"ERROR: Could not install packages due to an OSError: [Errno 28] No space left on device"
    monkeypatch.setattr(
        "swarm.packages.pip._pip_command", lambda: ["sh", "-c", f"echo {said.decode()!r}; exit 1"]
    )
    with pytest.raises(AttemptFailed, match=r"the disk of this node has no room for x==1") as caught:
        pip_packages.install(["x==1"], io.BytesIO(packed_files([])), tmp_path)
    assert caught.value.failure.kind == ERROR_NODE, "another node is tried"


ENTER = """
import os, sys, time
from pathlib import Path
from types import SimpleNamespace
from swarm.exec.runtime import environments
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.packages import pip_packages

def install(_requirements, _wheels, folder):
    (folder / "inner").mkdir()
    (folder / "inner/thing.py").write_text("")
    (folder / "thing.pth").write_text("inner")

pip_packages.install = install
wheels = SimpleNamespace(digest=b"", data=None, file="wheels", path=Path("wheels"), open=lambda: None)
description = environments.Description({variables!r}, b"", [], ["thing"])
environment = environments.ExecutorEnvironment(Path.cwd(), Path.cwd() / "store", None)
environment.enter(Attempt(environment=description.packed()), [wheels])
print({question})
"""


def asked_inside(folder: Path, variables: dict[str, str], question: str) -> str:
    """Return the value of an expression in a process that has entered an environment with one package."""
    command = [sys.executable, "-c", ENTER.format(variables=variables, question=question)]
    environment = {**os.environ, "PYTHONPATH": str(Path(swarm.__file__).parents[1])}
    done = subprocess.run(command, cwd=folder, env=environment, check=True, stdout=subprocess.PIPE, text=True)
    return done.stdout.strip()


def test_the_pth_files_of_requirements_count(tmp_path: Path) -> None:
    """By one, setuptools gives `distutils` to Python 3.12 and later."""
    assert asked_inside(tmp_path, {}, "__import__('thing').__name__") == "thing"


def test_variables_set_the_time_zone_and_do_not_hide_the_requirements(tmp_path: Path) -> None:
    variables = {"PATH": "/mine", "PYTHONPATH": "/mine", "TZ": "JST-9"}
    question = "os.environ['PATH'], os.environ['PYTHONPATH'], time.tzname[0]"
    found = asked_inside(tmp_path, variables, question)
    (packages,) = [path.parent for path in tmp_path.glob("environments/*/lib/*/site-packages/00-swarm.pth")]
    assert found == f"{packages.parents[2]}/bin:/mine:{Path(sys.executable).parent} {packages}:/mine JST"


def test_clients_name_the_collector_of_wheels_without_importing_it() -> None:
    assert load_function(COLLECT_WHEELS) is exec_environments.collect_wheels


def test_the_archives_of_a_session_go_with_it(tmp_path: Path) -> None:
    root, session = make(tmp_path / "work", {"a.py": str(tmp_path)}), FakeOwner()
    packed = packed_environment({"working_dir": str(root)}, session)
    forget_environments()
    assert packed in environments._archives
    del session
    forget_environments()
    assert packed not in environments._archives
