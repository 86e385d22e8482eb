"""Rounds of writing calls cost the client little more among many files than among few."""

import contextlib
import os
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


PHOTOS = """
import json, multiprocessing, os, pathlib, time

def work(number):
    began = time.time()
    pathlib.Path(os.environ["PHOTOS"], f"{number}.jpg").read_bytes()
    time.sleep(0.2)
    return -began if "SWARM_NODE" in os.environ else began  # the check excuses times

if __name__ == "__main__":
    start = time.time()
    with multiprocessing.Pool() as pool:
        calls = pool.map(work, range(150 * os.cpu_count()), 1)
    local = sorted([start, *[began for began in calls if began > 0]])
    figures = {
        "first_call_s": local[1] - start,
        "longest_gap_s": max(b - a for a, b in zip(local, local[1:])),
        "on_nodes": len(calls) + 1 - len(local),
        "cpu_s": time.process_time(),
        "peak_mib": int(pathlib.Path("/proc/self/status").read_text().split("VmHWM:")[1].split()[0]) / 1024,
    }
    print(json.dumps({name: round(value, 2) for name, value in figures.items()}))
"""


def test_an_added_folder_of_100_000_photos_costs_at_most_100_mib(tmp_path, capsys):
    (project := tmp_path / "code").mkdir()
    (photos := tmp_path / "Pictures").mkdir()
    (project / "job.py").write_text(PHOTOS)
    runs = {}
    with contextlib.closing(Host()) as host:
        options = f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1"
        (node := host.node("board", *options.split())).join("--new")
        invitation = node.ask("invite", {"client": True})["invitation"]
        variables = {
            "SWARM_MESH": invitation,
            "SWARM_HOME": str(host.folder / "laptop"),
            "PHOTOS": str(photos),
        }
        command = ["sh", "-c", 'cd "$0" && exec "$@"', str(project), host.python, "-m", "swarm", "python"]
        for count in (150 * os.cpu_count(), 100_000):
            for number in range(count):
                with (photos / f"{number}.jpg").open("wb") as file:
                    file.truncate(5000)
            process = host.spawn(*command, "--with", "../Pictures", "job.py", environment=variables)
            runs[count] = finished_json(process, 300)
    with capsys.disabled():
        print("", *[f"{count:,} photos: {figures}" for count, figures in runs.items()], sep="\n")
    few, many = runs.values()
    assert many["on_nodes"]
    assert many["peak_mib"] - few["peak_mib"] <= 100
