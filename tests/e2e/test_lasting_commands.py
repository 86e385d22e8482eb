"""`swarm cron`, `swarm service run` and lasting folders, on real nodes."""

from __future__ import annotations

import contextlib
import json
import os
import pickle
import signal
import sqlite3
import sys
import time
import urllib.request
import zlib
from datetime import datetime
from pathlib import Path

import msgpack
import psutil
import pytest

import swarm
from swarm.cli.main import run
from swarm.fleet.schedules import MOVED
from swarm.folders import LastingFolder
from swarm.home.launch import stop_daemon
from tests.mesh_processes import EXAMPLES, Host, agreed_leader, is_running, wait_for

OPTIONS = ("--cores", "1", "--listen", "127.0.0.1", "--no-multicast")


@pytest.fixture(scope="module")
def nodes():
    with contextlib.closing(Host()) as host:
        invitation = "--new"
        for name in ("a", "b"):
            invitation = host.node(name, *OPTIONS).join(invitation).get("invitation", invitation)
        wait_for(lambda: agreed_leader(host.nodes))
        yield {node.name: node for node in host.nodes}


@pytest.fixture
def command(nodes, capsys, monkeypatch, tmp_path_factory):
    """Give a function that runs a command of swarm through node a, and returns its JSON."""
    monkeypatch.setenv("SWARM_HOME", str(nodes["a"].home.root))
    monkeypatch.chdir(tmp_path_factory.mktemp("empty"))  # a service takes a snapshot of its folder

    def call(*words, then=()):
        code = run([*words, "--json", *(["--", *then] if then else [])])
        out, err = capsys.readouterr()
        assert code == 0, err
        return json.loads(out)

    return call


def folder_on(node):
    return node.home.root / "folders" / LastingFolder().name


def lines_of(path):
    return path.read_text().splitlines() if path.exists() else []


def test_each_submitter_has_a_folder_that_lasts(nodes, command):
    command("run", "--on", "b", "--lasting", then=["sh", "-c", "echo kept > note"])
    with swarm.connect() as mesh:
        on_b = mesh.options(tags=["node=b"])
        assert on_b.submit(lambda folder: (folder / "note").read_text(), LastingFolder()).result() == "kept\n"
        assert on_b.submit(os.listdir, LastingFolder("../eve")).result() == []
        with pytest.raises(swarm.TaskFailed, match="in the submitting program"):
            on_b.submit(LastingFolder).result()
    names = {path.name for path in (nodes["b"].home.root / "folders").iterdir()}
    assert names == {LastingFolder().name, "%2E.%2Feve"}


HIDES_ERRORS = """
import os
name = "STORE/RATES".lower()
print(os.listdir(name[:5]), os.path.getsize(name), file=open("seen", "w"), flush=True)
try:
    rates = open(name).read()
except OSError:
    rates = "none"
open("answer", "w").write(rates)
"""


@pytest.mark.slow
def test_a_file_that_was_not_sent_is_listed_and_stops_its_reader(nodes, command, capsys):
    Path("store").mkdir()
    Path("store/rates").write_text("1.25")
    Path("rates.py").write_text(HIDES_ERRORS)
    folder, words = folder_on(nodes["a"]), ["python3", "rates.py"]
    run(["service", "run", "rates", "--tag", "node=a", "--", *words])  # a slow node fails it only later
    assert "not sending store/rates" in capsys.readouterr().err
    wait_for(lambda: "needs 'store/rates'" in command("service", "ps")[0]["status"], 60.0)
    command("cron", "add", "timed", "*/2 * * * * *", "--tag", "node=a", then=words)
    command("service", "stop", "rates")
    wait_for(lambda: "--with store/rates" in command("cron", "list")[0]["status"])
    wait_for(lambda: lines_of(folder / "seen") == ["['rates'] 4"])
    command("cron", "remove", "timed")
    assert ((folder / "answer").exists(), (folder / "store/rates").exists()) == (False, False)
    command("service", "run", "rates", "--tag", "node=a", "--with", "store/rates", then=words)
    wait_for(lambda: lines_of(folder / "answer") == ["1.25"])
    command("service", "stop", "rates")


@pytest.mark.gate
@pytest.mark.slow
def test_a_service_is_published_restarted_and_stopped(nodes, command):
    serve = [sys.executable, "-c", (EXAMPLES / "user_site.py").read_text()]
    command("service", "run", "web", "--port", "0", "--delay", "0.2", "--env", "HOST=127.0.0.1", then=serve)
    assert run(["service", "run", "web", "--", "true"]) == 2, "the name is taken"

    def page():
        with contextlib.suppress(OSError):
            for row in command("service", "ps"):
                if row["address"]:
                    with urllib.request.urlopen(f"http://{row['address']}/", timeout=30) as answer:
                        return json.load(answer)
        return None

    first = wait_for(page)
    (found,) = wait_for(lambda: command("nodes", "--service", "web", "--param", f"port={first['port']}"))
    os.kill(first["pid"], signal.SIGKILL)
    second = wait_for(lambda: (now := page()) and now["pid"] != first["pid"] and now)
    assert second["visits"] > first["visits"], "its folder has lasted"
    command("service", "stop", "web")
    wait_for(lambda: not is_running(second["pid"]) and not nodes[found["name"]].ask("services.list"))
    assert command("service", "ps") == []


