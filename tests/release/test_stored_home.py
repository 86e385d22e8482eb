"""What a release stored opens whole, its jobs finish, and the commands report the same JSON fields."""

import json
import pickle
import re
import shutil
import sys
import time

import pytest

import swarm
import swarm.fs
from tests.mesh_processes import Host, clean_environment, free_port, wait_for
from tests.release.recorded import LATEST, RELEASES, read, recorder

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

OPEN_POOL = """
import multiprocessing, swarm, time
if __name__ == "__main__":
    with multiprocessing.Pool() as pool:
        pool.map(abs, range(2))
        swarm.connect().open_job("abandoned").submit(swarm.task(abs, 1, tags=["gate=shut"]))
        time.sleep(3600)
"""


def parameters_of(releases):
    """Return them as parameters. The gate has the oldest and the newest release."""
    gated = (RELEASES[0], RELEASES[-1])
    return [
        pytest.param(path, id=path.name, marks=[pytest.mark.gate] if path in gated else [])
        for path in releases
    ]


@pytest.fixture(params=parameters_of(RELEASES))
def stored(request, monkeypatch):
    """Yield a release and a node, not started yet, in the home that the release wrote."""
    for name, value in clean_environment().items():
        monkeypatch.setenv(name, value)
    host = Host()
    try:
        recorder.unpack_home(request.param / "home.tar.gz", host.folder)
        yield request.param, host.node("home")
    finally:
        host.close()


def job_named(node, name):
    return next(job for job in node.ask("jobs") if job["name"] == name)


def attempts_of(node, name, *finished):
    """Return the numbers of attempts of a job's tasks whose names begin so.

    The other tasks do not count: on a busy node, one may be given back before it starts.
    """
    tasks = recorder.ask(node.home.root, f"job {job_named(node, name)['job']}")["tasks_detail"]
    return {task["attempts"] for task in tasks if task["name"].startswith(finished)}


def has_python_of_recording(node):
    """Return whether finished functions count: another Python has other code. Up to 0.9.0 it was 3.11."""
    return list(sys.version_info[:2]) == read(node.host.folder / "facts.json").get("python", [3, 11])


def saved_results(node, name):
    job, folder = job_named(node, name)["job"], node.host.folder / name
    recorder.run(node.home.root, "-m", "swarm", "results", job, "-o", str(folder))
    return sorted(file.read_bytes() for file in folder.iterdir())


def saved_result(node, name):
    [content] = saved_results(node, name)
    return content


def add_open_pool_and_cancelled_job(node):
    """Give the reports the fields of the stored pools, which are dropped a minute after their end."""
    folder = node.host.folder / "open"
    folder.mkdir()
    (folder / "open_pool.py").write_text(OPEN_POOL)

    def submit(words):
        command = ("-m", "swarm", "submit", "--detach", *words.split())
        return recorder.run(node.home.root, *command, folder=folder.name).strip()

    node.ask("cancel", {"job": submit("--name=cancelled --tag=gate=shut --command -- true")})
    script = submit("--spread open_pool.py")
    wait_for(lambda: job_named(node, "cancelled")["state"] == "cancelled", what="the cancelled job")
    wait_for(lambda: any(job.get("parent") == script and "chunks" in job for job in node.ask("jobs")), 60)
    wait_for(lambda: any(job["name"] == "abandoned" for job in node.ask("jobs")), 60, "the script's job")
    node.ask("cancel", {"job": job_named(node, "abandoned")["job"], "abandon": True})
    assert job_named(node, "abandoned")["is_abandoned"]


def check_reports_keep_their_fields(node):
    add_open_pool_and_cancelled_job(node)
    now = recorder.reports(node.home.root)
    for command, old in read(LATEST / "reports.json").items():
        typed = {field.partition(":")[0] for field in now[command] if ":" in field}
        # A sensor that this machine lacks is null here, and has no type.
        expected = {field for field in old if ":" not in field or field.partition(":")[0] in typed}
        assert sorted(expected - set(now[command])) == [], f"swarm {command} --json lost fields"


