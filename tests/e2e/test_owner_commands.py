"""The owner's word and rules: `swarm pause`, `resume` and `policy` on a node that computes."""

from __future__ import annotations

import contextlib
import json
import os
from pathlib import Path

import pytest

from tests.mesh_processes import (
    Host,
    Node,
    agreed_leader,
    descendants,
    events,
    finished,
    finished_json,
    finished_well,
    is_running,
    wait_for,
)

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")


def command(host: Host, node: Node, *words: str) -> str:
    return finished_well(host.swarm(*words, "--home", str(node.home.root)))


def states_below(node: Node) -> list[str]:
    """Return the states of the processes that a node's executors are, and have started."""
    found: list[str] = []
    for pid in descendants(node.pid)[1:]:  # the first is the fork server
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
            found.append(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0])
    return found


def wait_for_program(node: Node, name: str) -> None:
    """Wait for its exec. Until then its parent waits in vfork, which does not show as stopped."""

    def has_started() -> bool:
        for pid in descendants(node.pid):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if Path(f"/proc/{pid}/comm").read_text().strip() == name and is_running(pid):
                    return True
        return False

    wait_for(has_started, 60.0, "the program")


def check_that_wrong_words_are_named(host: Host, node: Node) -> None:
    for words, complaint in (
        (("policy", "set", "cpu=0"), "cpu in `swarm policy set` is '0'; it lies between 1 and 100"),
        (("policy", "set", "battery"), "'battery' is not a rule; write KEY=VALUE"),
        (("pause", "soon"), "a duration such as 90s, 1h30m, 2 days or 1:30:00, not 'soon'"),
        (("resume", "1h"), "add --always"),
    ):
        code, _, err = finished(host.swarm(*words, "--home", str(node.home.root)))
        assert (code, complaint in err, len(err.strip().splitlines())) == (2, True, 1), err


def test_a_paused_node_stands_still_says_why_and_goes_on(host: Host) -> None:
    node = host.node("mine", *ALONE)
    node.join("--new")
    end = host.folder / "end"
    os.mkfifo(end)
    program = ["sh", "-c", f"read line < {end}"]
    job = host.swarm("submit", "--json", "--home", str(node.home.root), "--command", "--", *program)
    wait_for_program(node, "sh")

    said = command(host, node, "pause", "1h")
    assert said.startswith("this node is not computing: paused by its owner until ")
    wait_for(lambda: {one.upper() for one in states_below(node)} == {"T"}, what="the standstill")
    status = node.ask("status")
    assert status["reason"].startswith("paused by its owner until ")
    assert "paused by its owner" in command(host, node, "nodes")

    assert command(host, node, "resume").strip() == "this node is computing"
    end.write_text("now\n")
    assert finished_json(job)["state"] == "done"
    assert node.ask("status")["reason"] in ("", "idle")
    check_that_wrong_words_are_named(host, node)


def test_who_is_cancelled_or_stopped_while_standing_still_is_gone(host: Host) -> None:
    node = host.node("mine", *ALONE)
    node.join("--new")
    words = ["submit", "--detach", "--json", "--home", str(node.home.root), "--command", "--", "sleep", "300"]
    for end in ("cancel", "stop"):
        job = finished_json(host.swarm(*words))["job"]
        wait_for_program(node, "sleep")
        command(host, node, "pause")
        wait_for(lambda: {one.upper() for one in states_below(node)} == {"T"}, 60.0, "the standstill")
        below = descendants(descendants(node.pid)[0])
        command(host, node, end, *([job] if end == "cancel" else []))
        wait_for(lambda: not any(is_running(pid) for pid in below), 60.0, f"the end after {end}")  # noqa: B023 - waited for here
        if end == "cancel":
            command(host, node, "resume")
    assert list(node.home.scratch.iterdir()) == []


def test_a_suspended_job_stands_still_over_a_restart_while_others_go_on(host: Host) -> None:
    node = host.node("mine", *ALONE)
    node.join("--new")
    words = ["submit", "--json", "--home", str(node.home.root)]
    sign = node.home.root / "end"
    program = f"until test -e {sign}; do sleep 0.2; done"
    job = finished_json(host.swarm(*words, "--detach", "--command", "--", "sh", "-c", program))["job"]
    wait_for_program(node, "sh")
    assert command(host, node, "suspend", job[:8]).startswith(f"job {job} is suspended: 0 of 1 tasks done")
    wait_for(lambda: len(states_below(node)) <= 1, 60.0, "the end of the program")
    assert finished_json(host.swarm(*words, "--command", "--", "true"))["state"] == "done"

    command(host, node, "stop")
    node.join()
    told = ("suspended", f"suspended: `swarm continue {job[:8]}` lets it go on")
    wait_for(
        lambda: told in [(row["state"], row["reason"]) for row in node.ask("jobs") if row["job"] == job],
        what="the job that is suspended",
    )
    assert " is running: 0 of 1 tasks done" in command(host, node, "continue", job)
    sign.touch()
    wait_for(lambda: node.ask("job", {"job": job})["state"] == "done", 60.0, "the end of the job")
    code, _, err = finished(host.swarm("suspend", job, "--home", str(node.home.root)))
    assert (code, "has ended (done)" in err) == (1, True), err


