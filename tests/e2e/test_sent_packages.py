"""Wheels stay in the mesh when the client has left."""

from __future__ import annotations

import zipfile

import pytest

from swarm.exec.ipc.wheels import WHEEL_FILES
from tests.e2e.test_files import ALONE
from tests.leaks import without_leaks
from tests.mesh_processes import Host, agreed_leader, finished, wait_for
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
        assert len(list(late.home.store.glob(f"{WHEEL_FILES}*"))) == 1
