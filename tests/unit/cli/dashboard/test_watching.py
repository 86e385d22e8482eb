"""From a node's counters to what the dashboard says: rates, reasons, metrics, events and the time left."""

from __future__ import annotations

import math
import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from swarm.cli.dashboard import events, feed
from swarm.cli.dashboard.events import History, merged
from swarm.cli.dashboard.metrics import metrics_text
from swarm.client import monitor
from swarm.client.monitor import why_idle, with_rates, with_sample
from swarm.core.errors import ConnectFailed, ConnectionLost
from swarm.daemon import watchers
from swarm.daemon.sensors.counters import busiest_processes, read_counters
from swarm.home.certificate import keep_certificate, server_context
from swarm.home.logs import Log
from tests.dashboards import GeneratedMesh, generated_node

TRAFFIC = (
    "header\nheader\n    lo: 9 0 0 0 0 0 0 0 9\n wlan0:100 0 0 0 0 0 0 0 40\n  eth0: 5 0 0 0 0 0 0 0 2\n"
)
MEMORY = "MemTotal: 400 kB\nMemFree: 1 kB\nMemAvailable: 100 kB\nSwapTotal: 8 kB\nSwapFree: 6 kB\n"


def test_counters_of_a_board(tmp_path):
    (tmp_path / "net").mkdir()
    (tmp_path / "net" / "dev").write_text(TRAFFIC)
    (tmp_path / "meminfo").write_text(MEMORY)
    (tmp_path / "stat").write_text(
        "cpu  9 9 9 9 9 9 9 9\ncpu0 10 1 4 80 5 0 0 0 7 0\ncpu1 0 0 0 100 0 0 0 0\n"
    )
    counters = read_counters(tmp_path)
    assert counters["cores"] == [[15, 100], [0, 100]]
    assert (counters["memory_used"], counters["swap_used"]) == (300 * 1024, 2 * 1024)
    assert (counters["received"], counters["sent"]) == (105, 42)


def test_what_a_phone_hides_is_unknown(tmp_path):
    (tmp_path / "meminfo").write_text(MEMORY)
    (tmp_path / "stat").write_text("cpu0 nonsense\n")
    counters = read_counters(tmp_path)
    assert (counters["cores"], counters["received"], counters["memory_total"]) == (None, None, 400 * 1024)
    assert busiest_processes(0.0, tmp_path) is None


def test_a_process_may_have_brackets_in_its_name(tmp_path):
    (tmp_path / "7").mkdir()
    (tmp_path / "7" / "stat").write_text("7 (a) b) S" + " 1" * 20 + " 3")
    [row] = busiest_processes(0.0, tmp_path)
    assert (row["pid"], row["name"], row["memory"]) == (7, "a) b", 3 * os.sysconf("SC_PAGE_SIZE"))
    assert row["user"]


@pytest.mark.skipif(not Path("/proc/self").exists(), reason="processes are read from /proc")
@pytest.mark.parametrize("cores", [0, 1])
def test_only_a_node_that_runs_tasks_lists_its_processes(cores, monkeypatch):
    monkeypatch.setattr(watchers, "PROCESS_WINDOW_S", 0.01)
    node = SimpleNamespace(settings=SimpleNamespace(cores=cores))
    assert bool(trio.run(watchers.answer_watcher, node, None, "processes")) == bool(cores)


def test_rates_between_two_samples():
    before = {"clock_s": 10.0, "cores": [[0, 0], [50, 100]], "received": 0, "sent": 500}
    sample = {"clock_s": 12.0, "cores": [[100, 100], [100, 200]], "received": 3000, "sent": 0}
    assert with_rates(sample, before)["rates"] == {
        "cores": [1.0, 0.5],
        "cpu": 0.75,
        "received_bytes_s": 1500,
        "sent_bytes_s": None,  # an interface has gone, and its count with it
    }


