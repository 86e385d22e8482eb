"""An owner's policy on a running node: readings and words become orders to the node, and are remembered."""

from __future__ import annotations

import itertools
import os
import sys
import threading
from pathlib import Path
from typing import Any

import pytest
import trio

from swarm.core.errors import ConfigError, StorageError
from swarm.daemon.policy import owner as owner_module
from swarm.daemon.policy.core import ON_MOBILE_DATA
from swarm.daemon.policy.owner import Owner
from swarm.daemon.policy.owner_sensors import OTHERS_SPAN_S, PATIENCE_S, UseSensors
from swarm.daemon.policy.presence import Presence
from swarm.daemon.policy.rules import Rules
from swarm.daemon.sensors import host, readings
from swarm.daemon.sensors.readings import Readings
from swarm.exec.ipc.downloads import why_none
from swarm.exec.ipc.variables import PRIORITY_VARIABLE
from swarm.exec.worker.pause import GOES_ON
from swarm.home.directory import Home
from swarm.home.logs import Log
from tests.machines import refused

DAY_S = 86_400.0
GIB = 2**30


class Bench:
    """An owner, and what the node was told."""

    def __init__(self, folder: Path, rules: Rules) -> None:
        self.folder = folder
        self.now = 1_000_000.0
        self.lacking = ""
        self.held: list[tuple[str, float]] = []
        self.shares: list[float] = []
        self.bounds: list[int] = []
        self.told: list[dict[str, object]] = []
        self.given = rules
        self.owner = self.start()

    def start(self) -> Owner:
        self.owner = Owner(
            home=Home(self.folder),
            given=self.given,
            read_given=self.read_given,
            hold_back=lambda reason, frozen_s: self.held.append((reason, frozen_s)),
            tell=self.told.append,
            is_busy=lambda: True,
            why_no_executor=lambda: self.lacking,
            memory_bytes=GIB,
            speed=0.3,
            log=Log(None),
            clock=lambda: self.now,
        )
        self.copied = 0
        self.rates: list[tuple[int, int]] = []
        self.metered: list[bool] = []
        self.owner.attach(
            self.shares.append,
            self.bounds.append,
            os.getpid,
            lambda: self.copied,
            lambda up, down: self.rates.append((up, down)),
            self.metered.append,
        )
        return self.owner

    def read_given(self) -> Rules:
        assert threading.current_thread() is not threading.main_thread(), "reading blocks"
        return self.given

    def ask(self, op: str, **args: Any) -> Any:
        async def main() -> Any:
            return await self.owner.by_name()[op](args)

        return trio.run(main)


def test_a_charger_that_is_pulled_holds_the_node_back(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules(battery=False, frozen_s=30))
    bench.owner.heed(Readings(charging=True))
    bench.owner.heed(Readings(charging=False))
    bench.owner.heed(Readings(charging=False))
    assert [held for held in bench.held if held[0]] == [("on battery", 30.0)]
    assert bench.owner.is_waiting()


def test_tasks_that_may_finish_still_stand_for_the_rules(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules(temperature_max=80))
    bench.ask("pause", finish=True)
    assert bench.held[-1] == ("paused by its owner", GOES_ON)
    assert bench.owner.is_urgent(), "they run, so sensors are read as often as ever"
    bench.owner.heed(Readings(temperature=90.0))
    assert bench.held[-1] == ("paused by its owner", 60.0)
    assert not bench.owner.is_urgent()


def test_a_node_without_executors_holds_back_whatever_its_owner_says(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules(battery=False))
    bench.ask("resume", always=True)
    bench.lacking = "no executor starts"
    bench.owner.heed(Readings())
    assert bench.held[-1] == ("no executor starts", GOES_ON)  # what runs already may end
    bench.lacking = ""
    bench.owner.heed(Readings())
    assert bench.held[-1][0] == ""


def test_a_share_of_the_memory_bounds_tasks_and_what_is_offered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Tasks that fill more are the watchdog's to stop: the node itself goes on."""
    monkeypatch.setattr(host, "memory_bytes", lambda: 4 * GIB)
    bench = Bench(tmp_path, Rules(memory=50))
    bench.owner.heed(Readings())
    bench.ask("policy_set", rules={"memory": "10"})
    bench.ask("policy_set", rules={"memory": "100"})
    assert bench.bounds == [2 * GIB, int(0.4 * GIB), 0]
    assert [told["memory"] for told in bench.told] == [GIB, int(0.4 * GIB), GIB]
    assert {reason for reason, _ in bench.held} == {""}


