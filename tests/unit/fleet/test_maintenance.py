"""The owner's consent, the time of an order, and the order in which nodes take their turns."""

from __future__ import annotations

import os
import time
from datetime import datetime
from types import SimpleNamespace

import click
import pytest

from swarm.cli.fleet.maintenance import moment_of
from swarm.cli.main import run
from swarm.core.errors import ConfigError
from swarm.core.machines import TRUSTS
from swarm.daemon.config.maintenance_settings import maintenance_settings
from swarm.daemon.executor_starts import NO_EXECUTOR
from swarm.fleet import restart
from swarm.fleet.rollout import Rollout, Skipped
from swarm.home.directory import Home
from swarm.home.maintenance import Order
from swarm.provision.wheel_choice import Wheel, this_platform
from tests.mesh_processes import new_invitation

NOON = datetime.fromisoformat("2030-01-15 12:00").timestamp()


@pytest.mark.parametrize(("uid", "command"), [(0, ["reboot"]), (1000, ["sudo", "-n", "reboot"])])
def test_consent_names_the_command(uid, command, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: uid)
    table = {"upgrade": True, "reboot": True, "poweroff": False}
    assert maintenance_settings(table, "it") == {"upgrade": [], "reboot": command}


@pytest.mark.parametrize(
    "table",
    [
        True,
        {"halt": True},
        {"reboot": "no"},
        {"reboot": []},
        {"reboot": [1]},
        {"reboot": 0},
        {"upgrade": ["x"]},
    ],
)
def test_faulty_consent_is_an_error(table):
    with pytest.raises(ConfigError, match="the table"):
        maintenance_settings(table, "the table")


@pytest.mark.parametrize(
    ("text", "hours"),
    [
        *[
            (text, 1.5)
            for text in ("13:30", "+90m", "+1h30m", "1:30 PM", "2030-01-15T13:30:00", "20300115T1330")
        ],
        *[(text, 15) for text in ("3:00", "3am", "2030-01-16 03:00", " 2030-01-16  3:00", "2030-01-16 03")],
        *[(text, 12) for text in ("2030-01-16", "12:00am")],
        ("12:00", 24),
    ],
)
def test_times_of_orders(text, hours):
    assert moment_of(text, NOON) == NOON + hours * 3600


@pytest.mark.parametrize("text", ["2030-01-16 3:00Z", "2030-01-16 03:00 UTC", "2030-01-16T05:00+02:00"])
def test_times_with_a_zone(text):
    assert moment_of(text, NOON) == datetime.fromisoformat("2030-01-16T03:00Z").timestamp()


@pytest.mark.parametrize("text", ["2030-03-31 02:30", "2030-10-27 02:30"])
def test_times_that_summer_time_makes_unclear(text, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        try:
            with pytest.raises(click.UsageError, match="summer time") as refusal:
                moment_of(text, NOON)
            assert moment_of(str(refusal.value).split("'")[-2], NOON) > NOON
        finally:
            patch.undo()
            time.tzset()


@pytest.mark.parametrize(
    "text",
    [
        *["", "soon", "25:00", ":", "+", "+-1", "2020-01-01", "9999-01-01", "+1e300", "+30", "+1.5", "23.30"],
        *["2030-01-31 23.30", "2030-01-31 23,30", "23:30.5", "2030-01-31+02:00", "13:00pm", "3", "0300"],
    ],
)
def test_faulty_times(text):
    with pytest.raises(click.UsageError, match="--at"):
        moment_of(text, NOON)


def test_the_leader_of_the_moment_comes_last(tmp_path, monkeypatch):
    rows = [{"id": name, "name": name, "leader": name == "a"} for name in "abcd"]
    monkeypatch.setattr(Rollout, "nodes", lambda _: rows)
    turns = Rollout("upgrade", tmp_path, new_invitation(), 1, 1).in_turn(rows)
    assert next(turns)["name"] == "b"
    rows[0]["leader"], rows[2]["leader"] = False, True
    assert [row["name"] for row in turns][-1] == "c"


@pytest.mark.parametrize(("version", "compiled"), [("0.10.0", False), ("0.9.0", True)])
def test_a_node_goes_back_only_to_wheels_that_were_named(version, compiled, tmp_path, monkeypatch):
    state = {"isolated": False, "platform": this_platform(), "version": version, "compiled": compiled}
    monkeypatch.setattr(Rollout, "_check", lambda *_: state)
    wheels = {Wheel("swarm_mesh-0.9.0-py3-none-any.whl", "", 0, ""): tmp_path}
    with pytest.raises(Skipped, match=f"it runs swarm {version}"):
        Rollout("upgrade", tmp_path, new_invitation(), 1, 1).upgrade({}, wheels, may_go_back=False)


@pytest.mark.parametrize("facts", [{}, {"reason": NO_EXECUTOR}, {TRUSTS: ["a key"]}])
@pytest.mark.parametrize(("python", "error"), [("true", ""), ("false", "cannot run tasks")])
def test_no_trial_is_passed_without_a_task(facts, python, error, tmp_path, monkeypatch):
    row = {"state": "alive", "slots": 1}
    rows = iter([{**row, **facts}, *[{**row, "reason": NO_EXECUTOR}] * 2])
    monkeypatch.setattr(restart, "_rejoined_row", lambda *_: next(rows))
    monkeypatch.setattr(restart, "POLL_S", 0)
    order, node = Order("1", "upgrade", "a", "", 1, 600), SimpleNamespace(poll=lambda: None)
    assert restart._watch(Home(tmp_path), order, node, [python]) == error


@pytest.mark.parametrize(
    ("name", "complaint"),
    [("swarm_mesh-1-py3-none-any.whl", "is damaged"), ("notes", "not named"), ("", "no wheel")],
)
def test_what_is_no_wheel_gets_one_line(name, complaint, tmp_path, capsys):
    if name:
        (tmp_path / name).write_text("text")
    assert run(["upgrade", str(tmp_path / name), "--home", str(tmp_path / "none")]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert complaint in line
