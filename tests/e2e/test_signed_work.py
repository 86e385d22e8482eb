"""Signed work on two real nodes: `strict` lists keys, `open` runs anything."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

import swarm
from swarm.client.jobs.graphs import new_job
from swarm.processes import NoCapacity
from swarm.validators import close_to
from tests.mesh_processes import Host, agreed_leader, finished, finished_json, finished_well, wait_for

STRICT = ("node=strict",)


@pytest.fixture(scope="module")
def site():
    host = Host()
    try:
        options = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
        strict, free = host.node("strict", *options), host.node("open", *options)
        homes = {name: host.folder / name for name in ("alice", "eve", "nobody")}

        def command(who, *words):
            at = 2 if words[0] == "key" else 1
            return host.swarm(*words[:at], "--home", str(homes[who]), *words[at:])

        homes["strict"], homes["open"] = strict.home.root, free.home.root
        keys = {
            who: finished_json(
                command(who, "key", "sign-with", "--json", "--new", str(host.folder / f"{who}.pem"))
            )
            for who in ("alice", "eve", "strict")
        }
        finished_well(command("open", "key", "sign-with", keys["alice"]["file"]))
        invitation = free.join("--new")["invitation"]
        for who in ("alice", "eve", "nobody"):
            finished_well(command(who, "login", invitation))
        listed = [f'{who} = "{keys[who]["public_key"]}"' for who in ("alice", "strict")]
        strict.home.config.write_text("\n".join(["[trusted-keys]", *listed]))
        strict.join(invitation)
        wait_for(lambda: agreed_leader([strict, free]), 60.0, "two nodes that agree")
        address = "{}:{}".format(*free.address)
        yield SimpleNamespace(
            command=command,
            keys=keys,
            folder=host.folder,
            connect=lambda who, **more: swarm.connect(address, home=homes[who], **more),
        )
    finally:
        host.close()


def test_signed_functions_programs_and_environments_run(site, tmp_path):
    (tmp_path / "word.txt").write_text("hello")

    def read(large, small, earlier):
        return (Path("word.txt").read_text(), len(large), small, earlier)

    with site.connect("alice", environment={"working_dir": str(tmp_path)}) as mesh:
        there = mesh.options(tags=STRICT)
        earlier = there.submit(lambda: swarm.this_task().node)
        assert there.submit(read, bytes(300_000), mesh.put(7), earlier).result(60) == (
            "hello",
            300_000,
            7,
            "strict",
        )
        assert mesh.submit(swarm.program(["cat", "word.txt"], tags=STRICT)).result(60) == b"hello"
        noisy = mesh.options(quorum=2, compare=close_to(0.1)).submit(
            lambda: 100.0 + len(swarm.this_task().node)
        )
        assert noisy.result(60) in (104.0, 106.0)


def test_a_long_session_stays_signed_across_its_checkpoints(site):
    with site.connect("alice") as mesh:
        data, there = mesh.put(1), mesh.options(tags=STRICT)
        for _ in range(4):
            futures = [there.submit(lambda a, b: a + b, data, n) for n in range(150)]
            assert [future.result(60) for future in futures] == list(range(1, 151))


@pytest.mark.parametrize(("who", "reason"), [("nobody", "unsigned"), ("eve", "does not trust the key")])
def test_other_work_goes_to_the_open_node_or_says_why_it_waits(site, who, reason):
    with site.connect(who) as mesh:
        futures = [mesh.submit(lambda: swarm.this_task().node) for _ in range(20)]
        assert {future.result(60) for future in futures} == {"open"}
        stuck = mesh.options(tags=STRICT).submit(abs, -1)
        wait_for(lambda: reason in stuck.job.reason, 30.0, "the reason")
        stuck.cancel()
        with pytest.raises(NoCapacity, match=reason):
            mesh.options(tags=STRICT).spawn(abs, -1)


def test_altered_work_is_refused_and_goes_to_a_node_that_accepts_it(site):
    with site.connect("alice") as mesh:
        job = new_job(mesh, "altered", is_session=False, on_error="continue")
        futures = [
            job.builder.add_task(swarm.program(["echo", "good"], tags=tags)) for tags in [STRICT, *[()] * 8]
        ]
        for task in job.builder.pending.tasks:
            task.payload = task.payload.replace(b"good", b"evil")
        job.is_complete = True
        mesh.start_job(job)
        assert [future.result(60) for future in futures[1:]] == [b"evil\n"] * 8
        wait_for(lambda: "bad signature" in job.reason, 30.0, "the reason")
        rows = mesh.call("job", {"job": job.job})["tasks_detail"]
        assert "strict: bad signature" in rows[0]["why"]
        assert {row["node"] for row in rows[1:]} == {"open"}
        assert mesh.submit(swarm.program(["echo", "good"], tags=STRICT)).result(60) == b"good\n"
        mesh.call("cancel", {"job": job.job})


def test_signed_processes_and_actors_start(site):
    class Echo:
        def node(self):
            return swarm.this_task().node

    with site.connect("alice") as mesh:
        there = mesh.options(tags=STRICT)
        assert there.actor(Echo).node().result(60) == "strict"
        assert there.spawn(abs, -3).wait(60).code == 0


def test_commands_go_on_without_the_node_that_refuses_them(site):
    source = site.folder / "notes.txt"
    source.write_text("notes")
    code, out, errors = finished(site.command("nobody", "run", "--all", "--", "echo", "hi"))
    assert (code, out) == (1, "open | hi\n")
    assert "strict: it refuses unsigned work" in errors
    assert (
        finished_well(site.command("alice", "run", "--on", "strict", "--", "echo", "hi")) == "strict | hi\n"
    )
    copy = ("cp", "--on", "strict", str(source), str(site.folder / "copied"))
    code, out, errors = finished(site.command("eve", *copy))
    assert code == 1
    assert f"does not trust the key {site.keys['eve']['public_key'][:8]}" in out + errors
    finished_well(site.command("alice", *copy))
    assert (site.folder / "copied" / "notes.txt").read_text() == "notes"


def test_tasks_sign_only_on_a_node_that_verifies_them(site):
    script = site.folder / "nested.py"
    script.write_text(
        "import swarm\n"
        "with swarm.connect() as mesh:\n"
        "    print(mesh.signing_key and mesh.options(tags=['node=strict']).submit(abs, -5).result(60))\n"
    )
    for node, printed in (("strict", "5\n"), ("open", "None\n")):  # `open` has alice's key in its home
        assert finished_well(site.command("alice", "submit", "--tag", f"node={node}", str(script))) == printed


def test_a_retry_keeps_the_signatures(site):
    flag = site.folder / "flag"
    words = ("submit", "--json", "--tag", "node=strict", "--no-stdin", "--command", "--", "cat", str(flag))
    failed = json.loads(finished(site.command("alice", *words))[1])
    flag.write_text("there")
    assert finished_json(site.command("nobody", "retry", "--json", failed["job"]))["state"] == "done"