@pytest.mark.parametrize("sample", [{}, {"cores": 3, "load": "high", "kernel": 4, "battery": float("nan")}])
def test_nonsense_in_a_sample_leaves_what_gossip_says(sample):
    node = with_sample({"load": 0.5, "memory": 100, "memory_free": 40}, with_rates(sample, sample))
    assert (node["load"], node["memory_used"]) == (0.5, 60)
    assert [node[name] for name in ("cpu", "kernel", "battery", "swap_total")] == [None] * 4


def job(state="running", reason="", done=0):
    tasks = {"total": 4, "done": done, "failed": 0, "running": 1}
    return {"name": "fit", "state": state, "reason": reason, "tasks": tasks}


@pytest.mark.parametrize(
    ("node", "jobs", "has_leader", "why"),
    [
        ({"reason": ""}, [job()], True, ""),
        ({"reason": "on battery"}, [job()], False, "on battery"),
        ({"state": "dead"}, [], True, "lost"),
        ({"slots": 0}, [job()], True, "offers no slots"),
        ({}, [job()], False, "waiting for a leader"),
        ({}, [job(done=3), job("cancelled")], True, "no tasks are waiting"),
        ({}, [job("suspended")], True, "the jobs with waiting tasks are suspended"),
        ({}, [job(reason="waiting: no node has a gpu")], True, "job 'fit': waiting: no node has a gpu"),
        (
            {},
            [job(reason="waiting: no node has a gpu"), job()],
            True,
            "waiting tasks need inputs or another node",
        ),
    ],
)
def test_why_a_node_is_idle(node, jobs, has_leader, why):
    assert why_idle({"state": "alive", "reason": "idle", "slots": 2, **node}, jobs, has_leader) == why


def test_prometheus_reads_the_metrics():
    parser = pytest.importorskip("prometheus_client.parser")
    name = 'a "job"\\\nswarm_up 0'
    text = metrics_text(GeneratedMesh(10, name).view_at(2e9))
    samples = {family.name: family.samples for family in parser.text_string_to_metric_families(text)}
    assert [sample.value for sample in samples["swarm_up"]] == [1]
    assert {one.labels["state"]: one.value for one in samples["swarm_nodes"] if one.value} == {
        "alive": 9,
        "dead": 1,
    }
    assert {sample.labels["name"] for sample in samples["swarm_job_tasks"]} == {name}
    assert sum([sample.value for sample in samples["swarm_node_leader"]]) == 1
    assert "phone-4" not in [sample.labels["node"] for sample in samples["swarm_node_cpu_ratio"]]


def test_no_node_is_up_while_none_answers():
    view = replace(GeneratedMesh(3).view_at(2e9), attached="", problem="no node answers")
    assert [line for line in metrics_text(view).splitlines() if line[0] != "#"] == ["swarm_up 0"]


def at(time, event, **fields):
    return {"time": f"2026-01-31T18:{time}.000Z", "event": event, **fields}


def saw(time, state, member, before="alive", incarnation=1):
    return at(time, f"member_{state}", member=member, name=member, before=before, incarnation_=incarnation)


def rows_of(*names):
    return [{"id": name, "name": name, "state": "alive", "is_sampled": True} for name in names]


def story(**logs):
    return [f"{event['node']} {event['text']}" for event in merged(logs, rows_of(*logs))]


def test_events_outlast_restarts_and_what_a_starting_node_finds_is_no_event():
    def start(time, *found):
        sightings = [saw(time, "alive", name, "unknown", 2) for name in found]
        return [at(time, "daemon_ready"), *sightings, at(time, "leader_changed", leader="a", counter=1)]

    a = [*start("00:00"), saw("01:00", "alive", "b", "unknown"), saw("02:00", "alive", "c", "unknown")]
    a += [
        saw("05:00", "dead", "c"),
        saw("06:01", "alive", "c", "dead", 2),
        saw("08:00", "left", "b", incarnation=2),
    ]
    b = [
        *start("01:00", "a"),
        saw("05:01", "dead", "c"),
        at("08:01", "daemon_stopped"),
        *start("09:00", "a", "c"),
    ]
    c = [*start("02:00", "a", "b"), *start("06:00", "a", "b")]
    assert story(a=a, b=b, c=c) == [
        "a started",
        "a was elected leader (ballot 1)",
        "b started",
        "c started",
        "c was lost",
        "c started again after an unclean stop",
        "b stopped",
        "b started",
    ]


