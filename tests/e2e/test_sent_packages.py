"""Wheels stay in the mesh when the client has left."""

from __future__ import annotations

import threading
import zipfile
from concurrent.futures import ThreadPoolExecutor

import pytest

import swarm
from swarm.client.inference import nodes
from swarm.client.packages import status
from swarm.core.errors import ConnectionLost
from swarm.exec.ipc.wheels import WHEEL_FILES
from swarm.packages.locks import Wheel
from swarm.wire.facts import digest_of
from tests.e2e.test_files import ALONE
from tests.leaks import without_leaks
from tests.mesh_processes import Host, agreed_leader, finished, free_port, wait_for
from tests.wheels import make_wheel


@pytest.mark.slow
def test_a_detached_job_gets_its_wheels_after_a_loss_a_restart_and_on_a_new_node(tmp_path):
    with zipfile.ZipFile(make_wheel(tmp_path, "inches")) as wheel:
        wheel.extractall(tmp_path / "target")
    with without_leaks(Host()) as host:
        script, answer = tmp_path / "job.py", host.folder / "answer"
        script.write_text(f"import inches\nopen({str(answer)!r}, 'w').write(inches.VERSION)")
        first, second, late = [host.node(name, *ALONE, "--cores", "1") for name in ("a", "b", "late")]
        invitation = first.join("--new")["invitation"]
        second.join(invitation)
        wait_for(lambda: agreed_leader([first, second]), 60.0, "two nodes that agree")
        laptop = {"SWARM_MESH": invitation, "PYTHONPATH": str(tmp_path / "target"), "PIP_NO_INDEX": "1"}
        code, _, errors = finished(
            host.swarm("submit", "--detach", "--tag=node=late", str(script), environment=laptop)
        )
        assert code == 0, errors
        first.kill()
        second.kill()
        second.join()
        late.join(second.ask("invite")["invitation"])
        wait_for(lambda: answer.exists() and answer.read_text() == "1.0", 120.0, "the script's answer")
        stored = late.home.store.glob(f"{WHEEL_FILES}*")
        assert sorted(map(zipfile.is_zipfile, stored)) == [False, True], "the catalog and one wheel"


@pytest.mark.slow
def test_an_upload_pauses_while_no_node_answers(tmp_path, monkeypatch):
    path = make_wheel(tmp_path, "inches")
    wheels = {Wheel(path.name, digest_of(path.read_bytes()), path.stat().st_size): path}
    is_paused = threading.Event()
    monkeypatch.delenv("SWARM_PROGRESS", raising=False)
    monkeypatch.setattr(status, "say", lambda _line: is_paused.set())
    with without_leaks(Host()) as host, ThreadPoolExecutor(1) as pool:
        # Not the first free default port: a node of another test would take it while this one is down.
        board = host.node("a", *ALONE, "--cores", "1", "--port", str(free_port()))
        with swarm.connect(mesh=board.join("--new")["invitation"]) as mesh:
            way = nodes.Nodes(*mesh.following._access()[:2])
        (node,) = way.survey()
        board.kill()
        with monkeypatch.context() as impatient:
            impatient.setattr(nodes, "PAUSE_MAX_S", 0.0)
            with pytest.raises(ConnectionLost):
                way.send(node, wheels)
        is_paused.clear()
        sending = pool.submit(way.send, node, wheels)
        assert is_paused.wait(60)
        board.join()
        assert sending.result() == ""
        assert len(list(board.home.store.glob(f"{WHEEL_FILES}*"))) == 1