@pytest.mark.slow
def test_a_service_on_each_node_waits_between_restarts(nodes, command):
    command("service", "run", "stamp", "--each", "--delay", "0.5", then=["sh", "-c", "date +%s.%N >> stamps"])
    for node in nodes.values():
        wait_for(lambda node=node: len(lines_of(folder_on(node) / "stamps")) >= 2)
        first, second = map(float, lines_of(folder_on(node) / "stamps")[:2])
        assert second - first >= 0.5
    assert [row["node"] for row in command("service", "ps")] == ["a", "b"]
    command("service", "stop", "stamp")
    wait_for(lambda: not command("actors"))


@pytest.mark.slow
def test_results_fetches_a_services_files_while_they_change_and_after_its_end(nodes, command):
    script = "mkdir -p deep; seq 900000 > deep/large; while sleep 0.01; do date +%N > t; mv t state; done"
    Path("busy.sh").write_text(script)
    command("service", "run", "db1", "--tag", "node=b", then=["sh", "busy.sh"])
    wait_for((folder_on(nodes["b"]) / "state").exists)
    files = {row["node"]: row["files"] for row in command("results", "db1")["nodes"]}
    assert {"deep/large", "state"} <= set(files["b"]) - set(files["a"])
    assert not [name for name in files["b"] if name.startswith((".swarm", "busy.sh"))]
    command("service", "stop", "db1")
    command("results", "db1", "b")
    for name in ("deep/large", "state"):
        assert Path("swarm-db1/b", name).read_bytes() == (folder_on(nodes["b"]) / name).read_bytes()
    assert [run(["results", *words]) for words in (["db1", "c"], ["db1", "--tree"], ["nothing"])] == [2, 2, 1]


LOGGER = """
import signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
print("up")
with open(sys.argv[1], "a") as file:
    file.write("kept\\n")
    try:
        time.sleep(600)
    finally:
        time.sleep(0.3)
        print("down")
"""


def output_of(capsys, *words):
    assert run(["logs", *words]) == 0
    return capsys.readouterr().out.splitlines()


@pytest.mark.slow
def test_a_service_can_save_and_print_when_it_is_stopped(nodes, command, capsys):
    below_a_shell = ["sh", "-c", '"$@"; exit', "sh", sys.executable, "-c", LOGGER, "readings"]
    command("service", "run", "logger", "--each", then=below_a_shell)
    wait_for(lambda: output_of(capsys, "logger") == ["a | up", "b | up"])
    assert output_of(capsys, "logger", "b") == ["up"]
    command("service", "stop", "logger")
    assert [lines_of(folder_on(node) / "readings") for node in nodes.values()] == [["kept"]] * 2
    assert sorted(output_of(capsys, "logger")) == ["a | down", "a | up", "b | down", "b | up"]


@pytest.mark.slow
@pytest.mark.parametrize("how", ["stop", "leave"])
def test_a_service_can_save_when_its_node_stops(how, nodes, command, capsys, tmp_path):
    third = nodes["a"].host.node(how, *OPTIONS)
    third.join(nodes["a"].ask("invite")["invitation"])
    wait_for(lambda: how in [row["name"] for row in command("nodes") if row["state"] == "alive"])
    logger = [sys.executable, "-c", LOGGER, str(tmp_path / "readings")]
    command("service", "run", how, "--tag", f"node={how}", then=logger)
    wait_for(lambda: output_of(capsys, how) == ["up"])
    stop_daemon(third.home, drain=how == "leave")
    assert lines_of(tmp_path / "readings") == ["kept"]
    wait_for(lambda: output_of(capsys, how) == ["up", "down"])
    command("service", "stop", how)


