"""Rounds of writing calls cost the client little more among many files than among few."""

import contextlib
import statistics

import pytest

from tests.mesh_processes import Host, finished_json, free_port

pytestmark = pytest.mark.bench

PROGRAM = """
import multiprocessing, os, pathlib, sys, time

def work(number):
    pathlib.Path(f"{sys.argv[1]}/{number}.out").write_text(pathlib.Path(f"data/0/{number}.txt").read_text())
    return "workspace-" in os.getcwd()

if __name__ == "__main__":
    with multiprocessing.Pool() as pool:
        for turn in range(20):
            assert all(pool.map(work, range(4 * turn, 4 * turn + 4))), "a call has run on the client"
    print(time.process_time())
"""


def client_seconds(host, project, output):
    """Return the processor time of one run, from the start of Python."""
    command = ["sh", "-c", 'cd "$0" && exec "$@"', str(project), host.python, "-m", "swarm", "python"]
    variables = {"SWARM_HOME": str(host.nodes[0].home.root)}
    seconds = finished_json(
        host.spawn(*command, "--remote", "--unchecked", "job.py", output, environment=variables), 300
    )
    assert len([path.unlink() for path in list((project / output).glob("*.out"))]) == 80
    return seconds


@pytest.mark.parametrize(("per_folder", "output"), [(500, "out"), (50_000, "data/0")], ids=["tree", "flat"])
def test_ten_times_the_files_cost_at_most_twice_as_much(tmp_path, capsys, per_folder, output):
    seconds = []
    with contextlib.closing(Host()) as host:
        options = f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1"
        host.node("board", *options.split()).join("--new")
        for count in (5_000, 50_000):
            (project := tmp_path / str(count)).joinpath("out").mkdir(parents=True)
            (project / "job.py").write_text(PROGRAM)
            for number in range(count):
                (folder := project / f"data/{number // per_folder}").mkdir(parents=True, exist_ok=True)
                (folder / f"{number}.txt").write_text("x")
            seconds.append(statistics.median([client_seconds(host, project, output) for _ in range(3)]))
    few, many = seconds
    with capsys.disabled():
        print(f"\nclient: {few:.2f} s among 5,000 files, {many:.2f} s among 50,000: {many / few:.2f}")
    assert many <= 2 * few