def test_a_stored_home_opens_and_finishes(stored):
    release, node = stored
    home, facts = node.home.root, read(node.host.folder / "facts.json")
    recorder.finish_jobs(home)

    assert node.ask("status")["node"] == facts["node"]
    keys = recorder.ask(home, "key list")["keys"]
    assert [key["fingerprint"] for key in keys if key["state"] == "primary"] == [facts["key"]]
    rules = {rule["rule"]: rule["value"] for rule in recorder.ask(home, "policy")["rules"]}
    assert (rules["frozen_s"], rules["upload_rate"]) == (77, 5_000_000)
    jobs = {job["name"]: job["state"] for job in node.ask("jobs")}
    assert (jobs["finished"], jobs["unfinished"]) == ("done", "done")
    assert attempts_of(node, "finished", "large") == attempts_of(node, "unfinished", "pack") == {1}
    described = json.loads(saved_result(node, "unfinished"))
    assert described == ["LARGE", "RED", "shelf/3", True, True, 40, 7, 10, 9]

    if release == LATEST:
        check_reports_keep_their_fields(node)
    else:
        recorder.ask(home, "stop")

    node.host.spawn(node.host.python, "-P", "-m", "swarm.daemon", "--home", str(home))  # as service files do
    # A session may be dropped a minute after its end. Most are named after their scripts.
    kept = {name for name in jobs if ".py" not in name and name != "finished calls"}
    wait_for(lambda: kept <= {job["name"] for job in node.ask("jobs")}, what=f"{kept} after a restart")
    assert saved_result(node, "finished") == bytes(range(256)) * 8192


def check_half_finished_work_ends_and_saves_its_files(node):
    home, drawn = node.home.root, read(node.host.folder / "facts.json")["halves"]

    def saved(name):
        wait_for(lambda: job_named(node, name)["state"] != "running", 120, f"the end of {name}")
        job, folder = job_named(node, name), node.host.folder / "saved" / name
        assert job["state"] == "done", job["reason"]
        recorder.run(home, "-m", "swarm", "results", job["job"], "--save", str(folder), "--tree")
        return files_in(folder)

    for name in ("functions", "mixed"):
        files = saved(name)
        tokens = [files.pop(f"{name}.{number}") for number in range(3)]
        assert files == {f"{name}.all": "".join(tokens)}
        if name == "functions" and has_python_of_recording(node):
            assert sorted(tokens) == drawn[name], "finished tasks do not run again"

    expected = {"fan_out.all": "A\nA\nB\nB\nC\nC\n"}
    for letter in "abc":
        line = f"{letter}\n"
        expected |= {
            f"parts/a{letter}": line,
            f"marked/a{letter}": line * 2,
            f"upper/a{letter}": line.upper() * 2,
        }
    assert saved("fan_out") == expected
    assert saved("declared") == {"declared.all": "c\nb\n"}
    assert saved("counts") == {"early.count": "1\n", "late.count": "20\n"}
    assert saved("map") == {"early.count": "1\n", "small.count": "20\n", "large.count": "300000\n"}
    assert attempts_of(node, "fan_out", "split", "mark") == attempts_of(node, "declared", "reverse") == {1}


def check_half_finished_fan_outs_end(node):
    home, saved = node.home.root, node.host.folder / "widened"
    jobs = {name: job_named(node, name)["job"] for name in ("widening", "fanned")}
    wait_for(lambda: all(job_named(node, name)["state"] != "running" for name in jobs), 120, "the fan-outs")

    assert saved_result(node, "fanned") == b"early1:40000 late1:40000 early2:40000 late2:40000"
    recorder.run(home, "-m", "swarm", "results", jobs["widening"], "--save", str(saved), "--tree")
    names = ["early1", "early2", "late1", "late2"]
    lines = [(saved / "drawn" / name).read_text() for name in names]
    assert [line.split()[0] for line in lines] == names
    assert (saved / "widening.all").read_text() == "".join(lines)
    assert attempts_of(node, "widening", "list", "draw[early") == {1}
    assert attempts_of(node, "fanned", "names", "fill[early") == {1}


def files_in(folder):
    return {
        path.relative_to(folder).as_posix(): path.read_text() for path in folder.rglob("*") if path.is_file()
    }