def test_who_rests_half_of_the_time_offers_half_the_speed(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules(cpu=50))
    bench.owner.heed(Readings())
    bench.ask("policy_set", rules={"cpu": "100"})
    assert bench.shares == [0.5, 1.0]
    assert bench.told == [{"share": 0.5, "speed": 0.15}, {"share": None, "speed": 0.3}]


def test_rates_hold_at_once_and_are_shown(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules(download_rate=2_000_000))
    bench.owner.heed(Readings())
    view = bench.ask("policy_set", rules={"upload_rate": "500K"})
    values = {row["rule"]: row["value"] for row in view["rules"]}
    assert (values["upload_rate"], values["download_rate"]) == (500_000, 2_000_000)
    bench.ask("policy_set", rules={"upload_rate": "", "download-rate": "0"})
    assert bench.rates == [(0, 2_000_000), (500_000, 2_000_000), (0, 0)]


def test_rules_of_the_file_are_read_again_beside_the_loop(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules())
    bench.given = Rules(cpu=50)
    bench.ask("policy_reload")
    assert bench.shares == [0.5]


def test_what_was_said_is_remembered_and_ends_in_time(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules())
    bench.ask("pause", seconds=3600, finish=True)
    bench.ask("policy_set", rules={"cpu": "40"})
    assert bench.held[-1][1] == GOES_ON
    assert bench.shares[-1] == 0.4
    bench.held.clear()
    bench.start().heed(Readings())
    assert bench.held[-1][0].startswith("paused by its owner until ")
    bench.now += 3600
    bench.owner.heed(Readings())
    assert bench.held[-1][0] == ""
    assert bench.start().decision.reason == ""


def test_rules_that_are_right_together_are_remembered_together(tmp_path: Path) -> None:
    """Beside what swarm.toml says, the second alone would let nothing run."""
    bench = Bench(tmp_path, Rules(untouched_s=900))
    wanted = {"untouched_s": "300", "unused_max_s": "600"}
    bench.ask("policy_set", rules=wanted)
    bench.start()
    values = {row["rule"]: row["value"] for row in bench.ask("policy")["rules"]}
    assert (values["untouched_s"], values["unused_max_s"]) == (300, 600)


def test_a_full_disk_keeps_nobody_from_pausing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    bench = Bench(tmp_path, Rules())

    def write(path: Path, text: str) -> None:
        assert threading.current_thread() is not threading.main_thread(), "a slow disk stops no node"
        raise StorageError(f"cannot write {path}: No space left on device")

    monkeypatch.setattr(owner_module, "write_private", write)
    with pytest.raises(StorageError, match="only until the node is started again: cannot write"):
        bench.ask("pause")
    assert bench.held == [("paused by its owner", 60.0)]
    with pytest.raises(StorageError, match="holds now"):
        bench.ask("policy_set", rules={"cpu": "40"})
    assert bench.shares == [0.4]


def test_a_wrong_rule_changes_nothing(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules())
    with pytest.raises(ConfigError, match="write yes or no"):
        bench.ask("policy_set", rules={"cpu": "40", "battery": "perhaps"})
    assert {row["value"] for row in bench.ask("policy")["rules"] if row["rule"] == "cpu"} == {100}
    (tmp_path / "policy.json").write_text('{"rules": {"cpu": 900, "battery": "no", "gone": 1}, "mode": 7}')
    bench.start()
    values = {row["rule"]: row["value"] for row in bench.ask("policy")["rules"]}
    assert (values["cpu"], values["battery"]) == (100, False)


def test_a_file_that_is_refused_changes_nothing(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules())
    bench.ask("policy_set", rules={"untouched_s": "100"})
    bench.given = Rules(unused_max_s=50, battery=False)
    with pytest.raises(ConfigError, match="nothing would ever run"):
        bench.ask("policy_reload")
    view = bench.ask("policy_set", rules={"cpu": "50"})
    assert {row["rule"]: row["value"] for row in view["rules"]}["battery"] is True


