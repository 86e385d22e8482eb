"""Which time a schedule runs for, and what `swarm cron add` and `swarm service run` refuse."""

from __future__ import annotations

import contextlib
import os
import pickle
import subprocess
import sys
import time
from datetime import datetime
from types import SimpleNamespace

import pytest

from swarm.cli.fleet.lasting import zone_advice
from swarm.cli.main import run
from swarm.exec.pool import hibernation
from swarm.exec.runtime.standalone import Woken
from swarm.fleet import schedules, stopping
from swarm.fleet.commands import Ending
from swarm.fleet.schedules import schedule_of
from swarm.wire.task_checkpoints import DURABLE


def at(text):
    return datetime.fromisoformat(f"2030-03-{text}+00:00").timestamp()


@pytest.mark.parametrize(
    ("expression", "handled", "now", "due"),
    [
        ("@hourly", "01T10:00:05", "01T10:30:00", "01T11:00:00"),
        ("@hourly", "01T10:00:00", "01T10:00:00", "01T11:00:00"),  # not twice
        ("@hourly", "01T10:00:05", "01T11:09:00", "01T11:00:00"),  # its node was lost
        ("@hourly", "01T10:00:05", "01T11:11:00", "01T12:00:00"),  # too late
        ("* * * * *", "01T10:00:05", "09T10:00:30", "09T10:00:00"),  # one run for all missed ones
        ("@hourly", "05T10:00:05", "01T11:00:00", "05T11:00:00"),  # the clock is behind
    ],
)
def test_the_next_run(expression, handled, now, due):
    assert schedule_of(expression, "UTC", 600).due(at(handled), at(now)) == at(due)


def test_the_rules_of_a_time_zone_travel_with_the_schedule():
    schedule = pickle.loads(pickle.dumps(schedule_of("30 2 * * *", "Europe/Madrid", 600)))
    assert schedule.text(schedule.after(at("29T12:00:00"))) == "2030-03-30T02:30:00+01:00"
    assert schedule.text(schedule.after(at("30T12:00:00"))) == "2030-03-31T03:00:00+02:00", "02:30 is skipped"


@pytest.mark.parametrize(
    ("expression", "due"), [("30 2 * * *", "28T02:30:00+01:00"), ("*/30 * * * *", "27T02:30:00+01:00")]
)
def test_the_hour_that_repeats_in_autumn_repeats_no_run(expression, due):
    schedule = schedule_of(expression, "Europe/Madrid", 600)
    now = datetime.fromisoformat("2030-10-27T02:15+01:00").timestamp()
    assert schedule.text(schedule.due(now - 900, now)) == f"2030-10-{due}"


HOUR, DAY = 3600, 86_400


class Board:
    """Runs the process of a schedule by a made-up clock, and keeps its checkpoints as the mesh does."""

    def __init__(self, monkeypatch, expression, now):
        self.schedule = schedule_of(expression, "UTC", 600)
        self.now, self.boot_s, self.until_s = at(now), 0.0, 0.0
        self.memory = self.disk = None
        self.node_id, self.status = "first", ""
        self.runs, self.syncs, self.steps, self.is_deadly = [], 0, {}, False
        self.woken, self.hibernations = None, 0
        for name, value in {
            "this_task": lambda: SimpleNamespace(
                restored=self.memory, node="pi", node_id=self.node_id, job=""
            ),
            "show": lambda text: setattr(self, "status", text),
            "save_state": self.save,
            "time": SimpleNamespace(time=lambda: self.now, process_time=lambda: 0.1),
            "boot_clock_s": lambda: self.boot_s,
            "ask_mesh": lambda *_: {"age_s": 0.5},
            "woken": lambda: self.woken,
            "hibernate": self.hibernate,
        }.items():
            monkeypatch.setattr(schedules, name, value)
        monkeypatch.setattr(stopping, "sleep", self.sleep)
        monkeypatch.setattr(stopping, "catch_sigterm", lambda: None)

    def save(self, state, kind):
        self.memory = state
        if kind == DURABLE:
            self.disk, self.syncs = state, self.syncs + 1

    def sleep(self, seconds):
        if self.boot_s + seconds > self.until_s:
            raise SystemExit
        self.now, self.boot_s = self.now + seconds, self.boot_s + seconds
        for when in [when for when in self.steps if when <= self.boot_s]:
            self.now += self.steps.pop(when)

    def hibernate(self, _what, until, state, _status):
        self.woken, before = pickle.loads(pickle.dumps(Woken(state))), self.now
        self.hibernations += 1
        while self.now < until and abs(self.now - before) <= hibernation.CLOCK_STEP_S:
            before = self.now
            self.sleep(hibernation.LOOK_S)
        raise InterruptedError

    def run(self, variables, _timeout_s):
        self.runs.append(variables["SWARM_CRON_TIME"][8:19])
        if self.is_deadly:
            raise SystemExit
        return Ending("exited with 0", 0)

    def live(self, seconds, steps=(), added=0.0):
        """Start the process and kill it after some time; return its runs. `steps` are seconds -> step."""
        self.runs, self.until_s = [], self.boot_s + seconds
        self.steps = {self.boot_s + when: step for when, step in dict(steps).items()}
        command = SimpleNamespace(
            run=self.run, words=lambda: ["true"], prepare=str, environment=lambda: os.environ
        )
        self.woken = None
        with contextlib.suppress(SystemExit):
            while True:
                with pytest.raises(InterruptedError):
                    schedules.keep_schedule(self.schedule, command, None, added)
        return self.runs


