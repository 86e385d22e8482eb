"""Two computers are lent by the pasted line. The second forbids user namespaces, as Ubuntu does."""

import errno
import json
import os
import platform
import shutil
import socket
import sys
from pathlib import Path

import pytest

from swarm.core.errors import SwarmError
from swarm.exec.isolation import landlock
from swarm.home.maintenance import UPGRADE, Order, proof_of
from swarm.net.security.invitation import Invitation
from swarm.net.security.keys import MeshKeys
from tests.mesh_processes import finished_well, is_running, wait_for
from tests.netns.household import Household, needs_household

pytestmark = [
    *needs_household(),
    pytest.mark.skipif(landlock.version() < 3, reason="needs Landlock of Linux 6.2"),
]
NO_LANDLOCK = Path(__file__).parents[1] / "no_landlock/sitecustomize.py"
UNSHARE = "272" if platform.machine() == "x86_64" else "97"
OWN = ("Pictures/0.jpg", "Thumbs/0.jpg", "cache/notes", ".cache/app/model", ".host/on_the_python_path.py")
CARELESS = """
    import os, shutil, sys
    shutil.rmtree(os.path.expanduser("~/cache"), ignore_errors=True)
    uses = dict(read=open, write=lambda path: open(path, "r+"), empty=lambda path: os.truncate(path, 0))
    uses.update(mode=lambda path: os.chmod(path, 0o600), delete=os.remove)
    for path in sys.argv[1:]:
        for name, use in uses.items():
            try:
                use(path[::-1])
                print(name)
            except OSError:
                pass
"""
THUMBS = """
    import multiprocessing, sys, cronsim
    from pathlib import Path
    def shrink(path):
        Path("out", path.name).write_text(path.read_text().upper())
        return cronsim.__name__, path.name
    if __name__ == "__main__":
        Path("out").mkdir(exist_ok=True)
        with multiprocessing.Pool() as pool:
            print(pool.map(shrink, sorted(Path(sys.argv[1]).iterdir()), 1))
"""
PROCESSES = """
    import multiprocessing, os, subprocess, sys
    from multiprocessing.shared_memory import ShareableList
    def work(given):
        queue, shared = given
        queue.put(shared[0])
    if __name__ == "__main__":
        context, shared = multiprocessing.get_context("forkserver"), ShareableList([7])
        with context.Manager() as manager, context.Pool(1) as pool:
            pool.map(work, [(queue := manager.Queue(), shared)])
            print(queue.get(), context.Value("i", 8).value, flush=True)
        shared.shm.unlink()
        subprocess.run(["bash", "-ec", "cat <(echo 9) - <<<10 >/dev/stdout; sleep 60 & kill $!"], check=True)
        if sys.argv[1] == "0":
            os.openpty()
"""


def put(host, name, text):
    path, owner = host.folder / name, host.folder.stat()
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    for one in (path, path.parent):
        os.chown(one, owner.st_uid, owner.st_gid)


def contents(folder):
    return {path.name: path.read_text() for path in folder.iterdir()}


def is_untouched(board):
    return [(board.host.folder / name).read_text() for name in OWN] == ["the owner's"] * len(OWN)


@pytest.fixture(scope="module")
def house():
    with Household("--cores", "2", pythons=("3.13", "3.13"), packages=("cronsim",)) as made:
        at = made[1].host.prefix.index("setpriv")
        made[1].host.prefix[at:at] = [sys.executable, "-Ic", NO_LANDLOCK.read_text().replace("444", UNSHARE)]
        for board in made:
            for name in OWN:
                put(board.host, name, "the owner's")
        for number in range(6):
            put(made.client, f"Pictures/{number}.jpg", f"photo {number}")
        made.start("--lend", "--allow-upgrades")
        yield made


@pytest.mark.parametrize(("number", "possible"), [(0, set()), (1, {"mode"})])
def test_a_careless_script_reaches_neither_the_owners_files_nor_the_secret(house, number, possible):
    board = house[number]
    paths = [board.node.home.mesh, *[board.host.folder / name for name in OWN]]
    if not possible:
        Path(f"/proc/{board.node.pid}/root", "dev/shm/owners").touch()
        paths.append("/dev/shm/owners")
    house.write("tidy.py", CARELESS)
    words = " ".join(str(path)[::-1] for path in paths)  # reversed, or the client would send these files
    output, _ = house.sh(f"swarm submit --allow-missing --tag node={board.name} tidy.py {words}")
    assert set(output.split()) == possible
    assert is_untouched(board)