@pytest.mark.soak
def test_a_service_that_ignores_sigterm_is_killed(command, capsys, tmp_path):
    script = f"trap '' TERM; setsid sleep 600 & echo $$ $! > {tmp_path}/pids; wait"
    command("service", "run", "deaf", then=["sh", "-c", script])
    assert run(["service", "stop", "deaf"]) == 0
    (line,) = "".join(capsys.readouterr()).splitlines()
    assert "SIGTERM" in line
    assert [is_running(int(pid)) for pid in (tmp_path / "pids").read_text().split()] == [False, False]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "named", "is_kept"),
    [
        (["no-such-program"], "no-such-program", False),
        (["sh", "-c", "no-such-program -x"], "no-such-program", False),
        (["sh", "-c", "echo the port is taken >&2; exit 3"], "the port is taken", True),
    ],
)
def test_a_service_that_cannot_start_is_reported(words, named, is_kept, command, capsys):
    assert run(["service", "run", "broken", "--", *words]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert named in line
    assert len(command("service", "ps")) == is_kept
    if is_kept:
        command("service", "stop", "broken")


@pytest.mark.slow
def test_the_cures_for_a_script_that_cannot_start_work(command, capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    script, words = tmp_path / "mended.sh", ["service", "run", "mended", "--tag=node=a", "--", "./mended.sh"]
    script.write_bytes(b"#!/bin/sh\r\nexec sleep 600\r\n")
    assert run(words) == 1
    assert "`chmod +x ./mended.sh`" in capsys.readouterr().err
    script.chmod(0o755)
    assert run(words) == 1
    assert "CRLF" in capsys.readouterr().err
    script.write_bytes(script.read_bytes().replace(b"\r", b""))
    assert run(words) == 0
    assert run(["service", "stop", "mended"]) == 0


@pytest.mark.soak
def test_a_node_that_joins_gets_a_copy(nodes, command):
    command("service", "run", "nap", "--each", then=["sleep", "600"])
    command("cron", "add", "tick", "* * * * * *", "--each", then=["touch", "ticked"])
    time.sleep(15)  # their owners hibernate by then
    late = nodes["a"].host.node("late", *OPTIONS)
    late.join(nodes["a"].ask("invite")["invitation"])
    wait_for(lambda: [row["node"] for row in command("service", "ps")] == ["a", "b", "late"], 30)
    wait_for((folder_on(late) / "ticked").exists, 30)
    command("cron", "remove", "tick")
    late.ask("stop")
    away = ("late", "waiting for its node to return")
    wait_for(lambda: away in [(row["node"], row["status"]) for row in command("service", "ps")])
    command("service", "stop", "nap")
    wait_for(lambda: not command("actors"))


@pytest.mark.slow
def test_a_schedule_on_each_node_can_use_the_mesh(command, capsys):
    script = 'echo hi > note; swarm fs put note "/from-$SWARM_NODE" >&2; echo done $?'
    command("cron", "add", "both", "* * * * * *", "--each", then=["sh", "-c", script])
    wait_for(lambda: {"a | done 0", "b | done 0"} <= set(output_of(capsys, "both")))
    assert [(row["name"], row["node"]) for row in command("cron", "list")] == [("both", "a"), ("both", "b")]
    command("cron", "remove", "both")
    wait_for(lambda: not command("actors"))


def executors_of(node):
    return {one.pid for server in psutil.Process(node.pid).children() for one in server.children()}


@pytest.mark.slow
def test_an_idle_schedule_has_no_process(nodes, command, capsys):
    before, tomorrow = executors_of(nodes["a"]), time.strftime("%M %H * * *", time.gmtime(time.time() - 3600))
    added = command("cron", "add", "idle", tomorrow, "--tag=node=a", then=["true"])
    wait_for(lambda: executors_of(nodes["a"]) <= before)
    wait_for(lambda: [row["status"] for row in command("cron", "list")] == [f"next {added['next']}"])
    assert run(["cron", "remove", "idle"]) == 0
    assert capsys.readouterr().err == ""


@pytest.mark.soak
@pytest.mark.timeout(400)
def test_a_schedule_wakes_for_its_run_and_finds_its_folder_as_it_was(nodes, command):
    Path("due.sh").write_text("echo $SWARM_CRON_TIME $(cat eaten) > woke")
    Path("eaten").write_text("again")
    before, soon = executors_of(nodes["a"]), time.strftime("%S %M %H * * *", time.gmtime(time.time() + 160))
    added = command("cron", "add", "soon", soon, "--tag=node=a", "--late=2s", then=["sh", "due.sh"])
    wait_for(lambda: executors_of(nodes["a"]) <= before)
    (folder_on(nodes["a"]) / "eaten").unlink()
    assert wait_for(lambda: lines_of(folder_on(nodes["a"]) / "woke"), 200) == [added["next"]]
    wait_for(lambda: executors_of(nodes["a"]) <= before)
    assert [row["restarts"] for row in command("actors")] == [0]
    command("cron", "remove", "soon")


@pytest.mark.slow
def test_a_service_can_be_restarted_like_any_process(command, capsys):
    script = "echo up; exec sleep 600"
    pid = command("service", "run", "plain", then=["sh", "-c", script])["pid"]
    with swarm.connect() as mesh:
        mesh.kill(pid, restart=True)
    wait_for(lambda: len(output_of(capsys, "plain")) == 2)
    command("service", "stop", "plain")


@pytest.mark.slow
def test_runs_of_a_schedule_do_not_overlap(command, tmp_path):
    log = tmp_path / "log"
    script = f"echo start $SWARM_CRON_TIME >> {log}; sleep 1.2; echo end >> {log}; exit 3"
    command("cron", "add", "busy", "* * * * * *", "--time-zone", "UTC", then=["sh", "-c", script])
    wait_for(lambda: len(lines_of(log)) >= 3)
    wait_for(lambda: "exited with 3" in command("cron", "list")[0]["status"])
    command("cron", "remove", "busy")
    lines = lines_of(log)
    assert [line.split()[0] for line in lines[:3]] == ["start", "end", "start"]
    first, second = [datetime.fromisoformat(line.split()[1]).timestamp() for line in (lines[0], lines[2])]
    assert second - first >= 2
    assert command("cron", "list") == []


def knows_of_a_started_run(node, due):
    """A command does not wait for its checkpoint to be replicated, and only that names the earlier node."""
    with contextlib.closing(sqlite3.connect(f"{node.home.journal.as_uri()}?mode=ro", uri=True)) as journal:
        rows = journal.execute("SELECT value FROM rows WHERE tab = 'task_checkpoints'").fetchall()
    saved = [msgpack.unpackb(value)[2][2] for (value,) in rows]
    return datetime.fromisoformat(due).timestamp() in [
        pickle.loads(zlib.decompress(one[1:]))[1] for one in saved
    ]


@pytest.mark.slow
def test_a_run_happens_although_its_node_is_killed_at_the_due_time(nodes, command, tmp_path: Path):
    """It is last, because it kills a node. The run on the first node never ends."""
    log = tmp_path / "log"
    script = f"echo $SWARM_NODE $SWARM_CRON_TIME >> {log}; [ $(wc -l < {log}) -gt 1 ] || sleep 600"
    for margin_s in (2, 10, 50):  # on a busy machine the time may pass before the schedule is added
        expression = time.strftime("%S %M %H * * *", time.gmtime(time.time() + margin_s))
        added = command("cron", "add", f"in-{margin_s}", expression, then=["sh", "-c", script])
        if datetime.fromisoformat(added["next"]).timestamp() < time.time() + 60:
            break
        command("cron", "remove", added["name"])
    first = wait_for(lambda: lines_of(log))[0].split()[0]
    (other,) = set(nodes) - {first}
    wait_for(lambda: knows_of_a_started_run(nodes[other], added["next"]))
    nodes[first].kill()
    home = ("--home", str(nodes[other].home.root))
    wait_for(lambda: len(lines_of(log)) == 2, 40)
    wait_for(lambda: "exited with 0" in command("cron", "list", *home)[0]["status"])
    assert lines_of(log) == [f"{first} {added['next']}", f"{other} {added['next']}"]
    assert MOVED + first in command("cron", "list", *home)[0]["status"]
    (folder_on(nodes[other]) / "history").write_text("second")
    assert run(["results", added["name"], "--save", "got", *home]) == 1, "the first node's files are missing"
    assert Path("got", other, "history").read_text() == "second"


@pytest.mark.slow
def test_a_name_comes_before_the_beginning_of_another_id(command, capsys):
    other = command("service", "run", "other", then=["sh", "-c", "echo other; exec sleep 600"])["pid"]
    command("service", "run", other[:4], then=["sh", "-c", "echo named; exec sleep 600"])
    command("service", "stop", "other", other[:4])
    assert output_of(capsys, other[:4]) == ["named"]


@pytest.mark.slow
def test_logs_stay_whole_when_the_leader_restarts(host, capsys, monkeypatch):
    """As in an upgrade, each leader leaves in turn, and the copy on its node starts again."""
    invitation = "--new"
    for name in ("a", "b"):
        invitation = host.node(name, *OPTIONS).join(invitation).get("invitation", invitation)
    wait_for(lambda: agreed_leader(host.nodes))
    monkeypatch.setenv("SWARM_HOME", str(host.nodes[0].home.root))
    assert run(["service", "run", "same", "--each", "--", sys.executable, "-c", LOGGER, "readings"]) == 0
    capsys.readouterr()
    lines = {"a": ["up"], "b": ["up"]}

    def are_whole():
        shown = {name: (run(["logs", "same", name]), capsys.readouterr().out.split()) for name in lines}
        return shown == {name: (0, lines[name]) for name in lines}

    for _ in range(2):
        wait_for(are_whole)
        name = wait_for(lambda: agreed_leader(host.nodes))
        (leader,) = [node for node in host.nodes if node.name == name]
        stop_daemon(leader.home, drain=True)
        leader.join()
        wait_for(lambda: agreed_leader(host.nodes))
        lines[leader.name] += ["down", "up"]
    wait_for(are_whole)