def test_copying_waits_for_a_free_network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(owner_module, "PATIENCE_S", 0.01)
    bench = Bench(tmp_path, Rules(transfers="free"))
    bench.owner.heed(Readings(network="cellular"))
    assert trio.run(bench.owner.wait_for_transfers) == "the network costs money"
    assert bench.told == [{"no_copies": True}, {"metered": True}]
    assert bench.held[-1] == (ON_MOBILE_DATA, 60.0)
    assert why_none(tmp_path / "environments") == "the network costs money"
    bench.owner.heed(Readings(network="wifi"))
    assert trio.run(bench.owner.wait_for_transfers) == ""
    assert bench.told[2:] == [{"no_copies": None}, {"metered": None}]
    assert bench.metered == [True, False]
    assert why_none(tmp_path / "environments") == ""


def test_the_word_about_copying_is_remembered_apart(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules())
    view = bench.ask("pause", seconds=3600, network=True)
    assert (view["mode"], view["reason"], view["transfers_mode"]) == ("auto", "", "never")
    bench.start().heed(Readings())
    assert bench.owner.why_no_transfers().startswith("paused by its owner until ")
    bench.now += 3600
    bench.owner.heed(Readings())
    assert bench.owner.why_no_transfers() == ""
    assert {reason for reason, _ in bench.held} == {""}, "it computes all the while"


def test_what_was_copied_counts_for_some_days_and_over_restarts(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules(transfer_max_mb=100, transfer_days=2))
    bench.copied = 60_000_000
    bench.owner.heed(Readings())
    bench.owner.read_use()
    bench.start()
    bench.now += DAY_S
    bench.copied = 39_000_000
    bench.owner.heed(Readings())
    assert bench.owner.why_no_transfers() == ""
    bench.copied = 40_000_000
    bench.owner.heed(Readings())
    assert bench.owner.why_no_transfers() == "100 MB in 2 days are used up"
    bench.now += DAY_S
    bench.owner.heed(Readings())
    assert bench.owner.why_no_transfers() == "", "the first day is over"


def test_what_is_copied_while_no_rule_asks_is_not_counted(tmp_path: Path) -> None:
    bench = Bench(tmp_path, Rules())
    bench.copied = 60_000_000
    bench.owner.heed(Readings())
    bench.owner.read_use()
    assert not (tmp_path / "traffic.json").exists()
    bench.ask("policy_set", rules={"transfer_max_mb": "1"})
    assert bench.owner.why_no_transfers() == ""


def machine_used(folder: Path, root: int = 0) -> UseSensors:
    """Return sensors that read files of this folder in place of the kernel's."""
    presence = Presence(folder, lambda: 1000.0, lambda words: "", folder / "displays")
    return UseSensors(lambda: root, presence, itertools.count(0.0, OTHERS_SPAN_S).__next__)


@pytest.mark.skipif(sys.platform != "linux", reason="a Mac asks its programs instead")
def test_the_use_of_a_machine_is_read_from_its_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readings, "PROCESS_FOLDER", tmp_path)
    (tmp_path / "pts").mkdir()
    terminal = tmp_path / "pts" / "0"
    terminal.write_text("")
    os.utime(terminal, (990.0, 990.0))
    for pid, name in ((1, "init"), (7, "blender")):
        (tmp_path / str(pid)).mkdir()
        (tmp_path / str(pid) / "comm").write_text(name + "\n")
    reader = machine_used(tmp_path)
    rules = Rules(untouched_s=60, programs="Blender, steam", others_max=25)
    (tmp_path / "stat").write_text("cpu  100 500 100 1000 0 0 0 0 0 0\n")
    assert reader.read(rules).others is None
    (tmp_path / "stat").write_text("cpu  120 900 110 1070 0 0 0 0 0 0\n")
    use = reader.read(rules)
    assert (use.others, use.programs, use.untouched_s) == (6.0, ("blender",), 10.0)
    (tmp_path / "1" / "comm").unlink()
    (tmp_path / "stat").unlink()
    assert (reader.read(rules).others, reader.read(rules).programs) == (None, None)
    assert reader.read(Rules()).untouched_s is None