def test_single_tasks_are_suspended_and_cancelled_while_the_others_go_on(host: Host) -> None:
    node = host.node("mine", *ALONE)
    node.join("--new")
    sign = node.home.root / "end"
    waiting = ["sh", "-c", f"until test -e {sign}; do sleep 0.2; done"]
    tasks = [{"id": name, "command": waiting} for name in ("held", "doomed", "other")]
    (host.folder / "flow.json").write_text(json.dumps({"on_error": "continue", "tasks": tasks}))
    words = ["submit", "--no-workspace", "flow.json", "--detach", "--json", "--home", str(node.home.root)]
    job = finished_json(host.swarm(*words))["job"]

    def column(key: str) -> dict[str, object]:
        return {row["name"]: row[key] for row in node.ask("job", {"job": job})["tasks_detail"]}

    held, doomed = str(column("task")["held"]), str(column("task")["doomed"])
    assert command(host, node, "suspend", job, held).startswith("task 'held' is suspended")
    assert command(host, node, "cancel", job, doomed).strip() == f"task 'doomed' of job {job} is cancelled"
    command(host, node, "stop")
    node.join()
    sign.touch()
    wanted = {"held": "suspended", "doomed": "failed", "other": "done"}
    wait_for(lambda: column("state") == wanted, 60.0, "the end of the third task")
    assert column("error")["doomed"] == "it was cancelled"
    command(host, node, "continue", job, held)
    wait_for(lambda: node.ask("job", {"job": job})["state"] == "failed", 60.0, "the end of the job")
    assert column("state")["held"] == "done"


def test_an_input_that_may_not_be_copied_is_waited_for_and_not_made_again(host: Host) -> None:
    first, second = host.node("one", *ALONE), host.node("two", *ALONE)
    second.join(first.join("--new")["invitation"])
    wait_for(lambda: agreed_leader([first, second]), 60.0, "two nodes that agree")
    said = command(host, second, "pause", "1h", "--network")
    assert said.startswith("this node is not transferring objects: paused by its owner until ")
    begun = host.folder / "begun"
    line = f"echo once >> {begun}; yes swarm | head -c 1000000 > made"
    make = {"id": "make", "command": ["sh", "-c", line], "outputs": ["made"], "tags": ["node=one"]}
    use = {
        "id": "use",
        "command": ["cat", "made"],
        "inputs": {"made": "task:make/made"},
        "tags": ["node=two"],
    }
    (host.folder / "flow.json").write_text(json.dumps({"tasks": [make, use]}))
    words = ["submit", "--no-workspace", "flow.json", "--detach", "--json", "--home", str(first.home.root)]
    job = finished_json(host.swarm(*words))["job"]
    wait_for(lambda: len(events(second, "object_refused")) > 1, 120.0, "two attempts that found it forbidden")
    assert first.ask("job", {"job": job})["state"] == "running"
    assert command(host, second, "resume", "--network").strip() == "this node is transferring objects"
    wait_for(lambda: first.ask("job", {"job": job})["state"] == "done", 60.0, "the end of the job")
    assert begun.read_text() == "once\n", "nothing was made again"


@pytest.mark.slow
def test_what_was_said_survives_a_restart_and_ends_by_itself(host: Host) -> None:
    node = host.node("mine", *ALONE)
    node.join("--new")
    command(host, node, "policy", "set", "hours=mon 00:00-00:01", "cpu=50")
    command(host, node, "pause", "1d")
    command(host, node, "stop")
    node.join()
    assert node.ask("status")["reason"].startswith("paused by its owner until 20")
    view = finished_json(host.swarm("policy", "--json", "--home", str(node.home.root)))
    rules = {row["rule"]: row["value"] for row in view["rules"]}
    assert (view["mode"], rules["hours"], rules["cpu"]) == ("never", "mon 00:00-00:01", 50)
    command(host, node, "pause", "1s")
    wait_for(lambda: node.ask("policy")["mode"] == "auto", 20.0, "the end of the pause")

    rules_text = 'hours = "sun 00:00-00:01"\ncharge-min = 20\nupload-rate = "1.5M"\n'
    node.home.config.write_text(f"[policy]\n{rules_text}")
    command(host, node, "policy", "set", "hours=", "cpu=default")
    text = command(host, node, "policy", "reload")
    shown = ("charge_min", "cpu ", "upload_rate")
    assert [line.split()[:2] for line in text.splitlines() if line.startswith(shown)] == [
        ["charge_min", "20"],
        ["cpu", "100"],
        ["upload_rate", "1.5M"],
    ]
