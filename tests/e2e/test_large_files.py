"""No process holds a file whole: its peak memory stays below the size of the file, on one real node."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(300),
    pytest.mark.skipif(sys.platform != "linux", reason="peaks are read as Linux counts them"),
]

SIZE = 150_000_000
MEASURED = """
import resource, subprocess, sys
code = subprocess.run([sys.executable, *sys.argv[1:]]).returncode
print("peak", resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss, "kB", file=sys.stderr)
sys.exit(code)
"""
"""A process inherits the peak of its parent, so that has to be a small one."""
PROGRAM = f"""
import sys, networkx, swarm
def write():
    with open("large", "wb") as file:
        file.truncate({SIZE})
with swarm.connect() as mesh:
    if "graph" in sys.argv:
        graph = networkx.DiGraph()
        graph.add_node("write", task=write)
        mesh.run_graph(graph).result()
    else:
        mesh.submit(write).result()
print("peak", open("/proc/self/status").read().split("VmHWM:")[1].split()[0], "kB", file=sys.stderr)
"""
COMMAND = f"truncate -s {SIZE} large"


@pytest.fixture(scope="module", autouse=True)
def _node(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SWARM_HOME", str(tmp_path_factory.mktemp("home")))
        swarm = [sys.executable, "-m", "swarm"]
        options = ["--new", "--no-multicast", "--listen", "127.0.0.1", "--cores", "2"]
        subprocess.run([*swarm, "join", *options], input=b"", check=True)
        yield
        subprocess.run([*swarm, "stop"], input=b"", check=True)


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    Path("program.py").write_text(PROGRAM)
    Path("flow.toml").write_text(f'[[tasks]]\nid = "write"\ncommand = "{COMMAND}"\n')


def check_streamed(*words, place="."):
    """Run Python, which must leave one large file in a folder, and return the id of its job."""
    with Path("../printed").open("wb") as printed:
        command = [sys.executable, "-S", "-c", MEASURED, *words]
        done = subprocess.run(
            command, input="", stdout=printed, stderr=subprocess.PIPE, text=True, check=False
        )
    assert done.returncode == 0, done.stderr
    (large,) = [path for path in Path(place).rglob("*") if path.stat().st_size >= SIZE]
    large.unlink()
    peaks = [int(peak) * 1024 for peak in re.findall(r"peak (\d+) kB", done.stderr)]
    assert max(peaks) < SIZE, words
    return (re.findall(r"job ([a-z2-7]{16})", done.stderr) or [""])[0]


@pytest.mark.parametrize("kind", ["graph", "future"])
@pytest.mark.parametrize(
    "runner", [[], pytest.param(["-m", "swarm", "submit"], marks=pytest.mark.gate)], ids=["python", "submit"]
)
def test_a_program_saves_a_file_in_pieces(runner, kind):
    check_streamed(*runner, "program.py", kind)


@pytest.mark.parametrize(
    "work", [["submit", "flow.toml"], ["map", "--range", "1", "--", "sh", "-c", COMMAND]]
)
def test_commands_and_their_results_save_a_file_in_pieces(work):
    job = check_streamed("-m", "swarm", *work)
    for options in (["--save"], ["-o"], ["--follow", "--save"]):
        check_streamed("-m", "swarm", "results", job, *options, "../saved", place="../saved")


def test_a_workflow_sends_its_input_in_pieces():
    with Path("../input").open("wb") as file:
        file.truncate(SIZE)
    Path("flow.toml").write_text('[[tasks]]\nid = "copy"\ncommand = "cat > large"\nstdin = "file:../input"\n')
    check_streamed("-m", "swarm", "submit", "flow.toml")


def test_a_map_prints_in_pieces():
    check_streamed(
        "-m", "swarm", "map", "--range", "1", "--", "sh", "-c", f"head -c {SIZE} /dev/zero", place=".."
    )
