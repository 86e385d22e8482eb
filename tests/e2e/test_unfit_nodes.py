"""Work gives the local answer although a node's system differs."""

import os
import signal
import subprocess
import sys
import time

import pytest

import swarm
from tests.mesh_processes import agreed_leader, finished_well, wait_for

CHILD = """
import multiprocessing, os
with multiprocessing.get_context("fork").Pool() as pool:
    print(pool.map(os.system, ["printenv SWARM_NODE >/dev/null && python3 -c 'import msgpack'"] * 2))
"""


def test_python3_in_a_script_or_pool_is_not_that_of_the_nodes_system(host, tmp_path):
    (tmp_path / "python3").write_text("#!/bin/sh\nexit 9\n")
    (tmp_path / "python3").chmod(0o755)
    node = host.node("board", "--new", "--cores", "1", "--listen", "127.0.0.1", "--no-multicast")
    node.begin(environment={"PATH": f"{tmp_path}:{os.defpath}"})
    node.wait_ready()
    (project := tmp_path / "project").mkdir()
    (project / "job.py").write_text(CHILD)
    for command in ("python --remote --unchecked", "submit"):
        line = f"cd {project} && exec {sys.executable} -m swarm {command} job.py"
        variables = {"SWARM_HOME": str(node.home.root), "PATH": f"{tmp_path}:{os.defpath}"}
        assert finished_well(host.spawn("sh", "-c", line, environment=variables)) == "[0, 0]\n"


@pytest.fixture
def unfit(host):
    """The second node of a new mesh: the failures of an earlier test could have put it in quarantine."""
    invitation = "--new"
    for name, watches in (("fit", "1"), ("unfit", "0")):
        node = host.node(name, "--cores", "1", "--listen", "127.0.0.1", "--no-multicast")
        node.begin(invitation, environment={"SWARM_WATCH_OPENS": watches})
        invitation = node.wait_ready().get("invitation")
    wait_for(lambda: agreed_leader(host.nodes))
    return node


def test_tasks_leave_a_node_on_which_they_crash(unfit):
    def crash(number):
        if os.environ["SWARM_WATCH_OPENS"] == "0":
            os.kill(os.getpid(), signal.SIGILL)
        time.sleep(3)
        return number

    with swarm.connect(home=unfit.home.root) as mesh:
        assert mesh.gather(mesh.map(crash, range(3))) == [0, 1, 2]


def test_tasks_leave_a_node_that_cannot_fetch_their_file(unfit, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    tried = unfit.host.folder / "tried"
    with (tmp_path / "large").open("wb") as file:
        file.write(b"first")
        file.truncate(110_000_000)

    def read(_):
        if os.environ["SWARM_WATCH_OPENS"] == "0":
            tried.touch()
        while not tried.exists():
            time.sleep(0.1)
        with open("egral"[::-1], "rb") as file:  # noqa: PTH123
            return file.read(5)

    with swarm.connect(home=unfit.home.root, workspace=True) as mesh:
        futures = mesh.map(read, range(6))
        assert mesh.gather(futures) == [b"first"] * 6
        [row] = unfit.ask("jobs")
        assert row["attempts"] > row["tasks"]["done"]


def test_a_node_on_an_overlay_file_system_reads_no_zeros(tmp_path, monkeypatch):
    for name in ("lower", "upper", "merged", "project"):
        (tmp_path / name).mkdir()
    mount = (
        "mount -t tmpfs none upper && mkdir upper/u upper/w && "
        "mount -t overlay -o lowerdir=lower,upperdir=upper/u,workdir=upper/w,xino=off none merged"
    )
    monkeypatch.chdir(tmp_path)
    if subprocess.getstatusoutput(f"unshare -rm sh -c '{mount}'")[0]:
        pytest.skip("this host lets users mount no overlay")
    (tmp_path / "project/unnamed").write_bytes(b"x" * 3_000_000)
    code = (
        "import swarm\nfrom swarm.adapter.files import Workspace\n"
        "with swarm.local(nodes=1, cores=1) as mesh:\n"
        "    mesh = mesh.options(environment=Workspace().environment())\n"
        "    print(mesh.submit(lambda: open('demannu'[::-1]).read(3)).result())"
    )
    line = f'{mount} && cd project && TMPDIR={tmp_path}/merged "$@"'
    words = ["unshare", "-rm", "sh", "-c", line, "sh", sys.executable, "-c", code]
    assert subprocess.check_output(words, text=True) == "xxx\n"
