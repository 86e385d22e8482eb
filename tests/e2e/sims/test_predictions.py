"""`swarm sim predict` after real programs and jobs. Times have only lower bounds: the machine may be busy."""

import json
import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from swarm.cli.recordings.jobs import read_job
from swarm.errors import SwarmError
from tests.apart import mesh_apart

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

PROGRAM = """
import multiprocessing, pathlib, sys, time
def call(text):
    import click
    time.sleep(0.1)
    pathlib.Path(f"out{text[:2]}").write_bytes(pathlib.Path("data").read_bytes()[:100_000])
    return text * 2
if __name__ == "__main__":
    time.sleep(0.5)
    with multiprocessing.Pool(2) as pool:
        print(len(pool.map(call, [f"{at:02}" + sys.argv[1] * 1000 for at in range(20)], 1)))
"""
SHARING = """
import functools, multiprocessing, pathlib, subprocess, time, numpy
def read(name="data"): return pathlib.Path(name).read_bytes()
def mapped(): return numpy.memmap("data", mode="r")
def pause(_): time.sleep(0.06)
TABLE, load, keep_map = read(), functools.cache(read), functools.cache(mapped)
class Model: weights = read()
def one_file(n): pause(read())
def own_file(n): pause(read(f"{n}.bin"))
def in_child(n): pause(subprocess.run(["md5sum", "data"], capture_output=True))
def a_global(n): pause(TABLE)
def of_class(n): pause(Model.weights)
def cached(n): pause(load())
def new_map(n): pause(mapped()[n])
def kept_map(n): pause(keep_map()[n])
def global_map(n): pause(MAP[n])
def initialized(n): pause(n)
def given(n): pause(n)
def run(function, *setup):
    with multiprocessing.get_context("fork").Pool(2, *setup) as pool:
        pool.map(function, range(12), 1)
for function in one_file, own_file, in_child, a_global, of_class, cached, new_map, kept_map:
    run(function)
run(initialized, load)
run(given, len, [TABLE])
MAP = mapped()
run(global_map)
"""
SESSION = """
import swarm, time
def call(n): time.sleep(0.1)
with swarm.connect() as mesh:
    for _ in range(2):
        [one.result() for one in [mesh.submit(call, n) for n in range(4)]]
        time.sleep(1.5)
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    Path("job.py").write_text(PROGRAM)
    Path("data").write_bytes(os.urandom(300_000))


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("SWARM_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


@pytest.fixture(scope="module")
def mesh():
    with mesh_apart() as opened:
        yield opened


def swarm(*words, code=0, prefix=()):
    command = [*prefix, sys.executable, "-m", "swarm", *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL)
    assert done.returncode == code, done.stderr
    assert not code or len(done.stderr.splitlines()) == 1, done.stderr
    return done


def predict(*words):
    return json.loads(swarm("sim", "predict", "--json", "--out", "study", *words).stdout)


def test_a_run_without_a_mesh_is_recorded_without_its_arguments(home):
    swarm("sim", "predict", code=2)
    swarm("python", "job.py", "top-secret")
    (record,) = (home / "runs").iterdir()
    assert "top-secret" not in record.read_text()
    assert record.stat().st_size < 3000
    report = predict("--add", "4xpi5")
    assert [one["is_estimate"] for one in report["machines"]] == [False, *[True] * 4]
    workload = tomllib.loads(Path("study/workload.toml").read_text())
    (calls,) = workload["rounds"]
    assert (sum(calls["counts"]), calls["workers"]) == (20, 2)
    assert calls["shared_bytes"] == pytest.approx(300_000, 0.1)
    assert calls["size_bytes"] == pytest.approx(130_000, 0.03)
    assert min(calls["calls_s"]) >= 0.1
    assert calls["wait_share"] > 0
    assert workload["serial_s"] >= 0.5
    assert workload["package_bytes"] > 200_000
    assert swarm("sim", "predict", "job.py").stdout.startswith("job.py")
    record.write_text("[")
    assert str(record) in swarm("sim", "predict", code=2).stderr


def test_shared_data_counts_once_however_it_reaches_the_calls(home):
    pytest.importorskip("numpy")
    Path("job.py").write_text(SHARING)
    for number in range(12):
        Path(f"{number}.bin").write_bytes(bytes(300_000))
    swarm("python", "job.py")
    notes = " ".join(predict()["notes"])
    found = {
        one["function"].partition(":")[2]: (round(one["shared_bytes"] / 3e5), round(one["read_bytes"] / 3e5))
        for one in tomllib.loads(Path("study/workload.toml").read_text())["rounds"]
    }
    assert [found.pop("own_file"), found.pop("in_child")] == [(0, 1)] * 2
    assert (len(found), set(found.values())) == (9, {(1, 0)}), found
    assert ("in_child" in notes, "own_file" in notes) == (True, False)


def test_a_read_only_home_does_not_disturb_the_program(home):
    home.mkdir()
    prefix = ["unshare", "-rm", "sh", "-ec", 'mount -t tmpfs -o ro none "$0"; exec "$@"', str(home)]
    if subprocess.run([*prefix, "true"], check=False).returncode:
        pytest.skip("this host has no mount namespaces for ordinary users")
    done = swarm("python", "job.py", "x", prefix=prefix)
    assert (done.stdout, len(done.stderr.splitlines())) == ("20\n", 1)
    assert str(home) in swarm("sim", "predict", code=2, prefix=prefix).stderr


def test_a_run_on_nodes_has_them_and_all_calls(mesh):
    swarm("python", "--remote", "job.py", "x")
    assert [one["name"] for one in predict()["machines"]] == ["this computer", "pi1"]
    (calls,) = tomllib.loads(Path("study/workload.toml").read_text())["rounds"]
    assert sum(calls["counts"]) == 20
    assert calls["size_bytes"] == pytest.approx(103_000, 0.05)
    assert calls["shared_bytes"] == pytest.approx(300_000, 0.1)


def test_a_map_has_its_times_files_and_nodes(mesh):
    for name in "abcdef":
        Path(name).write_bytes(os.urandom(400_000))
    swarm("map", "--", "sh", "-c", 'sleep 0.3; cat "$0" > "$0.out"', "{}", ":::", *"abcdef")
    report = predict(mesh.call("jobs", {})[-1]["job"], "--add", "2xpi1")
    assert sorted(one["name"] for one in report["machines"]) == ["pi0", "pi1", "pi1-1", "pi1-2"]
    tasks = json.loads(Path("study/workload.json").read_text())["tasks"]
    sizes = [(one["duration_s"] > 0, sum(item["size_bytes"] for item in one["outputs"])) for one in tasks]
    assert sorted(has_run for has_run, size in sizes if size >= 400_000) == [False] * 6 + [True] * 6
    assert json.loads(swarm("sim", "run", "study/scenario.toml", "--json").stdout)["jobs_done"] == 1
    assert "nosuchjob" in swarm("sim", "predict", "nosuchjob", code=1).stderr


def test_a_script_has_its_tasks_and_the_serial_part_between_them(mesh):
    Path("job.py").write_text(SESSION)
    swarm("submit", "job.py")
    *_, job = [one["job"] for one in mesh.call("jobs", {}) if "script" in one]
    assert predict(job, "--add", "4xpi5")["parts_s"]["serial"] > 2.5
    names = [one["name"] for one in json.loads(Path("study/workload.json").read_text())["tasks"]]
    calls = [at for at, name in enumerate(names) if "call" in name]
    assert len(calls) == 8
    assert "(client)" in names[calls[3] : calls[4]]


def test_a_spread_script_keeps_the_times_of_its_pool(mesh):
    Path("job.py").write_text(PROGRAM.replace("import click", "pass"))
    swarm("submit", "--spread", "job.py", "x")
    job = [one["job"] for one in mesh.call("jobs", {}) if "script" in one][-1]
    # The jobs of its pools expire after a minute.
    record = read_job(lambda op, args: [] if op == "jobs" else mesh.call(op, args), job)
    (calls,) = record["program"]["rounds"]
    assert sum(calls["counts"]) == 20
    assert calls["size_bytes"] > 0
    assert record["program"]["serial_s"] >= 0.5
    report = predict(job, "--remove", record["hosts"][0]["name"])
    assert [one["name"] for one in report["machines"]] == [record["hosts"][1]["name"]]
    with pytest.raises(SwarmError, match="swarm python"):
        read_job(lambda op, args: {} if "costs" in args else mesh.call(op, args), job)
