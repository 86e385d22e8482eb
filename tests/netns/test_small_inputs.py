"""Many small inputs and results on boards, and the lists that one of them gives after a power cut."""

from __future__ import annotations

import json
import random

import pytest

from swarm.core.effects import Persist
from swarm.core.ids import JOB_ID_SIZE, ids_beginning
from swarm.daemon.storage.journal import Journal
from swarm.scheduler.records.job_facts import TABLE_PARTS
from swarm.wire.job_part import JobPart
from tests.mesh_processes import finished
from tests.netns.boards import MIB, Boards, needs_boards

pytestmark = [needs_boards(), pytest.mark.slow]

COUNT = 100
GRAPH = """
import networkx, random
def joined(*paths): return b"".join(path.read_bytes()[:20_000] for path in paths)
def piece(number): return random.Random(number).randbytes(20_000)
graph = networkx.DiGraph()
for number in range(450):
    files = [swarm.as_file(piece(one)) for one in (number, number // 2, number)]
    graph.add_node(number, task=swarm.task(joined, *files))
with swarm.connect() as mesh:
    job = mesh.run_graph(graph)
    print(job.results() == {n: piece(n) + piece(n // 2) + piece(n) for n in range(450)})
"""
LISTS = """
import warnings
from swarm.client.monitor import Monitor
with swarm.connect() as mesh, warnings.catch_warnings(record=True, action="always") as caught:
    mesh.jobs(), mesh.processes()
    monitor = Monitor(mesh)
    while not (view := monitor.look()).jobs:
        pass
    print([str(one.message) for one in caught].count(view.incomplete))
"""


@pytest.fixture(scope="module")
def boards():
    with Boards(2, "--cores", "1", memory_mib=300, cpu=None, mbit=None) as made:
        made.start()
        yield made


def stored_sizes(boards):
    return [path.stat().st_size for board in boards for path in board.node.home.store.glob("[!.]*")]


def test_small_files_travel_in_packs_and_a_retry_finds_them(boards):
    texts = [f"{number:05}" + random.Random(number).randbytes(30_000).hex() for number in range(COUNT)]
    for number, text in enumerate(texts):
        (boards.client.folder / str(number)).write_text(text)
    script = 'test "$1" != 97 -o -e "$2" && head -c 5 "$1"'
    flag = boards.lab.hosts[0].folder / "go"
    words = ["map", "--tag=node=n0", *map(str, range(COUNT)), "--", "sh", "-c", script, "sh", "{}", str(flag)]
    code, output, _ = finished(boards.client.swarm(*words))
    assert (code, output) == (1, "".join(text[:5] for text in texts if text[:5] != "00097"))
    assert 17 * len(texts[0]) in stored_sizes(boards)
    flag.touch()
    assert "00097" in boards.command("retry", json.loads(boards.command("jobs", "--json"))[-1]["job"])


def test_small_results_go_to_the_store_when_the_records_fill(boards):
    assert boards.run(GRAPH) == "True"
    assert 60_000 in stored_sizes(boards)
    assert [board.group.oom_kills() for board in boards] == [0, 0]


def test_lists_warn_while_a_board_is_not_back(boards):
    boards.command("map", "--range", "1", "--", "true")
    for board in boards:
        board.kill()
    boards[0].restart()
    boards.leader()
    own = f"--home={boards[0].node.home.root}"
    for process, expected in (
        (boards[0].host.swarm("jobs", "--json", own), 0),
        (boards[0].host.swarm("job", "aaaaaaaa", own), 1),
        (boards.client.swarm("service", "ps"), 0),
        (boards.client.swarm("results", "aaaaaaaa"), 1),
    ):
        code, _, errors = finished(process)
        assert (code, errors.count("start n1\n")) == (expected, 1), errors
    assert boards.run(LISTS) == "2"
    boards[1].restart()
    boards.leader()


def test_a_board_starts_with_a_record_that_is_too_large_and_the_job_can_be_removed(boards):
    boards.command("map", "--detach", "--range", "1", "--", "sh", "-c", "sleep 900", "{}")
    job = json.loads(boards.command("jobs", "--json"))[-1]["job"]
    for board in boards:
        board.kill()
    journal, key = Journal(boards[0].node.home.journal), ids_beginning(job, JOB_ID_SIZE)[0]
    journal.open()
    part = JobPart(1, {"inputs": bytes(MIB)}, []).to_wire()
    for number in range(1, 131):
        journal.commit([Persist(TABLE_PARTS, key + number.to_bytes(4, "big"), part, False)], False)
    journal.close()
    boards[0].restart()
    boards.leader()
    assert f"swarm rm {job}" in json.loads(boards.command("job", job, "--json"))["reason"]
    assert boards.command("map", "--range", "7", "--", "echo") == "7"
    boards.command("rm", job)
    assert job not in boards.command("jobs")
