"""Traced work sees its folder at the client's path, on nodes that lack that path and on one that has it."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

import swarm
from tests.apart import mesh_apart

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SHELL = r"""
here=$(pwd -P)
echo "$PWD $here $(realpath data) $(readlink /proc/self/cwd) $(readlink /proc/self/fd/0 < data/a.txt)"
mkdir -p "$here/out/deep"
cp "$here/data/a.txt" "out/$(basename "$PWD").txt"
pwd | gzip -n > out/path.gz
realpath data/a.txt | cksum > "$PWD/out/sum"
cat "../$(basename "$here")/data/a.txt"
(cd -P ..; pwd -P; cd "$(basename "$here")/data"; pwd -P; ls)
ln -s "$here/data" link; readlink link; rm link
"$here/bin/tool" one 'two words'
PATH="$here/bin:$PATH" tool found
"""
PYTHON = """
import os, pathlib, pickle
import helper
paths = [os.getcwd(), os.environ["PWD"], os.path.abspath(helper.__file__), pathlib.Path("data").resolve()]
pathlib.Path("out").mkdir(exist_ok=True)
pathlib.Path("out/paths.pickle").write_bytes(pickle.dumps(paths, 2))
pathlib.Path("out/lengths").write_text("".join(f"{len(str(path))}:{path}," for path in paths))
print(paths, pathlib.Path(__file__).resolve())
"""
POOL = """
import hashlib, multiprocessing, os, pathlib, subprocess
import helper

def work(number):
    path = pathlib.Path(f"out/{os.path.basename(os.getcwd())}-{number}").resolve()
    path.write_text(f"{path} {helper.__file__}")
    return hashlib.sha1(os.fsencode(path)).hexdigest(), subprocess.check_output(["bin/tool"])

if __name__ == "__main__":
    os.mkdir("out")
    with multiprocessing.Pool(2) as pool:
        print(pool.map(work, range(6), 1))