@pytest.mark.parametrize("stored", parameters_of(RELEASES[9:]), indirect=True)
def test_a_half_saved_map_is_completed_with_each_append_once(stored):
    _, node = stored
    recorder.join(node.home.root, "")
    job = wait_for(lambda: [job for job in node.ask("jobs") if job["name"] == "half_saved"], 60)[0]["job"]
    with recorder.own_folder() as folder:
        shutil.copytree(node.host.folder / "half_saved", folder)
        # Copies have a new ctime, so they would count as changed by the user since the submission.
        destination = node.home.destinations / f"{job}.json"
        destination.write_text(json.dumps(read(destination) | {"submitted_at": time.time()}))
        before = files_in(folder)
        assert sorted(before["moved.log"].split()) == ["saved1", "saved2", "start"]

        recorder.run(node.home.root, "-m", "swarm", "attach", job, folder=str(folder))
        completed = files_in(folder)
        for command in ("results", "attach"):
            recorder.run(node.home.root, "-m", "swarm", command, job, folder=str(folder))
            assert files_in(folder) == completed, f"`swarm {command}` has saved something again"

    log = completed.pop("moved.log")
    assert log.startswith(before["moved.log"])
    assert sorted(log.split()) == sorted(["start", *recorder.NOTES])
    expected = {f"upper/{name}": f"{name.upper()}\n" for name in recorder.NOTES}
    assert completed == {"pyproject.toml": "", "upper/README": "", **expected}
    assert attempts_of(node, "half_saved", "notes/saved", "notes/unsaved") == {1}


@pytest.mark.parametrize("stored", parameters_of(RELEASES[1:]), indirect=True)
def test_what_each_release_began_to_store_opens(stored, monkeypatch):
    release, node = stored
    before = {
        path.name: path.read_text()
        for name in ("ticks", "starts", "tally")
        for path in node.home.root.glob(f"folders/*/{name}")
    }
    recorder.join(node.home.root, "--tag gate=open")
    check_archives_checkpoints_and_actors(release, node, monkeypatch)
    if release in RELEASES[2:]:
        check_files_schedules_services_and_lasting_folders(release, node, before)
    if release in RELEASES[3:]:
        check_wheels_sent_files_appended_logs_and_unfinished_maps(node)
    if release in RELEASES[4:]:
        check_workspaces_late_packages_and_spread_scripts(node, before["tally"])
    if release in RELEASES[5:]:
        check_added_folders_and_records_of_runs_and_calls(release, node)
    if release in RELEASES[6:]:
        check_steps_and_checkpoints_of_scripts(node)
        check_failed_jobs_are_updated(node)
    if release in RELEASES[7:]:
        check_submitted_graphs_keep_their_finished_tasks(release, node)
    if release in RELEASES[8:]:
        check_half_finished_work_ends_and_saves_its_files(node)
    if release in RELEASES[9:]:
        check_half_finished_fan_outs_end(node)
    check_quorums(node)  # last, since it adds a node


def check_archives_checkpoints_and_actors(release, node, monkeypatch):
    home, session = node.home.root, read(node.host.folder / "facts.json")["session"]
    monkeypatch.setenv("SWARM_HOME", str(home))

    with swarm.connect() as mesh:
        early, gated = (mesh.borrow(shared) for shared in pickle.loads(bytes.fromhex(session["futures"])))
        assert early.result(timeout=60) == bytes(5000)
        # In the home of 0.10.0, this call lacks an input of its dead client. That release waits too.
        waiting = int(release.name == "0.10.0")
        if waiting:
            reason = "no running node has an input of task 'len'"
            wait_for(lambda: any(reason in job["reason"] for job in node.ask("jobs")), 60, "the reason")
        else:
            assert gated.result(timeout=60) == 5000
        assert mesh.get_actor("visits").add().result(timeout=60) == 41, "it restarts from its constructor"
    counts = [(job["tasks"]["total"], job["tasks"]["done"]) for job in node.ask("jobs")]
    assert (session["tasks"], session["tasks"] - waiting) in counts, "the checkpoint counts forgotten tasks"

    archived = job_named(node, "archived")
    assert (archived["state"], archived["attempts"]) == ("done", 2)
    assert saved_results(node, "archived") == [bytes(300_000), b"small"]
    assert "kept in the archive" in recorder.run(home, "-m", "swarm", "logs", archived["job"])


