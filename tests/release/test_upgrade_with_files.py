"""A mesh that holds files is upgraded node by node, while an old and a new client change them."""

import contextlib

import pytest

import swarm
from swarm.fs import FileSystem
from tests.mesh_processes import Host, agreed_leader, finished_json, free_port, wait_for
from tests.release.recorded import LATEST, environment_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

CLIENT = """
import pathlib, sys, time, swarm, swarm.fs

stop, report = map(pathlib.Path, sys.argv[1:])
with swarm.connect():
    files, top, rounds = swarm.fs.FileSystem(), f"/{report.name}", 0
    while not stop.exists():
        content = b"%05d" % rounds * 20_000
        for name in ("draft", "latest", "scrap"):
            files.write_bytes(f"{top}/{name}", content)
        files.rename(f"{top}/draft", f"{top}/{rounds}")
        files.remove(f"{top}/scrap")
        assert files.read_bytes(f"{top}/latest") == content
        assert files.read_bytes(f"{top}/0") == b"0" * 100_000
        rounds += 1
        with report.open("a") as file:
            file.write(".")
        time.sleep(0.2)
    print(rounds)
"""


@pytest.mark.gate
def test_a_mesh_is_upgraded_during_writes(tmp_path):
    old = environment_of(LATEST.name, tmp_path)
    with contextlib.closing(Host()) as host:
        invitation = "--new"
        for name in "abc":
            node = host.node(
                name, *f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1".split()
            )
            node.begin(invitation, environment=old)
            invitation = node.wait_ready().get("invitation") or invitation
        leader = wait_for(lambda: agreed_leader(host.nodes).replace("None", ""))
        script, stop = host.folder / "client.py", host.folder / "stop"
        script.write_text(CLIENT)
        clients = {}
        for name, environment in (("old", old), ("new", {})):
            report = host.folder / name
            report.touch()
            variables = {**environment, "SWARM_HOME": str(node.home.root)}
            clients[report] = host.spawn(
                host.python, *map(str, (script, stop, report)), environment=variables
            )

        def wait_for_rounds():
            for report, client in clients.items():
                goal = report.stat().st_size + 2
                wait_for(lambda: report.stat().st_size >= goal or client.poll() is not None, 90, report.name)  # noqa: B023
                assert client.poll() is None, client.stderr.read()

        for node in sorted(host.nodes, key=lambda node: node.name != leader):
            wait_for_rounds()
            assert node.ask("status")["version"] == LATEST.name
            node.kill()
            node.join()
            wait_for(lambda: agreed_leader(host.nodes))
        wait_for_rounds()
        stop.touch()
        expected = {}
        for report, client in clients.items():
            for number in range(finished_json(client, 90)):
                for name in (number, "latest"):
                    expected[f"/{report.name}/{name}"] = b"%05d" % number * 20_000

        with swarm.connect(home=node.home.root) as mesh:
            files = FileSystem(mesh)
            paths = [one.path for one in files.list(recursive=True) if not one.is_dir]
            assert paths == sorted(expected)
            assert [path for path in paths if files.read_bytes(path) != expected[path]] == []
            wait_for(lambda: not files.usage().short)
            assert files.check() == swarm.fs.Check(len(expected), (), (), {})
