"""Jobs of the command line and of other programs, managed from Python."""

import json
import subprocess
import sys

import networkx
import pytest

import swarm
from swarm.errors import ConfigError, Refused
from tests.mesh_processes import clean_environment, wait_for

WAIT_S = 120


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=1, cores=2) as opened:
        yield opened


def detached(mesh, folder, verb, *words):
    home = f"--home={mesh.nodes_started.homes[0].root}"
    command = [sys.executable, "-m", "swarm", verb, home, "--detach", "--json", *words]
    done = subprocess.run(command, cwd=folder, env=clean_environment(), capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    return mesh.get_job(json.loads(done.stdout)["job"][:8])


def test_a_failed_map_is_read_retried_saved_and_removed(mesh, tmp_path):
    script = 'echo "out $0"; echo "err $0" >&2; echo "$0" > made.txt; test "$0" = a || test -e "$1"'
    (tmp_path / "work").mkdir()
    job = detached(
        mesh,
        tmp_path / "work",
        "map",
        "--",
        "sh",
        "-c",
        script,
        "{}",
        str(tmp_path / "mended"),
        ":::",
        "a",
        "b",
    )
    info = job.wait(WAIT_S)
    assert (info.state, info.total, info.done, info.failed) == ("failed", 2, 1, 1)
    assert info in mesh.list_jobs()
    assert [(task.name, task.state, bool(task.error)) for task in job.tasks()] == [
        ("a", "done", False),
        ("b", "failed", True),
    ]
    printed = {(one.task, one.stream, one.data) for one in job.logs()}
    assert {("a", "stdout", b"out a\n"), ("b", "stderr", b"err b\n")} <= printed
    with pytest.warns(UserWarning, match="some results are missing") as warned:
        assert [one.name for one in job.results()] == ["a"]
    assert [one.filename for one in warned] == [__file__]

    (tmp_path / "mended").touch()
    again = job.retry()
    assert again.wait(WAIT_S).state == "done"
    assert [(one.name, one.value, one.stdout, one.files) for one in again.results()] == [
        (name, None, f"out {name}\n".encode(), {"made.txt": f"{name}\n".encode()}) for name in "ab"
    ]
    assert again.save(tmp_path / "saved") == 2
    assert (tmp_path / "saved/b/made.txt").read_text() == "b\n"

    with pytest.raises(Refused):
        job.remove()  # its retry needs it
    again.remove()
    assert again.id not in [one.id for one in mesh.list_jobs()]


def test_a_script_counts_its_tasks_and_gives_its_output(mesh, tmp_path):
    source = (
        "import swarm\nwith swarm.connect() as m:\n print([m.submit(abs, -n).result() for n in range(3)])"
    )
    (tmp_path / "main.py").write_text(source)
    job = detached(mesh, tmp_path, "submit", "main.py")
    assert job.wait(WAIT_S).total == 3
    assert [one.stdout for one in job.results()] == [b"[0, 1, 2]\n"]
    assert len(job.tasks()) == 4


def test_a_running_job_is_suspended_resumed_and_cancelled(mesh, tmp_path):
    job = detached(mesh, tmp_path, "map", "--", "sleep", "{}", ":::", "600", "601")
    with pytest.raises(TimeoutError):
        job.wait(0.1)
    job.suspend()
    assert job.info().state == "suspended"
    job.resume()
    job.suspend("601")
    wait_for(lambda: job.tasks()[0].state == "running" and job.info().running == 1)
    job.cancel()
    assert job.wait(WAIT_S).state == "cancelled"


def test_values_of_a_graph_and_bad_ids(mesh):
    graph = networkx.DiGraph()
    graph.add_node("both", task=swarm.task(divmod, 7, 2, outputs=2))
    graph.add_node("large", task=swarm.task(bytes, 200_000))
    submitted = mesh.run_graph(graph)
    job = mesh.get_job(submitted.id)
    job.wait(WAIT_S)
    assert {one.name: one.value for one in job.results()} == {"both": [3, 1], "large": bytes(200_000)}
    with pytest.raises(Refused):
        mesh.get_job("zzzzzzzz")
    with pytest.raises(ConfigError):
        mesh.get_job(submitted)