@pytest.mark.parametrize(
    ("expression", "runs", "hibernations"), [("* * * * *", 60, 0), ("*/5 * * * *", 12, 13)]
)
def test_it_hibernates_in_long_pauses(expression, runs, hibernations, monkeypatch):
    board = Board(monkeypatch, expression, "10T10:00:30")
    assert (len(board.live(HOUR)), board.hibernations) == (runs, hibernations)


@pytest.mark.parametrize(("expression", "hibernations"), [("*/5 * * * *", 0), ("@hourly", 2)])
def test_a_large_snapshot_is_not_unpacked_often(expression, hibernations, monkeypatch, tmp_path):
    (tmp_path / "data").write_bytes(os.urandom(1_000_000))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(schedules.SELECTION_VARIABLE, "1")
    board = Board(monkeypatch, expression, "10T10:55:00")
    board.live(HOUR)
    assert board.hibernations == hibernations


def test_a_run_that_keeps_killing_its_process_is_given_up(monkeypatch, capsys):
    board = Board(monkeypatch, "@daily", "01T23:59:59")
    board.is_deadly = True
    assert [due for _ in range(10) for due in board.live(5)] == ["02T00:00:00"] * 5
    assert capsys.readouterr().err.endswith("was given up after 5 interruptions\n")


@pytest.mark.parametrize("client_s", [-3 * DAY, -HOUR, 0, HOUR, 3 * DAY])
def test_the_clock_of_the_client_does_not_count(client_s, monkeypatch):
    board = Board(monkeypatch, "*/10 * * * *", "10T10:05:00")
    assert board.live(400, added=board.now + client_s) == ["10T10:10:00"]


@pytest.mark.parametrize(
    ("expression", "steps", "runs"),
    [
        ("*/10 * * * *", {400: 10 * DAY, 1000: -10 * DAY}, ["10T10:10:00", "20T10:20:00", "10T10:30:00"]),
        ("*/10 * * * *", {400: -HOUR}, ["10T10:10:00", "10T09:20:00", "10T09:30:00"]),
        ("*/10 * * * *", {400: -200}, ["10T10:10:00", "10T10:20:00"]),
        ("10 10 * * *", {400: -1200}, ["10T10:10:00"]),
        ("10 10 * * *", {400: -DAY - 1200}, ["10T10:10:00", "09T10:10:00"]),
        ("10 10 * * *", {10: 400}, ["10T10:10:00"]),
        ("10 10 * * *", {10: DAY + 400}, []),
        ("10 10 * * *", {400: -3000 * DAY, 500: 3000 * DAY}, ["10T10:10:00"]),
        ("10 10 * * *", {100: -3000 * DAY - HOUR, 400: 3000 * DAY + HOUR}, ["10T10:10:00"]),
    ],
)
def test_steps_of_the_clock(expression, steps, runs, monkeypatch):
    assert Board(monkeypatch, expression, "10T10:05:00").live(1600, steps) == runs


def test_a_checkpoint_from_the_future_silences_nothing(monkeypatch):
    board = Board(monkeypatch, "@hourly", "10T10:59:00")
    board.memory = (at("31T00:00:00"), None, 0, "")
    assert board.live(100) == ["10T11:00:00"]


@pytest.mark.parametrize(
    ("expression", "syncs_max"), [("*/5 * * * * *", 8), ("* * * * *", 21), ("@hourly", 3)]
)
def test_a_power_cut_repeats_no_run_although_few_are_synced(expression, syncs_max, monkeypatch):
    board = Board(monkeypatch, expression, "10T10:45:00")
    before = board.live(1141)
    assert 0 < board.syncs <= syncs_max
    board.memory, board.now = board.disk, board.now + 1
    after = board.live(HOUR)
    assert before[-1] < after[0]


