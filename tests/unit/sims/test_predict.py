"""Predictions for workloads whose times can be worked out, and for edited and faulty files."""

import json

import pytest

from sims.__main__ import main
from sims.prediction.coarsening import coarsened
from sims.prediction.machines import Machines, link_rate
from sims.prediction.program import PoolModel, Program, Round
from sims.prediction.report import report_lines, report_of
from sims.prediction.study import Study, study_of, write_study
from sims.scenario.mesh import HostGroup
from sims.workload.graph import GraphBuilder
from swarm.scheduler.jobs.history import History
from swarm.wire.codec import Body

pytestmark = [pytest.mark.slow, pytest.mark.gate]

LAPTOP = Machines((HostGroup(name="laptop"),))
BAG = {"counts": (400,), "calls_s": (0.5,)}


def predicted(added="3xspeed=1", program=None, **fields):
    model = PoolModel(program or Program(), (Round(**BAG | fields),))
    return model.predict(LAPTOP.changed((added,), ()))


@pytest.mark.parametrize(
    ("fields", "least_s", "limit"),
    [
        ({}, 50, "cores"),
        ({"serial_s": 5000}, 5050, "serial"),
        ({"main_s": 150}, 150, "serial"),
        ({"limit": 2, "workers": 2}, 100, "size"),
        ({"is_local": True}, 200, "local"),
        ({"size_bytes": 6_250_000}, 100, "link"),
        ({"counts": (1, 20), "calls_s": (100, 0.5), "chunk_size": 1}, 100, "tasks"),
        ({"added": "3xspeed=0.2"}, 125, "cores"),
        ({"added": "3xspeed=0.2", "wait_share": 1}, 50, "cores"),
        ({"added": "speed=1", "program": Program(core_share=0.5)}, 200 / 3, "cores"),
        ({"program": Program(is_remote=True, is_checked=False, is_submitted=True)}, 50, "cores"),
        ({"program": Program(is_remote=True), "added": "speed=0.25"}, 800, "cores"),
        ({"added": "3xspeed=0.2,workers=4"}, 125, "cores"),
        ({"shared_bytes": 6_250_000}, 50, "cores"),
        ({"repeat": 100}, 5000, "cores"),
        ({"counts": (10**9,), "calls_s": (0.001,)}, 250_000, "cores"),
        ({"calls_s": (7200,)}, 720_000, "cores"),
    ],
)
def test_a_pool_comes_close_to_the_bound_that_is_named(fields, least_s, limit):
    result = predicted(**fields)
    assert result.limit == limit
    assert least_s - 1e-6 <= result.seconds <= (1.5 if limit == "link" else 1.15) * least_s


def test_packages_delay_only_the_first_run_on_new_machines():
    program = Program(package_bytes=200_000_000)
    result = predicted(program=program)
    assert (result.seconds, result.packages_s > 10) == (predicted().seconds, True)
    owned = Machines((*LAPTOP.hosts, HostGroup(name="pi")))
    assert PoolModel(program, (Round(**BAG),)).predict(owned).packages_s == 0


def test_a_record_that_the_model_cannot_explain_gets_a_note():
    studies = [Study("a", PoolModel(Program(), (Round(**BAG),)), LAPTOP, seconds) for seconds in (210, 400)]
    assert [len(report_of(one, LAPTOP, False)["notes"]) for one in studies] == [0, 1]


def test_large_bags_are_merged_but_keep_their_work_bytes_and_long_tasks():
    builder, barrier = GraphBuilder("two bags"), []
    for _ in range(2):
        files = [builder.add("(input)", 0, (), [at], 0) for at in range(2000)]
        bag = [
            builder.add("f", 1 if at > 3 else 500, [(one, 0), *barrier], [7, 0])
            for at, one in enumerate(files)
        ]
        barrier = [(builder.add("(client)", 3, [(one, 1) for one in bag], [0], 0), 0)]
    graph = builder.build()
    merged = coarsened(graph, 100)
    assert 200 <= merged.task_names.count("f") <= 210
    assert (merged.work_s(), sum(merged.sizes_bytes)) == (graph.work_s(), sum(graph.sizes_bytes))
    assert merged.critical_path_s() == 1006
    assert coarsened(graph, 2000) is graph


@pytest.mark.parametrize("times", [b"", b"times"])
def test_an_archive_keeps_the_times_of_pools(times):
    history, restored = History(), History()
    history.pool_times = times
    restored.restore(Body(history.to_wire({}, 0.0)))
    assert restored.pool_times == times


def test_the_error_of_the_model_is_no_gain():
    study = Study("a", PoolModel(Program(), (Round(**BAG),)), LAPTOP, 400)
    report = report_of(study, LAPTOP.changed(("speed=1",), ()), False)
    assert f" {200 / report['seconds']:.2f} " in report_lines(report)[2]


@pytest.mark.parametrize(
    ("words", "fix"),
    [(["--add", "4", "pi5"], "4xpi5"), (["."], "--out"), ([".", "--round-trip", "10"], "10ms")],
)
def test_a_likely_slip_gets_its_fix(tmp_path, monkeypatch, capsys, words, fix):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SWARM_HOME", str(tmp_path))
    assert main(["predict", *words]) == 2
    assert fix in capsys.readouterr().err


def test_a_short_program_gains_nothing():
    result = predicted(counts=(4,))
    assert (result.seconds, result.limit) == (pytest.approx(2), "short")