def check_quorums(node):
    home = node.home.root
    waiting = job_named(node, "quorum")
    assert (waiting["state"], waiting["tasks"]["done"]) == ("running", 1)
    second = node.host.node("second", *f"--no-multicast --listen 127.0.0.1 --port {free_port()}".split())
    second.join(recorder.ask(home, "invite")["invitation"], "--tag", "gate=open")
    for name in ("quorum", "resumed"):
        wait_for(lambda name=name: job_named(node, name)["state"] == "done", 60, f"the end of {name}")
        assert set(saved_results(node, name)) == {b"42"}  # 0.10.0 keeps both results of the quorum


def check_files_schedules_services_and_lasting_folders(release, node, before):
    home = node.home.root
    [folder] = [path.parent for path in home.glob("folders/*/note")]

    with swarm.connect(home=home) as mesh:
        files = swarm.fs.FileSystem(mesh)
        paths = [info.path for info in files.list(recursive=True) if files.isfile(info.path)]
        assert {path: files.read_bytes(path) for path in paths} == {
            "/large": bytes(range(256)) * 20_000,
            "/notes/año 1.txt": b"second",
            "/notes/empty": b"",
            "/notes/moved": b"moved",
        }
    wait_for(
        lambda: all(len((folder / name).read_text()) > len(before[name]) for name in ("ticks", "starts")),
        120,
        "a run of the schedule and a start of the service",
    )
    assert (folder / "note").read_text() == "kept\n"
    for listing, removal, name in (
        ("cron list", "cron remove", "tick"),
        ("service ps", "service stop", "web"),
    ):
        others = ["tally"] if name == "tick" and release in RELEASES[4:] else []
        assert sorted(row["name"] for row in recorder.ask(home, listing)) == [*others, name]
        recorder.run(home, "-m", "swarm", *removal.split(), name)
        assert [row["name"] for row in recorder.ask(home, listing)] == others


def check_wheels_sent_files_appended_logs_and_unfinished_maps(node):
    home, saved = node.home.root, node.host.folder / "saved"

    names = {"sent", "required", "logged", "map"}
    wait_for(lambda: names <= {job["name"] for job in node.ask("jobs") if job["state"] == "done"}, 120)

    def printed(command, name, *words):
        return recorder.run(home, "-m", "swarm", command, job_named(node, name)["job"], *words)

    for name in ("sent", "map"):
        printed("results", name, "--save", str(saved), "--tree")
    assert (saved / "report.txt").read_text() == "1.5 7 a,b\n"
    counts = {path.stem: int(path.read_text()) for path in saved.rglob("*.count")}
    assert counts == {"early": 1, "small": 20, "large": 300_000}
    assert "2.5 a,b" in printed("attach", "required")
    logged = printed("logs", "logged", "--json")
    assert re.findall(r"line (\d)", logged) == list("12345")


def check_workspaces_late_packages_and_spread_scripts(node, before):
    home, saved = node.home.root, node.host.folder / "saved"
    [tally] = home.glob("folders/*/tally")

    names = {"written", "late", "spread"}
    wait_for(lambda: names <= {job["name"] for job in node.ask("jobs") if job["state"] == "done"}, 120)
    jobs = {name: job_named(node, name)["job"] for name in names}
    for job in jobs.values():
        recorder.run(home, "-m", "swarm", "results", job, "--save", str(saved), "--tree")
    assert (saved / "done.txt").read_text() == "done"
    assert (saved / "late.txt").read_text() == "3.5 [3, 400000]\n"
    assert [int((saved / f"{number}.square").read_text()) for number in range(5)] == [0, 1, 4, 9, 16]
    assert sorted((saved / "history.csv").read_text().split()) == [*"01234", "start"]
    assert "last [16]" in recorder.run(home, "-m", "swarm", "logs", jobs["spread"])
    wait_for(lambda: tally.read_text().startswith(f"{before}2\n"), 120, "a run of the schedule")