@pytest.mark.parametrize(
    ("expression", "days"),
    [
        ("0 0 * * sat-sun", ["03-02", "03-03", "03-09"]),
        ("0 0 * * 6-0", ["03-02", "03-03", "03-09"]),
        ("0 0 * * SUN-MON,6-7", ["03-02", "03-03", "03-04"]),
        ("0 0 * * wed,Sat-mon", ["03-02", "03-03", "03-04"]),
        ("*/60 0 1 dec-2 *", ["12-01", "01-01", "02-01"]),
    ],
)
def test_ranges_may_wrap_around(expression, days):
    schedule, moment = schedule_of(expression, "utc", 600), at("01T12:00:00")
    assert [schedule.text(moment := schedule.after(moment))[5:10] for _ in days] == days


def test_a_time_zone_may_be_written_in_any_case():
    assert schedule_of("@daily", "america/new york", 1) == schedule_of("@daily", "America/New_York", 1)


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (
            ["cron", "add", "x", "61 * * * *", "--", "true"],
            "'61 * * * *' is not a valid cron expression (bad minute)",
        ),
        (["cron", "add", "x", "* * *", "--", "true"], "wrong number of fields"),
        (["cron", "add", "x", "", "--", "true"], "wrong number of fields"),
        (["cron", "add", "x", "0 0 30 2 *", "--", "true"], "bad day-of-month"),
        (["cron", "add", "x", "*/0 * * * *", "--", "true"], "bad minute"),
        (["cron", "add", "x", "@reboot", "--", "true"], "swarm service run"),
        (["cron", "add", "x", "*/90 * * * *", "--", "true"], "'*/90'"),
        (["cron", "add", "x", "0 0-23/36 * * *", "--", "true"], "'0-23/36'"),
        (["cron", "add", "x", "@daily", "--time-zone", "../Mars", "--", "true"], "'../Mars' is unknown"),
        (["cron", "add", "x", "@daily"], "name a command"),
        (["cron", "add", "x", "@daily", "date >> dates"], "write: -- sh -c 'date >> dates'"),
        (["cron", "add", "x", "@daily", "--", "echo", "hi", ">>", "log"], "-- sh -c 'echo hi >> log'"),
        (["service", "run", "x", "--", "a", "2>&1", "|", "b"], "-- sh -c 'a 2>&1 | b'"),
        (["service", "run", "my web", "--", "true"], "'my web' is not a valid name"),
        (["service", "run", "web", "--env", "A", "--", "true"], "--env 'A'"),
    ],
)
def test_bad_input_gets_one_line_before_the_mesh_is_asked(words, complaint, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("SWARM_HOME", str(tmp_path / "none"))
    assert run(words) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert complaint in line


def test_a_missing_cronsim_is_named(monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "cronsim", None)
    assert run(["cron", "add", "x", "@daily", "--", "true"]) == 2
    assert "pip install cronsim" in capsys.readouterr().err


def test_nodes_run_schedules_and_services_without_the_client():
    code = "import sys, swarm.client.processes.running, swarm.fleet.schedules, swarm.fleet.services"
    loaded = subprocess.check_output([sys.executable, "-c", f"{code}; print(*sys.modules)"], text=True)
    assert {"trio", "cryptography", "swarm.client.mesh"}.isdisjoint(loaded.split())


def test_a_move_is_shown_even_between_nodes_of_one_name(monkeypatch):
    board = Board(monkeypatch, "*/5 * * * *", "01T00:00:01")
    for node_id, has_moved in [("first", False), ("first", False), ("second", True), ("second", True)]:
        board.node_id, board.memory = node_id, pickle.loads(pickle.dumps(board.disk))
        assert board.live(700)
        assert (schedules.MOVED in board.status) == has_moved
    _, _, _, last = board.disk
    assert f"{last}".endswith("exited with 0"), "as earlier releases read it"
    assert b"swarm" not in pickle.dumps(board.disk)


@pytest.mark.parametrize(
    ("own", "zone", "advised"),
    [
        ("America/Chicago", "UTC", "America/Chicago"),
        ("Europe/London", "UTC", "Europe/London"),
        ("Europe/Paris", "Europe/Madrid", ""),
        ("UTC", "utc", ""),
    ],
)
def test_another_time_zone_is_pointed_out(own, zone, advised):
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", own)
            time.tzset()
            advice = zone_advice(schedule_of("0 2 * * *", zone, 600), zone, 1_800_000_000)  # in January
    finally:
        time.tzset()
    assert advice.rpartition("--time-zone ")[2] == advised