def test_events_of_a_node_without_a_log_come_from_those_who_saw_them():
    a = [
        at("00:00", "daemon_ready"),
        saw("00:01", "alive", "old", "unknown"),
        saw("00:01", "dead", "gone", "unknown"),
    ]
    a += [
        saw("01:00", "alive", "new", "unknown"),
        saw("02:00", "dead", "new"),
        saw("04:00", "alive", "new", "dead", 2),
    ]
    b = [at("03:00", "daemon_ready"), saw("03:01", "alive", "new", "unknown")]
    assert story(a=a, b=b) == ["a started", "new joined", "new was lost", "b started", "new is back"]


def test_events_tell_namesakes_apart():
    log = [{**saw("05:00", "left", member), "name": "pi"} for member in "xy"]
    assert story(own=log) == ["pi-x left the mesh", "pi-y left the mesh"]


def test_changes_are_shared_with_their_author_and_without_the_owners_rules(tmp_path):
    log = Log(tmp_path / "log")
    log.event("node_changed", {"change": "pause", "by": "ana@laptop", "arguments": {"seconds": 1800}})
    log.event("node_changed", {"change": "policy_set", "by": "this machine", "arguments": {"rules": "mine"}})
    log.close()
    shared = watchers.shared_events(tmp_path / "log")
    assert "mine" not in str(shared)
    assert story(pi=shared) == [
        "pi was paused for 30 min by ana@laptop",
        "pi was given new rules by a command on that machine",
    ]


def test_a_node_that_was_unplugged_does_not_report_the_others_as_lost():
    laptop = [saw("00:00", "alive", name, "unknown") for name in "ab"]
    laptop.insert(0, at("00:00", "daemon_ready"))
    unplugged = [saw("05:00", "suspect", "a"), saw("05:04", "dead", "a"), saw("05:06", "dead", "b")]
    assert story(laptop=laptop + unplugged, a=[saw("05:05", "dead", "laptop")], b=[])[1:] == [
        "laptop was lost",
        "laptop lost contact with all other nodes: a, b",
    ]
    rumour = [saw("05:20", "dead", "a") | {"accuser": "laptop"}, saw("05:21", "alive", "a", "dead", 2)]
    assert story(laptop=laptop + unplugged, a=[], b=rumour)[1:] == [
        "laptop lost contact with all other nodes: a, b"
    ]
    later = [saw("09:00", "dead", "a", incarnation=2) | {"accuser": "laptop"}]
    assert story(laptop=laptop + unplugged, b=rumour + later)[-1] == "a was lost"
    apart = [saw("05:00", "dead", "a"), saw("30:00", "dead", "b")]
    assert story(laptop=laptop + apart)[1:] == ["a was lost", "b was lost"]


@pytest.mark.parametrize("has_logs", [False, True])
def test_nodes_that_died_together_are_lost_each(has_logs):
    logs = {"laptop": [saw("05:00", "dead", "a"), saw("05:40", "dead", "b")]}
    logs |= {"a": [], "b": [saw("05:01", "dead", "a") | {"accuser": "laptop"}]} if has_logs else {}
    nodes = rows_of("laptop") + [{**row, "state": "dead"} for row in rows_of("a", "b")]
    told = [f"{event['node']} {event['text']}" for event in merged(logs, nodes)]
    assert told == ["a was lost", "b was lost"]