def check_added_folders_and_records_of_runs_and_calls(release, node):
    home, saved = node.home.root, node.host.folder / "around"

    names = {"added", "rounds"}
    wait_for(lambda: names <= {job["name"] for job in node.ask("jobs") if job["state"] == "done"}, 120)
    jobs = {name: job_named(node, name)["job"] for name in names}
    for job in jobs.values():
        recorder.run(home, "-m", "swarm", "results", job, "--save", str(saved), "--tree")
    assert {one.name: one.read_text() for one in saved.rglob("*.big")} == {"año 1.big": "ONE", "2.big": "TWO"}
    assert "two" in recorder.run(home, "-m", "swarm", "logs", jobs["added"])
    assert "Predicted" in recorder.run(home, "-m", "swarm", "sim", "predict", "timed.py", "--add", "1xpi5")

    drawn = [(saved / f"{number}.drawn").read_text() for number in range(6)]
    printed = recorder.run(home, "-m", "swarm", "attach", jobs["rounds"])
    assert printed.split() == ["first", *drawn[:3], "last", *drawn[3:]]
    if has_python_of_recording(node) and release.name != "0.6.0":  # its records are not read
        assert drawn[:3] == read(node.host.folder / "facts.json")["drawn"], "finished calls do not run again"


def check_steps_and_checkpoints_of_scripts(node):
    home, saved = node.home.root, node.host.folder / "steps"
    first = read(node.host.folder / "facts.json")["finished"]["resumable"]

    def attach(name):
        words = ("attach", job_named(node, name)["job"], "--save", str(saved), "--tree")
        return recorder.run(home, "-m", "swarm", *words)

    assert attach("halfway") == "".join((saved / f"halfway.{number}").read_text() for number in (1, 2, 3))
    assert attempts_of(node, "halfway", "draw", "fan") == {1}, "no step ran again"
    assert attach("resumable").split() == ["first", first, "last", first]
    assert (saved / "early.txt").read_text() == first


def update_and_attach(node, name):
    """Run `swarm retry --update` on a stored job of the project `flows`, and return its output and log."""
    home = node.home.root
    job = job_named(node, name)["job"]
    submission = node.home.submissions / f"{job}.json"
    # The project was recorded at a temporary path.
    submission.write_text(json.dumps(read(submission) | {"folder": str(node.host.folder / "flows")}))
    with recorder.plain_shell():
        again = recorder.run(home, "-m", "swarm", "retry", "--update", "--detach", job, folder="flows")
        output = recorder.run(home, "-m", "swarm", "attach", again.strip(), folder="flows")
        return output, recorder.run(home, "-m", "swarm", "logs", again.strip(), "--json")


def check_failed_jobs_are_updated(node):
    project = node.host.folder / "flows"
    facts = read(node.host.folder / "facts.json")
    (project / "setting").write_text("right\n")
    printed = {name: update_and_attach(node, name)[0] for name in ("mended", "items")}

    assert printed["mended"] == "".join((project / f"mended.{number}").read_text() for number in (1, 2, 3))
    assert (project / "item.3").exists()
    for name in ("item.0", "item.1", "item.2"):  # an update runs all tasks of an earlier release again
        assert (project / name).read_text() not in ("", facts["finished"][name])


def check_submitted_graphs_keep_their_finished_tasks(release, node):
    home = node.home.root
    drawn = read(node.host.folder / "facts.json")["graphs"]
    waiting = job_named(node, "half_graph")["job"]
    printed = {"half_graph": recorder.run(home, "-m", "swarm", "attach", waiting)}
    printed["failed_graph"], _ = update_and_attach(node, "failed_graph")

    for name, tokens in drawn.items():
        assert len(printed[name].split()) == len(tokens)
        if name == "failed_graph" and release.name not in ("0.8.0", "0.9.0"):
            # Whether an update reuses them depends on this machine's likeness to that of the recording.
            assert sorted(printed[name].split()) == tokens or set(printed[name].split()).isdisjoint(tokens)
        elif release.name == "0.8.0" or name == "failed_graph":  # 0.8 and new submissions have other keys
            assert set(printed[name].split()).isdisjoint(tokens)
        elif has_python_of_recording(node):
            assert sorted(printed[name].split()) == tokens, f"finished tasks of {name} do not run again"
