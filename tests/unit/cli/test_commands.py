"""What the commands print, with the mesh's answers scripted."""

from __future__ import annotations

import copy
import json
import pickle
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import click
import pytest

from swarm.cli import run as running
from swarm.cli.doctor.evidence import Evidence
from swarm.cli.jobs import cancel, listing, logs, results
from swarm.cli.jobs.following.follow import OUTPUT_KEYS, Follower, follow_jobs
from swarm.cli.jobs.saving.result_text import shown
from swarm.cli.main import run
from swarm.cli.node import join
from swarm.cli.run import EventPrinter, PrefixPrinter, exit_code_of
from swarm.cli.selection import choose_nodes
from swarm.cli.status import nodes, summary
from swarm.cli.status.machines import battery_text
from swarm.cli.status.summary import limits_text
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.task_errors import error_of
from swarm.client.management.results import VALUE, Result
from swarm.client.specs.scripts import script_payload
from swarm.core.errors import ConfigError, ConnectFailed, TaskCancelled, TaskFailed
from swarm.core.ids import NODE_ID_SIZE, short
from swarm.exec.isolation.usage import can_measure
from swarm.exec.pool.cgroups import ExecutorGroups
from swarm.home import api_client
from swarm.net.security.invitation import Invitation
from swarm.wire.facts import Failure
from swarm.wire.messages import ENCODING_PICKLE, ENCODING_RAW, ERROR_TASK
from tests.unit.client.client_harness import FakeOwner

NODES: list[dict[str, Any]] = [
    {
        "id": "aaaa1111",
        "name": "laptop",
        "address": "10.0.0.1:7117",
        "state": "alive",
        "leader": True,
        "slots": 4.0,
        "speed": 1.0,
        "python": "3.11",
        "arch": "x86_64",
        "memory": 8 * 10**9,
        "tags": ["kind=big"],
        "reason": "",
    },
    {
        "id": "bbbb2222",
        "name": "pi",
        "address": "10.0.0.2:7117",
        "state": "alive",
        "leader": False,
        "slots": 4.0,
        "speed": 0.2,
        "python": "3.11",
        "arch": "armv7l",
        "memory": 10**9,
        "tags": ["kind=small"],
        "reason": "draining",
    },
    {"id": "cccc3333", "name": "phone", "address": "", "state": "dead", "leader": False, "tags": None},
]
JOB = {
    "job": "jobid",
    "name": "count",
    "state": "failed",
    "tasks": {"total": 3, "done": 1, "failed": 1, "running": 1},
    "submitter": "me@here",
    "wall_s": 1.25,
    "attempts": 4,
    "reason": "task x failed",
    "calls": [],
    "tasks_detail": [
        {"task": 1, "number": 0, "name": "x", "state": "failed", "attempts": 2, "node": "pi", "error": "no"}
    ],
}


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    given: dict[str, Any] = {}
    for module in (summary, nodes, listing, logs, cancel):
        monkeypatch.setattr(module, "ask", lambda op, args, home, mesh, **_: copy.deepcopy(given[op]))
    return given