def test_a_restart_shows_that_a_node_had_died_only_if_it_came_before_its_return():
    def back_at(time):
        laptop = [saw("05:00", "dead", "a"), saw("05:40", "dead", "b")]
        laptop += [saw("09:01", "alive", name, "dead", 2) for name in "ab"]
        return story(laptop=laptop, a=[at(time, "daemon_ready")], b=[at(time, "daemon_ready")])

    assert back_at("09:00") == ["a was lost", "b was lost", "a started", "b started"]
    assert back_at("30:00")[0] == "laptop lost contact with all other nodes: a, b"
    assert back_at("04:50")[-1] == "laptop lost contact with all other nodes: a, b"


def test_the_events_of_a_node_stay_while_it_is_absent(monkeypatch):
    monkeypatch.setattr(events, "NODES_PER_S", math.inf)
    history, asking = History(), SimpleNamespace(ask_node=lambda node, _: [at("00:00", "daemon_ready")])
    history.read(asking, SimpleNamespace(nodes=rows_of("a")))
    told = history.read(
        asking, SimpleNamespace(nodes=[{**row, "state": "dead"} for row in rows_of("a", "b")])
    )
    assert ([event["node"] for event in told["events"]], told["missing"]) == (["a"], ["b"])


def test_an_old_answer_is_never_shown_as_the_present(monkeypatch):
    async def call(op, args, gaps):
        if not is_answering:
            await trio.sleep_forever()
        return [{**generated_node(0, 0), "name": "old"}] if op == "nodes" else []

    async def look_around_a_quiet_time():
        nonlocal is_answering
        monkeypatch.setattr(monitor, "time", SimpleNamespace(monotonic=trio.current_time))
        session = SimpleNamespace(peers=[], node=b"old", node_name="old")
        watching = monitor.Monitor(SimpleNamespace(engine=SimpleNamespace(session=session, call=call)))
        assert (await watching._look()).leader == "old"
        is_answering = False
        await trio.sleep(600)
        for _ in range(40):
            view = await watching._look()
            assert (view.leader, view.attached) == ("", "")
            await trio.sleep(1)

    is_answering = True
    trio.run(look_around_a_quiet_time, clock=trio.testing.MockClock(autojump_threshold=0))


def test_history_has_ten_minutes_and_the_time_left_is_the_leaders(monkeypatch):
    mesh = GeneratedMesh(1)
    watching, view = feed.Feed(mesh, lambda: mesh), mesh.view_at(0)
    for second in range(1000):
        monkeypatch.setattr(feed.time, "time", lambda second=second: 1e9 + second + 0.007)
        tasks = {"total": 1201, "done": 1 + 2 * max(0, second - 499), "failed": 0, "running": 1}
        watching._take(replace(view, jobs=[{**view.jobs[0], "tasks": tasks, "left_s": 100.0}]))
        assert watching.history[-1]["time"] > 1e9 + second
    assert 600 <= len(watching.history) < 1000
    assert watching.view.jobs[0]["left_s"] == pytest.approx(100)


def test_a_mesh_that_was_away_for_long_is_connected_again():
    class Ended(GeneratedMesh):
        def look(self):
            raise ConnectionLost("the session has ended")

        def close(self, cancel):
            pass

    def reconnect():
        if not returned:
            raise ConnectFailed("no node can be reached")
        return returned[0]

    ended, returned = Ended(1), []
    watching = feed.Feed(ended, reconnect)
    watching.monitor = ended
    assert watching._look().problem == "no node can be reached"
    returned.append(GeneratedMesh(1))
    watching._look()
    assert watching.mesh is returned[0]
    assert watching.monitor is not ended


def test_the_certificate_stays_until_a_name_is_new(tmp_path):
    path, fingerprints = tmp_path / "dashboard.pem", []
    for names in (["localhost", "192.0.2.1"], ["192.0.2.1"], ["192.0.2.2"]):
        keep_certificate(path, names)
        fingerprints.append(server_context(path, None)[1])
    assert fingerprints[0] == fingerprints[1] != fingerprints[2]
    assert path.stat().st_mode & 0o077 == 0