def test_who_asks_for_the_load_is_no_program_that_needs_the_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`swarm policy` has the use read at once: the command itself was all that ran since the last time."""
    monkeypatch.setattr(readings, "PROCESS_FOLDER", tmp_path)
    reader = UseSensors(lambda: 0, clock=iter((0.0, 0.0, 5.0, 5.0, 5.1, 5.1, 10.0, 10.0)).__next__)
    shares: list[float | None] = []
    for used, idle in ((0, 0), (10, 990), (30, 990), (30, 1970)):
        (tmp_path / "stat").write_text(f"cpu  {used} 0 0 {idle} 0 0 0 0 0 0\n")
        shares.append(reader.read(Rules(others_max=25)).others)
    assert shares == [None, 1.0, 1.0, 2.0]


@pytest.mark.skipif(sys.platform != "linux", reason="a Mac has no /proc to hide them in")
def test_programs_of_others_that_may_not_be_seen_are_unknown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As where /proc is mounted with hidepid=1."""
    monkeypatch.setattr(readings, "PROCESS_FOLDER", tmp_path)
    monkeypatch.setattr(Path, "stat", refused)
    assert UseSensors(lambda: 0).read(Rules(programs="blender")).programs is None


def test_what_the_kernel_does_for_tasks_is_no_work_of_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Tasks that read and write much must not suspend themselves."""
    monkeypatch.setattr(readings, "PROCESS_FOLDER", tmp_path)
    for pid, children in ((40, "41"), (41, "")):
        (tmp_path / str(pid) / "task" / str(pid)).mkdir(parents=True)
        (tmp_path / str(pid) / "task" / str(pid) / "children").write_text(children)
    reader = machine_used(tmp_path, root=40)
    shares: list[float | None] = []
    for system, own, reaped in ((100, 50, 7), (170, 110, 7), (240, 0, 107), (310, 0, 0), (380, 30, 0)):
        (tmp_path / "stat").write_text(f"cpu  100 500 {system} {1000 + system // 70 * 30} 0 0 0 0 0 0\n")
        (tmp_path / "40" / "stat").write_text(f"40 (server) S 1 {'0 ' * 9}0 0 0 {reaped} 0\n")
        (tmp_path / "41" / "stat").write_text(f"41 (a task) D 40 {'0 ' * 9}0 {own} 0 0 0\n")
        shares.append(reader.read(Rules(others_max=25)).others)
    assert shares == [None, 10.0, 70.0, 70.0, 40.0]


def test_tasks_of_ordinary_priority_are_no_others(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readings, "PROCESS_FOLDER", tmp_path)
    monkeypatch.setenv(PRIORITY_VARIABLE, "normal")
    (tmp_path / "40").mkdir()
    reader = machine_used(tmp_path, root=40)
    shares: list[float | None] = []
    for user, own in ((0, 0), (100, 90)):
        (tmp_path / "stat").write_text(f"cpu  {user} 0 0 0 0 0 0 0 0 0\n")
        (tmp_path / "40" / "stat").write_text(f"40 (a task) R 1 {'0 ' * 9}{own} 0 0 0 0\n")
        shares.append(reader.read(Rules(others_max=25)).others)
    assert shares == [None, 10.0]


def test_a_program_that_a_task_runs_is_not_the_owners(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A task must not suspend itself."""
    monkeypatch.setattr(readings, "PROCESS_FOLDER", tmp_path)
    for pid, name, children in ((1, "init", "40"), (40, "server", "41"), (41, "tac", "")):
        (tmp_path / str(pid) / "task" / str(pid)).mkdir(parents=True)
        (tmp_path / str(pid) / "task" / str(pid) / "children").write_text(children)
        (tmp_path / str(pid) / "comm").write_text(name + "\n")
    assert machine_used(tmp_path, root=40).read(Rules(programs="tac")).programs == ()
    assert machine_used(tmp_path, root=0).read(Rules(programs="tac")).programs == ("tac",)


def test_while_a_reading_could_stop_nothing_it_is_made_seldom(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(readings, "PROCESS_FOLDER", tmp_path)
    (tmp_path / "1").mkdir()
    name = tmp_path / "1" / "comm"
    name.write_text("game\n")
    now = 0.0
    reader = UseSensors(lambda: 0, clock=lambda: now)
    rules = Rules(programs="game, blender")
    assert reader.read(rules, is_urgent=False).programs == ("game",)
    name.write_text("blender\n")
    now = PATIENCE_S - 1
    assert reader.read(rules, is_urgent=False).programs == ("game",)
    assert reader.read(Rules(programs="blender"), is_urgent=False).programs == ("blender",)
    name.write_text("game\n")
    assert reader.read(rules).programs == ("game",)
    name.write_text("blender\n")
    now += PATIENCE_S
    assert reader.read(rules, is_urgent=False).programs == ("blender",)