def test_status(answers: dict[str, Any], capsys: pytest.CaptureFixture[str]) -> None:
    answers["status"] = {
        "node": "aaaa1111",
        "name": "laptop",
        "leader": "",
        "members": {"alive": 2, "suspect": 0, "dead": 1, "left": 0},
        "jobs": {"running": 1, "done": 0},
        "reason": "draining",
    }
    assert run(["status"]) == 0
    out = capsys.readouterr().out
    assert "2 alive, 1 lost" in out
    assert "1 running" in out
    assert "none elected" in out
    assert "draining" in out
    assert run(["status", "--line"]) == 0
    assert capsys.readouterr().out == "laptop: draining; nodes: 2 alive, 1 lost; jobs: 1 running\n"
    assert run(["status", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["compiled"] in (True, False)


def test_status_does_without_a_leader_that_is_silent(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def ask(op: str, *_: object, timeout_s: float = 30.0) -> object:
        if op == "status":
            return {"leader": "attic", "jobs": {"known": 3}}
        assert timeout_s < 5.0
        raise TimeoutError

    monkeypatch.setattr(summary, "ask", ask)
    assert run(["status"]) == 0
    assert "jobs     3 known\n" in capsys.readouterr().out


def test_status_of_a_strict_mesh_says_who_votes_and_what_it_waits_for(
    answers: dict[str, Any], capsys: pytest.CaptureFixture[str]
) -> None:
    quorum = {"mode": "strict", "version": 7, "voters": ["a", "b", "c"], "majority": 2, "foreign": ["d"]}
    answers["status"] = {"name": "pi", "node": "abc", "quorum": {**quorum, "reason": "only 1 of 3"}}
    assert run(["status"]) == 0
    out = capsys.readouterr().out
    assert "quorum   strict, voters a, b, c; 2 decide (configuration 7)\n" in out
    assert "waiting  only 1 of 3\n" in out
    assert "ignored  d: set up for available, this mesh is not\n" in out
    answers["status"] = {"name": "pi", "node": "abc", "quorum": {"mode": "available", "foreign": []}}
    assert run(["status"]) == 0
    assert "quorum" not in capsys.readouterr().out


@pytest.mark.parametrize("is_compiled", [False, True])
def test_status_of_a_pure_node_names_the_faster_build(answers, capsys, is_compiled) -> None:
    answers["status"] = {"name": "pi", "node": "abc", "compiled": is_compiled}
    assert run(["status"]) == 0
    assert ("build    pure; SWARM_MYPYC=1" in capsys.readouterr().out) != is_compiled


def test_status_shows_the_machine(answers: dict[str, Any], capsys: pytest.CaptureFixture[str]) -> None:
    known = {"slots": 4.0, "slots_free": 3, "load": 0.5, "battery": 80, "charging": False, "reason": "idle"}
    answers["status"] = {"name": "pi", "node": "abc", **known, "temperature": 47.6, "network": "wifi"}
    assert run(["status"]) == 0
    out = capsys.readouterr().out
    line = "machine  3 of 4 slots free; load 0.5; battery 80 %, discharging; heat 48C; network wifi\n"
    assert line in out
    assert "reason   idle\n" in out
    answers["status"] = {"name": "pi", "node": "abc", "slots": 4.0, "slots_free": 0, "battery": None}
    assert run(["status"]) == 0
    out = capsys.readouterr().out
    assert "machine  0 of 4 slots free; load -; battery -; heat -; network -\n" in out
    assert "reason" not in out


@pytest.mark.parametrize(
    ("sandbox", "has_groups", "expected"),
    [
        ("limits", True, "limited, held by control groups"),
        ("isolated", False, "isolated, held by the watchdog; the node has no control group of its own"),
        ("none", False, "not limited"),
    ],
)
def test_status_says_who_holds_the_limits_of_tasks(
    answers: dict[str, Any],
    capsys: pytest.CaptureFixture[str],
    sandbox: str,
    has_groups: bool,
    expected: str,
) -> None:
    answers["status"] = {"limits": {"sandbox": sandbox, "control_groups": has_groups}}
    assert run(["status"]) == 0
    assert f"tasks    {expected}" in capsys.readouterr().out


def test_status_claims_no_limit_that_a_mac_or_a_pi_does_not_enforce(tmp_path: Path) -> None:
    assert can_measure() == Path("/proc/self").exists()
    mac = {"sandbox": "limits", "control_groups": False, "watchdog": can_measure(tmp_path)}
    assert limits_text(mac).startswith("memory, CPU and process limits are not enforced")
    (tmp_path / "cgroup.subtree_control").write_text("cpu pids\n")
    pi = {"sandbox": "limits", "control_groups": True, "controllers": ExecutorGroups(tmp_path).controllers()}
    assert limits_text(pi).startswith("limited, held by control groups; memory only by the watchdog")


@pytest.mark.parametrize(
    ("battery", "charging", "expected"),
    [(80, False, "80%"), (80, True, "80%+"), (80, None, "80%"), (None, True, "?%+"), (None, None, "-")],
)
def test_batteries_in_a_table(battery: object, charging: object, expected: str) -> None:
    assert battery_text({"battery": battery, "charging": charging}) == expected


def test_status_tells_what_people_should_know(
    answers: dict[str, Any], capsys: pytest.CaptureFixture[str]
) -> None:
    answers["status"] = {"name": "pi", "node": "abc", "notices": [{"code": "x", "text": "nothing is heard"}]}
    assert run(["status"]) == 0
    assert "notice   nothing is heard\n" in capsys.readouterr().out


@pytest.mark.parametrize("is_wrong", [True, False])
def test_doctor(is_wrong: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    async def examine(home: Path | None, mesh: str, seconds: float) -> Evidence:
        return Evidence(home="/somewhere", echoes=["multicast"], discovery_error="in use" if is_wrong else "")

    monkeypatch.setattr("swarm.cli.doctor.probing.examine", examine)
    assert run(["doctor", "--json"]) == 1
    told = json.loads(capsys.readouterr().out)
    assert told["problems"] == (2 if is_wrong else 1)
    assert {"code", "level", "text", "cure"} == set(told["findings"][0])
    assert run(["doctor", "--quiet"]) == 1
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == "error    no network interface is connected"
    assert lines[1].startswith("           fix: connect to a network")
    assert len(lines) == (4 if is_wrong else 2)


def test_nodes(answers: dict[str, Any], capsys: pytest.CaptureFixture[str]) -> None:
    answers["nodes"] = NODES
    assert run(["nodes"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) == 4
    assert "leader" in lines[1]
    assert "1.0 GB" in lines[2]
    assert len(lines[2].split()) >= 12, "what is unknown is a dash"
    assert run(["nodes", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == NODES


def test_jobs_and_a_job(answers: dict[str, Any], capsys: pytest.CaptureFixture[str]) -> None:
    answers["jobs"], answers["job"], answers["cancel"] = [JOB], JOB, JOB
    assert run(["jobs"]) == 0
    assert "me@here" in capsys.readouterr().out
    assert run(["job", "jobid"]) == 0
    out = capsys.readouterr().out
    assert "1 of 3 tasks done, 1 failed, 1 running; 4 attempts" in out
    assert "task x failed" in out
    assert run(["job", "jobid", "x"]) == 0
    assert capsys.readouterr().out.endswith("`swarm logs jobid x` shows its output\n")
    assert run(["cancel", "jobid"]) == 0
    assert capsys.readouterr().out == "job jobid had ended (failed): there was nothing to cancel\n"
    answers["cancel"] = {**JOB, "state": "running"}
    assert run(["cancel", "jobid"]) == 0
    assert capsys.readouterr().out == "job jobid is cancelled\n"
    for command in (["jobs"], ["job", "jobid"], ["cancel", "jobid"]):
        assert run([*command, "--json"]) == 0
        assert "tasks" in capsys.readouterr().out


def test_logs(answers: dict[str, Any], capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    answers["processes"] = []
    answers["job"] = {**JOB, "tasks_detail": [{"task": 0, "name": "x"}]}
    answers["logs"] = [
        {"task": 0, "attempt": 1, "stream": 1, "offset": 0, "data": b"out\xff\n"},
        {"task": 0, "attempt": 1, "stream": 2, "offset": 0, "data": b"err\n"},
    ]
    assert run(["logs", "jobid"]) == 0
    captured = capfdbinary.readouterr()
    assert (captured.out, captured.err) == (b"out\xff\n", b"err\n")
    answers["logs"].insert(0, {"task": -1, "attempt": 0, "stream": 2, "offset": 0, "data": b"swarm: cut\n"})
    assert run(["logs", "jobid", "--json"]) == 0
    captured = capfdbinary.readouterr()
    assert [row["task"] for row in json.loads(captured.out)] == [0, 0]
    assert captured.err == b"swarm: cut\n", "what the mesh says is no output of a task"


class FakeMesh:
    state = "done"

    def __enter__(self) -> FakeMesh:
        return self

    def __exit__(self, *_: object) -> None:
        return None

    def call(self, op: str, args: dict[str, Any], timeout: float) -> Any:
        if op == "job":
            details = [{"task": task, "number": task - 1, "name": "x"} for task in (1, 2, 3)]
            return {"job": "jobid", "tasks": {"total": 3}, "tasks_detail": details}
        if op == "logs":
            return []
        if self.state != "done":
            return {"state": self.state, "job": b"j" * 10, "results": []}
        rows = [
            {
                "task": 1,
                "output": 0,
                "name": "sum",
                "size": 5,
                "encoding": ENCODING_PICKLE,
                "data": pickle.dumps(7),
            },
            {"task": 2, "output": 1, "name": "a/b", "size": 9, "encoding": ENCODING_RAW, "data": None},
            {"task": 3, "output": 0, "name": "odd", "size": 3, "encoding": ENCODING_PICKLE, "data": b"odd"},
        ]
        rows = [{**row, "role": "value", "path": ""} for row in rows]
        return {"state": "done", "job": b"j" * 10, "results": rows}

    def fetch_output(self, job: bytes, task: int, output: int) -> tuple[bytes, int]:
        return b"fetched", ENCODING_RAW


def test_results(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(results, "connect", lambda home, mesh, name: FakeMesh())
    assert run(["results", "jobid"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[:2] == ["sum: 7", "a/b: fetched"]
    assert "cannot be loaded here" in lines[2]
    assert run(["results", "jobid", "-o", str(tmp_path / "out")]) == 0
    assert "3 results are in" in capsys.readouterr().out
    saved = {path.name: path.read_bytes() for path in (tmp_path / "out").iterdir()}
    assert pickle.loads(saved["1-sum.pickle"]) == 7
    assert saved["2-a_b.1"] == b"fetched"
    assert run(["results", "jobid", "--json"]) == 0
    value = json.loads(capsys.readouterr().out)
    assert [row["value"] for row in value["results"][:2]] == [7, "fetched"]
    (tmp_path / "file").write_text("")
    assert run(["results", "jobid", "-o", str(tmp_path / "file" / "x")]) == 1
    assert "cannot write into" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("state", "cure"),
    [("running", "`swarm attach jobid`"), ("failed", "`swarm job jobid`"), ("cancelled", "")],
)
def test_why_there_are_no_results(
    state: str, cure: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(results, "connect", lambda home, mesh, name: FakeMesh())
    monkeypatch.setattr(FakeMesh, "state", state)
    assert run(["results", "jobid"]) == 0
    captured = capsys.readouterr()
    assert captured.out == ""
    assert captured.err.startswith("swarm: job jobid ")
    assert cure in captured.err


@pytest.mark.parametrize(("alive", "is_told"), [(1, True), (2, False)])
def test_who_joins_and_meets_nobody_is_told(
    alive: int, is_told: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The invitation may be one of another mesh, and the node would wait alone without a word."""
    ready = {"name": "pi", "host": "10.0.0.1", "port": 7117}
    started = SimpleNamespace(damage="", is_founded=False, home=None, mesh="garage", ready=ready)
    monkeypatch.setattr(join, "_start", lambda options, wait, as_json: started)
    monkeypatch.setattr(join, "MEETING_S", 0.0)
    monkeypatch.setattr(api_client, "call_local", lambda home, op: {"members": {"alive": alive}})
    invitation = Invitation(bytes(32), None, "garage", [("10.0.0.2", 7117)])
    assert run(["join", "--no-service", invitation.to_text()]) == 0
    captured = capsys.readouterr()
    assert "node pi is ready in mesh garage" in captured.out
    assert ("no other node of mesh garage answers yet" in captured.err) == is_told


def test_choosing_nodes() -> None:
    def names(*selected: str) -> list[str]:
        return [row["name"] for row in choose_nodes(NODES, selected)]

    assert names() == ["laptop", "pi"]
    assert names("pi") == ["pi"]
    assert names("pi,laptop", "pi") == ["pi", "laptop"]
    assert names("bbbb") == ["pi"]
    assert names("kind=big") == ["laptop"]
    assert names("node=pi") == ["pi"]
    with pytest.raises(click.UsageError, match=r"'ghost'.*laptop, pi"):
        names("ghost")
    with pytest.raises(ConnectFailed, match=r"'phone' is lost"):
        names("phone")
    with pytest.raises(ConnectFailed, match=r"no node"):
        choose_nodes(NODES[2:], ())


def test_output_is_prefixed_line_by_line(capsys: pytest.CaptureFixture[str]) -> None:
    printer = PrefixPrinter({1: "pi", 2: "laptop"})
    printer.take(1, 1, 1, b"one\ntw")
    printer.take(2, 1, 1, b"other\n")
    printer.take(1, 1, 1, b"o\nrest")
    printer.take(1, 1, 2, b"bad\n")
    printer.finish()
    captured = capsys.readouterr()
    assert captured.out == "pi     | one\nlaptop | other\npi     | two\npi     | rest\n"
    assert captured.err == "pi     | bad\n"


def test_an_output_that_nobody_reads_any_more_is_an_interrupt() -> None:
    def show(_task: int, _attempt: int, _stream: int, _data: bytes) -> None:
        raise BrokenPipeError

    job = ClientJob(b"j" * 10, {}, FakeOwner())
    follower = Follower(job, show)
    job.on_output_rows([[0, 1, 1, 0, b"one"]])
    with pytest.raises(KeyboardInterrupt):
        follower.wait()


def test_an_interrupt_is_one_also_when_the_mesh_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    class Silent(FakeOwner):
        def __enter__(self) -> Silent:
            return self

        def __exit__(self, *_: object) -> None:
            return

        def nodes(self) -> list[dict[str, Any]]:
            return [{**NODES[0], "id": short(bytes(NODE_ID_SIZE))}]

        def start_job(self, *_: object, **_options: object) -> None:
            raise KeyboardInterrupt

        def call(self, *_: object) -> None:
            raise TimeoutError("no answer")

    monkeypatch.setattr(running, "connect", lambda *_: Silent())
    assert run(["run", "--all", "--", "uptime"]) == 130


class Table:
    """Compares as arrays do."""

    def __eq__(self, other: object) -> Any:
        return Table()

    def __bool__(self) -> bool:
        raise ValueError("the truth value of an array is ambiguous")

    def __hash__(self) -> int:
        return 0

    def __repr__(self) -> str:
        return "a table"


@pytest.mark.parametrize(
    ("value", "expected"),
    [(Table(), b"one: a table\n"), (None, b""), (b"\x1f\x8b\0", b"one: <binary data, 3 B>\n")],
    ids=["array", "nothing", "binary"],
)
def test_values_as_lines(value: object, expected: bytes) -> None:
    result = Result(b"j", 0, 0, 0, "one", VALUE, "", 1, ENCODING_PICKLE, pickle.dumps(value))
    assert shown([result], False, True) == expected


def test_exit_codes_of_programs() -> None:
    for status, code, name, told in (
        ("4", 4, None, 4),
        ("9999", 9999, None, 255),
        ("SIGKILL", None, "SIGKILL", 137),
        ("signal 40", None, "signal 40", 168),
        ("", None, None, 1),
    ):
        error = error_of(Failure(ERROR_TASK, "", "exited with 7", "", b"", status), "t", "n")
        assert isinstance(error, TaskFailed)
        assert (error.exit_code, error.signal) == (code, name)
        assert exit_code_of(error) == told
        copy = pickle.loads(pickle.dumps(error))
        assert (copy.exit_code, copy.signal) == (code, name)


def test_each_process_has_one_start_and_one_exit(capsys: pytest.CaptureFixture[str]) -> None:
    printer = EventPrinter({1: "pi", 2: "laptop", 3: "phone"})
    assert capsys.readouterr().out == "", "nothing runs yet"
    printer.look(lambda: [1])
    printer.look(lambda: [1])
    printer.take(1, 1, 1, b"a")
    printer.take(2, 1, 1, b"b")
    never_ran, failed = TaskCancelled("the job is cancelled"), TaskFailed("it failed")
    failed.exit_code = 2
    for task, error in ((1, None), (2, failed), (3, never_ran)):
        printer.end(task, error, {"node": task})
    told = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(row["event"], row["node"]) for row in told] == [
        ("start", "pi"),
        ("output", "pi"),
        ("start", "laptop"),
        ("output", "laptop"),
        ("exit", 1),
        ("exit", 2),
        ("exit", 3),
    ]


def test_scripts_take_their_siblings_along(tmp_path: Path) -> None:
    (tmp_path / "job.py").write_text("import json, near\nfrom package.inner import f\n")
    (tmp_path / "near.py").write_text("import further\nimport job\n")
    (tmp_path / "further.py").write_text("X = 1\n")
    (tmp_path / "stranger.py").write_text("X = 1\n")
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "__init__.py").write_text("")
    (tmp_path / "package" / "inner.py").write_text("from . import other\n")
    (tmp_path / "package" / "other.py").write_text("")
    payload = script_payload(tmp_path / "job.py", ["a"])
    assert (payload["name"], payload["args"]) == ("job.py", ["a"])
    files = payload["files"]
    assert isinstance(files, dict)
    assert sorted(files) == [
        "further.py",
        "near.py",
        "package/__init__.py",
        "package/inner.py",
        "package/other.py",
    ]


def test_scripts_that_cannot_be_sent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ConfigError, match=r"no\.py"):
        script_payload(tmp_path / "no.py", [])
    (tmp_path / "binary.py").write_bytes(b"\xff\xfe\x00")
    with pytest.raises(ConfigError, match=r"not UTF-8"):
        script_payload(tmp_path / "binary.py", [])
    (tmp_path / "large.py").write_text("import data\n")
    (tmp_path / "data.py").write_text("X = 1\n" * 100)
    monkeypatch.setattr("swarm.client.specs.scripts.FILES_SIZE_MAX", 100)
    with pytest.raises(ConfigError, match=r"larger than 100"):
        script_payload(tmp_path / "large.py", [])


def test_output_from_before_a_power_cut_is_shown_first():
    rows, shown = [[0, 1, 1, 0, b"before", b"n"], [0, 2, 1, 0, b"after", b"n"]], []

    class NewLeader(Mock):
        def call(self, *_):
            return [dict(zip(OUTPUT_KEYS, row, strict=True)) for row in rows]

        def follow_job(self, job):
            job.on_output_rows(rows[1:])
            job.state = "done"

    follow_jobs(NewLeader(), {"a" * 16: lambda *event: shown.append(event[-1])})
    assert shown == [b"before", b"after"]