@pytest.mark.parametrize("text", ["40Mbit", "40 mbit/s", "40Mbps", ".04Gbit", "5MB/s", "5000kB"])
def test_rates(text):
    assert link_rate(text) == pytest.approx(5e6)


def written(folder, kind):
    """Write 200 s of work on one core."""
    record = {"name": "a $b$ \x1b", "seconds": 200, "speed": 2.0, "notes": []}
    record["hosts"] = [{"name": "laptop", "cores": 1, "speed": 1}]
    if kind == "pool":
        record["program"] = {"rounds": [{"counts": [40], "calls_s": [5.0], "size_bytes": 10**6}]}
    else:
        tasks = [{"name": "(input)", "duration_s": 0, "outputs": [{"size_bytes": 10**6}]}] * 40
        tasks += [{"name": "f", "duration_s": 5.0, "inputs": [[at, 0]]} for at in range(40)]
        record |= {"tasks": [one | {"id": at} for at, one in enumerate(tasks)], "serial_s": 0}
        record["is_map"] = kind == "map"
    study = study_of(record)
    write_study(study, study.machines, folder)
    return folder


@pytest.fixture
def predict(capsys):
    def run(*words):
        assert main(["predict", "--json", *map(str, words)]) == 0
        return json.loads(capsys.readouterr().out)

    return run


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


@pytest.mark.parametrize("kind", ["pool", "map", "job"])
def test_written_files_run_again_after_editing(tmp_path, predict, kind):
    out = tmp_path / "out"
    first = predict(written(tmp_path, kind), "--add", "speed=3", "--out", out)
    assert first["before"]["seconds"] == pytest.approx(200, 0.02)
    assert 50 <= first["seconds"] < 62
    assert predict(out)["seconds"] == first["seconds"]
    assert predict(out, "--link", "1Mbit")["seconds"] > 110
    edit(next(out.glob("workload.*")), "5.0", "50.0")
    edit(out / "scenario.toml", "speed = 3.0", "speed = 1.0")
    assert 1000 <= predict(out / "scenario.toml")["seconds"] < 1150
    assert predict(out, "--remove", "all")["seconds"] == pytest.approx(2000, 0.02)
    if kind != "pool":
        assert predict(out, "--remove", "laptop")["seconds"] == pytest.approx(2000, 0.02)
        assert main(["run", str(tmp_path / "scenario.toml")]) == 0


@pytest.mark.parametrize("kind", ["pool", "job"])
def test_energy_is_idle_watts_for_the_whole_time_and_busy_watts_for_the_work(tmp_path, predict, kind):
    assert predict(written(tmp_path, kind))["energy"]["wh"] is None
    report = predict(tmp_path, "--add", "idle_watts=36,busy_watts=108", "--out", tmp_path / "out")
    assert report["energy"]["wh"] == pytest.approx(report["seconds"] / 100 + 2, 0.05)
    assert (report["energy"]["is_estimate"], report["energy"]["hosts_without_watts"]) == (False, ["laptop"])
    assert predict(tmp_path / "out")["energy"] == report["energy"]
    assert " Wh (estimate)" in "".join(report_lines(predict(tmp_path, "--add", "pi5")))


def test_boards_are_estimates_relative_to_the_laptop_and_are_plotted(tmp_path, predict):
    pytest.importorskip("matplotlib")
    report = predict(written(tmp_path, "pool"), "--add", "2xPi4", "--plot", tmp_path / "a.svg")
    assert [(one["speed"], one["is_estimate"]) for one in report["machines"]] == [
        (1, False),
        *[(0.1, True)] * 2,
    ]
    times = {one["machines"]: one["seconds"] for one in report["series"]}
    assert times[1] > times[3] == report["seconds"] > times[7]
    assert "(estimate)" in (tmp_path / "a.svg").read_text()


@pytest.mark.parametrize(
    "words",
    [
        *[
            ["--add", one]
            for one in (
                "4xpi9",
                "0xpi5",
                "999xpi5",
                "speed=0",
                "speed=nan",
                "cores=1,cores=2",
                "",
                "workers=0",
                "idle_watts=3",
            )
        ],
        *[["--link", one] for one in ("40", "40Mb", "fast")],
        ["--remove", "nobody"],
        ["--add", "pi5", "--remove", "laptop"],
        ["--round-trip", "50"],
    ],
)
def test_a_faulty_option_gets_one_line_with_its_value(tmp_path, capsys, words):
    assert main(["predict", str(written(tmp_path, "pool")), *words]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert words[-1] in line


@pytest.mark.parametrize(
    ("file", "old", "new"),
    [
        ("workload.toml", "[5.0]", "[5.0, 1.0]"),
        ("workload.toml", "[5.0]", "[-5.0]"),
        ("workload.toml", "workers = 1", "workers = 0"),
        ("workload.toml", "[[rounds]]", "[rounds]"),
        ("scenario.toml", "cores =", "loss ="),
        ("scenario.toml", "benchmark=2.0", "benchmark=x"),
    ],
)
def test_a_faulty_edit_gets_one_line_with_its_file(tmp_path, capsys, file, old, new):
    edit(written(tmp_path, "pool") / file, old, new)
    assert main(["predict", str(tmp_path)]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert file in line


def test_edited_files_are_not_overwritten(tmp_path):
    before = (written(tmp_path, "pool") / "scenario.toml").read_text()
    assert main(["predict", str(tmp_path), "--add", "pi5", "--out", str(tmp_path)]) == 2
    assert (tmp_path / "scenario.toml").read_text() == before