@pytest.mark.parametrize("number", [0, 1])
def test_the_three_commands_work_with_a_package_and_an_added_folder(house, number):
    board, other, thumbs = house[number], house[1 - number], house.client.folder / "Thumbs"
    house.clear_work()
    house.write("job.py", THUMBS)
    local = house.sh("python job.py ~/Pictures")[0], contents(house.work / "out")
    other.node.ask("pause")
    try:
        for command in ("swarm python --remote", "swarm submit --save . --tree"):
            shutil.rmtree(house.work / "out")
            output, errors = house.sh(f"{command} job.py ~/Pictures")
            assert (output, contents(house.work / "out")) == local
            assert "submit" in command or "1 node did" in errors, errors
        house.sh("rm -rf ~/Thumbs; mkdir ~/Thumbs")
        house.sh("swarm map --workspace --with ~/Pictures ~/Pictures/*.jpg -- cp {} ~/Thumbs/{/}")
    finally:
        other.node.ask("resume")
    assert contents(thumbs) == contents(house.client.folder / "Pictures")
    assert is_untouched(board)


@pytest.mark.parametrize("number", [0, 1])
def test_the_processes_of_a_script_talk_to_each_other(house, number):
    house.write("talk.py", PROCESSES)
    output, _ = house.sh(f"swarm submit --tag node={house[number].name} talk.py {number}")
    assert output == "7 8\n9\n10\n"


@pytest.mark.parametrize("number", [0, 1])
def test_the_owners_socket_is_closed_even_in_a_folder_that_tasks_write(house, number):
    path = house[number].node.home.root / "folders/s"
    path.parent.mkdir(exist_ok=True)
    source = f"from socket import *; socket(AF_UNIX).connect('{path}')"
    with socket.socket(socket.AF_UNIX) as serving:
        serving.bind(str(path))
        serving.listen()
        path.chmod(0o777)
        output, _ = house.sh(f'! swarm run --on {house[number].name} -- python3 -c "{source}" 2>&1')
    path.unlink()
    code = errno.EACCES if landlock.version() >= landlock.GUARDS_SOCKETS else errno.EAFNOSUPPORT
    assert f"[Errno {code}]" in output


def test_temporary_folders_are_private(house):
    name = f"{house.client.folder.name}.txt"
    house.sh(f"swarm run --on n0 -- touch /tmp/{name} /var/tmp/{name}")
    assert not any(Path(folder, name).exists() for folder in ("/tmp", "/var/tmp"))


def test_no_release_is_started_from_where_tasks_write(house):
    node = house[0].node
    state, secret = (
        node.ask("maintenance.state"),
        Invitation.from_text(node.ask("invite")["invitation"]).secret,
    )
    text = Order(
        "1", UPGRADE, node.ready["id"], state["boot"], 1, 1, release=f"{node.home.store}/new"
    ).to_text()
    with pytest.raises(SwarmError, match="lent node"):
        node.ask("maintenance.order", {"order": text, "proof": proof_of(MeshKeys(secret).order_key, text)})


def test_tasks_need_not_compile_swarm(house):
    assert any(house[0].host.folder.glob(".local/share/swarm/current/lib/*/*/swarm/pools/__pycache__/pool.*"))


def test_one_command_removes_a_busy_node_and_nothing_else(house):
    board, pid = house[0], house[0].node.pid
    house.sh(f"swarm submit --detach --tag node={board.name} --command -- sleep 3600")
    wait_for(lambda: not board.node.ask("status")["is_idle"])
    told = json.loads(finished_well(board.host.spawn("swarm", "uninstall", "--json", "--timeout", "1h")))
    assert told["kept"] == {}
    wait_for(lambda: not is_running(pid))
    assert not board.node.home.root.exists()
    assert sorted(path.name for path in (board.host.folder / ".local").rglob("*")) == ["bin", "share"]
    assert is_untouched(board)