"""


@pytest.fixture(scope="module")
def top(tmp_path_factory):
    with mesh_apart(folder := tmp_path_factory.mktemp("projects")):
        yield folder


@pytest.fixture(params=["hidden", "visible", "linked"])
def project(request, top, tmp_path, monkeypatch):
    """Enter a project whose parent folders the nodes lack or have, or one behind a link."""
    above = tmp_path if request.param == "visible" else Path(tempfile.mkdtemp(dir=top))
    folder = typed = above / "deep er" / "survey"
    for name in ("data", "bin"):
        (folder / name).mkdir(parents=True)
    if request.param == "linked":
        (typed := above / "shortcut").symlink_to(folder)
    monkeypatch.chdir(folder)
    monkeypatch.setenv("PWD", str(typed))
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    Path("data/a.txt").write_text("a\n")
    Path("bin/tool").write_text('#!/bin/sh\necho "$0" "$#" "$@"\n')
    Path("bin/tool").chmod(0o755)
    for name, content in {"job.sh": SHELL, "job.py": PYTHON, "pool.py": POOL, "helper.py": ""}.items():
        Path(name).write_text(content)
    return folder


def outcome(*words):
    """Return what a command prints, and the files that it leaves in ``out``."""
    done = subprocess.run(words, input="", capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    files = {str(path): path.is_file() and path.read_bytes() for path in Path("out").rglob("*")}
    shutil.rmtree("out")
    return done.stdout, files


def swarm_outcome(*words):
    return outcome(sys.executable, "-m", "swarm", *words)


@pytest.mark.gate
def test_a_map_and_a_step_write_what_a_shell_does(project):
    local = outcome("sh", "-e", "job.sh")
    assert swarm_outcome("map", "--workspace", "data/a.txt", "--", "sh", "-e", "job.sh") == local
    Path("flow.json").write_text(json.dumps({"tasks": [{"id": "job", "command": "sh -e job.sh"}]}))
    assert swarm_outcome("submit", "--workspace", "flow.json") == local


@pytest.mark.gate
def test_a_script_writes_what_python_does(project):
    assert swarm_outcome("submit", "--save=.", "--tree", "job.py") == outcome(sys.executable, "job.py")


@pytest.mark.parametrize("project", ["hidden"], indirect=True)
def test_the_calls_of_a_pool_run_on_nodes_and_write_what_local_ones_do(project):
    local = outcome(sys.executable, "pool.py")
    command = [sys.executable, "-m", "swarm", "python", "--remote", "--unchecked", "pool.py"]
    assert "did 100%" in subprocess.run(command, capture_output=True, text=True, check=True).stderr
    shutil.rmtree("out")
    assert outcome(*command) == local


@pytest.mark.parametrize("project", ["hidden"], indirect=True)
def test_a_call_whose_files_a_node_would_edit_runs_at_home(project):
    line = "mkdir -p out; p=$(pwd -P); echo ${#p}:$p > out/length"
    call = f"multiprocessing.get_context('fork').Pool(2).map(os.system, [{line!r}])"
    Path("pool.py").write_text(f"import multiprocessing, os\nprint({call})")
    words = ["python", "--remote", "--unchecked", "--env=SWARM_WATCH_OPENS=0", "pool.py"]
    assert swarm_outcome(*words) == outcome(sys.executable, "pool.py")


@pytest.mark.parametrize("flags", [[], ["--env=SWARM_WATCH_OPENS=0"]])
def test_the_files_beside_an_absolute_input_go_where_the_map_saves(project, flags):
    typed = f"{os.environ['PWD']}/data/a.txt"
    words = ["map", "--workspace", "--save=out", "--tree", *flags, typed]
    printed, files = swarm_outcome(*words, "--", "sh", "-c", "echo {}; cp {} {.}.copy")
    assert printed == (f"{project}/data/a.txt\n" if flags else f"{typed}\n")  # a replaced path has no links
    assert (files["out/data/a.copy"], Path("data/a.copy").exists()) == (b"a\n", False)


@pytest.mark.parametrize("project", ["hidden"], indirect=True)
def test_a_function_gets_and_returns_paths_unchanged(project):
    def measure(path):
        import socket

        import helper

        with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
            server.bind(str(Path("s").absolute()))
            server.listen()
            client.connect("s")
            Path("s").unlink()
        return len(path), Path(path).read_text(), str(Path.cwd()).split("/"), helper.__file__[::-1]

    path = f"{project}/data/a.txt"
    with swarm.connect(workspace=True) as mesh:
        measured = mesh.submit(measure, path).result()
    assert measured == (len(path), "a\n", str(project).split("/"), f"{project}/helper.py"[::-1])


@pytest.mark.parametrize("project", ["hidden"], indirect=True)
def test_a_listing_of_the_parent_folder_is_a_miss(project):
    (project.parent / "other.csv").touch()
    words = ["map", "--workspace", "data/a.txt", "--", "sh", "-c", 'ls "$(dirname "$PWD")"']
    done = subprocess.run([sys.executable, "-m", "swarm", *words], capture_output=True, check=False)
    assert (done.returncode, b"--with" in done.stderr) == (1, True)


@pytest.mark.parametrize("project", ["visible"], indirect=True)
def test_detached_work_reads_an_unsent_file_on_a_node_that_has_the_folder(project):
    Path("job.py").write_text("import os; print(open(os.path.abspath('.' + 'hidden')).read())")
    Path(".hidden").write_text("content")
    Path("out").mkdir()
    assert swarm_outcome("submit", "job.py")[0] == "content\n"


@pytest.mark.parametrize("project", ["visible"], indirect=True)
def test_a_script_shares_the_paths_that_it_is_given_on_a_node_that_has_the_folder(project):
    source = f"""import os, sys
open({f"{project}/literal"!r}, "w").close()
open(os.path.join(sys.argv[1], str(len(sys.argv))), "w").close()
open(os.path.abspath("derived"), "w").close()
"""
    Path("job.py").write_text(source)
    Path("out").mkdir()
    assert swarm_outcome("submit", "--save=saved", "--tree", "job.py", f"{project}/out")[1] == {"out/2": b""}
    assert (Path("literal").exists(), [path.name for path in Path("saved").iterdir()]) == (True, ["derived"])
