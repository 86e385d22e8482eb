"""The command ``rain``, and the events of a server."""

from __future__ import annotations

import http.client
import json
import os

import pytest

from tests.e2e.rain.programs import failure, fetched
from tests.mesh_processes import wait_for

# isort: split
from rain.client import blob, remote, tasks


def post(cluster, body, path="/events", **headers):
    connection = http.client.HTTPConnection("127.0.0.1", cluster.http_port)
    try:
        connection.request("POST", path, body if isinstance(body, bytes) else json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, json.loads(response.read())
    finally:
        connection.close()


def equal(value):
    return {"value": value, "mode": "="}


def cpus_of(client):
    return sorted([governor["resources"]["cpus"] for governor in client.get_server_info()["governors"]])


def test_events_are_filtered(one):
    client = one.client()
    with client.new_session("logged") as session:
        task = tasks.Concat([blob("a")])
        fetched(session, task)
    failure(client, lambda: tasks.Execute("false"))
    _, rows = post(one, {"session": equal(session.session_id)})
    events = [row["event"] for row in rows]
    kinds = ["SessionNew", "ClientSubmit", "TaskStarted", "TaskFinished", "SessionClosed"]
    assert [event["type"] for event in events] == kinds
    assert (events[0]["spec"], events[3]["task"]) == ({"name": "logged"}, list(task.id))
    assert [set(row) for row in rows] == [{"id", "time", "event"}] * 5
    _, later = post(
        one, {"id": {"value": rows[3]["id"], "mode": ">"}, "event_types": [equal("SessionClosed")]}
    )
    assert [row["event"]["reason"] for row in later] == ["ClientClose", "Error"]
    _, governors = post(one, {"event_types": [equal("GovernorNew"), equal("GovernorRemoved")]})
    assert [row["event"]["governor"] for row in governors] == [events[3]["info"]["governor"]]


@pytest.mark.parametrize(
    "body", [b"{", b"\xff", b"[" * 5000, [], {"id": 3}, {"id": equal("3")}, {"event_types": equal("x")}]
)
def test_invalid_criteria_are_refused(one, body):
    status, answer = post(one, body)
    assert (status, set(answer)) == (400, {"error"})


def test_only_events_are_served_and_only_to_localhost(one):
    assert (post(one, {}, "/other")[0], post(one, {}, Host="elsewhere.example")[0]) == (404, 403)


@pytest.mark.slow
def test_start_runs_governors_here_and_over_ssh_and_stop_ends_them(machine, tmp_path):
    # This ssh runs the command here, as a user who has no secret.
    ssh = tmp_path / "ssh"
    ssh.write_text(
        f'#!/bin/sh\necho "$@" >> {tmp_path}/calls\nshift 3\n'
        f'SWARM_LISTEN=127.0.0.1 SWARM_HOME={tmp_path}/far exec "$@"\n'
    )
    ssh.chmod(0o755)
    (tmp_path / "hosts").write_text("# boards\r\nattic\r\n\r\nattic\r\n")
    try:
        done = machine.run(
            "start",
            "--local-governors=[3, 5]",
            "--autoconf=pbs",
            "--remote-init=export PLACE=far",
            "--runprefix=env PREFIXED=yes",
            f"--listen=127.0.0.1:{machine.port}",
            f"--http-listen={machine.http_port}",
            f"--logdir={tmp_path / 'logs'}",
            f"--workdir={machine.root / 'work'}",
            *(["-S"] if len(os.sched_getaffinity(0)) > 1 else []),
            PATH=f"{tmp_path}{os.pathsep}{os.environ['PATH']}",
            PBS_NODEFILE=str(tmp_path / "hosts"),
        )
        assert done.returncode == 0, done.stderr
        client = machine.client()
        assert cpus_of(client) == sorted([3, 5, max(1, len(os.sched_getaffinity(0)) - 1)])
        with client.new_session() as session:
            assert fetched(session, tasks.Execute("printenv PREFIXED", stdout=True)) == [b"yes\n"]
        client.close()
        assert (tmp_path / "calls").read_text() == "-o BatchMode=yes attic /bin/sh\n"
        assert machine.run("invite", f"--port={machine.port}").stdout.startswith("swarm1:")
    finally:
        stopped = [machine.run("stop"), machine.run("stop", SWARM_HOME=str(tmp_path / "far"))]
    assert [len(done.stdout.split(",")) for done in stopped] == [3, 1]
    assert list((machine.root / "work").iterdir()) == []
    assert "daemon_ready" in (tmp_path / "logs" / "server" / "server.log").read_text()


@pytest.mark.slow
def test_a_server_that_is_started_again_finds_its_governors_and_its_events(machine):
    client = machine.start([2]).client()
    with client.new_session() as session:
        fetched(session, tasks.Concat([blob("a")]))
    machine.kill("server")
    machine.start_server()
    assert wait_for(lambda: cpus_of(machine.client())) == [2]
    assert len(post(machine, {"session": equal(session.session_id)})[1]) == 5


def test_killed_governors_leave_no_dangling_link(machine):
    """Rain's own tests change the mode of every file there before they delete it."""
    client = machine.start([2]).client()
    with client.new_session() as session:
        shouted = remote()(lambda _context, data: data.get_bytes().upper())(tasks.Concat([blob("a")]))
        assert fetched(session, tasks.Execute(["cat", shouted], stdout=True)) == [b"A"]
    homes = [home.root for home in machine.homes()]
    for name in list(machine.processes):
        machine.kill(name)
    assert [
        path for home in homes for path in home.rglob("*") if path.is_symlink() and not path.exists()
    ] == []


def test_after_sigterm_the_next_start_tidies_up(machine):
    machine.start([1])
    homes = [home.root for home in machine.homes()]
    for process in machine.processes.values():
        process.terminate()
    assert [process.wait() for process in machine.processes.values()] == [0, 0]
    assert [home.exists() for home in homes] == [True, True]
    machine.start_server()
    assert [home.exists() for home in homes] == [False, False]


def test_a_start_that_fails_says_why(one, machine):
    done = machine.run(
        "start", "--simple", f"--listen=127.0.0.1:{machine.port}", f"--http-listen={one.http_port}"
    )
    assert done.returncode == 1
    assert f"server did not start: rain: cannot listen on port {one.http_port}" in done.stderr


def test_a_governor_of_another_user_needs_the_secret(one, machine):
    done = machine.run("governor", f"127.0.0.1:{one.port}")
    assert (done.returncode, "rain invite" in done.stderr) == (2, True)


def test_a_second_server_on_a_port_is_told_of_the_first(one):
    done = one.run("server", f"--listen=127.0.0.1:{one.port}", f"--http-listen={one.http_port}")
    assert done.returncode
    assert f"already runs on port {one.port}; use `rain stop`" in done.stderr
