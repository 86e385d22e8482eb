"""What happens to work whose inputs cross a slow shared channel, when its client or a board fails."""

import hashlib
import json
import os
import random
import signal
from pathlib import Path

import pytest

from tests.mesh_processes import finished, finished_well, wait_for
from tests.netns.boards import Boards, needs_boards

pytestmark = [needs_boards(), pytest.mark.slow, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def house(tmp_path_factory):
    with Boards(3, "--cores", "1", memory_mib=1024, cpu=None, mbit=None) as made:
        made.gates = tmp_path_factory.mktemp("gates")
        made.start()
        made.lab.share("40mbit")
        yield made


def scans(house, count, prefix):
    names = [f"{prefix}{number:02}" for number in range(count)]
    for name in names:
        (house.client.folder / name).write_bytes(random.randbytes(1_000_000))
    return names


def row_of(house, name):
    rows = [row for row in json.loads(house.command("jobs", "--json")) if row["name"] == name]
    return rows[0] if rows else {"tasks": {"total": 0}}


def holders(house, data):
    """Return the boards that have these bytes in a file of their store."""

    def has(path):
        try:
            return len(data) <= path.stat().st_size < 2 * len(data) and data in path.read_bytes()
        except OSError:
            return False

    def files(board):
        return [Path(folder, name) for folder, _, names in os.walk(board.node.home.store) for name in names]

    return [board for board in house if any(map(has, files(board)))]


def waiting(house, name):
    """Return a shell command that waits for `release`."""
    return f"until [ -e {house.gates}/{name}.go ]; do sleep 0.2; done"


def release(house, name):
    (house.gates / f"{name}.go").touch()


def held_map(house, host, name, *options, size=100_000):
    """Start a map whose tasks wait for `release`; return its process and its files, once all are sent."""
    files = {f"{name}{number}": random.randbytes(size) for number in range(9)}
    for file, data in files.items():
        (host.folder / file).write_bytes(data)
    held = f'{waiting(house, name)}; md5sum <"$1"'
    client = host.swarm("map", "--name", name, *options, *files, "--", "sh", "-c", held, "sh", "{}")
    wait_for(lambda: row_of(house, name)["tasks"]["total"] == len(files), 60.0, "all tasks")
    return client, files


def check_results(house, name, files):
    release(house, name)
    wait_for(lambda: row_of(house, name).get("state") == "done", 120.0, "the end")
    sums = house.command("attach", row_of(house, name)["job"]).split()[::2]
    assert sums == [hashlib.md5(data).hexdigest() for data in files.values()]


def test_a_map_survives_its_files_and_its_client_and_then_a_board(house):
    client, files = held_map(house, house.client, "gone")
    for name in files:
        (house.client.folder / name).unlink()
    wait_for(lambda: all(len(holders(house, data)) > 1 for data in files.values()), 60.0, "second copies")
    client.kill()
    finished(client)
    victim = house.leader()
    victim.kill()
    try:
        house.leader()
        check_results(house, "gone", files)
    finally:
        victim.restart()


def test_a_map_survives_the_laptop_that_is_its_client_and_a_node(house):
    laptop = next(board for board in house if board is not house.leader())
    client, files = held_map(house, laptop.host, "own", f"--home={laptop.node.home.root}")
    laptop.kill()
    client.kill()
    finished(client)
    try:
        check_results(house, "own", files)
    finally:
        laptop.restart()


def test_a_map_of_large_files_goes_on_without_the_laptop_on_which_it_began(house):
    laptop = next(board for board in house if board is not house.leader())
    client, files = held_map(house, laptop.host, "large", f"--home={laptop.node.home.root}", size=300_000)
    wait_for(lambda: all(len(holders(house, data)) > 1 for data in files.values()), 60.0, "second copies")
    laptop.kill()
    client.kill()
    finished(client)
    try:
        check_results(house, "large", files)
    finally:
        laptop.restart()


SESSION = """
import os, pathlib, sys
with swarm.connect() as mesh:
    paths = [pathlib.Path(name) for name in sys.argv[2:]]
    gate = mesh.options(cpus=0).submit(os.system, sys.argv[1])
    futures = [mesh.submit(lambda path, _: os.path.getsize(path), swarm.as_file(one), gate) for one in paths]
    print(mesh.submit(abs, -1).result(), flush=True)
    print([path.name for path, one in zip(paths, futures) if path.name in str(one.exception())])
    print(sum(one.exception() is None for one in futures), mesh.submit(abs, -2).result())
"""


def test_a_lost_input_of_a_session_fails_only_its_own_task(house):
    leader, names = house.leader(), scans(house, 6, "lost")
    program = house.spawn(SESSION, waiting(house, "lost"), *names)
    assert program.stdout.readline() == "1\n", program.stderr.read()
    places = {name: holders(house, (house.client.folder / name).read_bytes()) for name in names}
    victim = next(board for board in house if board is not leader and [board] in places.values())
    lost = [name for name in names if places[name] == [victim]]
    for name in names:
        (house.client.folder / name).unlink()
    victim.kill()
    try:
        release(house, "lost")
        code, out, err = finished(program, 120.0)
    finally:
        victim.restart()
    assert (code, out.splitlines()) == (0, [str(lost), f"{len(names) - len(lost)} 2"]), err


def test_a_detached_script_runs_elsewhere_and_its_restart_is_told(house):
    laptop = house.leader()
    (laptop.host.folder / "train.py").write_text(f"import os\nos.system({waiting(house, 'train')!r})\n")
    words = ["submit", "--detach", f"--home={laptop.node.home.root}", "train.py"]
    job = finished_well(laptop.host.swarm(*words)).strip()

    def details():
        return json.loads(house.command("job", job, "--json"))

    wait_for(lambda: details()["tasks"]["running"], 60.0, "the script")
    node = details()["tasks_detail"][0]["node"]
    (victim,) = [board for board in house if board.name == node and board is not laptop]
    attached = house.client.swarm("attach", job)
    victim.kill()
    try:
        line = next(line for line in attached.stderr if "restarted" in line)
        release(house, "train")
        assert finished(attached)[0] == 0
    finally:
        victim.restart()
    restart = details()["restarts"][0]
    assert restart["node"] not in (victim.name, laptop.name)
    assert victim.name in restart["why"]
    where, why = line.removeprefix("swarm: ").split(", ", 1)  # `swarm job` has the time between them
    assert any(
        row.startswith(where) and row.endswith(why.strip()) for row in house.command("job", job).splitlines()
    )


def test_an_interrupt_during_the_upload_cancels_the_job(house):
    house.leader()
    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background job ignores it
    try:
        client = house.client.swarm("map", "--name", "cut", *scans(house, 200, "cut"), "--", "md5sum")
    finally:
        signal.signal(signal.SIGINT, before)
    client.stdout.readline()
    client.send_signal(signal.SIGINT)
    assert finished(client, 60.0)[0] == 130
    row = row_of(house, "cut")
    assert row["state"] == "cancelled"
    assert row["tasks"]["total"] < 200
